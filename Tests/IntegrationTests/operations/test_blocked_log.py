"""A member or a proxy serves and shuts down normally although nobody reads its log."""

import contextlib
import fcntl
import os
import re
import socket

import pytest

import harness
from harness import Member, eventually

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="about our log")


class FullPipe:
    """A named pipe whose buffer is full."""

    def __init__(self, directory):
        self.path = str(directory / "pipe")
        os.mkfifo(self.path)
        self.descriptor = os.open(self.path, os.O_RDWR | os.O_NONBLOCK)
        fcntl.fcntl(self.descriptor, fcntl.F_SETPIPE_SZ, 4096)
        with contextlib.suppress(BlockingIOError):
            while True:
                os.write(self.descriptor, b"\n" * 4096)
        self.text = b""

    def wrapper(self):
        """Returns a command prefix that redirects the standard output and error of a program to the pipe."""
        return ["sh", "-c", 'exec "$@" >"$0" 2>&1', self.path]

    def read(self):
        with contextlib.suppress(BlockingIOError):
            while True:
                self.text += os.read(self.descriptor, 1 << 16)
        return self.text

    def close(self):
        os.close(self.descriptor)


@pytest.fixture
def pipe(closing, tmp_path):
    return closing(FullPipe(tmp_path))


@pytest.mark.parametrize("flags", [
    [], ["--log-outputs=stdout"], ["--log-outputs={pipe}"], ["--audit-log={pipe}"],
    ["--log-outputs={pipe}", "--enable-log-rotation"]], ids=" ".join)
def test_member_serves_and_stops(closing, pipe, flags):
    member = closing(Member("m", flags=[flag.format(pipe=pipe.path) for flag in flags]))
    member.wrapper = pipe.wrapper()
    member.start().wait_ready()
    assert member.put("/k", "v").status == 201
    assert member.request("GET", "/livez").status == 200
    assert member.terminate() == 0


def test_named_pipe_that_was_never_opened(start, tmp_path):
    os.mkfifo(tmp_path / "pipe")
    assert start(flags=[f"--log-outputs={tmp_path}/pipe"]).terminate() == 0


def test_dropped_lines_are_counted_and_reported(closing, pipe):
    member = closing(Member("m", flags=["--cors=http://" + "a" * 50_000]))
    member.wrapper = pipe.wrapper()
    member.start().wait_ready()

    def dropped():
        page = member.request("GET", "/metrics").body
        return int(re.search(rb"\netcd_swift_log_lines_dropped_total (\d+)", page)[1])
    # Each rejection is logged with the list of --cors.
    for _ in range(30):
        assert member.request("GET", "/version", headers=[("Origin", "http://b")]).status == 403
    assert dropped() > 0
    report = eventually(lambda: re.search(rb'"dropped log lines[^\n]*"count":(\d+)', pipe.read()),
                        30, "the report", pause=0.001)
    assert int(report[1]) == dropped()
    assert b"starting an etcd server" in pipe.text


@pytest.mark.parametrize("kind", ["v2", "grpc", "gateway"])
def test_proxy_serves_and_stops(start, closing, pipe, kind):
    member, proxy = start(), closing(Member(kind))
    proxy.wrapper = pipe.wrapper()
    flags = ["start", "--listen-addr=%s:%d" % proxy.address, f"--endpoints={member.client}"]
    proxy.start(command={
        "v2": ["--proxy=on", "--data-dir", proxy.data_dir, "--listen-client-urls", proxy.client,
               f"--initial-cluster=a={member.peer}"],
        "grpc": ["grpc-proxy", *flags], "gateway": ["gateway", *flags]}[kind])
    eventually(lambda: proxy.request("GET", "/health", timeout=5).status == 200, 40, "the proxy")
    assert proxy.terminate() == 0


@pytest.mark.parametrize("words, code", [
    (["--listen-client-urls=http://{taken}", "--advertise-client-urls=http://{taken}"], 1),
    (["--no-such-flag"], 2), (["grpc-proxy", "start", "--listen-addr={taken}"], 1)])
def test_failed_startup_exits(closing, pipe, words, code):
    taken = closing(socket.create_server(("127.0.0.1", harness.free_port())))
    member = closing(Member("m"))
    member.wrapper = pipe.wrapper()
    words = [word.format(taken="%s:%d" % taken.getsockname()) for word in words]
    member.start(command=words if words[0] == "grpc-proxy" else member.standard_flags() + words)
    assert member.wait_exit() == code
