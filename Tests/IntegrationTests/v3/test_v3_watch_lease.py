"""The hard cases of watches and leases: restarts, leader changes, compaction, slow readers, large
responses, and ten thousand watches on one stream. The largest transactions are tested here, too.
The gRPC proxy must pass the same checks as a member."""

import contextlib
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

import harness
import v3_content
from v3_cases import op_get, op_put, op_txn
from v3_client import Client, done
from v3_messages import MESSAGE, build
from v3_proxy import Proxy
from v3_wire import PREFACE, Connection, grpc_headers, message, settings, window

WATCHES = 10_000
LIMIT_BYTES = 1_572_864 + 524_288


@pytest.fixture(scope="module", params=["member", "proxy"])
def is_proxied(request):
    return request.param == "proxy"


@pytest.fixture
def front(is_proxied, closing):
    """front(member) is the server to which the clients of that member connect."""
    return lambda member: (closing(Proxy(harness.OURS, [member.client])).start() if is_proxied
                           else member)


@pytest.fixture(scope="module")
def member(is_proxied):
    with contextlib.ExitStack() as stack:
        server = harness.single(flags=["--experimental-watch-progress-notify-interval", "300ms"])
        stack.callback(server.close)
        if is_proxied:
            server = Proxy(harness.OURS, [server.client], [f"--max-send-bytes={LIMIT_BYTES}"])
            stack.callback(server.close)
            server.start()
        yield server


@pytest.fixture
def client(member):
    with Client(member.client) as one:
        yield one


def events_of(stream, count, seconds=30):
    """Returns `count` events from a stream, in the order of their arrival."""
    found = []
    while len(found) < count:
        message = stream.next(seconds)
        assert hasattr(message, "events"), message
        found += message.events
    return found


def test_events_are_complete_and_ordered(client):
    """A watch from a past revision gets every event exactly once while writes continue."""
    first = client.put("order/0", "0").header.revision
    v3_content.bulk(client, 2000, "order/", 50)
    with client.watch("order/", range_end="order0", start_revision=first) as watch:
        v3_content.bulk(client, 2000, "order/", 50)
        found = events_of(watch, 4001)
    revisions = [event.kv.mod_revision for event in found]
    assert revisions == list(range(first, first + 4001))


@pytest.mark.smoke
def test_transaction_is_not_split(client):
    with client.watch("atom/", range_end="atom0") as watch:
        client.txn(success=[op_put(f"atom/{n}", "x") for n in range(100)])
        assert len(watch.next().events) == 100


@pytest.mark.smoke
def test_progress_notifications(client):
    """An idle watch that asks for progress notifications gets the current revision periodically."""
    with client.watch("idle", progress_notify=True) as watch:
        revision = client.put("elsewhere", "1").header.revision
        while True:
            message = watch.next(10)
            assert not message.events and message.watch_id == 0
            if message.header.revision >= revision:
                break


def test_progress_means_delivered(client):
    """After a progress notification with revision R, no event up to R is missing."""
    with client.watch("progress/", range_end="progress0") as watch:
        v3_content.bulk(client, 500, "progress/", 10)
        last = client.get("progress/0").header.revision
        watch.send({"progress_request": {}})
        seen = 0
        while True:
            message = watch.next(20)
            if message.watch_id == -1 and not message.events:
                assert seen == 500 or message.header.revision < last
                if message.header.revision >= last:
                    break
                watch.send({"progress_request": {}})
            seen += len(message.events)
        assert seen == 500


def test_progress_beside_other_clients(client):
    """A progress request gets its response although other clients watch future and past revisions."""
    first = client.put("beside/0").header.revision
    v3_content.bulk(client, 1500, "beside/", 10)
    with client.watch("quiet") as watch, client.watch("later", start_revision=10**9) as future, \
            client.watch("beside/", range_end="beside0", start_revision=first) as past:
        future.send({"progress_request": {}})
        for _ in range(20):
            revision = client.put("later").header.revision
            watch.send({"progress_request": {}})
            progress = watch.next()
            assert (progress.watch_id, progress.header.revision) == (-1, revision)
        assert [event.kv.mod_revision for event in events_of(past, 1501)] == list(
            range(first, first + 1501))
        assert future.silent(0.1)


