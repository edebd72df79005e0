"""Clients that are slower than the member get everything, and the member holds no copy of it for each of them.
`scripts/bench.sh overload` has the same loads at their real sizes."""

import base64
import concurrent.futures
import contextlib
import json
import time

import grpc
import pytest

import harness
import little_memory
import rawhttp
import v3_messages
from v3_client import Client, done
from v3_proxy import Proxy
from v3_wire import PREFACE, WIDE_WINDOW, Connection, grpc_headers, message, settings, window
from websocket import WebSocket

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="keeps each response in memory")
MIB = 1 << 20
KEYS, VALUE = 500, b"v" * 8000
ALL = {"key": "k/", "range_end": "k0"}
ALL_AS_JSON = {name: base64.b64encode(text.encode()).decode() for name, text in ALL.items()}
# Each client gets 4 MB.
CLIENTS = 24


def fill(client, value=VALUE):
    for first in range(0, KEYS, 100):
        client.txn(success=[{"request_put": {"key": f"k/{number:03}", "value": value}}
                            for number in range(first, first + 100)])


def compact(client):
    done(client.call("Compact", revision=client.put("other").header.revision, physical=True))


@pytest.fixture
def member(start):
    return start()


@pytest.fixture
def client(member, closing):
    made = closing(Client(member.client))
    fill(made)
    return made


@contextlib.contextmanager
def without_copies(member):
    """Checks that the member's memory grows by less than a third of what the clients get."""
    before = member.memory_kib("RssAnon")
    yield
    assert (member.memory_kib("RssAnon") - before) << 10 < CLIENTS * KEYS * len(VALUE) // 3


class PausedCall(Connection):
    """A call on a connection of its own, which receives only the first 1 000 bytes until `resume`."""

    def __init__(self, server, method, request):
        super().__init__(server.address, 60, PREFACE + settings(window=1000))
        self.type = type(v3_messages.build(f"{method}Response", {}))
        self.headers(1, grpc_headers(f"/etcdserverpb.{'Watch' if method == 'Watch' else 'KV'}/{method}"))
        self.data(1, message(v3_messages.build(f"{method}Request", request).SerializeToString()))
        self.streams[1].data = bytearray()

    def wait(self, count=1000):
        while len(self.streams[1].data) < count:
            if not self.read(60):
                raise ConnectionError if self.closed else TimeoutError
        return self

    def resume(self):
        self.send(window(1, WIDE_WINDOW - 1000))
        return self

    def response(self):
        data = self.wait(5).streams[1].data
        end = 5 + int.from_bytes(data[1:5], "big")
        found = self.type.FromString(bytes(self.wait(end).streams[1].data[5:end]))
        del data[:end]
        return found

    def events(self, count):
        found = []
        while len(found) < count:
            found += self.response().events
        return found


def watch(server, **fields):
    return PausedCall(server, "Watch", {"create_request": ALL | fields}).wait(1)


@pytest.mark.parametrize("method, fields, seconds", [
    # Members used to copy the rest of a list after ten seconds.
    ("Range", ALL, 11),
    ("Txn", {"success": [{"request_range": ALL}]}, 0),
    ("Txn", {"success": [{"request_range": ALL}, {"request_put": {"key": "other"}}]}, 0),
], ids=["list", "reading transaction", "writing transaction"])
def test_lists_stay_in_the_database(member, client, closing, method, fields, seconds):
    expected = done(client.call("Range", **ALL)).kvs
    with without_copies(member):
        calls = [closing(PausedCall(member, method, fields)).wait() for _ in range(CLIENTS)]
        time.sleep(seconds)
    client.delete(**ALL)
    compact(client)
    fill(client, b"w" * len(VALUE))
    for call in calls:
        found = call.resume().response()
        assert (found if method == "Range" else found.responses[0].response_range).kvs == expected
        assert call.finish(1).field("grpc-status") == "0"


