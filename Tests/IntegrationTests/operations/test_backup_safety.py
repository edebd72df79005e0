"""A member never deletes good backups, despite other backup lines with the same IDs, a running copy, a full disk or a
failing S3 store. `restore` does not guess, and `diagnose` names each fault."""

import os
import random
import re
import shutil
from pathlib import Path

import pytest

import examples
import harness
from backup_tools import (US, Store, assert_restored, await_backups, backing_up, content, listed, metric, put,
                          rejection, restored)
from diagnosis import diagnose
from harness import eventually
from recovery import assert_recovered
from v3_client import Client
from v3_reference import ETCDUTL35, HAVE35, WHY35

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd makes no backups")


def names(url):
    return {row[0] for row in listed(url)[0]}


def test_empty_start(start, closing, url, tmp_path):
    """The volume is missing, so a cluster with the same IDs begins at revision 1 and later passes the old revision."""
    member = start(flags=backing_up(url))
    put(member, 5, "good")
    await_backups(3, member)
    expected = content(member)
    member.kill()
    good = names(url)
    shutil.rmtree(member.data_dir)
    member.start()
    eventually(lambda: "lost-data" in member.current_log(), 30, "the wait")
    examples.run("backup-dismiss", {"file:///var/backups/etcd": url})
    await_backups(1, member.wait_ready())
    put(member, 20, "bad")
    await_backups(3, member)
    assert good <= names(url)
    eventually(lambda: metric(member, "revision_went_back") == 0, 30, "the dismissal")
    member.kill()
    rows = listed(url)[0]
    assert len({row[4] for row in rows}) == 1, "the same cluster ID"
    assert len(rows) - len(good) <= 3, "the new backup line has its own retention"
    line, = {row[5] for row in rows if row[0] in good}
    assert f"--line {line}" in rejection(url, tmp_path)
    assert "no backups of the line 0" in rejection(url, tmp_path, "--line", "0")
    assert_restored([restored(closing, url, "--line", line)], expected)
    places = {"file:///var/backups/etcd": url, "c6d2370f": line}
    examples.run("backup-remove-line", places, code=1)
    assert good <= names(url)
    examples.run("backup-remove-line", places, answer="y\n")
    assert names(url) == {row[0] for row in rows} - good


def test_second_cluster(start, url):
    """A staging cluster has the same URL. Each cluster makes its own backups, and keeps those of the other cluster."""
    first = start(flags=backing_up(url, "0"))
    put(first, 1)
    await_backups(2, first)
    good = names(url)
    staging = start(flags=backing_up(url))
    await_backups(3, staging)
    await_backups(1, first)
    assert good <= names(url) and metric(first, "lost_total") == 0
    assert metric(staging, "revision_went_back") == 1
    assert diagnose("--endpoints", first.client)["backups-of-others"]["severity"] == "note"


@pytest.mark.parametrize("how", ["older copy", "restore"])
@pytest.mark.long_except("older copy")
def test_member_returns_to_an_older_state(start, url, tmp_path, how):
    """With the same IDs, the member continues from a state before the last backups."""
    member = start(flags=backing_up(url))
    put(member, 3)
    await_backups(2, member)
    member.kill()
    past = tmp_path / "past"
    if how == "restore":
        harness.run([US, "snapshot", "restore", url, "--data-dir", str(past), "--name", member.name,
                     "--initial-cluster", member.initial_cluster,
                     "--initial-advertise-peer-urls", member.peer], check=True)
    else:
        shutil.copytree(member.data_dir, past)
    member.start().wait_ready()
    put(member, 5, "later")
    await_backups(2, member)
    member.kill()
    good = names(url)
    assert len({row[-1] for row in listed(url)[0]}) == 1, "a restart continues the backup line"
    shutil.rmtree(member.data_dir)
    shutil.move(past, member.data_dir)
    member.start().wait_ready()
    # The member compares its revision with the backups before the puts make up for the loss.
    await_backups(1, member)
    put(member, 20, "other")
    await_backups(3, member)
    assert good <= names(url)
    assert metric(member, "revision_went_back") == (how == "older copy")
    assert_recovered([member], {f"key{number}": "other" for number in range(20)})


def lines(url):
    return {row[5] for row in listed(url)[0]}


@pytest.mark.parametrize("how", ["copied files", "other addresses"])
@pytest.mark.long_except("other addresses")
def test_moved_member(start, closing, url, how):
    """A moved member continues its backup line, but the last two backups from before the move stay."""
    member = start(flags=backing_up(url))
    await_backups(3, member)
    member.kill()
    before, line = names(url), lines(url)
    addresses = {"peer": member.peer} | ({"client": member.client} if how == "copied files" else {})
    moved = closing(harness.Member(member.name, flags=member.flags, **addresses))
    (shutil.copytree if how == "copied files" else os.rename)(member.data_dir, moved.data_dir)
    moved.start().wait_ready()
    await_backups(1, moved)
    assert lines(url) == line
    first = names(url) - before
    eventually(lambda: not first & names(url), 30, "the retention")
    assert before & names(url) == set(sorted(before)[-2:])
    assert_recovered([moved], {})


