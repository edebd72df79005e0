"""The audit log and the rate limits, which etcd does not have. The audit log records who sent which request, but never
a value, a password or a token. A client that exceeds a rate limit gets an error."""

import functools
import json
import os
import random
import signal
import threading

import pytest

import harness
import rawhttp
import v3_wire
from v3_cases import op_delete, op_get, op_put, op_txn, when
from v3_client import Client
from websocket import WebSocket, b64

SECRETS = ["secret-value", "secret-password"]


@pytest.fixture
def audited(tmp_path):
    path = tmp_path / "audit"
    member = harness.Member("audited", flags=["--audit-log", str(path)])
    try:
        yield member.start().wait_ready(), path
    finally:
        member.close()


def records(path):
    return [json.loads(line) for line in path.read_text().split("\n")[:-1]]


def await_record(path, **wanted):
    """Waits for the first record with these fields, and returns it. The member writes records in the background."""
    return harness.eventually(
        lambda: next((r for r in records(path)
                      if all(r.get(name) == value for name, value in wanted.items())), None),
        20, f"a record with {wanted}")


@pytest.mark.smoke
def test_requests_are_recorded_without_values(audited):
    member, path = audited
    assert os.stat(path).st_mode & 0o777 == 0o600
    with Client(member.client) as client:
        client.put("one", "secret-value")
        client.txn(success=[op_put("two", "secret-value"), op_put("three", "secret-value")])
        client.get("one", range_end="p")
        client.watch("watched/", range_end="watched0").close()
        assert client.call("AuthEnable").code != "OK"
        client.call("UserAdd", name="alice", password="secret-password")
    assert member.request("POST", "/v3/kv/put",
                          body=json.dumps({"key": "Zm91cg==", "value": "c2VjcmV0LXZhbHVl"}).encode(),
                          ).status == 200
    headers = [("Content-Type", "application/x-www-form-urlencoded")]
    assert member.request("PUT", "/v2/keys/five?ttl=100", headers=headers,
                          body=b"value=secret-value").status == 201
    assert member.request("GET", "/v2/keys/none").status == 404

    put = await_record(path, method="/etcdserverpb.KV/Put", api="grpc")
    assert put["keys"] == [{"key": "one"}] and put["verdict"] == "OK" and put["user"] == ""
    assert put["remote"].startswith("127.0.0.1:")
    assert await_record(path, method="/etcdserverpb.KV/Txn")["keys"] == [{"key": "two"}, {"key": "three"}]
    assert await_record(path, method="/etcdserverpb.KV/Range")["keys"] == [{"key": "one", "range_end": "p"}]
    await_record(path, method="/etcdserverpb.Watch/Watch",
                 keys=[{"key": "watched/", "range_end": "watched0"}], verdict="OK")
    await_record(path, method="/etcdserverpb.Auth/AuthEnable", verdict="FailedPrecondition")
    await_record(path, method="/etcdserverpb.KV/Put", api="gateway", keys=[{"key": "four"}])
    await_record(path, method="PUT /v2/keys/five", api="v2", keys=[{"key": "/five"}], verdict="201")
    await_record(path, method="GET /v2/keys/none", verdict="404")
    await_record(path, method="/etcdserverpb.Auth/UserAdd")
    for text in (path.read_text(), member.log()):
        assert not any(secret in text for secret in SECRETS)


@pytest.mark.smoke
def test_denials_name_the_user(tmp_path):
    path = tmp_path / "audit"
    member = harness.Member("denied", flags=["--audit-log", str(path), "--audit-log-events",
                                             "denied", "--bcrypt-cost", "4"])
    try:
        member.start().wait_ready()
        with Client(member.client) as client:
            for name in ("root", "bob"):
                client.call("UserAdd", name=name, password="secret-password")
            client.call("UserGrantRole", user="root", role="root")
            assert client.call("AuthEnable").ok
            token = client.call("Authenticate", name="bob", password="secret-password").token
            assert client.call("Put", {"key": "mine"}, metadata=[("token", token)]
                               ).code == "PERMISSION_DENIED"
        record = await_record(path, method="/etcdserverpb.KV/Put")
        assert record["user"] == "bob" and record["verdict"] == "PermissionDenied"
        assert record["keys"] == [{"key": "mine"}]
        assert {r["verdict"] for r in records(path)} == {"PermissionDenied"}
        assert token not in path.read_text()
    finally:
        member.close()


