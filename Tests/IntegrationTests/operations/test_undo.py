"""`ctl history`, `undo`, `export` and `import`.
ETCD_SWIFT_UNDO_KEYS=100000 runs the large undo in its full size."""

import contextlib
import itertools
import json
import os
import re
import shlex
import shutil
import socket
import subprocess
import sys
import threading
import time as clock
import types

import pytest

import documents
import harness
from recovery import assert_recovered
from v3_client import Client, done, prefix_end

pytestmark = [pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd has neither command"),
              pytest.mark.usefixtures("saved")]


def command(member, *words):
    return [harness.OURS, "ctl", "--endpoints", member.client, *map(str, words)]


def ctl(member, *words, code=0, data=""):
    result = harness.run(command(member, *words), data=data)
    assert result.returncode == code, result
    return result


def history(member, key, *flags):
    return json.loads(ctl(member, "history", key, "-w", "json", *flags).stdout)["events"]


def without_author(member, text, count):
    """Removes the author, which ends this many lines unless the member runs etcd."""
    assert text.count(" (by 127.0.0.1)\n") == (count if member.binary == harness.OURS else 0), text
    return text.replace(" (by 127.0.0.1)\n", "\n")


def timed_put(member, client, key, value):
    """Writes until the member knows the time of the write, and returns the revision and that time."""
    def attempt():
        revision = client.put(key, value).header.revision
        time = history(member, key)[-1].get("time")
        return time and (revision, time)
    return harness.eventually(attempt, 30, "the time of a revision")


@pytest.fixture(params=["ours", "etcd"])
def either(request, start):
    return start(binary=request.getfixturevalue("reference") if request.param == "etcd" else None)


def test_history(either):
    with Client(either.client) as client:
        client.put("k", "one")
        client.put("k", "two")
        client.delete("k")
        client.put("other")
        assert [(each["type"], each["kv"]["mod_revision"]) for each in history(either, "k")] == [
            ("PUT", 2), ("PUT", 3), ("DELETE", 4)]
        assert history(either, "never") == []
        client.put("k", "three")
        lines = without_author(either, ctl(either, "history", "k").stdout, 4).splitlines()
        assert [line.split()[-1] for line in lines] == [
            "PUT", "one", "PUT", "two", "DELETE", "PUT", "three"]
        assert '"three"' in ctl(either, "history", "k", "-w", "table").stdout
        assert '"ModRevision" : 4\n' in ctl(either, "history", "k", "-w", "fields").stdout
        assert "three" in subprocess.check_output(
            command(either, "history", "k", "-w", "protobuf")).decode("latin-1")
        ctl(either, "compaction", 5)
        assert [each["kv"]["mod_revision"] for each in history(either, "k")] == [6]
        assert "before revision 5 has been compacted" in ctl(either, "history", "k").stderr


def test_history_with_a_deletion_at_the_compaction(start):
    """This does not run against Debian's etcd 3.4.23, whose compaction drops that deletion."""
    member = start()
    with Client(member.client) as client:
        assert "no versions" in ctl(member, "history", "k").stderr
        client.put("k", "v")
        ctl(member, "compaction", client.delete("k").header.revision)
        assert [each["type"] for each in history(member, "k")] == ["DELETE"]
        client.put("k", "v")
        assert [each["type"] for each in history(member, "k")] == ["DELETE", "PUT"]


def test_times_survive_a_restart_but_no_restore(start, tmp_path):
    """A restore keeps the times of its backup. A revision that is used again has its new time, even if the old
    observations are copied into the restored data directory."""
    member = start()
    with Client(member.client) as client:
        _, time = timed_put(member, client, "k", "v")
        ctl(member, "snapshot", "save", tmp_path / "backup.db")
        _, later = timed_put(member, client, "later", "v")
    member.terminate()
    member.start().wait_ready()
    assert [history(member, key)[-1]["time"] for key in ("k", "later")] == [time, later]
    member.terminate()
    shutil.copy(f"{member.data_dir}/member/times", tmp_path)
    shutil.rmtree(member.data_dir)
    harness.run([harness.OURS, "snapshot", "restore", str(tmp_path / "backup.db"), "--data-dir",
                 member.data_dir, "--name", member.name, "--initial-cluster", member.initial_cluster,
                 "--initial-advertise-peer-urls", member.peer], check=True)
    shutil.copy(tmp_path / "times", f"{member.data_dir}/member")
    member.start().wait_ready()
    assert history(member, "k")[-1]["time"] == time
    with Client(member.client) as client:
        client.put("later", "after the restore")
        assert history(member, "later")[-1]["time"] > later
        client.delete("later")
    assert_recovered([member], {"later": None})


@pytest.mark.long
def test_follower_has_no_times_while_it_is_paused(reference):
    """The writes go through etcd, so they have no stamps."""
    with harness.Cluster(binaries=[None, None, reference]) as cluster:
        *ours, etcd = cluster.members
        follower, other = sorted(ours, key=harness.Member.is_leader)
        with Client(etcd.client) as client:
            timed_put(follower, client, "k", "before")
            follower.pause()
            end = clock.monotonic() + 6
            revision, time = timed_put(other, client, "k", "during")
            while clock.monotonic() < end:
                timed_put(other, client, "filler", "during")
            follower.resume()
            timed_put(follower, client, "k", "after")
            assert "ask another member" in undo(follower, "k", "--to", time, "--yes", code=1).stderr
            assert client.value("k") == b"after"
        assert f"Back to revision {revision} " in undo(other, "k", "--to", time, "--dry-run").stdout
        both = types.SimpleNamespace(client=f"{follower.client},{other.client}")
        for _ in range(6):  # The first endpoint is chosen at random.
            assert re.match(rf"Back to revision {revision}\b", undo(both, "k", "--to", time, "--dry-run").stdout)


