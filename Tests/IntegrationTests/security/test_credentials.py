"""The lifecycle of credentials: empty and hashed passwords, the cost of a request without permission, and the end of
tokens and open streams after a revocation."""

import base64
import concurrent.futures
import contextlib
import hashlib
import hmac
import json
import subprocess
import time

import pytest

import harness
import rawhttp
import v3_reference
from auth_tools import CHEAP, basic, enable_v3, jwt, make_keys
from v3_cases import op_put
from v3_client import Answer, Client, done
from v3_messages import METHODS, build

# The bcrypt hash of "abc".
HASH = b"$2a$06$If6bvum7DFjUnE9p2uDeDu0YHzrHM6tf.iqN8.yx.jNN1ILEf7h0i"
INVALID = "etcdserver: invalid auth token"
DENIED = "etcdserver: permission denied"


def authenticate(client, name, password="p"):
    return (("token", done(client.call("Authenticate", name=name, password=password)).token),)


def accepts(client, name, password):
    return client.call("Authenticate", name=name, password=password).ok


def as_root(client, method, **fields):
    return done(client.call(method, fields, metadata=authenticate(client, "root")))


def begin(client, method, fields, metadata=()):
    """Sends a call and returns its future."""
    method = METHODS[method]
    return client.channel.unary_unary(method.path).future(
        build(method.request, fields).SerializeToString(), metadata=list(metadata) or None,
        timeout=120)


def token_flags(kind, directory):
    return jwt("HS256", *make_keys(str(directory), "HS256")) if kind == "jwt" else []


@pytest.fixture
def guarded(start, closing):
    """guarded(flags) returns a member and a client. Auth is enabled; u may use the key k."""
    def make(flags=CHEAP):
        member = start(flags=flags)
        client = closing(Client(member.client))
        enable_v3(client)
        return member, client
    return make


# MARK: passwords


def test_password_change_without_a_password(guarded):
    _, client = guarded()
    as_root(client, "UserChangePassword", name="u", password="")
    assert not accepts(client, "u", "") and not accepts(client, "u", "p")
    for stored in (HASH, HASH + b"\n"):
        as_root(client, "UserChangePassword", name="u",
                hashedPassword=base64.b64encode(stored).decode())
        assert accepts(client, "u", "abc") and not accepts(client, "u", "")
    # Members of etcd reject all but the standard alphabet with padding.
    for text in ("YQ", "_-_-", "!"):
        answer = client.call("UserChangePassword", name="u", hashedPassword=text,
                             metadata=authenticate(client, "root"))
        assert answer.code == "UNKNOWN" and "no password user" in answer.message, (text, answer)
    assert accepts(client, "u", "abc")
    as_root(client, "UserChangePassword", name="u", password="new",
            hashedPassword=base64.b64encode(HASH).decode())
    assert accepts(client, "u", "new") and not accepts(client, "u", "abc")


def test_password_that_begins_with_a_combining_mark(guarded):
    member, client = guarded()
    harness.run([harness.OURS, "ctl", "--endpoints", member.client, "--user", "root:p", "user", "add",
                 "v:\u0301x"], check=True, data="")
    assert accepts(client, "v", "\u0301x")


@pytest.mark.skipif(not v3_reference.HAVE34, reason=v3_reference.WHY34)
@pytest.mark.release("3.5")
def test_passwords_beside_etcd_3_4(closing):
    """etcd 3.4 reads only the password of a Raft log entry, and not its hash."""
    with harness.Cluster(2, [v3_reference.ETCD34, harness.OURS], flags=CHEAP) as cluster:
        theirs, ours = clients = [closing(Client(member.client)) for member in cluster.members]
        harness.eventually(lambda: cluster.members[1].cluster_version() == "3.4.0", 30, "3.4")
        enable_v3(ours)
        for password, valid in ((None, {"p"}), ("new", {"new"}), ("", set())):
            if password is not None:
                as_root(ours, "UserChangePassword", name="u", password=password)
            # Authentication goes through the Raft log, so the member has applied the change afterwards.
            harness.eventually(lambda: accepts(theirs, "root", "p"), 10, "authentication on etcd")
            for client in clients:
                assert {text for text in ("", "p", "new") if accepts(client, "u", text)} == valid


# MARK: other fields


