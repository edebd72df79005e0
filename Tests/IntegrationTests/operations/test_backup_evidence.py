"""The checks pass only for recent backups of the member's own cluster, encryption does not end by accident, and a copy
of a data directory keeps the last backups of its stopped original."""

import datetime
import re
import shutil
from pathlib import Path

import pytest

import harness
from backup_tools import (ANY_AGE, US, archiving, assert_restored, await_archive, await_backups, backing_up,
                          configuration, content, listed, metric, new_key, put, restore, restored)
from diagnosis import diagnose
from harness import eventually

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd makes no backups")
RARELY = ["--backup-interval", "87600h"]
CHECKS = (["restore", "--dry-run"], ["list", "--check"])


def snapshot(*words, member=None, **variables):
    return harness.run([US, "snapshot", *words], environment=(configuration(member) if member else {}) | variables)


def first_backup(start, url, *flags):
    member = start(flags=["--backup-url", url, *RARELY, *flags])
    eventually(lambda: "saved backup" in member.log(), 30, "a backup")
    return member


def date_back(path, **age):
    """Gives a backup the name that it would have at this age."""
    time = datetime.datetime.now(datetime.timezone.utc) - datetime.timedelta(**age)
    return path.rename(path.with_name(re.sub(r"\d{8}T\d{6}Z", time.strftime("%Y%m%dT%H%M%SZ"), path.name)))


@pytest.mark.parametrize("state", ["not restarted", "no setting", "no data"])
def test_store_of_another_cluster(start, url, state):
    first_backup(start, url).kill()
    member = start()
    member.flags, source = ([], [url]) if state == "no setting" else (["--backup-url", f"{url}/"], [])
    if state == "no data":
        member.kill()
        shutil.rmtree(member.data_dir)
    for words in (*CHECKS, ["restore", "--move-aside"]):
        if "--move-aside" in words and state != "no data":
            member.kill()
        refused = snapshot(*words, *source, member=member)
        assert refused.returncode == 1 and not [*Path(member.data_dir).glob("before-restore-*")], refused
        advice = re.search(r"add (--line \w+)$", refused.stderr)[1].split()
        assert snapshot(*words, *source, *advice, member=member).returncode == 0


def test_emptied_machine(start, url):
    """It needs no --line, even if its configuration would now give the cluster another ID."""
    member = first_backup(start, url)
    member.kill()
    shutil.rmtree(member.data_dir)
    member.flags += ["--initial-cluster-token", "changed"]
    for words in (*CHECKS, ["restore", "--move-aside"]):
        done = snapshot(*words, member=member)
        assert done.returncode == 0, done


def test_old_backup(start, url, tmp_path):
    member = first_backup(start, url)
    member.kill()
    member.flags = ["--backup-url", url]
    path = date_back(next(tmp_path.glob("backups/*.db")), hours=2)
    assert [snapshot(*words, member=member).returncode for words in CHECKS] == [0, 0]
    path = date_back(path, hours=10)
    for words in CHECKS:
        for done in (snapshot(*words, member=member), snapshot(*words, url),
                     snapshot(*words, url, "--line", listed(url)[0][0][5])):
            assert done.returncode == 1 and "too old" in done.stderr and "Nothing was" not in done.stdout, done
        assert snapshot(*words, url, ETCD_BACKUP_INTERVAL="24h").returncode == 0
    for choice in ([f"{url}/{path.name}"], ["--at", listed(url)[0][0][1]]):
        assert restore(member, "--dry-run", *choice).returncode == 0
    assert snapshot("list", url).returncode == 0

    # Without a configuration, the distance between the backups shows their interval.
    for days, code in ((1, 0), (0.45, 1)):
        earlier = date_back(Path(shutil.copy(path, tmp_path)), days=days)
        earlier = earlier.rename(path.with_name(earlier.name))
        assert snapshot("list", "--check", url).returncode == code
        earlier.unlink()
    assert restore(member, "--move-aside").returncode == 0


