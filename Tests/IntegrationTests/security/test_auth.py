"""Users, roles, passwords and tokens. Every caller and request gets the same result and message as
from etcd 3.4 (v2 API) and etcd 3.5 (v3 API). The tests use both releases of etcdctl, Python
clients, mixed clusters, and members that join later."""

import base64
import concurrent.futures
import dataclasses
import importlib.util
import json
import re
import sys

import pytest

import harness
import rawhttp
import twins
import v2_table_auth as v2
import v3_compare
import v3_reference
import v3_table_auth as v3
from auth_tools import CHEAP, basic, enable_v3, jwt, make_keys
from v3_client import Client
from v3_ctl import Ctl
from v3_reference import ETCD35, ETCDCTL34
from v3_twins import Twins, verdict

pytestmark = pytest.mark.release("3.5")
need34 = pytest.mark.skipif(not v3_reference.HAVE34, reason=v3_reference.WHY34)
need35 = pytest.mark.skipif(not v3_reference.HAVE35, reason=v3_reference.WHY35)

# The requests for which we differ from etcd 3.5.1 on purpose, each with its reason.
TRANSLATED = "3.5.1 does not translate the refusal of these"
OPEN = "3.5.1 lets anybody do this; later releases and ours do not"
KNOWN = {
    "Hash": TRANSLATED, "HashKV": TRANSLATED, "Defragment": TRANSLATED, "MoveLeader": OPEN,
    "Compact": OPEN, "Downgrade": OPEN,
    "Alarm {'action'": OPEN,
    "LeaseLeases": OPEN,
    "RoleGet {'role': 'root'}": "3.5.1 does not list the permissions of root",
    "Range {'key': 'l', 'range_end': 'k'}":
        "for a range of no key 3.5.1 decides by the shape of its tree of permissions",
}


# The callers without valid credentials, and the further requests that differ for them.
UNAUTHENTICATED_CALLERS = ("nobody", "wrong", "stale")
KNOWN_IF_UNAUTHENTICATED = ("LeaseGrant", "LeaseTimeToLive", "LeaseRevoke {'ID': 98}", "MemberList",
                            "Status", "Alarm")


def known(caller, case):
    return any(str(case).startswith(start) for start in KNOWN) or (
        caller in UNAUTHENTICATED_CALLERS and str(case).startswith(KNOWN_IF_UNAUTHENTICATED))


# MARK: v3, request by request


class Callers:
    """The tokens of every user, on both members of a pair."""

    def __init__(self, pair):
        self.pair = pair
        self.tokens = {member: {"wrong": "abcdefghijklmnop.1", "stale": "no token"}
                       for member in pair.members}
        for member in pair.members:
            for name, password in v3.PASSWORDS.items():
                answer = pair.clients[member].call("Authenticate", name=name, password=password)
                self.tokens[member][name] = answer.token

    def metadata(self, member, caller):
        token = self.tokens[member].get(caller)
        return (("token", token),) if token else ()

    def ask(self, caller, case):
        """Sends a request to both members, and returns the differences."""
        return v3_compare.difference(case, *(
            self.pair.call(member, dataclasses.replace(case, metadata=self.metadata(member, caller)))
            for member in self.pair.members))


@need35
@pytest.mark.smoke
def test_v3_permissions():
    found, total = [], 0

    def note(caller, case, lines):
        if lines and not known(caller, case):
            found.append("\n    ".join([f"{caller}: {case}", *lines]))

    with Twins(CHEAP) as pair:
        for case in v3.SETUP:
            sides = [v3_compare.lines_of(case, pair.call(member, case)) for member in pair.members]
            note("set-up", case, v3_compare.diff(*sides))
        callers = Callers(pair)
        for caller in v3.CALLERS:
            for case in v3.QUESTIONS:
                if caller == "root" and case.method in v3.NOT_FOR_ROOT:
                    continue
                total += 1
                note(caller, case, callers.ask(caller, case))
        for caller, case in v3.CHANGES:
            total += 1
            note(caller, case, callers.ask(caller, case))
    assert total > 700
    assert not found, verdict(found, total)


