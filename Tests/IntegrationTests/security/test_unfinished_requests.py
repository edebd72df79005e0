"""Requests that a client never finishes hold limited resources, and do not affect other clients.
UnfinishedRequestsTests tests the timeouts in virtual time."""

import concurrent.futures
import contextlib
import socket
import struct

import pytest

import harness
import little_memory
import rawhttp
import v3_wire
from auth_tools import CHEAP, enable_v3
from v3_client import Client
from v3_proxy import Proxy

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd has no such limits")
MIB = 1 << 20
FORM = ("Content-Type", "application/x-www-form-urlencoded")
BUDGET_MIB = 32


@pytest.fixture(scope="module")
def member():
    metrics = ("127.0.0.1", harness.free_port())
    with contextlib.closing(harness.single(flags=["--listen-metrics-urls", "http://%s:%d" % metrics])) as made:
        made.metrics = metrics
        yield made


def post(target, length):
    return rawhttp.encode("POST", target, [FORM, ("Content-Length", str(length))])


def test_unneeded_bodies_are_not_read(member):
    places = [(member.metrics, path) for path in ("/metrics", "/health", "/v2/keys/a", "/v2/auth/a")]
    places += [(member.address, path) for path in ("/metrics", "/version", "/nothing", "/console/")]
    for address, path in places:
        with rawhttp.Wire(address) as wire:
            wire.send(post(path, 10 * MIB - 1))
            assert wire.head().header("Connection") == "close", path


SOCKET = rawhttp.encode("GET", "/v3/watch", [
    ("Connection", "Upgrade"), ("Upgrade", "websocket"), ("Sec-WebSocket-Version", "13"),
    ("Sec-WebSocket-Key", "a")])
# The beginning of each request, and how many MiB follow it.
BEGINNINGS = {
    "form": (post("/v2/keys/a", 5 * MIB), 4),
    "form of unknown length": (rawhttp.encode(
        "POST", "/v2/keys/a", [FORM, ("Transfer-Encoding", "chunked")]) + b"500000\r\n", 4),
    "gateway": (post("/v3/kv/put", 5 * MIB), 4),
    "WebSocket": (SOCKET + b"\x81\xff" + struct.pack(">Q", 5 * MIB) + bytes(4), 4),
    "head": (b"GET / HTTP/1.1\r\nX: ", 0.9),
}


@pytest.fixture
def start_small(closing):
    return lambda: little_memory.limited(closing(harness.Member("small")), 4 * BUDGET_MIB).start().wait_ready()


def stall(member, closing, kind):
    beginning, size = BEGINNINGS[kind]
    slow = closing(rawhttp.Wire(member.address, 60))
    slow.send(post("/v2/keys/slow", 100_006) + b"value=")
    wires = [closing(rawhttp.Wire(member.address, 60)) for _ in range(int(BUDGET_MIB / size))]
    with concurrent.futures.ThreadPoolExecutor(len(wires)) as threads:
        for wire in wires:
            threads.submit(wire.send, beginning + b"x" * int(size * MIB))
    # The bodies may still be in the sockets.
    harness.eventually(lambda: little_memory.metric(member) >= BUDGET_MIB * MIB
                       or little_memory.metric(member, "evictions_total"), 30, "a full budget")
    slow.send(b"x" * 100_000)
    assert slow.response().status == 201
    slow.send(post("/v2/keys/slow", 6 + MIB) + b"value=" + b"x" * MIB)
    assert slow.response().status == 201
    assert little_memory.metric(member) < 2 * BUDGET_MIB * MIB
    harness.eventually(lambda: "evicted client connections" in member.log(), 20, "a warning")


def test_stalled_requests_are_dropped(start_small, closing):
    with concurrent.futures.ThreadPoolExecutor(len(BEGINNINGS)) as threads:
        for each in [threads.submit(stall, start_small(), closing, kind) for kind in BEGINNINGS]:
            each.result()


def test_stalled_calls_give_way(start_small):
    member = start_small()
    with v3_wire.Connection(member.address) as wire, Client(member.client) as client:
        for number in range(1, 2 * BUDGET_MIB, 2):
            wire.headers(number, v3_wire.grpc_headers("/etcdserverpb.KV/Put"))
            wire.data(number, v3_wire.message(bytes(MIB))[:60_000], end=False)
        assert wire.alive()
        assert client.call("Put", key="large", value=bytes(MIB), timeout=60).ok
        assert not wire.alive()


@pytest.mark.parametrize("path", ["/etcdserverpb.Watch/Watch", "/etcdserverpb.Lease/LeaseKeepAlive",
                                  "/grpc.health.v1.Health/Watch"])
