"""The memory stops writes only when the voters that are up and have room are no quorum, and a leader that cannot
take a forwarded write says so. `etcd-sim --memory` has more combinations."""

import concurrent.futures
import itertools

import pytest

import harness
import little_memory
from disk_faults import delayed_syncs
from v3_client import Client, done

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd does not read its memory limit")
FULL = "the stored data fills its share of the memory"
numbers = itertools.count()


def started(closing, sizes, binaries=None):
    """Returns a cluster whose members have these MiB of memory; None for no limit."""
    cluster = closing(harness.Cluster(len(sizes), binaries, flags=["--enable-v2"]))
    for member, mib in zip(cluster.members, sizes, strict=True):
        if mib:
            little_memory.limited(member, mib)
    return cluster.start()


def fill(client):
    """Stores more keys than a member with 64 MiB has room for."""
    for _ in range(56):
        puts = [{"request_put": {"key": f"k/{next(numbers)}/" + "-" * 32_000}} for _ in range(16)]
        # A write may be lost when the leader changes.
        answer = harness.eventually(lambda p=puts: (a := client.call("Txn", success=p)).code != "UNAVAILABLE" and [a],
                                    30, "a response")[0]
        done(answer)


def accepted(member):
    """Returns for each kind of new data whether the member accepts it."""
    name = f"new{next(numbers)}"
    with Client(member.client) as client:
        return {client.call("Put", key=name).ok, client.call("LeaseGrant", TTL=600).ok,
                client.call("RoleAdd", name=name).ok, member.put(f"/{name}", "v").status == 201}


def alarms(member):
    return member.gateway("maintenance/alarm").json().get("alarms", [])


def add_learner(closing, voter, binary=None):
    learner = little_memory.limited(closing(harness.Member("learner", binary, flags=voter.flags)), 64)
    added = voter.gateway("cluster/member/add", peerURLs=[learner.peer], isLearner=True).json()
    learner.initial_cluster = f"{voter.initial_cluster},learner={learner.peer}"
    learner.state = "existing"
    learner.start()
    harness.eventually(lambda: FULL in learner.log(), 60, "a full learner")
    return learner, int(added["member"]["ID"])


def test_a_small_learner_stops_no_writes_and_is_not_promoted(closing):
    voter = started(closing, [512]).members[0]
    client = closing(Client(voter.client))
    fill(client)
    learner, number = add_learner(closing, voter)
    learner.wait_ready()
    assert accepted(voter) == {True}
    # Each of two voters is needed for the quorum.
    assert not client.call("MemberPromote", ID=number).ok
    harness.eventually(lambda: "a learner whose memory is full" in voter.log(), 10, "the cause")
    learner.kill()
    assert accepted(voter) == {True}
    assert "alarm raised" not in voter.log()


@pytest.mark.long
def test_a_small_voter_stops_writes_only_while_another_is_down(closing):
    cluster = started(closing, [64, 512, 512])
    small, large, other = cluster.members
    if not small.is_leader():
        assert cluster.leader().gateway("maintenance/transfer-leadership", targetID=int(small.id(), 16)).status == 200
    fill(closing(Client(small.client)))
    harness.eventually(lambda: cluster.leader() is not small, 30, "another leader")
    for member in cluster.members:
        assert accepted(member) == {True}
        assert member.request("GET", "/health").status == 200
    assert FULL in small.log() and "alarm raised" not in large.log()
    report = harness.run([harness.OURS, "diagnose", "--endpoints", large.client])
    assert f"{small.name} may run out of memory" in str(report.stdout)

    other.kill()
    harness.eventually(lambda: alarms(large), 60, "the alarm")
    assert accepted(large) == accepted(small) == {False}
    # The alarm ends without the member that has raised it.
    small.kill()
    other.start()
    harness.eventually(lambda: large.request("GET", "/health").status == 200, 60, "the end of the alarm")
    assert accepted(large) == accepted(other) == {True}


@pytest.mark.long
def test_members_of_etcd_have_room(closing):
    cluster = started(closing, [64, None, None], [harness.OURS, harness.REFERENCE, harness.REFERENCE])
    small, first, second = cluster.members
    fill(closing(Client(small.client)))
    harness.eventually(lambda: cluster.leader() is not small, 30, "a leader that runs etcd")
    assert FULL in small.log() and not alarms(first)
    second.kill()
    harness.eventually(lambda: "alarm raised" in small.log(), 60, "the alarm")
    second.start()
    harness.eventually(lambda: "alarm disarmed" in small.log(), 60, "the end of the alarm")
    closing(Client(small.client)).put("again", b"v")


def test_a_forwarded_write_that_the_leader_cannot_take_is_refused(closing):
    cluster = started(closing, [64] * 3)
    follower, other = cluster.followers()
    follower.terminate()
    little_memory.limited(follower, 1024).start().wait_ready()
    client, value = closing(Client(follower.client)), "v" * 1_000_000

    def put_v3(key):
        return "too many requests" in (client.call("Put", key=key, value=value.encode()).message or "")

    def put_v2(key):
        return b"too many requests" in follower.put(f"/{key}", value).body[:200]

    # The followers answer heartbeats, but their disks hang, so the entries stay uncommitted.
    with (concurrent.futures.ThreadPoolExecutor(20) as pool, delayed_syncs(follower, "600s"),
          delayed_syncs(other, "600s")):
        writes = {pool.submit(put_v3, f"k{n}"): f"k{n}" for n in range(20)}
        assert next(concurrent.futures.as_completed(writes)).result()
        assert put_v2("refused")
    harness.eventually(lambda: client.call("Put", key="last").ok, 30, "a write")
    for write, key in writes.items():
        if write.result():
            assert done(client.call("Range", key=key, count_only=True)).count == 0
    assert follower.get("/refused").status == 404