def test_follower_has_no_times_while_it_cannot_prove_that_it_keeps_up():
    """The follower keeps its leader because of a long election timeout, and has applied all entries that it knows."""
    with harness.Cluster() as cluster:
        follower = cluster.followers()[0]
        follower.terminate()
        follower.start(extra=["--election-timeout", "50000"]).wait_ready()

        def present():
            return follower.gateway("history/times", entries=[{"time": "-1"}]).status
        harness.eventually(lambda: present() == 200, 30, "the present revision")
        for member in cluster.members:
            if member is not follower:
                member.pause()
        harness.eventually(lambda: present() == 400, 30, "a gap")


def test_help_lists_our_commands():
    for name in ("ctl", "etcdctl"):
        listed = harness.run([harness.OURS, name, "--help"]).stdout
        assert all(f"\n  {each} " in listed for each in "history undo export diff import clients top".split())


def test_abbreviations_are_unchanged(start, tmp_path):
    member = start()
    ctl(member, "user", "add", "ann:a")
    assert ctl(member, "u", "list").stdout == "ann\n"
    assert ctl(member, "h").stdout == ctl(member, "help").stdout
    assert "unknown command" in harness.run(command(member, "hist", "k")).stderr
    (tmp_path / "etcdutl").symlink_to(harness.OURS)
    # `s` means `status`, as in etcdutl 3.7, which has no `snapshot save`.
    status = harness.run([str(tmp_path / "etcdutl"), "snapshot", "s", "missing.db"])
    assert (status.returncode, status.stderr) == (1, "Error: stat missing.db: no such file or directory\n")


def undo(member, prefix, *flags, **more):
    return ctl(member, "undo", "--prefix", prefix, *flags, **more)


def state(client, prefix):
    """Reads the keys in pages, because the client limits the size of a response."""
    found, start = {}, prefix
    while True:
        page = client.get(start, range_end=prefix_end(prefix), limit=10_000)
        found |= {each.key.decode(): each.value.decode() for each in page.kvs}
        if not page.more:
            return found
        start = page.kvs[-1].key + b"\0"


def patch(path, old, new):
    """Returns the lines of the diff between two values without line feeds."""
    lines = [f"diff --git a/{path} b/{path}"]
    if None in (old, new):
        lines.append(f"{'deleted' if old else 'new'} file mode 100644")
    lines += [f"--- a/{path}" if old else "--- /dev/null", f"+++ b/{path}" if new else "+++ /dev/null",
              f"@@ -{1 if old else '0,0'} +{1 if new else '0,0'} @@"]
    for sign, value in (("-", old), ("+", new)):
        lines += [sign + value, "\\ No newline at end of file"] if value else []
    return lines


