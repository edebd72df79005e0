"""Tests --join and --replace while a permanent learner takes the only place for a learner."""

import pytest

import harness
from corruption import FilledCluster
from joining import assert_joined, votes

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd has no --join")


def test_replace(newcomer):
    with FilledCluster(3) as cluster:
        reader = newcomer(cluster, "reader", "--auto-promote-learners=false").start().wait_ready()
        first, _, lost = cluster.members
        first.put("/before", "1")
        lost.kill()
        member = newcomer(cluster, "new", "--replace", lost.name).start()
        assert_joined(cluster, member, learners=[reader])
        assert not votes(reader)
        first.kill()
        cluster.write_anywhere("/after", "1")
        assert member.value("/before", "?quorum=true") == "1"


def test_advice_for_a_further_member(newcomer):
    with FilledCluster(1) as cluster:
        reader = newcomer(cluster, "reader", "--auto-promote-learners=false").start()
        harness.eventually(lambda: "remaining a learner" in reader.log(), 40, "the end of joining")
        # A copy of the learner's settings must not treat the running learner as the remains of an interrupted join.
        number, copy = reader.id(), newcomer(cluster, "reader", "--initial-advertise-peer-urls", reader.peer)
        assert copy.start().wait_exit() == 1 and "is running with the peer URLs of this one" in copy.log()
        assert {each["id"] for each in cluster.members[0].members()} == {cluster.members[0].id(), number}

        member = newcomer(cluster, "new").start()
        harness.eventually(lambda: "cannot join yet" in member.log(), 20, "the reason")
        assert "the learners are [reader" in member.log()
        assert "troubleshooting.md#a-member-cannot-join" in member.log()
        # That section says to add the member as a voter, and to start it again. Until then, there is no quorum.
        member.kill()
        assert harness.settled(lambda: cluster.members[0].add_member(member.peer)).status == 201
        assert_joined(cluster, member.start(), learners=[reader])
