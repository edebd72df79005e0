"""The disaster recovery drill of the manual: encrypted backups, the loss of all members, and a restore with the same
command for each member."""

import re
import shlex
import shutil
import time
from pathlib import Path

import pytest

import examples
import harness
from backup_tools import (ANY_AGE, US, assert_restored, await_backups, backing_up, configuration, content, listed,
                          metric, new_key, put, restore)
from diagnosis import diagnose
from harness import eventually
from v3_client import Client
from v3_reference import ETCDUTL35, HAVE35, WHY35

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd makes no backups")


def backup_of_five_keys(member, url):
    """Writes five keys, and returns the row of a backup that has them."""
    put(member, 5, "confidential")
    return eventually(lambda: next((row for row in listed(url)[0] if row[2] == "6"), None), 30, "a backup")


def places_of(cluster):
    """Returns the replacements for the manual's peer URLs, and for the data directory of its first member."""
    return {examples.DATA_DIR: cluster.members[0].data_dir,
            **{f"https://10.0.0.{number}:2380": each.peer for number, each in enumerate(cluster.members, 1)}}


def test_total_loss(closing, tmp_path):
    url, key = f"file://{tmp_path}/backups", tmp_path / "backup.key"
    cluster = closing(harness.Cluster(3, flags=[*backing_up(url, "0"), "--backup-recipients", new_key(key)]))
    first, *others = cluster.members
    for member in cluster.members:
        member.state = "auto"
    cluster.start()
    line = backup_of_five_keys(first, url)[5]
    expected = content(first)
    places = {"backup.key": key, "file:///var/backups/etcd": url, **places_of(cluster)}
    examples.run("backup-drill", places, environment=configuration(first))

    for member in cluster.members:
        member.kill()
        shutil.rmtree(member.data_dir)
    # Times in the names of backups have whole seconds, and the old ones must be older than the new cluster.
    time.sleep(1)
    # The backups are mounted too late to keep the empty cluster from serving.
    (tmp_path / "backups").rename(tmp_path / "unmounted")
    await_backups(1, *cluster.start().members)
    for path in sorted((tmp_path / "unmounted").glob("etcd-*"), reverse=True):
        path.rename(tmp_path / "backups" / path.name)
    for member in cluster.members:
        eventually(lambda: f"snapshot restore --line {line} " in member.current_log(), 30, "the advice")
    assert diagnose("--endpoints", first.client)["revision-went-back"]["severity"] == "problem"
    eventually(lambda: listed(url)[0][-1][5] != line, 30, "a backup of the empty cluster")
    assert "LACKS THE DATA" in restore(first, "--dry-run", "--identity-file", key).stderr
    assert "v3 keys:  5" in restore(first, "--dry-run", "--line", line, "--identity-file", key).stdout
    assert restore(first, "--move-aside").stderr.count("LACKS THE DATA") == 1
    assert "stop the member" in restore(first, "--line", line, "--move-aside", "--identity-file", key).stderr
    assert "may be the only copy" in harness.run([US, "snapshot", "remove", url, "--line", line], data="").stderr

    for member in cluster.members:
        member.kill()
    places["restore --move-aside"] = f"restore --line {line} --move-aside"
    printed = examples.run("restore-scheduled", places, environment=configuration(first))
    for member in others:
        done = restore(member, *shlex.split(printed.splitlines()[-1])[3:])
        assert done.stdout.splitlines()[-1:] == printed.splitlines()[-1:], done
    assert_restored(cluster.start().members, expected)
    for member in cluster.members:
        eventually(lambda: metric(member, "other_lines") > 0, 30, "a look into the store")
        assert metric(member, "revision_went_back") == 0
    eventually(lambda: int(listed(url)[0][-1][2]) > 10**9, 30, "a backup of the restored cluster")
    assert "has run before" in restore(first, *shlex.split(printed.splitlines()[-1])[3:], "--dry-run").stderr


@pytest.mark.parametrize("settings", ["file", "flags"])
def test_manual_backup(closing, tmp_path, settings):
    """There is no backup URL, and the tools cannot see the members' flags. The operator follows the errors."""
    cluster = closing(harness.Cluster(3)).start()
    first, path = cluster.members[0], tmp_path / "backup.db"
    put(first, 2)
    expected = content(first)
    saved = harness.run([US, "snapshot", "save", path, "--endpoints", first.client], check=True)
    for member in cluster.members:
        member.kill()
    if settings == "file":
        printed = examples.run("restore", {"backup.db": path, **places_of(cluster)}, environment=configuration(first))
        for member in cluster.members[1:]:
            assert restore(member, *shlex.split(printed.splitlines()[-1])[3:]).returncode == 0
        assert "has no problems" in harness.run([US, "check"], environment=configuration(first)).stdout
    else:
        words = [US, "snapshot", "restore", path, "--move-aside"]
        for flag, value in (("--data-dir", first.data_dir), ("--name", first.name)):
            refused = harness.run(words)
            assert refused.returncode != 0 and flag in refused.stderr, refused
            words += [flag, value]
        for member, line in zip(cluster.members[1:], harness.run(words, check=True).stdout.splitlines()[-2:]):
            words = [US, *shlex.split(line)[1:]]
            assert "--data-dir is empty" in harness.run(words).stderr
            harness.run([word or member.data_dir for word in words], check=True)
    assert_restored(cluster.start().members, expected)
    assert f'"msg":"saved","path":"{path}"' in saved.stderr


