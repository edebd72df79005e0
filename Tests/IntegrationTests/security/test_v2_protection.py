"""The v2 API is on by default, so it must not be a way around v3 users, the quota or the limits."""

import base64
import contextlib
import http.client
import json
import os
import pathlib
import re
import socket
import ssl

import pytest

import harness
import little_memory
import rawhttp
import tls_certs
import tls_member
from v3_client import Client
from v3_messages import METHODS

ROOT = pathlib.Path(__file__).parents[3]
FORM = [("Content-Type", "application/x-www-form-urlencoded")]
MIB = 1 << 20
READS = ["/v2/members", "/v2/members/leader", "/v2/machines", "/v2/stats/self", "/v2/stats/leader",
         "/v2/stats/store", "/v2/auth/enable"]
FOR_ROOT = [("PUT", "/v2/keys/k?value=1"), ("POST", "/v2/keys/queue?value=1"),
            ("GET", "/v2/keys/k"), ("HEAD", "/v2/keys/k"), ("GET", "/v2/keys?quorum=true"),
            ("GET", "/v2/keys/k?wait=true&waitIndex=1"), ("GET", "/%762/keys/"),
            ("DELETE", "/v2/keys/k"), ("GET", "/v2/auth/users")]


@pytest.fixture
def start():
    with contextlib.ExitStack() as stack:
        def run(*flags, member=None):
            member = member or harness.Member("v2", flags=["--bcrypt-cost", "4", *flags])
            stack.callback(member.close)
            return member.start().wait_ready()
        run.closing = stack.callback
        yield run


def basic(name, password="pw"):
    return [("Authorization", "Basic " + base64.b64encode(f"{name}:{password}".encode()).decode())]


def enable_users(member):
    """Enables authentication with the users root and bob. bob may use only keys that begin with "k"."""
    with Client(member.client) as client:
        for name in ("root", "bob"):
            assert client.call("UserAdd", name=name, password="pw").ok
        client.call("RoleAdd", name="some")
        client.call("RoleGrantPermission", name="some",
                    perm={"permType": "READWRITE", "key": b"k", "range_end": b"l"})
        client.call("UserGrantRole", user="bob", role="some")
        client.call("UserGrantRole", user="root", role="root")
        assert client.call("AuthEnable").ok


def token(member, name):
    return member.gateway("auth/authenticate", name=name, password="pw").json()["token"]


def status(member):
    with Client(member.client) as client:
        return client.call("Status").response


def alarms(member):
    return member.gateway("maintenance/alarm").json().get("alarms", [])


def put_raw(member, key, value):
    return member.request("PUT", f"/v2/keys{key}?noValueOnSuccess=true", headers=FORM,
                          body=b"value=" + value)


def saved_bytes(member):
    """Returns the size of the database after a stop, which saves the v2 keys in it."""
    assert member.terminate() == 0
    return os.path.getsize(os.path.join(member.data_dir, "member/snap/db"))


# MARK: credentials


@pytest.mark.smoke
def test_v3_users_protect_the_v2_api(start):
    member = start()
    enable_users(member)
    root = token(member, "root")
    invalid_credentials = [[], basic("root", "wrong"), basic("root", ""), basic("none"), basic(""),
                           [("Authorization", "")], [("Authorization", "wrong.1")]]
    users = [basic("bob"), [("Authorization", token(member, "bob"))]]
    roots = [basic("root"), [("Authorization", root)], [("Authorization", f"Bearer {root}")]]

    def statuses(headers, requests):
        return {member.request(*request, headers=headers).status for request in requests}

    def index():
        return member.request("GET", "/v2/keys", headers=roots[0]).header("X-Raft-Index")
    reads = [("GET", path) for path in READS]
    before = index()
    for headers in invalid_credentials:
        assert statuses(headers, reads + FOR_ROOT) == {401}, headers
    for headers in users:
        assert statuses(headers, reads) == {200} and statuses(headers, FOR_ROOT) == {401}, headers
    assert index() == before, "rejected requests stay out of the Raft log"
    for headers in roots:
        assert statuses(headers, reads + FOR_ROOT) == {200, 201}, headers
    assert member.get("/k").json()["errorCode"] == 110
    with Client(member.client) as client:
        assert client.call("UserChangePassword", name="root", password="new",
                           metadata=[("token", root)]).ok
    assert statuses(basic("root"), reads + FOR_ROOT) == {401}
    assert "--enable-v2 is set" not in member.log()