@need35
def test_v3_stricter_than_the_reference():
    """Our member makes the permission checks that etcd 3.5.1 omits and later releases make."""
    with Twins(CHEAP) as pair:
        for case in v3.SETUP:
            for member in pair.members:
                pair.call(member, case)
        callers = Callers(pair)
        ours = pair.ours
        for caller in ("nobody", "reader", "writer"):
            for case in v3.NESTED:
                named = dataclasses.replace(case, metadata=callers.metadata(ours, caller))
                answer = pair.call(ours, named)
                allowed = caller == "writer" and "prev_kv" in str(case) and "k4" in str(case)
                assert answer.ok == allowed, (caller, case, answer)
            mine = callers.metadata(ours, caller)
            client = pair.clients[ours]
            refused = "INVALID_ARGUMENT" if caller == "nobody" else "PERMISSION_DENIED"
            allowed = "INVALID_ARGUMENT" if caller == "nobody" else "OK"
            for method, fields, code in (
                    ("LeaseGrant", {"TTL": 600}, allowed), ("LeaseRevoke", {"ID": 12}, refused),
                    ("LeaseTimeToLive", {"ID": 12}, allowed), ("LeaseLeases", {}, refused),
                    ("Status", {}, allowed), ("MemberList", {}, allowed), ("Alarm", {}, allowed),
                    ("LeaseTimeToLive", {"ID": 12, "keys": True}, refused)):
                answer = client.call(method, fields, metadata=mine)
                assert answer.code == code, (caller, method, answer)
            for lease, code in ((11, "OK" if caller == "writer" else refused), (12, refused)):
                with client.stream("LeaseKeepAlive", {"ID": lease}, metadata=mine) as stream:
                    answer = stream.next()
                    assert getattr(answer, "code", "OK") == code, (caller, lease, answer)
            for method in ("MoveLeader", "Compact", "Downgrade"):
                answer = pair.clients[ours].call(
                    method, metadata=callers.metadata(ours, caller))
                assert answer.code == ("INVALID_ARGUMENT" if caller == "nobody" else
                                       "PERMISSION_DENIED"), (caller, method, answer)


@need35
def test_v3_watches():
    """A watch without read permission is rejected when it is created, and its stream stays open."""
    ranges = [{"key": "k1"}, {"key": "k", "range_end": "m"}, {"key": "k", "range_end": "n"},
              {"key": "z"}, {"key": "p"}]

    def watched(pair, callers, member, caller):
        lines = []
        stream = pair.clients[member].stream(
            "Watch", *[{"create_request": fields} for fields in ranges],
            metadata=callers.metadata(member, caller))
        try:
            for _ in ranges:
                answer = stream.next(10)
                reason = answer.cancel_reason
                lines.append((answer.created, answer.canceled,
                              reason.replace("rpc error: code = PermissionDenied desc = ", "")))
        finally:
            stream.close()
        return lines

    with Twins(CHEAP) as pair:
        for case in v3.SETUP:
            for member in pair.members:
                pair.call(member, case)
        callers = Callers(pair)
        for caller in ("root", "reader", "writer", "both", "odd", "bare"):
            theirs, ours = (watched(pair, callers, member, caller) for member in pair.members)
            assert ours == theirs, caller
        for caller, reason in (("nobody", "user name is empty"), ("wrong", "invalid auth token")):
            lines = watched(pair, callers, pair.ours, caller)
            assert all(canceled and reason in text for _, canceled, text in lines), lines