def test_undo(either):
    with Client(either.client) as client:
        lease = client.grant(600).ID
        client.put("/p/dead", "service", lease=lease)
        for key in ("/p/same", "/p/changed", "/p/deleted", "/q"):
            old = client.put(key, "old").header.revision
        for key in ("/p/changed", "/p/new", "/q"):
            client.put(key, "new")
        client.delete("/p/deleted")
        client.delete("/p/dead")
        last = client.put("/p/live", "service", lease=lease).header.revision
        assert undo(either, "/p/", "--to", old, "--dry-run").stdout.splitlines()[1:] == [
            *patch("p/new", "new", None), *patch("p/changed", "new", "old"), *patch("p/deleted", None, "old"),
            '! "/p/dead" is skipped: it had or has a lease or a TTL',
            '! "/p/live" is skipped: it had or has a lease or a TTL',
            "1 to create, 1 to change, 1 to delete, 2 skipped"]
        for answer in ("", "n\n"):
            undo(either, "/p/", "--to", old, data=answer, code=1)
        for target in ("", "0", "-1", "yesterday", "-1m ago", "1 month ago", "999999d ago", "2026-12-22T07:00"):
            assert "10m ago" in undo(either, "/p/", f"--to={target}", "--yes", code=128).stderr
        for target in (last + 1, "2001-01-01T00:00Z", "2200-01-01T00:00Z", "100h ago", "1d ago",
                       "1 day 10 minutes ago", "2001-01-01T00:00+0530", "2001-01-01T00:00:00-0800"):
            assert "available is revision 1" in undo(either, "/p/", "--to", target, "-y", code=1).stderr
        assert client.get("/q").header.revision == last
        undo(either, "/p/", "--to", old, data="y")
        assert state(client, "/") == {"/p/same": "old", "/p/changed": "old", "/p/deleted": "old",
                                      "/p/live": "service", "/q": "new"}
        ctl(either, "compaction", last)
        assert f"available is revision {last}" in undo(either, "", "--to", old, "-y", code=1).stderr
        for target in (last + 9, "2200-01-01T00:00Z"):
            refused = undo(either, "", "--to", target, "-y", code=1).stderr
            assert "future" not in refused or "--from-backup" not in refused
        assert client.get("/q").header.revision == last + 1

        # A resumed undo of revisions leaves the other keys alone, also after a compaction.
        first = client.put("/r/mistake").header.revision
        client.put("/r/edited", "mistake")
        client.put("/r/edited", "later")
        revisions = ["--revision", f"{first}..{first + 1}", "--yes"]
        client.put("/r/other", "stays")
        path = undo(either, "/r/", *revisions, code=1).stderr.split("--resume ")[1].split()[0]
        ctl(either, "compaction", client.put("/q", "new").header.revision)
        assert "other revisions" in undo(either, "/r/", "--revision", first, "--resume", path, code=128).stderr
        assert undo(either, "/r/", *revisions, "--resume", path, code=1).stdout.count("!") == 1
        assert state(client, "/r/") == {"/r/edited": "later", "/r/other": "stays"}

        # A key that had no lease loses its lease again, whatever its value.
        old = client.put("/p/deleted", "old").header.revision
        client.put("/p/same", "old", lease=lease)
        client.put("/p/changed", "other", lease=lease)
        client.put("/p/live", "service")
        assert f"PUT with lease {lease:016x}\n" in without_author(either, ctl(either, "history", "/p/same").stdout, 2)
        assert 'with a lease: "/p/same"' in ctl(either, "history", "--prefix", "/p/").stdout
        assert undo(either, "/p/", "--to", old, "--yes").stdout.splitlines()[1:] == [
            '# "/p/changed" loses its lease or TTL for good.', *patch("p/changed", "other", "old"),
            '# "/p/same" loses its lease or TTL for good.',
            '! "/p/live" is skipped: it had or has a lease or a TTL',
            "0 to create, 2 to change, 0 to delete, 1 skipped", "2 restored; 1 with leases still differ"]
        done(client.call("LeaseRevoke", ID=lease))
        assert (client.value("/p/same"), client.value("/p/changed")) == (b"old", b"old")

        # One key, and a range.
        old = client.put("/routes/1", "old").header.revision
        for key in ("/routes/1", "/routes/10", "/routes/2"):
            client.put(key, "new")
        ctl(either, "undo", "/routes/1", "--to", old, "--yes")
        assert state(client, "/routes/") == {"/routes/1": "old", "/routes/10": "new", "/routes/2": "new"}
        client.put("/routes/1", "new")
        undo(either, "/routes/", "--to", old, "--keep-new", "--yes")
        assert state(client, "/routes/") == {"/routes/1": "old", "/routes/10": "new", "/routes/2": "new"}
        assert "--yes=true" in ctl(either, "undo", "/routes/1", "--to", old, "--yes", "true", code=1).stderr
        assert "--range-end" in ctl(either, "undo", "/routes/1", "/routes/2", "--to", old, "-y", code=1).stderr
        ctl(either, "undo", "/routes/1", "--range-end", "/routes/2", "--to", old, "--yes")
        assert state(client, "/routes/") == {"/routes/1": "old", "/routes/2": "new"}
        assert "no such key" in ctl(either, "undo", "/routes/", "--to", old, "--yes", code=1).stderr
        for keys in ([], [""]):
            assert "--prefix" in ctl(either, "undo", *keys, "--to", old, "--yes", code=128).stderr


def fill(client, prefix, count, value):
    """Returns the last revision."""
    for first in range(0, count, 100):
        revision = client.txn(success=[{"request_put": {"key": f"{prefix}{number:05}", "value": value}}
                                       for number in range(first, min(count, first + 100))]).header.revision
    return revision


@pytest.mark.long_except("ours")
@pytest.mark.parametrize("program", ["ours", "etcd"])
def test_undo_that_does_not_fit(request, start, program, saved, tmp_path, monkeypatch):
    """The undo writes nothing, and the steps that it suggests restore all keys."""
    binary = request.getfixturevalue("reference") if program == "etcd" else None
    member = start(binary=binary, flags=["--quota-backend-bytes", str(8 << 20)])
    monkeypatch.chdir(tmp_path)
    with Client(member.client) as client:
        old = fill(client, "/big/", 450, "x" * 10_000)
        last = client.delete("/big/", range_end="/big0").header.revision
        harness.eventually(lambda: client.status().dbSizeInUse > 4_500_000, 30, "the commit")
        assert "--from-backup" in undo(member, "/big/", "--to", old, "--dry-run", code=1).stderr
        unsaved = harness.run(command(member, "undo", "--prefix", "/big/", "--revision", last, "--yes"),
                              environment={"TMPDIR": str(tmp_path / "missing")})
        assert unsaved.returncode == 1 and "Do not compact" in unsaved.stderr
        assert list(saved.iterdir()) == []
        twice = types.SimpleNamespace(client=f"{member.client},{member.client}")
        refusal = undo(twice, "/big/", "--to", old, "--yes", code=1).stderr
        assert client.put("/other").header.revision == last + 1
        *steps, resumption = re.findall(r"(?m)^  \S+ ctl (.*?)(?: &&)?$", refusal)
        assert steps[0].startswith("snapshot save") and steps[1].startswith("compaction")
        for step in steps:
            harness.run([harness.OURS, "ctl", *step.split()], check=True)
        assert resumption.split()[2] in undo(member, "/big/", "--to", old, "-y", code=1).stderr
        harness.run([harness.OURS, "ctl", *resumption.split(), "--yes"], check=True)
        assert client.prefix("/big/", count_only=True).count == 450
        assert client.value("/big/00449") == b"x" * 10_000
        assert not done(client.call("Alarm")).alarms and list(saved.iterdir()) == []


