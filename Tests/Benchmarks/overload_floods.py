"""The rows flood-* of `scripts/bench.sh overload` check that no client can silence Raft. Clients
without credentials flood all three members for six seconds, while the small client talks to a
follower. The members use mTLS with each other, except in the rows flood-peer-*. Each row has new
members, because the queued requests of one flood would count against the next.

Rows:
  flood-metrics-N, flood-metrics-gzip-N
                         /metrics on the metrics port
  flood-metrics-http2-N  /metrics with gzip on the client port, over HTTP/2 with TLS
  flood-health-N         /health, /readyz and /livez on the metrics port
  flood-pages-N          /version, /debug/vars, the console's files, v2 members and statistics, a 404
  flood-console-N        the console's status and findings, and /members/waiting
  flood-grpc-N, flood-json-N
                         Status and MemberList, and over gRPC also the health check
  flood-authenticate-N   a wrong password; the only rows with authentication enabled
  flood-websocket-N      WebSocket pings
  flood-peer-pages-N     the version, members, status and probe of a plain peer port
  flood-peer-services-N  its hashes, leases, promotions and downgrade status
  flood-handshake-client, flood-handshake-peer
                         400 handshakes at a time on an mTLS port, abandoned after the member's
                         certificate
  flood-close            up to 30 000 watchers without TLS close at once; there is no memory limit

N is the number of connections to each member: 1 with 3 000 requests in progress, or 400 with 20
each. etcd responds with 404 to the paths that it lacks, such as those of the console.

The column "responses" counts what the flood has received, including errors. The column "puts" and
the latencies are those of the small client, which makes at most 20 puts a second. The script fails
if one of our members is killed, the term changes, or the lease is lost. It also fails if no put
succeeds within ten seconds after the flood. The column "elections" then has a dash."""

import asyncio
import contextlib
import dataclasses
import math
import resource
import ssl
import subprocess
import sys
import time
from collections.abc import Callable
from functools import partial

import v3load
import overload_strangers
import rawhttp
import v3_wire
from overload_bystander import PAUSE_SECONDS, TTL, bystander
from overload_clients import Request, Values
from overload_scene import NAMES, SCALE, Servers
from overload_strangers import Hello, Pings, Pipeline, Stranger, Streams
from tls_certs import CA
from tls_member import SecureMember, tls_flags
from v3_client import done
from v3load import Client, harness

# A flood outlasts the lease of the small client.
FLOOD_SECONDS, RECOVERY_SECONDS = TTL + 1, 10
# The requests in progress on each connection, by the number of connections to each member.
DEPTHS = {1: 3000, 400: 20}
CLOSING_CLIENTS = 30_000
# These values give a hash of the keys something to read.
VALUES = Values(1000, 1000)
GZIP = [("accept-encoding", "gzip")]
LINE = "{:<28} {:<8} {:>6} {:>5} {:>9} {:>9} {:>5} {:>5} {:>6} {:>8}"
HEADING = LINE.format("row", "program", "killed", "MiB", "responses", "elections", "lease", "puts",
                      "p99 ms", "worst ms")


@dataclasses.dataclass(frozen=True)
class Flood:
    """A load of `connections` strangers on each member."""

    # The attribute of SecureMember that has the URL.
    port: str
    protocol: Callable | None
    connections: int = 400
    has_plain_peers: bool = False
    has_users: bool = False
    # Whether the strangers speak HTTP/2 over TLS. If so, the port asks for no certificate.
    uses_tls: bool = False
    limits_memory: bool = True
    needs_v2 = False

    def prepare(self, scene):
        """Connects the clients. Returns a function that runs the load and counts its responses."""
        tls = None
        if self.uses_tls:
            tls = ssl.create_default_context(cafile=scene.ca.cert)
            tls.set_alpn_protocols(["h2"])
        addresses = [harness.address_of(getattr(member, self.port)) for member in scene.members]
        strangers = [Stranger(address, tls, self.protocol, DEPTHS[self.connections])
                     for address in addresses * math.ceil(self.connections * SCALE)]
        runner = scene.stack.enter_context(asyncio.Runner())

        async def connect():
            await asyncio.gather(*(stranger.connect() for stranger in strangers))

        async def flood():
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(FLOOD_SECONDS), asyncio.TaskGroup() as tasks:
                    for stranger in strangers:
                        tasks.create_task(stranger.flood())
            return sum(stranger.responses for stranger in strangers)

        runner.run(connect())
        return lambda: runner.run(flood())