def test_proclaim_without_a_lease(start, closing):
    """The leader's key gets a new lease. Without a lease, no other candidate could ever win the election."""
    client = closing(Client(start().client))
    leader = done(client.call("Campaign", name="e", lease=client.grant(600).ID)).leader
    done(client.call("Proclaim", leader={"key": leader.key, "rev": leader.rev}, value="v"))
    lease = client.get(leader.key).kvs[0].lease
    assert done(client.call("LeaseTimeToLive", ID=lease)).grantedTTL == 60


def test_member_urls_are_normalized(start, closing):
    client = closing(Client(start().client))
    added = done(client.call("MemberAdd", peerURLs=[" http://127.0.0.1:2\n", "HTTP://127.0.0.1:1"],
                             isLearner=True))
    assert list(added.member.peerURLs) == ["http://127.0.0.1:1", "http://127.0.0.1:2"]


# MARK: permission checks before the Raft log

LEADER = {"name": "z", "key": "z/1", "rev": 1}
# Requests that u may not make.
FORBIDDEN = [
    ("Put", {"key": "z"}), ("Put", {"key": "k", "lease": 7}), ("DeleteRange", {"key": "z"}),
    ("Txn", {"failure": [op_put("z", "")]}), ("Compact", {"revision": 1}),
    ("LeaseRevoke", {"ID": 7}), ("Alarm", {"action": "ACTIVATE", "alarm": "NOSPACE"}),
    ("AuthEnable", {}), ("AuthDisable", {}), ("UserAdd", {"name": "x", "password": "x"}),
    ("UserAdd", {"name": "x", "options": {"no_password": True}}), ("UserGet", {"name": "root"}),
    ("UserGet", {}), ("UserList", {}), ("UserDelete", {"name": "u"}),
    ("UserChangePassword", {"name": "u", "password": "x"}), ("UserChangePassword", {"name": "u"}),
    ("UserGrantRole", {"user": "u", "role": "root"}), ("UserRevokeRole", {"name": "u", "role": "r"}),
    ("RoleAdd", {"name": "x"}), ("RoleGet", {"role": "root"}), ("RoleList", {}),
    ("RoleDelete", {"role": "r"}), ("RoleGrantPermission", {"name": "r", "perm": {"key": "z"}}),
    ("RoleRevokePermission", {"role": "r", "key": "k"}), ("Lock", {"name": "z"}),
    ("Lock", {"name": "z", "lease": 7}), ("Unlock", {"key": "z"}), ("Campaign", {"name": "z"}),
    ("Proclaim", {"leader": LEADER}), ("Resign", {"leader": LEADER}), ("Leader", {"name": "z"}),
    ("MemberAdd", {"peerURLs": ["http://127.0.0.1:1"], "isLearner": True}),
    ("MemberRemove", {"ID": 1}), ("MemberUpdate", {"ID": 1}), ("MemberPromote", {"ID": 1}),
    ("Defragment", {}), ("Hash", {}), ("HashKV", {}), ("MoveLeader", {}), ("Downgrade", {}),
]


def test_rejected_requests_stay_out_of_the_raft_log(guarded):
    _, client = guarded([*CHEAP, "--quota-backend-bytes", "1000000"])
    root, user = authenticate(client, "root"), authenticate(client, "u")
    done(client.call("LeaseGrant", ID=7, TTL=6000, metadata=root))
    done(client.call("Put", key="z", lease=7, metadata=root))
    before = done(client.call("Status", metadata=root)).raftIndex
    # The last request would exceed the quota.
    for method, fields in [*FORBIDDEN, ("Put", {"key": "z", "value": "v" * 1_200_000})]:
        for caller, text in ((user, DENIED), ((), "etcdserver: user name is empty"),
                             ((("token", "x.99999999"),), INVALID)):
            assert client.call(method, fields, metadata=caller).message == text, (method, caller)
    assert done(client.call("AuthStatus")).enabled
    status = done(client.call("Status", metadata=root))
    assert (status.raftIndex, list(status.errors)) == (before, [])


