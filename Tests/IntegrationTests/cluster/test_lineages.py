"""Tests members that have the same IDs but different lineages, after an operator's mistake. No member replaces its data
by itself, and the cluster recovers once the mistake is undone (Documentation/Admission.md)."""

import json
import os

import pytest

import examples
import harness
import rawhttp
import releases
from corruption import (KEEPS_FILES, LOST_QUORUM, SECONDS, fill, has_moved_files, last_entry, put, read, restore,
                        roll_back, save, wait_for_log)
from joining import NOT_STRICT
from recovery import assert_recovered

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd has no lineages")


def unmount(member):
    member.kill()
    os.rename(member.data_dir, member.data_dir + ".old")


def conflict(member):
    """Waits until the member reports a conflict and keeps its data directory. Returns the reason that it logs."""
    wait_for_log(member, KEEPS_FILES)
    with pytest.raises(OSError):
        rawhttp.request(member.address, "GET", "/version", timeout=0.3)
    assert not has_moved_files(member)
    entry = last_entry(member, KEEPS_FILES)
    assert entry["see"] == "troubleshooting.md#other-data"
    return entry["reason"]


def diagnosis(*flags):
    def find():
        report = json.loads(harness.run([harness.OURS, "diagnose", "-w", "json", *flags]).stdout)
        return [each["evidence"] for each in report["findings"] if each["name"] == "other-history"]
    return harness.eventually(find, SECONDS, "the finding")[0]


def program_header(member):
    return rawhttp.request(harness.address_of(member.peer), "GET", "/version").header("X-Etcd-Swift")


def catch_up(members, keys):
    """Waits until the members have applied the writes. Unlike assert_recovered, it adds none."""
    for member in members:
        assert harness.eventually(lambda: read(member, "key"), SECONDS, "a read") == keys


@pytest.fixture
def backup(start, tmp_path):
    """Returns a backup file with 100 keys, and these keys."""
    source = start()
    keys = fill(source, 100)
    releases.save(source, tmp_path / "backup")
    source.kill()
    return tmp_path / "backup", keys


@pytest.mark.parametrize("first_program", ["ours", "etcd"])
@pytest.mark.long_except("ours")
def test_boot_without_volumes(closing, reference, first_program):
    """All members boot without their volumes, which are then mounted one by one. etcd also ends with all keys."""
    program = harness.OURS if first_program == "ours" else reference
    cluster = closing(harness.Cluster(binaries=[program] * 3, flags=["--snapshot-count=20"])).start()
    first, second, third = cluster.members
    keys = fill(first, 60)
    if program != harness.OURS:
        for member in cluster.members:
            member.terminate()
            member.binary = harness.OURS
        cluster.start()
        harness.eventually(lambda: all("history=0.0" not in program_header(member) for member in cluster.members),
                           SECONDS, "an assigned lineage")
    for member in cluster.members:
        unmount(member)
    cluster.start()
    # The empty cluster gets a higher term.
    for member in cluster.members:
        member.kill()
    cluster.start().write_anywhere("/any", "1")

    roll_back(first)
    told = conflict(first.start())
    assert "this member has 60 keys at revision 61" in told and "last changed at 20" in told
    assert "infra1 has 0 keys at revision 1" in told
    assert "infra0 has 60 keys" in diagnosis("--endpoints", second.client)
    assert "this member has 60 keys" in diagnosis("--data-dir", first.data_dir)
    roll_back(second)
    assert_recovered([second.start(), first], keys, only="key", down=[third])
    wait_for_log(third, "restarting the process")
    harness.eventually(lambda: KEEPS_FILES in third.current_log().rpartition("restarting the process")[2],
                       SECONDS, "a complaint after the restart")
    assert "this member has 0 keys" in conflict(third)
    roll_back(third)
    assert_recovered([third.start(), first, second], keys, only="key")