def test_bodies_of_requests_without_permission_are_not_read(start):
    member = start()
    enable_users(member)
    others = [[], basic("none"), basic("bob"), [("Authorization", "wrong.1")],
              [("Authorization", token(member, "bob"))]]
    for headers in others:
        for path in ("/v2/keys/k", "/v2/members/1", "/v2/auth/users/u", "/config/local/log"):
            with rawhttp.Wire(member.address) as wire:
                wire.send(rawhttp.encode("PUT", path, [*headers, *FORM, ("Content-Length", str(MIB))]))
                assert wire.head().status == 401, (headers, path)
    for headers in (basic("root"), [("Authorization", token(member, "root"))]):
        written = member.request("PUT", "/v2/keys/k", headers=headers + FORM, body=b"value=1")
        assert written.json()["node"]["value"] == "1"


def test_follower_that_lags(closing):
    """Requests reach a follower that has not yet applied an acknowledged change of users."""
    flags = ["--bcrypt-cost", "4", "--election-timeout", "5000"]
    cluster = closing(harness.Cluster(3, flags=flags)).start()
    leader, follower = cluster.leader(), cluster.followers()[0]
    client = closing(Client(leader.client))
    as_json = [("Content-Type", "application/json")]
    requests = [("PUT", "/v2/keys/k", FORM, b"value=" + b"x" * 50_000),
                ("DELETE", "/v2/keys/none", [], None), ("GET", "/v2/keys/?quorum=true", [], None),
                ("POST", "/v2/members", as_json, b"{"), ("DELETE", "/v2/members/1", [], None),
                ("PUT", "/v2/auth/roles/r", as_json, b"{")]

    def statuses(change, credentials):
        wires = [closing(rawhttp.Wire(follower.address)) for _ in requests]
        # The follower has applied all earlier changes after this.
        follower.request("GET", "/health")
        follower.pause()
        change()
        for wire, (method, target, headers, body) in zip(wires, requests):
            length = [("Content-Length", str(len(body or b"")))]
            wire.send(rawhttp.encode(method, target, credentials + headers + length) + (body or b""))
        follower.resume()
        return [wire.response().status for wire in wires]

    def as_root(method, **fields):
        assert client.call(method, fields, metadata=[("token", token(leader, "root"))]).ok

    def add_administrator():
        as_root("UserAdd", name="new", password="pw")
        as_root("UserGrantRole", user="new", role="root")
    assert statuses(lambda: enable_users(leader), []) == [401] * 6
    assert statuses(add_administrator, basic("new")) == [201, 404, 200, 400, 404, 400]
    assert len(leader.request("GET", "/v2/keys/k?quorum=true", headers=basic("root")).body) > 50_000
    assert statuses(lambda: as_root("UserDelete", name="new"), basic("new")) == [401] * 6
    with rawhttp.Wire(follower.address) as wire:
        wire.send(rawhttp.encode("PUT", "/v2/keys/k", [*FORM, ("Content-Length", str(MIB))]))
        assert wire.head().status == 401, "without the body"
    assert statuses(lambda: as_root("AuthDisable"), []) == [200, 404, 200, 400, 404, 400]


def follower_with_users(closing, *flags):
    """A follower whose only peer has been killed."""
    cluster = closing(harness.Cluster(2, flags=["--bcrypt-cost", "4"])).start()
    member, other = cluster.followers()[0], cluster.leader()
    enable_users(other)
    member.terminate()
    member.start(extra=flags)
    harness.eventually(lambda: member.request(
        "GET", "/v2/keys/?quorum=true", headers=basic("root")).status == 200, 60, "a quorum read")
    other.kill()
    return member