def test_rejected_requests_use_up_no_limit_of_other_clients(guarded):
    _, client = guarded([*CHEAP, "--rate-limit-per-prefix", "z=1", "--rate-limit-per-user", "30"])
    user = authenticate(client, "u")
    for method, fields in (("Put", {"key": "z"}), ("Range", {"key": "z"}), ("Lock", {"name": "z"}),
                           ("Put", {"key": "z", "value": "v", "ignore_value": True})):
        for caller in (user, ()):
            for _ in range(2):
                assert client.call(method, fields, metadata=caller).code != "RESOURCE_EXHAUSTED"
    harness.eventually(lambda: client.call("Put", key="z").code == "RESOURCE_EXHAUSTED", 20,
                       "the limit of the address", pause=0)
    root = authenticate(client, "root")
    assert client.call("Put", key="z", metadata=root).ok
    harness.eventually(
        lambda: client.call("Put", key="z", metadata=root).code == "RESOURCE_EXHAUSTED", 20,
        "the limit of the prefix", pause=0.1)


@pytest.mark.parametrize("method, name, connections", [
    ("UserAdd", "x", 1), ("Authenticate", "root", 1), ("Authenticate", "u", 40)])
@pytest.mark.long_except("Authenticate-root-1")
def test_root_authenticates_during_a_flood(guarded, closing, method, name, connections):
    member, client = guarded([])
    others = [closing(Client(member.client)) for _ in range(connections)]
    flood = [begin(others[number % connections], method, {"name": name, "password": "wrong"})
             for number in range(2600)]
    # Each attempt has been rejected, or the queue is full.
    harness.eventually(lambda: sum(call.done() for call in flood) > 300, 60, "rejections")
    ends = {(call.code().name, call.details()) for call in flood if call.done()}
    overload = {code for code, text in ends if text == "etcdserver: too many requests"}
    assert overload == ({"UNAVAILABLE"} if method == "Authenticate" else set())
    assert accepts(client, "root", "p")
    for call in flood:
        call.cancel()


def test_many_clients_authenticate_at_once(guarded, front):
    member, _ = guarded([])
    client = front(member)
    attempts = [begin(client, "Authenticate", {"name": "u", "password": "p"}) for _ in range(600)]
    assert {call.code().name for call in attempts} == {"OK"}
    assert not accepts(client, "u", "q")


@pytest.mark.parametrize("kind", ["simple", "jwt"])
def test_follower_that_lags(kind, tmp_path, closing):
    """A call reaches a follower that has not yet applied a grant, an authentication or a revocation."""
    flags = [*CHEAP, *token_flags(kind, tmp_path), "--election-timeout", "3000"]
    with harness.Cluster(3, flags=flags) as cluster, concurrent.futures.ThreadPoolExecutor(4) as pool:
        leader, follower = cluster.leader(), cluster.followers()[0]
        client, late = closing(Client(leader.client)), closing(Client(follower.client))
        enable_v3(client)
        as_root(client, "LeaseGrant", ID=7, TTL=6000)

        def first(method, fields, metadata):
            with late.stream(method, fields, metadata=metadata) as stream:
                return stream.next()

        def on_resume(*calls):
            futures = [pool.submit(call) for call in calls]
            # No call can finish yet. Meanwhile, the calls reach the follower's socket.
            assert not concurrent.futures.wait(futures, timeout=0.2).done
            follower.resume()
            return [future.result() for future in futures]

        for key in ("a", "b", "c"):
            authenticate(late, "u")
            follower.pause()
            as_root(client, "RoleGrantPermission", name="r",
                    perm={"permType": "READWRITE", "key": key})
            user = authenticate(client, "u")
            put, watch, keep_alive = on_resume(
                lambda: late.call("Put", key=key, metadata=user),
                lambda: first("Watch", {"create_request": {"key": key}}, user),
                lambda: first("LeaseKeepAlive", {"ID": 7}, user))
            assert put.ok and not watch.canceled and keep_alive.TTL > 0, (put, watch, keep_alive)

            old = authenticate(late, "root")
            follower.pause()
            change_password(client, "root")
            for answer in on_resume(lambda: late.call("RoleAdd", name=key, metadata=old),
                                    lambda: late.call("LeaseRevoke", ID=7, metadata=old),
                                    lambda: first("Snapshot", {}, old)):
                assert isinstance(answer, Answer) and answer.message == INVALID, answer

        # A follower that has missed the change of a password must not treat the old password as unchanged.
        as_root(client, "AuthDisable")
        done(late.call("AuthStatus"))
        follower.pause()
        done(client.call("UserChangePassword", name="u", password="q"))
        assert on_resume(lambda: late.call("UserChangePassword", name="u", password="p"))[0].ok
        done(client.call("AuthEnable"))
        assert accepts(client, "u", "p")