@pytest.mark.long
@pytest.mark.parametrize("tool", ["undo", "import"])
def test_values_of_mixed_sizes(start, tool):
    """Each pair of keys takes two pages, but about one page among values of their own size."""
    member = start(flags=["--quota-backend-bytes", "6200000"])
    with Client(member.client) as client:
        for first in range(0, 800, 100):
            client.txn(success=[{"request_put": {"key": f"/m/{number:03}", "value": "x" * (3_950, 150)[number % 2]}}
                                for number in range(first, first + 100)])
        exported = ctl(member, "export", "--prefix", "/m/").stdout
        last = client.delete("/m/", range_end="/m0").header.revision
        harness.eventually(lambda: client.status().dbSizeInUse > 3_200_000, 30, "the commit")
        words = ["-"] if tool == "import" else ["--prefix", "/m/", "--revision", last]
        assert "Nothing was changed" in ctl(member, tool, *words, "--yes", data=exported, code=1).stderr
        assert client.put("/other").header.revision == last + 1


@pytest.mark.long
def test_space_that_other_clients_take_meanwhile(start, closing):
    member = start(flags=["--quota-backend-bytes", str(8 << 20)])
    keys = json.dumps({"keys": [{"key": f"/k{number}", "value": "x" * 10_000} for number in range(600)]})
    with Client(member.client) as client:
        relay = limited_relay(member, 500_000, closing, then=lambda: fill(client, "/other/", 400, "x" * 10_000))
        assert "the changes need" in ctl(relay, "import", "-", "--yes", data=keys, code=1).stderr
        assert client.call("Put", key="/other").ok and not done(client.call("Alarm")).alarms


def test_undo_of_keys_that_fill_the_quota(start, tmp_path, monkeypatch):
    """The undo must delete these keys first. Its saved file is rejected after the cluster is bootstrapped again."""
    member = start(flags=["--quota-backend-bytes", str(4 << 20)])
    monkeypatch.chdir(tmp_path)
    with Client(member.client) as client:
        old = client.put("/n/k", "good" * 50_000).header.revision
        client.put("/n/k", "bad")
        names = (f"/n/junk{number}" for number in itertools.count())
        harness.eventually(lambda: not client.call("Put", key=next(names), value="x" * 300_000).ok
                           and done(client.call("Alarm")).alarms, 60, "NOSPACE")
        advice = undo(member, "/n/", "--to", old, "--yes", code=1).stderr
        *steps, resumption = re.findall(r"(?m)^  \S+ ctl (.*?)(?: &&)?$", advice)
        shutil.copy(resumption.split()[2], "copy.json")
        for step in [*steps, f"{resumption} --yes"]:
            harness.run([harness.OURS, "ctl", *step.split()], check=True)
        assert state(client, "/n/") == {"/n/k": "good" * 50_000}
    member.kill()
    shutil.rmtree(member.data_dir)
    member.start().wait_ready()
    assert "bootstrapped again" in ctl(member, "undo", "--resume", "copy.json", "--yes", code=1).stderr


def follow(hint, code=0):
    """Runs the undo that `history` has suggested, and returns its output."""
    words = shlex.split(re.search(r" ctl undo (.*)", hint)[1])
    result = harness.run([harness.OURS, "ctl", "undo", "--yes=true", *words])
    assert result.returncode == code, result
    return result.stdout


