"""Our gRPC proxy returns the same responses as the member behind it, and as the proxy of etcd 3.5.1. Both proxies work
side by side on one cluster."""

import json
import os
import subprocess

import pytest

import harness
import rawhttp
import v3_compare
import v3_reference
import v3_table_admin
import v3_table_kv
import v3_table_streams
from harness import OURS, Cluster, Member, eventually, is_go, run
from notify_socket import NotifySocket
from tls_certs import CA
from v3_client import Answer, Client, done
from v3_proxy import Proxy
from v3_reference import ETCD35, ETCDCTL35
from v3_twins import Transcript, Twins, verdict
from watching import in_background

pytestmark = [pytest.mark.release("3.5"),
              pytest.mark.skipif(not v3_reference.HAVE35, reason=v3_reference.WHY35)]
ours_only = pytest.mark.skipif(is_go(OURS), reason="the reference does otherwise")


class ProxyTwins(Twins):
    """Two members of etcd with equal IDs. Our proxy is in front of the second one, and `front` (a program, or None) in
    front of the first one."""

    def __init__(self, front=None):
        super().__init__(ours=ETCD35)
        self.proxies = {member: Proxy(program, [member.client], ["--advertise-client-url="])
                        for program, member in zip((front, OURS), self.members) if program}

    def __enter__(self):
        super().__enter__()
        try:
            for member, proxy in self.proxies.items():
                proxy.start()
                self.clients[member].close()
                self.clients[member] = Client(proxy.client)
            return self
        except BaseException:
            self.close()
            raise

    def close(self):
        for proxy in self.proxies.values():
            proxy.close()
        super().close()


TABLES = {"kv": v3_table_kv.CASES, **v3_table_admin.TABLES}


@pytest.mark.parametrize("table", TABLES)
@pytest.mark.long_except("kv", "lease", "lock and election", "auth")
def test_same_as_member(table):
    """The proxy changes nothing, except that it has a limit of its own for requests."""
    with ProxyTwins() as pair:
        found = pair.run(TABLES[table])
    found = [text for text in found if "trying to send message larger than max" not in text]
    if text := verdict(found, len(TABLES[table])):
        pytest.fail(text, pytrace=False)


def stops_reference(fields):
    """Returns whether a request contains an empty operation, which crashes etcd's proxy."""
    if isinstance(fields, dict):
        return any(stops_reference(value) or name in ("success", "failure") and {} in value
                   for name, value in fields.items())
    return isinstance(fields, list) and any(stops_reference(item) for item in fields)


@pytest.mark.parametrize("table", ["kv", "lease", "maintenance"])
@pytest.mark.long_except("lease")
def test_same_as_reference(table):
    """etcd's proxy loses the status code of errors about keys and leases."""
    cases = [case for case in TABLES[table] if not stops_reference(case.fields)]
    with ProxyTwins(ETCD35) as pair:
        for case in cases:
            theirs, ours = (pair.call(member, case) for member in pair.members)
            if theirs.code == "UNKNOWN":
                theirs.code = ours.code
            assert not (lines := v3_compare.difference(case, theirs, ours)), (case, lines)


@pytest.mark.long
def test_same_streams():
    """Scripts that depend on their revisions have members of their own."""
    found = []

    def play(pair, name):
        lines = v3_compare.diff(*(Transcript(pair, member).play(v3_table_streams.SCRIPTS[name])
                                  for member in pair.members))
        found.extend([f"{name}:\n    " + "\n    ".join(lines)] if lines else [])
    with ProxyTwins() as shared:
        for name, script in v3_table_streams.SCRIPTS.items():
            if name == "progress without watches":
                # etcd 3.5.1 responds to this request. Later releases, our member and our proxy do not.
                continue
            if v3_table_streams.FILLED[0] in script:
                with ProxyTwins() as own:
                    play(own, name)
            else:
                shared.empty()
                play(shared, name)
    if text := verdict(found, len(v3_table_streams.SCRIPTS)):
        pytest.fail(text, pytrace=False)


