"""Who may do what: every method and path of every port, for each kind of caller, in each state of both
authentications. A new route needs a row here."""

import contextlib
import http.client
import json
import re
import ssl

import pytest

import auth_states
import harness
import tls_certs
import tls_member
import v3_messages
from auth_tools import CHEAP, basic
from v3_client import Answer, Client, credentials
from v3_messages import METHODS

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd has other rules")

# The callers are an anonymous client, a team, root, and a proxy whose certificate has the name root. A certificate
# names a user only in gRPC calls. Without authentication, all callers pass.
CALLERS = "atrp"
STATES = ["v3", "v2", "v2 with guest", "both"]
NEEDS = {
    "nothing": "atrp atrp atrp atrp",
    "v3 user": "tr atrp atrp tr",
    "v3 root": "r atrp atrp r",
    "any user": "tr tr tr tr",
    "any root": "r r r r",
    "team's v2 key": "tr tr atr tr",
    "other v2 key": "r r ar r",
    "a member": "- - - -",
}
# The states that follow from enabling one authentication.
ENABLED = {"none": ["v3", "v2", "v2 with guest"], "v3": ["both"], "v2": ["both"], "v2 with guest": ["both"]}

KEY = {"key": "/team/k"}
LEADER = {"leader": {"name": "/team/e", "key": "/team/x", "rev": 1}}
PEER = {"peerURLs": ["OWN"]}
# A permitted call fails or changes nothing that matters, except for the switches.
CALLS = [
    ("nothing", "Health.Check Health.List Health.Watch", {}),
    ("nothing", "Authenticate", {"name": "nobody"}),
    ("v3 user", "Range RangeStream Put DeleteRange Unlock", KEY),
    ("v3 root", "Range RangeStream Put DeleteRange Unlock", {"key": "/other"}),
    ("v3 user", "Txn", {"success": [{"request_put": KEY}]}),
    ("v3 root", "Txn", {"success": [{"request_put": {"key": "/other"}}]}),
    ("v3 user", "Watch", {"create_request": KEY}),
    ("v3 root", "Watch", {"create_request": {"key": "/other"}}),
    ("v3 user", "Lock Campaign", {"name": "/team/l", "lease": 1}),
    ("v3 user", "Leader Observe", {"name": "/team/e"}),
    ("v3 user", "Proclaim Resign", LEADER),
    ("v3 user", "LeaseGrant", {"TTL": 1}),
    ("v3 user", "LeaseRevoke LeaseKeepAlive LeaseTimeToLive", {"ID": 1}),
    ("v3 user", "LeaseLeases MemberList Status Alarm Times Leases", {}),
    ("any root", "Clients Top", {}),
    ("nothing", "AuthStatus", {}),
    ("v3 root", "Alarm", {"action": "DEACTIVATE", "alarm": "NOSPACE"}),
    ("v3 root", "Compact", {"revision": 1 << 40}),
    ("v3 root", "Defragment Hash HashKV MoveLeader Downgrade MemberRemove MemberPromote UserList RoleList", {}),
    ("v3 root", "UserGet UserDelete UserChangePassword UserRevokeRole", {"name": "nobody"}),
    ("v3 root", "UserAdd RoleAdd", {"name": "team"}),
    ("v3 root", "UserGrantRole", {"user": "nobody", "role": "team"}),
    ("v3 root", "RoleGet RoleDelete RoleRevokePermission", {"role": "nobody"}),
    ("v3 root", "RoleGrantPermission", {"name": "nobody", "perm": KEY}),
    ("v3 root", "AuthDisable", {}),
    # The ways to the v2 keys.
    ("any root", "Snapshot AuthEnable", {}),
    ("any root", "MemberAdd MemberUpdate", PEER),
    ("any root", "UserAdd", {"name": "root", "password": "other"}),
    ("any root", "UserChangePassword", {"name": "root", "password": "x" * 100}),
    ("any root", "UserGrantRole", {"user": "nobody", "role": "root"}),
]
SWITCHES = {"AuthEnable", "AuthDisable", "/v2/auth/enable"}
ALL_METHODS = METHODS | {
    name: v3_messages.Method(name, f"/etcdswift.{service}/{name}", *[v3_messages.MESSAGE["StatusRequest"]] * 2, "unary",
                             f"/v3/{service}/{name}".lower())
    for service, name in [("History", "Times"), ("Usage", "Clients"), ("Usage", "Top"), ("Usage", "Leases")]}
OLD_GATEWAY_PATHS = {f"/v3/lease/{name}": [f"/v3/kv/lease/{name}"] for name in ("revoke", "timetolive", "leases")}