def test_the_file_can_be_rotated(audited):
    member, path = audited
    with Client(member.client) as client:
        client.put("before")
        await_record(path, keys=[{"key": "before"}])
        path.rename(path.with_suffix(".1"))
        member.signal(signal.SIGHUP)
        harness.eventually(path.exists, 20, "a new file")
        client.put("after")
        await_record(path, keys=[{"key": "after"}])
    assert not any(r.get("keys") == [{"key": "after"}] for r in records(path.with_suffix(".1")))


def test_an_audit_log_that_cannot_be_opened_fails_the_startup():
    member = harness.Member("nolog", flags=["--audit-log", "/nowhere/audit"])
    try:
        member.start()
        assert member.wait_exit() == 1
        assert "/nowhere/audit" in member.log()
    finally:
        member.close()


def test_too_many_requests_are_refused():
    member = harness.Member("limited", flags=["--rate-limit-per-user", "20",
                                              "--rate-limit-per-prefix", "/jobs/=3"])
    try:
        member.start()
        harness.eventually(lambda: member.request("GET", "/health").status == 200, 40, "health")
        with Client(member.client) as client:
            codes = [client.call("Put", key=f"/jobs/{n}") for n in range(100)]
            refused = [answer for answer in codes if not answer.ok]
            assert refused and {a.code for a in refused} == {"RESOURCE_EXHAUSTED"}
            assert {a.message for a in refused} == {"etcdserver: too many requests"}
            # The rejected requests have had no effect.
            harness.eventually(lambda: client.call("Range", key="/jobs/0").ok, 20, "a free place")
            wait = harness.eventually(
                lambda: (a := client.call("Range", key="/jobs/", range_end="/jobs0",
                                          count_only=True)).ok and a, 20, "a count")
            assert wait.count == 100 - len(refused)
        answers = [member.request("GET", "/v2/keys/") for _ in range(200)]
        limited = [answer for answer in answers if answer.status == 429]
        assert limited and limited[0].json() == {"message": "etcdserver: too many requests"}
        assert limited[0].header("Retry-After") == "1"
        assert member.request("GET", "/health").status == 200
    finally:
        member.close()


@pytest.mark.parametrize("limit", ["/jobs/", "/jobs/=", "/jobs/=0", "=5", "/jobs/=4294967296"])
def test_invalid_limits_are_reported(limit):
    member = harness.Member("wrong", flags=["--rate-limit-per-prefix", limit])
    try:
        member.start()
        assert member.wait_exit() == 1
        assert limit in member.log() and "is not PREFIX=RATE" in member.log()
    finally:
        member.close()


def test_requests_whose_client_disconnects_are_recorded(audited):
    member, path = audited
    with rawhttp.Wire(member.address) as wire:
        wire.send(b"GET /v2/keys/later?wait=true HTTP/1.1\r\nHost: x\r\n\r\n")
        # The watch is recorded once its response headers are sent, while it still waits.
        await_record(path, method="GET /v2/keys/later", verdict="200")
    with rawhttp.Wire(member.address) as wire:
        wire.send(b"PUT /v2/keys/left?value=1 HTTP/1.1\r\nHost: x\r\n\r\n")
    await_record(path, method="PUT /v2/keys/left")


# MARK: evasion

RECORD_BYTES_MAX = 32 * 1024
TXN = "/etcdserverpb.KV/Txn"
AUTHENTICATE = "/etcdserverpb.Auth/Authenticate"


def all_records(member, path):
    """Returns all records of the requests that have ended."""
    mark = f"/mark-{random.randbytes(4).hex()}"
    member.get(mark)
    await_record(path, keys=[{"key": mark}])
    return records(path)


@pytest.fixture
def guarded(tmp_path):
    """A member with the users root and bob that records denied requests."""
    path = tmp_path / "audit"
    member = harness.single(flags=["--audit-log", str(path), "--audit-log-events", "denied",
                                   "--bcrypt-cost", "4"])
    try:
        with Client(member.client) as client:
            for name in ("root", "bob"):
                client.call("UserAdd", name=name, password="secret-password")
            client.call("UserGrantRole", user="root", role="root")
            assert client.call("AuthEnable").ok
            yield member, client, path
    finally:
        member.close()


