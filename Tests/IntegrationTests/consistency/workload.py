"""The clients of one round, each on a thread. They record what they see and judge nothing."""

import collections
import concurrent.futures
import contextlib
import itertools
import random
import threading
import time

import harness
from harness import eventually
from history import (KV, Acquisition, Compacted, Compare, Delete, Delivery, Event, Get, Lease, Put,
                     Request, Response, Txn)
from v3_client import Answer, Client

# The limit for anything that must happen in the end.
PATIENCE = 40.0
REQUEST_SECONDS = 2.0
# The mean pause of a client between two requests, which leaves the processors to other tests.
PAUSE_SECONDS = 0.05
REGISTERS = [f"register/{number}" for number in range(6)]
ALL_REGISTERS = Get("register/", "register0")
EVERYTHING = Get("a", "z")
LOCK = "lock"
TARGETS = {"value": "VALUE", "version": "VERSION", "mod_revision": "MOD", "create_revision": "CREATE"}
RECONNECT_SOON = [(f"grpc.{name}_reconnect_backoff_ms", 200) for name in ("initial", "max")]

# What must have succeeded in every round.
OPERATIONS = [
    "put", "get", "delete", "compare-and-swap", "failed compare-and-swap", "transaction",
    "read-only transaction", "serializable get", "get of the past", "compacted get", "compaction",
    "watch event", "resumed watch", "compacted watch", "grant", "keep-alive", "put with a lease",
    "revocation", "abandoned lease", "lock", "unlock", "abandoned lock", "fenced write"]
# Releases before 3.5.13 report progress ahead of the events.
if not harness.TESTING_REFERENCE:
    OPERATIONS.append("progress notification")

# Values and lease IDs, which must not repeat in a later round.
numbers = itertools.count(1)


def kv_of(message):
    return KV(message.key.decode(), message.value.decode(), message.create_revision,
              message.mod_revision, message.version, message.lease)


def previous_of(message):
    return kv_of(message.prev_kv) if message.HasField("prev_kv") else None


def encode(operation):
    """Returns the method of an operation, its name in a transaction, and its fields."""
    method, name = {Put: ("Put", "put"), Get: ("Range", "range"),
                    Delete: ("DeleteRange", "delete_range")}[type(operation)]
    return method, name, operation._asdict() | ({} if name == "range" else {"prev_kv": True})


def encode_txn(txn):
    def branch(operations):
        return [{f"request_{name}": fields} for _, name, fields in map(encode, operations)]
    return {"success": branch(txn.success), "failure": branch(txn.failure), "compare": [
        {"key": key, "target": TARGETS[field], "result": result, field: operand}
        for key, field, result, operand in txn.compares]}


def result_of(message):
    if message.DESCRIPTOR.name == "PutResponse":
        return [previous] if (previous := previous_of(message)) else []
    return [kv_of(kv) for kv in (message.kvs if hasattr(message, "kvs") else message.prev_kvs)]


def put(key, lease=0):
    return Put(key, str(next(numbers)), lease)