# --- what a proxy is for


def metric(text, name):
    return next(float(line.split()[-1]) for line in text.splitlines() if line.startswith(name + " "))


def page(member, path):
    return member.request("GET", path).body.decode()


def test_shared_watches(start, closing):
    """The member has one watch for all clients, on whichever of the proxy's threads they are."""
    member = start(binary=ETCD35)
    proxy = closing(Proxy(OURS, [member.client])).start()
    clients = [closing(Client(proxy.client)) for _ in range(8)]
    watches = [client.watch("k", prev_kv=number % 2 == 1) for number, client in enumerate(clients)]
    eventually(lambda: metric(page(member, "/metrics"), "etcd_debugging_mvcc_watcher_total") <= 2,
               20, "one watch")
    assert metric(page(proxy, "/proxy/metrics"), "etcd_grpc_proxy_watchers_coalescing_total") > 0
    # One write goes directly to the member, and one through the proxy.
    with Client(member.client) as direct:
        direct.put("k", "1")
    clients[0].put("k", "2")
    for number, watch in enumerate(watches):
        events = [watch.next().events[0] for _ in range(2)]
        assert [event.kv.value for event in events] == [b"1", b"2"]
        assert [event.HasField("prev_kv") for event in events] == [False, number % 2 == 1]
        watch.close()
    eventually(lambda: metric(page(member, "/metrics"), "etcd_debugging_mvcc_watcher_total") <= 1,
               20, "no watch")


@ours_only
def test_watches_share_streams(start, closing):
    """The proxy serves more watches than the member allows streams. A stream ends with its last watch."""
    member = start(flags=["--max-concurrent-streams=10"])
    client = closing(Client(closing(Proxy(OURS, [member.client])).start().client))

    def streams():
        return metric(page(member, "/metrics"), "etcd_debugging_mvcc_watch_stream_total")
    watches = [client.watch(f"k{number}") for number in range(30)]
    eventually(lambda: streams() == 1, 20, "one stream")
    for number, watch in enumerate(watches):
        client.put(f"k{number}")
        assert watch.next().events[0].kv.key == f"k{number}".encode()
        watch.close()
    eventually(lambda: streams() == 0, 20, "no stream")


@ours_only
def test_calls_wait_for_a_restart(start, closing):
    """As with etcd's proxy, even the streams that require a leader continue after the restart."""
    member = start()
    client = closing(Client(closing(Proxy(OURS, [member.client])).start().client))
    lease = client.grant(600).ID
    watch, keep_alives = closing(client.watch("k")), closing(client.stream("LeaseKeepAlive"))
    demanding = [closing(client.stream(method, metadata=[("hasleader", "true")]))
                 for method in ("Watch", "LeaseKeepAlive")]
    member.kill()
    assert client.call("Range", key="k", timeout=0.5).code == "DEADLINE_EXCEEDED"
    put = in_background(lambda: client.put("k", "1"))
    keep_alives.send({"ID": lease})
    demanding[0].send({"create_request": {"key": "k"}})
    demanding[1].send({"ID": lease})
    member.start()
    assert watch.next().events[0].kv.mod_revision == put().header.revision
    assert keep_alives.next().TTL == 600
    assert demanding[0].next().created and demanding[1].next().TTL == 600


@ours_only
def test_stopped_member(closing):
    """The clients of all event loops avoid the stopped member, and /health agrees with them."""
    cluster = closing(Cluster(3))
    cluster.start()
    proxy = closing(Proxy(OURS, [member.client for member in cluster.members])).start()
    clients = [closing(Client(proxy.client)) for _ in range(6)]
    watches = [closing(client.watch(f"k{number}")) for number, client in enumerate(clients)]
    first, second = cluster.followers()
    first.pause()
    for number, (client, watch) in enumerate(zip(clients, watches)):
        assert client.value("k") is None
        eventually(lambda: client.call("Put", key=f"k{number}", timeout=3).ok, 30, "a write")
        assert watch.next().events
    eventually(lambda: proxy.request("GET", "/health").status == 200, 20, "health")
    second.pause()
    assert proxy.request("GET", "/health").status == 503


