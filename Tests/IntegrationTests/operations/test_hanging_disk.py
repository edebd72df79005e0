"""A slow or hanging fsync delays the writes of its member, and nothing else (Threads.md)."""

import os

import pytest

import harness
import rawhttp
from disk_faults import delayed_syncs, lost, renewed_leases
from harness import eventually
from recovery import assert_recovered
from v3_client import Client

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd's leader waits for its disk")

PATIENCE = 30.0
FOREVER = "600s"


def test_every_connection_is_served(closing):
    member = closing(harness.single())
    clients = [closing(Client(member.client)) for _ in range(2 * os.cpu_count())]
    for number in range(200):
        assert clients[0].call("Put", key="key", value=str(number), timeout=PATIENCE).ok
    with delayed_syncs(member, FOREVER) as await_sync:
        for client in clients:
            assert not client.call("Put", key="key", value="late", timeout=0.2).ok
        await_sync()
        for client in clients:
            read = client.call("Range", key="key", serializable=True, timeout=PATIENCE)
            assert read.response.kvs[0].value == b"199"
            for path in ("/livez", "/metrics"):
                assert rawhttp.request(member.address, "GET", path, timeout=PATIENCE).status == 200
        eventually(lambda: b"stalled" in member.request("GET", "/readyz?verbose", timeout=PATIENCE).body,
                   PATIENCE, "the member reports the stall")
    eventually(lambda: clients[0].call("Put", key="key", timeout=PATIENCE).ok, PATIENCE, "a write")
    assert_recovered([member], {"key": ""})


def test_leader_with_a_hanging_disk_is_replaced(closing):
    with harness.Cluster() as cluster:
        leader, followers = cluster.leader(), cluster.followers()
        client = closing(Client(followers[0].client))
        with delayed_syncs(leader, FOREVER) as await_sync:
            eventually(lambda: client.call("Put", key="key", value="1", timeout=PATIENCE).ok, PATIENCE, "a write")
            await_sync()
            eventually(lambda: any(each.is_leader() for each in followers), PATIENCE, "another leader")
        former = closing(Client(leader.client))
        read = eventually(lambda: former.call("Range", key="key", timeout=PATIENCE).response, PATIENCE, "a read")
        assert read.kvs[0].value == b"1"
        assert_recovered(cluster.members, {"key": "1"})


def test_leader_with_a_slow_disk_is_replaced(closing):
    with harness.Cluster() as cluster:
        leader, followers = cluster.leader(), cluster.followers()
        client = closing(Client(followers[0].client))

        def has_given_way():
            client.call("Put", key="key", timeout=PATIENCE)
            return any(each.is_leader() for each in followers)
        with delayed_syncs(leader, "300ms"):
            eventually(has_given_way, 2 * PATIENCE, "another leader", pause=0.3)
            eventually(lambda: has_given_way() and b"\netcd_swift_slow_disk_seconds 0\n" not in leader.request(
                "GET", "/metrics").body, PATIENCE, "the metric of a slow disk", pause=0.3)


@pytest.mark.parametrize("role, leases", [
    ("follower", 0),
    pytest.param("leader", 2, marks=pytest.mark.alone), pytest.param("follower", 2, marks=pytest.mark.alone)],
    ids=["without leases", "leader", "follower"])
def test_streams_end_and_leases_stay(role, leases, closing):
    with harness.Cluster() as cluster:
        frozen = cluster.leader() if role == "leader" else cluster.followers()[0]
        own = closing(Client(frozen.client))
        other = closing(Client(next(each for each in cluster.members if each is not frozen).client))
        streams = [closing(own.watch("other")), closing(own.stream("LeaseKeepAlive"))]
        # The streams end after seven seconds at the earliest, which the leases would not outlive.
        with renewed_leases([frozen], leases, ttl=6) as renewed, delayed_syncs(frozen, FOREVER):
            eventually(lambda: other.call("Put", key="key", timeout=2).ok, PATIENCE, "a write")
            for stream in streams:
                end = stream.end(PATIENCE)
                assert (end.code, end.message) == ("UNAVAILABLE", "etcdserver: member has stalled")
            assert frozen.request("GET", "/readyz?exclude=linearizable_read", timeout=PATIENCE).status == 503
            assert lost(renewed, other) == []