def test_v3_hostile_names(start):
    """Sends names that the database cannot store, keys of any length, and many wrong credentials."""
    member = start(flags=CHEAP)
    client = Client(member.client)
    longest = "n" * 32768
    assert client.call("RoleAdd", name=longest).ok
    for method, fields in (("RoleAdd", {"name": longest + "n"}),
                           ("UserAdd", {"name": longest + "n", "password": "p"})):
        answer = client.call(method, fields)
        assert answer.code == "INVALID_ARGUMENT" and "32768" in answer.message, answer
    answer = client.call("UserAdd", name="u", password="p" * 73)
    assert not answer.ok and "72" in answer.message
    assert client.call("Put", key="k" * 40000, value="v").ok
    assert client.call("Range", key="k" * 40000).count == 1
    assert client.call("RoleGrantPermission", name=longest,
                       perm={"permType": "READ", "key": "k" * 40000}).ok
    assert client.call("UserAdd", name="\u00e9", password="p").ok
    assert client.call("UserDelete", name="e\u0301").message == "etcdserver: user name not found"
    for token in ("x.99999999999999999999999", "x.18446744073709551615", ".", "", "a.b.c", "\t"):
        client.call("Range", key="k", metadata=(("token", token),), timeout=3)
    assert client.call("Range", key="k").ok
    client.close()


# MARK: v2, request by request


def header_of(caller):
    if caller in v2.PASSWORDS:
        return basic(caller, v2.PASSWORDS[caller])
    plain = base64.b64encode(b"root:rp").decode()
    return {
        "wrong password": basic("root", "wrong"), "ghost": basic("ghost", "x"),
        "no scheme": [("Authorization", plain)], "no base64": [("Authorization", "Basic !!")],
        "no colon": [("Authorization", "Basic " + base64.b64encode(b"root").decode())],
        "empty header": [("Authorization", "")],
    }.get(caller, [])


# The Raft index differs, because each program writes entries of its own.
V2_HEADERS = ("content-type", "allow", "x-etcd-cluster-id", "x-etcd-index", "location")


def v2_answer(member, row, caller="nobody"):
    method, target, *rest = row
    body = rest[0] if rest else None
    status_only = body == "status only"
    if body is None or status_only:
        data = b""
    else:
        data = (body if isinstance(body, str) else json.dumps(body)).encode()
    headers = header_of(caller)
    if target.startswith("/v2/members") and data:
        headers = [*headers, ("Content-Type", "application/json")]
    answer = rawhttp.request(member.address, method, target, headers=headers, body=data)
    if status_only:
        return answer.status
    body = ordered(answer.body)
    fields = sorted((name.lower(), value) for name, value in answer.headers
                    if name.lower() in V2_HEADERS)
    return answer.status, body, fields


def ordered(body):
    """Returns the response with the nodes of every directory sorted, because etcd does not define their order."""
    try:
        answer = json.loads(body)
    except ValueError:
        return body
    if not isinstance(answer, dict) or "node" not in answer:
        return body

    def walk(node):
        node["nodes"] = sorted(map(walk, node.get("nodes", [])), key=lambda each: each["key"])
        return node
    walk(answer["node"])
    return answer


@need34
@pytest.mark.parametrize("callers", [v2.FEW_CALLERS, v2.CALLERS], ids=["few", "all"])
@pytest.mark.long_except("few")
def test_v2_users_and_permissions(callers):
    found, total = [], 0
    with twins.Pair(v3_reference.ETCD34) as pair:
        def ask(row, caller="nobody"):
            nonlocal total
            total += 1
            theirs, ours = (v2_answer(member, row, caller) for member in pair.members)
            if theirs != ours:
                found.append(f"{caller}: {row}\n    - {theirs}\n    + {ours}")

        for row in v2.MANAGEMENT + v2.SETUP:
            ask(row)
        ask(("PUT", "/v2/auth/enable"))
        for number, caller in enumerate(callers):
            # The reference compares the password every time, which takes a while.
            rows = v2.QUESTIONS if caller in v2.THOROUGH else v2.QUESTIONS[number % 2::2]
            for row in rows:
                ask(row, caller)
        for row in v2.END:
            if row[0] in ("nobody", *v2.PASSWORDS):
                ask(row[1:], row[0])
            else:
                ask(row, "root")
    assert total > (500 if callers == v2.CALLERS else 250)
    assert not found, verdict(found, total).replace("etcd 3.5", "etcd 3.4")