def test_progress_despite_filtered_events(client):
    with client.watch("hidden", filters=["NOPUT"], progress_notify=True) as watch:
        harness.eventually(lambda: client.put("hidden") and not watch.silent(0.01), 20, "progress",
                           pause=0)
        assert not watch.next().events


@pytest.mark.smoke
def test_ids_and_rejections(client):
    """Responses have the order of the requests. A rejection uses up no ID, and a cancel frees none."""
    requests = [
        ({"create_request": {"key": "a"}}, 0, ""),
        ({"cancel_request": {"watch_id": 0}}, 0, ""),
        ({"create_request": {"key": "a", "start_revision": -1}}, -1, "has been compacted"),
        ({"create_request": {"key": "a", "start_revision": -2**63}}, -1, "has been compacted"),
        ({"create_request": {"key": "a", "start_revision": 2**63 - 1}}, 1, ""),
        ({"create_request": {"key": "a", "watch_id": 2}}, 2, ""),
        ({"create_request": {"key": "a", "watch_id": 2}}, -1, "on the WatchStream"),
        ({"create_request": {"key": "b", "range_end": "a", "watch_id": 2}}, -1, "range is empty"),
        ({"create_request": {"key": "a", "filters": [9]}}, 3, "")]
    with client.stream("Watch", *(request for request, _, _ in requests)) as stream:
        for request, number, reason in requests:
            response = stream.next()
            assert response.watch_id == number and response.cancel_reason.endswith(reason), request
            assert response.created == ("create_request" in request)
            assert response.canceled == (number == -1 or "cancel_request" in request)
        client.put("a")
        client.delete("a")
        assert sorted((response.watch_id, response.events[0].type) for response in (
            stream.next() for _ in range(4))) == [(2, 0), (2, 1), (3, 0), (3, 1)]


def test_long_request_ends_only_its_stream(client):
    with client.watch("neighbour") as watch, client.stream(
            "Watch", {"create_request": {"key": "x" * 3_000_000}}) as long:
        assert long.end().code == "RESOURCE_EXHAUSTED"
        client.put("neighbour")
        assert watch.next().events


def test_revocation_ends_only_its_stream(start, front):
    """Two streams have one token, and only the first one loses its permission."""
    with Client(front(start()).client) as client:
        for method, fields in [
                ("UserAdd", {"name": "root", "password": "r"}),
                ("UserGrantRole", {"user": "root", "role": "root"}),
                ("UserAdd", {"name": "u", "password": "u"}), ("RoleAdd", {"name": "r"}),
                *(("RoleGrantPermission", {"name": "r", "perm": {"key": key}}) for key in "ab"),
                ("UserGrantRole", {"user": "u", "role": "r"}), ("AuthEnable", {})]:
            done(client.call(method, fields))
        root, user = ([("token", done(client.call("Authenticate", name=name,
                                                  password=name[0])).token)]
                      for name in ("root", "u"))
        lost, kept = (client.stream("Watch", {"create_request": {"key": key}}, metadata=user)
                      for key in "ab")
        assert not lost.next().canceled and not kept.next().canceled
        done(client.call("RoleRevokePermission", role="r", key="a", metadata=root))
        for key in "ab":
            client.put(key, metadata=root)
        ended = lost.next()
        assert (ended.code, ended.message) == ("UNAVAILABLE", "etcdserver: permission denied")
        assert kept.next().events[0].kv.key == b"b"


def test_fragments(client):
    """Events that exceed the size of a message arrive in fragments only if the watch asks for fragments."""
    # The history has three revisions of 1 MB, which are sent at once.
    first = client.put("frag/0", "x" * 1_000_000).header.revision
    client.put("frag/1", "y" * 1_000_000)
    client.put("frag/2", "z" * 1_000_000)
    with client.watch("frag/", range_end="frag0", start_revision=first, fragment=True) as watch:
        parts = []
        while sum(len(part.events) for part in parts) < 3:
            parts.append(watch.next(20))
    assert all(part.ByteSize() < LIMIT_BYTES for part in parts)
    # Without fragments, a revision arrives in one response.
    with client.watch("frag/", range_end="frag0", start_revision=first) as watch:
        assert [len(event.kv.value) for event in events_of(watch, 3)] == [1_000_000] * 3