def test_transactions_name_the_keys_that_they_write(audited):
    member, path = audited
    with Client(member.client) as client:
        padded = client.txn(success=[op_put("written")], failure=[op_put(b"\x01" * 750_000)])
        nested = client.txn(
            compare=[when("absent", version=1)], success=[op_put("not-written")],
            failure=[op_get("read"), op_txn(success=[op_delete("deleted")],
                                            failure=[op_put("not-either")])])
        crowded = client.txn(
            success=[op_put(b"\x01" * 9_000 + b"%d" % n) for n in range(127)] + [op_put("last")])
        many = client.txn(success=[op_txn(success=[op_put(f"{a}/{b}") for b in range(60)])
                                   for a in range(60)])

    def record(response):
        return await_record(path, method=TXN, revision=str(response.header.revision), verdict="OK")
    assert record(padded)["keys"] == [{"key": "written"}]
    second = await_record(path, method=TXN, branch="failure", revision=str(nested.header.revision))
    assert second["keys"] == [{"key": "deleted"}]
    assert second["read_keys"] == [{"key": "read"}, {"key": "absent"}]
    keys = record(crowded)["keys"]
    assert keys[-1] == {"key": "last"} and len({each["key"] for each in keys}) == 128
    assert len(record(many)["keys"]) + record(many)["omitted_keys"] == 3600
    assert max(map(len, path.read_bytes().split(b"\n"))) < RECORD_BYTES_MAX


def test_keys_with_unusual_bytes_stay_distinct(audited):
    member, path = audited
    shown = {b"a\xff": "a\\xff", b"a\xfe": "a\\xfe", b"a\\xff": "a\\\\xff",
             b'"}\n{"user":"x': '"}\n{"user":"x', "键\u2028\0".encode(): "键\u2028\0"}
    with Client(member.client) as client:
        for key in shown:
            client.put(key)
    for text in shown.values():
        await_record(path, keys=[{"key": text}])
    assert member.request("PUT", "/%762/keys/%ff%0a?value=1").status == 201
    await_record(path, api="v2", keys=[{"key": "/\\xff\n"}], verdict="201")


def test_records_name_their_objects(audited):
    member, path = audited
    peer = f"http://127.0.0.1:{harness.free_port()}"
    with Client(member.client) as client:
        lease = client.call("LeaseGrant", TTL=100).ID
        with client.stream("LeaseKeepAlive", {"ID": lease}) as keep_alives:
            keep_alives.next()
            await_record(path, method="/etcdserverpb.Lease/LeaseKeepAlive", lease=f"{lease:016x}")
        client.call("LeaseRevoke", ID=lease)
        client.call("UserAdd", name="alice", password="secret-password")
        client.call("RoleAdd", name="staff")
        client.call("UserGrantRole", user="alice", role="staff")
        client.call("RoleGrantPermission", name="staff", perm={"permType": "WRITE", "key": "k"})
        learner = client.call("MemberAdd", peerURLs=[peer], isLearner=True).member.ID
        client.call("MemberRemove", ID=learner)
    queued = member.request("POST", "/v2/keys/queue", form={"value": "secret-value"}).json()
    member.request("PUT", "/v2/auth/users/carol",
                   json_body={"user": "carol", "password": "secret-password", "roles": ["root"]})
    member.request("GET", "/console/status")
    for method in ("LeaseGrant", "LeaseRevoke"):
        await_record(path, method=f"/etcdserverpb.Lease/{method}", lease=f"{lease:016x}")
    await_record(path, method="/etcdserverpb.Auth/UserAdd", target_user="alice")
    await_record(path, method="/etcdserverpb.Auth/UserGrantRole", target_user="alice", role="staff")
    await_record(path, role="staff", permission="WRITE", keys=[{"key": "k"}])
    await_record(path, method="/etcdserverpb.Cluster/MemberAdd", member=f"{learner:x}", peer_urls=peer)
    await_record(path, method="/etcdserverpb.Cluster/MemberRemove", member=f"{learner:x}")
    await_record(path, method="POST /v2/keys/queue", keys=[{"key": queued["node"]["key"]}])
    assert '"root"' in await_record(path, api="v2", target_user="carol")["change"]
    await_record(path, api="console", method="GET /console/status", verdict="200")
    found = all_records(member, path)
    assert len([r for r in found if r["method"].endswith("LeaseKeepAlive")]) == 1
    assert not any(secret in path.read_text() for secret in SECRETS)


