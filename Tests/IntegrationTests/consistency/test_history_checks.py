"""Each check of history.py rejects a history that has been changed as a bug would change it, and
accepts what is merely unusual."""

import pytest

from history import (KV, Acquisition, Compacted, Compare, Delete, Delivery, Event, Get, History,
                     Lease, Put, Request, Response, Txn, Violation)

ALL = Get("a", "z")
A1, A2, B2 = KV("a", "1", 2, 2, 1), KV("a", "2", 2, 3, 2), KV("b", "3", 3, 3, 1)
C, D = KV("c", "4", 5, 5, 1, lease=7), KV("d", "5", 5, 5, 1, lease=7)
FIRST, SECOND = KV("lock/8", "", 7, 7, 1, lease=8), KV("lock/9", "", 8, 8, 1, lease=9)


def deleted(kv, revision):
    return Event(KV(kv.key, mod_revision=revision), kv)


class Example(History):
    """A correct history. The watcher gets each revision at ten times its number in seconds."""

    def __init__(self):
        super().__init__()
        self.put = Request(Txn((Put("a", "1"),)), 18, 19, Response(2, True, [[]]))
        self.swap = Request(Txn((Put("a", "2"), Put("b", "3")), (Compare("a", "value", "EQUAL", "1"),)),
                            28, 29, Response(3, True, [[A1], []]))
        self.read = Request(Txn((ALL,)), 31, 32, Response(3, True, [[A2, B2]]))
        # Times out, and takes effect later.
        self.delete = Request(Txn((Delete("b"),)), 33, 35)
        self.requests = [
            self.put, self.swap, self.read, self.delete, Request(Txn((Put("a", "never"),)), 33, 35),
            Request(Txn((Put("c", "4", 7), Put("d", "5", 7))), 48, 49, Response(5, True, [[], []])),
            Request(Txn((Put(FIRST.key, "", 8),)), 68), Request(Txn((Put(SECOND.key, "", 9),)), 78),
            Request(Txn((Delete(FIRST.key),)), 88)]
        self.watched = {
            2: [Event(A1)], 3: [Event(A2, A1), Event(B2)], 4: [deleted(B2, 4)],
            5: [Event(C), Event(D)], 6: [deleted(C, 6), deleted(D, 6)], 7: [Event(FIRST)],
            8: [Event(SECOND)], 9: [deleted(FIRST, 9)], 10: [deleted(SECOND, 10)]}
        self.deliveries = [Delivery(Get("a"), 2, 4, [Event(A1), Event(A2, A1)], 41)]
        self.compacted = [Compacted(2, 3)]
        self.leases = {7: Lease(5, [47, 54]), 8: Lease(30, [67]),
                       9: Lease(30, [77], revoke_sent=98, revoked_at=10)}
        self.acquisitions = [Acquisition(FIRST.key, 7, 68, 69), Acquisition(SECOND.key, 9, 78, 91)]

    def check(self):
        self.recorded = [Delivery(ALL, revision, revision, events, 10 * revision)
                         for revision, events in self.watched.items()]
        return super().check()

    def respond(self, request, revision, *results, succeeded=True):
        request.response = Response(revision, succeeded, list(results))

    def watch(self, *events, keys=ALL, compaction=0):
        self.deliveries.append(Delivery(keys, 2, 3, list(events), 41, compaction))

    def add(self, operation, sent, revision, found):
        self.requests.append(Request(Txn((operation,)), sent, sent + 1, Response(revision, True, [found])))

    def lose_last_revision(self):
        del self.watched[10]
        self.add(Get("a"), 101, 10, [A2])

    def repeat_put(self):
        self.put.response = None
        self.watched[11] = [Event(KV("a", "1", 2, 11, 3), A2)]

    def use_ended_lease(self):
        self.add(Put("c", "6", 7), 108, 11, [])
        self.watched[11] = [Event(KV("c", "6", 11, 11, 1, lease=7))]

    def keep_key(self):
        del self.watched[10]
        self.leases[9] = Lease(30, [77])


