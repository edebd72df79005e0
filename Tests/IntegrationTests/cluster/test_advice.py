"""Follows the advice for corrupted and missing files literally. The advice must name the step that loses the least
data, and must say what is lost (Documentation/StorageEngine.md)."""

import json
import os
import pathlib
import re
import shlex
import shutil
import struct

import pytest

import harness
from recovery import assert_recovered
from v3_client import Client

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd gives no advice")

V2_KEYS, V3_KEYS = 20, 100
BILLION = 10**9


def keys(count, first=0):
    return {f"key{number}": f"value-{number}-" + "v" * 300 for number in range(first, first + count)}


def fill(member, first=0, count=V3_KEYS):
    with Client(member.client) as client:
        for key, value in keys(count, first).items():
            client.put(key, value)


def fill_both(member):
    for number in range(V2_KEYS):
        assert member.put(f"/two/{number}", f"second-{number}-").status == 201
    fill(member)


def counts(member):
    """Returns the numbers of v2 and v3 keys, and the revision."""
    nodes = member.get("/two", "?quorum=true").json().get("node", {}).get("nodes", [])
    with Client(member.client) as client:
        found = client.prefix("key")
    return len(nodes), found.count, found.header.revision


def database(member):
    return pathlib.Path(member.data_dir, "member/snap/db")


def kill_after_commit(member, text=f"value-{V3_KEYS - 1}-"):
    """Kills the member when its database has all v3 keys, but none of the v2 keys since the last snapshot."""
    harness.eventually(lambda: text.encode() in database(member).read_bytes(), 30, "a commit")
    with Client(member.client) as client:
        # The defragmentation returns only after the commit that has written the text.
        assert client.call("Defragment").ok
    member.kill()


def corrupt_wal(folder, text, truncates=False):
    """Corrupts the record that contains this text, or truncates the WAL there."""
    (segment,) = pathlib.Path(folder).glob("*.wal")
    with open(segment, "r+b") as file:
        offset = file.read(1 << 20).index(text.encode())
        file.seek(offset)
        file.truncate() if truncates else file.write(b"#")


def refusal(member):
    assert member.start().wait_exit(30) == 1
    return json.loads(member.log_tail(1))["error"]


def follow(advice, member, tmp_path, backup=""):
    """Runs the commands of the advice, and starts the member with its settings."""
    programs = tmp_path / "bin"
    programs.mkdir(exist_ok=True)
    if not (programs / "etcd-swift").exists():
        (programs / "etcd-swift").symlink_to(harness.OURS)
    assert "run: " in advice, advice
    commands = advice.rpartition("run: ")[2].replace("BACKUP", str(backup))
    harness.run(["sh", "-c", commands], environment={"PATH": f"{programs}:{os.environ['PATH']}"}, check=True)
    return member.start().wait_ready()


def checked(member):
    """Returns the report of `check` on the data directory."""
    return json.loads(harness.run([harness.OURS, "check", "-w", "json", "--data-dir", member.data_dir]).stdout)


def tools_agree(member, advice, *flags, name="damaged-files", field="evidence"):
    """Asserts that `check`, `recover` and `diagnose` recommend the same step as the startup error."""
    words = ["--data-dir", member.data_dir, *flags]
    step = json.loads(harness.run([harness.OURS, "check", "-w", "json", *words]).stdout)["next"]
    assert advice.endswith(step)
    assert step in " ".join(harness.run([harness.OURS, "check", *words]).stdout.split())
    assert step in " ".join(harness.run([harness.OURS, "recover", *words]).stderr.split())
    report = json.loads(harness.run([harness.OURS, "diagnose", "-w", "json", *words]).stdout)
    (finding,) = (finding for finding in report["findings"] if finding["name"] == name)
    assert step in finding[field] and finding["next"][0].endswith(shlex.join(words))


@pytest.mark.parametrize("text, truncates, flags, v2_keys", [
    ("value-95-", False, [], V2_KEYS),
    ("value-95-", False, ["--snapshot-count", "12"], V2_KEYS),
    ("value-95-", False, ["--emulated-version", "3.5"], V2_KEYS),
    ("value-95-", True, [], V2_KEYS),
    ("second-3-", False, [], V2_KEYS - 1),
], ids=["near the end", "with snapshots", "3.5", "truncated", "in a v2 write"])
@pytest.mark.long_except("truncated", "with snapshots")
def test_corrupted_wal(start, tmp_path, text, truncates, flags, v2_keys):
    member = start(flags=flags)
    fill_both(member)
    kill_after_commit(member)
    corrupt_wal(f"{member.data_dir}/member/wal", text, truncates)
    advice = refusal(member)
    assert "only member" in advice and "Replace this member" not in advice and "loses any later ones" in advice
    tools_agree(member, advice)
    assert counts(follow(advice, member, tmp_path)) == (v2_keys, V3_KEYS, BILLION + 1 + V3_KEYS)
    assert_recovered([member], keys(V3_KEYS))


