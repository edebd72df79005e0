"""The servers of features.py. A scene is a kind of cluster, and a site is one program's running copy of a scene."""

import contextlib
import dataclasses
import os
import pathlib
import re
import socket
import time

import v3bench
import v3load
from v3load import Client, harness
from v3_client import done

LIMIT_SECONDS = 120
PASSWORD = "correct horse"


@dataclasses.dataclass(frozen=True)
class Scene:
    name: str
    size: int = 1
    is_v2: bool = False
    # With mTLS and users, as in the main benchmark.
    is_secure: bool = False

    @property
    def reference(self):
        return harness.REFERENCE if self.is_v2 else v3load.PROGRAMS["etcd"]


def wait_for_port(server):
    deadline = time.monotonic() + LIMIT_SECONDS
    while True:
        with contextlib.suppress(ConnectionRefusedError), socket.create_connection(server.address):
            return
        assert server.alive() and time.monotonic() < deadline, server.log_tail()
        time.sleep(0.001)


def settle():
    """Waits briefly until all servers are idle, so that earlier work does not slow down a measurement."""
    def cpu():
        return sum(v3load.cpu_seconds(server) for server in harness.running if server.alive())
    for _ in range(30):
        before = cpu()
        time.sleep(0.01)
        if cpu() - before < 0.002:
            return


class Site:
    """Running members, whose leader gets all requests. `stack` stops them and deletes their files."""

    def __init__(self, stack, scene, binary):
        self.stack, self.scene, self.binary = stack, scene, binary
        self.place = pathlib.Path(stack.enter_context(v3load.workspace()))
        self.pair = self.token = None
        # The name of the current measurement, which is the same for all programs in one turn.
        self.run = ""
        self.results = {}
        if scene.is_secure:
            cluster = v3bench.Cluster(stack, binary, v3bench.Row(None, has_keys=False), scene.size)
            self.leader, self.pair, self.client = cluster.leader, cluster.user, cluster.clients[0]
            return
        if scene.size == 1:
            self.leader = stack.enter_context(v3load.single(binary, v3load.QUOTA))
        else:
            self.leader = stack.enter_context(v3load.cluster(binary, v3load.QUOTA)).leader()
        self.connect()

    def connect(self):
        self.client = self.stack.enter_context(Client(self.leader.client))

    def once(self, step, *arguments):
        """Returns the result of `step(site, *arguments)`, which runs only the first time."""
        if (step, arguments) not in self.results:
            self.results[step, arguments] = step(self, *arguments)
        return self.results[step, arguments]

    def server(self, via):
        """Returns the leader, or the proxy before it that the step `via` starts."""
        return self.once(via) if via else self.leader

    def stop_proxies(self):
        for proxy in grpc_proxy, tcp_gateway, v2_proxy:
            if server := self.results.pop((proxy, ()), None):
                server.kill()

    def call(self, method, fields=None, via=None):
        """Makes a gRPC call that must succeed."""
        with Client(self.server(via).client) if via else contextlib.nullcontext(self.client) as client:
            return done(client.call(method, fields, [("token", self.token)] if self.token else (), LIMIT_SECONDS))

    def count(self, keys):
        """Returns how many keys with the prefix of `keys` exist."""
        if self.scene.is_v2:
            return self.leader.get(keys.prefix, "?recursive=true").body.count(b'"value":')
        return self.call("Range", {**keys.range, "count_only": True}).count

    def tool(self, name):
        """Returns the path of the program's own etcdctl or etcdutl, or of the program as etcd-swift."""
        if harness.is_go(self.binary):
            return os.path.join(os.path.dirname(self.binary), name)
        if not (self.place / name).exists():
            (self.place / name).symlink_to(self.binary)
        return str(self.place / name)

    def fsync_seconds(self):
        """Returns how long our leader has waited for the fsyncs of its WAL, and 0 for etcd."""
        if harness.is_go(self.binary):
            return 0
        metrics = self.leader.request("GET", "/metrics").body
        return float(re.search(rb"\netcd_disk_wal_fsync_duration_seconds_sum (\S+)", metrics)[1])

    def add_server(self, name, command=None):
        """Starts another process of the program. `command` returns its arguments; without it, it is a lone member."""
        server = harness.Member(name, self.binary, str(self.place / name), flags=v3load.QUOTA)
        self.stack.callback(server.close)
        wait_for_port(server.start(command=command and command(server)))
        return server


def _forwarder(site, name):
    return site.add_server(name, lambda server: [
        name, "start", "--endpoints={}:{}".format(*site.leader.address),
        "--listen-addr={}:{}".format(*server.address)])


def grpc_proxy(site):
    return _forwarder(site, "grpc-proxy")


def tcp_gateway(site):
    return _forwarder(site, "gateway")


def v2_proxy(site):
    proxy = site.add_server("v2-proxy", lambda server: [
        "--proxy=on", f"--listen-client-urls={server.client}", f"--data-dir={server.data_dir}",
        f"--initial-cluster={site.leader.initial_cluster}"])
    harness.eventually(lambda: proxy.get("/").status == 200, harness.READY_SECONDS, "the v2 proxy")
    return proxy


def second_cluster(site):
    return site.add_server("second").wait_ready()


def users(site, count):
    """Adds root and `count` users with a role each, and enables authentication. Later calls are those of root."""
    for name in "root", *(f"team-{n}" for n in range(count)):
        site.call("RoleAdd", {"name": name})
        site.call("UserAdd", {"name": name, **(
            {"password": PASSWORD} if name == "root" else {"options": {"no_password": True}})})
        site.call("UserGrantRole", {"user": name, "role": name})
    site.call("AuthEnable")
    site.token = site.call("Authenticate", {"name": "root", "password": PASSWORD}).token
