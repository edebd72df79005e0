"""Alarms name the right member, and NOSPACE does not outlive the member that has raised it."""

import json
import pathlib

import pytest

import harness
from corruption import restore
from joining import NOT_STRICT
from recovery import assert_recovered
from v3_client import Client, done

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd does otherwise")


def alarms(member):
    with Client(member.client) as client:
        return [f"{alarm.memberID:x}" for alarm in done(client.call("Alarm")).alarms]


def lead(cluster, member):
    def moved():
        leader = cluster.leader()
        return leader is member or leader.gateway(
            "maintenance/transfer-leadership", targetID=str(int(member.id(), 16))).status == 200
    harness.eventually(moved, 30, f"{member.name} as leader")


def test_no_space_ends_without_its_member(closing, tmp_path):
    """The member is removed from its cluster, and is no member of a cluster that is restored from its backup."""
    cluster = closing(harness.Cluster(3, flags=[NOT_STRICT]))
    small, *others = cluster.members
    small.flags.append(f"--quota-backend-bytes={4 << 20}")
    cluster.start()
    with Client(small.client) as client:
        for _ in range(10):
            client.call("Put", key="filler", value=b"x" * 1_000_000)
    harness.eventually(lambda: alarms(small) == [small.id()], 20, "the alarm")
    restored, backup = closing(harness.Member("restored")), str(tmp_path / "backup.db")
    harness.run([harness.OURS, "snapshot", "save", backup, "--endpoints", small.client], check=True)
    restore(restored, backup)
    assert alarms(restored.start()) == [small.id()]
    lead(cluster, others[0])
    assert cluster.remove(small).status == 204
    for members in ([restored], others):
        harness.eventually(lambda: not any(map(alarms, members)), 60, "the end of the alarm")
        assert_recovered(members, {"filler": "x" * 1_000_000})


def test_majority_names_a_corrupted_leader(closing):
    cluster = closing(harness.Cluster(3, flags=["--compare-interval=0"])).start()
    corrupted, *healthy = cluster.members
    with Client(corrupted.client) as client:
        client.put("account", "balance=1000")
    corrupted.terminate()
    database = pathlib.Path(corrupted.data_dir, "member/snap/db")
    content = bytearray(database.read_bytes().replace(b"balance=1000", b"balance=9000"))
    # Without the stamps in its meta pages the file has no checksums, as if etcd had written it.
    content[80:96] = content[4096 + 80:4096 + 96] = bytes(16)
    database.write_bytes(content)
    corrupted.start(extra=["--corrupt-check-time=1s"]).wait_ready()

    # The check at startup spares a member that agrees with the majority.
    healthy[0].terminate()
    healthy[0].start(extra=["--feature-gates=InitialCorruptCheck=true"])
    harness.eventually(lambda: "other members differ from the majority" in healthy[0].current_log(), 30,
                       "the check at startup")

    lead(cluster, corrupted)
    harness.eventually(lambda: alarms(healthy[0]), 30, "the alarm")
    assert alarms(healthy[0]) == [corrupted.id()]
    report = json.loads(harness.run(
        [harness.OURS, "diagnose", "-w", "json", "--endpoints", healthy[0].client]).stdout)
    assert "the keys of infra0 differ from those of the majority" in [
        finding["summary"] for finding in report["findings"]]
