"""Tests clusters of our members and etcd 3.4, in which either program has two of the three members. Every write must be
readable on all members, whichever program leads or is killed."""

import os
import time

import pytest

import content
import harness
from corruption import fill
from leadership import make_leader
from recovery import assert_recovered
from watching import Watch

GO, US = harness.REFERENCE, harness.OURS
MIXES = {"two of etcd, one of us": [GO, GO, US], "two of us, one of etcd": [US, US, GO]}
# 3.4 keeps 5000 entries for slow followers beyond a snapshot.
BEYOND_RAFT_LOG = 5600

pytestmark = pytest.mark.skipif(not os.access(GO, os.X_OK), reason="needs etcd 3.4")


@pytest.fixture(scope="module", params=MIXES)
def mixed(request):
    with harness.Cluster(3, MIXES[request.param]) as cluster:
        yield cluster


@pytest.fixture
def cluster(mixed):
    return mixed.revived()


def check_everywhere(cluster, prefix):
    """Writes through each member, and reads each write through all members."""
    for number, member in enumerate(cluster.members):
        answer = member.put(f"{prefix}/{number}", f"value {number}")
        assert answer.status in (200, 201), answer
        for other in cluster.members:
            assert other.value(f"{prefix}/{number}", "?quorum=true") == f"value {number}"


def test_members_agree(cluster):
    def agree():
        listings = [member.members() for member in cluster.members]
        return listings[0] == listings[1] == listings[2] \
            and all(m["clientURLs"] for m in listings[0])
    # The client URLs of the last member reach its peers a moment later.
    harness.eventually(agree, 10, "equal lists of members")
    harness.eventually(lambda: {m.cluster_version() for m in cluster.members} == {"3.4.0"}, 20,
                       "the lowest version decides")


@pytest.mark.parametrize("binary", [GO, US], ids=["etcd leads", "we lead"])
def test_either_leads(cluster, binary):
    make_leader(cluster, binary)
    prefix = f"/led/{os.path.basename(binary)}"
    check_everywhere(cluster, prefix)
    # The leader's clock expires a key, and watchers see its events.
    watches = [Watch(member, prefix + "/brief") for member in cluster.members]
    started = time.time()
    index = cluster.members[0].put(prefix + "/brief", "1", ttl="1").json()["node"]["modifiedIndex"]
    for watch in watches:
        assert watch.event()["action"] == "set"
        watch.wire.close()
    with Watch(cluster.members[1], prefix + "/brief", f"&waitIndex={index + 1}") as watch:
        assert watch.event()["action"] == "expire"
        assert time.time() >= started + 1
    assert binary == cluster.leader().binary


def test_same_tree(cluster):
    """After unusual writes through every member, all v2 trees are equal, including their indexes."""
    for member in cluster.members:
        content.fill(member.address)
    cluster.write_anywhere("/same/mark", "1")
    harness.eventually(lambda: all(
        member.get("/expiring").status == 404 for member in cluster.members), 10, "expiry")
    states = [content.visible_state(member) for member in cluster.members]
    assert states[0] == states[1] == states[2]


@pytest.mark.long_except("two of us, one of etcd")
def test_one_killed(cluster):
    """Each member is killed in turn. The other two keep serving, and it catches up after its restart."""
    for number, victim in enumerate(cluster.members):
        victim.kill()
        for step in range(30):
            cluster.write_anywhere(f"/killed/{number}/{step}", str(step))
        keys = fill(cluster.alive()[0], 2, victim.name)
        victim.start()
        assert_recovered(cluster.members, keys)
        assert victim.value(f"/killed/{number}/29", "?quorum=true") == "29"
        harness.eventually(lambda v=victim, n=number: v.value(f"/killed/{n}/29") == "29", 10,
                           "the local tree")


def test_all_killed(cluster):
    content.bulk(cluster.leader().address, "/all", 50)
    keys = fill(cluster.leader(), 2)
    for member in cluster.members:
        member.kill()
    for member in cluster.members:
        member.start()
    assert_recovered(cluster.members, keys)
    for member in cluster.members:
        assert member.value("/all/49", "?quorum=true") == "v49"


@pytest.mark.parametrize("sender, receiver", [(GO, US), (US, GO)],
                         ids=["from etcd to us", "from us to etcd"])
@pytest.mark.long
def test_snapshot_transfer(sender, receiver):
    """A member that has missed more entries than the leader's Raft log keeps receives a snapshot."""
    three = harness.Cluster(3, [sender, sender, receiver], flags=["--snapshot-count", "100"])
    for member in () if harness.is_go(sender) else three.members[:2]:
        member.flags += ["--snapshot-catchup-entries", "5000"]
    with three:
        late = three.members[2]
        three.members[0].put("/before", "1")
        late.kill()
        content.fill(three.members[0].address)
        content.bulk(three.leader().address, "/bulk", BEYOND_RAFT_LOG)
        late.start().wait_ready()
        last = f"v{BEYOND_RAFT_LOG - 1}"
        key = f"/bulk/{(BEYOND_RAFT_LOG - 1) % 1000}"
        harness.eventually(lambda: late.get(key).json().get("node", {}).get("value") == last, 30,
                           "the snapshot")
        assert any("sending database snapshot" in member.log() for member in three.members) or harness.is_go(sender)
        three.write_anywhere("/mark", "1")
        assert content.visible_state(late) == content.visible_state(three.members[0])
        late.kill()
        late.start().wait_ready()
        assert late.value(key) == last
        assert_recovered(three.members, {})
