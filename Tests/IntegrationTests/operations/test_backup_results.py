"""Backups do not harm the cluster, the advice of the tools loses no data, and exit code 0 means that the data is
there. RestorePropertyTests covers random combinations of faults in the store."""

import json
import random
import re
import shlex
import shutil
import urllib.parse
from pathlib import Path

import pytest

import harness
from backup_tools import (ANY_AGE, US, Store, archiving, assert_restored, await_archive, await_backups, backing_up,
                          configuration, content, exact_moment, listed, metric, new_key, now, put, rejection, restore,
                          restored)
from harness import eventually
from recovery import assert_recovered
from v3_client import Client, done

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd makes no backups")
# With this interval, no further backup is due during a test.
RARELY = ["--backup-interval", "87600h"]


def access(store):
    return {"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret",
            "AWS_ENDPOINT_URL": f"http://127.0.0.1:{store.server_address[1]}"}


def archived(member, count, value="value"):
    """Writes keys, waits until they are in the archive, and returns a time after the writes."""
    await_archive(member)
    put(member, count, value)
    await_archive(member)
    return now()


def await_log(member, text):
    eventually(lambda: text in member.current_log(), 30, text)


def test_backups_on_the_data_disk(disk, closing):
    """The member deletes old backups early, to leave room for a WAL that has yet to grow. It deletes none when a
    neighbour takes more space than they have."""
    disk.remount("size=750m")
    member = closing(harness.Member("infra0", flags=backing_up(f"file://{disk.place}/b", "168")))
    member.data_dir, member.wrapper = f"{disk.place}/data", disk.wrapper()
    put(member.start().wait_ready(), 24, random.randbytes(1 << 20))
    await_log(member, "retention does not fit")
    await_log(member, "deleting the oldest backups early")
    await_backups(1, member)
    assert shutil.disk_usage(disk.inside).free > 5 * 64_000_000
    harness.run(["fallocate", "--length", "280M", disk.filler], check=True)
    eventually(lambda: metric(member, "consecutive_failures") >= 3, 30, "skipped backups")
    assert len([*Path(disk.inside).glob("b/*.db")]) > 4
    disk.free()
    await_backups(1, member)
    assert_recovered([member], {})


def test_archive_in_a_full_store(disk, closing):
    """BackupDiskTests has the rules. This test runs them on a real disk."""
    member = closing(harness.Member("infra0", flags=[*archiving(f"file://{disk.place}/b"), "--backup-interval", "1s",
                                                     "--backup-retention", "168"]))
    member.wrapper = disk.wrapper()
    disk.remount("size=8m")
    put(member.start().wait_ready(), 1, random.randbytes(1 << 20))
    await_log(member, "deleting the oldest backups early")
    for _ in range(3):
        before = metric(member, "archive_uploaded_bytes_total")
        member.put("/key", "value")
        eventually(lambda: metric(member, "archive_uploaded_bytes_total") > before, 30, "an upload")


def test_request_without_a_response(start, closing):
    """The upload of a backup stalls. The member logs and retries it, and the database reuses its pages meanwhile."""
    class Stalling(Store):
        def respond(self, method, name, body, part):
            if method == "PUT" and not self.fault:
                self.fault = "has stalled"
                self.released.wait()
            return super().respond(method, name, body, part)
    store = closing(Stalling())
    member = start(flags=["--backup-url", "s3://bucket", *RARELY], environment=access(store))
    eventually(lambda: store.fault, 30, "an upload")
    with Client(member.client) as client:
        for _ in range(20):
            done(client.call("Compact", revision=client.put("key", bytes(1 << 20)).header.revision, physical=True))
        assert client.status().dbSize < 15 << 20
    await_log(member, "the backup store does not respond")
    await_log(member, "saved backup")


def test_undo_after_the_last_backup(start, url):
    member = start(flags=[*archiving(url), *RARELY])
    archived(member, 20)
    moment = exact_moment(member)
    undo = [US, "ctl", "undo", "key", "--prefix", "--from-backup", url, "--yes", "--endpoints", member.client]
    for point in (moment, "21"):
        with Client(member.client) as client:
            done(client.call("Compact", revision=client.delete("key7").header.revision))
        await_archive(member)
        harness.run([*undo, "--to", point], check=True)
        assert len(content(member)) == 20
    assert "needs the moment" in harness.run(undo).stderr and len(content(member)) == 20


