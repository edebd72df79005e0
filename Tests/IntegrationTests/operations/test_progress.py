"""A long operation shows a progress line on a terminal after a second, and erases it at the end. To make operations
slow, strace delays the system calls on files, and members are paused."""

import contextlib
import os
import pty
import random
import re
import select
import shutil
import signal
import subprocess
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import pytest

import harness
from backup_tools import BUCKET
from fault_tools import strace
from harness import eventually
from v3_client import Client

US = harness.OURS
pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd's tools show no progress")

# Returns to the start of the line and clears it.
CLEAR = "\r\x1b[K"
AMOUNT = r"\d+ % of [\d.]+ [kM]B, [\d.]+ [kM]?B/s(, \S+ left)?$"
TIME = r"\d+s$"


class Terminal:
    """A command on a terminal."""

    def __init__(self, *words, before=(), **variables):
        self.shown = b""
        self.is_traced = "strace" in before
        self.screen, inside = pty.openpty()
        self.process = subprocess.Popen(
            [*before, US, *map(str, words)], stdin=subprocess.DEVNULL, stdout=inside, stderr=inside,
            env=dict(os.environ, TERM="xterm", **variables))
        os.close(inside)

    def read(self, seconds):
        """Waits for output. Returns false at its end."""
        if select.select([self.screen], [], [], seconds)[0]:
            try:
                self.shown += os.read(self.screen, 1 << 16)
            except OSError:
                return False
        return True

    def lines(self):
        """Returns all texts that the progress line has shown."""
        text = re.sub(r"\x1b\[\?7[lh]", "", self.shown.decode())
        return [part.split("\r\n")[0] for part in text.split(CLEAR)[1:]]

    def sees(self, pattern):
        return any(re.search(pattern, line) for line in self.lines())

    def wait_for(self, pattern):
        def look():
            assert self.read(0.1) or self.sees(pattern), f"{pattern} was not in {self.shown}"
            return self.sees(pattern)
        eventually(look, harness.READY_SECONDS, pattern)
        return self

    def finish(self, code=0):
        """Lets the command finish without the delays of strace, and returns what remains on the terminal."""
        with open(f"/proc/{self.process.pid}/status") as status:
            tracer = int(re.search(r"TracerPid:\s*(\d+)", status.read())[1])
        if tracer and self.is_traced:
            with contextlib.suppress(ProcessLookupError):
                os.kill(tracer, signal.SIGKILL)
        eventually(lambda: not self.read(0.1), harness.READY_SECONDS, f"the end of {self.shown}", 0)
        os.close(self.screen)
        assert self.process.wait() == code, self.shown
        text = re.sub(r"\x1b\[\?7[lh]", "", self.shown.decode())
        return "\n".join(line.rpartition(CLEAR)[2] for line in text.split("\n"))


def slowly(milliseconds, calls="pread64,pwrite64"):
    """Returns a command prefix that delays each access to a file."""
    return strace("-e", f"trace={calls}", "-e", f"inject={calls}:delay_enter={milliseconds * 1000}")


@contextlib.contextmanager
def stopped(member):
    member.pause()
    try:
        yield
    finally:
        member.resume()


@pytest.fixture(scope="module")
def member(tmp_path_factory):
    """A member with 64 MB of keys, all of which it writes to its database."""
    store = tmp_path_factory.mktemp("store")
    made = harness.single(flags=["--backup-url", store.as_uri(), "--backup-interval", "87600h"])
    made.backup_name = harness.eventually(lambda: next(store.glob("*.db"), None), 30, "a backup").name
    with Client(made.client) as client:
        for number in range(64):
            client.put(f"key{number:02}", random.randbytes(500_000).hex())
    yield made
    made.close()


@pytest.fixture(scope="module")
def files(member, tmp_path_factory):
    """The member's data directory as after a crash, and a backup."""
    place = tmp_path_factory.mktemp("files")
    saved = harness.run([US, "snapshot", "save", f"{place}/backup.db", "--endpoints", member.client])
    assert saved.returncode == 0, saved
    with stopped(member):
        shutil.copytree(member.data_dir, place / "data")
    return place