def test_every_request_has_one_record(audited):
    """A request has a record even if it never reaches its service."""
    member, path = audited

    def post(body, target="/v3/kv/put"):
        return member.request("POST", target, body=body)

    def over_socket(text, target="/v3/kv/put"):
        socket = WebSocket(member.address, target)
        socket.send(text)
        socket.next()
        socket.close()

    def with_half_a_body(length):
        with rawhttp.Wire(member.address) as wire:
            wire.send(b"PUT /v2/keys/half HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n"
                      b"Content-Type: application/x-www-form-urlencoded\r\n\r\nvalue=" % length)

    with Client(member.client) as client:
        requests = [
            (lambda: client.call("Put", b"\x0a\x7f"), "grpc", "Internal"),
            (lambda: client.call("Put", key="k", value=b"x" * 3_000_000), "grpc",
             "ResourceExhausted"),
            (lambda: client.raw("/etcdserverpb.KV/" + "x" * 5_000, b""), "grpc", "Unimplemented"),
            (lambda: client.stream("Watch", b"\x0a\x7f").end(), "grpc", "Internal"),
            (lambda: post(b'{"key": "YQ=="}'), "gateway", "OK"),
            (lambda: post(b'{"key": 5}'), "gateway", "InvalidArgument"),
            (lambda: post(b"{"), "gateway", "400"),
            (lambda: post(b"{}", "/v3/none"), "gateway", "404"),
            (lambda: rawhttp.exchange(
                member.address,
                b"POST /v3/kv/put HTTP/1.1\r\nHost: x\r\nContent-Length: 99999999\r\n\r\n"),
             "gateway", "incomplete"),
            (lambda: over_socket(json.dumps({"key": b64("a")})), "gateway", "OK"),
            (lambda: over_socket("}"), "gateway", "400"),
            (lambda: member.put("/a", "1"), "v2", "201"),
            (lambda: member.request("GET", "/v2//keys/a"), "v2", "301"),
            (lambda: member.request("PUT", "/config/local/log", body=b"{"), "v2", "400"),
            (lambda: with_half_a_body(100), "v2", "incomplete"),
        ]
        for number, (request, api, verdict) in enumerate(requests):
            before = len(all_records(member, path))
            request()
            harness.eventually(lambda: len(records(path)) > before, 20, f"record {number}")
            added = all_records(member, path)[before:-1]
            assert [(r["api"], r["verdict"]) for r in added] == [(api, verdict)], number


def test_long_calls_are_recorded_while_they_run(audited):
    member, path = audited
    with Client(member.client) as client:
        leases = [client.call("LeaseGrant", TTL=100).ID for _ in range(2)]
        assert client.call("Campaign", name="chair", lease=leases[0]).ok
        waiting = threading.Thread(
            target=lambda: client.call("Campaign", name="chair", lease=leases[1]))
        waiting.start()
        await_record(path, verdict="Waiting", keys=[{"key": f"chair/{leases[1]:x}"}])
        with client.stream("Observe", {"name": "chair"}) as observation:
            observation.next()
            await_record(path, method="/v3electionpb.Election/Observe", keys=[{"key": "chair"}])
        client.call("LeaseRevoke", ID=leases[0])
        waiting.join()


def test_a_write_whose_client_left_has_its_result(tmp_path):
    path = tmp_path / "audit"
    with harness.Cluster(2, flags=["--audit-log", str(path), "--election-timeout", "5000"]) as two:
        leader, follower = two.leader(), two.followers()[0]
        with Client(leader.client) as client:
            client.put("connected")
            follower.pause()
            response = client.call("Txn", timeout=2, success=[op_put("written")],
                                   failure=[op_put("not-written")])
            follower.resume()
            assert response.code == "DEADLINE_EXCEEDED"
            record = await_record(path, method=TXN)
            assert (record["verdict"], record["keys"]) == ("OK", [{"key": "written"}])
            assert record["revision"] == str(client.get("written").kvs[0].mod_revision)