class Workload(contextlib.ExitStack):
    """The clients run while the context is open."""

    def __init__(self, cluster, history, seed):
        super().__init__()
        self.cluster, self.history = cluster, history
        self.random = random.Random(seed)
        self.lock = threading.Lock()
        self.counts = collections.Counter()
        self.connections = {}
        self.running = []
        self.stopping, self.closing = threading.Event(), threading.Event()
        # Each watcher's next revision. The first watcher records the history.
        self.positions = [history.base + 1] * 4
        self.compaction = history.base

    def __enter__(self):
        self.callback(lambda: [client.close() for client in self.connections.values()])
        threads = self.enter_context(concurrent.futures.ThreadPoolExecutor(32))
        self.callback(self.closing.set)
        self.callback(self.stopping.set)

        def repeat(step, number, end):
            choose = random.Random(self.random.random())

            def run():
                while not end.wait(choose.expovariate(1 / PAUSE_SECONDS)):
                    step(number, choose)
            return threads.submit(run)
        self.running = [repeat(step, number, self.stopping) for step, count in (
            (self.write, 6), (self.read, 3), (self.hold_lease, 3), (self.hold_lock, 3),
            (self.compact, 1)) for number in range(count)]
        self.watchers = [repeat(self.watch, number, self.closing)
                         for number in range(len(self.positions))]
        return self

    def count(self, kind, number=1):
        with self.lock:
            self.counts[kind] += number

    def until(self, condition, what):
        """Waits for a condition. Fails at once if a client has failed."""
        def is_met():
            for client in self.running + self.watchers:
                if client.done() and client.exception():
                    raise AssertionError("a client has failed") from client.exception()
            return condition()
        return eventually(is_met, PATIENCE, what, pause=0.1)

    def finish(self):
        """Stops the clients. All leases must then expire, all members become equal, and all
        watchers receive the last revision."""
        self.until(lambda: all(self.counts[kind] for kind in OPERATIONS), "every kind of operation")
        self.stopping.set()
        self.until(lambda: all(client.done() for client in self.running), "the end of the clients")
        members = self.cluster.members
        for member in members:
            self.until(lambda: (listed := self.call(member, "LeaseLeases")).ok and not listed.leases,
                       f"the expiry of all leases on {member.name}")
        last = self.write_through(members[0])
        for member in members:
            self.until(lambda: self.send("get", member, EVERYTHING), f"a read of {member.name}")

        def are_equal():
            hashes = [self.call(member, "HashKV", revision=last) for member in members]
            return all(each.ok for each in hashes) and len({each.hash for each in hashes}) == 1
        self.until(are_equal, f"equal hashes at revision {last}")
        self.until(lambda: min(self.positions) > last, f"revision {last} at every watcher")
        self.closing.set()
        self.until(lambda: all(each.done() for each in self.watchers), "the end of the watchers")

    # Requests

    def member(self, number):
        """Clients stay with their member, so that some always talk to the victim of a fault."""
        members = list(self.cluster.members)
        return members[number % len(members)]

    def connection(self, member):
        with self.lock:
            if member not in self.connections:
                self.connections[member] = Client(member.client, RECONNECT_SOON)
            return self.connections[member]

    def call(self, member, method, timeout=REQUEST_SECONDS, **fields):
        return self.connection(member).call(method, fields, timeout=timeout)

    def send(self, kind, member, txn):
        """Records a transaction, or an operation that is sent by its own method. Returns the
        response, if there is one."""
        if isinstance(txn, Txn):
            method, fields = "Txn", encode_txn(txn)
        else:
            (method, _, fields), txn = encode(txn), Txn((txn,))
        request = Request(txn, time.monotonic(), member=member.name)
        answer = self.call(member, method, **fields)
        request.received = time.monotonic()
        if answer.ok and method == "Txn":
            request.response = Response(answer.header.revision, answer.succeeded, [
                result_of(getattr(each, each.WhichOneof("response"))) for each in answer.responses])
        elif answer.ok:
            request.response = Response(answer.header.revision, True, [result_of(answer.response)])
        elif "has been compacted" in answer.message:
            self.history.compacted.append(Compacted(fields["revision"], self.compaction))
            kind = "compacted get"
        elif "lease not found" in answer.message:
            self.miss(txn.success[0].lease)
            return None
        else:
            assert answer.code != "OUT_OF_RANGE", (request, answer)
            kind = "request without a response"
        self.history.requests.append(request)
        self.count(kind)
        return request.response

    def write_through(self, member):
        """Waits until the member acknowledges a write that all watchers get. Returns its revision."""
        return self.until(lambda: self.send("put", member, put(REGISTERS[0])),
                          f"a write through {member.name}").revision

    def past(self, choose):
        """Returns a recorded revision of this round: a recent one, or one around the compaction."""
        newest = self.positions[0] - 1
        wanted = choose.choice([newest - choose.randrange(50), self.compaction + choose.randint(-2, 2)])
        return max(self.history.base, min(wanted, newest))

    # Clients

    def write(self, number, choose):
        member = self.member(number)
        first, second, third = choose.sample(REGISTERS, 3)
        match choose.randrange(8):
            case 0 | 1:
                self.send("put", member, put(first))
            case 2:
                self.send("delete", member, Delete(first))
            case 3 | 4:
                if read := self.send("get", member, Get(first)):
                    field = choose.choice(list(TARGETS))
                    old = getattr((read.results[0] or [KV("")])[0], field)
                    swap = self.send("compare-and-swap", member, Txn(
                        (put(first),), (Compare(first, field, "EQUAL", old),), (Get(first),)))
                    self.count("failed compare-and-swap", bool(swap and not swap.succeeded))
            case 5 | 6:
                compares = tuple(
                    Compare(key, "version", choose.choice(["LESS", "GREATER", "NOT_EQUAL"]),
                            choose.randrange(6)) for key in (second, third))
                self.send("transaction", member, Txn(
                    (Get(third), put(first), put(second), ALL_REGISTERS), compares,
                    (Delete(second), put(third), Get(first))))
            case 7:
                self.send("transaction", member, Txn((Delete(*REGISTERS[1:4:2]), put(REGISTERS[4]))))

    def read(self, number, choose):
        """A reader is never stuck in a write, so it notices a member that has lost its quorum."""
        self.send(*choose.choice([
            ("get", self.member(number), Get(choose.choice(REGISTERS))),
            ("get", self.member(number), EVERYTHING),
            ("read-only transaction", self.member(number),
             Txn(tuple(map(Get, choose.sample(REGISTERS, 3))))),
            ("serializable get", self.member(number), EVERYTHING._replace(serializable=True)),
            ("get of the past", self.member(number), EVERYTHING._replace(revision=self.past(choose)))]))

    def compact(self, _, choose):
        """Never overtakes the watcher that records the history."""
        revision = self.positions[0] - 1 - choose.randrange(30)
        if revision > self.compaction:
            self.compaction = revision
            member = choose.choice(list(self.cluster.members))
            self.count("compaction", self.call(member, "Compact", revision=revision).ok)
        self.stopping.wait(choose.uniform(0, 4))

    def watch(self, number, choose):
        """One stream. Watcher 0 and 1 soon resume on another member, 2 also goes back in time, and
        3 stays as long as its stream does."""
        keys = [EVERYTHING, Get(REGISTERS[0]), EVERYTHING, ALL_REGISTERS][number]
        member = choose.choice(list(self.cluster.members))
        if number == 2 and not self.stopping.is_set():
            self.positions[number] = max(self.past(choose), self.history.base + 1)
        leaves = time.monotonic() + (choose.uniform(0.2, 3) if number < 3 else float("inf"))
        with self.connection(member).stream("Watch", {"create_request": {
                "key": keys.key, "range_end": keys.range_end, "prev_kv": True,
                "start_revision": self.positions[number]}}) as stream:
            while time.monotonic() < leaves and not self.closing.is_set():
                if number == 1 and "progress notification" in OPERATIONS and choose.random() < 0.2:
                    stream.send({"progress_request": {}})
                if stream.silent(0.2):
                    continue
                response = stream.next()
                if isinstance(response, Answer) or not self.receive(number, keys, member, response):
                    return

    def receive(self, number, keys, member, response):
        """Records a watch response. Returns whether the watch continues."""
        first = self.positions[number]
        if response.compact_revision:
            assert number, f"the history from {first} on was compacted: {response}"
            self.history.compacted += [Compacted(first, response.compact_revision),
                                       Compacted(response.compact_revision - 1, self.compaction)]
            self.positions[number] = response.compact_revision
            self.count("compacted watch")
        elif response.created:
            self.count("resumed watch")
        elif response.events or not response.canceled and response.header.revision >= first:
            events = [Event(kv_of(each.kv), previous_of(each)) for each in response.events]
            assert all(bool(each.type) != bool(each.kv.version) for each in response.events), response
            last = events[-1].kv.mod_revision if events else response.header.revision
            (self.history.deliveries if number else self.history.recorded).append(
                Delivery(keys, first, last, events, time.monotonic(), self.compaction, member.name))
            self.positions[number] = last + 1
            self.count("watch event" if events else "progress notification", len(events) or 1)
        return not response.canceled

    def grant(self, member, ttl):
        """Returns the ID of a new lease, or None."""
        lease, sent = next(numbers), time.monotonic()
        if not self.call(member, "LeaseGrant", ID=lease, TTL=ttl).ok:
            return None
        self.history.leases[lease] = Lease(ttl, [sent])
        self.count("grant")
        return lease

    def miss(self, lease):
        record = self.history.leases[lease]
        record.missed = min(record.missed, time.monotonic())

    def renew(self, member, lease):
        sent = time.monotonic()
        with self.connection(member).stream("LeaseKeepAlive", {"ID": lease},
                                            timeout=REQUEST_SECONDS) as stream:
            response = stream.next(PATIENCE)
        if isinstance(response, Answer):
            return
        if response.TTL > 0:
            self.history.leases[lease].keep_alives.append(sent)
            self.count("keep-alive")
        else:
            self.miss(lease)

    def hold_lease(self, number, choose):
        """Keeps a lease with keys for up to three times its TTL, then revokes or abandons it."""
        ttl = choose.randint(2, 4)
        if not (lease := self.grant(self.member(number), ttl)):
            return
        record = self.history.leases[lease]
        leaves = time.monotonic() + choose.uniform(0, 3 * ttl)
        for key in "ab":
            self.send("put with a lease", self.member(number), put(f"leased/{lease}/{key}", lease))
        while time.monotonic() < leaves < record.missed and not self.stopping.wait(choose.random()):
            # Mostly through the same member.
            self.renew(self.member(number + (choose.random() < 0.2)), lease)
        if choose.random() < 0.5:
            self.count("abandoned lease")
            return
        record.revoke_sent = time.monotonic()
        if (answer := self.call(self.member(number), "LeaseRevoke", ID=lease)).ok:
            record.revoked_at = answer.header.revision
            self.count("revocation")

    def hold_lock(self, number, choose):
        """Takes the lock and writes under it, fenced by the revision of its key. Some holders
        continue until they are fenced off, as a process does that was suspended."""
        member = self.member(number)
        if not (lease := self.grant(member, 3)):
            return
        key, sent = f"{LOCK}/{lease:x}", time.monotonic()
        answer = self.call(member, "Lock", timeout=2 * REQUEST_SECONDS, name=LOCK, lease=lease)
        received = time.monotonic()
        # The member creates the key. It deletes it again if the call fails.
        self.history.requests.append(Request(Txn((Put(key, "", lease),)), sent))
        if not answer.ok:
            self.history.requests.append(Request(Txn((Delete(key),)), sent))
            return
        self.history.acquisitions.append(
            Acquisition(answer.key.decode(), answer.header.revision, sent, received))
        self.count("lock")
        read = self.send("get", member, Get(key))
        if read and read.results[0]:
            fence = (Compare(key, "create_revision", "EQUAL", read.results[0][0].create_revision),)
            abandons = self.counts["lock"] % 10 == 0
            while (write := self.send("fenced write", member, Txn((put("fenced"),), fence))
                   ) and write.succeeded and abandons and not self.stopping.wait(0.2):
                pass
            if abandons:
                self.count("abandoned lock")
                return
        self.stopping.wait(choose.uniform(0, 0.3))
        sent = time.monotonic()
        self.history.requests.append(Request(Txn((Delete(key),)), sent))
        if (answer := self.call(member, "Unlock", key=key)).ok:
            # The response does not say whether the key existed, only that it is gone.
            self.history.requests.append(Request(
                Txn((Get(key),)), sent, time.monotonic(), Response(answer.header.revision, True, [[]])))
            self.count("unlock")