def test_v2_changes_at_the_same_time(start):
    """Concurrent changes by two administrators are never lost. etcd does not promise this."""
    member = start()
    assert v2_answer(member, v2.user("u", password="p"))[0] == 201
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        rows = [v2.user("u", grant=[f"r{number}"]) for number in range(24)]
        statuses = [answer[0] for answer in pool.map(lambda row: v2_answer(member, row), rows)]
    assert statuses == [200] * 24
    record = json.loads(v2_answer(member, v2.user("u", grant=["last"]))[1])
    assert len(record["roles"]) == 25


# MARK: tools

CTL3 = """
user add root:rp | user add alice:ap | user add bob --no-password | role add root | role add r
role grant-permission r readwrite k --prefix | role grant-permission r read p
user grant-role root root | user grant-role alice r | user get alice --detail | auth status
auth enable | auth status | auth enable
get k1 | put k1 1 | user list
--user alice:ap put k1 1 | --user alice:ap get k1 | --user alice:ap get p
--user alice:ap put p 1 | --user alice:ap get "" --prefix | --user alice:ap get k --prefix
--user alice:ap del k1 --prev-kv | --user alice:ap del z | --user alice:ap user list
--user alice:ap user get alice | --user alice:ap user get root | --user alice:ap role get r
--user alice:ap role get root | --user alice:ap role list | --user alice:wrong get k1
--user ghost:x get k1 | --user bob:x get k1 | --user root:rp user list | --user root:rp role list
--user root:rp put z 1 | --user root:rp get "" --prefix | --user alice:ap lease grant 600
--user alice:ap put k2 2 --lease LEASE0 | --user alice:ap lease timetolive LEASE0 --keys
--user root:rp put z 2 --lease LEASE0 | --user alice:ap lease revoke LEASE0
--user root:rp lease revoke LEASE0 | --user alice:ap member list | --user alice:ap defrag
--user alice:ap member add x --peer-urls http://127.0.0.1:1
--user root:rp user passwd alice --interactive=false | --user alice:ap get k1
--user alice:new get k1 | --user root:rp user revoke-role alice r | --user alice:new get k1
--user root:rp role revoke-permission r p | --user root:rp role get r
--user root:rp user delete root | --user root:rp user revoke-role root root
--user root:rp role delete root | --user root:rp role delete r | --user alice:new get k1
--user root --password rp get z | --user root --password x get z | --user root:rp auth status
--user alice:new auth disable | --user root:rp auth disable | auth status | get z
--user root:rp get z
"""


def ctl_lines(text):
    for part in re.split(r"\n| \| ", text.strip()):
        yield [word.strip('"') for word in re.findall(r'"[^"]*"|\S+', part)]


@need34
@need35
@pytest.mark.parametrize("tool", ["3.4", "3.5"])
@pytest.mark.long_except("3.5")
def test_etcdctl_3(tool):
    found, total = [], 0
    with Twins(CHEAP) as pair:
        ids = [(f"{pair.states[member]['member']:x}", "MEMBER") for member in pair.members]
        sides = [Ctl([member], ids) for member in pair.members]
        for words in ctl_lines(CTL3):
            total += 1
            theirs, ours = (side.run(tool, *words, data="new\nnew\n") for side in sides)
            # The tool prints the text of a gRPC error; `defrag` is not translated by 3.5.1.
            if theirs != ours and words[-1] != "defrag" and words[-3:] != ["role", "get", "root"]:
                found.append(f"{words}\n    - {theirs}\n    + {ours}")
    assert not found, verdict(found, total)