@ours_only
def test_follows_members(closing):
    """With one endpoint, the proxy finds the other members, and continues without the first."""
    cluster = closing(Cluster(3, [ETCD35] * 3))
    cluster.start()
    first, *others = cluster.members
    proxy = closing(Proxy(OURS, [first.client], ["--endpoints-auto-sync-interval=200ms"])).start()

    def follows(members):
        lines = [line for line in proxy.log().splitlines() if "by autoSync" in line]
        return lines and sorted(json.loads(lines[-1])["endpoints"]) == sorted(
            member.client for member in members)
    eventually(lambda: follows(cluster.members), 20, "all members in the log")
    first.kill()
    with Client(proxy.client) as client:
        eventually(lambda: client.call("Put", key="k", value="1", timeout=3).ok, 20, "a write")
    cluster.remove(first, through=others[0])
    eventually(lambda: follows(others), 20, "the other members in the log")


def test_namespace(start, closing):
    """Keys are the same through both proxies; other keys cannot be reached."""
    member = start(binary=ETCD35)
    ours, theirs = (closing(Client(closing(Proxy(program, [member.client],
                                                 ["--namespace=app/"])).start().client))
                    for program in (OURS, ETCD35))
    direct = closing(Client(member.client))
    direct.put("other", "x")
    direct.put("zz", "x")
    watches = [client.watch("\0", range_end="\0") for client in (ours, theirs)]
    lease = ours.grant(60).ID
    ours.put("a", "1", lease=lease)
    theirs.put("b", "2")
    txn = ours.txn(compare=[{"key": "a", "target": "VALUE", "value": "1"}],
                   success=[{"request_range": {"key": "\0", "range_end": "\0"}},
                            {"request_delete_range": {"key": "b", "prev_kv": True}}])
    assert txn.succeeded
    assert [kv.key for kv in txn.responses[0].response_range.kvs] == [b"a", b"b"]
    assert txn.responses[1].response_delete_range.prev_kvs[0].key == b"b"
    for client in (ours, theirs):
        assert [kv.key for kv in client.get("\0", range_end="\0").kvs] == [b"a"]
        assert done(client.call("LeaseTimeToLive", ID=lease, keys=True)).keys == [b"a"]
    assert direct.value("app/a") == b"1"
    for watch in watches:
        events = [watch.next().events[0] for _ in range(3)]
        assert [(event.type, event.kv.key) for event in events] == [(0, b"a"), (0, b"b"), (1, b"b")]
        watch.close()


def test_registration(start, closing):
    """The clients of either proxy discover both proxies."""
    member = start(binary=ETCD35)
    flags = ["--resolver-prefix=/proxies", "--resolver-ttl=20"]
    ours, theirs = (closing(Proxy(program, [member.client], flags)).start()
                    for program in (OURS, ETCD35))
    for proxy in (ours, theirs):
        eventually(lambda: {ours.place, theirs.place} == addresses(proxy), 20, "both proxies")
    if is_go(OURS):
        return
    assert ours.terminate() == 0
    # etcd's proxy does not notice the end of a registration.
    with Client(member.client) as client:
        assert [kv.key.decode() for kv in client.prefix("/proxies/").kvs] == [
            f"/proxies/{theirs.place}"]


def addresses(proxy):
    return {line.split(", ")[4] for line in proxy.ctl("member", "list").splitlines()}


def test_leasing(start, closing):
    """Every read after a write returns it, whichever proxy owns the key."""
    member = start(binary=ETCD35)
    clients = [closing(Client(closing(Proxy(
        program, [member.client], ["--experimental-leasing-prefix=/owned/"])).start().client))
        for program in (OURS, ETCD35, OURS)]
    for number in range(12):
        writer = clients[number % 3]
        if number % 4 == 3:
            assert writer.txn(success=[{"request_put": {"key": "k", "value": str(number)}},
                                       {"request_delete_range": {"key": "x", "range_end": "y"}}])
        else:
            writer.put("k", str(number))
        for client in clients:
            assert client.value("k") == str(number).encode()
    if not is_go(OURS):
        # The proxy that owns the key serves reads without its member.
        harness.eventually(lambda: clients[0].value("own") is None and owner(member, "own"),
                           20, "an owned key")
        member.pause()
        assert clients[0].value("own") is None
        member.resume()