def test_denied_requests_are_small_and_name_the_user(guarded):
    member, client, path = guarded
    assert not client.call("Put", key=b"\x01" * 600_000).ok
    assert not client.call("Txn", success=[op_put(b"\x01" * 5_000 + b"%d" % n)
                                           for n in range(128)]).ok
    assert not client.call("Authenticate", name="bob", password="secret-value").ok
    assert not client.call("Authenticate", name="\x01" * 500_000, password="x").ok
    member.gateway("auth/authenticate", name="mallory", password="secret-value")
    assert not client.call("Lock", name="door", lease=1).ok
    client.stream("Observe", {"name": "chair"}).end()
    basic = [("Authorization", "Basic " + b64("root:secret-value"))]
    member.request("PUT", "/v2/keys/" + "%01" * 100_000, headers=basic)
    member.request("GET", "/console/status")
    await_record(path, method="/etcdserverpb.KV/Put", user="", verdict="InvalidArgument")
    await_record(path, method=AUTHENTICATE, api="grpc", user="bob")
    await_record(path, method=AUTHENTICATE, api="gateway", user="mallory")
    await_record(path, method="/v3lockpb.Lock/Lock", keys=[{"key": "door"}])
    await_record(path, method="/v3electionpb.Election/Observe")
    await_record(path, api="v2", user="root", verdict="401")
    await_record(path, api="console", verdict="401")
    lines = path.read_bytes().splitlines()
    assert len(lines) == 9 and max(map(len, lines)) < 4096
    assert not any(secret in path.read_text() for secret in SECRETS)


def test_a_rejected_call_cannot_be_hidden_by_cancelling_it(tmp_path):
    """Without a quorum, the permission gate waits for its barrier until the client has left."""
    path = tmp_path / "audit"
    flags = ["--audit-log", str(path), "--audit-log-events", "denied", "--bcrypt-cost", "4",
             "--election-timeout", "5000"]
    with harness.Cluster(2, flags=flags) as two:
        leader, follower = two.leader(), two.followers()[0]
        with Client(leader.client) as client:
            client.call("UserAdd", name="root", password="secret-password")
            client.call("UserGrantRole", user="root", role="root")
            assert client.call("AuthEnable").ok
            follower.pause()
            assert client.call("Put", key="probed", timeout=1).code == "DEADLINE_EXCEEDED"
            await_record(path, keys=[{"key": "probed"}], verdict="InvalidArgument")
            follower.resume()


def test_cross_origin_requests_are_recorded(guarded):
    member, _, path = guarded
    origin = "http://evil.example"
    assert member.request("POST", "/v3/kv/put", headers=[("Origin", origin)], body=b"{}").status == 403
    assert member.request("GET", "/v2/keys/k", headers=[("Origin", origin)]).status == 403
    with v3_wire.Connection(member.address) as wire:
        wire.headers(1, v3_wire.grpc_headers(TXN, origin=origin), end=True)
        wire.finish(1)
    for method in ("POST /v3/kv/put", "GET /v2/keys/k", f"POST {TXN}"):
        await_record(path, method=method, origin=origin, verdict="403")
    assert len(records(path)) == 3


def test_a_claimed_name_is_not_taken_for_the_user(audited):
    member, path = audited
    member.request("PUT", "/v2/keys/a?value=1", headers=[("Authorization", "Basic " + b64("al:x"))])
    assert await_record(path, method="PUT /v2/keys/a")["user"] == ""


def test_no_write_is_executed_without_a_record(tmp_path):
    """The file is a pipe that is not read until the queue is full."""
    path = tmp_path / "audit"
    os.mkfifo(path)
    descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK)
    member = harness.single(flags=["--audit-log", str(path)])
    lines = []
    reader = threading.Thread(target=lambda: lines.extend(open(descriptor, "rb")))
    try:
        with Client(member.client) as client:
            flood = [op_get(b"k" * 980 + b"%d" % n) for n in range(24)]
            for _ in range(250):
                client.call("Txn", success=flood)
            hidden = client.call("Put", key="hidden")
            assert (hidden.code, hidden.message) == (
                "UNAVAILABLE", "etcdserver: the audit log cannot be written")
            assert member.put("/hidden", "1").status == 503
            assert member.request("GET", "/health").status == 200
            os.set_blocking(descriptor, True)
            reader.start()
            harness.eventually(lambda: client.call("Put", key="later").ok, 20, "room")
            assert client.value("hidden") is None
        assert member.terminate() == 0
    finally:
        member.close()
    reader.join()
    found = [json.loads(line) for line in lines]
    assert any(r.get("keys") == [{"key": "later"}] and r["verdict"] == "OK" for r in found)
    assert sum(r.get("lost", 0) + (r.get("method") == TXN) for r in found) >= 250


def metric(member, name):
    return float(next(line.split()[1] for line in member.request("GET", "/metrics").body.decode()
                      .splitlines() if line.startswith(f"etcd_swift_audit_{name} ")))