def test_files(files, member):
    data, backup = files / "data", files / "backup.db"
    database = data / "member/snap/db"
    shutil.copy(backup, files / member.backup_name)
    shutil.copytree(database.parent, files / "fragmented/member/snap")
    commands = [
        (f"checking .*: {AMOUNT}", 30, "check", "--data-dir", data),
        (f"checking .*: {AMOUNT}", 30, "snapshot", "status", database),
        (f"restoring .*: {AMOUNT}", 30, "snapshot", "restore", backup, "--data-dir", files / "restored"),
        (f"restoring .*: {AMOUNT}", 300, "snapshot", "restore", f"file://{backup}", "--data-dir", files / "fetched",
         "--name", member.name),
        (f"checking etcd-.*: {AMOUNT}", 500, "snapshot", "list", f"file://{files}", "--check"),
        ("copying .*: ", 30, "ctl", "backup", "--data-dir", data, "--backup-dir", files / "copy", "--with-v3"),
        (f"defragmenting .*: ({AMOUNT}|{TIME})", 60, "defrag", "--data-dir", files / "fragmented"),
    ]

    def run(pattern, milliseconds, *words):
        api = {"ETCDCTL_API": "2"} if words[0] == "ctl" else {}
        return Terminal(*words, before=slowly(milliseconds), **api).wait_for(pattern).finish()
    # `hashkv` reads mapped memory, and releases it from time to time.
    hashing = Terminal("hashkv", database, before=slowly(700, "madvise"))
    with ThreadPoolExecutor(len(commands)) as pool:
        results = pool.map(lambda command: run(*command), commands)
        assert "B/s" not in hashing.wait_for(f"(reading|hashing) .*: ({AMOUNT}|{TIME})").finish()
    shown = list(results)
    assert shown[0].endswith(f"{data} has no problems\r\n")
    assert not any("B/s" in text for text in shown), "no line of progress is left"
    # These commands change the data directory.
    for pattern, milliseconds, *words in [
            (f"reading .*: {AMOUNT}", 50, "migrate", "--data-dir", data, "--target-version", "3.6"),
            (f"(reading|checking) .*: {AMOUNT}", 30, "recover", "--data-dir", data)]:
        assert "B/s" not in run(pattern, milliseconds, *words)


@pytest.mark.long
def test_s3(member, files, s3):
    address, environment = s3
    urllib.request.urlopen(urllib.request.Request(f"{address}/{BUCKET}", method="PUT"))
    urllib.request.urlopen(urllib.request.Request(
        f"{address}/{BUCKET}/copy.db", (files / "backup.db").read_bytes(),
        {"Content-Type": "application/octet-stream"}, method="PUT"))
    restore = Terminal(
        "snapshot", "restore", f"s3://{BUCKET}/copy.db", "--data-dir", files / "from-s3", "--name", member.name,
        before=slowly(400), **environment)
    assert "B/s" not in restore.wait_for(f"restoring copy.db: {AMOUNT}").finish()