class MassClose(Flood):
    """Watchers that close their connections at once, because their processes are killed."""

    def prepare(self, scene):
        # A member needs some descriptors for itself and its peers.
        most = resource.getrlimit(resource.RLIMIT_NOFILE)[0] * 3 // 4
        count = min(math.ceil(self.connections * SCALE), most)
        holders = [scene.stack.enter_context(subprocess.Popen(
            [sys.executable, overload_strangers.__file__, *map(str, (*member.address, count))],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE)) for member in scene.members]
        for holder in holders:
            assert holder.stdout.readline() == b"ready\n", "the watchers could not connect"

        def close():
            for holder in holders:
                holder.kill()
            time.sleep(FLOOD_SECONDS)
            return count * len(holders)

        return close


class FloodScene(Servers):
    """Three new members with all kinds of ports, and a client of the member `follower`."""

    def __init__(self, stack, binary, row):
        super().__init__(stack, row.limits_memory)
        self.ca = CA(self.place, "ca")
        pair = self.ca.leaf("member", san="IP:127.0.0.1", usage="serverAuth,clientAuth")
        client_flags = tls_flags(self.ca, pair)
        if row.uses_tls:
            client_flags = ["--cert-file", pair.cert, "--key-file", pair.key]
        peer_flags = [] if row.has_plain_peers else tls_flags(self.ca, pair, peer=True)
        members = [SecureMember(name, binary, client_flags, peer_flags,
                                directory=f"{self.place}/{name}") for name in NAMES]
        for member in members:
            member.metrics = f"http://127.0.0.1:{harness.free_port()}"
            member.flags += ["--listen-metrics-urls", member.metrics]
        self._bootstrap(members)
        self.follower = next(member for member in members if member is not self.leader)
        self.client = stack.enter_context(Client(self.follower.client))
        for puts in VALUES.batches():
            done(self.client.call("Txn", success=[{"request_put": put} for put in puts]))
        self.metadata = []
        if row.has_users:
            root = {"name": "root", "password": "right"}
            done(self.client.call("UserAdd", root))
            done(self.client.call("UserGrantRole", user="root", role="root"))
            done(self.client.call("AuthEnable"))
            self.metadata = [("token", done(self.client.call("Authenticate", root)).token)]

    def term(self):
        """Returns the term of a put, so that an election in progress counts. Returns None if no put
        succeeds in time."""
        deadline = time.monotonic() + RECOVERY_SECONDS
        while not self.ended() and (left := deadline - time.monotonic()) > 0:
            response = self.client.call("Put", key="term", metadata=self.metadata, timeout=left)
            if response.ok:
                return response.header.raft_term
            time.sleep(PAUSE_SECONDS)
        return None


@dataclasses.dataclass
class Result:
    """The figures of one program in one row."""

    killed: int = 0
    mebibytes: float = 0
    responses: int = 0
    elections: int | None = None
    kept_lease: bool = False
    puts: int = 0
    p99_seconds: float = 0
    worst_seconds: float = 0

    def show(self, name, program):
        print(LINE.format(
            name, program, self.killed, round(self.mebibytes), self.responses,
            "–" if self.elections is None else self.elections,
            "kept" if self.kept_lease else "lost", self.puts, round(self.p99_seconds * 1000),
            round(self.worst_seconds * 1000)))

    def violations(self, _etcd):
        """Returns the conditions that have failed."""
        conditions = {"a server was killed": self.killed,
                      "there was an election": self.elections,
                      "the cluster did not recover": self.elections is None and not self.killed,
                      "the lease was lost": not self.kept_lease}
        return [text for text, has_failed in conditions.items() if has_failed]


