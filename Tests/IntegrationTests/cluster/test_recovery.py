"""Kills the leader right after an acknowledged write, and tries every method of disaster recovery. Each method must
keep that write. Set ETCD_SWIFT_RECOVERY_ROUNDS=50 for a thorough run."""

import os

import pytest

import harness
import v3_reference
from corruption import copy_data
from recovery import assert_recovered
from v3_client import Client, done
from v3_reference import ETCD35, ETCDCTL34

ROUNDS = int(os.environ.get("ETCD_SWIFT_RECOVERY_ROUNDS", "1"))
FORCE = "--force-new-cluster"

pytestmark = [
    pytest.mark.release("3.5"),
    pytest.mark.skipif(harness.TESTING_REFERENCE, reason="the reference has no recover")]


def tool(*words):
    harness.run([harness.OURS, *words], check=True)


def copied(member):
    """Returns a new, stopped member with a copy of this stopped member's data directory."""
    copy = harness.Member(member.name, client=member.client, peer=member.peer, flags=member.flags)
    copy.initial_cluster = member.initial_cluster
    copy_data(member, copy.data_dir)
    return copy


def restored(member):
    """Restores the database as the crash has left it. The last writes are only in the WAL."""
    copy = harness.Member(member.name, client=member.client, peer=member.peer, flags=member.flags)
    tool("snapshot", "restore", f"{member.data_dir}/member/snap/db", "--skip-hash-check",
         "--data-dir", copy.data_dir, "--name", copy.name, "--initial-cluster",
         copy.initial_cluster, "--initial-advertise-peer-urls", copy.peer)
    return copy


def recovered(member):
    copy = copied(member)
    tool("recover", "--data-dir", copy.data_dir)
    return copy


def expect(members, last, has_v2=True):
    assert_recovered(members, {"last": str(last)})
    for member in members if has_v2 else ():
        assert member.value("/last", "?quorum=true") == str(last)


def check(copy, last, extra=(), binary=None, has_v2=True):
    copy.binary = binary or copy.binary
    try:
        expect([copy.start(extra=extra)], last, has_v2)
    finally:
        copy.close()


def write_and_kill(member, count):
    """Writes keys, and kills the member as soon as the last write is acknowledged."""
    with Client(member.client) as client:
        for number in range(count + 1):
            assert member.put("/last", number).status in (200, 201)
            done(client.call("Put", key="last", value=str(number)))
        member.kill()


@pytest.mark.parametrize("number", range(ROUNDS))
@pytest.mark.parametrize("size", [1, 3])
def test_last_write(size, number):
    # With and without a snapshot in the directory.
    flags = ["--snapshot-count", "10"] if number % 2 == 0 else []
    with harness.Cluster(size, flags=flags) as cluster:
        leader = cluster.leader()
        count = 15 + number
        write_and_kill(leader, count)
        for member in cluster.members:
            member.kill()
        check(recovered(leader), count)
        check(copied(leader), count, [FORCE])
        check(restored(leader), count, has_v2=False)
        if v3_reference.HAVE35:
            check(copied(leader), count, [FORCE], binary=ETCD35)
        if size == 1:
            check(copied(leader), count)
        expect(cluster.start().members, count)


@pytest.mark.skipif(not v3_reference.HAVE34, reason=v3_reference.WHY34)
def test_backup_with_snapshot():
    """`etcdctl backup` gives the member an ID that differs from the ID in the snapshot."""
    member = harness.single(flags=["--snapshot-count", "10"])
    try:
        for number in range(15):
            member.put("/last", number)
        member.kill()
        copy = harness.Member(member.name, client=member.client, peer=member.peer)
        harness.run([ETCDCTL34, "backup", "--data-dir", member.data_dir, "--backup-dir",
                     copy.data_dir], environment={"ETCDCTL_API": "2"}, check=True)
        try:
            copy.start(extra=[FORCE]).wait_ready()
            assert copy.value("/last") == "14"
            assert_recovered([copy], {})
        finally:
            copy.close()
    finally:
        member.close()
