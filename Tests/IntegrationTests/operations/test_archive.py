"""Point-in-time recovery with real processes. ArchiveTests and the simulator cover the faults of the store."""

import contextlib
import gzip
import shlex
import shutil
import threading
import time

import pytest

import examples
import harness
from backup_tools import (archiving, assert_restored, await_archive, configuration, content, exact_moment, listed,
                          metric, new_key, put, restore, restored)
from diagnosis import diagnose
from harness import eventually
from v3_client import Client
from v3_reference import ETCD34, ETCDUTL35, HAVE34, HAVE35, WHY34, WHY35

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd makes no backups")


@contextlib.contextmanager
def writing(member):
    """Writes until the member fails. Yields a list with the time of each acknowledged write."""
    times = []

    def write():
        with Client(member.client) as client:
            while client.call("Put", key="count", value=str(len(times) + 1)).ok:
                times.append(time.monotonic())
    thread = threading.Thread(target=write, daemon=True)
    thread.start()
    yield times
    thread.join()


def test_drill(closing, tmp_path):
    """Follows the manual: a mistake is undone after a compaction, and then all members are lost during writes."""
    url, key = f"file://{tmp_path}/backups", tmp_path / "backup.key"
    cluster = closing(harness.Cluster(3, flags=[*archiving(url), "--backup-recipients", new_key(key)])).start()
    first, *others = cluster.members
    await_archive(first)
    first.put("/v2key", "value")
    put(first, 5, "confidential")
    # The member that uploads must have applied the writes before this moment.
    expected, *_ = [content(member) for member in cluster.members]
    moment = exact_moment(first, "--identity-file", key)
    with Client(first.client) as client:
        client.delete("key", range_end="kez")
        assert client.call("Compact", revision=7).ok
    await_archive(first)
    places = {"backup.key": key, "file:///var/backups/etcd": url, "2027-01-01T07:30:00Z": moment}
    examples.run("archive-list", environment=configuration(first))
    assert "v3 keys:  5" in examples.run("archive-dry-run", places, environment=configuration(first))
    examples.run("archive-undo", places | {"4711": "6", "/shop/": "key", "before.db": tmp_path / "before.db"},
                 first.client, environment=configuration(first), answer="y\n")
    assert {pair[:2] for pair in content(first)} == {pair[:2] for pair in expected}
    assert all(path.read_bytes().startswith(b"age-") for path in tmp_path.glob("backups/archive-*/*"))

    with writing(first) as times:
        eventually(lambda: int(listed(url)[0][-1][3].split()[-1]) > 10, 40, "archived writes")
        # The metric promises that the writes before this time are safe.
        promised = time.monotonic() - metric(first, "archive_lag_seconds")
        for member in cluster.members:
            member.kill()
            shutil.rmtree(member.data_dir)
    command = restore(first, "--identity-file", key).stdout.splitlines()[-1]
    for member in others:
        assert restore(member, *shlex.split(command)[3:]).stdout.splitlines()[-1] == command
    cluster.start()
    with Client(first.client) as client:
        assert int(client.value("count")) >= max(3, sum(each < promised for each in times))
    assert_restored(cluster.members, content(first))
    assert {pair[:2] for pair in content(first)} > {pair[:2] for pair in expected} and first.value("/v2key") == "value"


@pytest.mark.long
@pytest.mark.skipif(not HAVE34, reason=WHY34)
@pytest.mark.skipif(not HAVE35, reason=WHY35)
def test_one_member_among_etcd(closing, tmp_path):
    """The archive omits the plain passwords that etcd 3.4 puts into the Raft log. etcdutl 3.5 restores the snapshot
    file that we make from the archive."""
    url = f"file://{tmp_path}/backups"
    cluster = closing(harness.Cluster(binaries=[ETCD34, ETCD34, harness.OURS]))
    theirs, _, ours = cluster.members
    ours.flags = archiving(url)
    cluster.start()
    await_archive(ours)
    with Client(theirs.client) as client:
        assert client.call("UserAdd", name="root", password="plain-password").ok
        assert client.call("UserGrantRole", user="root", role="root").ok
    put(theirs, 5)
    expected = content(ours)
    ours.terminate()
    archived = b"".join(gzip.decompress(path.read_bytes()) for path in tmp_path.glob("backups/archive-*/*"))
    assert b"root" in archived and b"plain-password" not in archived
    assert restore(ours, "--output", tmp_path / "out.db").returncode == 0
    copy = closing(harness.Member("copy", ETCD34))
    harness.run([ETCDUTL35, "snapshot", "restore", tmp_path / "out.db", "--data-dir", copy.data_dir,
                 "--name", copy.name, "--initial-cluster", copy.initial_cluster,
                 "--initial-advertise-peer-urls", copy.peer], check=True)
    assert_restored([copy.start()], expected)
    with Client(copy.client) as client:
        assert client.call("AuthEnable").ok and client.call("Authenticate", name="root", password="plain-password").ok


@pytest.mark.long
def test_unreachable_store(start):
    """The member serves, reports the lag, and stops normally while an upload waits for its next attempt."""
    member = start(flags=[*archiving("s3://bucket"), "--backup-s3-endpoint", f"http://127.0.0.1:{harness.free_port()}"],
                   environment={"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret"})
    put(member, 3)
    eventually(lambda: metric(member, "archive_lag_seconds") > 9, 40, "a lag")
    assert diagnose("--endpoints", member.client)["archive-lags"]["severity"] == "problem"
    member.terminate()
    assert member.wait_exit() == 0


@pytest.mark.long
def test_archive_begins_again_after_an_emptied_store_or_a_forced_new_cluster(start, closing, tmp_path):
    """An emptied store gets a backup long before the next scheduled one. --force-new-cluster begins
    a new backup line."""
    url = f"file://{tmp_path}/backups"
    member = start(flags=archiving(url))
    await_archive(member)
    shutil.rmtree(tmp_path / "backups")
    put(member, 3)
    await_archive(member)
    put(member, 2)
    await_archive(member)
    line, before = listed(url)[0][0][5], content(member)
    assert "revision: 6," in restore(member, "--dry-run", "--at", listed(url)[0][-1][2]).stdout
    member.terminate()
    member.start(["--force-new-cluster"]).wait_ready()
    await_archive(member)
    put(member, 5)
    await_archive(member)
    (other,) = {row[5] for row in listed(url)[0]} - {line}
    assert_restored([restored(closing, url, "--line", line)], before)
    assert_restored([restored(closing, url, "--line", other)], content(member))
    harness.run([harness.OURS, "snapshot", "remove", url, "--line", line, "--yes"], check=True)
    assert not list(tmp_path.glob(f"backups/archive-{line}/*"))
