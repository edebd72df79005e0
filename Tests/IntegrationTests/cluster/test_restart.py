"""No data is lost in a restart, or in the migration of a data directory that etcd 3.4 has written."""

import os
import time

import pytest

import content
import harness
from corruption import FilledCluster, fill
from recovery import assert_recovered

# A small count, so that a restart reads both a snapshot and the WAL.
SNAPSHOT_FLAGS = ["--snapshot-count", "100"]


def stop(member, how):
    if how == "kill":
        member.kill()
    else:
        member.terminate()


def filled(member, writes=0):
    """Writes unusual keys and `writes` further ones, waits for the short TTL, and returns the visible state."""
    content.fill(member.address)
    if writes:
        content.bulk(member.address, "/bulk", writes)
    harness.eventually(lambda: member.get("/expiring").status == 404, 10, "expiry")
    return content.visible_state(member)


def index_of(member):
    return int(member.get("/").header("X-Etcd-Index"))


@pytest.mark.parametrize("flags", [[], SNAPSHOT_FLAGS], ids=["wal", "snapshot"])
@pytest.mark.parametrize("how", ["kill", "term"])
@pytest.mark.long_except("kill-wal", "term-snapshot")
def test_restart_keeps_everything(start, how, flags):
    member = start(flags=flags)
    keys = fill(member, 2)
    before = filled(member, 350 if flags else 0)
    identity = member.members()
    index = index_of(member)
    for _ in range(2):
        stop(member, how)
        assert_recovered([member.start()], keys)
        assert content.visible_state(member) == before
        assert member.members() == identity
        assert index_of(member) >= index
        index = int(member.put("/after", "1").header("X-Etcd-Index"))
        before = content.visible_state(member)
    if flags:
        snap = os.path.join(member.data_dir, "member", "snap")
        assert any(name.endswith(".snap") for name in os.listdir(snap))


def test_largest_values(start):
    """etcd 3.5 stores v2 forms of up to 10 MiB, whatever --max-request-bytes says."""
    member = start()
    value = "x" * ((10 << 20) - len("value="))
    assert member.put("/large", value).status == 201
    refused = member.put("/larger", value + "x")
    assert refused.status == 400 and refused.json()["errorCode"] == 210
    stop(member, "kill")
    assert_recovered([member.start()], {})
    assert member.get("/large").json()["node"]["value"] == value


@pytest.mark.smoke
def test_history_survives(start):
    """A watcher may continue from an index it saw before the restart."""
    member = start()
    first = member.put("/h", "1").json()["node"]["modifiedIndex"]
    member.put("/h", "2")
    member.kill()
    assert_recovered([member.start()], {})
    for index, value in ((first, "1"), (first + 1, "2")):
        answer = member.get("/h", f"?wait=true&waitIndex={index}")
        assert answer.json()["node"]["value"] == value


def test_ttl_goes_on_while_down(start):
    """A key whose deadline passes while the member is down is gone soon after the start; another
    keeps its absolute deadline."""
    member = start()
    member.put("/down/brief", "1", ttl="1")
    kept = member.put("/down/long", "1", ttl="300").json()["node"]["expiration"]
    member.kill()
    time.sleep(1.5)
    assert_recovered([member.start()], {})
    harness.eventually(lambda: member.get("/down/brief").status == 404, 10, "expiry")
    assert member.get("/down/long").json()["node"]["expiration"] == kept


@pytest.mark.parametrize("is_link", [False, True])
def test_separate_wal_directory(start, tmp_path, is_link):
    wal = disk = tmp_path / "wal"
    if is_link:
        disk = tmp_path / "disk"
        disk.mkdir()
        wal.symlink_to(disk)
    member = start(flags=["--wal-dir", str(wal)])
    keys = fill(member, 2)
    before = filled(member)
    assert any(name.endswith(".wal") for name in os.listdir(disk))
    assert wal.is_symlink() == is_link
    member.kill()
    assert_recovered([member.start()], keys)
    assert content.visible_state(member) == before


@pytest.mark.smoke
def test_modes_of_files(start):
    """The data directory contains secrets, so only its owner may read it."""
    member = start()
    assert os.stat(member.data_dir).st_mode & 0o777 == 0o700
    wal = os.path.join(member.data_dir, "member", "wal")
    for name in os.listdir(wal):
        if name.endswith(".wal"):
            assert os.stat(os.path.join(wal, name)).st_mode & 0o777 == 0o600


@pytest.mark.smoke
def test_two_processes_on_one_data_directory(start):
    """The second process must not touch the WAL of the first."""
    member = start()
    second = harness.Member("second", directory=member.directory)
    second.log_path += "-second"
    second.own_directory = False
    try:
        second.start()
        time.sleep(1.5)
        assert member.put("/still", "here").status == 201
        try:
            assert second.request("GET", "/health", timeout=1).status != 200
        except OSError:
            pass
    finally:
        second.kill()


@pytest.mark.parametrize("flags", [[], SNAPSHOT_FLAGS], ids=["wal", "snapshot"])
@pytest.mark.parametrize("how", ["kill", "term"])
@pytest.mark.long_except("kill-snapshot", "term-wal")
def test_migrates_a_member_from_etcd(reference, start, how, flags):
    """etcd 3.4 has written the data directory with the v2 API, and was killed or stopped cleanly."""
    member = start(binary=reference, flags=flags)
    keys = fill(member, 2)
    before = filled(member, 350 if flags else 0)
    identity = member.members()
    stop(member, how)
    member.binary = harness.OURS
    assert_recovered([member.start()], keys)
    assert content.visible_state(member) == before
    assert member.members() == identity
    assert member.put("/after", "1").status == 201
    after = content.visible_state(member)
    member.kill()
    assert_recovered([member.start()], keys)
    assert content.visible_state(member) == after


def test_migrates_a_cluster(reference):
    """Three members of etcd 3.4 are migrated in place, one after the other. The cluster keeps serving."""
    with FilledCluster(3, [reference] * 3) as cluster:
        content.fill(cluster.members[0].address)
        for member in cluster.members:
            member.terminate()
            member.binary = harness.OURS
            member.start()
            assert_recovered(cluster.members, cluster.keys)
            cluster.write_anywhere(f"/rolled/{member.name}", "1")
        for member in cluster.members:
            for other in cluster.members:
                assert member.value(f"/rolled/{other.name}", "?quorum=true") == "1"
            assert member.value("/deep/a/b/c/d/e/f/g/h", "?quorum=true") == "deep"