def test_unauthenticated_clients_do_not_wait_without_a_quorum(closing):
    member = follower_with_users(closing)
    harness.eventually(lambda: b"etcd_server_has_leader 0" in member.request("GET", "/metrics").body,
                       30, "the loss of the leader")
    for method, target in [("PUT", "/v2/keys/k"), ("DELETE", "/v2/keys/k"),
                           ("GET", "/v2/keys/?quorum=true"), ("DELETE", "/v2/members/1"),
                           ("DELETE", "/v2/auth/users/u")]:
        assert member.request(method, target).status == 401, (method, target)


def test_requests_that_wait_without_a_quorum(closing):
    """The requests wait for a barrier before any password is compared, and count against the memory budget
    meanwhile. The request timeout is 65 seconds."""
    member = follower_with_users(closing, "--election-timeout", "30000")

    def send():
        wire = closing(rawhttp.Wire(member.address))
        wire.send(rawhttp.encode("PUT", "/v2/keys/k", basic("root", "wrong") + FORM,
                                 b"value=" + b"x" * (9 * MIB)))
        return wire
    wires = [send() for _ in range(3)]
    assert wires[-1].silent(1)
    harness.eventually(lambda: little_memory.metric(member) >= 27 * MIB, 30, "the memory of the requests")
    for wire in wires:
        wire.close()
    harness.eventually(lambda: little_memory.metric(member) < MIB, 30, "room after the clients have left")


def test_an_anonymous_watch_ends_when_users_are_enabled(start):
    member = start()
    with rawhttp.Wire(member.address) as wire:
        wire.send(rawhttp.encode("GET", "/v2/keys/k?wait=true&stream=true"))
        wire.head()
        enable_users(member)
        assert member.request("PUT", "/v2/keys/k?value=secret", headers=basic("root")).status == 201
        assert wire.socket.recv(1000) == b"0\r\n\r\n", "the last chunk, without the event"


def test_an_explicit_flag_opens_the_keys_with_a_warning(start):
    member = start("--enable-v2")
    enable_users(member)
    assert member.put("/k", "1").status == 201
    assert member.request("GET", "/v2/members").status == 200
    assert member.add_member("http://127.0.0.1:1").status == 401
    assert [line for line in member.log().splitlines()
            if "--enable-v2 is set" in line and '"warn"' in line]


def test_no_shipped_file_sets_the_flag():
    for sample in [*ROOT.glob("config/*.conf"), *ROOT.glob("config/*.yml"),
                   *ROOT.glob("config/*/*.conf")]:
        printed = harness.run([harness.OURS, "config", "print", "--config-file", str(sample)]).stdout
        assert '\n#ETCD_ENABLE_V2=""\n' in printed, sample
        assert not re.search(r"(?i)enable.v2[=: ]+.?true", sample.read_text()), sample
    for file in ROOT.glob("packaging/**/*"):
        if file.is_file() and file.suffix != ".md":
            assert b"enable-v2" not in file.read_bytes().lower().replace(b"_", b"-"), file


def routes():
    """Returns every path in the code of the HTTP handlers, except those of the gateway, and one path below each."""
    code = "".join(file.read_text() for file in ROOT.glob("Sources/APIs/EtcdHTTP/**/*.swift"))
    paths = {path.rstrip("/") for path in re.findall(r'"(/(?!v3)[a-z][\w/-]*)"', code)}
    paths |= {"/v2/auth/enable", "/v2/auth/users", "/v2/auth/roles", "/console/status",
              "/console/findings"}
    assert paths >= {"/v2/keys", "/v2/members", "/v2/stats/self", "/config/local/log", "/metrics"}
    return sorted(paths | {path + "/1" for path in paths})


