"""A leader whose connections are refused is replaced before the election timeout, but only if its
process has ended."""

import concurrent.futures
import re

import pytest

import fault_tools
import harness
from fault_tools import needs_firewall
from v3_client import Client, done

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd waits for the election timeout")


def start_patient(cluster):
    """Starts a cluster with an election timeout of 50 s. Its first election would take as long."""
    cluster.start()
    for member in sorted(cluster.members, key=harness.Member.is_leader):
        member.terminate()
        earlier = len(member.log())
        member.start(extra=["--election-timeout=50000"]).wait_ready()
        # A member serves before its peers have dialled it again, and posts its messages until then.
        for side in ("stream-reader-type", "stream-writer-type"):
            harness.eventually(lambda: member.log()[earlier:].count(side) >= 4, 30, "two streams with each peer")
    return cluster


def sent_bytes(member):
    metrics = member.request("GET", "/metrics").body.decode()
    return sum(map(float, re.findall(r"^etcd_network_peer_sent_bytes_total\S* (\S+)", metrics, re.M)))


@pytest.mark.smoke
def test_killed_leader(closing):
    cluster = start_patient(closing(harness.Cluster(3)))
    leader, followers = cluster.leader(), cluster.followers()
    clients = [closing(Client(member.client)) for member in followers]
    lease = clients[0].grant(600).ID
    clients[1].put("kept", "1")
    leader.pause()
    with concurrent.futures.ThreadPoolExecutor() as pool:
        # The member's own timeout is 105 s.
        before = sent_bytes(followers[0])
        lost = pool.submit(clients[0].call, "Put", key="lost", value="x" * 20_000, timeout=45)
        harness.eventually(lambda: sent_bytes(followers[0]) > before + 20_000, 30, "a forwarded put")
        leader.kill()
    assert (lost.result().code, lost.result().message) == (
        "UNAVAILABLE", "etcdserver: request timed out, possibly due to previous leader failure")
    harness.eventually(lambda: any("is starting an early election" in member.log() for member in followers),
                       30, "an early election")
    for client in clients:
        client.put("after")
        assert (client.value("kept"), client.value("lost")) == (b"1", None)
    # One election timeout would make at most 650 s.
    harness.eventually(lambda: 650 < done(clients[0].call("LeaseTimeToLive", ID=lease)).TTL <= 700,
                       30, "a lease that is extended by two election timeouts")


@needs_firewall
def test_live_leader_is_refused(closing):
    cluster = start_patient(closing(fault_tools.cluster_of(3)))
    leader, followers = cluster.leader(), cluster.followers()
    clients = [closing(Client(member.client)) for member in followers]
    term = clients[0].put("before").header.raft_term
    earlier = [len(member.log()) for member in followers]
    for member in followers:
        closing(fault_tools.reject(member.group, [leader.peer]))
    # The connections that the leader has opened stay, as behind a proxy that restarts.
    for member, start in zip(followers, earlier):
        harness.eventually(lambda: "peer became inactive" in member.log()[start:], 30, "closed streams")
    assert [client.put("after").header.raft_term for client in clients] == [term, term]
    assert not any("was refused a connection by leader" in member.log()[start:]
                   for member, start in zip(followers, earlier))
