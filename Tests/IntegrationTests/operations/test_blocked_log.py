"""A member or a proxy serves and shuts down normally although nobody reads its log. Each process waits two seconds
for its log before it exits, so the cases of a test run side by side."""

import contextlib
import fcntl
import os
import re
import signal
import socket

import pytest

import harness
from harness import Member, eventually

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="about our log")


class FullPipe:
    """A named pipe whose buffer is full."""

    def __init__(self, directory):
        self.path = os.path.join(directory, "pipe")
        os.mkfifo(self.path)
        self.descriptor = os.open(self.path, os.O_RDWR | os.O_NONBLOCK)
        fcntl.fcntl(self.descriptor, fcntl.F_SETPIPE_SZ, 4096)
        with contextlib.suppress(BlockingIOError):
            while True:
                os.write(self.descriptor, b"\n" * 4096)
        self.text = b""

    def read(self):
        with contextlib.suppress(BlockingIOError):
            while True:
                self.text += os.read(self.descriptor, 1 << 16)
        return self.text

    def close(self):
        os.close(self.descriptor)


@pytest.fixture
def blocked(closing):
    """Yields a function that returns a new member, which writes its output to its full `pipe`."""
    def make(name, *flags):
        member = closing(Member(name))
        member.pipe = closing(FullPipe(member.directory))
        member.wrapper = ["sh", "-c", 'exec "$@" >"$0" 2>&1', member.pipe.path]
        member.flags = [flag.format(pipe=member.pipe.path) for flag in flags]
        return member
    return make


def assert_stop(members):
    for member in members:
        member.signal(signal.SIGTERM)
    for member in members:
        assert member.wait_exit() == 0, (member.name, member.flags)


def test_member_serves_and_stops(blocked):
    members = [blocked("m", *flags).start() for flags in (
        [], ["--log-outputs=stdout"], ["--log-outputs={pipe}"], ["--audit-log={pipe}"],
        ["--log-outputs={pipe}", "--enable-log-rotation"])]
    for member in members:
        assert member.wait_ready().put("/k", "v").status == 201, member.flags
        assert member.request("GET", "/livez").status == 200, member.flags
    assert_stop(members)


def test_named_pipe_that_was_never_opened(start, tmp_path):
    os.mkfifo(tmp_path / "pipe")
    assert start(flags=[f"--log-outputs={tmp_path}/pipe"]).terminate() == 0


def test_dropped_lines_are_counted_and_reported(blocked):
    member = blocked("m", "--cors=http://" + "a" * 50_000).start().wait_ready()

    def dropped():
        page = member.request("GET", "/metrics").body
        return int(re.search(rb"\netcd_swift_log_lines_dropped_total (\d+)", page)[1])
    # Each rejection is logged with the list of --cors.
    for _ in range(30):
        assert member.request("GET", "/version", headers=[("Origin", "http://b")]).status == 403
    assert dropped() > 0
    report = eventually(lambda: re.search(rb'"dropped log lines[^\n]*"count":(\d+)', member.pipe.read()),
                        30, "the report", pause=0.001)
    assert int(report[1]) == dropped()
    assert b"starting an etcd server" in member.pipe.text


def test_proxy_serves_and_stops(start, blocked):
    member = start()
    v2, grpc, gateway = proxies = [blocked(kind) for kind in ("v2", "grpc-proxy", "gateway")]
    v2.start(command=["--proxy=on", "--data-dir", v2.data_dir, "--listen-client-urls", v2.client,
                      f"--initial-cluster=a={member.peer}"])
    for proxy in (grpc, gateway):
        proxy.start(command=[proxy.name, "start", "--listen-addr=%s:%d" % proxy.address, "--endpoints", member.client])
    for proxy in proxies:
        eventually(lambda: proxy.request("GET", "/health", timeout=5).status == 200, 40, proxy.name)
    assert_stop(proxies)


def test_failed_startup_exits(closing, blocked):
    taken = "%s:%d" % closing(socket.create_server(("127.0.0.1", harness.free_port()))).getsockname()
    failing = [blocked("m", f"--listen-client-urls=http://{taken}", f"--advertise-client-urls=http://{taken}").start(),
               blocked("m", "--no-such-flag").start(),
               blocked("proxy").start(command=["grpc-proxy", "start", f"--listen-addr={taken}"])]
    assert [each.wait_exit() for each in failing] == [1, 2, 1]
