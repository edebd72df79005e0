"""The keys of the v2 API in clusters with members of etcd 3.7, which has none
(Documentation/V2Keys.md). The other order, from 3.5 to our program, is in test_mixed_cluster.py."""

import pathlib

import pytest

import harness
from releases import GO, OURS, RAISED
from v3_client import Client, done

ETCD, PROGRAM = GO[-1], OURS[0]
pytestmark = pytest.mark.skipif(
    not (ETCD.available and PROGRAM.available), reason="needs our program and that of etcd 3.7")


def changed(member, value):
    """Returns whether the member accepts a write."""
    return member.put("/x", value).status in (200, 201)


def reason(member):
    """Waits until the member rejects writes, and returns its error."""
    answer = harness.eventually(
        lambda: (found := member.put("/x", "no")).status == 500 and found, 20, "read-only v2 keys")
    assert answer.json()["errorCode"] == 300
    return answer.json()["cause"]


def gauge(member):
    text = member.request("GET", "/metrics").body.decode()
    return [line.split()[1] for line in text.splitlines()
            if line.startswith("etcd_swift_v2_keys_writable ")]


def replace(member, release):
    """Restarts the member on its data directory with another program."""
    member.terminate()
    return release.run_by(member).start().wait_ready()


def wait_for_copies(members, value):
    """Waits until the keys can be changed again, and are equal on all members."""
    harness.eventually(lambda: changed(members[0], value), 60, "writable v2 keys")
    for member in members:
        harness.eventually(lambda: member.value("/x") == value, 20, f"the keys of {member.name}")
        assert member.value("/kept") == "1"
        harness.eventually(lambda: gauge(member) == ["1"], 20, "the metric")


def test_read_only_beside_etcd():
    with PROGRAM.cluster(2) as cluster:
        first, second = cluster.members
        first.put("/kept", "1")
        first.put("/x", "1")
        late = ETCD.join(cluster, "late").start().wait_ready()
        for member in (first, second):
            assert "runs on late" in reason(member)
            assert member.value("/x", "?quorum=true") in ("1", "no")
            harness.eventually(lambda: gauge(member) == ["0"], 20, "the metric")
        replace(late, PROGRAM)
        wait_for_copies(cluster.members, "2")


def test_unused_keys_leave_no_trace():
    """etcd's tools can read our WAL: it begins with the same entry as etcd's, and has no entry specific to us."""
    with harness.Cluster(2, [PROGRAM.etcd, ETCD.etcd]) as cluster:
        ours = cluster.members[0]
        harness.eventually(lambda: gauge(ours) == ["0"], 20, "read-only v2 keys")
        assert "runs on infra1" in reason(ours)
        ours.terminate()
        wals = []
        for member in cluster.members:
            (segment,) = pathlib.Path(member.data_dir, "member/wal").glob("*.wal")
            with open(segment, "rb") as file:
                wals.append(file.read(1 << 16))
        assert b"cannot store them" not in wals[0]
        # The kind and the size of the first entry's data, which follow its term and index.
        first = b"\x08\x01\x10\x01\x18\x01\x22"
        entries = [wal[wal.index(first):][:100] for wal in wals]
        assert entries[0] == entries[1]


def test_snapshot_of_etcd():
    """A member that receives its state from etcd keeps its old keys, until a current copy replaces
    them."""
    with PROGRAM.cluster(2) as cluster:
        first, second = cluster.members
        first.put("/kept", "1")
        late = ETCD.join(cluster, "late")
        # etcd 3.7 then keeps only five entries for slow followers.
        late.flags = ["--snapshot-count", "20", "--snapshot-catchup-entries", "5"]
        late.start().wait_ready()
        reason(first)
        with Client(cluster.leader().client) as client:
            if not late.is_leader():
                done(client.call("MoveLeader", targetID=int(late.id(), 16)))
        second.terminate()
        with Client(late.client) as client:
            for number in range(100):
                client.put("k", str(number))
        second.start().wait_ready()
        answer = second.get("/kept")
        assert answer.status == 500 and "no current copy" in answer.json()["cause"]
        assert first.value("/kept") == "1"
        late.flags = []
        replace(late, PROGRAM)
        wait_for_copies(cluster.members, "2")


def test_upgrade_and_etcd():
    """Keys that etcd 3.5 has written survive the migration, and a member of etcd 3.7 that joins afterwards."""
    old = GO[1]
    if not old.available:
        pytest.skip("needs the program of etcd 3.5")
    with harness.Cluster(2, [old.etcd] * 2) as cluster:
        first, second = cluster.members
        first.put("/kept", "1")
        for member in (first, second):
            replace(member, RAISED)
        harness.eventually(
            lambda: first.request("GET", "/version").json()["etcdcluster"] == "3.7.0", 30,
            "cluster version 3.7")
        late = ETCD.join(cluster, "late").start().wait_ready()
        reason(first)
        late.terminate()
        late.start().wait_ready()
        answer = cluster.remove(late)
        assert answer.status in (200, 204), answer
        cluster.members.remove(late)
        wait_for_copies(cluster.members, "2")