def test_corrupted_wal_ahead_of_the_database(start, tmp_path):
    """The corrupted write and all later ones are lost, so their revisions must not be used again."""
    wal = tmp_path / "the log"
    member = start(flags=["--wal-dir", str(wal)])
    kill_after_commit(member, member.client)
    older = database(member).read_bytes()
    fill_both(member.start().wait_ready())
    member.kill()
    database(member).write_bytes(older)
    corrupt_wal(wal, "value-95-")
    advice = refusal(member)
    assert "of which the WAL shows 5" in advice
    tools_agree(member, advice, "--wal-dir", str(wal))
    assert counts(follow(advice, member, tmp_path)) == (V2_KEYS, 95, BILLION + 96)
    assert_recovered([member], keys(95))


def restore_anew(member, tmp_path, *flags):
    """Backs the member up, writes a later key, and restores the backup into a new data directory."""
    backup = str(tmp_path / "backup.db")
    harness.run([harness.OURS, "snapshot", "save", "--endpoints", member.client, backup], check=True)
    fill(member, first=V3_KEYS, count=1)
    member.kill()
    shutil.rmtree(member.data_dir)
    harness.run([harness.OURS, "snapshot", "restore", backup, "--data-dir", member.data_dir,
                 "--name", member.name, "--initial-cluster", member.initial_cluster,
                 "--initial-advertise-peer-urls", member.peer, *flags], check=True)


def misplaced(member):
    """Returns the advice for a misplaced WAL. Neither the member nor the tools may report corruption or move it."""
    def segments():
        return sorted(pathlib.Path(member.directory).rglob("*.wal"))
    before = segments()
    advice = refusal(member)
    assert json.loads(member.log_tail(1))["situation"] == "missing-files"
    assert advice.partition("run: ")[2] in member.log_tail(1), "the command cannot be copied from the log"
    tools_agree(member, advice, *member.flags, name="not-measured", field="step")
    report = harness.run([harness.OURS, "check", "--data-dir", member.data_dir, *member.flags])
    assert report.returncode == 1 and "misplaced: " in report.stdout and "corrupt" not in report.stdout
    assert segments() == before
    return advice


@pytest.mark.parametrize("state", ["missing", "empty", "old", "old-token"])
@pytest.mark.long_except("missing", "old")
def test_restore_without_the_wal_dir(state, closing, tmp_path):
    """etcd ignores the restored WAL. It creates a new one, or applies the old one to the backup.
    In the second round, the old WAL is that of the first restore."""
    member = closing(harness.Member("one"))
    wal = pathlib.Path(member.directory, "disk/the wal")
    member.flags = ["--wal-dir", f"{wal}/"]
    fill(member.start().wait_ready(), count=5)
    for _ in range(2 if state == "old" else 1):
        restore_anew(member, tmp_path, *["--initial-cluster-token=new"] * (state == "old-token"))
        if state in ("missing", "empty"):
            shutil.rmtree(wal.parent)
        if state == "empty":
            wal.mkdir(parents=True)
        advice = misplaced(member)
        assert f"{member.data_dir}/member/wal" in advice
        assert_recovered([follow(advice, member, tmp_path)], keys(5), only="key")


def test_restore_with_a_wal_dir_that_the_member_lacks(start, tmp_path):
    member = start()
    fill(member, count=5)
    wal = os.path.join(member.directory, "wal")
    restore_anew(member, tmp_path, "--wal-dir", wal)
    follow(misplaced(member).replace("WAL_DIR", wal), member, tmp_path)
    assert_recovered([member], keys(5), only="key")


@pytest.mark.parametrize("place", [shutil.copytree, os.symlink], ids=["copy", "link"])
@pytest.mark.long_except("copy")
def test_restored_wal_in_both_places(place, start, tmp_path):
    """A WAL in both places is no mistake. Once the copy in member/wal is outdated, no advice may bring it back."""
    member = start()
    restore_anew(member, tmp_path)
    wal = tmp_path / "wal"
    place(f"{member.data_dir}/member/wal", wal)
    member.flags = ["--wal-dir", str(wal)]
    fill(member.start().wait_ready(), count=5)
    member.terminate()
    wal.rename(tmp_path / "unmounted")
    assert ("run: " in refusal(member)) == (place is os.symlink)
    (tmp_path / "unmounted").rename(wal)
    assert_recovered([member.start()], keys(5), only="key")


def test_intact_wal_beside_a_current_database(start, closing):
    """The v2 keys are only in the WAL. The restore loses nothing, so it does not raise the revision."""
    member = start()
    fill_both(member)
    kill_after_commit(member)
    new = closing(harness.Member("new"))
    harness.run([harness.OURS, "snapshot", "restore", str(database(member)), "--skip-hash-check", "--data-dir",
                 new.data_dir, "--name", new.name, "--initial-cluster", new.initial_cluster,
                 "--initial-advertise-peer-urls", new.peer], check=True)
    assert counts(new.start().wait_ready()) == (V2_KEYS, V3_KEYS, 1 + V3_KEYS)
    assert_recovered([new], keys(V3_KEYS))