def owner(member, key):
    with Client(member.client) as direct:
        return direct.get(f"/owned/{key}").kvs


def test_users(start, closing):
    """Watches and cached reads respect the permissions of each client."""
    member = start(binary=ETCD35)
    proxy = closing(Proxy(OURS, [member.client])).start()
    for words in (["user", "add", "root:r"], ["user", "add", "a:a"], ["user", "add", "b:b"],
                  ["role", "add", "reader"], ["role", "grant-permission", "reader", "read", "k"],
                  ["user", "grant-role", "root", "root"], ["user", "grant-role", "a", "reader"],
                  ["put", "k", "v"], ["get", "k", "--consistency=s"], ["auth", "enable"]):
        proxy.ctl(*words)
    assert is_go(OURS) or proxy.request("GET", "/health").status == 200
    read = ["get", "k", "--consistency=s", "--print-value-only"]
    assert proxy.ctl("--user=a:a", *read) == "v\n"
    assert "permission denied" in proxy.ctl("--user=b:b", *read, check=False)
    with Client(proxy.client) as client:
        tokens = [done(client.call("Authenticate", name=name, password=name)).token
                  for name in ("a", "b")]
        allowed, denied = (client.stream("Watch", {"create_request": {"key": "k"}},
                                         metadata=[("token", token)]) for token in tokens)
        assert not allowed.next().canceled
        rejection = denied.next()
        assert rejection.canceled and "permission denied" in rejection.cancel_reason
        proxy.ctl("--user=root:r", "put", "k", "w")
        assert allowed.next().events[0].kv.value == b"w"
        allowed.close()
        denied.close()


# --- pages, TLS and the service


def test_pages(start, closing):
    member = start(binary=ETCD35)
    metrics = f"http://127.0.0.1:{harness.free_port()}"
    ours, theirs = (closing(Proxy(program, [member.client],
                                  [f"--metrics-addr={metrics}"] if program == OURS else [])).start()
                    for program in (OURS, ETCD35))
    for path in ("/health", "/proxy/health", "/nothing", "/proxy/nothing"):
        pages = [(response.status, response.body, response.header("Content-Type"))
                 for proxy in (ours, theirs) for response in [proxy.request("GET", path)]]
        assert pages[0] == pages[1], path
    names = [{line.split()[2] for line in page(proxy, "/proxy/metrics").splitlines()
              if line.startswith("# TYPE etcd_grpc_proxy")} for proxy in (ours, theirs)]
    assert names[0] == names[1] and len(names[0]) == 5
    assert "etcd_server_has_leader 1" in page(ours, "/metrics")
    other = rawhttp.request(harness.address_of(metrics), "GET", "/health")
    assert other.json()["health"] == "true"
    member.kill()
    assert ours.request("GET", "/health").status == 503
    assert ours.request("GET", "/metrics").status == 500