@pytest.fixture
def production(start, tmp_path):
    """A stopped member, whose backups are in the directory `backups`."""
    url = f"file://{tmp_path}/backups"
    member = start(flags=backing_up(url, "0"))
    backup_of_five_keys(member, url)
    member.kill()
    return member


def test_staging_is_restored_again(production, closing, tmp_path):
    """Its revision keeps rising, as long as it has its old data or its own backups."""
    staging = closing(harness.Member("staging", flags=backing_up(f"file://{tmp_path}/own")))
    revision = 0
    for lost in (None, tmp_path / "own", staging.data_dir):
        if lost:
            shutil.rmtree(lost)
        assert restore(staging, f"file://{tmp_path}/backups", "--move-aside").returncode == 0
        staging.start().wait_ready()
        with Client(staging.client) as client:
            assert client.status().header.revision > revision
            revision = client.put("key", "value").header.revision
        await_backups(1, staging)
        staging.terminate()


def test_drill_after_changes(production):
    """The store has two backup lines after a restore, and then the configuration lists a new member."""
    assert restore(production, "--move-aside").returncode == 0
    await_backups(2, production.start().wait_ready())
    eventually(Path(production.data_dir, "member/backup-line").exists, 30, "the record of the line")
    for words in (["restore", "--dry-run"], ["list", "--check"]):
        harness.run([US, "snapshot", *words, "--data-dir", production.data_dir], check=True)
    url = production.flags[production.flags.index("--backup-url") + 1]
    for flag, path in [("--data-dir", production.data_dir + "x"), ("--wal-dir", production.log_path)]:
        mistyped = restore(production, url, "--dry-run", flag, path)
        assert mistyped.returncode and f"{flag} {path} does not exist or" in mistyped.stderr, mistyped
    mistyped = [US, "snapshot", "list", url, "--data-dir", production.data_dir + "x"]
    checked = harness.run([*mistyped, "--check"])
    assert checked.returncode and "x does not exist or" in checked.stderr, checked
    assert "--data-dir is empty" in restore(production, url, "--dry-run", "--data-dir", "").stderr
    # After a loss of the data directory, the operator must still see the backups.
    harness.run(mistyped, check=True)
    production.initial_cluster += ",added=http://127.0.0.1:1"
    assert restore(production, "--dry-run").returncode == 0


def test_age_and_directory(production, tmp_path):
    assert "the oldest backup" in restore(production, "--move-aside", "--at", "1h ago").stderr
    assert f"backups: file://{tmp_path}/backups\n" in restore(production, tmp_path / "backups").stderr


@pytest.mark.skipif(not HAVE35, reason=WHY35)
def test_keys(start, tmp_path, monkeypatch):
    """Each recipient can decrypt a backup, with our tools or with age and etcdutl. Nobody else can."""
    url = f"file://{tmp_path}/backups"
    key, spare, wrong = (tmp_path / name for name in ("key", "spare", "wrong"))
    new_key(wrong)
    member = start(flags=[*backing_up(url, "0"), "--backup-recipients", f"{new_key(key)},{new_key(spare)}"])
    path = tmp_path / "backups" / backup_of_five_keys(member, url)[0]
    expected = content(member)
    assert b"confidential" not in path.read_bytes()
    assert ("directory is temporary" in member.log()) or not re.match("(/var)?/tmp/", str(tmp_path))
    for source in (path, f"file://{path}"):
        put(member, 5, "mistake")
        harness.run([US, "ctl", "undo", "key", "--prefix", "--from-backup", source, "--identity-file", spare,
                     "--yes", "--endpoints", member.client], check=True)
        assert {value for _, value, _ in content(member)} == {b"confidential"}
    member.kill()
    for files, result, code in (([], "unchanged", 0), ([wrong], "no-key", 1), ([wrong, key], "ok", 0)):
        rows, done = listed(url, "--check", *(f"--identity-file={file}" for file in files), environment=ANY_AGE)
        assert ({row[-1] for row in rows}, done.returncode) == ({result}, code)

    copy = shutil.copy(path, tmp_path)
    assert "raised by 1000000000" in restore(member, copy, "--dry-run", "--identity-file", key).stdout
    (tmp_path / "short").write_bytes(path.read_bytes()[:-512])
    before = set(Path(member.data_dir).rglob("*"))
    for words, error in (([], "give its secret key"), (["--identity-file", wrong], "no key of"),
                         ([tmp_path / "short", "--identity-file", key], "truncated or changed")):
        done = restore(member, "--move-aside", *words)
        assert done.returncode == 1 and error in done.stderr and set(Path(member.data_dir).rglob("*")) == before

    # As if a restore had been killed after it moved the data aside.
    Path(member.data_dir, "member").rename(Path(member.data_dir, "before-restore-1"))
    Path(member.data_dir, "restore.part").touch()
    assert member.start().wait_exit() == 1 and "a restore has not finished" in member.current_log()

    shutil.rmtree(member.data_dir)
    examples.run("backup-decrypt", {"backup.key": key, "plain.db": tmp_path / "plain", "BACKUP.db.age": path})
    assert "key was not tested" in restore(member, tmp_path / "plain", "--dry-run", "--identity-file", wrong).stderr
    monkeypatch.chdir(tmp_path)
    assert restore(member, "plain").returncode == 0 and (tmp_path / "default.etcd").exists(), "as with etcdutl"
    harness.run([ETCDUTL35, "snapshot", "restore", tmp_path / "plain", "--data-dir", member.data_dir,
                 "--name", member.name, "--initial-cluster", member.initial_cluster,
                 "--initial-advertise-peer-urls", member.peer], check=True)
    assert_restored([member.start()], expected)