VERBS = ["GET", "HEAD", "PUT", "POST", "DELETE"]
MONITORING = "/metrics /health /livez /readyz /livez/serializable_read /readyz/non_learner"
# Other methods of these paths must fail for all callers.
PATHS = [
    ("nothing", "GET HEAD PUT POST DELETE", MONITORING + " /console"),
    ("nothing", "GET", "/version /debug/vars /members/waiting"),
    ("nothing", "GET HEAD", "/console/ /console/api.js"),
    ("any user", "GET HEAD", "/console/status /console/findings"),
    ("v3 root", "GET", "/debug/lockouts"),
    ("v3 user", "GET", "/v2/members /v2/members/leader /v2/stats/self /v2/stats/leader /v2/stats/store"),
    ("v3 user", "GET HEAD", "/v2/machines"),
    ("v3 user", "GET", "/v2/auth/enable"),
    ("any root", "PUT DELETE", "/v2/auth/enable"),
    ("any root", "PUT POST DELETE", "/v2/members /v2/members/1 /v2/members/leader"),
    ("any root", "GET", "/v2/auth/users /v2/auth/roles"),
    ("any root", "GET PUT DELETE", "/v2/auth/users/nobody /v2/auth/roles/nobody"),
    ("any root", "PUT", "/config/local/log"),
    ("team's v2 key", "GET HEAD PUT POST DELETE", "/v2/keys/team/k"),
    ("other v2 key", "GET HEAD PUT POST DELETE", "/v2/keys/other /v2/keys/"),
]
# The peer port trusts whoever its TLS settings admit. Only a promotion comes from a client, through another member.
PEER_PATHS = [
    ("nothing", "GET", "/members /members/status /members/hashkv /members/wait /members/state/1 /members/ticket "
                       "/version /downgrade/enabled /raft/probing /raft/stream/message/1"),
    ("nothing", "POST", "/raft /raft/snapshot /leases /leases/internal /leases/renewals /leases/times "
                        "/members/database /members/database/1"),
    ("v3 root", "POST", "/members/promote/1"),
    ("a member", "POST", "/members/usage /members/usage/asked"),
]
REFUSAL = re.compile("permission denied|user name is empty|invalid auth token|CommonName of client")


class Web:
    """A connection of one caller to one port."""

    def __init__(self, url, context=None):
        place = url.partition("://")[2]
        self.connection = (http.client.HTTPSConnection(place, context=context, timeout=60) if context
                           else http.client.HTTPConnection(place, timeout=60))

    def close(self):
        self.connection.close()

    def send(self, verb, path, headers=(), body=None, is_stream=False):
        """Returns the status, or 401 for any refusal."""
        self.connection.request(verb, path, body, dict(headers))
        response = self.connection.getresponse()
        text = (response.readline() if is_stream else response.read()).decode(errors="replace")
        if is_stream:
            self.close()
            # As in etcd, a refused Observe ends without an error and without a response.
            text = text or "permission denied"
        return 401 if response.status == 403 or REFUSAL.search(text) and path != "/console/api.js" else response.status


class Scene:
    def __init__(self, stack, directory):
        ca = tls_certs.CA(directory, "ca")
        proxy = ca.leaf("proxy", cn="root")
        self.metrics = f"http://127.0.0.1:{harness.free_port()}"
        self.member = member = stack.enter_context(contextlib.closing(tls_member.SecureMember(
            "access", client_flags=tls_member.tls_flags(ca, ca.leaf("server", san="IP:127.0.0.1", usage="serverAuth")),
            flags=[*CHEAP, "--listen-metrics-urls", self.metrics])))
        member.start().wait_ready()
        auth_states.add_v3_users(member)
        auth_states.add_v2_users(member)
        context = ssl.create_default_context(cafile=ca.cert)
        context.load_cert_chain(proxy.cert, proxy.key)
        self.plain, self.secure, self.metrics_port, self.peer_port = (
            stack.enter_context(contextlib.closing(web))
            for web in (Web(member.client), Web(member.secure, context), Web(self.metrics), Web(member.peer)))
        self.client = stack.enter_context(Client(member.client))
        self.certified = stack.enter_context(Client(member.secure, tls=credentials(ca, proxy)))
        self.client.put("/team/e/1", "a leader")
        self.known = {}

    def results(self, state):
        if state not in self.known:
            self.known[state] = {row[:-1]: row[-1] for row in self.outcomes(state)}
        return self.known[state]

    def outcomes(self, state):
        """Yields the interface, the request, its need, the caller, and whether the caller has passed."""
        auth_states.enter(self.member, state)
        for caller in CALLERS:
            self.log_in(caller)
            for interface, name, need, send in self.requests(caller):
                passed = send()
                yield interface, name, need, caller, passed
                if passed and name.split()[0] in SWITCHES and not name.endswith("GET"):
                    auth_states.enter(self.member, state)
                    self.log_in(caller)

    def log_in(self, caller):
        name = {"t": "team", "r": "root"}.get(caller)
        self.password = basic(name, auth_states.PASSWORD) if name else []
        self.metadata = auth_states.token(self.client, name) if name else []
        self.token = [("Authorization", value) for _, value in self.metadata]

    def requests(self, caller):
        web, client = (self.secure, self.certified) if caller == "p" else (self.plain, self.client)
        for need, names, fields in CALLS:
            fields = {"peerURLs": [self.member.peer]} if fields is PEER else fields
            for method in (ALL_METHODS[name] for name in names.split()):
                title = f"{method.name} {method.path} {fields}"
                yield "gRPC", title, need, lambda: self.call(client, method, fields)
                body = json.dumps(v3_messages.as_json(v3_messages.build(method.request, fields)))
                for path in [method.gateway, *OLD_GATEWAY_PATHS.get(method.gateway, [])] if method.gateway else []:
                    # This header lets the request of a proxy reach the gateway.
                    yield "gateway", f"{title} {path}", need, lambda: web.send(
                        "POST", path, [*self.token, ("X-Etcd-Console", "1")], body, method.kind != "unary") != 401
        served = {(verb, path): need for need, verbs, paths in PATHS
                  for verb in verbs.split() for path in paths.split()}
        for path in dict.fromkeys(path for _, path in served):
            for verb in VERBS:
                if need := served.get((verb, path)):
                    yield "HTTP", f"{path} {verb}", need, lambda: self.page(web, verb, path) != 401
                else:
                    assert web.send(verb, path, self.password) in (401, 404, 405), (verb, path)
            status = self.metrics_port.send("GET", path, self.password)
            assert status in ((200, 503) if path in MONITORING.split() else (404,)), path
        for need, verb, paths in PEER_PATHS:
            for path in paths.split():
                yield "peer", f"{path} {verb}", need, lambda: self.peer_port.send(verb, path, self.token) != 401

    def call(self, client, method, fields):
        if method.kind == "unary":
            answer = client.raw(method.path, v3_messages.build(method.request, fields).SerializeToString(),
                                metadata=self.metadata)
        else:
            with client.stream(method, fields, metadata=self.metadata) as stream:
                answer = stream.next()
            if isinstance(answer, Answer) and answer.ok:
                return False
        return not REFUSAL.search(getattr(answer, "cancel_reason", "") + getattr(answer, "message", ""))

    def page(self, web, verb, path):
        if path != "/console/findings":
            return web.send(verb, path, self.password)
        # The findings take seconds, but a refusal does not. The status comes after the same check.
        if web.send(verb, "/console/status", self.password) != 401:
            return 200
        return web.send(verb, path, self.password)