def test_local_methods_need_no_quorum(closing):
    """Without a quorum, an operator most needs a snapshot of the last member."""
    with harness.Cluster(2, flags=CHEAP) as cluster:
        member, other = cluster.members
        client = closing(Client(member.client))
        enable_v3(client)
        root = authenticate(client, "root")
        other.kill()
        harness.eventually(lambda: done(client.call("Status", metadata=root)).leader == 0, 20,
                           "the loss of the leader")
        with client.stream("Snapshot", {}, metadata=root) as stream:
            assert stream.end().ok
        assert client.call("Defragment", metadata=root).ok
        assert client.call("Range", key="k", serializable=True, metadata=root).ok
        assert client.call("Range", key="k", serializable=True).code == "INVALID_ARGUMENT"


# MARK: revocation


def change_password(client, name="u"):
    """Changes the password twice, so that it is "p" again."""
    as_root(client, "UserChangePassword", name=name, password="q")
    root = authenticate(client, "root", "q" if name == "root" else "p")
    done(client.call("UserChangePassword", name=name, password="p", metadata=root))


def create_again(client):
    roles = as_root(client, "UserGet", name="u").roles
    as_root(client, "UserDelete", name="u")
    as_root(client, "UserAdd", name="u", password="p")
    for role in roles:
        as_root(client, "UserGrantRole", user="u", role=role)


def disable_and_enable(client):
    as_root(client, "AuthDisable")
    done(client.call("AuthEnable"))


PASSWORD_REVOCATIONS = [change_password, create_again]
TOKEN_REVOCATIONS = [*PASSWORD_REVOCATIONS, disable_and_enable]


@pytest.mark.parametrize("kind", ["simple", "jwt"])
def test_revoked_token_is_rejected(guarded, kind, tmp_path):
    member, client = guarded([*CHEAP, *token_flags(kind, tmp_path)])
    as_root(client, "UserGrantRole", user="u", role="root")
    as_root(client, "LeaseGrant", ID=7, TTL=6000)
    calls = [*FORBIDDEN, ("Status", {}), ("MemberList", {}), ("Alarm", {}), ("LeaseLeases", {}),
             ("LeaseGrant", {"TTL": 60}), ("LeaseTimeToLive", {"ID": 7}), ("UserGet", {"name": "u"})]

    def check(old):
        for method, fields in calls:
            assert client.call(method, fields, metadata=old).message == INVALID, method
        for method, fields in (("Snapshot", {}), ("LeaseKeepAlive", {"ID": 7})):
            with client.stream(method, fields, metadata=old) as stream:
                assert getattr(stream.next(), "message", "") == INVALID, method
        assert member.request("PUT", "/v2/auth/enable",
                              headers=[("Authorization", old[0][1])]).status == 401

    for revoke in TOKEN_REVOCATIONS:
        old = authenticate(client, "u")
        # Changes to other users do not invalidate a token.
        done(client.call("UserAdd", name=revoke.__name__, password="p", metadata=old))
        done(client.call("UserDelete", name=revoke.__name__, metadata=old))
        revoke(client)
        check(old)
    member.terminate()
    member.start()
    harness.eventually(lambda: accepts(client, "u", "p"), harness.READY_SECONDS, "authentication")
    check(old)


@pytest.mark.parametrize("kind", ["simple", "jwt"])
def test_unchanged_password_revokes_nothing(guarded, kind, tmp_path):
    """Provisioning scripts set the same password each time that they run."""
    member, client = guarded([*CHEAP, *token_flags(kind, tmp_path)])
    hashed = {"hashedPassword": base64.b64encode(HASH).decode()}
    as_root(client, "UserChangePassword", name="u", **hashed)
    user = authenticate(client, "u", "abc")
    with watch(client, user, key="k") as stream:
        for fields in ({"password": "abc"}, hashed):
            assert as_root(client, "UserChangePassword", name="u", **fields).header.member_id
            done(client.call("Put", key="k", metadata=user))
            assert stream.next().events
    # Such a request cannot be used to guess passwords, and it still raises the cost of the hash.
    assert client.call("UserChangePassword", name="u", password="abc", metadata=user).message == DENIED
    member.terminate()
    member.flags += ["--bcrypt-cost", "7"]
    member.start()
    harness.eventually(lambda: accepts(client, "u", "abc"), harness.READY_SECONDS, "authentication")
    for growth in (1, 0):
        before = done(client.call("AuthStatus")).authRevision
        as_root(client, "UserChangePassword", name="u", password="abc")
        assert done(client.call("AuthStatus")).authRevision == before + growth


