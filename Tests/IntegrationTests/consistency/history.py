"""What clients have sent and seen, and the checks of it against a model of the store.

Revisions put all writes in one order, so the checks need no search. One watcher records the events
of every revision. The model replays the request that claims each revision, and must produce these
events. Every response and every other watch is then compared with the model at its revision, and
the revisions with the order in time. Together this is strict serializability.

A request without a response (a timeout, most errors) is indefinite: it may take effect once, at any
time after it was sent, or never. Every put has a value of its own, by which its request is found."""

import bisect
import collections
import dataclasses
import itertools
import math
import operator
from typing import NamedTuple


class Violation(AssertionError):
    pass


def require(condition, rule, *evidence):
    if not condition:
        raise Violation("\n  ".join([rule, *map(str, evidence)]))


class KV(NamedTuple):
    """The fields of a KeyValue. That of a deletion has only a key and a mod_revision."""
    key: str
    value: str = ""
    create_revision: int = 0
    mod_revision: int = 0
    version: int = 0
    lease: int = 0


class Event(NamedTuple):
    kv: KV
    previous: KV | None = None


class Put(NamedTuple):
    key: str
    value: str
    lease: int = 0


class Get(NamedTuple):
    key: str
    range_end: str = ""
    revision: int = 0
    serializable: bool = False


class Delete(NamedTuple):
    key: str
    range_end: str = ""


class Compare(NamedTuple):
    key: str
    field: str
    result: str
    operand: int | str


class Txn(NamedTuple):
    """Any request for keys. A deletion without a put beside it must name a single key."""
    success: tuple
    compares: tuple = ()
    failure: tuple = ()


class Response(NamedTuple):
    revision: int
    succeeded: bool
    # For each operation, the keys that it has read, replaced or deleted.
    results: list


@dataclasses.dataclass(eq=False)
class Request:
    txn: Txn
    sent: float
    received: float = math.inf
    response: Response | None = None
    member: str = ""


class Delivery(NamedTuple):
    """A watch response, which claims to have all events of its keys from revision `first` to `last`."""
    keys: Get
    first: int
    last: int
    events: list
    received: float
    # The revision up to which clients had asked to compact by then.
    compaction: int = 0
    member: str = ""


class Compacted(NamedTuple):
    """A read or a watch of `revision` failed, when clients had asked to compact up to `requested`."""
    revision: int
    requested: int


class Acquisition(NamedTuple):
    """A response of Lock."""
    key: str
    revision: int
    sent: float
    received: float


@dataclasses.dataclass
class Lease:
    ttl: int
    # When the acknowledged grant and the acknowledged keep-alives were sent.
    keep_alives: list = dataclasses.field(default_factory=list)
    # When a response said that the lease does not exist.
    missed: float = math.inf
    revoke_sent: float = math.inf
    # The revision of the response to the revocation.
    revoked_at: int | None = None


def covers(keys, key):
    return keys.key <= key < keys.range_end if keys.range_end else key == keys.key


def select(state, keys):
    return sorted(kv for kv in state.values() if covers(keys, kv.key))


def holds(compare, state):
    if compare.field == "value" and compare.key not in state:
        return False
    relation = {"EQUAL": operator.eq, "NOT_EQUAL": operator.ne, "LESS": operator.lt,
                "GREATER": operator.gt}[compare.result]
    return relation(getattr(state.get(compare.key, KV("")), compare.field), compare.operand)