CTL2 = """
user list | role list | user add u:p | user add u:p | user get u | role add r | role add r
role grant r -path /k/* -readwrite | role grant r -path /p -read | role get r
user grant u -roles r | user get u | user grant u -roles r | role grant r -path /p -read
auth enable | user add root:rp | auth enable | auth enable
get /k/a | set /k/a 1 | role list | user list
-u u:p set /k/a 2 | -u u:p get /k/a | -u u:p get /p | -u u:p set /p 1 | -u u:p ls /
-u u:p ls / --recursive | -u u:bad get /k/a | -u ghost:x get /k/a | -u u:p user list
-u root:rp user list | -u root:rp role list | -u root:rp role get guest | -u root:rp role get root
-u root:rp role revoke guest -path /* -write | set /k/a 3 | get /k/a
-u root:rp role remove guest | get /k/a | -u root:rp user revoke u -roles r | -u u:p get /k/a
-u root:rp user remove u | -u u:p get /k/a | -u root:rp role remove r | -u root:rp role remove r
-u root:rp user remove root | -u root:rp role remove root | -u u:p member list
-u u:p member add x http://127.0.0.1:1 | member remove 1 | -u root:rp set /z 1
-u root:rp auth disable | -u root:rp auth disable | set /z 2 | auth disable
"""


@need34
def test_etcdctl_2():
    found, total = [], 0
    with twins.Pair(v3_reference.ETCD34) as pair:
        for words in ctl_lines(CTL2):
            total += 1
            sides = []
            for member in pair.members:
                done = harness.run(
                    [ETCDCTL34, "--endpoints", member.client, *words], 30,
                    {"ETCDCTL_API": "2"}, data="new\n")
                text = (done.stdout + done.stderr).replace(member.client, "CLIENT")
                sides.append((done.returncode, text.replace(member.peer, "PEER")))
            if sides[0] != sides[1]:
                found.append(f"{words}\n    - {sides[0]}\n    + {sides[1]}")
    assert not found, verdict(found, total).replace("etcd 3.5", "etcd 3.4")


V3_PROGRAM = """
import sys, time
import etcd3
import etcd3.watch
port = int(sys.argv[1])
plain = etcd3.client(port=port)
plain.put("k", "0")
from etcd3 import etcdrpc
stub = plain.auth_stub if hasattr(plain, "auth_stub") else etcdrpc.AuthStub(plain.channel)
for name, password in (("root", "rp"), ("u", "p")):
    stub.UserAdd(etcdrpc.AuthUserAddRequest(name=name, password=password))
for role in ("root", "r"):
    stub.RoleAdd(etcdrpc.AuthRoleAddRequest(name=role))
stub.UserGrantRole(etcdrpc.AuthUserGrantRoleRequest(user="root", role="root"))
stub.UserGrantRole(etcdrpc.AuthUserGrantRoleRequest(user="u", role="r"))
request = etcdrpc.AuthRoleGrantPermissionRequest(name="r")
request.perm.permType, request.perm.key = 2, b"k"
stub.RoleGrantPermission(request)
stub.AuthEnable(etcdrpc.AuthEnableRequest())

def connect_as(name, password):
    # The library sends tokens over TLS only; without it they travel as metadata.
    client = etcd3.client(port=port)
    answer = stub.Authenticate(etcdrpc.AuthenticateRequest(name=name, password=password))
    client.metadata = (("token", answer.token),)
    client.watcher = etcd3.watch.Watcher(
        etcdrpc.WatchStub(client.channel), timeout=client.timeout, metadata=client.metadata)
    return client
root, user = connect_as("root", "rp"), connect_as("u", "p")
user.put("k", "1")
print(user.get("k")[0], root.get("k")[0])
for what in (lambda: user.put("z", "1"), lambda: plain.get("k"), lambda: user.delete("k2"),
             lambda: connect_as("u", "x")):
    try:
        what()
        print("allowed")
    except Exception as error:
        print(error.code(), error.details())
events, cancel = user.watch("k")
user.put("k", "2")
print(next(events).value)
cancel()
"""


@need35
def test_python_v3_client():
    if importlib.util.find_spec("etcd3") is None:
        pytest.skip("needs the Python package etcd3")

    def play(binary):
        member = harness.single(binary, flags=CHEAP)
        try:
            done = harness.run(
                [sys.executable, "-c", V3_PROGRAM, str(member.address[1])], 60,
                {"PYTHONWARNINGS": "ignore", "PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION": "python"})
            return done.stdout.splitlines(), done.returncode, done.stderr[-800:]
        finally:
            member.close()

    theirs, ours = play(ETCD35), play(harness.OURS)
    assert theirs[1] == 0, theirs
    assert ours[:2] == theirs[:2], ours