@pytest.mark.parametrize("revision", [1000, 2**63 - 1, 2**64 - 1])
def test_signed_token_of_a_future_revision(guarded, tmp_path, revision):
    """An external issuer does not know the current auth revision. Permissions and deletions still apply."""
    _, client = guarded([*CHEAP, *token_flags("jwt", tmp_path)])

    def text(data):
        return base64.urlsafe_b64encode(data).decode().rstrip("=")

    signed = ".".join(text(json.dumps(part).encode()) for part in (
        {"alg": "HS256"}, {"username": "u", "revision": revision, "exp": time.time() + 600}))
    signature = hmac.digest((tmp_path / "key.pem").read_bytes(), signed.encode(), hashlib.sha256)
    token = (("token", f"{signed}.{text(signature)}"),)
    as_root(client, "RoleAdd", name="unrelated")
    assert client.call("Put", key="k", metadata=token).ok
    assert client.call("Put", key="z", metadata=token).message == DENIED
    with watch(client, token, key="k") as stream:
        as_root(client, "UserDelete", name="u")
        as_root(client, "Put", key="k")
        assert stream.next().message == INVALID
    for method, fields in (("Range", {"key": "k"}), ("LeaseGrant", {"TTL": 60}), ("Status", {})):
        assert client.call(method, fields, metadata=token).message == INVALID


def test_administrator_revokes_a_lease_with_an_older_token(guarded, tmp_path):
    """Members of etcd apply this entry."""
    _, client = guarded([*CHEAP, *token_flags("jwt", tmp_path)])
    root = authenticate(client, "root")
    done(client.call("LeaseGrant", ID=7, TTL=6000, metadata=root))
    done(client.call("Put", key="k", lease=7, metadata=root))
    done(client.call("RoleAdd", name="more", metadata=root))
    done(client.call("LeaseRevoke", ID=7, metadata=root))


ELECTION = {"key": "e/", "range_end": "e0"}


def permit_reading(client):
    as_root(client, "RoleAdd", name="reader")
    as_root(client, "RoleGrantPermission", name="reader", perm={"permType": "READ", **ELECTION})
    as_root(client, "UserGrantRole", user="u", role="reader")


def watch(client, metadata, **keys):
    stream = client.stream("Watch", {"create_request": keys}, metadata=metadata)
    assert not stream.next().canceled
    return stream


@pytest.fixture(params=["member", "proxy"])
def front(request, closing):
    """front(member) returns a client of the member, or of a gRPC proxy in front of it."""
    def make(member):
        if request.param == "proxy":
            proxy = closing(harness.Member("proxy"))
            proxy.start(command=["grpc-proxy", "start", "--endpoints", member.client,
                                 "--listen-addr", proxy.client.removeprefix("http://")])
            harness.eventually(lambda: "started gRPC proxy" in proxy.log(), harness.READY_SECONDS,
                               "the proxy")
            member = proxy
        return closing(Client(member.client))
    return make