@pytest.mark.parametrize("method", ["Put", "DeleteRange"])
def test_previous_values_stay_in_the_database(member, client, closing, method):
    keys = [f"large/{number}" for number in range(8)]
    for key in keys:
        client.put(key, bytes(MIB * 5 // 4))
    compact(client)
    calls = [closing(PausedCall(member, method, {"key": key, "prev_kv": True})).wait() for key in keys]
    assert little_memory.metric(member) < 5 * MIB
    compact(client)
    fill(client)
    for call in calls:
        found = call.resume().response()
        assert (found.prev_kv if method == "Put" else found.prev_kvs[0]).value == bytes(MIB * 5 // 4)


def test_database_does_not_grow_behind_a_reader(member, client, closing):
    call = closing(PausedCall(member, "Range", ALL)).wait()
    size = client.status().dbSize
    for _ in range(8):
        fill(client, b"w" * len(VALUE))
        compact(client)
    # The file has the reader's values, the current ones, and those before the last compaction.
    assert client.status().dbSize < 4 * size
    assert [kv.value for kv in call.resume().response().kvs] == [VALUE] * KEYS


def test_events_are_shared(member, client, closing):
    with without_copies(member):
        calls = [closing(watch(member)) for _ in range(CLIENTS)]
        revisions = [client.put("k/config", bytes(100_000)).header.revision for _ in range(40)]
        for call in calls:
            call.send(window(1, 500_000))
            call.wait(500_000)
    for call in calls:
        assert [event.kv.mod_revision for event in call.resume().events(40)] == revisions


@pytest.mark.parametrize("is_past, fragment", [(False, False), (True, False), (False, True)])
def test_large_revision_stays_in_the_database(member, client, closing, is_past, fragment):
    with without_copies(member):
        revision = client.delete(**ALL).header.revision if is_past else 0
        calls = [closing(watch(member, prev_kv=True, start_revision=revision, fragment=fragment))
                 for _ in range(CLIENTS)]
        client.delete(**ALL)
        for call in calls:
            call.wait()
    compact(client)
    fill(client, b"w" * len(VALUE))
    for call in calls:
        assert [event.prev_kv.value for event in call.resume().events(KEYS)] == [VALUE] * KEYS


def test_json_is_encoded_in_parts(member, client, closing):
    request = json.dumps(ALL_AS_JSON)
    with without_copies(member):
        wires = [closing(rawhttp.Wire(member.address, 60)) for _ in range(CLIENTS // 2)]
        sockets = [closing(WebSocket(member.address, "/v3/kv/range")) for _ in range(CLIENTS // 2)]
        for wire, socket in zip(wires, sockets):
            wire.send(rawhttp.encode("POST", "/v3/kv/range", body=request.encode()))
            socket.send(request)
            assert not wire.silent(30)
    for found in (wires[0].response().json(), json.loads(sockets[0].next()[1])):
        assert [base64.b64decode(kv["value"]) for kv in found["kvs"]] == [VALUE] * KEYS


def test_v2_values_count_once(member, closing):
    for number in range(8):
        assert member.request("PUT", f"/v2/keys/d/{number}", form={"value": "v" * MIB}).status == 201
    wires = [closing(rawhttp.Wire(member.address, 60)) for _ in range(4)]
    for wire in wires:
        wire.send(rawhttp.encode("GET", "/v2/keys/d"))
        assert not wire.silent(30)
    assert member.request("DELETE", "/v2/keys/d?recursive=true").status == 200
    # Each list counts the values that the store has lost, ten times a second.
    harness.eventually(lambda: little_memory.metric(member) > 8 * MIB, 20, "counted values")
    time.sleep(0.5)
    assert 8 * MIB < little_memory.metric(member) < 16 * MIB
    assert [len(node["value"]) for node in wires[0].response().json()["node"]["nodes"]] == [MIB] * 8
    for wire in wires:
        wire.close()
    harness.eventually(lambda: little_memory.metric(member) < MIB / 8, 20, "an unused budget")


def test_an_open_websocket_keeps_no_reservation(member, closing):
    socket = closing(WebSocket(member.address, "/v3/watch"))
    socket.send(json.dumps({"create_request": {"key": "QUJD" * 20_000}}))
    assert json.loads(socket.next()[1])["result"]["created"]
    assert little_memory.metric(member) < MIB


# A budget that is used up

@pytest.mark.parametrize("compression", [None, grpc.Compression.Gzip], ids=["plain", "gzip"])
def test_large_writes_take_turns(closing, compression):
    member = little_memory.limited(closing(harness.Member("small")), 64).start().wait_ready()
    with Client(member.client) as client, concurrent.futures.ThreadPoolExecutor(60) as threads:
        puts = [threads.submit(client.call, "Put", key="k", value=bytes(MIB), timeout=120, compression=compression)
                for _ in range(60)]
        assert all(put.result().ok for put in puts)
    assert little_memory.metric(member, "evictions_total") == 0
    harness.eventually(lambda: little_memory.metric(member) < MIB / 8, 20, "an unused budget")


@pytest.mark.parametrize("through_proxy", [False, True])
def test_stuck_readers_give_way(closing, through_proxy):
    server = little_memory.limited(closing(harness.Member("small")), 1024 if through_proxy else 64).start().wait_ready()
    if through_proxy:
        server = little_memory.limited(closing(Proxy(harness.OURS, [server.client])), 64).start()
    client = closing(Client(server.client))
    # A list of keys is copied. Each takes 3 MB, and the budget has 16 MiB.
    for number in range(30):
        client.put(f"k/{number:0100000}")
    request = ALL | {"keys_only": True}
    for _ in range(8):
        closing(PausedCall(server, "Range", request))
    harness.eventually(lambda: "used up the memory budget" in server.log(), 30, "a warning")
    assert little_memory.metric(server) < 24 * MIB
    client.put("small")
    assert len(done(client.call("Range", request, timeout=60)).kvs) == 30
    assert 0 < little_memory.metric(server, "evictions_total") < 8


def test_watchers_of_a_proxy_fall_behind(member, client, closing):
    proxy = little_memory.limited(closing(Proxy(harness.OURS, [member.client])), 64).start()
    expected = [(kv.key, kv.mod_revision) for kv in done(client.call("Range", **ALL, keys_only=True)).kvs]

    def begin(number, revision):
        # Watches of different ranges share nothing.
        return closing(watch(proxy, range_end=f"k{number}", start_revision=revision))

    def receive(number, call):
        found = []
        while len(found) < KEYS:
            try:
                found += [(event.kv.key, event.kv.mod_revision) for event in call.response().events]
            except ConnectionError:
                # The proxy may have evicted the paused client.
                call = begin(number, found[-1][1] + 1 if found else 1).resume()
        return found
    calls = [begin(number, 1) for number in range(10)]
    budget = little_memory.metric(proxy, "budget_bytes")
    harness.eventually(lambda: little_memory.metric(proxy) > budget, 30, "a full budget")
    with concurrent.futures.ThreadPoolExecutor(len(calls)) as threads:
        assert all(found == expected for found in threads.map(receive, range(10), [call.resume() for call in calls]))