def test_python_v2_client(start):
    import etcd
    from etcd.auth import Auth, EtcdRole, EtcdUser
    member = start()
    host, port = member.address
    plain = etcd.Client(host=host, port=port)
    root = EtcdUser(plain, "root")
    root.password = "rp"
    root.write()
    role = EtcdRole(plain, "r")
    role.grant("/k/*", "RW")
    role.write()
    user = EtcdUser(plain, "u")
    user.password = "p"
    user.roles = ["r"]
    user.write()
    Auth(plain).active = True
    admin = etcd.Client(host=host, port=port, username="root", password="rp")
    assert Auth(admin).active and EtcdUser(admin, "u").names[0]["user"] == "root"
    guest = EtcdRole(admin, "guest")
    guest.read()
    guest.revoke("/*", "RW")
    guest.write()
    named = etcd.Client(host=host, port=port, username="u", password="p")
    assert named.write("/k/a", "1").value == "1"
    for client, key in ((named, "/z"), (plain, "/k/a")):
        with pytest.raises(etcd.EtcdInsufficientPermissions):
            client.write(key, "1")
    Auth(admin).active = False
    assert plain.write("/z", "1").value == "1"


# MARK: clusters


def check_v3(client, token):
    """Checks what one member permits, whichever member has issued the token."""
    mine = (("token", token),)
    assert client.call("Put", key="k", value="1", metadata=mine).ok
    assert client.call("Range", key="k", metadata=mine).count == 1
    assert client.call("Put", key="z", metadata=mine).code == "PERMISSION_DENIED"
    assert client.call("Put", key="k").message == "etcdserver: user name is empty"
    assert client.call("Range", key="z", metadata=mine).code == "PERMISSION_DENIED"


@need35
def test_mixed_cluster_v3():
    """Users that are created and enabled through etcd apply to our members, and the other way round. A token of any
    member is valid on every member."""
    with harness.Cluster(3, [ETCD35, harness.OURS, harness.OURS], flags=CHEAP) as cluster:
        clients = [Client(member.client) for member in cluster.members]
        enable_v3(clients[0])
        for issuer in clients:
            token = issuer.call("Authenticate", name="u", password="p").token
            for client in clients:
                check_v3(client, token)
        root = (("token", clients[1].call("Authenticate", name="root", password="p").token),)
        assert clients[1].call("UserChangePassword", name="u", password="q", metadata=root).ok
        for client in clients:
            assert client.call("Authenticate", name="u", password="q").ok
            assert not client.call("Authenticate", name="u", password="p").ok
        revisions = {client.call("AuthStatus", metadata=root).authRevision for client in clients}
        assert len(revisions) == 1
        # A lease with keys expires although no user authenticates that deletion.
        lease = clients[1].call("LeaseGrant", TTL=5, metadata=root).ID
        assert clients[1].call("Put", key="leased", lease=lease, metadata=root).ok
        harness.eventually(
            lambda: clients[2].call("Range", key="leased", metadata=root).count == 0, 20,
            "the end of a lease")
        for client in clients:
            client.close()