def test_tls(closing, tmp_path):
    """The proxy uses TLS on both sides. A certificate with a common name would make all its clients one user."""
    ca = CA(tmp_path, "authority")
    server = ca.leaf("server", san="IP:127.0.0.1", usage="serverAuth,clientAuth")
    client = ca.leaf("client", cn="", usage="clientAuth")
    named = ca.leaf("named", cn="root", usage="clientAuth")
    secure = f"https://127.0.0.1:{harness.free_port()}"
    member = closing(Member("secure", ETCD35, flags=[
        "--listen-client-urls", secure, "--advertise-client-urls", secure, "--cert-file",
        server.cert, "--key-file", server.key, "--trusted-ca-file", ca.cert,
        "--client-cert-auth"])).start()
    flags = ["--cacert", ca.cert, "--cert-file", server.cert, "--key-file", server.key,
             "--trusted-ca-file", ca.cert]
    proxy = closing(Proxy(OURS, [secure], [*flags, "--cert", client.cert, "--key", client.key]))
    proxy.start()
    words = ["--cacert", ca.cert, "--cert", client.cert, "--key", client.key]
    eventually(lambda: "OK" in proxy.ctl(*words, "--endpoints", f"https://{proxy.place}", "put",
                                         "k", "v", check=False), harness.READY_SECONDS, "a write")
    assert "OK" not in proxy.ctl("put", "k", "v", "--command-timeout=2s", check=False)
    assert member.alive()
    rejected = run([OURS, "grpc-proxy", "start", "--endpoints", secure, "--cert", named.cert,
                    "--key", named.key, "--listen-addr", f"127.0.0.1:{harness.free_port()}"])
    assert rejected.returncode == 1
    assert f"cert has non empty Common Name (root): {named.cert}" in rejected.stderr


@ours_only
def test_service(start, closing, tmp_path):
    """The proxy reports readiness and liveness to systemd. SIGTERM ends watches, so that clients
    reconnect elsewhere."""
    member = start(binary=ETCD35)
    with NotifySocket(tmp_path) as systemd:
        proxy = closing(Proxy(OURS, [member.client], environment={
            "NOTIFY_SOCKET": systemd.path, "WATCHDOG_USEC": "100000"})).start()
        assert systemd.collect(20, "READY=1") and systemd.collect(20, "WATCHDOG=1")
        with Client(proxy.client) as client:
            watch = client.watch("k")
            assert proxy.terminate() == 0
            ended = watch.next()
            assert isinstance(ended, Answer) and ended.code == "UNAVAILABLE"
        assert systemd.collect(20, "STOPPING=1")


@pytest.mark.parametrize("words", [
    ["--resolver-prefix=/p"], ["--resolver-ttl=5"], ["--nope"], ["--endpoints"],
    ["--resolver-prefix=/p", "--resolver-ttl=5", "--advertise-client-url="]], ids=" ".join)
def test_rejected_flags(words):
    ended = [run([program, "grpc-proxy", "start", *words]) for program in (ETCD35, OURS)]
    assert [each.returncode for each in ended] == [1, 1]
    assert ended[0].stderr.splitlines()[0] == ended[1].stderr.splitlines()[0]


def test_etcdctl(start, closing):
    """Commands that need several services at once."""
    member = start(binary=ETCD35)
    proxy = closing(Proxy(OURS, [member.client])).start()
    assert proxy.ctl("lock", "l", "--", "echo", "held") == "held\n"
    assert "member" in proxy.ctl("endpoint", "status", "-w", "json")
    path = os.path.join(proxy.directory, "backup.db")
    proxy.ctl("put", "k", "v")
    proxy.ctl("snapshot", "save", path)
    assert os.path.getsize(path) > 0
    watch = subprocess.Popen([ETCDCTL35, "--endpoints", proxy.place, "watch", "k", "--rev=1"],
                             stdout=subprocess.PIPE, text=True,
                             env={**os.environ, "ETCDCTL_API": "3"})
    closing(watch)
    assert [watch.stdout.readline() for _ in range(3)] == ["PUT\n", "k\n", "v\n"]


@ours_only
@pytest.mark.parametrize("is_proxied", [False, True], ids=["member", "proxy"])
def test_no_progress_before_the_start_revision(start, closing, is_proxied):
    """etcd's client resumes after the revision of a progress notification."""
    member = start(flags=["--experimental-watch-progress-notify-interval=100ms"])
    server = closing(Proxy(OURS, [member.client])).start() if is_proxied else member
    with Client(server.client) as client, client.watch("k", progress_notify=True) as current, \
            client.watch("k", start_revision=4, progress_notify=True) as future:
        future.send({"progress_request": {}})
        for _ in range(3):
            assert current.next().header.revision == 1
        for _ in range(2):
            client.put("other")
        assert future.next().header.revision == 3