@pytest.mark.long
def test_ten_thousand_watches(client, member):
    """All watches share one stream. Each sees only its own key, and they are cancelled one by one."""
    before = member.memory_kib()
    with client.stream("Watch") as stream:
        for number in range(WATCHES):
            stream.send({"create_request": {"key": f"many/{number}", "watch_id": number + 1}})
        created = {stream.next(60).watch_id for _ in range(WATCHES)}
        assert created == set(range(1, WATCHES + 1))
        v3_content.bulk(client, WATCHES, "many/", WATCHES)
        seen = {}
        for _ in range(WATCHES):
            message = stream.next(60)
            assert len(message.events) == 1
            seen[message.watch_id] = message.events[0].kv.key
        assert seen == {n + 1: f"many/{n}".encode() for n in range(WATCHES)}
        for number in range(WATCHES):
            stream.send({"cancel_request": {"watch_id": number + 1}})
        assert all(stream.next(60).canceled for _ in range(WATCHES))
        client.put("many/1", "after")
        assert stream.silent(0.3)
    assert member.memory_kib() < before + 200 * 1024
    assert client.put("well", "1")


@pytest.mark.long_except("member")
def test_slow_reader(client, member):
    """A client whose flow-control window is full stalls no other client, and gets all events in order once it reads."""
    wanted = build("WatchRequest", {"create_request": {"key": "slow/", "range_end": "slow0"}})
    before = member.memory_kib()
    with Connection(member.address, 60, PREFACE + settings(window=65535)) as stalled:
        stalled.headers(1, grpc_headers("/etcdserverpb.Watch/Watch"))
        stalled.data(1, message(wanted.SerializeToString()), end=False)
        while not stalled.streams[1].messages():
            assert stalled.read(10)
        with client.watch("slow/", range_end="slow0") as quick:
            v3_content.bulk(client, 5000, "slow/", 10, "s" * 2000)
            assert len(events_of(quick, 5000)) == 5000
        assert member.memory_kib() < before + 200 * 1024
        client.put("slow/last")
        stalled.send(window(1, 2**30))
        stream = stalled.streams[1]
        while b"slow/last" not in stream.data[-100:]:
            assert stalled.read(30), "events are missing"
        revisions = [event.kv.mod_revision for raw in stream.messages()
                     for event in MESSAGE["WatchResponse"].FromString(raw).events]
        assert revisions == list(range(revisions[0], revisions[0] + 5001))


def test_compaction_under_a_late_watch(client):
    first = client.put("comp/a", "1").header.revision
    v3_content.bulk(client, 20, "comp/", 3)
    done(client.call("Compact", revision=first + 10, physical=True))
    with client.stream("Watch", {"create_request": {"key": "comp/", "range_end": "comp0",
                                                    "start_revision": first}}) as stream:
        assert stream.next().created
        ended = stream.next()
        assert ended.canceled and ended.compact_revision == first + 10


def nested(depth):
    return op_txn(success=[op_put("deep", "1") if depth == 0 else nested(depth - 1)])


def test_giant_and_nested_transactions(client):
    """The largest allowed transaction succeeds, and a larger one gets an error. Very deep nesting causes no crash."""
    answer = client.call("Txn", success=[op_put(f"giant/{n}", "x" * 12_000) for n in range(128)])
    assert answer.ok, answer
    assert client.prefix("giant/", count_only=True).count == 128
    too_many = client.call("Txn", success=[op_get("giant/1")] * 129)
    assert too_many.message == "etcdserver: too many operations in txn request"
    too_large = client.call("Txn", success=[op_put(f"g/{n}", "x" * 13_000) for n in range(125)])
    assert too_large.message == "etcdserver: request is too large"
    assert client.call("Txn", success=[nested(30)]).ok
    assert client.value("deep") == b"1"


def test_restart_keeps_everything(start, front):
    """Keys, history, leases and their attached keys survive kill -9. A watch resumes at its revision."""
    member = start()
    server = front(member)
    with Client(server.client) as client:
        v3_content.fill(client)
        revision = client.put("last", "1").header.revision
        before = v3_content.visible_state(client)
    member.kill()
    member.start().wait_ready()
    with Client(server.client) as client:
        assert v3_content.visible_state(client) == before
        with client.watch("last", start_revision=revision) as watch:
            assert events_of(watch, 1)[0].kv.mod_revision == revision
            client.put("last", "2")
            assert events_of(watch, 1)[0].kv.mod_revision == revision + 1


