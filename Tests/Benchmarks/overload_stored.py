"""The rows stored-* of `scripts/bench.sh overload` check that a cluster survives whatever it has
accepted. Each row fills three members until they refuse a write, with NOSPACE or with error 300 of
the v2 API. The quota is 16 GiB, so only the memory can be the reason. The fill also ends at a cap,
which grows with the smallest memory limit. BENCH_MEMORY_MIB="256 256 512" gives each member its own
limit; the kernel may kill a minority with less memory.

Rows, with their caps for 256 MiB:
  stored-delete     keys of 48 bytes, with values of 8 bytes     1 million
  stored-values     values of 100 KB                             384 MiB
  stored-keys       the same keys as stored-delete               6.7 million
  stored-leases     leases without keys                          2.7 million
  stored-v2         v2 keys with values of 1 KB                  380 000
  stored-one-lease  keys of 48 bytes, all on one lease           6.7 million
  stored-long-keys  keys of 1 KB                                 380 000
  stored-revisions  revisions of 128 keys, without a compaction  34 million

After the fill, each row has these steps. The script prints the time of each step, and the peak of
each member's anonymous memory.
  start    all members are killed and restarted, and the script counts the items of each
  backup   etcdctl saves a snapshot of the leader
  replace  the follower with the least memory is removed, and is added again without data
  delete   the client revokes the leases, or deletes all keys with one request
  compact  the client compacts all history
  write    the client retries one write for 60 s, without `defrag` or `alarm disarm`

A watcher must get every event of a v3 delete. A row fails and ends if a step fails, a member is
killed, or a member has fewer items than were acknowledged. To run the rows with Debian's etcd 3.4,
set ETCD_V3_REFERENCE=/usr/bin."""

import contextlib
import dataclasses
import itertools
import math
import os
import shutil
import socket
import subprocess
import time

import v3load
import rawhttp
import v3_wire
from cgroup import MEMORY_MIB
from overload_clients import ALL_KEYS, Request
from overload_scene import NAMES, Servers
from overload_strangers import Streams
from overload_wire import FRAME_BYTES
from v3_client import Answer
from v3load import Client, harness, v3_reference

# The limits for the retries of a request, and for one attempt. A compaction can take many minutes.
RETRY_SECONDS, WAIT_SECONDS = 60, 900
NO_SPACE, TTL = "database space exceeded", 36000
LINE = "{:<18} {:<8} {:<8} {:>7} {:>14}  {}"
HEADING = LINE.format("row", "program", "step", "seconds", "MiB", "result")


