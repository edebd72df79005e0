"""Clusters that share a store keep their backups and reports apart, also if they have the same cluster ID."""

import re
import shlex
import shutil
from pathlib import Path

import pytest

import harness
from backup_tools import (ANY_AGE, US, archiving, assert_restored, await_archive, await_backups, backing_up,
                          configuration, content, listed, new_key, put, restore)
from harness import eventually

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd makes no backups")


def snapshot(*words, member=None):
    return harness.run([US, "snapshot", *words], environment=(configuration(member) if member else {}) | ANY_AGE)


def backed_up(closing, url, *flags, state="new"):
    """Returns a stopped member, which has backups of three keys."""
    member = closing(harness.Member("old", flags=[*backing_up(url), *flags]))
    member.state = state
    put(member.start().wait_ready(), 3)
    await_backups(2, member)
    member.terminate()
    return member


def start_waiting(member):
    """Starts a member without its data, and returns its new backup line."""
    shutil.rmtree(member.data_dir)
    member.start()
    eventually(lambda: '"lost-data"' in member.current_log(), 30, "the wait")
    return re.search(r"dismiss (?:--line (\w+))?", member.current_log())[1]


@pytest.mark.parametrize("data", ["v3", "v2", "other line"])
def test_same_cluster_id(closing, url, tmp_path, data):
    """The second host has the same peer URL and token. It is killed, so only its WAL may have the write."""
    other = backed_up(closing, url)
    member = closing(harness.Member(other.name, peer=other.peer))
    member.start(backing_up(f"{url}-former") if data == "other line" else []).wait_ready()
    if data == "other line":
        await_backups(2, member)
    member.put("/key", "mine") if data == "v2" else put(member, 1)
    member.kill()
    member.flags = backing_up(url)
    refused = restore(member, "--move-aside")
    assert refused.returncode == 1 and not [*Path(member.data_dir).glob("before-restore-*")], refused
    assert restore(member, "--move-aside", *re.search(r"add (--line \w+)$", refused.stderr)[1].split()).returncode == 0


@pytest.mark.parametrize("state", ["new", "auto"])
def test_own_backups_need_no_line(closing, url, state):
    member = backed_up(closing, url, state=state)
    start_waiting(member)
    member.kill()
    for _ in range(2):
        done = restore(member, "--move-aside")
        assert done.returncode == 0 and "v3 keys:  3" in done.stdout, done
    assert len(content(member.start().wait_ready())) == 3


def test_reports_of_two_clusters(closing, start, url, tmp_path):
    production = backed_up(closing, url)
    waiting = start_waiting(production)
    second = start(flags=backing_up(url))
    await_backups(2, second)
    eventually(lambda: len([*tmp_path.glob("backups/*.reported")]) == 2, 30, "both reports")
    for done in (snapshot("list", "--check", member=second), snapshot("list", "--check", url)):
        assert done.returncode == 1 and "lacks the data of earlier backups" in done.stderr, done
    refused = snapshot("dismiss", url)
    assert refused.returncode == 1 and waiting in refused.stderr and not [*tmp_path.glob("backups/*.dismissed")]
    for _ in range(2):
        assert snapshot("dismiss", member=second).returncode == 0
    line, = [path.stem.removeprefix("etcd-line-") for path in tmp_path.glob("backups/*.dismissed")]
    assert line != waiting and snapshot("list", "--check", member=second).returncode == 0
    assert snapshot("dismiss", url, "--line", waiting).returncode == 0
    production.wait_ready()


def test_removed_line_leaves_no_files(closing, url, tmp_path):
    backed_up(closing, url, state="auto")
    line = listed(url)[0][0][5]
    for name in (f"{line}.reported", f"{line}.dismissed", f"{line}.moved-files-1-1-1-1", f"{line}0.reported"):
        (tmp_path / f"backups/etcd-line-{name}").touch()
    assert snapshot("remove", url, "--line", line, "--yes", "--keep", "1").returncode == 0
    assert len([*tmp_path.glob(f"backups/etcd-line-{line}.*")]) == 3, "the move has no backups left"
    assert snapshot("remove", url, "--line", line, "--yes").returncode == 0
    assert [path.name for path in tmp_path.glob("backups/etcd-*")] == [f"etcd-line-{line}0.reported"]


def test_encryption_follows_only_a_predecessor(closing, start, url, tmp_path):
    member = backed_up(closing, url, "--backup-recipients", new_key(tmp_path / "key"), state="auto")
    member.flags = [*archiving(url), *backing_up(url)]
    start_waiting(member)
    assert snapshot("dismiss", url).returncode == 0
    put(member.wait_ready(), 1)
    eventually(lambda: "lacks --backup-recipients" in member.current_log(), 15, "the refusal")
    member.kill()
    assert not [*tmp_path.glob("backups/*.db"), *tmp_path.glob("backups/archive-*/*")]

    migrated, path = start(), tmp_path / "migrated.db"
    put(migrated, 1)
    assert snapshot("save", path, "--endpoints", migrated.client).returncode == 0
    migrated.kill()
    assert restore(migrated, path, "--move-aside", "--bump-revision", "0").returncode == 0
    await_backups(1, migrated.start([*archiving(url), *backing_up(url)]))
    put(migrated, 1)
    await_archive(migrated)


def test_clone_with_other_urls(start, url, tmp_path):
    """It has the same path and inode. The cluster is then idle until the retention has deleted its new segments."""
    member = start(flags=[*archiving(url), *backing_up(url)])
    await_backups(1, member)
    put(member, 1)
    await_archive(member)
    member.terminate()
    last = max(tmp_path.glob("backups/*.db"))
    member.client = f"http://127.0.0.1:{harness.free_port()}"
    member.start().wait_ready()
    eventually(lambda: [*tmp_path.glob("backups/*.moved-machine-*")], 15, "the move")
    put(member, 1)
    await_archive(member)
    newest = max(tmp_path.glob("backups/archive-*/*"))
    eventually(lambda: not newest.exists(), 30, "the retention")
    member.terminate()
    assert last.exists()
    for path in tmp_path.glob("backups/*.db"):
        if path > last:
            path.rename(path.with_name(re.sub(r"^etcd-\d{4}", "etcd-2020", path.name)))
    done = snapshot("list", "--check", member=member)
    assert done.returncode == 0, done


def test_flags_for_a_new_machine(closing, tmp_path):
    cluster = closing(harness.Cluster(2)).start()
    (old, new), path = cluster.members, tmp_path / "backup.db"
    put(old, 1)
    expected = content(old)
    assert snapshot("save", path, "--endpoints", old.client).returncode == 0
    for member in cluster.members:
        member.kill()
    shutil.rmtree(new.data_dir)
    flags = ["--move-aside"]
    for member in (old, new):
        done = snapshot("restore", path, "--data-dir", member.data_dir, "--name", member.name, "--initial-cluster",
                        member.initial_cluster, "--initial-advertise-peer-urls", member.peer, *flags)
        flags = shlex.split(done.stdout.splitlines()[-1])
        assert flags == ["--move-aside", "--bump-revision", "1000000000", "--mark-compacted"], done
    assert_restored(cluster.start().members, expected)