@pytest.mark.parametrize("how", ["--force-new-cluster", "recover", pytest.param(
    "etcdutl", marks=pytest.mark.skipif(not HAVE35, reason=WHY35))])
@pytest.mark.long_except("recover")
def test_recovery_begins_a_new_backup_line(start, url, tmp_path, how):
    """The IDs stay the same and nothing is lost, but the lineage may have diverged."""
    member = start(flags=backing_up(url))
    await_backups(2, member)
    member.kill()
    good = names(url)
    if how == "recover":
        harness.run([US, "recover", "--data-dir", member.data_dir], check=True)
    elif how == "etcdutl":
        shutil.rmtree(member.data_dir)
        harness.run([ETCDUTL35, "snapshot", "restore", str(tmp_path / "backups" / max(good)), "--data-dir",
                     member.data_dir, "--name", member.name, "--initial-cluster", member.initial_cluster,
                     "--initial-advertise-peer-urls", member.peer], check=True)
    member.start(extra=[how] * how.startswith("--")).wait_ready()
    await_backups(1, member)
    member.kill()
    first = names(url) - good
    member.start().wait_ready()
    eventually(lambda: not first & names(url), 30, "the retention of the new backup line")
    assert good <= names(url) and len(lines(url)) == 2
    assert_recovered([member], {})


def test_copy_with_a_shorter_interval(start, closing, url):
    """The backup line shows that its next backup is not due for a long time, so the original may still be running."""
    member = start(flags=["--backup-url", url, "--backup-interval", "1s", "--backup-retention", "0"])
    await_backups(3, member)
    member.terminate()
    folder = Path(url.removeprefix("file://"))
    *older, _ = sorted(folder.glob("etcd-*.db"))
    for path in older:
        path.rename(path.with_name(re.sub(r"^etcd-\d{4}", "etcd-2020", path.name)))
    good = names(url)
    member.flags = ["--backup-url", url, "--backup-interval", "1s", "--backup-retention", "2"]
    await_backups(6, member.start().wait_ready())
    assert good <= names(url)


def test_running_copy(start, closing, url):
    """A staging cluster runs on a copy of the data directory with the same URL, and keeps fewer backups."""
    def settings(retention):
        return ["--backup-url", url, "--backup-interval", "2s", "--backup-retention", retention]

    def last_line(member):
        return re.findall(r'"saved backup".*?/etcd-\w+-\w+-(\w+)-', member.log())[-1]
    member = start(flags=settings("0"))
    put(member, 3, "good")
    await_backups(3, member)
    staging = closing(harness.Member(member.name, flags=settings("2")))
    member.pause()
    shutil.copytree(member.data_dir, staging.data_dir)
    member.resume()
    good, shared = names(url), last_line(member)
    staging.start().wait_ready()
    put(staging, 5, "bad")
    await_backups(1, staging)
    eventually(lambda: shared != last_line(staging) != last_line(member), 40, "a new backup line")
    await_backups(3, staging)
    await_backups(2, member)
    assert good <= names(url) and metric(member, "lost_total") == 0
    copy = restored(closing, url, "--line", last_line(member))
    assert_restored([copy], content(member))


@pytest.mark.long
def test_one_backup_line_for_a_cluster(closing, url):
    """Members that restart or join continue the backup line. --force-new-cluster begins a new one."""
    cluster = closing(harness.Cluster(3, flags=backing_up(url, "3"))).start()
    await_backups(2, *cluster.members)
    first = names(url)
    for member in cluster.members:
        member.kill()
        await_backups(1, *cluster.alive())
        member.start().wait_ready()
    joined = cluster.add("joined")
    for member in cluster.members[:3]:
        member.terminate()
        member.flags = []
        member.start().wait_ready()
    await_backups(2, joined)
    assert_recovered(cluster.members, {})
    joined.kill()
    assert not first & names(url)
    assert len({row[-1] for row in listed(url)[0]}) == 1
    for member in cluster.members:
        member.kill()
    good = names(url)
    joined.start(extra=["--force-new-cluster"]).wait_ready()
    await_backups(3, joined)
    assert good <= names(url)
    assert_recovered([joined], {})


