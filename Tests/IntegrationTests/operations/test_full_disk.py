"""On a full disk, a member rejects writes with a clear error and still serves reads. When there is space again, writes
continue without a restart, and no acknowledged write is lost. The data directory is on a small tmpfs that only the
member's mount namespace can see."""

import os
import pathlib

import pytest

import harness
from corruption import fill
from diagnosis import diagnose
from recovery import assert_recovered
from v3_client import Client

VALUE = "v" * 200_000
# These writes exceed two preallocated segments, but fit on the empty disk.
MAX_WRITES = 720
KEYS = 20

pytestmark = pytest.mark.skipif(
    harness.TESTING_REFERENCE, reason="etcd 3.4 ends when its disk is full")


def prepare(disk, member):
    member.data_dir = os.path.join(disk.place, member.name)
    member.wrapper = disk.wrapper()
    return member


def write_until_refused(member):
    """Returns the last acknowledged number of every key, and the response that rejected the next write."""
    kept = {}
    for number in range(MAX_WRITES):
        key = f"/fill/{number % KEYS}"
        # Python would take longer to escape the value than the member to store it.
        answer = member.request("PUT", member.key(key), form=f"value={number}%3A{VALUE}", timeout=20)
        if answer.status not in (200, 201):
            return kept, answer
        kept[key] = number
    raise AssertionError("the disk never filled")


def check_kept(member, kept, refused):
    """Asserts that every key has its acknowledged value. The rejected write may also have taken effect."""
    for key, number in kept.items():
        found = int(member.value(key, "?quorum=true").split(":")[0])
        assert found in (number, refused), f"{key} reads {found}, {number} was acknowledged"


def health(member):
    """Returns whether /health, /readyz and the health service of gRPC call the member healthy."""
    with Client(member.client) as client:
        return [member.request("GET", page).status == 200 for page in ("/health", "/readyz")] + [
            client.call("Health.Check").status == 1]


def test_single_member(disk):
    member = prepare(disk, harness.Member("infra0"))
    try:
        member.start().wait_ready()
        member.put("/before", "1")
        keys = fill(member, 2)
        disk.fill()
        harness.eventually(lambda: any(
            name in ("disk-low", "disk-full") and found["severity"] == "problem"
            for name, found in diagnose("--endpoints", member.client).items()), 20, "a finding before writes fail")
        kept, answer = write_until_refused(member)
        assert "etcd_swift_disk_full 1" in member.request("GET", "/metrics").body.decode()
        refused = max(kept.values()) + 1
        assert answer.status >= 500 and answer.json()["errorCode"] == 300, answer
        assert "space" in answer.json()["cause"]
        # The member keeps running, serves reads, and rejects further writes at once.
        assert member.value("/before") == "1"
        assert member.put("/refused", "x").status >= 500
        harness.eventually(lambda: not any(health(member)), 15, "an unhealthy member")
        assert "[-]apply_writes failed: the disk is full" in member.request(
            "GET", "/readyz").body.decode()
        assert member.request("GET", "/livez").status == 200
        disk.free()
        harness.eventually(lambda: member.put("/again", "1").status in (200, 201), 15,
                           "a write after space was freed")
        harness.eventually(lambda: all(health(member)), 15, "a healthy member")
        assert_recovered([member], keys)
        check_kept(member, kept, refused)
        member.kill()
        assert_recovered([member.start()], keys)
        check_kept(member, kept, refused)
        assert member.value("/again") == "1"
    finally:
        member.close()


def test_full_from_the_start(disk):
    """If the disk is already full at startup, the log says so."""
    member = prepare(disk, harness.Member("infra0"))
    try:
        disk.fill()
        member.start()
        assert member.wait_exit() == 1
        assert "space" in member.log().split("\n", 1)[1].lower()
    finally:
        member.close()


@pytest.mark.parametrize("free", [30 << 20, 0], ids=["30 MiB", "nothing"])
def test_torn_write(disk, closing, free):
    """A power failure has torn the last write, and there is no room for a second segment."""
    member = closing(prepare(disk, harness.Member("infra0")))
    keys = fill(member.start().wait_ready(), 2)
    member.kill()
    wal = pathlib.Path(disk.inside, "infra0/member/wal")
    for path in wal.glob("*.tmp"):
        path.unlink()
    segment, = wal.glob("*.wal")
    with segment.open("r+b") as file:
        end = len(file.read(1 << 20).rstrip(b"\0"))
        # A later sector of the write has reached the disk, and the first one has not.
        file.seek(end + 1024)
        file.write(b"torn")
    disk.fill()
    os.truncate(disk.filler, os.path.getsize(disk.filler) - free)
    member.start().wait_ready()
    assert "removed an incomplete write" in member.current_log()
    assert [b"torn" in path.read_bytes() for path in wal.glob("*.broken")] == [True] * bool(free)
    assert_recovered([member], keys)


def test_no_inodes(disk, closing):
    disk.remount("nr_inodes=3")
    member = closing(prepare(disk, harness.Member("infra0")))
    assert member.start().wait_exit() == 1 and "no inodes are free" in member.log()


@pytest.mark.long
def test_one_of_three(disk):
    """The leader's disk is full. Another member becomes the leader, writes continue, and the old
    leader catches up afterwards."""
    # On a busy machine, a shorter timeout lets the followers elect a leader before the disk is full.
    cluster = harness.Cluster(3, flags=["--election-timeout", "5000"])
    poor = prepare(disk, cluster.members[0])
    with cluster:
        rich = cluster.members[1]
        leader = cluster.leader()
        if leader is not poor:
            answer = leader.request("POST", "/v3/maintenance/transfer-leadership",
                                    json_body={"targetID": str(int(poor.id(), 16))})
            assert answer.status == 200, answer
        harness.eventually(poor.is_leader, 15, "the member with the small disk leads")
        disk.fill()
        for number in range(MAX_WRITES):
            key, value = f"/fill/{number % KEYS}", f"{number}:{VALUE}"
            answer = rich.request("PUT", rich.key(key), form={"value": value}, timeout=20)
            # While leadership moves away from the full member, a write may fail.
            if answer.status not in (200, 201):
                cluster.write_anywhere(key, value)
            if "disk is full" in poor.log():
                break
        assert poor.alive()
        harness.eventually(lambda: not poor.is_leader(), 15, "leadership leaves the full member")
        assert "disk is full: transferring leadership" in poor.log()
        assert rich.put("/beside", "1").status in (200, 201)
        keys = fill(rich, 2)
        disk.free()
        cluster.write_anywhere("/mark", "1")
        harness.eventually(lambda: poor.value("/mark") == "1", 60, "the full member catches up")
        assert poor.value(key, "?quorum=true") == value
        assert_recovered(cluster.members, keys)