def test_history_of_a_prefix(either):
    with Client(either.client) as client:
        client.put("/p/a", "one")
        client.put("/p/a", "two")
        client.put("/q")
        fill(client, "/p/big/", 100, "")
        for number in range(60):
            client.put(f"/p/script/{number:02}")
        mistake = client.delete("/p/", range_end="/p0").header.revision
        client.put("/p/a", "three")
        client.put("/q")

        def listed(*flags):
            result = ctl(either, "history", "--prefix", "/p/", *flags)
            lines = without_author(either, result.stdout, result.stdout.count("\n")).splitlines()
            return [re.sub(r" \S+", "", line, count=1) for line in lines], result.stderr
        lines, hint = listed()
        assert lines[:3] + lines[-2:] == [
            '2 1 key created: "/p/a"', '3 1 key changed: "/p/a"',
            '5 100 keys created: "/p/big/00000" ... "/p/big/00099"',
            '66 161 keys deleted: "/p/a" ... "/p/script/59"', '67 1 key created: "/p/a"']
        assert listed("--since", mistake)[0] == lines[-2:]
        assert listed("--since", "100h ago")[0] == lines
        assert len(history(either, "/p/", "--prefix", "--since", mistake)) == 162
        assert len(history(either, "/p/a", "--since", 3)) == 3
        result = follow(hint, code=1)
        assert '"/p/a" has changed meanwhile' in result and ", 1 left alone" in result
        assert len(state(client, "/p/")) == 161 and client.value("/p/a") == b"three"

        # The suggestions spare a password that was rotated after a deletion, or during a script.
        routes = [f"/app/routes/{number:05}" for number in range(4)]
        fill(client, "/app/routes/", len(routes), "route")
        client.put("/app/db/password", "old")
        client.delete("/app/routes/", range_end="/app/routes0")
        client.put("/app/db/password", "new")
        hint = ctl(either, "history", "--prefix", "/app/").stderr
        follow(hint)
        assert state(client, "/app/") == dict.fromkeys(routes, "route") | {"/app/db/password": "new"}
        assert "\n0 restored" in follow(hint)
        first = client.put("/q").header.revision + 1
        for key in routes:
            last = client.delete(key).header.revision
            if key == routes[1]:
                client.put("/app/db/password", "newer")
        follow(ctl(either, "history", "--prefix", "/app/", "--since", first).stderr)
        assert state(client, "/app/") == dict.fromkeys(routes, "route") | {"/app/db/password": "newer"}
        follow(ctl(either, "history", "/app/db/password").stderr)
        assert client.value("/app/db/password") == b"new"
        client.put("true", "old")
        client.put("true", "new")
        follow(ctl(either, "history", "true", "--prefix").stderr)
        client.put("true", "newer")
        follow(ctl(either, "history", "true", "--range-end", "u").stderr)
        assert client.value("true") == b"old"

        # Revision 2 has created /p/a, and the state before it is not the newest one.
        assert '"/p/a" has changed' in undo(either, "/p/", "--revision", "1..2", "--dry-run").stdout
        assert "none of these keys" in undo(either, "/p/", "--revision", 1, "-y", code=1).stderr
        assert "newest revision is" in undo(either, "/app/", "--revision", "2..999", "-y", code=1).stderr
        for flags in (["--to", 3], ["--revision", 3], ["--from-backup", "file"], ["--v2"]):
            assert "--revision" in undo(either, "/app/", "--revision", last, *flags, "-y", code=128).stderr
        assert "--revision" in undo(either, "/app/", "-y", code=128).stderr
        created = client.put("/app/created").header.revision
        ctl(either, "compaction", created - 1)
        assert "compacted" in undo(either, "/app/", "--revision", f"{created - 1}..{created}", code=1).stderr
        assert "\n0 restored" in undo(either, "/app/", "--revision", created, "--keep-new", "-y").stdout
        undo(either, "/app/", "--revision", created, "-y")
        assert state(client, "/app/") == dict.fromkeys(routes, "route") | {"/app/db/password": "new"}

        # The end of a lease is not reported as a mistake, even if the listed period does not show the lease.
        lease = client.grant(600).ID
        leased = client.put("/services/a", lease=lease).header.revision
        done(client.call("LeaseRevoke", ID=lease))
        assert "undo" not in ctl(either, "history", "--prefix", "/services/", "--since", leased + 1).stderr
        ctl(either, "compaction", leased)
        for words in (["--prefix", "/services/"], ["/services/a"]):
            assert "undo" not in ctl(either, "history", *words).stderr


@pytest.mark.long
def test_history_that_etcd_sends_late(start, reference):
    """etcd 3.4.23 reports progress while it still reads the many changes of other keys."""
    member = start(binary=reference, flags=["--max-txn-ops", "10000"])
    with Client(member.client) as client:
        client.put("k", "v")
        client.delete("k")
        for _ in range(60):
            client.txn(success=[{"request_put": {"key": f"other/{number}", "value": "x" * 100}}
                                for number in range(10_000)])
    assert [each["type"] for each in history(member, "k", "--command-timeout", "60s")] == ["PUT", "DELETE"]


@pytest.mark.smoke
def test_export_and_import(start, tmp_path):
    member, file = start(), tmp_path / "keys.json"
    values = {b"/p/text": "a\r\n\"<你>\"\0".encode(), b"/p/\xff": b"\x80", b"/p/empty": b""}
    with Client(member.client) as client:
        for key, value in values.items():
            client.put(key, value)
        client.put("/p/service", "live", lease=client.grant(600).ID)
        client.put("/q", "other")
        for tool, key in itertools.product(["export", "history"], ["/p/", "/p", "/q", "/none"]):
            assert ("add --prefix" in ctl(member, tool, key).stderr) == key.startswith("/p")
        with open("/dev/full", "w") as full:
            assert subprocess.run(command(member, "export", "/q"), stdout=full).returncode == 1
        file.write_text(ctl(member, "export", "--prefix", "/p/").stdout)
        assert json.loads(file.read_text())["keys"] == [
            {"key": "/p/empty", "value": ""}, {"key": "/p/service", "value": "live", "leased": True},
            {"key": "/p/text", "value": values[b"/p/text"].decode()},
            {"key_base64": "L3Av/w==", "value_base64": "gA=="}]
        client.delete("/p/", range_end="/p0")
        client.put("/p/text", "changed")
        last = client.put("/p/new", "stays").header.revision
        assert "2 to create, 1 to change, 0 to delete, 1 skipped" in ctl(member, "import", file, code=1).stdout
        for content, error in [(b'{"keys":[{"key":"a","value":"b"},{"key":"c","value":1}]}', "entry 2"),
                               (b'{"keys":[{"key":"a","value":""},{"key":"a","value":""}]}', "repeats"),
                               (b'{"keys":[{"key":"a","value":"\xc4\xe3"}]}', "UTF-8"),
                               (file.read_bytes()[:-5], "is neither an export"), (b"[]", "no list")]:
            (tmp_path / "bad").write_bytes(content)
            assert error in ctl(member, "import", tmp_path / "bad", "--yes", code=1).stderr
        assert client.get("/q").header.revision == last
        ctl(member, "import", "-", "--yes", data=file.read_text())
        assert {each.key: each.value for each in client.prefix("/p/").kvs} == values | {b"/p/new": b"stays"}