@need34
def test_mixed_cluster_v2():
    with harness.Cluster(3, [v3_reference.ETCD34, harness.OURS, harness.OURS]) as cluster:
        go, us, other = cluster.members

        def ask(member, row, caller="nobody"):
            return v2_answer(member, row, caller)[0]

        assert ask(go, v2.user("root", password="rp")) == 201
        assert ask(us, v2.role("reading", permissions=v2.kv(["/r/*"]))) == 201
        assert ask(go, v2.user("reader", password="a")) == 201
        assert ask(us, v2.user("reader", grant=["reading"])) == 200
        assert ask(us, ("PUT", "/v2/auth/enable")) == 200
        for member in cluster.members:
            harness.eventually(
                lambda m=member: b"true" in v2_answer(m, ("GET", "/v2/auth/enable"))[1], 10, "auth")
            assert ask(member, ("GET", "/v2/auth/users"), "root") == 200
            assert ask(member, ("GET", "/v2/auth/users"), "reader") == 401
            assert ask(member, ("GET", "/v2/keys/r/none"), "reader") == 404
            assert ask(member, ("GET", "/v2/keys/w"), "reader") == 401
        assert ask(go, v2.role("guest", revoke=v2.kv(["/*"], ["/*"])), "root") == 200
        for member in (us, other, go):
            harness.eventually(
                lambda m=member: ask(m, ("PUT", "/v2/keys/x?value=1")) == 401, 10, "guest")
        assert ask(us, v2.user("reader", password="new"), "root") == 200
        harness.eventually(
            lambda: ask(go, ("GET", "/v2/keys/r/none"), "reader") == 401, 10, "a new password")
        assert ask(go, ("DELETE", "/v2/auth/enable"), "root") == 200
        harness.eventually(
            lambda: ask(us, ("PUT", "/v2/keys/x?value=1")) in (200, 201), 10, "no auth")


def test_new_member_and_restart():
    """The users and roles of both APIs arrive in a snapshot after the Raft log is compacted, and survive a restart."""
    flags = [*CHEAP, "--snapshot-count", "20", "--experimental-snapshot-catchup-entries", "5"]
    with harness.Cluster(1, flags=flags) as cluster:
        first = cluster.members[0]
        client = Client(first.client)
        assert v2_answer(first, v2.user("root", password="rp"))[0] == 201
        enable_v3(client)
        root = (("token", client.call("Authenticate", name="root", password="p").token),)
        for _ in range(60):
            assert client.call("Put", key="k", value="0", metadata=root).ok
        # While only v3 authentication is enabled, these requests need the v3 user root.
        by_token = [("Authorization", root[0][1])]
        for path, body in (("/v2/members", {"peerURLs": ["http://h:1"]}), ("/v2/auth/enable", {})):
            method = "POST" if path == "/v2/members" else "PUT"
            assert first.request(method, path, json_body=body).status == 401
        late = cluster.add("late", headers=by_token)
        assert first.request("PUT", "/v2/auth/enable", headers=by_token).status == 200
        later = Client(late.client)

        def check(target, calls):
            token = harness.eventually(
                lambda: calls.call("Authenticate", name="u", password="p").token, 20, "authentication")
            check_v3(calls, token)
            assert v2_answer(target, ("GET", "/v2/auth/users"))[0] == 401
            assert v2_answer(target, ("GET", "/v2/auth/users"), "root")[0] == 200

        check(late, later)
        later.close()
        for member in (late, first):
            member.kill()
        for member in (first, late):
            member.start()
        for member in (first, late):
            member.wait_ready()
        for member in (first, late):
            calls = Client(member.client)
            check(member, calls)
            calls.close()
        client.close()


# MARK: signed tokens


@need35
@pytest.mark.parametrize("method", ["RS256", "PS384", "ES384", "HS512"])
def test_signed_tokens_with_the_reference(method, tmp_path):
    """etcd and our member accept each other's tokens, until the users or roles change."""
    secret, public = make_keys(str(tmp_path), method)
    with Twins([*CHEAP, *jwt(method, secret, public)]) as pair:
        ours = pair.clients[pair.ours]
        tokens = []
        for member in pair.members:
            enable_v3(pair.clients[member])
            tokens.append(pair.clients[member].call("Authenticate", name="u", password="p").token)
        heads = [base64.urlsafe_b64decode(token.split(".")[0] + "==") for token in tokens]
        assert heads[0] == heads[1]
        claims = [json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "==="))
                  for token in tokens]
        assert [sorted(claim) for claim in claims] == [["exp", "revision", "username"]] * 2
        assert claims[0]["revision"] == claims[1]["revision"]
        for member in pair.members:
            for token in tokens:
                check_v3(pair.clients[member], token)
            client = pair.clients[member]
            root = (("token", client.call("Authenticate", name="root", password="p").token),)
            assert client.call("RoleAdd", name="more", metadata=root).ok
            answers = [client.call("Range", key="k", metadata=(("token", token),))
                       for token in tokens]
            for answer in answers:
                # etcd 3.5.1 does not translate this error.
                assert (answer.code, answer.message) in [
                    ("INVALID_ARGUMENT", "etcdserver: revision of auth store is old"),
                    ("UNKNOWN", "auth: revision in header is old")][:1 if client is ours else 2]
            tampered = tokens[0][:-8] + ("A" * 8)
            answer = client.call("Range", key="k", metadata=(("token", tampered),))
            assert answer.code == "UNAUTHENTICATED"