@pytest.mark.long_except("False")
@pytest.mark.parametrize("restarts", [False, True])
def test_boot_without_volumes_beside_etcd(closing, reference, restarts):
    """No lineage reveals the mistake, but the leader lacks committed entries. etcd also ends with all keys."""
    cluster = closing(harness.Cluster(binaries=[harness.OURS, reference, reference])).start()
    first, *others = cluster.members
    keys = fill(first, 60)
    for member in cluster.members:
        unmount(member)
    cluster.start()
    if restarts:
        for member in cluster.members:
            member.kill()
        cluster.start()
    roll_back(first)
    cluster.write_anywhere("/any", "1")
    told = conflict(first.start())
    assert "this member has 60 keys" in told and "infra1 has revision 1" in told
    for member in others:
        roll_back(member)
    for member in others:
        member.start()
    assert_recovered(cluster.members, keys, only="key")


@pytest.mark.long_except("False")
@pytest.mark.parametrize("was_replaced", [False, True])
def test_empty_cluster_of_etcd_is_ahead(closing, reference, was_replaced):
    """The member is not ahead of the leader, and no lineage reveals the mistake. With etcd, the member keeps its keys,
    and all members have them once the volumes are back."""
    cluster = closing(harness.Cluster(binaries=[reference] * 3)).start()
    first, *others = cluster.members
    keys = fill(first, 20)
    catch_up(cluster.members, keys)
    for member in cluster.members:
        unmount(member)
    # The leader knows what the member has acknowledged only if the member has run in the empty cluster.
    for member in cluster.members if was_replaced else others:
        member.start()
    fill(others[0].wait_ready(), 40, "other")
    if first.alive() and cluster.leader() is first:
        first.terminate()
        cluster.write_anywhere("/any", "1")
    first.kill()
    os.makedirs(first.data_dir, exist_ok=True)
    roll_back(first)
    first.binary, first.flags = harness.OURS, ["--compare-interval=300ms"]
    first.start()
    reports = (KEEPS_FILES, '"situation":"behind"', "this member differs from the majority")
    harness.eventually(lambda: any(text in first.current_log() for text in reports), SECONDS, "a report")
    assert not has_moved_files(first)
    for member in others:
        roll_back(member)
    for member in others:
        member.start()
    assert_recovered(others, keys, only="key", down=[first])


@pytest.mark.long_except("new-ours")
@pytest.mark.parametrize("state, peers", [("new", "ours"), ("auto", "ours"), ("new", "etcd")])
def test_first_member_of_a_grown_cluster_is_emptied(closing, reference, state, peers):
    """The member's --initial-cluster lists only itself, so it bootstraps its cluster again. etcd panics here."""
    program = reference if peers == "etcd" else harness.OURS
    cluster = closing(harness.Cluster(binaries=[program], flags=[NOT_STRICT])).start()
    first = cluster.members[0]
    others = [cluster.add(name, program) for name in ("second", "third")]
    keys = fill(first, 5)
    unmount(first)
    first.binary, first.state = harness.OURS, state
    for member in others:
        member.kill()
    fill(first.start().wait_ready(), 3, "other")
    for member in others:
        member.start()
    settings = conflict(first).rpartition("start it with ")[2].split()
    first.kill()
    os.rename(first.data_dir, first.data_dir + ".new")
    # The leader may remember what the member has acknowledged.
    leader = cluster.leader()
    leader.kill()
    leader.start().wait_ready()
    assert_recovered([first.start(settings), *others], keys, only="key")


def test_migration_after_a_restore_on_one_member_of_etcd(closing, start, reference, tmp_path):
    """The two members that have started empty reach a higher revision. The restored member keeps its
    keys, as in etcd."""
    source = start(binary=reference)
    keys = fill(source, 10)
    releases.save(source, tmp_path / "backup")
    cluster = closing(harness.Cluster(binaries=[reference] * 3))
    restored, *empty = cluster.members
    assert releases.GO[0].restore(tmp_path / "backup", restored)[0] == 0
    cluster.start()
    for _ in range(30):
        # Puts "other" if there is no "key0".
        assert empty[0].gateway("kv/txn", compare=[{"key": "a2V5MA==", "target": "VERSION", "version": "0"}],
                                success=[{"request_put": {"key": "b3RoZXI="}}]).status == 200
    for member in cluster.members:
        member.terminate()
        member.binary, member.flags = harness.OURS, ["--compare-interval=300ms"]
        wait_for_log(member.start(), "ready to serve client requests")
    text = "this member differs from the majority"
    wait_for_log(restored, text, restored.current_log().count(text) + 3)
    assert read(restored, "key", serializable=True) == keys and not has_moved_files(restored)