def call_all(member, method, requests):
    """Sends small requests at once, and returns the positions of those that have succeeded.
    grpcio would need several times as much CPU time."""
    block, _ = Streams.encode(v3_wire.grpc_headers(v3load.METHODS[method].path))
    streams, left = Streams([(block, body) for body in requests]), len(requests)
    with contextlib.suppress(OSError), socket.create_connection(member.address, WAIT_SECONDS) as link:
        link.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        link.sendall(streams.output(left))
        while left and (data := link.recv(1 << 16)):
            left -= streams.take(data)
            link.sendall(streams.output(0))
    return {stream // 2 for stream in streams.answered}


def request_all(member, requests, connections=64):
    """Does the same as `call_all` for requests of HTTP/1.1."""
    succeeded = set()
    with contextlib.suppress(OSError), contextlib.ExitStack() as stack:
        wires = [stack.enter_context(rawhttp.Wire(member.address, WAIT_SECONDS)) for _ in range(connections)]
        for first, wire in enumerate(wires):
            wire.send(b"".join(requests[first::connections]))
        for position, wire in zip(range(len(requests)), itertools.cycle(wires)):
            if wire.response().status // 100 == 2:
                succeeded.add(position)
    return succeeded


def pieces(numbers, size):
    return (numbers[first:first + size] for first in range(0, len(numbers), size))


@dataclasses.dataclass
class Row:
    """One way to fill a cluster. Requests have numbers, and each stores `batch` items. The fill
    also ends at one item for every `cap_bytes` of the smallest memory limit.

    A subclass defines these methods:
    - `write_all(scene, numbers)` returns the positions of the requests that have succeeded.
    - `write(scene, number)` retries one request, and returns False if the cluster refuses it.
    - `count(scene, member)` returns how many items the member has.
    - `delete(scene)` deletes all items, and returns a remark."""

    cap_bytes: float
    # Set by ROWS.
    name = ""
    # `burst` is the number of requests in progress.
    batch, burst, needs_v2 = 1, 512, False


@dataclasses.dataclass
class Keys(Row):
    """Transactions of puts. A watcher must see each delete, unless the keys are on a `lease`."""

    key_bytes: int = 48
    value_bytes: int = 8
    batch: int = 128
    lease: int = 0
    overwrites: bool = False
    burst, PLACEHOLDER = 32, "#" * 10

    def __post_init__(self):
        self.noun = "revisions" if self.overwrites else "keys"
        self.template = Request("grpc", "Txn", success=[
            {"request_put": {"key": f"{ALL_KEYS['key']}{self.PLACEHOLDER}/{n:03}".ljust(self.key_bytes, "k"),
                             "value": bytes(self.value_bytes), "lease": self.lease}}
            for n in range(self.batch)]).encoded

    def encode(self, number):
        return self.template.replace(self.PLACEHOLDER.encode(), b"%010d" % (0 if self.overwrites else number))

    def write_all(self, scene, numbers):
        # `write` sends the large requests, and grants the lease for the first burst.
        if len(self.template) > FRAME_BYTES:
            return set()
        return call_all(scene.leader, "Txn", [self.encode(number) for number in numbers])

    def write(self, scene, number):
        if self.lease:
            grant = scene.call("LeaseGrant", {"ID": self.lease, "TTL": TTL}, NO_SPACE, "already exists")
            if NO_SPACE in grant.message:
                return False
        # The first five bytes are gRPC's prefix of a message.
        return scene.call("Txn", self.encode(number)[5:], NO_SPACE).ok

    def count(self, scene, member):
        answer = scene.call("Range", ALL_KEYS | {"count_only": not self.overwrites}, member=member)
        return sum(each.version for each in answer.kvs) if self.overwrites else answer.count

    def delete(self, scene):
        if self.lease:
            scene.call("LeaseRevoke", {"ID": self.lease}, "not found")
            return ""
        keys, events = scene.call("Range", ALL_KEYS | {"count_only": True}).count, 0
        with Client(scene.leader.client) as client, client.watch(**ALL_KEYS) as watch:
            scene.call("DeleteRange", ALL_KEYS)
            while events < keys:
                response = watch.next(WAIT_SECONDS)
                assert not isinstance(response, Answer) and not response.canceled, \
                    f"the watch has ended after {events} of {keys} events: {response}"
                events += len(response.events)
        assert events == keys, f"the watcher has got {events} events for {keys} keys"
        return f"the watcher has got all {events} events"


class Leases(Row):
    """Leases without keys. Their IDs have nine bytes on the wire, like those that members choose."""

    noun, FIRST_ID = "leases", 1 << 62

    def call_all(self, scene, method, numbers, **fields):
        message = v3load.build(v3load.METHODS[method].request, fields)
        requests = []
        for number in numbers:
            message.ID = self.FIRST_ID + number
            requests.append(v3_wire.message(message.SerializeToString()))
        return call_all(scene.leader, method, requests)

    def write_all(self, scene, numbers):
        return self.call_all(scene, "LeaseGrant", numbers, TTL=TTL)

    def write(self, scene, number):
        answer = scene.call("LeaseGrant", {"ID": self.FIRST_ID + number, "TTL": TTL}, NO_SPACE, "already exists")
        return NO_SPACE not in answer.message

    def count(self, scene, member):
        return len(scene.call("LeaseLeases", {}, member=member).leases)

    def delete(self, scene):
        listed = [lease.ID - self.FIRST_ID for lease in scene.call("LeaseLeases", {}).leases]
        for numbers in pieces(listed, self.burst):
            revoked = self.call_all(scene, "LeaseRevoke", numbers)
            for position in set(range(len(numbers))) - revoked:
                scene.call("LeaseRevoke", {"ID": self.FIRST_ID + numbers[position]}, "not found")
        return ""


class V2Keys(Row):
    """Keys of the v2 API with values of 1 KB, in one directory."""

    noun, needs_v2, burst = "v2 keys", True, 1024
    PATH, FORM = "/v2/keys/load/%010d", "value=" + "x" * 1000

    def write_all(self, scene, numbers):
        form = rawhttp.form_of(self.FORM)
        return request_all(scene.leader, [rawhttp.encode("PUT", self.PATH % number, *form) for number in numbers])

    def write(self, scene, number):
        return scene.request("PUT", self.PATH % number, 300, form=self.FORM)

    def count(self, scene, member):
        # A list would need memory for all values at once.
        return sum(len(request_all(member, [rawhttp.encode("GET", self.PATH % number) for number in numbers]))
                   for numbers in pieces(scene.acknowledged, 8 * self.burst))

    def delete(self, scene):
        scene.request("DELETE", "/v2/keys/load?recursive=true", 100)
        return ""


class StoredScene(Servers):
    """Three new members, and the steps of a row. A step returns a remark, or fails an assertion."""

    def __init__(self, stack, binary, row):
        super().__init__(stack)
        # The numbers of the requests that have succeeded.
        self.row, self.acknowledged = row, []
        # With a large quota, only the memory can be the reason for NOSPACE.
        self._bootstrap([harness.Member(name, binary, f"{self.place}/{name}", flags=v3load.QUOTA) for name in NAMES])

    def retry(self, attempt, seconds=RETRY_SECONDS):
        """Repeats `attempt`, which returns whether it has succeeded and a result. Returns that result."""
        deadline = time.monotonic() + seconds
        while True:
            try:
                has_succeeded, result = attempt()
            except OSError as error:
                has_succeeded, result = False, error
            if has_succeeded:
                return result
            assert not self.ended() and time.monotonic() < deadline, result
            time.sleep(0.25)

    def call(self, method, fields, *accepted, member=None):
        """Retries a call until it succeeds, or until its error contains one of the `accepted` texts."""
        def attempt():
            # Unlike `Client.call`, a stream does not wait for a member that has ended.
            with Client((member or self.leader).client) as client, client.stream(method, fields) as stream:
                stream.half_close()
                first = stream.next(WAIT_SECONDS)
            answer = first if isinstance(first, Answer) else Answer("OK", response=first)
            return answer.ok or any(text in answer.message for text in accepted), answer
        return self.retry(attempt)

    def request(self, method, path, accepted, **arguments):
        """Retries a v2 request. Returns False if it fails with the error code `accepted`."""
        def attempt():
            response = self.leader.request(method, path, timeout=WAIT_SECONDS, **arguments)
            return response.status // 100 == 2 or b'"errorCode":%d,' % accepted in response.body, response
        return self.retry(attempt).status // 100 == 2

    def counts(self):
        """Returns the number of items on each member, as soon as all serve linearizable reads."""
        for member in self.members:
            self.retry(lambda: (v3load.serves(member), f"{member.name} does not serve reads"), WAIT_SECONDS)
        self.leader = self.cluster.leader()
        return [self.row.count(self, member) for member in self.members]

    @property
    def items(self):
        return len(self.acknowledged) * self.row.batch

    def verify(self):
        counts = self.counts()
        # A request without an acknowledgement may have been applied, too.
        assert min(counts) >= self.items, f"LOST: the members have {counts} of {self.items} {self.row.noun}"
        return "nothing is lost"

    def fill(self):
        row, is_refused = self.row, False
        for numbers in pieces(range(math.ceil(((MEMORY_MIB or 512) << 20) / row.cap_bytes / row.batch)), row.burst):
            succeeded = row.write_all(self, numbers)
            self.acknowledged += [numbers[position] for position in succeeded]
            # A single request shows the reason of a failure.
            for position in sorted(set(range(len(numbers))) - succeeded):
                if is_refused := not row.write(self, numbers[position]):
                    break
                self.acknowledged.append(numbers[position])
            if is_refused or self.ended():
                break
        return f"{'refused after' if is_refused else 'not refused with'} {self.items} {row.noun}"

    def start(self):
        for member in self.members:
            member.start()
        return self.verify()

    def backup(self):
        path = f"{self.place}/backup"
        saved = harness.run([v3_reference.ETCDCTL35, "--endpoints", self.leader.client, "snapshot", "save", path])
        assert saved.returncode == 0, saved.stderr.splitlines()[-1:]
        size = os.path.getsize(path)
        os.remove(path)
        return f"{size >> 20} MiB"

    def replace(self):
        """Replaces the follower with the least memory."""
        _, old = min(((group, member) for group, member in zip(self.groups, self.members) if member is not self.leader),
                     key=lambda pair: pair[0].mebibytes)
        number = self.call("Status", {}, member=old).header.member_id
        old.kill()
        self.servers.remove(old)
        shutil.rmtree(old.data_dir)
        self.call("MemberRemove", {"ID": number}, "not found")
        self.call("MemberAdd", {"peerURLs": [old.peer]}, "already exists")
        old.state = "existing"
        self.servers.append(old.start())
        return f"{old.name} is new, and {self.verify()}"

    def delete(self):
        remark = self.row.delete(self)
        assert not any(counts := self.counts()), f"the members still have {counts} {self.row.noun}"
        return remark

    def compact(self):
        revision = self.call("Range", {"key": "any"}).header.revision
        self.call("Compact", {"revision": revision, "physical": True}, "has been compacted")
        return ""

    def write(self):
        self.retry(lambda: (self.row.write(self, 0), "the cluster still refuses writes"))
        return "the last write has succeeded"


STEPS = [StoredScene.fill, StoredScene.start, StoredScene.backup, StoredScene.replace, StoredScene.delete,
         StoredScene.compact, StoredScene.write]


@dataclasses.dataclass
class Result:
    """The conditions that one program has violated in one row."""

    problems: list = dataclasses.field(default_factory=list)

    def show(self, name, program):
        passed = "no member was killed, nothing is lost, and the last write has succeeded"
        print(LINE.format(name, program, "FAILED" if self.problems else "passed", "", "",
                          "; ".join(self.problems) or passed))

    def violations(self, _):
        return self.problems


def run(step, scene, result):
    """Runs one step, and returns its remark. Adds its problems to `result`."""
    try:
        remark = step(scene)
    except (AssertionError, OSError, subprocess.SubprocessError) as error:
        remark = f"failed with {scene.items} {scene.row.noun}: {' '.join(str(error).split())[:300]}"
        result.problems.append(f"the step {step.__name__} has failed")
        # The connections of a killed process close before it ends.
        time.sleep(1)
    for member, group in zip(scene.members, scene.groups):
        if group.kills():
            result.problems.append(f"the kernel has killed {member.name}")
        elif member in scene.ended():
            result.problems.append(f"{member.name} has ended with {member.process.returncode}")
            remark += f"\n{member.log_tail()}"
    return remark


def measure(row, binary):
    """Prints each step when it ends. The row ends with the first step that has a problem."""
    result, program = Result(), "etcd" if harness.is_go(binary) else "ours"
    with contextlib.ExitStack() as stack:
        scene = StoredScene(stack, binary, row)
        for step in STEPS:
            if step is StoredScene.start:
                # The peak of this step must not include the old processes.
                for member in scene.members:
                    member.kill()
            with contextlib.ExitStack() as samplers:
                peaks = [samplers.enter_context(v3load.peak_memory(member)) for member in scene.members]
                begin = time.monotonic()
                remark = run(step, scene, result)
                seconds = time.monotonic() - begin
                # A short step needs a sample, too.
                time.sleep(0.05)
            print(LINE.format(row.name, program, step.__name__, f"{seconds:.1f}",
                              "/".join(f"{peak.mebibytes:.0f}" for peak in peaks), remark))
            if result.problems:
                break
    return result


# A member without a bound is killed before it reaches a cap, except in the first two rows.
ROWS = {
    # The cap is a million keys for 256 MiB.
    "stored-delete": Keys(268),
    # Values are not in memory. The cap is 1.5 times the limit.
    "stored-values": Keys(100_000 / 1.5, value_bytes=100_000, batch=4),
    "stored-keys": Keys(40),
    "stored-leases": Leases(100),
    "stored-v2": V2Keys(700),
    "stored-one-lease": Keys(40, lease=1),
    # A transaction fits into one frame of HTTP/2.
    "stored-long-keys": Keys(700, key_bytes=1000, batch=15),
    "stored-revisions": Keys(8, overwrites=True),
}
for name, row in ROWS.items():
    row.name = name