class History:
    """One round. Clients append to its lists; `check` runs after they have stopped."""

    def __init__(self, revision=1, state=None, indefinite=()):
        self.base = revision
        self.states = {revision: state or {}}
        self.inherited = list(indefinite)
        self.requests = []
        # The deliveries of the watcher that records all revisions, and those of the other watchers.
        self.recorded, self.deliveries = [], []
        self.compacted, self.acquisitions = [], []
        self.leases = {}
        self.counts = collections.Counter()

    def check(self):
        """Raises a Violation, or returns the empty history of the next round."""
        self._collect_events()
        self._order_in_time()
        self._replay()
        self._check_responses()
        self._check_watches()
        self._check_leases()
        self._check_locks()
        # Each round kills all members. So no request is still on its way after the next one.
        pending = [each for each in self.requests if not each.response and each not in self.applied]
        return History(self.last, self.states[self.last], pending)

    # The order of revisions

    def _collect_events(self):
        events = (event for delivery in self.recorded for event in delivery.events)
        self.events, self.last = {}, self.base
        for revision, group in itertools.groupby(events, lambda event: event.kv.mod_revision):
            require(revision == self.last + 1, "the watch of all keys skips or repeats a revision",
                    f"{revision} follows {self.last}")
            self.events[revision], self.last = list(group), revision

    def _order_in_time(self):
        seen = [(each.received, each.response.revision) for each in self.requests if each.response]
        seen += [(each.received, each.last) for each in self.recorded + self.deliveries]
        seen += [(each.received, each.revision) for each in self.acquisitions]
        seen = sorted([(-math.inf, self.base), *seen])
        self.times = [time for time, _ in seen]
        self.newest = list(itertools.accumulate((revision for _, revision in seen), max))
        require(self.newest[-1] <= self.last, "an acknowledged revision is lost",
                f"clients have seen {self.newest[-1]}, the history ends with {self.last}")

    def _known_at(self, time):
        """Returns the newest revision that any client had seen before this time."""
        return self.newest[bisect.bisect_left(self.times, time) - 1]

    def _first_seen(self, revision):
        """Returns a time at which this revision certainly existed."""
        return self.times[bisect.bisect_left(self.newest, revision)]

    # The model

    def _execute(self, txn, revision):
        """Returns the response and the events of a request that finds the store at `revision`."""
        state = dict(self.states[revision])
        succeeded = all(holds(compare, state) for compare in txn.compares)
        results, events = [], []
        for operation in txn.success if succeeded else txn.failure:
            match operation:
                case Get():
                    found = select(self.states[operation.revision] if operation.revision else state,
                                   operation)
                case Delete():
                    found = select(state, operation)
                    events += [Event(KV(kv.key, mod_revision=revision + 1), state.pop(kv.key))
                               for kv in found]
                case Put(key, value, lease):
                    old = state.get(key)
                    found = [old] if old else []
                    state[key] = KV(key, value, old.create_revision if old else revision + 1,
                                    revision + 1, old.version + 1 if old else 1, lease)
                    events.append(Event(state[key], old))
            results.append(found)
        return Response(revision + bool(events), succeeded, results), events

    @staticmethod
    def _has_written(request):
        branch = request.txn.success if request.response.succeeded else request.txn.failure
        return any(isinstance(operation, Put) or isinstance(operation, Delete) and found
                   for operation, found in zip(branch, request.response.results))

    def _replay(self):
        """Finds the cause of every revision: a request, or the end of a lease."""
        acknowledged, indefinite = {}, collections.defaultdict(list)
        for request in sorted(self.inherited + self.requests, key=lambda each: each.sent):
            if not request.response:
                for operation in request.txn.success + request.txn.failure:
                    if not isinstance(operation, Get):
                        indefinite[operation.key, getattr(operation, "value", "")].append(request)
            elif self._has_written(request):
                rival = acknowledged.setdefault(request.response.revision, request)
                require(rival is request, "two writes have the same revision", rival, request)
        self.applied, self.lease_ends = set(), {}
        for revision, events in self.events.items():
            request = acknowledged.get(revision) or self._find_indefinite(revision, indefinite)
            if request:
                expected = self._execute(request.txn, revision - 1)[1]
                require(events == expected, "a write is lost, or has other effects", request,
                        f"expected {expected}", f"found {events}")
                self.applied.add(request)
                if not request.response and request.received < math.inf:
                    self.counts["failed write that took effect"] += 1
            else:
                self._end_lease(revision)
            state = self.states[revision] = dict(self.states[revision - 1])
            for kv, _ in events:
                require(kv.lease not in self.lease_ends, "a key has a lease that has ended", kv)
                if kv.version:
                    state[kv.key] = kv
                else:
                    del state[kv.key]

    def _find_indefinite(self, revision, indefinite):
        """Only deletions of one key can be mistaken for each other. Any of those will do."""
        events = self.events[revision]
        return next((request for kv, _ in events for request in indefinite[kv.key, kv.value]
                     if request not in self.applied and self._known_at(request.sent) < revision
                     and self._execute(request.txn, revision - 1)[1] == events), None)

    def _end_lease(self, revision):
        events, state = self.events[revision], self.states[revision - 1]
        lease = state.get(events[0].kv.key, KV("")).lease
        require(lease and not events[0].kv.version,
                "no request explains a revision, or one took effect twice", events)
        expected = [Event(KV(key, mod_revision=revision), kv)
                    for key, kv in sorted(state.items()) if kv.lease == lease]
        require(events == expected, "the keys of a lease do not vanish together",
                f"expected {expected}", f"found {events}")
        self.lease_ends[lease] = self._first_seen(revision)

    # The checks

    def _check_responses(self):
        for request in self.requests:
            if not request.response:
                continue
            found_at = request.response.revision - self._has_written(request)
            if not getattr(request.txn.success[0], "serializable", False):
                known = self._known_at(request.sent)
                require(found_at >= known, "a request has found a stale revision", request,
                        f"revision {known} was known before it was sent")
            elif found_at < self.base:
                continue
            expected = self._execute(request.txn, found_at)[0]
            require(request.response == expected, "a response differs from the model", request,
                    f"expected {expected}")
        for each in self.compacted:
            require(each.revision < each.requested, "a revision was compacted unasked", each)

    def _check_watches(self):
        for delivery in self.recorded + self.deliveries:
            expected = [event for revision in range(delivery.first, delivery.last + 1)
                        for event in self.events[revision] if covers(delivery.keys, event.kv.key)]
            # A compaction may have removed the previous value.
            bare = {kv for kv, previous in delivery.events
                    if not previous and kv.mod_revision <= delivery.compaction}
            expected = [Event(event.kv) if event.kv in bare else event for event in expected]
            require(delivery.events == expected, "a watch misses, repeats or reorders events",
                    delivery, f"expected {expected}")

    def _check_leases(self):
        for number, lease in self.leases.items():
            ended = min(lease.missed, self.lease_ends.get(number, math.inf))
            if ended < lease.revoke_sent:
                self.counts["expired lease"] += 1
                for sent in lease.keep_alives:
                    require(ended >= sent + lease.ttl, "a lease has expired early",
                            f"lease {number} was gone {ended - sent:.3f} s after the keep-alive at "
                            f"{sent:.3f}", lease)
            if lease.revoked_at is not None:
                state = self.states.get(lease.revoked_at)
                require(state is not None and all(kv.lease != number for kv in state.values()),
                        "a key has outlived the revocation of its lease", number, lease, state)
        left = [kv for kv in self.states[self.last].values() if kv.lease]
        require(not left, "keys have outlived all leases", left)

    def _check_locks(self):
        """The holder has the oldest key of the lock. So the create revisions of holders increase,
        and the model lets a write that is fenced by one succeed only until the next holder."""
        for each in self.acquisitions:
            require(each.revision >= self._known_at(each.sent), "a lock was acquired in the past", each)
            name = each.key.rpartition("/")[0]
            queue = sorted(select(self.states[each.revision], Get(f"{name}/", f"{name}0")),
                           key=lambda kv: kv.create_revision)
            require(queue and queue[0].key == each.key, "a lock was given to a client out of turn",
                    each, queue)