@pytest.mark.parametrize("kind", ["simple", "jwt"])
def test_streams_end_with_their_permission(guarded, front, kind, tmp_path):
    member, direct = guarded([*CHEAP, *token_flags(kind, tmp_path)])
    client = front(member)
    losses = [
        lambda c: as_root(c, "UserRevokeRole", name="u", role="reader"),
        lambda c: as_root(c, "RoleRevokePermission", role="reader", **ELECTION),
        lambda c: as_root(c, "RoleGrantPermission", name="reader",
                          perm={"permType": "WRITE", **ELECTION}),
        lambda c: as_root(c, "RoleDelete", role="reader")]
    as_root(direct, "Put", key="e/1")
    for revoke in PASSWORD_REVOCATIONS + losses:
        permit_reading(direct)
        user = authenticate(client, "u")
        with contextlib.ExitStack() as streams:
            # A proxy could join the watch of u with this one.
            roots = streams.enter_context(watch(client, authenticate(client, "root"), **ELECTION))
            watching = streams.enter_context(watch(client, user, **ELECTION))
            unrelated = streams.enter_context(watch(client, user, key="k"))
            observing = streams.enter_context(client.stream("Observe", {"name": "e"}, metadata=user))
            assert observing.next().kv.key == b"e/1"
            as_root(direct, "RoleAdd", name="other")
            as_root(direct, "RoleDelete", role="other")
            if revoke is create_again:
                disable_and_enable(direct)
            as_root(direct, "Put", key="e/1", value="before")
            assert roots.next().events and watching.next().events
            assert observing.next().kv.value == b"before"

            revoke(direct)
            as_root(direct, "Put", key="e/1", value="after")
            for stream in (watching, observing):
                end = stream.next()
                assert isinstance(end, Answer), (revoke, end)
                assert (end.code, end.message) == (
                    "UNAVAILABLE", DENIED if revoke in losses else INVALID)
            assert roots.next().events
            if revoke in losses:
                as_root(direct, "Put", key="k")
                assert unrelated.next().events
                # Many clients resume their other watches with the token that they have.
                streams.enter_context(watch(client, user, key="k"))
        direct.call("RoleDelete", role="reader", metadata=authenticate(direct, "root"))


def test_cancelled_watcher_needs_no_permission(guarded):
    _, client = guarded()
    permit_reading(client)
    with watch(client, authenticate(client, "u"), **ELECTION) as stream:
        for request in ({"create_request": {"key": "z"}}, {"create_request": {"key": "k"}},
                        {"cancel_request": {"watch_id": 0}}):
            stream.send(request)
        assert [stream.next().canceled for _ in range(3)] == [True, False, True]
        as_root(client, "RoleDelete", role="reader")
        as_root(client, "Put", key="k")
        assert stream.next().events


def test_enabling_auth_ends_anonymous_reads(start, front):
    client = front(start(flags=CHEAP))
    client.put("k")
    with client.watch("k") as stream:
        assert client.get("k", serializable=True).count == 1
        enable_v3(client)
        assert not client.call("Range", key="k", serializable=True).ok
        as_root(client, "Put", key="k")
        assert getattr(stream.next(), "code", None) == "UNAVAILABLE"


@pytest.mark.parametrize("program", [
    pytest.param([v3_reference.ETCDCTL35], id="etcd",
                 marks=pytest.mark.skipif(not v3_reference.HAVE35, reason=v3_reference.WHY35)),
    pytest.param([harness.OURS, "ctl"], id="ours")])
def test_etcdctl_authenticates_again_and_misses_no_event(guarded, closing, tmp_path, program):
    member, client = guarded()
    output = tmp_path / "events"
    with output.open("w") as file:
        closing(subprocess.Popen(
            [*program, "--endpoints", member.client, "--user", "u:p", "watch", "k", "--rev", "1"],
            stdout=file))
    values = []
    for revoke in [lambda _: None, *TOKEN_REVOCATIONS]:
        revoke(client)
        values.append(f"v{len(values)}")
        as_root(client, "Put", key="k", value=values[-1])
        harness.eventually(lambda: output.read_text().split()[2::3] == values, 20, f"{values}")


@pytest.mark.parametrize("change", [{"password": "new"}, {"revoke": ["reader"]}])
def test_v2_watch_ends_with_its_permission(start, change):
    member = start()
    root = basic("root", "p")

    def put(path, headers=(), **body):
        answer = member.request("PUT", f"/v2/auth/{path}", headers=headers, json_body=body)
        assert answer.status in (200, 201), answer

    put("users/root", user="root", password="p")
    put("roles/reader", role="reader", permissions={"kv": {"read": ["/k"]}})
    put("users/u", user="u", password="p", roles=["reader"])
    put("enable")
    request = "GET /v2/keys/k?wait=true&stream=true HTTP/1.1\r\nHost: x\r\n{}: {}\r\n\r\n"
    with rawhttp.Wire(member.address) as wire:
        wire.send(request.format(*basic("u", "p")[0]).encode())

        def received(*ends):
            data = b""
            while not any(end in data for end in ends):
                more = wire.socket.recv(4096)
                assert more, data
                data += more
            return data

        assert b" 200 " in received(b"\r\n\r\n")
        member.request("PUT", "/v2/keys/k?value=before", headers=root)
        received(b"before")
        put("users/u", root, user="u", **change)
        member.request("PUT", "/v2/keys/k?value=after", headers=root)
        assert b"after" not in received(b"after", b"0\r\n\r\n")