def test_backup_of_another_lineage(start, reference, tmp_path):
    """All three clusters have the same IDs."""
    first, backup = start(), tmp_path / "saved.db"
    with Client(first.client) as client:
        client.put("/p/k", "first")
    first.put("/k", "first")
    ctl(first, "snapshot", "save", backup)
    for binary in (harness.OURS, reference):
        first.kill()
        shutil.rmtree(first.data_dir)
        first.binary = binary
        first.start().wait_ready()
        with Client(first.client) as client:
            def refusal(*flags):
                return undo(first, "/", "--from-backup", backup, "--yes", *flags, code=1).stderr
            assert "the cluster only 1" in refusal()
            client.put("/p/k", "second")
            assert "/p/k was different" in refusal()
            ctl(first, "compaction", client.put("/q").header.revision)
            assert "/p/k was different" in refusal()
            if binary == harness.OURS:
                client.delete("/p/k")
                assert "lineage ID" in refusal() and "lineage ID" in refusal("--v2")
            assert "Warning" in undo(first, "/p/", "--from-backup", backup, data="y\n").stderr
            assert client.value("/p/k") == b"first"
            undo(first, "/", "--from-backup", backup, "--yes", "--other-history")


def test_values_near_the_request_limit(start):
    member = start(flags=["--max-request-bytes", "4000"])
    fits, too_large = "/a" + "a" * 1000, "/b" + "b" * 1000
    with Client(member.client) as client:
        client.put(fits, "x" * 1500)
        client.put(too_large, "x" * 2500)
        old = client.put("/c", "last").header.revision
        client.delete("/", range_end="0")
        assert f'! "{too_large}" is not restored' in undo(member, "/", "--to", old, "-y", code=1).stdout
        assert state(client, "/") == {fits: "x" * 1500, "/c": "last"}


def test_undo_to_a_time(start):
    member = start()
    with Client(member.client) as client:
        _, time = timed_put(member, client, "k", "good")
        timed_put(member, client, "k", "bad")
        assert "0 to change" in undo(member, "k", "--to", "0s ago", "--yes").stdout
        undo(member, "k", "--to", time, "--yes")
        assert client.value("k") == b"good"


def test_key_that_changes_during_the_prompt(start, closing):
    member = start()
    with Client(member.client) as client:
        client.put("/a", "old")
        old = client.put("/b", "old").header.revision
        client.delete("/", range_end="0")
        process = closing(subprocess.Popen(
            command(member, "undo", "--prefix", "/", "--to", old), stdin=subprocess.PIPE,
            stdout=subprocess.PIPE, text=True))
        assert any("2 to create" in line for line in process.stdout)
        client.put("/a", "meanwhile")
        process.stdin.write("y\n")
        process.stdin.close()
        assert '"/a" has changed meanwhile' in process.stdout.read()
        assert process.wait(60) == 1
        assert state(client, "/") == {"/a": "meanwhile", "/b": "old"}


def limited_relay(member, limit, closing, then=None):
    """Returns an endpoint whose connection passes only the first `limit` bytes to the member.
    If `then` is given, it is called at that point, and the rest follows."""
    listener = closing(socket.create_server(("127.0.0.1", 0)))
    server = closing(socket.create_connection(member.address))

    def copy(source, target, left):
        with contextlib.suppress(OSError):
            while left and (data := source.recv(min(left, 65536))):
                target.sendall(data)
                left -= len(data)

    def serve():
        client = closing(listener.accept()[0])
        threading.Thread(target=copy, args=(server, client, sys.maxsize), daemon=True).start()
        copy(client, server, limit)
        if then:
            then()
            copy(client, server, sys.maxsize)
    threading.Thread(target=serve, daemon=True).start()
    return types.SimpleNamespace(client=f"http://127.0.0.1:{listener.getsockname()[1]}")


def test_large_undo_is_killed_and_resumed(start, closing):
    """The first attempt stalls after a part of its writes, and a compaction follows. The member's limit
    of operations is lower than the default."""
    count = int(os.environ.get("ETCD_SWIFT_UNDO_KEYS", 4000))
    step = 100
    member = start(flags=["--max-txn-ops", str(step)])
    keys = {f"/big/{number:07}": str(number) for number in range(count)}
    names = list(keys)
    with Client(member.client) as client:
        for first in range(0, count, step):
            old = client.txn(success=[{"request_put": {"key": key, "value": keys[key]}}
                                      for key in names[first:first + step]]).header.revision
        client.delete("/big/", range_end="/big0")
        with client.watch("/big/", range_end="/big0") as watch:
            process = closing(subprocess.Popen(
                command(limited_relay(member, 20 * count, closing), "undo", "--prefix", "/big/",
                        "--to", old, "--yes"),
                stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True))
            flags = process.stderr.readline().split("repeat it with ")[1].split()
            events = list(watch.next().events)
            process.kill()
            process.wait()
            assert 0 < len(state(client, "/big/")) < count - 2 * step
            keys[names[-1]] = "meanwhile"
            ctl(member, "compaction", client.put(names[-1], "meanwhile").header.revision)
            assert "other keys" in undo(member, "/other/", *flags, "--yes", code=128).stderr
            resumed = undo(member, "/big/", "--to", old, *flags, "--yes", code=1)
            assert f'"{names[-1]}" has changed meanwhile' in resumed.stdout
            assert "not overwritten: 1\n" in resumed.stderr
            while len(events) < count:
                events += watch.next().events
        assert state(client, "/big/") == keys
        assert sorted((each.type, each.kv.key.decode(), each.kv.value.decode()) for each in events
                      ) == [(0, *pair) for pair in keys.items()]