def test_stopped_archive(start, url, tmp_path):
    member = first_backup(start, url, *archiving(url))
    put(member, 1)
    await_archive(member)
    member.terminate()
    put(member.start(["--backup-archive-interval=0", "--backup-interval=1s"]).wait_ready(), 1)
    eventually(lambda: any(row[2] == "3" for row in listed(url)[0]), 30, "a backup of the last write")
    member.terminate()
    for path in tmp_path.glob("backups/*.db"):
        date_back(path, minutes=1)
    for words in CHECKS:
        done = snapshot(*words, member=member)
        assert done.returncode == 1 and "the archive has stopped" in done.stderr, done


def test_leader_without_recipients(closing, url, tmp_path):
    """It has the first turn for the archive. The other members make the backups and the segments."""
    flags = [*archiving(url), *backing_up(url, "0")]
    cluster = closing(harness.Cluster(3, flags=[*flags, "--backup-recipients", new_key(tmp_path / "key")])).start()
    await_backups(1, *cluster.members)
    member = cluster.followers()[0]
    member.terminate()
    member.flags = flags
    member.start().wait_ready()
    status = harness.run([US, "ctl", "endpoint", "status", "--endpoints", member.client], check=True).stdout
    harness.run([US, "ctl", "move-leader", status.split(", ")[1], "--endpoints", cluster.leader().client], check=True)

    def has_skipped_a_turn():
        """The next member uploads an eighth of an interval later, so a short stall leaves nothing for the leader."""
        put(member, 3)
        await_archive(member)
        return "lacks --backup-recipients" in member.log()
    eventually(has_skipped_a_turn, 30, "a turn of the leader")
    await_backups(2, *cluster.members)
    suffixes = {path.suffix for path in tmp_path.glob("backups/**/[!.]*.*")}
    assert {suffix for suffix in suffixes if not suffix.startswith(".member-")} == {".age", ".sha256"}


def test_end_of_encryption(start, url, tmp_path):
    key = tmp_path / "key"
    member = first_backup(start, url, "--backup-recipients", new_key(key))
    member.kill()
    member.flags = [*archiving(url), *backing_up(url)]
    for is_restored in (False, True):
        if is_restored:
            assert restore(member, "--move-aside", "--identity-file", key).returncode == 0
        put(member.start().wait_ready(), 1)
        eventually(lambda: "backups-fail" in diagnose("--endpoints", member.client), 30, "the finding")
        assert "lacks --backup-recipients" in member.current_log() and metric(member, "consecutive_failures") > 0
        member.terminate()
        files = [path for path in tmp_path.glob("backups/**/[!.]*.*") if not path.suffix.startswith(".member-")]
        assert {path.suffix for path in files} == {".age", ".sha256"}
    await_backups(1, member.start(["--backup-url", f"{url}-plain"]))


@pytest.mark.long_except("path")
@pytest.mark.parametrize("place", ["path", "machine"])
def test_copy_of_a_stopped_member(start, closing, url, tmp_path, place):
    """The last backups of production stay, with its last writes in the archive, although the copy restarts."""
    flags = [*archiving(url), *backing_up(url)]
    production = start(flags=flags)
    await_backups(2, production)
    production.terminate()
    await_archive(production.start(RARELY).wait_ready())
    put(production, 3, "good")
    await_archive(production)
    expected, last = content(production), {path.name for path in sorted(tmp_path.glob("backups/*.db"))[-2:]}
    production.terminate()
    staging = production
    if place == "path":
        staging = closing(harness.Member(production.name, flags=flags, peer=production.peer))
        shutil.copytree(production.data_dir, staging.data_dir)
    for number in range(2):
        if place == "machine":
            staging.wrapper = ["unshare", "--map-root-user", "--uts", "sh", "-c",
                               f'hostname staging{number} && exec "$@"', "sh"]
        staging.start().wait_ready()
        await_backups(1, staging)
        own = max(tmp_path.glob("backups/*.db"))
        put(staging, 3, "bad")
        eventually(lambda: not own.exists(), 30, "the retention")
        staging.terminate()
    rows, done = listed(url, "--check", environment=ANY_AGE)
    assert done.returncode == 0 and last <= {row[0] for row in rows}, done
    assert re.search(f"copied after this backup.*{max(last)}", done.stderr)
    revision = max(revision for _, _, revision in expected)
    assert_restored([restored(closing, url, "--revision", str(revision))], expected)