def test_requests(member):
    """Each command shows what it waits for while the member is stopped. Scripts get no progress line."""
    at = ["ctl", "--endpoints", member.client, "--command-timeout", "60s"]
    address = re.escape(member.client)
    commands = [
        (f"waiting for {address}: {TIME}", *at, "get", "key01", "--keys-only"),
        (f"waiting for {address}: {TIME}", *at, "endpoint", "status"),
        (f"waiting for {address}: {TIME}", *at, "endpoint", "hashkv"),
        (f"checking 1 endpoints: {TIME}", *at, "endpoint", "health"),
        (f"defragmenting {address}: {TIME}", *at, "defrag"),
        (f"receiving: {TIME}", *at, "get", "--stream", "--prefix", "key0", "--keys-only"),
        (f"checking {address}: {TIME}", "healthcheck", "--endpoints", member.client, "--timeout", "60s"),
    ]
    with stopped(member):
        # When a later command on a terminal shows its progress, this command would have shown it as well.
        piped = subprocess.Popen(
            [US, *at, "get", "key01", "--keys-only"], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        terminals = [(Terminal(*words), pattern) for pattern, *words in commands]
        # `diagnose` times out, because the member does not respond.
        Terminal("diagnose", "--dial-timeout", "4s", "--endpoints", member.client).wait_for(
            f"examining the cluster: {TIME}").finish(1)
        for terminal, pattern in terminals:
            terminal.wait_for(pattern)
    for terminal, _ in terminals:
        assert not re.search(r": \d+s", terminal.finish())
    assert piped.communicate() == ("key01\n\n", "")


def test_transfers(member, tmp_path):
    at = ["ctl", "--endpoints", member.client]
    saved = Terminal(*at, "snapshot", "save", tmp_path / "saved.db", before=slowly(3))
    saved = saved.wait_for(f"saving the snapshot: {AMOUNT}").finish()
    assert saved.endswith("saved.db\r\nServer version 3.7.0\r\n") and "B/s" not in saved
    # The test kills these two commands instead of waiting for them.
    load = Terminal(*at, "check", "perf").wait_for(r"testing: \d+ % of 9000 writes, \d+/s, \S+ left$")
    with stopped(member):
        mirror = Terminal(*at, "make-mirror", "--dest-prefix", "copy/", member.client).wait_for(f"copying: {TIME}")
    for terminal in (load, mirror):
        terminal.process.kill()
        terminal.finish(-signal.SIGKILL)


@pytest.mark.long
def test_export_and_import(member, tmp_path):
    at = ["ctl", "--endpoints", member.client, "--command-timeout", "60s"]
    directory = tmp_path / "keys"
    with Client(member.client) as client:
        for number in range(30):
            client.put(f"/files/{number}", "value")
    files = r"\d+ % of 30 files"
    for pattern, *words in [(f"writing files: {files}", "export", "--prefix", "/files/", "--dir", directory),
                            (f"reading {directory}: {files}", "diff", directory, "--prefix", "/files/")]:
        assert "%" not in Terminal(*at, *words, before=slowly(100, "openat")).wait_for(pattern).finish()
    with stopped(member):
        terminals = [Terminal(*at, *words).wait_for(TIME) for words in (
            ["history", "--prefix", "/files/"], ["import", directory, "--prefix", "/copy/", "--dry-run"],
            ["export", "--prefix", "/files/", "--dir", directory])]
    for terminal in terminals:
        assert not re.search(r": \d+s", terminal.finish())


def test_lock(member):
    """The progress line names the key of the lock's holder."""
    at = ["ctl", "--endpoints", member.client]
    owner = Terminal(*at, "lock", "report")
    eventually(lambda: owner.read(0.1) and b"report/" in owner.shown, 20, "a lock")
    key = owner.shown.decode().split()[0]
    second = Terminal(*at, "lock", "report", "echo", "mine").wait_for(f"waiting for the owner of {key}: {TIME}")
    owner.process.send_signal(signal.SIGINT)
    owner.finish()
    assert second.finish() == "mine\r\n"


def test_join(start, closing):
    first = start()
    second = closing(harness.Member("second"))
    flags = second.standard_flags()
    joining = Terminal(*flags[:flags.index("--initial-cluster")], "--join", first.client)
    eventually(lambda: joining.read(0.1) and b'"catching up with the cluster"' in joining.shown, 40, "a report")
    joining.process.terminate()
    joining.finish()


def test_member_without_quorum(closing):
    """The log says what the startup waits for."""
    member = closing(harness.Member("infra0"))
    missing = f"http://127.0.0.1:{harness.free_port()}"
    member.initial_cluster += f",infra1={missing}"
    member.start()
    eventually(lambda: "waiting for a quorum of the members" in member.log(), 40, "a report")
    assert f'"not-connected":["{missing}"]' in member.log()