def test_permissions(start):
    member = start()
    with Client(member.client) as client:
        for key in ("/own/k", "/read/k", "/secret/k"):
            old, _ = timed_put(member, client, key, "old")
        client.delete("/", range_end="0")
    for line in ("user add root:r", "user grant-role root root", "user add ann:a", "role add app",
                 "role grant-permission app readwrite /own/ --prefix", "user grant-role ann app",
                 "role grant-permission app read /read/ --prefix", "auth enable"):
        ctl(member, *line.split())
    assert member.gateway("history/times", entries=[{"revision": old}]).status == 400
    assert "time" in history(member, "/read/k", "--user", "ann:a")[0]
    assert "permission denied" in ctl(member, "history", "/secret/k", "--user", "ann:a", code=1).stderr
    for prefix in ("/read/", "/secret/"):
        refused = undo(member, prefix, "--to", old, "--yes", "--user", "ann:a", code=1)
        assert "permission denied" in refused.stderr and "/secret/k" not in refused.stdout
    assert "permission denied" in undo(member, "/", "--revision", old + 1, "--user", "ann:a", code=1).stderr
    undo(member, "/own/", "--revision", old + 1, "--yes", "--user", "ann:a")
    assert ctl(member, "get", "/", "--prefix", "--user", "root:r").stdout == "/own/k\nold\n"
    ctl(member, "role", "grant-permission", "app", "read", "/", "--prefix", "--user", "root:r")
    ctl(member, "del", "/own/k", "--user", "ann:a")
    assert '"/read/k": permission denied' in undo(member, "/", "--to", old, "--dry-run", "--user", "ann:a",
                                                  code=1).stderr
    partial = undo(member, "/", "--to", old, "--yes", "--user", "ann:a", code=1)
    assert re.findall(r'! "(.*)" is not written', partial.stdout) == ["/read/k", "/secret/k"]
    assert "permission denied: 2" in partial.stderr
    assert ctl(member, "get", "/", "--prefix", "--user", "root:r").stdout == "/own/k\nold\n"


@pytest.mark.parametrize("page", ["undo.md", "transfer.md"])
def test_manual(start, tmp_path, page):
    member = start()
    (tmp_path / "etcd-swift").symlink_to(harness.OURS)
    blocks = documents.blocks(documents.MANUAL / page)

    def without_times(text):
        return re.sub(r"\d{4}-[\d-]+T[\d:.]+Z", "TIME", text)
    for _, _, commands, output in blocks:
        commands = commands.replace("http://127.0.0.1:2379", member.client)
        result = harness.run(["bash", "-ec", f"cd {tmp_path}\n{commands}"], environment={
            "PATH": f"{tmp_path}:{os.environ['PATH']}", "ETCDCTL_ENDPOINTS": member.client})
        assert result.returncode == 0, result
        assert not output or without_times(result.stdout) == without_times(output)


def test_from_a_backup(start, tmp_path):
    member, backup = start(), tmp_path / "saved"
    with Client(member.client) as client:
        first = client.put("/p/k", "first").header.revision
        client.put("/p/k", "second")
        client.put("/p/dead", lease=client.grant(600).ID)
        ctl(member, "snapshot", "save", backup)
        client.delete("/p/", range_end="/p0")
        ctl(member, "compaction", client.put("/q", "new").header.revision)
        assert "--from-backup" in undo(member, "/p/", "--to", first, "--yes", code=1).stderr
        undo(member, "/p/", "--from-backup", backup, "--yes")
        assert state(client, "/") == {"/p/k": "second", "/q": "new"}
        undo(member, "/p/", "--from-backup", backup, "--to", first, "--yes")
        assert "file://" in undo(member, "/", "--from-backup", tmp_path, code=1).stderr
        assert "revisions 1 to 4" in undo(member, "/", "--from-backup", backup, "--to", 5, code=1).stderr
        backup.write_bytes(backup.read_bytes().replace(b"second", b"sec0nd"))
        assert "corrupted" in undo(member, "/", "--from-backup", backup, "--yes", code=1).stderr
        assert state(client, "/") == {"/p/k": "first", "/q": "new"}


