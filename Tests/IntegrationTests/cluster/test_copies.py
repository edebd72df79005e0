"""A copy of a member's data directory or settings, started elsewhere, changes nothing in the cluster."""

import re

import pytest

import harness
from corruption import FilledCluster, copy_data, fill
from joining import NOT_STRICT, isolated
from recovery import assert_recovered
from v3_reference import ETCD35, HAVE35, WHY35

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd lets a copy take part")

WAITS = "the cluster expects this member at another address"


@pytest.fixture
def three():
    with FilledCluster(3, flags=[NOT_STRICT]) as cluster:
        yield cluster


@pytest.fixture
def copy_of(closing):
    """Returns a function that copies a member's data directory to a new, stopped member with other ports."""
    def make(member, name, *flags):
        copy = closing(harness.Member(name, flags=flags))
        if member.alive():
            member.pause()
        copy_data(member, copy.data_dir)
        if member.alive():
            member.resume()
        return copy
    return make


def assert_moved(cluster, original, copy):
    """The running copy serves in the place of its original, whose peer URL the cluster still lists."""
    copy.peer = original.peer
    assert_recovered([*cluster.alive(), copy], cluster.keys)


def rejected(copy):
    assert copy.start().wait_exit(15) == 1 and "is already running at" in copy.log()
    assert "added remote peer" not in copy.log()


def test_while_the_original_runs(three, copy_of, closing):
    leader, follower = three.leader(), three.followers()[0]
    before = leader.members()
    rejected(copy_of(follower, "copy"))
    rejected(copy_of(leader, leader.name))
    # A cloned machine, which has the same settings.
    rejected(copy_of(follower, follower.name, "--initial-advertise-peer-urls", follower.peer))
    # Only the settings are copied. The member must create no WAL, which a startup with corrected settings would find.
    empty = closing(harness.Member(follower.name))
    empty.initial_cluster, empty.state = follower.initial_cluster, "existing"
    rejected(empty)
    assert "joining a running cluster" not in empty.log()
    assert leader.put("/after", "1").status == 201
    assert leader.members() == before and len(three.alive()) == 3
    assert_recovered(three.members, three.keys)


@pytest.mark.skipif(not HAVE35, reason=WHY35)
def test_copy_of_etcd(copy_of):
    with harness.Cluster(2, [ETCD35] * 2) as cluster:
        before = cluster.members[0].members()
        rejected(copy_of(cluster.members[1], "copy"))
        assert cluster.members[0].members() == before


def test_forced_copy(three, copy_of):
    """A copy that becomes a cluster of its own does not contact the peers of its original."""
    original = three.followers()[0]
    assert_recovered(three.members, three.keys)
    copy = copy_of(original, "staging", "--force-new-cluster")
    copy.start().wait_ready()
    copy.kill()
    copy.flags = []
    copy.start()
    # The copy stays listed with the peer URL of its original.
    copy.peer = original.peer
    assert_recovered([copy], three.keys)
    assert "added remote peer" not in copy.log()


def test_while_the_original_is_down(three, copy_of):
    """The copy waits. It exits if the original returns, and continues after a `member update` to its own URL."""
    leader, original = three.leader(), three.followers()[0]
    number, before = original.id(), leader.members()
    original.kill()
    copy = copy_of(original, "copy").start()
    harness.eventually(lambda: WAITS in copy.log() or leader.members() != before, 20, "a decision")
    assert leader.members() == before
    original.start().wait_ready()
    assert copy.wait_exit() == 1 and leader.members() == before
    assert_recovered(three.members, three.keys)

    original.kill()
    moved = copy_of(original, "moved")
    urls = f"{moved.peer},http://127.0.0.1:{harness.free_port()}"
    moved.start([f"--initial-advertise-peer-urls={urls}"])
    harness.eventually(lambda: WAITS in moved.log(), 20, "the warning")
    advised = re.search(rf"etcdctl member update {number} --peer-urls=([^\s\"]+)", moved.log())[1]
    assert sorted(advised.split(",")) == sorted(urls.split(","))
    assert leader.request("PUT", f"/v2/members/{number}",
                          json_body={"peerURLs": [moved.peer]}).status == 204
    assert_recovered([*three.alive(), moved], three.keys)
    # The old machine returns, with a WAL that does not know of the move.
    assert original.start().wait_exit() == 1 and f"running at {moved.peer}" in original.current_log()