def measure(row, binary):
    with contextlib.ExitStack() as stack:
        scene, result = FloodScene(stack, binary, row), Result()
        peaks = [stack.enter_context(v3load.peak_memory(member)) for member in scene.members]
        first_term = scene.term()
        load = row.prepare(scene)
        with bystander(scene.follower, result, scene.metadata):
            result.responses = load()
        if last_term := scene.term():
            result.elections = last_term - first_term
        result.killed = len(scene.ended())
        result.mebibytes = max(peak.mebibytes for peak in peaks)
        return result


def gets(*paths, headers=()):
    return partial(Pipeline, [rawhttp.encode("GET", path, headers) for path in paths])


def calls(*methods, **fields):
    requests = [Request("grpc", method, **fields) for method in methods]
    return partial(Streams, [Streams.encode(v3_wire.grpc_headers(each.method.path), each.encoded)
                             for each in requests])


def endpoints():
    """Returns a flood for each group of endpoints. Endpoints that respond at once are kept apart
    from those that wait for Raft, because a wait would interrupt the pipeline."""
    scrape = Streams.encode([(":method", "GET"), (":scheme", "https"), (":path", "/metrics"),
                             (":authority", "127.0.0.1"), *GZIP])
    # These are the protobuf messages with the number 1 in the first field, alone and nested.
    one, nested = b"\x08\x01", b"\x0a\x02\x08\x01"
    peer_requests = [rawhttp.encode(method, path, body=body) for method, path, body in [
        ("GET", "/members/hashkv", b"{}"), ("GET", "/downgrade/enabled", None),
        ("POST", "/leases", one), ("POST", "/leases/internal", nested),
        ("POST", "/leases/renewals", nested), ("POST", "/leases/times", one),
        ("POST", "/members/promote/1", b"")]]
    return {
        "metrics": Flood("metrics", gets("/metrics")),
        "metrics-gzip": Flood("metrics", gets("/metrics", headers=GZIP)),
        "metrics-http2": Flood("secure", partial(Streams, [scrape]), uses_tls=True),
        "health": Flood("metrics", gets("/health", "/readyz", "/livez")),
        "pages": Flood("client", gets(
            "/version", "/debug/vars", "/console/", "/console/console.js", "/v2/members",
            "/v2/machines", "/v2/stats/self", "/v2/stats/leader", "/v2/stats/store", "/unknown")),
        "console": Flood("client", gets(
            "/console/status", "/console/findings", "/members/waiting")),
        "grpc": Flood("client", calls("Health.Check", "Status", "MemberList")),
        "authenticate": Flood("client", calls("Authenticate", name="root", password="wrong"),
                              has_users=True),
        "json": Flood("client", partial(
            Pipeline, [Request("json", method).encoded for method in ("Status", "MemberList")])),
        "websocket": Flood("client", partial(Pings, "/v3/watch")),
        "peer-pages": Flood("peer", gets(
            "/version", "/members", "/members/status", "/raft/probing", "/unknown"),
            has_plain_peers=True),
        "peer-services": Flood("peer", partial(Pipeline, peer_requests), has_plain_peers=True),
    }


ROWS = {
    **{f"flood-{name}-{connections}": dataclasses.replace(flood, connections=connections)
       for name, flood in endpoints().items() for connections in DEPTHS},
    "flood-handshake-client": Flood("secure", Hello),
    "flood-handshake-peer": Flood("peer", Hello),
    # etcd cannot hold so many clients within the memory limit.
    "flood-close": MassClose("client", None, CLOSING_CLIENTS // len(NAMES), limits_memory=False),
}
