"""Scheduled backups in a directory and in an S3 store (PyPI's moto). The tests make backups while clients write,
restore them, and compare them with the history. Corrupted and missing backups must be detected."""

import json
import random
import re
import shutil
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

import harness
from backup_tools import BUCKET, US, assert_restored, content, listed, metric, restored
from harness import eventually
from recovery import assert_recovered
from v3_client import Client

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd makes no backups")
OBJECT_LOCK = b"""<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>
    <Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>"""


def write_until(member, check, what):
    """Writes to both APIs until `check` holds."""
    written = iter(range(10**9))
    with Client(member.client) as client:
        def attempt():
            number = next(written)
            client.put(f"key{number % 50}", f"value{number}")
            member.put("/v2key", str(number))
            return check()
        return eventually(attempt, 30, what)


def test_directory(closing, tmp_path):
    """Members share a directory. When the one that made the backups is killed, another one continues."""
    url = f"file://{tmp_path}/backups"
    flags = ["--backup-url", url, "--backup-interval", "2s", "--backup-retention", "0"]
    cluster = closing(harness.Cluster(3, flags=flags)).start()

    def regular_maker():
        # In the first interval after startup, all slots may have passed. Then every member saves a backup.
        return next((member for member in cluster.alive()
                     if member is not writer and member.log().count('"saved backup"') >= 2), None)
    writer = cluster.leader()
    write_until(writer, regular_maker, "two backups by one follower").kill()
    count = len(listed(url)[0])
    write_until(writer, lambda: len(listed(url)[0]) >= count + 2, "two backups by another member")
    backups, done = listed(url, "--check")
    assert done.returncode == 0 and all(row[-1] == "ok" for row in backups), done
    assert metric(writer, "interval_seconds") == 2

    def compare(row):
        member = restored(closing, f"{url}/{row[0]}", "--bump-revision", "0")
        keys = content(member)
        last = max((revision for _, _, revision in keys), default=1)
        assert last >= int(row[2])
        assert_restored([member], content(writer, last))
        # The v2 key is written after the first v3 key, and the first backup can be older than both.
        assert last <= 2 or member.get("/v2key").status == 200
        member.close()
    with ThreadPoolExecutor(2) as pool:
        list(pool.map(compare, backups))


@pytest.mark.smoke
def test_selection(start, closing, tmp_path):
    """A restore selects a backup by time, by name or as the latest. It raises the revision, so that watchers notice."""
    url = f"file://{tmp_path}"
    member = start(flags=["--backup-url", url, "--backup-interval", "1s"])
    write_until(member, lambda: len(listed(url)[0]) >= 3, "three backups")
    member.kill()
    backups = listed(url)[0]
    environment = {"HOME": str(tmp_path)}
    copy = restored(closing, url, "--at", backups[1][1])
    with Client(copy.client) as client:
        revision = client.get("key0").header.revision
        assert revision >= 10**9 + int(backups[1][2])
    assert_recovered([copy], {})
    words = [US, "snapshot", "restore", url, "--data-dir", str(tmp_path / "new")]

    def refusal(*more):
        done = harness.run([*words, *more], environment=environment)
        assert done.returncode != 0 and not (tmp_path / "new").exists()
        return done.stderr
    assert f"the oldest backup in {url} is {backups[0][0]}" in refusal("--at", "2020-01-01T00:00Z")
    assert "neither latest nor a time" in refusal("--at", "yesterday")
    shared = refusal("--name", "a", "--initial-cluster", "a=http://localhost:2380,b=http://b:2380")
    assert f"give each of them this file: {url}/{backups[-1][0]}" in shared


def test_older_backup_after_a_restore(start, closing, tmp_path):
    """Every kind of second restore raises the revision above all revisions of the first restored cluster."""
    def revision(member):
        with Client(member.client) as client:
            return client.get("key0").header.revision
    url = f"file://{tmp_path}/backups"
    flags = ["--backup-url", url, "--backup-interval", "1s", "--backup-retention", "0"]
    member = start(flags=flags)
    write_until(member, lambda: len({row[2] for row in listed(url)[0]}) >= 2, "two different backups")
    member.kill()
    name, time, _, _, _, line = listed(url)[0][0]
    first = restored(closing, url)
    first.kill()
    first.start(extra=flags).wait_ready()
    write_until(first, lambda: int(listed(url)[0][-1][2]) > 10**9, "a backup of the restored cluster")
    seen = revision(first)
    first.kill()

    def check(words):
        again = restored(closing, *words)
        assert revision(again) > seen + 10**8, words
        with Client(again.client) as client, client.watch("key0", start_revision=seen + 1) as stream:
            assert stream.next().compact_revision > seen
        assert_recovered([again], {})
        again.close()
    with ThreadPoolExecutor() as pool:
        list(pool.map(check, [[url, "--line", line, "--at", time], [f"{url}/{name}"], [f"{tmp_path}/backups/{name}"],
                              [f"{url}/{name}", "--bump-revision", "1000000000", "--mark-compacted"]]))

    # Several members may see different backups, so all of them get the same explicit amount.
    words = [US, "snapshot", "restore", f"{url}/{name}", "--data-dir", str(tmp_path / "a"), "--name", "a",
             "--initial-cluster", "a=http://localhost:2380,b=http://localhost:2381"]
    refused = harness.run(words)
    assert "gave them none, use --bump-revision 1000000000 --mark-compacted." in refused.stderr
    advice = re.search(r"(?<=restore each with )--bump-revision (\d+) --mark-compacted", refused.stderr)
    assert refused.returncode == 1 and int(advice[1]) > seen and not (tmp_path / "a").exists()
    assert "goes back" not in harness.run([*words, *advice[0].split()], check=True).stderr
    shutil.rmtree(tmp_path / "a")
    assert "the revision goes back" in harness.run([*words, "--bump-revision", "0"], check=True).stderr
    # A file keeps its revision, as with etcd's tool.
    shutil.rmtree(tmp_path / "a")
    words[3] = f"{tmp_path}/backups/{name}"
    errors = harness.run(words, check=True).stderr
    assert "the revision goes back" in errors and "bumping" not in errors


