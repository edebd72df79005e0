"""Tests which member becomes the leader: with --leader-priority, and when the leader is removed."""

import contextlib
import itertools
import time

import pytest

import harness
import v3_reference
from harness import eventually
from joining import NOT_STRICT
from v3_client import Client, done

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd has no priorities, and no such transfer")

PATIENCE = 60.0
# The stable period is ten election timeouts.
QUICK = ["--heartbeat-interval=50", "--election-timeout=500"]


def move_leader(cluster, target):
    def attempt():
        cluster.leader().gateway("maintenance/transfer-leadership", targetID=str(int(target.id(), 16)))
        return target.is_leader()
    eventually(attempt, PATIENCE, f"{target.name} leads")


def test_preferred_member_becomes_leader(closing, reference):
    """The leader runs our program in one cluster, and etcd in the other."""
    ours, mixed = (closing(harness.Cluster(binaries=[peers, peers, harness.OURS], flags=QUICK))
                   for peers in (harness.OURS, reference))
    ours.members[0].flags += ["--leader-priority", "-5"]
    for cluster, priority in ((ours, 5), (mixed, 1)):
        cluster.members[2].flags.append(f"--leader-priority={priority}")
        move_leader(cluster.start(), cluster.members[0])
    for cluster in (ours, mixed):
        eventually(cluster.members[2].is_leader, PATIENCE, "the preferred member leads")


@pytest.mark.parametrize("through", ["leader", "follower"])
def test_leader_hands_over_before_its_removal(through, closing):
    with harness.Cluster(flags=[NOT_STRICT]) as cluster:
        leader, followers = cluster.leader(), cluster.followers()
        client = closing(Client(followers[1].client))
        assert cluster.remove(leader, through=leader if through == "leader" else followers[0]).status == 204
        added = client.call("MemberAdd", peerURLs=[f"http://127.0.0.1:{harness.free_port()}"], isLearner=True)
        assert added.ok, added
        leader.wait_exit()
        log = leader.log()
        assert log.rindex("became follower") > log.rindex("became leader")
        assert log.rindex("became follower") < log.index("permanently removed")


def remaining(member, lease):
    with Client(member.client) as client:
        return done(client.call("LeaseTimeToLive", ID=lease)).TTL


def test_lease_ends_although_leaders_keep_changing(closing):
    with harness.Cluster(flags=QUICK) as cluster:
        lease = closing(Client(cluster.members[0].client)).grant(4).ID
        turns = itertools.cycle(cluster.members)

        def has_ended():
            move_leader(cluster, member := next(turns))
            return remaining(member, lease) < 0
        eventually(has_ended, 2 * PATIENCE, "the end of the lease", pause=0.5)


def test_end_of_the_leader_restarts_the_ttl(closing):
    """A client that knows only the leader cannot send keep-alives until that member is back."""
    with harness.Cluster(flags=[NOT_STRICT]) as cluster:
        lease = closing(Client(cluster.members[0].client)).grant(600).ID
        for end in (harness.Member.terminate, harness.Member.kill, cluster.remove):
            cluster.revived()
            eventually(lambda: remaining(cluster.members[0], lease) <= 598, PATIENCE, "a part of the TTL to pass")
            # If a busy machine causes an election from here on, that restarts the TTL, too.
            began, leader = time.monotonic(), cluster.leader()
            other = next(member for member in cluster.members if member is not leader)
            end(leader)
            # The new leader adds an election timeout, and the response is rounded down.
            assert remaining(other, lease) >= 600 - (time.monotonic() - began), (end.__name__, leader.log_tail())


@pytest.mark.release("3.5")
@pytest.mark.skipif(not v3_reference.HAVE35, reason=v3_reference.WHY35)
def test_keep_alives_of_one_stream_reach_either_leader(closing):
    programs = [v3_reference.ETCD35, harness.OURS, harness.OURS]
    with contextlib.closing(harness.Cluster(binaries=programs)) as cluster:
        *leaders, follower = cluster.start().members
        client = closing(Client(follower.client))
        leases = [client.grant(600).ID, 7] * 150
        for leader in leaders:
            move_leader(cluster, leader)
            # Neither program passes the remaining TTLs to the other.
            assert remaining(follower, leases[0]) > 500
            with client.stream("LeaseKeepAlive", *({"ID": lease} for lease in leases)) as stream:
                assert [stream.next().TTL for _ in leases] == [600, 0] * 150
