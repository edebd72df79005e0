"""Snapshots and data directories of etcd 3.8, which has the membership only in its database.
ETCD_REFERENCE_3_8 names a directory with that program."""

import os
import pathlib

import pytest

import harness
from recovery import assert_recovered
from releases import OURS, Release, agree
from v3_client import Client, done

ETCD = Release("3.8", os.path.join(os.environ.get("ETCD_REFERENCE_3_8", "/nowhere"), "etcd"), "")
PROGRAM = OURS[0]
SHORT_RAFT_LOG = ["--snapshot-count", "20", "--snapshot-catchup-entries", "5"]
pytestmark = pytest.mark.skipif(not PROGRAM.available, reason="needs our program")
needs_etcd = pytest.mark.skipif(not ETCD.available, reason="needs the program of etcd 3.8")


def fill(member):
    with Client(member.client) as client:
        for number in range(60):
            client.put("k", str(number))


def replace(member, release):
    member.terminate()
    return release.run_by(member).start().wait_ready()


def lag_behind(cluster, member, leader):
    """Restarts the member so that it receives a snapshot from `leader`."""
    if not leader.is_leader():
        with Client(cluster.leader().client) as client:
            done(client.call("MoveLeader", targetID=int(leader.id(), 16)))
    member.terminate()
    fill(leader)
    member.start().wait_ready()
    assert "applied snapshot" in member.current_log()


def check(cluster, member):
    assert_recovered(cluster.members, {"k": "59"})
    fill(member)
    agree(cluster.members)
    harness.eventually(lambda: member.put("/x", "1").status in (200, 201), 60, "writable v2 keys")
    assert member.value("/kept", "?quorum=true") == "1"


def test_without_snapshot_files():
    """The WAL has a gap before a received snapshot, and the snapshot file is missing, as etcd 3.8 leaves it."""
    with harness.Cluster(3, flags=SHORT_RAFT_LOG) as cluster:
        member = cluster.followers()[0]
        member.put("/kept", "1")
        lag_behind(cluster, member, cluster.leader())
        member.kill()
        for path in pathlib.Path(member.data_dir, "member/snap").glob("*.snap"):
            path.unlink()
        checked = harness.run([harness.OURS, "check", "--data-dir", member.data_dir])
        assert checked.returncode == 0, checked.stdout
        check(cluster, member.start().wait_ready())


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def after_number(data):
    """Splits a message into the number after its first tag, and the rest."""
    end = next(place for place in range(1, 11) if data[place] < 128) + 1
    return sum((byte & 127) << 7 * place for place, byte in enumerate(data[1:end])), data[end:]


def remove_data(path):
    """Leaves only the metadata in a snapshot file, as a leader of 3.8 sends it."""
    _, content = after_number(path.read_bytes())
    size, rest = after_number(after_number(content)[1])
    metadata, crc = rest[size:], 0xFFFFFFFF
    for byte in metadata:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    path.write_bytes(b"\x08" + varint(crc ^ 0xFFFFFFFF) + b"\x12" + varint(len(metadata)) + metadata)


@pytest.mark.parametrize("is_installed", [False, True])
@pytest.mark.long_except("True")
def test_crash_after_an_empty_snapshot(is_installed):
    """The member crashes below cluster version 3.6, before or after the received database has replaced the old one.
    Only a corrupted snapshot file prevents the startup, because it may have contained v2 keys."""
    with harness.Cluster(3, flags=[*SHORT_RAFT_LOG, "--emulated-version", "3.5"]) as cluster:
        member, leader = cluster.followers()[0], cluster.leader()
        snap = pathlib.Path(member.data_dir, "member/snap")
        member.terminate()
        previous = (snap / "db").read_bytes()
        fill(leader)
        assert "applied snapshot" in member.start().wait_ready().current_log()
        member.kill()
        newest = max(snap.glob("*.snap"))
        if not is_installed:
            (snap / "db").rename(snap / f"{newest.name.split('-')[1]}.db")
            (snap / "db").write_bytes(previous)
        remove_data(newest)
        intact = newest.read_bytes()
        newest.write_bytes(intact[:-1])
        assert member.start(["--auto-repair=false"]).wait_exit() == 1
        newest.write_bytes(intact)
        checked = harness.run([harness.OURS, "check", "--data-dir", member.data_dir])
        assert checked.returncode == 0, checked.stdout
        for _ in range(2):
            member.start()
            assert_recovered(cluster.members, {"k": "59"})
            fill(member)
            agree(cluster.members)
            member.kill()


@needs_etcd
def test_snapshot_from_leader():
    with harness.Cluster(3, flags=SHORT_RAFT_LOG) as cluster:
        member, _, leader = cluster.members
        member.put("/kept", "1")
        replace(leader, ETCD)
        lag_behind(cluster, member, leader)
        member.kill()
        member.start().wait_ready()
        replace(leader, PROGRAM)
        check(cluster, member)


@needs_etcd
def test_switch_to_etcd_and_back():
    """etcd 3.8 runs on our data directory, receives a snapshot, and takes further snapshots."""
    with harness.Cluster(3, flags=SHORT_RAFT_LOG) as cluster:
        member, _, leader = cluster.members
        member.put("/kept", "1")
        replace(member, ETCD)
        lag_behind(cluster, member, leader)
        fill(member)
        check(cluster, replace(member, PROGRAM))


@needs_etcd
def test_switch_of_the_only_member_to_etcd_and_back(start):
    """3.8 raises the cluster version, which must be lowered again."""
    member = start(flags=SHORT_RAFT_LOG)
    member.put("/kept", "1")
    replace(member, ETCD)
    harness.eventually(lambda: member.cluster_version() == "3.8.0", 30, "cluster version 3.8")
    fill(member)
    assert member.gateway("maintenance/downgrade", action="ENABLE", version="3.7").status == 200
    harness.eventually(lambda: member.request("GET", "/version").json()["storage"] == "3.7.0", 30,
                       "the schema of 3.7")
    replace(member, PROGRAM)
    harness.eventually(lambda: member.put("/x", "1").status == 201, 60, "writable v2 keys")
    assert member.value("/kept") == "1"