def test_restore_beside_a_quorum(closing, url):
    cluster = closing(harness.Cluster(3, flags=backing_up(url, "0"))).start()
    down = cluster.followers()[0]
    others = [member for member in cluster.members if member is not down]
    put(down, 2)
    expected = content(down)
    name = eventually(lambda: next((row[0] for row in listed(url)[0] if row[2] == "3"), None), 30, "a backup")
    down.kill()
    put(others[0], 4, "later")
    before = set(Path(down.data_dir).rglob("*"))
    for words in (["--move-aside"], [], ["--move-aside", "--initial-cluster", f"{down.name}={down.peer}"],
                  [f"{url}/{name}", "--move-aside", "--name", down.name, "--data-dir", down.data_dir,
                   "--initial-cluster", down.initial_cluster, "--initial-advertise-peer-urls", down.peer]):
        refused = restore(down, *words)
        assert refused.returncode == 1 and "members.md#replace-a-member" in refused.stderr, refused
    for member in others:
        member.pause()
    assert "cannot tell whether the cluster still serves" in restore(down, "--move-aside").stderr
    for member in others:
        member.resume()
    assert set(Path(down.data_dir).rglob("*")) == before

    printed = restore(down, f"{url}/{name}", "--move-aside", "--discard-newer").stdout
    assert "discards: the revisions 4 to at least 7" in printed
    words = [word for word in shlex.split(printed.splitlines()[-1])[3:] if word != "--discard-newer"]
    for member in others:
        member.kill()
    down.start()
    # The last member is restored while the new cluster already serves.
    for member in others:
        assert restore(member, *words).returncode == 0
        member.start().wait_ready()
    assert_restored(cluster.members, expected)


@pytest.mark.parametrize("how", ["recover", "--force-new-cluster"])
def test_survivor_behind_the_archive(start, url, tmp_path, how):
    member = start(flags=[*archiving(url), *RARELY])
    archived(member, 2)
    member.pause()
    shutil.copytree(member.data_dir, tmp_path / "survivor")
    member.resume()
    archived(member, 3)
    member.kill()
    recover = [US, "recover", "--data-dir", member.data_dir]
    assert "backup store" not in harness.run(recover, check=True).stdout
    shutil.rmtree(member.data_dir)
    shutil.move(tmp_path / "survivor", member.data_dir)
    if how == "recover":
        refused = harness.run(recover)
        assert refused.returncode == 1, refused
        advice = re.search("snapshot restore (.*)", refused.stderr)[1].split()
        assert "v3 keys:  3" in restore(member, *advice, "--dry-run").stdout
        assert "discards them" in harness.run([*recover, "--discard-newer"], check=True).stdout
    member.start([how] * (how != "recover") + ["--backup-interval", "1s"]).wait_ready()
    # The loss must still be reported after new writes have passed the lost revisions.
    put(member, 10)
    eventually(lambda: metric(member, "revision_went_back") == 1, 30, "the report")
    assert_recovered([member], {"key9": "value"})


def test_missing_segments(start, url, tmp_path):
    member = start(flags=[*archiving(url), *RARELY])
    moments = [archived(member, 1) for _ in range(3)]
    member.terminate()
    await_backups(1, member.start(["--backup-interval", "1s"]))
    member.terminate()
    assert listed(url, "--check", environment=ANY_AGE)[1].returncode == 0
    segments = sorted(tmp_path.glob("backups/archive-*/*"))
    for path in segments[:2]:
        path.rename(tmp_path / "aside")
        checked = listed(url, "--check")[1]
        assert checked.returncode == 1 and "entries are missing" in checked.stderr, checked
        (tmp_path / "aside").rename(path)
    for path in segments:
        path.unlink()
        assert "the next one is the backup" in rejection(url, tmp_path, "--at", moments[0])


def test_check_without_backups(closing, tmp_path):
    environment = access(closing(Store()))
    for place in (tmp_path.as_uri(), f"file://{tmp_path}/missing", "s3://bucket"):
        checked = listed(place, "--check", environment=environment)[1]
        assert checked.returncode == 1 and "there are no backups" in checked.stderr


def test_drill_ignores_the_backups_of_staging(start, closing, url, tmp_path):
    production = start(flags=["--backup-url", url, *RARELY])
    await_log(production, "saved backup")
    (own,) = tmp_path.glob("backups/*.db")
    staging = restored(closing, url)
    assert_recovered([staging], {})
    staging.kill()
    await_backups(2, staging.start(backing_up(url)))
    staging.kill()
    assert own.name in restore(production, "--dry-run").stdout
    own.write_bytes(bytes(own.stat().st_size))
    assert "is corrupted" in restore(production, "--dry-run").stderr
    assert "choose a line" in restore(production, url, "--dry-run", "--data-dir", tmp_path).stderr
    own.unlink()
    assert "has no backups of the line" in restore(production, "--dry-run").stderr
    assert listed(url, "--check", environment=configuration(production))[1].returncode == 1
    production.kill()
    assert "but this cluster is" in restore(production, "--move-aside").stderr