@pytest.fixture(scope="module")
def scene(tmp_path_factory):
    with contextlib.ExitStack() as stack:
        yield Scene(stack, tmp_path_factory.mktemp("access"))


def test_every_route_has_a_row(scene):
    def paths_in(*folders):
        code = "".join(file.read_text() for folder in folders for file in harness.ROOT.glob(f"Sources/**/{folder}"))
        return {path.rstrip("/") for path in re.findall(r'"(/[a-z][\w/-]*)["\\]', code)}

    def listed(table):
        paths = [path for _, _, paths in table for path in paths.split()]
        return {"/".join(parts[:end]) for parts in (path.split("/") for path in paths) for end in range(2, 6)}
    methods = [ALL_METHODS[name] for _, names, _ in CALLS for name in names.split()]
    registered = re.findall(r'(?m)^grpc_server_started_total\{grpc_method="(\w+)",grpc_service="([\w.]+)"',
                            scene.member.request("GET", "/metrics").body.decode())
    assert {f"/{service}/{name}" for name, service in registered} == {method.path for method in methods}
    assert paths_in("EtcdGRPC/Services/*.swift", "EtcdGRPC/Recipes/*.swift") == {
        path for method in methods if method.gateway
        for path in (method.gateway, *OLD_GATEWAY_PATHS.get(method.gateway, []))}
    # Parts of paths, and the beginnings of the gateway's paths.
    parts = {"/enable", "/auth/authenticate", "/v3", "/v3beta", "/proc/self/statm"}
    assert paths_in("EtcdHTTP/**/*.swift", "LockedOutClients.swift") - parts <= listed(PATHS)
    assert paths_in("PeerPath.swift", "ClusterQueries.swift", "DatabaseDelivery.swift", "PeerReport.swift",
                    "MemberWait.swift", "AdmissionHandler.swift", "PeerUsage.swift"
                    ) <= listed(PEER_PATHS) | listed(PATHS)


@pytest.mark.parametrize("state", ["none", *STATES])
def test_table(scene, state):
    wrong = []
    for (interface, name, need, caller), has_passed in scene.results(state).items():
        permitted = dict(zip(STATES, NEEDS[need].split())).get(state, "" if need == "a member" else CALLERS)
        acts_as = {"gRPC": "r", "peer": "a"}.get(interface, "p") if caller == "p" else caller
        if has_passed != (acts_as in permitted):
            wrong.append((interface, name, caller, has_passed))
    assert not wrong, "\n".join(map(str, wrong))


def test_enabling_an_authentication_turns_no_refusal_into_a_success(scene):
    assert not [(state, later, request) for state, laters in ENABLED.items() for later in laters
                for request, has_passed in scene.results(state).items()
                if not has_passed and scene.results(later)[request]]