@pytest.mark.smoke
def test_lease_does_not_expire_early(client):
    began = time.monotonic()
    with client.watch("brief") as watch:
        lease = client.grant(4)
        client.put("brief", "1", lease=lease.ID)
        assert [event.type for event in events_of(watch, 2)] == [0, 1]
    assert time.monotonic() - began >= lease.TTL
    assert client.call("LeaseTimeToLive", ID=lease.ID).TTL == -1


def test_keep_alives_in_order(client):
    """Each request has its response, also for repeated and unknown leases."""
    first, second = client.grant(60).ID, client.grant(70).ID
    expected = [(first, 60), (second, 70), (first, 60), (12345, 0)] * 100
    with client.stream("LeaseKeepAlive", *({"ID": lease} for lease, _ in expected)) as stream:
        stream.half_close()
        assert [(each.ID, each.TTL) for each in (stream.next() for _ in expected)] == expected
        assert stream.next().ok


def test_keep_alive_extends_the_lease(client):
    lease = client.grant(5)
    client.put("longer", "1", lease=lease.ID)
    began = time.monotonic()
    with client.stream("LeaseKeepAlive") as stream, client.watch("longer") as watch:
        while time.monotonic() - began < 8:
            stream.send({"ID": lease.ID})
            assert stream.next().TTL == 5
            assert watch.silent(0.5), "the key expired although its lease was kept alive"
        done(client.call("LeaseRevoke", ID=lease.ID))
        assert events_of(watch, 1)[0].type == 1


@pytest.fixture
def cluster(closing):
    return closing(harness.Cluster(3)).start()


@pytest.fixture
def clients_of(closing):
    """clients_of(member) returns a client of the member, and a client of a proxy in front of it."""
    return lambda member: [closing(Client(server.client))
                           for server in (member, closing(Proxy(harness.OURS, [member.client])).start())]


def test_leader_killed(cluster, clients_of, closing):
    """A watch on a follower misses no event, and the leader change does not shorten leases."""
    leader = cluster.leader()
    follower, other = (m for m in cluster.members if m is not leader)
    near, far = clients_of(follower), closing(Client(other.client))
    began = time.monotonic()
    near[1].grant(12, 777)
    near[1].put("held", "1", lease=777)
    first = near[0].put("gap/0", "0").header.revision
    watches = [closing(client.watch("gap/", range_end="gap0")) for client in near]
    held = [closing(client.watch("held")) for client in near]
    leader.kill()
    harness.eventually(lambda: far.call("Put", key="gap/1", value="1", timeout=3).ok, 30, "a new leader")
    v3_content.bulk(far, 100, "gap/", 5)
    last = far.get("gap/1").header.revision
    for client, watch in zip(near, watches):
        found = []
        while not found or found[-1] < last:
            found += [event.kv.mod_revision for event in watch.next(20).events]
        # A write may have been retried while there was no leader, but none is lost.
        assert found == list(range(first + 1, last + 1))
        assert client.value("held") == b"1" or time.monotonic() - began >= 12
    for watch in held:
        assert events_of(watch, 1, 60)[0].type == 1
        assert time.monotonic() - began >= 12, "the lease ended early"


def test_no_leader(cluster, clients_of):
    """Without a quorum, calls that require a leader are rejected, and serializable reads still work."""
    leader = cluster.leader()
    survivor, other = (m for m in cluster.members if m is not leader)
    clients, streams, needs_leader = clients_of(survivor), [], (("hasleader", "true"),)
    clients[0].put("local", "1")
    for client in clients:
        watch = client.stream("Watch", {"create_request": {"key": "x"}}, metadata=needs_leader)
        keep_alives = client.stream("LeaseKeepAlive", {"ID": 1}, metadata=needs_leader)
        assert watch.next().created and keep_alives.next().TTL == 0
        streams += [watch, keep_alives]
    leader.kill()
    other.kill()
    for ended in (stream.end(40) for stream in streams):
        assert (ended.code, ended.message) == ("UNAVAILABLE", "etcdserver: no leader")
    for client in clients:
        assert client.value("local", serializable=True) == b"1"
        refused = client.call("Range", key="local", metadata=needs_leader)
        assert (refused.code, refused.message) == ("UNAVAILABLE", "etcdserver: no leader")
    with ThreadPoolExecutor() as pool:
        for put in pool.map(lambda client: client.call("Put", key="x", timeout=30), clients):
            assert (put.code, put.message.split(",")[0]) == ("UNAVAILABLE", "etcdserver: request timed out")