def test_full_disk(disk, closing):
    """To make room, the member deletes incomplete files and then the oldest backups, but never the last two."""
    member = closing(harness.Member("infra0", flags=backing_up(f"file://{disk.place}/b", "100")))
    member.wrapper = disk.wrapper()
    member.start().wait_ready()
    place = Path(disk.inside) / "b"
    await_backups(4, member)
    member.pause()
    oldest = min(place.glob("*.db"))
    disk.fill()
    member.resume()
    await_backups(3, member)
    eventually(lambda: not oldest.exists() and metric(member, "store_full"), 30, "a full store")
    # No deletion can make room for this database.
    member.pause()
    disk.fill()
    member.resume()
    put(member, 1, random.randbytes(1 << 20))
    eventually(lambda: metric(member, "consecutive_failures") >= 2, 30, "failures")
    kept = set(place.glob("*.db"))
    assert len(kept) >= 2
    assert diagnose("--endpoints", member.client)["backups-fail"]["severity"] == "problem"
    assert set(place.glob("*.db")) == kept
    # As if a member had been killed while it wrote.
    os.rename(disk.filler, place / f".{max(kept).name}.1.part")
    await_backups(1, member)
    assert kept <= set(place.glob("*.db"))


@pytest.mark.parametrize("fault", ["truncates files", "truncates lists"])
def test_faulty_store(start, closing, fault):
    store = closing(Store())
    member = start(flags=backing_up("s3://bucket", "100"), environment={
        "AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret",
        "AWS_ENDPOINT_URL": f"http://127.0.0.1:{store.server_address[1]}"})
    await_backups(2, member)
    good = set(store.files)
    before = metric(member, "failures_total")
    store.fault = fault
    eventually(lambda: "backups-fail" in diagnose("--endpoints", member.client), 20, "the finding")
    if fault == "truncates files":
        # A file that could not be deleted after its check does not count as the backup of its interval.
        assert metric(member, "failures_total") - before <= metric(member, "consecutive_failures")
    store.fault = None
    await_backups(1, member)
    assert good <= set(store.files)


def test_store_full_of_an_old_backup_line(start, closing):
    """The error names the command that makes room. That command keeps one old backup while the new line has none."""
    store = closing(Store())
    environment = {"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret",
                   "AWS_ENDPOINT_URL": f"http://127.0.0.1:{store.server_address[1]}"}
    member = start(flags=backing_up("s3://bucket", "100"), environment=environment)
    await_backups(4, member)
    member.kill()
    # An upload that is still in the socket is rejected from here on.
    store.fault = "full"
    old, backups = set(store.files), store.backups()
    member.start(extra=["--force-new-cluster"]).wait_ready()
    advice = eventually(lambda: re.search(r'delete (\d+) backups .*?: etcd-swift (snapshot remove [^"]+)',
                                          member.log()), 30, "the advice")
    assert set(store.files) == old and int(advice[1]) == len(backups) - 1
    wrong = harness.run([US, "snapshot", "remove", "s3://bucket", "--line", "0"], environment=environment)
    assert wrong.returncode == 1 and set(store.files) == old
    harness.run([US, *advice[2].split()], environment=environment, check=True, data="y\n")
    await_backups(1, member)
    assert backups & set(store.files) == {max(backups)}


def set_corrupt(member, action, named):
    with Client(member.client) as client:
        assert client.call("Alarm", action=action, memberID=named, alarm="CORRUPT").ok


def test_corrupt_member(closing, url):
    """A CORRUPT alarm first names the member that makes the backups. A later alarm names no member."""
    cluster = closing(harness.Cluster(3, flags=backing_up(url))).start()
    leader = cluster.leader()

    def saved(member):
        return member.log().count('"saved backup"')

    def await_rejections(member):
        def count():
            return member.log().count("keys may be wrong")
        before = count()
        eventually(lambda: count() >= before + 2, 30, f"{member.name} skips its slot")
    corrupted = eventually(lambda: next((m for m in cluster.followers() if saved(m) >= 3), None), 40,
                           "backups by one follower")
    with Client(corrupted.client) as client:
        named = client.call("Status").response.header.member_id
    set_corrupt(leader, "ACTIVATE", named)
    for member in cluster.members:
        eventually(lambda: "are suspect" in member.log(), 30, "a log message")
    kept, before = names(url), saved(corrupted)
    await_backups(3, *(member for member in cluster.members if member is not corrupted))
    assert saved(corrupted) == before and kept < names(url)
    evidence = diagnose("--endpoints", leader.client)["corrupt"]["evidence"]
    assert f"the backups that {corrupted.name} made since the last clean check are suspect" in evidence

    set_corrupt(leader, "ACTIVATE", 0)
    for member in cluster.members:
        await_rejections(member)
    kept = names(url)
    await_rejections(leader)
    assert names(url) == kept

    for each in (0, named):
        set_corrupt(leader, "DEACTIVATE", each)
    eventually(lambda: not kept & names(url), 30, "the retention applies again")