def test_from_scheduled_backups(start, tmp_path):
    member = start(flags=["--backup-url", tmp_path.as_uri(), "--backup-interval", "1s"])
    source = ["--from-backup", tmp_path.as_uri()]
    with Client(member.client) as client:
        old = client.put("k", "old").header.revision
        client.put("k", "new")
        harness.eventually(lambda: harness.run(command(
            member, "undo", "--prefix", "k", *source, "--to", old, "--yes")).returncode == 0, 30, "a backup")
        assert client.value("k") == b"old"
    assert "the oldest backup" in undo(member, "k", *source, "--to", "1h ago", code=1).stderr


@pytest.mark.parametrize("api", [[], ["--v2"]], ids=["v3", "v2"])
def test_backup_that_is_old_or_of_another_cluster(start, tmp_path, api):
    member = start(flags=["--backup-url", (tmp_path / "own").as_uri()])
    ctl(member, "put", "/k", "old")
    member.put("/k", "old")
    scheduled = harness.eventually(lambda: next(tmp_path.glob("own/*.db"), None), 30, "a backup")
    cluster, line = scheduled.name.split("-")[2:4]
    backup = tmp_path / f"etcd-20200101T000000Z-{cluster}-{line}-1-1-2.db"
    ctl(member, "snapshot", "save", backup)

    def attempt(source, *flags, **more):
        ctl(member, "put", "/k", "new")
        member.put("/k", "new")
        result = undo(member, "/k", *api, "--from-backup", source.as_uri(), *flags, **more)
        value = member.value("/k") if api else ctl(member, "get", "/k").stdout.split()[1]
        assert value == ("new" if result.returncode else "old")
        return result
    assert backup.name in attempt(tmp_path, "--to", "2020-01-01T01:02Z", "--yes", code=1).stderr
    assert "--keep-new" in attempt(tmp_path, "--to", "2020-01-02T00:00Z", data="y\n", code=1).stderr
    foreign = backup.rename(tmp_path / backup.name.replace(cluster, f"123{cluster[-8:]}"))
    assert f"--line {line}" in attempt(tmp_path, "--yes", code=1).stderr
    attempt(tmp_path, "--line", line, "--yes")
    attempt(foreign, "--yes")


def test_v2_directory_that_is_replaced_during_the_prompt(start, closing, tmp_path):
    member, backup = start(), tmp_path / "saved.db"
    ctl(member, "snapshot", "save", backup)
    assert member.request("PUT", "/v2/keys/a?dir=true").status == 201
    process = closing(subprocess.Popen(
        command(member, "undo", "--v2", "--prefix", "/a", "--from-backup", backup),
        stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
    assert any("1 to delete" in line for line in process.stdout)
    member.delete("/a", "?dir=true")
    member.put("/a", "meanwhile")
    process.stdin.write("y\n")
    process.stdin.close()
    assert '"/a/" has changed meanwhile' in process.stdout.read()
    assert process.wait(60) == 1
    assert member.value("/a") == "meanwhile"


def test_v2_directory_with_a_hidden_node(start, tmp_path):
    member, backup = start(), tmp_path / "saved.db"
    ctl(member, "snapshot", "save", backup)
    member.put("/a/b/_hidden", "new")
    shown = undo(member, "/a", "--v2", "--from-backup", backup, "--yes", code=1).stdout
    assert shown.count("is not empty") == 2 and "meanwhile" not in shown
    assert member.value("/a/b/_hidden") == "new"


def test_v2_keys_below_a_directory_with_a_ttl(start, tmp_path):
    member, backup = start(), tmp_path / "saved.db"
    member.put("/top/dir/_hidden", "old")
    ctl(member, "snapshot", "save", backup)
    assert member.request("PUT", "/v2/keys/top?dir=true&prevExist=true&ttl=600").status == 200
    keys = ["/top/dir/_hidden", "/top/dir/live"]
    for key in keys:
        member.put(key, "service")
    source = ["--v2", "--from-backup", backup, "--yes"]
    assert "0 restored" in undo(member, "/top/dir/live", *source).stdout
    assert '"/top/dir/_hidden" still differs' in undo(member, "/top/dir", *source, code=1).stdout
    assert [member.value(key) for key in keys] == ["old", "service"]
    undo(member, "/", *source)
    assert "ttl" not in member.get("/top").json()["node"]
    assert member.value(keys[0]) == "old" and member.get(keys[1]).status == 404


def test_v2_keys_from_a_backup(start, tmp_path):
    member, backup = start(), tmp_path / "saved.db"
    kept = ["/app/a", "/app/dir/b", "/app/_hidden/c", "/app/_same", "/app/kind"]
    for key in (*kept, "/apple"):
        member.put(key, "old")
    member.put("/app/dead", "service", ttl=600)
    ctl(member, "snapshot", "save", backup)
    for key in ("/app/dir", "/app/_hidden", "/app/kind", "/app/dead"):
        member.delete(key, "?recursive=true")
    for key in ("/app/a", "/app/kind/new", "/apple"):
        member.put(key, "new")
    member.put("/app/services/live", "service", ttl=600)
    assert "--from-backup" in undo(member, "/app", "--v2", "--to", "1m ago", code=128).stderr
    undo(member, "/app", "--v2", "--from-backup", backup, "--yes")
    assert [member.value(key) for key in kept] == ["old"] * len(kept)
    assert (member.value("/apple"), member.value("/app/services/live")) == ("new", "service")
    assert member.get("/app/dead").status == 404
    assert "0 restored" in undo(member, "/app/", "--v2", "--from-backup", backup).stdout