@pytest.mark.parametrize("case", ["v3 users", "--enable-v2", "v2 users as well"])
@pytest.mark.long_except("v3 users")
def test_a_certificate_gives_no_permissions(start, tmp_path, case):
    """A reverse proxy presents its certificate for every visitor, and may not say that it is a proxy."""
    ca = tls_certs.CA(tmp_path, "ca")
    server = ca.leaf("server", san="IP:127.0.0.1", usage="serverAuth,clientAuth")
    member = start(member=tls_member.SecureMember(
        "v2", client_flags=tls_member.tls_flags(ca, server),
        flags=["--bcrypt-cost", "4", *[case] * case.startswith("--")]))
    if case == "v2 users as well":
        member.request("PUT", "/v2/auth/users/root", json_body={"user": "root", "password": "pw"})
        assert member.request("PUT", "/v2/auth/enable").status == 200
    enable_users(member)
    context, root = ssl.create_default_context(cafile=ca.cert), ca.leaf("root", cn="root")
    context.load_cert_chain(root.cert, root.key)
    proxy = http.client.HTTPSConnection(member.secure.removeprefix("https://"), context=context)
    start.closing(proxy.close)

    def relayed(method, path, headers=(), body=None):
        proxy.request(method, path, body, dict(headers))
        response = proxy.getresponse()
        return response.status, response.read()
    if case == "v2 users as well":
        assert relayed("GET", "/v2/keys")[0] == 401, "a v2 user does not get the rights of guests"
        assert member.request("DELETE", "/v2/auth/roles/guest", headers=basic("root")).status == 200
    for path in routes():
        for method in ("GET", "POST", "PUT", "DELETE"):
            anonymous = member.request(method, path).status
            # The results of health checks may change at any time.
            assert relayed(method, path)[0] == anonymous or path in ("/health", "/readyz"), (method, path)
    assert relayed("DELETE", "/v2/members/1")[0] == 401
    assert relayed("DELETE", "/v2/members/1", basic("root"))[0] == 404
    if case != "v3 users":
        return
    for path in sorted({method.gateway for method in METHODS.values()} - {None, "/v3/auth/authenticate"}):
        assert relayed("POST", path, body="{}")[1].startswith(b"CommonName of client"), path
        # This header exempts a request from the check for common names. A watch is left out, because it would not end.
        fields = [("X-Etcd-Console", "1")]
        if path != "/v3/watch":
            anonymous = member.request("POST", path, headers=fields, body=b"{}").status
            assert relayed("POST", path, fields, "{}")[0] == anonymous, path

    # The gateway serves an authenticated client as the user of its credentials.
    assert relayed("POST", "/v3/auth/authenticate", body='{"name":"root","password":"x"}')[0] == 400
    bob = json.loads(relayed("POST", "/v3/auth/authenticate", body='{"name":"bob","password":"pw"}')[1])
    for field in ("Authorization", "Grpc-Metadata-Token"):
        for prefix in ("/v3", "/v3beta"):
            assert relayed("POST", prefix + "/kv/put", [(field, bob["token"])], '{"key":"aw=="}')[0] == 200
        assert relayed("POST", "/v3/auth/disable", [(field, bob["token"])], "{}")[0] == 403
        assert relayed("POST", "/v3/kv/put", [(field, "wrong.1")], '{"key":"aw=="}')[0] == 401


def test_etcdctl_authenticates_as_a_v3_user(start):
    member = start()
    enable_users(member)
    words = [harness.OURS, "ctl", "--endpoints", member.client]
    environment = {"ETCDCTL_API": "2"}
    assert harness.run([*words, "set", "/k", "1"], environment=environment).returncode != 0
    assert harness.run([*words, "--username", "root:pw", "set", "/k", "1"],
                       environment=environment).stdout == "1\n"


def test_rejected_requests_do_not_use_up_the_limit_of_a_prefix(start):
    member = start("--rate-limit-per-prefix", "/jobs/=1")
    enable_users(member)
    for _ in range(5):
        assert member.put("/jobs/a", "1").status == 401
        assert member.request("PUT", "/v2/keys/jobs/a?ttl=x", headers=basic("root")).status == 400
    statuses = [member.request("PUT", "/v2/keys/jobs/a", headers=basic("root")).status
                for _ in range(20)]
    assert statuses[0] == 201 and 429 in statuses


# MARK: quota