def test_signed_tokens_without_the_reference(start, tmp_path):
    """Covers EdDSA, which etcd 3.5.1 lacks, a member that has only the public key, and a restart."""
    secret, public = make_keys(str(tmp_path), "EdDSA")
    member = start(flags=[*CHEAP, *jwt("EdDSA", secret, public)])
    client = Client(member.client)
    enable_v3(client)
    token = client.call("Authenticate", name="u", password="p").token
    check_v3(client, token)
    client.close()
    member.kill()
    member.flags = [*CHEAP, *jwt("EdDSA", "", public)]
    member.start().wait_ready()
    client = Client(member.client)
    check_v3(client, token)
    answer = client.call("Authenticate", name="u", password="p")
    assert (answer.code, answer.message) == (
        "UNKNOWN", "auth: token signing attempted with verify-only key")
    client.close()


@pytest.fixture(scope="module")
def unrelated_keys(tmp_path_factory):
    """A private RSA key, and the public key of another one. Each takes half a second to generate."""
    (key, _), (_, public) = (make_keys(str(tmp_path_factory.mktemp("keys")), "RS256") for _ in range(2))
    return key, public


@pytest.mark.parametrize("option, text", [
    ("jwt", "auth: invalid auth options"), ("jwt,sign-method=RS256", "auth: missing key data"),
    ("jwt,sign-method=XX1", "auth: invalid auth options"), ("nonsense", "auth: invalid auth"),
    ("jwt,sign-method=RS256,priv-key=/nowhere", "auth: invalid auth options"),
    ("jwt,sign-method=RS256,priv-key=KEY,pub-key=OTHER",
     "auth: public and private keys don't match"),
    ("jwt,sign-method=ES256,priv-key=KEY", "not a PEM file with a key for ES256"),
])
@pytest.mark.smoke
def test_refused_options(option, text, unrelated_keys):
    key, public = unrelated_keys
    member = harness.Member("refused")
    try:
        member.start(["--auth-token", option.replace("KEY", key).replace("OTHER", public)])
        assert member.wait_exit() == 1
        assert text in member.log(), member.log_tail()
    finally:
        member.close()


def test_empty_range_end_names_one_key(start):
    """Before 3.7.5, etcd checked such a request for one key, and executed it for all keys from there on."""
    member = start(flags=CHEAP)
    with Client(member.client) as client:
        for key in ("k", "secret"):
            client.put(key, "1")
        enable_v3(client)
        user, root = ([("token", client.call("Authenticate", name=name, password="p").token)] for name in ("u", "root"))
        # A library omits an empty field, so these are the bytes of the key and of `range_end`.
        request = b"\x0a\x01k\x12\x00"
        assert [pair.key for pair in client.call("Range", request, metadata=user).kvs] == [b"k"]
        found = client.call("Txn", b"\x12\x07\x0a\x05" + request, metadata=user).responses[0].response_range
        assert [pair.key for pair in found.kvs] == [b"k"]
        assert client.call("DeleteRange", request, metadata=user).deleted == 1
        assert client.call("Txn", b"\x12\x07\x1a\x05" + request, metadata=user).ok
        assert client.call("Range", key="secret", metadata=root).count == 1