STALE, DIFFERS = "a request has found a stale revision", "a response differs from the model"
WATCH, EARLY = "a watch misses, repeats or reorders", "a lease has expired early"
UNEXPLAINED = "no request explains a revision"
BUGS = {
    "stale read": (STALE, lambda h: h.respond(h.read, 2, [A1])),
    "read behind a watch": (STALE, lambda h: h.add(Get("b"), 41, 3, [B2])),
    "read from the future": (STALE, lambda h: h.add(Get("a"), 21, 3, [A2])),
    "old value with a new revision": (DIFFERS, lambda h: h.respond(h.read, 3, [A1, B2])),
    "read of half a transaction": (DIFFERS, lambda h: h.respond(h.read, 3, [A2])),
    "wrong past": (DIFFERS, lambda h: h.add(Get("a", revision=2), 31, 3, [A2])),
    "wrong local read": (DIFFERS, lambda h: h.add(Get("a", serializable=True), 31, 2, [A2])),
    "deletion that misses its key": (DIFFERS, lambda h: h.add(Delete("a"), 31, 3, [])),
    "swap of another value": ("has other effects", lambda h: setattr(
        h.swap, "txn", h.swap.txn._replace(compares=(Compare("a", "value", "EQUAL", "0"),)))),
    "half a transaction": ("has other effects", lambda h: h.watched[3].pop()),
    "lost write": ("a write is lost", lambda h: h.add(Put("b", "lost"), 38, 4, [B2])),
    "lost end of the history": ("an acknowledged revision is lost", Example.lose_last_revision),
    "two leaders": ("two writes have the same revision", lambda h: h.add(Put("a", "x"), 18, 2, [])),
    "failed swap with an effect": (UNEXPLAINED, lambda h: h.respond(h.swap, 2, succeeded=False)),
    "write that is applied twice": (UNEXPLAINED, Example.repeat_put),
    "key that vanishes": (UNEXPLAINED, lambda h: h.requests.remove(h.delete)),
    "effect before its request": (UNEXPLAINED, lambda h: setattr(h.delete, "sent", 41)),
    "gap in the history": ("skips or repeats a revision", lambda h: h.watched.pop(4)),
    "missing event": (WATCH, lambda h: h.watch(Event(A2, A1), Event(B2))),
    "repeated event": (WATCH, lambda h: h.watch(Event(A1), Event(A1), Event(A2, A1), Event(B2))),
    "reordered events": (WATCH, lambda h: h.watch(Event(A2, A1), Event(B2), Event(A1))),
    "split revision": (WATCH, lambda h: h.watch(Event(A1), Event(A2, A1))),
    "event of another key": (WATCH, lambda h: h.watch(Event(A1), Event(B2), keys=Get("b"))),
    "missing previous value": (WATCH, lambda h: h.watch(Event(A1), Event(A2), Event(B2))),
    "early progress notification": (WATCH, lambda h: h.watch()),
    "compaction of too much": ("compacted unasked", lambda h: h.compacted.append(Compacted(3, 3))),
    "early expiry": (EARLY, lambda h: h.leases[7].keep_alives.append(55.5)),
    "keep-alive after the expiry": (EARLY, lambda h: h.leases[7].keep_alives.append(61)),
    "lease that is not found": (EARLY, lambda h: setattr(h.leases[7], "missed", 58)),
    "lock that is lost": (EARLY, lambda h: h.requests.pop()),
    "keys that vanish one by one": ("do not vanish together", lambda h: h.watched[6].pop()),
    "put with an ended lease": ("a lease that has ended", Example.use_ended_lease),
    "key after the revocation": ("outlived the revocation", lambda h: setattr(h.leases[9], "revoked_at", 9)),
    "key after the expiry": ("outlived all leases", Example.keep_key),
    "two holders": ("out of turn", lambda h: h.acquisitions.append(Acquisition(SECOND.key, 8, 78, 81))),
    "holder without a key": ("out of turn", lambda h: h.acquisitions.append(
        Acquisition(SECOND.key, 10, 78, 101))),
    "stale holder": ("in the past", lambda h: h.acquisitions.append(Acquisition(FIRST.key, 7, 92, 93))),
}
UNUSUAL = {
    "nothing": lambda h: None,
    "old read beside the write": lambda h: h.add(Get("a"), 28.5, 2, [A1]),
    "stale local read": lambda h: h.add(Get("a", serializable=True), 90, 2, [A1]),
    "transaction without a response": lambda h: setattr(h.swap, "response", None),
    "compacted previous value": lambda h: h.watch(Event(A1), Event(A2), Event(B2), compaction=3),
}


@pytest.mark.parametrize("name", BUGS)
def test_rejects(name):
    rule, change = BUGS[name]
    change(history := Example())
    with pytest.raises(Violation, match=rule):
        history.check()


@pytest.mark.parametrize("name", UNUSUAL)
def test_accepts(name):
    UNUSUAL[name](history := Example())
    assert history.check().states == {10: {"a": A2}}


def test_write_takes_effect_in_the_next_round():
    history = Example().check()
    late = KV("a", "never", 2, 11, 3)
    history.recorded.append(Delivery(ALL, 11, 11, [Event(late, A2)], 110))
    assert history.check().states == {11: {"a": late}}