def test_corrupted_and_missing_backups(start, tmp_path):
    """The member detects corrupted and missing backups by itself. `list` and `restore` name them."""
    url = f"file://{tmp_path}/backups"
    member = start(flags=["--backup-url", url, "--backup-interval", "1s",
                          "--backup-retention", "6"])

    def saved():
        # The listing of the store is not enough: a file appears there before the member has read it back. A file that
        # fails that check is saved again instead of being reported as lost.
        return [Path(path) for path in re.findall(r'"saved backup".*?"file://([^"]+)"', member.log())]
    eventually(lambda: len(saved()) >= 2, 30, "two backups")
    assert metric(member, "lost_total") == 0
    # Otherwise the member could see the file half written, or delete it when it expires.
    member.pause()
    path = saved()[-1]
    data = bytearray(path.read_bytes())
    data[len(data) // 2] ^= 1
    path.write_bytes(data)
    rows, done = listed(url, "--check")
    assert done.returncode == 1 and f"{path} is corrupted: its SHA-256 does not match" in done.stderr
    assert [row[-1] for row in rows if row[0] == path.name] == ["damaged"]
    done = harness.run([US, "snapshot", "restore", f"{url}/{path.name}", "--data-dir",
                        str(tmp_path / "new")])
    assert done.returncode == 1 and "is corrupted" in done.stderr and not (tmp_path / "new").exists()
    member.resume()
    eventually(lambda: "an earlier backup cannot be used" in member.log(), 30, "the report of the corruption")
    saved()[-1].unlink()
    eventually(lambda: "an earlier backup is missing" in member.log(), 30, "the report of the loss")
    assert metric(member, "lost_total") >= 2


def test_s3(s3, start, closing, tmp_path):
    """A missing bucket is reported. Large backups are sent in parts, and old backups are deleted. The bucket has Object
    Lock, and the member has the role of a web identity."""
    address, environment = s3
    (tmp_path / "token").write_text("token of a service account\n")
    url = f"s3://{BUCKET}/etcd/test"
    member = start(
        environment={"AWS_ENDPOINT_URL_STS": address, "AWS_WEB_IDENTITY_TOKEN_FILE": str(tmp_path / "token"),
                     "AWS_ROLE_ARN": "arn:aws:iam::123456789012:role/etcd"},
        flags=["--backup-url", url, "--backup-interval", "1s", "--backup-retention", "2",
               "--backup-s3-endpoint", address])
    with Client(member.client) as client:
        for number in range(10):
            client.put(f"large{number}", random.randbytes(1 << 20))
    eventually(lambda: metric(member, "failures_total") > 0, 30, "a failure")
    # Another thread writes the log, so the message can appear later than the metric.
    failures = eventually(
        lambda: [json.loads(line) for line in member.log().splitlines() if "backup failed" in line], 30, "its message")
    assert "status 404: NoSuchBucket" in failures[0]["error"]
    for query, body in (("", b""), ("?object-lock", OBJECT_LOCK)):
        urllib.request.urlopen(urllib.request.Request(
            f"{address}/{BUCKET}{query}", body, method="PUT",
            headers={"x-amz-bucket-object-lock-enabled": "true", "Content-Type": "application/xml"}))
    first = eventually(lambda: listed(url, environment=environment)[0], 30, "a backup")[0][0]
    eventually(lambda: first not in [row[0] for row in listed(url, environment=environment)[0]],
               30, "the deletion of the first backup")
    assert metric(member, "newest_size_bytes") > 10 << 20
    expected = content(member)
    member.kill()
    assert_restored([restored(closing, url, environment=environment)], expected)
