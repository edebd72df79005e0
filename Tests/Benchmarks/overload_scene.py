"""The servers of one row of v3overload.py, and the client that writes its values."""

import asyncio
import contextlib
import os
import pathlib

import v3load
from cgroup import MemoryGroup
from overload_clients import ALL_KEYS
from overload_wire import Failure
from tls_certs import CA
from tls_member import SecureMember
from v3_proxy import Proxy
from v3load import Client, harness

# Large transactions shorten the fill with small values.
FLAGS = ["--max-txn-ops", "1000"]
NAMES = ("infra0", "infra1", "infra2")
# Multiplies the number of clients.
SCALE = float(os.environ.get("BENCH_SCALE", "1"))


class Servers:
    """The `servers` of a row, which run until `stack` is closed. With `limits_memory`, each has its
    own control group."""

    def __init__(self, stack, limits_memory=True):
        self.stack, self.limits_memory = stack, limits_memory
        self.servers, self.groups = [], []
        self.place = stack.enter_context(v3load.workspace())

    def _bootstrap(self, members):
        cluster = self.cluster = harness.Cluster(size=0)
        self.members = cluster.members = [self._confine(member) for member in members]
        for member in members:
            member.initial_cluster = ",".join(f"{each.name}={each.peer}" for each in members)
        self.leader = cluster.start().leader()

    def _confine(self, server):
        if self.limits_memory:
            group = self.stack.enter_context(MemoryGroup(server.name, len(self.groups)))
            server.wrapper = group.wrapper
            self.groups.append(group)
        self.servers.append(server)
        return self.stack.enter_context(contextlib.closing(server))

    def ended(self):
        return [server for server in self.servers if not server.alive()]


class Scene(Servers):
    """Three new members, and a proxy if the row needs one. The clients connect to `targets`."""

    def __init__(self, stack, binary, row):
        super().__init__(stack)
        self.values = row.values
        # The revision of the latest event of each value so far.
        self.revisions = []
        kind, flags = harness.Member, []
        if row.needs_tls:
            self.ca = CA(self.place, "ca")
            pair = self.ca.leaf("member", san="IP:127.0.0.1", usage="serverAuth,clientAuth")
            kind, flags = SecureMember, ["--cert-file", pair.cert, "--key-file", pair.key]
        self._bootstrap([kind(name, binary, directory=f"{self.place}/{name}", flags=FLAGS + flags)
                         for name in NAMES])
        self.targets = self.members if row.target == "all" else [self.leader]
        if row.target == "proxy":
            self.targets = [self._confine(Proxy(binary, [member.client for member in self.members])).start()]
        self.client = stack.enter_context(Client(self.leader.client))

    def database_bytes(self):
        """Returns the size of the largest database file."""
        return max(pathlib.Path(member.data_dir, "member/snap/db").stat().st_size for member in self.members)

    async def revision_of(self, number):
        """Returns the revision of the event with this value, as soon as the writer knows it."""
        while number >= len(self.revisions):
            await asyncio.sleep(0.1)
        return self.revisions[number]

    async def _write(self, method, **fields):
        """Returns the new revision. It does not retry, because the watchers could get an event twice."""
        answer = await asyncio.to_thread(self.client.call, method, fields)
        if not answer.ok:
            raise Failure(f"{answer.code}: {answer.message}")
        return answer.header.revision

    async def put(self):
        self.revisions = []
        for puts in self.values.batches():
            revision = await self._write("Txn", success=[{"request_put": put} for put in puts])
            self.revisions += [revision] * len(puts)

    async def put_v2(self):
        for put in map(self.values.put, range(self.values.count)):
            response = await asyncio.to_thread(self.leader.put, put["key"], put["value"])
            if response.status != 201:
                raise Failure(response.status_line)
            self.revisions.append(response.json()["node"]["modifiedIndex"])

    async def delete(self):
        """Deletes all values in one revision."""
        self.revisions = []
        self.revisions = [await self._write("DeleteRange", **ALL_KEYS)] * self.values.count

    async def churn(self, rounds):
        """Overwrites all values and compacts, about once a second. The database grows only if readers keep
        it from reusing its pages."""
        for _ in range(rounds):
            await asyncio.gather(self.put(), asyncio.sleep(1))
            await self._write("Compact", revision=self.revisions[-1])