def test_the_keys_alone_may_fill_the_quota_and_deletes_make_room(start):
    member = start("--quota-backend-bytes", str(8 * MIB), "--election-timeout", "500")
    assert put_raw(member, "/huge", b"\x01" * (2 * MIB)).status == 500
    assert member.put("/alive", "1", ttl=1000).status == 201
    responses = [put_raw(member, f"/fill/{n}", b"\x01" * 50_000) for n in range(40)]
    assert 15 < sum(response.status == 201 for response in responses) < 28
    assert "database space exceeded" in responses[-1].json()["cause"] and not alarms(member)
    assert member.request("PUT", "/v2/keys/alive?refresh=true&ttl=1000").status == 200
    member.terminate()
    assert status(member.start().wait_ready()).dbSizeInUse > 6 * MIB
    assert member.delete("/fill", "?recursive=true").status == 200
    assert put_raw(member, "/more", b"\x01" * 50_000).status == 201
    harness.eventually(lambda: status(member).dbSizeInUse < 4 * MIB, 20, "the freed space")


# MARK: cost


def test_deep_paths_are_rejected(start):
    member = start()
    for path in ["/" + "&" * 50_000 + "/a" * 990, "/a" * 990, ("/" + "n" * 1_000) * 100]:
        for method, query in [("PUT", ""), ("PUT", "?dir=true"), ("POST", ""), ("GET", "?wait=true")]:
            response = member.request(method, f"/v2/keys{path}{query}")
            assert (response.status, response.json()["errorCode"]) == (400, 209)
    for path in ["/a" * 100, "/component" * 50, "/" + "&" * 50_000, "/" + "d" * 50_000 + "/key"]:
        assert member.request("PUT", f"/v2/keys{path}").status == 201
    assert saved_bytes(member) < 8 * MIB


def test_the_history_does_not_multiply_values(start):
    member = start()
    assert put_raw(member, "/k", b"x" * 500_000).status == 201
    for _ in range(10):
        member.request("PUT", "/v2/keys/k?refresh=true&ttl=1000&noValueOnSuccess=true")
        last = int(put_raw(member, "/other", b"y" * 600_000).header("X-Etcd-Index"))
    assert member.get("/other", f"?wait=true&waitIndex={last}").status == 200
    assert saved_bytes(member) < 8 * MIB
    member.start().wait_ready()
    assert member.value("/k") == "x" * 500_000
    # The watcher learns that events are missing.
    assert member.get("/other", f"?wait=true&waitIndex={last}").json()["errorCode"] == 401


def test_clients_that_do_not_read_hold_little_memory(start):
    member = start()
    value = "\x01键" * 500_000
    assert put_raw(member, "/d/k", value.encode()).status == 201
    assert member.get("/d").json()["node"]["nodes"][0]["value"] == value
    before = member.memory_kib()
    with contextlib.ExitStack() as stack:
        wires = [stack.enter_context(rawhttp.Wire(member.address, 60)) for _ in range(24)]
        for number, wire in enumerate(wires):
            query = ["/k", "?recursive=true", "/k?wait=true&waitIndex=1"][number % 3]
            wire.send(rawhttp.encode("GET", f"/v2/keys/d{query}"))
        for wire in wires:
            wire.socket.recv(1, socket.MSG_PEEK)
        assert member.request("GET", "/version").status == 200
        assert member.memory_kib() - before < 48 * 1024
        assert wires[2].response().json()["node"]["value"] == value
    whole = rawhttp.exchange(member.address, b"GET /v2/keys/d/k HTTP/1.0\r\n\r\n", half_close=True)
    assert json.loads(whole.partition(b"\r\n\r\n")[2])["node"]["value"] == value


def test_forms_users_and_members_are_bounded(start):
    member = start()
    response = member.request("PUT", "/v2/keys/k", headers=FORM, body=b"a&" * 100_000)
    assert (response.status, response.json()["errorCode"]) == (400, 210)
    role = {"role": "r", "permissions": {"kv": {"read": ["/" + "p" * 10_000]}}}
    assert member.request("PUT", "/v2/auth/roles/r", json_body=role).status == 201
    user = {"user": "u", "password": "pw", "roles": ["r"] * 1_000}
    assert member.request("PUT", "/v2/auth/users/u", json_body=user).status == 200
    for path in ("/v2/auth/users", "/v2/auth/users/u"):
        assert len(member.request("GET", path).body) < 20_000
    assert member.request("PUT", "/v2/auth/roles/s",
                          json_body={"role": "s", "x": [0] * 400_000}).status == 413
    assert member.add_member("http://" + "h" * 100_000 + ":1").status == 413