def test_streams_without_credentials(start, closing, path):
    """Each connection gets four such streams, and more from a pool of 1024. Authenticated users have no such limit."""
    member = start(flags=CHEAP)
    with Client(member.client) as client:
        enable_v3(client)
        token = client.call("Authenticate", name="u", password="p").token

    def admitted(count, token=None):
        wire = closing(v3_wire.Connection(member.address))
        for number in range(1, 2 * count, 2):
            wire.headers(number, v3_wire.grpc_headers(path, token=token))
            if "health" in path:
                wire.data(number, v3_wire.message(b""))
        # The response to this call follows the rejections.
        last = 2 * count + 1
        wire.headers(last, v3_wire.grpc_headers("/grpc.health.v1.Health/Check"))
        wire.data(last, v3_wire.message(b""))
        assert wire.finish(last).field("grpc-status") == "0" and wire.alive()
        codes = [wire.streams[number].field("grpc-status") for number in range(1, last, 2)]
        # A client authenticates again only after UNAUTHENTICATED.
        assert set(codes) <= {None, "16" if token else "14"}
        return wire, codes.count(None)
    first, count = admitted(1100)
    assert count == 1028
    assert admitted(20)[1] == admitted(20, "invented.1")[1] == 4
    assert admitted(1100, token)[1] == 1100
    first.socket.close()
    harness.eventually(lambda: admitted(20)[1] == 20, 20, "room after the end of the first client")


@pytest.mark.parametrize("service, status", [(b"", b"\x08\x01"), (b"\x0a\x01x", b"\x08\x03")])
def test_streams_without_credentials_through_the_proxy(start, closing, service, status):
    """These streams share the proxy's connections to the member, and must not use up the member's limit for them."""
    member = start(flags=CHEAP)
    with Client(member.client) as client:
        enable_v3(client)
    proxy = closing(Proxy(harness.OURS, [member.client])).start()
    numbers = range(1, 280, 2)
    wires = [closing(v3_wire.Connection(proxy.address)) for _ in range(8)]
    for wire in wires:
        for number in numbers:
            wire.headers(number, v3_wire.grpc_headers("/grpc.health.v1.Health/Watch", token=f"x.{number}"))
            wire.data(number, v3_wire.message(service))
    for wire in wires:
        harness.eventually(lambda: wire.alive() and all(
            number in wire.streams and wire.streams[number].messages() == [status]
            for number in numbers), 10, "a status for each stream")
    for page in ("/health", "/proxy/health"):
        harness.eventually(lambda: proxy.request("GET", page).status == 200, 10, page)
    member.terminate()
    if not service:
        assert {wires[0].finish(number).field("grpc-status") for number in numbers} == {"14"}


def test_streams_on_a_unix_socket(closing, tmp_path):
    """The clients of a Unix socket cannot be told apart by their addresses."""
    path = str(tmp_path / "s")
    member = closing(harness.Member("unix", flags=CHEAP))
    member.start(extra=[f"--listen-client-urls={member.client},unix://{path}"]).wait_ready()
    with Client(member.client) as client:
        enable_v3(client)
    counts = []
    for _ in range(10):
        wire = closing(v3_wire.Connection(member.address, preface=None))
        wire.socket.close()
        wire.socket = socket.socket(socket.AF_UNIX)
        wire.socket.connect(path)
        wire.send(v3_wire.PREFACE + v3_wire.settings())
        for number in range(1, 260, 2):
            wire.headers(number, v3_wire.grpc_headers("/etcdserverpb.Watch/Watch"))
        wire.headers(261, v3_wire.grpc_headers("/grpc.health.v1.Health/Check"))
        wire.data(261, v3_wire.message(b""))
        assert wire.finish(261).field("grpc-status") == "0" and wire.alive()
        counts.append(sum(wire.streams[n].field("grpc-status") is None for n in range(1, 260, 2)))
    assert counts == [130] * 8 + [20, 4]


def test_responses_that_are_never_received(member):
    """With a window of zero, each page of metrics would stay in memory."""
    with v3_wire.Connection(member.metrics, preface=v3_wire.PREFACE + v3_wire.settings(window=0)) as wire:
        page = len(rawhttp.request(member.metrics, "GET", "/metrics").body)
        for number in range(1, 2 * (40 * MIB // page), 2):
            wire.headers(number, [(":method", "GET"), (":scheme", "http"), (":path", "/metrics")], end=True)
        wire.finish(1, 60)
        assert wire.closed


def test_large_requests_at_once(member, closing):
    """Clients send 40 MiB in interleaved parts."""
    body = b"value=" + b"x" * MIB
    wires = [closing(rawhttp.Wire(member.address, 60)) for _ in range(40)]
    for wire in wires:
        wire.send(post("/v2/keys/large?prevIndex=x", len(body)))
    for start in range(0, len(body), 16384):
        for wire in wires:
            wire.send(body[start:start + 16384])
    assert {wire.response().json()["errorCode"] for wire in wires} == {203}
