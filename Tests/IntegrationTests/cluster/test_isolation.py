"""Floods of the ports that need no credentials, and a stalled leader, do not disturb the members of a cluster."""

import contextlib
import ctypes
import errno
import os
import pathlib
import re
import socket
import threading
import time

import pytest

import harness
import rawhttp
from corruption import fill
from recovery import assert_recovered
from v3_client import Client

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="needs etcd-swift")


class Scrapes:
    """One connection that pipelines requests for compressed metrics, and counts the responses."""

    COUNT = 3000

    def __init__(self, url):
        self.wire = rawhttp.Wire(harness.address_of(url), timeout=None)
        self.answered = 0
        self.threads = [threading.Thread(target=work, daemon=True) for work in (self.send, self.read)]
        for thread in self.threads:
            thread.start()

    def send(self):
        with contextlib.suppress(OSError):
            self.wire.send(rawhttp.encode("GET", "/metrics", [("Accept-Encoding", "gzip")]) * self.COUNT)

    def read(self):
        with contextlib.suppress(OSError, ValueError):
            while self.wire.response().status == 200:
                self.answered += 1

    def close(self):
        with self.wire, contextlib.suppress(OSError):
            self.wire.socket.shutdown(socket.SHUT_RDWR)
            for thread in self.threads:
                thread.join()


def test_pipelined_scrapes(closing):
    # Without fsyncs, puts and scrapes depend only on the processor, so a slow machine delays both alike.
    cluster = closing(harness.Cluster(flags=["--unsafe-no-fsync"]))
    urls = [f"http://127.0.0.1:{harness.free_port()}" for _ in cluster.members]
    for member, url in zip(cluster.members, urls):
        member.flags.append(f"--listen-metrics-urls={url}")
        # The scrapes and the puts must share an event loop.
        member.environment = {"GOMAXPROCS": "1"}
    client = closing(Client(cluster.start().leader().client))
    term = client.put("key").header.raft_term
    floods = [closing(Scrapes(url)) for url in urls]
    harness.eventually(lambda: all(flood.answered for flood in floods), 30, "the first responses", pause=0.005)
    for number in range(20):
        assert client.put("key").header.raft_term == term
        assert min(flood.answered for flood in floods) < Scrapes.COUNT, f"only {number} puts during the flood"


@contextlib.contextmanager
def blocked(thread):
    """Stops one thread of a member, as a debugger does, at a moment when it waits in epoll and so holds no lock."""
    seize, interrupt, detach, any_thread = 0x4206, 0x4207, 17, 0x40000000

    def trace(request):
        result = ctypes.CDLL(None, use_errno=True).ptrace(request, int(thread.name), None, None)
        if result and request == seize and ctypes.get_errno() == errno.EPERM:
            pytest.skip("needs the permission to use ptrace")
        assert result == 0, ctypes.get_errno()

    def stop():
        trace(seize)
        trace(interrupt)
        os.waitpid(int(thread.name), any_thread)
        call, argument = (thread / "syscall").read_text().split()[:2]
        with contextlib.suppress(OSError):
            if call != "-1" and "eventpoll" in os.readlink(thread / "fd" / str(int(argument, 16))):
                return True
        return trace(detach)
    harness.eventually(stop, 30, "an idle event loop")
    try:
        yield
    finally:
        trace(detach)


def test_blocked_event_loops(closing):
    cluster = closing(harness.Cluster()).start()
    client = closing(Client(cluster.leader().client))
    term = client.put("key").header.raft_term
    harness.eventually(lambda: all(each.log().count("stream-writer-type") >= 4 for each in cluster.members),
                       30, "all streams")
    with contextlib.ExitStack() as stack:
        for member in cluster.members:
            groups = set()
            for thread in pathlib.Path(f"/proc/{member.pid}/task").iterdir():
                # The groups of the clients and of the peer port. Threads of pools may end meanwhile.
                with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                    if (group := (thread / "comm").read_text()[:10]) in ("NIO-ELT-1-", "NIO-ELT-2-"):
                        stack.enter_context(blocked(thread))
                        groups.add(group)
            assert len(groups) == 2
        with pytest.raises(TimeoutError):
            rawhttp.request(harness.address_of(cluster.members[0].client), "GET", "/version", timeout=5)
    assert client.put("key").header.raft_term == term


def connections_to(url):
    """Returns the source addresses of the connections to a port, including those that were not accepted yet."""
    rows = [line.split() for line in pathlib.Path("/proc/net/tcp").read_text().splitlines()[1:]]
    return {row[1] for row in rows if row[2] == f"0100007F:{harness.address_of(url)[1]:04X}"}


def test_keep_alives_for_a_stalled_leader(closing):
    # Of two members, the follower cannot win an election, even if a slow machine prolongs the pause.
    cluster = closing(harness.Cluster(2, flags=["--election-timeout=4000"])).start()
    leader, (follower,) = cluster.leader(), cluster.followers()
    clients = [closing(Client(follower.client)) for _ in range(4)]
    leases = [clients[0].grant(600).ID for _ in range(100)]
    streams = {closing(clients[n % 4].stream("LeaseKeepAlive")): leases[n::50] for n in range(50)}

    def send(stream):
        for lease in streams[stream]:
            stream.send({"ID": lease})

    def check(stream):
        responses = [stream.next(60) for _ in streams[stream]]
        assert {(each.ID, each.TTL) for each in responses} == {(lease, 600) for lease in streams[stream]}
    # Not even the first keep-alive needs a new connection, for which it would queue behind strangers.
    probed = re.compile(rb"(?m)^etcd_network_peer_round_trip_time_seconds_count\S* [1-9]")
    harness.eventually(lambda: probed.search(follower.request("GET", "/metrics").body), 30, "the first probe")
    first = closing(clients[0].stream("LeaseKeepAlive"))
    earlier = connections_to(leader.peer)
    first.send({"ID": leases[0]})
    assert first.next(60).TTL == 600 and connections_to(leader.peer) <= earlier
    # The follower learns that the leader runs etcd-swift.
    for stream in streams:
        send(stream)
        check(stream)
    earlier = connections_to(leader.peer)
    leader.pause()
    paused = time.monotonic()
    for number, stream in enumerate(streams, 1):
        send(stream)
        time.sleep(max(0, paused + 2.8 * number / len(streams) - time.monotonic()))
    opened = connections_to(leader.peer)
    leader.resume()
    for stream in streams:
        check(stream)
    count = len((opened | connections_to(leader.peer)) - earlier)
    # Two of the 16 are replaced after each timeout. Probes and Raft messages may need a few connections, too.
    assert count <= 16 + 8


def test_rejoin_beside_silent_connections(closing, start):
    # A member that is not flooded closes a silent connection, too.
    single = closing(socket.create_connection(harness.address_of(start().peer), 10 * harness.SLOWNESS))
    cluster = closing(harness.Cluster(2))
    flooded, restarted = cluster.members
    flooded.wrapper = ["prlimit", "--nofile=512"]
    cluster.start()
    keys = fill(flooded, 3)
    restarted.kill()
    address = harness.address_of(flooded.peer)
    for _ in range(800):
        closing(socket.create_connection(address, 30))
    # This request is last in the kernel's queue. The timeout of silent connections alone would admit it after a minute.
    assert rawhttp.request(address, "GET", "/version", timeout=10 * harness.SLOWNESS).status == 200
    restarted.start()
    assert_recovered(cluster.members, keys)
    assert single.recv(1) == b""