def test_restore_on_one_member(closing, backup):
    """The other two members start empty. The restored member keeps its keys, as in etcd."""
    cluster = closing(harness.Cluster(3))
    restored, *empty = cluster.members
    restore(restored, backup[0])
    for member in cluster.members:
        member.start()
    told = conflict(restored)
    assert "this member has 100 keys" in told

    # The operator keeps the data of the restored member.
    for member in cluster.members:
        member.kill()
    examples.run_on_files("keep-own-data", restored)
    assert_recovered([restored.start()], backup[1], only="key")
    for member in empty:
        examples.run_on_files("keep-data-of-peers", member)
        member.start()
        assert_recovered(cluster.alive(), backup[1], only="key")


def test_different_restores(closing, backup):
    """Only two of the restores raise the revision, as when two members restore from a URL and the third from a file.
    With etcd, the members then have different revisions."""
    cluster = closing(harness.Cluster(3))
    *raised, other = cluster.members
    for member in raised:
        restore(member, backup[0], "--bump-revision=1000000000", "--mark-compacted")
    restore(other, backup[0])
    for member in cluster.members:
        member.start()
    catch_up(raised, backup[1])
    told = conflict(other)
    assert "100 keys at revision 101" in told and "keys at revision 1000000101" in told
    assert_recovered(raised, backup[1], only="key", down=[other])

    # The operator keeps the data of the peers.
    other.terminate()
    examples.run_on_files("keep-data-of-peers", other)
    assert_recovered([other.start(), *raised], backup[1], only="key")


@pytest.mark.long
@pytest.mark.parametrize("writes_between", [False, True])
def test_each_member_restores_its_own_snapshot(closing, tmp_path, writes_between):
    """etcd's tool restores one of the members. With writes between the snapshots, etcd has a data inconsistency."""
    cluster = closing(harness.Cluster(3, flags=["--emulated-version=3.5"])).start()
    keys = fill(cluster.members[0], 10)
    for member in cluster.members:
        if writes_between:
            assert put(member, member.name, "1")
        catch_up([member], keys)
        releases.save(member, tmp_path / member.name)
    for member in cluster.members:
        unmount(member)
    for member, tool in zip(cluster.members, [releases.GO[1], releases.OURS[0], releases.OURS[0]]):
        assert tool.restore(tmp_path / member.name, member)[0] == 0
        member.start()
    if writes_between:
        for member in cluster.members:
            conflict(member)
    else:
        assert_recovered(cluster.members, keys, only="key")


def cluster_with_older_copies(closing):
    """Returns a cluster with older copies of its data directories, the keys in these copies, and the current keys. The
    first member is the leader."""
    cluster = closing(harness.Cluster(3)).start()
    older = fill(cluster.members[0], 5)
    catch_up(cluster.members, older)
    for member in cluster.members:
        save(member)
    newer = fill(cluster.members[0], 30)
    catch_up(cluster.members, newer)
    # The pause for a copy may have caused an election.
    leader = cluster.leader()
    cluster.members.sort(key=lambda member: member is not leader)
    return cluster, older, newer


def test_all_members_revert_to_older_copies(closing):
    """Two members start before the third is reverted. With etcd, these two may panic, and start afterwards."""
    cluster, older, _ = cluster_with_older_copies(closing)
    last, *early = cluster.members
    for member in early:
        roll_back(member)
    for member in early:
        member.start()
    for member in early:
        wait_for_log(member, LOST_QUORUM)
    roll_back(last)
    last.start()
    assert_recovered(cluster.members, older, only="key")


@pytest.mark.long_except("False")
@pytest.mark.parametrize("has_equal_terms", [False, True])
def test_quorum_reverts_while_the_third_member_is_down(closing, has_equal_terms):
    """The third member reports a conflict. With etcd, it stays behind until a snapshot replaces its data."""
    cluster, older, newer = cluster_with_older_copies(closing)
    last, *early = cluster.members
    if has_equal_terms:
        for member in cluster.members:
            member.kill()
        newer = fill(cluster.start().members[0], 50)
    last.kill()
    for member in early:
        roll_back(member)
    for member in early:
        member.start()
    catch_up(early, older)
    assert f"this member has {len(newer)} keys" in conflict(last.start())
    assert_recovered(early, older, only="key", down=[last])