def test_original_behind_a_firewall(three, copy_of):
    """The copy has the name of its original and cannot reach it, but the peers can."""
    leader, original = three.leader(), three.followers()[0]
    before, copy = leader.members(), copy_of(original, original.name)
    undo = isolated(copy, original.peer)
    try:
        copy.start()
        harness.eventually(lambda: WAITS in copy.log() or "added remote peer" in copy.log(), 30,
                           "a decision")
        assert "a peer receives messages" in copy.log() and "added remote peer" not in copy.log()
    finally:
        harness.run(undo)
    assert copy.wait_exit() == 1 and leader.members() == before


@pytest.mark.parametrize("keeps", ["name", "peer URL"])
def test_new_addresses(three, copy_of, keeps):
    """The member is unreachable at its listed peer URL, and its client URL is new. It starts anyway, as etcd does."""
    original = three.followers()[0]
    original.kill()
    moved = (copy_of(original, original.name) if keeps == "name" else
             copy_of(original, "renamed", "--initial-advertise-peer-urls", original.peer))
    assert moved.start().wait_ready().put("/moved", "1").status == 201
    assert_moved(three, original, moved)


@pytest.mark.parametrize("place", ["the same", "another"])
@pytest.mark.long_except("the same")
def test_removed_and_added_again(three, copy_of, place):
    """The peer URL belongs to a new member, and the process has the data directory of the old one."""
    leader, old = three.leader(), three.followers()[0]
    assert old.terminate() == 0
    assert three.remove(old, through=leader).status == 204
    assert harness.settled(lambda: leader.add_member(old.peer)).status == 201
    process = old if place == "the same" else copy_of(old, "other")
    assert process.start().wait_exit(10) == 3
    assert "the member has been permanently removed from the cluster" in process.current_log()
    assert "member update" not in process.log()


@pytest.mark.parametrize("count", [1, 3])
@pytest.mark.long_except("3")
def test_behind_nat(three, count):
    """Members that cannot connect to their own URLs, and whose settings do not have them."""
    members, undo = three.members[:count], []
    try:
        for member in members:
            undo.append(isolated(member, member.peer))
            member.kill()
        for member in members:
            member.start(["--initial-advertise-peer-urls", "http://localhost:2380",
                          "--listen-peer-urls", member.peer.replace("127.0.0.1", "0.0.0.0")])
        assert_recovered(three.members, three.keys)
    finally:
        for command in undo:
            harness.run(command)


def test_only_voter_moves(closing, copy_of):
    """The only voter may move, because no other member could serve `member update`. A copy is still
    rejected while the original runs."""
    original = closing(harness.Member("voter")).start().wait_ready()
    keys, learner = fill(original, 2), closing(harness.Member("learner"))
    assert original.gateway("cluster/member/add", peerURLs=[learner.peer], isLearner=True).status == 200
    rejected(copy_of(original, original.name))
    original.kill()
    moved = copy_of(original, original.name).start().wait_ready()
    assert moved.put("/moved", "1").status == 201
    moved.peer = original.peer
    assert_recovered([moved], keys, down=[learner], learners=[learner])


def test_member_unreachable_at_its_own_url(three, copy_of):
    """A member whose DNS name is not published yet is unreachable at its advertised URL. It starts anyway, but exits
    when another process responds at that URL."""
    original = three.followers()[0]
    original.kill()
    copy = copy_of(original, original.name, "--initial-advertise-peer-urls", original.peer,
                   "--advertise-client-urls", original.client)
    assert_moved(three, original, copy.start())
    # The peers are paused, so that the original cannot fail for lack of entries that the copy has acknowledged.
    for member in three.alive():
        member.pause()
    original.start()
    assert copy.wait_exit() == 1 and "is already running at" in copy.log()