def test_alarms_of_former_members(start, closing, url):
    member = start(flags=archiving(url))
    archived(member, 2)
    expected = content(member)
    with Client(member.client) as client:
        for alarm, named in (("NOSPACE", 7), ("CORRUPT", client.status().header.member_id), ("CORRUPT", 0)):
            done(client.call("Alarm", action="ACTIVATE", memberID=named, alarm=alarm))
    await_archive(member)
    copy = restored(closing, url)
    with Client(copy.client) as client:
        assert not done(client.call("Alarm")).alarms
    assert_restored([copy], expected)


def test_plaintext_in_an_encrypted_store(start, url, tmp_path):
    key = f"--identity-file={tmp_path}/key"
    member = start(flags=[*archiving(url), *RARELY, "--backup-recipients", new_key(tmp_path / "key")])
    archived(member, 1)
    member.terminate()
    # No member adds plain files to an encrypted line, so they come from a copy whose names hide the encryption.
    store, other = tmp_path / "backups", shutil.copytree(tmp_path / "backups", tmp_path / "other")
    disguised = {path.rename(path.with_suffix("")) for path in [*other.rglob("*.age")]}
    archived(member.start(["--backup-recipients=", f"--backup-url=file://{other}"]).wait_ready(), 2)
    await_log(member, "saved backup")
    member.terminate()

    def plant(pattern):
        for path in set(other.rglob(pattern)) - disguised:
            shutil.copy(path, store / path.relative_to(other))
    plant("*.seg")
    assert ".seg is not encrypted" in rejection(url, tmp_path, key)
    assert listed(url, "--check")[0][-1][-1] == "unencrypted"
    assert "v3 keys:  2" in restore(member, "--dry-run", key, "--allow-unencrypted").stdout
    await_backups(1, member.start(["--backup-recipients=", f"--backup-url=file://{other}", "--backup-interval=1s"]))
    member.terminate()
    plant("*.db")
    for flags in ([], [key]):
        assert ".db is not encrypted" in rejection(url, tmp_path, *flags)
    for path in tmp_path.glob("backups/**/*.age"):
        path.unlink()
    assert ".db is not encrypted" in restore(member, "--move-aside").stderr


def test_learner_says_why_it_makes_no_backup(start, closing, url):
    voter, learner = start(), closing(harness.Member("learner", flags=backing_up(url)))
    with Client(voter.client) as client:
        done(client.call("MemberAdd", peerURLs=[learner.peer], isLearner=True))
    learner.initial_cluster, learner.state = f"{voter.initial_cluster},{learner.initial_cluster}", "existing"
    await_log(learner.start(), "only voting members make backups")


def test_pages_of_a_listing(closing, tmp_path):
    """Empty pages come before, between and after the files. The operator has AWS settings for something else."""
    names = [f"etcd-20200101T000000Z-1-a-1-{index}-2.db" for index in (1, 2)]
    pages = [[], names[:1], [], [], names[1:], []]

    class Paged(Store):
        class Handler(Store.Handler):
            def response(self, _):
                query = urllib.parse.parse_qs(urllib.parse.urlsplit(self.path).query)
                page = int(query.get("continuation-token", ["0"])[0].removeprefix("+&="))
                files = "".join(f"<Contents><Key>{name}</Key><Size>1</Size></Contents>" for name in pages[page])
                return 200, (f"<ListBucketResult><IsTruncated>{json.dumps(page + 1 < len(pages))}</IsTruncated>{files}"
                             f"<NextContinuationToken>+&amp;={page + 1}</NextContinuationToken>"
                             "</ListBucketResult>").encode()
    (tmp_path / "config").write_text("[profile admin]\nrole_arn = arn\n")
    (tmp_path / "keys").write_text("[default]\naws_access_key_id = id\naws_secret_access_key = secret\n")
    environment = access(closing(Paged())) | {"AWS_PROFILE": "admin", "AWS_CONFIG_FILE": str(tmp_path / "config")}
    for flags in ([], ["--backup-s3-credentials-file", tmp_path / "keys"]):
        rows, result = listed("s3://bucket", *flags, environment=environment)
        assert [row[0] for row in rows] == names, result