# MARK: the log


def test_log_has_changes_and_denials_without_secrets(guarded):
    member, client = guarded()
    user = authenticate(client, "u")
    assert not accepts(client, "root", "hush") and not accepts(client, "x" * 100_000, "hush")
    client.call("Put", key="z", value="hush", metadata=user)
    client.call("Lock", name="z", metadata=user)
    client.call("DeleteRange", key="anonymous")
    # Health checks and proxies send such reads all the time.
    client.call("Range", key="health", metadata=user)
    member.request("GET", "/v2/stats/self")
    client.call("Range", key="k", metadata=(("token", "hush.1"),))
    with client.stream("Watch", {"create_request": {"key": "watched"}}, metadata=user) as stream:
        assert stream.next().canceled
    member.gateway("auth/authenticate", name="u", password="hush")
    member.request("DELETE", "/v2/members/1", headers=basic("root", "hush"))
    member.request("PUT", "/v2/keys/k?value=hush", headers=basic("u", "p"))
    member.request("PUT", "/v2/auth/users/v", headers=basic("root", "p"),
                   json_body={"user": "v", "password": "hush"})
    member.request("DELETE", "/v2/auth/users/v", headers=basic("root", "p"))
    for _ in range(2):
        as_root(client, "UserChangePassword", name="u", password="hush")
    as_root(client, "RoleRevokePermission", role="r", key="k")
    as_root(client, "UserRevokeRole", name="u", role="r")
    as_root(client, "RoleDelete", role="r")
    as_root(client, "UserDelete", name="u")
    as_root(client, "AuthDisable")
    harness.eventually(lambda: "disabled authentication" in member.log(), 20, "the last line")
    log = member.log()
    assert "hush" not in log and user[0][1] not in log and "x" * 1000 not in log
    assert log.count("failed to apply request") == 3 and "/v2/stats" not in log
    lines = [json.loads(line) for line in log.splitlines() if line.startswith("{")]
    failed = "auth: authentication failed, invalid user ID or password"
    denied = {"user": "u", "error": "auth: permission denied"}
    for message, fields in [
            ("added a user", {"user-name": "u"}), ("created a role", {"role-name": "r"}),
            ("granted a role to a user", {"user-name": "u", "added-role-name": "r"}),
            ("granted/updated a permission to a user", {"permission-name": "READWRITE", "key": "k"}),
            ("enabled authentication", {}), ("invalid password", {"user-name": "root"}),
            ("invalid authentication was requested", {"level": "warn", "user": "root", "error": failed}),
            ("invalid authentication was requested", {"user": "u"}),
            ("failed to apply request", {**denied, "request": 'Put key:"z" value_size:4 '}),
            ("failed to apply request", {**denied, "request": "Lock "}),
            ("failed to apply request", {"user": "", "request": 'DeleteRange key:"anonymous" '}),
            ("kept an unchanged password", {"user-name": "u"}),
            ("invalid auth token", {}), ("incorrect password", {"user-name": "root"}),
            ("a user does not have root role for resource", {"resource-path": "/v2/members/1"}),
            ("invalid access for user on key", {"user-name": "u", "key": "/k"}),
            ("created a user", {"user-name": "v"}), ("deleted a user", {"user-name": "v"}),
            ("changed a password of a user", {"user-name": "u"}),
            ("revoked a permission on range", {"role-name": "r", "key": "k"}),
            ("revoked a role from a user", {"revoked-role-name": "r"}),
            ("deleted a role", {"role-name": "r"}), ("deleted a user", {"user-name": "u"})]:
        wanted = {"msg": message, **fields}.items()
        assert sum(wanted <= line.items() for line in lines) == 1, (message, fields)