def test_lost_wal(start, tmp_path):
    member = start()
    fill_both(member)
    member.terminate()
    shutil.rmtree(f"{member.data_dir}/member/wal")
    assert "mount it" in refusal(member)
    # The tools cannot tell a lost WAL from a forgotten --wal-dir.
    assert checked(member)["sound"] is None and "--wal-dir" in checked(member)["next"]
    for path in (member.data_dir, f"{member.data_dir}/member"):
        result = harness.run([harness.OURS, "diagnose", "-w", "json", "--data-dir", path])
        assert result.returncode == 1 and json.loads(result.stdout)["healthy"] is None
        assert not re.search("damaged|corrupt|restore", result.stdout)
    text = harness.run([harness.OURS, "check", "--data-dir", member.data_dir]).stdout
    advice = text.partition("\nnext: ")[0].replace("run:\n", "run: ")
    assert counts(follow(advice, member, tmp_path)) == (V2_KEYS, V3_KEYS, BILLION + 1 + V3_KEYS)
    assert_recovered([member], keys(V3_KEYS))


def overwrite_head(member):
    with open(database(member), "r+b") as file:
        file.write(b"#" * 8192)


def overwrite_leaves(member):
    content = bytearray(database(member).read_bytes())
    for page in range(0, len(content), 4096):
        if b"value-50-" in content[page:page + 4096]:
            struct.pack_into("<QH", content, page, 1 << 40, 0x7777)
    database(member).write_bytes(content)


def overwrite_v2_key(member):
    database(member).write_bytes(database(member).read_bytes().replace(b"second-3-", b"Second-3-"))


@pytest.mark.parametrize("corrupt, flags", [
    (overwrite_head, []), (overwrite_leaves, []), (overwrite_head, ["--snapshot-count", "12"]),
    (lambda member: database(member).unlink(), ["--snapshot-count", "12"]),
    (overwrite_v2_key, ["--snapshot-count", "12"]),
], ids=["head", "leaves", "with snapshots", "missing", "v2 keys"])
@pytest.mark.long_except("leaves", "missing")
def test_corrupted_database(start, tmp_path, corrupt, flags):
    """The WAL is complete, so nothing is lost, even after another crash."""
    member = start(flags=[*flags, "--auto-repair=false"])
    fill_both(member)
    expected = counts(member)
    member.terminate()
    corrupt(member)
    advice = refusal(member)
    assert "loses no write" in advice and "restore" not in advice
    tools_agree(member, advice)
    member.flags = ["--auto-repair=false"]
    assert counts(follow(advice, member, tmp_path)) == expected
    assert_recovered([member], keys(V3_KEYS))
    expected = (*expected[:2], counts(member)[2])
    kill_after_commit(member)
    assert counts(member.start().wait_ready()) == expected
    assert_recovered([member], keys(V3_KEYS))


def test_corrupted_database_of_a_restored_cluster(start, tmp_path):
    """The WAL lacks the restored keys, but together with a later backup it has all writes."""
    def save(name):
        harness.run([harness.OURS, "snapshot", "save", str(tmp_path / name), "--endpoints", member.client],
                    check=True)
        return tmp_path / name
    member = start()
    fill_both(member)
    first = save("first.db")
    member.kill()
    shutil.rmtree(member.data_dir)
    harness.run([harness.OURS, "snapshot", "restore", str(first), "--data-dir", member.data_dir, "--name",
                 member.name, "--initial-cluster", member.initial_cluster, "--initial-advertise-peer-urls",
                 member.peer], check=True)
    member.start().wait_ready()
    backup = save("second.db")
    fill(member, V3_KEYS, 10)
    member.put("/two/last", "1")
    expected = counts(member)
    member.kill()
    shutil.move(database(member).parent, tmp_path / "snap")
    assert "of the backend is missing" in refusal(member), "an empty database would lose the restored keys"
    shutil.move(tmp_path / "snap", database(member).parent)
    overwrite_head(member)
    advice = refusal(member)
    tools_agree(member, advice)
    # Nothing proves that the backup is of this lineage, so the revision must not be used again.
    assert counts(follow(advice, member, tmp_path, backup)) == (*expected[:2], 2 * BILLION + expected[2])
    assert_recovered([member], keys(V3_KEYS + 10))


def test_members_of_a_cluster(closing, tmp_path):
    """A member can rebuild a corrupted database. With a corrupted WAL it must be replaced, unless all
    other members are lost, too."""
    cluster = closing(harness.Cluster(3, flags=["--auto-repair=false"])).start()
    member = cluster.followers()[0]
    fill_both(member)
    expected = counts(member)
    member.terminate()
    overwrite_head(member)
    assert counts(follow(refusal(member), member, tmp_path)) == expected
    assert_recovered(cluster.members, keys(V3_KEYS))
    kill_after_commit(member)
    for other in cluster.alive():
        other.kill()
    corrupt_wal(f"{member.data_dir}/member/wal", "value-95-")
    assert re.search("Replace this member.*troubleshooting.md#damaged", refusal(member))
    advice = checked(member)["alternative"]
    assert "no member has intact files" in advice and "snapshot restore" in advice
    assert counts(follow(advice, member, tmp_path))[:2] == expected[:2]
    assert_recovered([member], keys(V3_KEYS))