def authenticated(member, name):
    client = Client(member.client)
    token = client.call("Authenticate", name=name, password="secret-password").token
    client.call = functools.partial(client.call, metadata=[("token", token)])
    return client


def test_a_flood_without_credentials_is_summarized(tmp_path, closing):
    path = tmp_path / "audit"
    member = closing(harness.single(flags=["--audit-log", str(path), "--bcrypt-cost", "4",
                                           "--enable-v2"]))
    with Client(member.client) as anonymous:
        anonymous.call("UserAdd", name="root", password="secret-password")
        anonymous.call("UserGrantRole", user="root", role="root")
        assert anonymous.call("AuthEnable").ok
        flood = [op_get(b"\x01" * 60) for _ in range(21)]
        for _ in range(800):
            assert not anonymous.call("Txn", success=flood).ok
        assert metric(member, "records_summarized_total") > 0
        # Neither a claimed name nor an error other than a denial evades the budget.
        before = metric(member, "records_summarized_total")
        assert not anonymous.call("Authenticate", name="root", password="wrong").ok
        assert member.request("POST", "/v3/none", body=b"{}").status == 404
        assert member.request("POST", "/v3/kv/put", body=b"{").status == 400
        harness.eventually(lambda: metric(member, "records_summarized_total") == before + 3, 20,
                           "three more")
    with authenticated(member, "root") as root:
        assert root.call("Put", key="by-root").ok
    assert member.put("/by-guest", "1").status == 201
    assert member.terminate() == 0
    await_record(path, method=AUTHENTICATE, user="root", verdict="OK")
    await_record(path, keys=[{"key": "by-root"}], user="root", verdict="OK")
    await_record(path, keys=[{"key": "/by-guest"}], verdict="201")
    found = records(path)
    assert sum(r.get("summarized", 0) + (r.get("method") == TXN) for r in found) == 803
    assert found[-1]["remotes"] == {"127.0.0.1": found[-1]["summarized"]}
    assert path.stat().st_size < 1.1 * 2**20


def test_a_full_disk_is_reported_and_stops_no_request(tmp_path, closing):
    path = tmp_path / "audit"
    path.symlink_to("/dev/full")
    member = closing(harness.single(flags=["--audit-log", str(path)]))
    with Client(member.client) as client:
        for _ in range(200):
            assert client.call("Txn", success=[op_get(b"k" * 980)] * 24).ok
        client.put("served")
        assert member.put("/served", "1").status == 201
    assert metric(member, "log_writable") == 0 and metric(member, "records_lost_total") > 0
    assert "cannot write the audit log" in member.log()
    report = harness.run([harness.OURS, "diagnose", "-w", "json", "--endpoints", member.client])
    assert {f["name"]: f["severity"]
            for f in json.loads(report.stdout)["findings"]}["audit-log-failing"] == "problem"
    path.unlink()
    member.process.send_signal(signal.SIGHUP)
    harness.eventually(lambda: metric(member, "log_writable") == 1, 20, "the recovery")
    await_record(path, lost=metric(member, "records_lost_total"))


def test_a_denied_transaction_lists_the_denied_keys_first(guarded):
    member, _, path = guarded
    with authenticated(member, "root") as root:
        root.call("RoleAdd", name="bob")
        root.call("RoleGrantPermission", name="bob",
                  perm={"permType": "READWRITE", "key": b"/b/", "range_end": b"/b0"})
        assert root.call("UserGrantRole", user="bob", role="bob").ok
    padding = [op_put(f"/b/{n}") for n in range(30)] + [op_get(f"/b/{n}") for n in range(30)]
    cases = [
        ("keys", "/put", {"success": padding + [op_put("/put")]}),
        ("keys", "/inner", {"success": padding, "failure": [op_txn(success=[op_delete("/inner")])]}),
        ("read_keys", "/get", {"success": padding + [op_get("/get")]}),
        ("read_keys", "/if", {"success": padding, "compare": [when("/if", version=1)]}),
    ]
    with authenticated(member, "bob") as bob:
        for number, (field, key, request) in enumerate(cases):
            assert bob.call("Txn", **request).code == "PERMISSION_DENIED"
            harness.eventually(lambda: len(records(path)) > number, 20, "the record")
            record = records(path)[number]
            assert record[field][0] == {"key": key} and record["omitted_keys"] == 40
