"""Many connections read, list, write, watch, authenticate and compact at once, on three members with many threads.

`scripts/test.sh threads` runs this with a program that has the thread sanitizer. That program is very slow, so the load
has no faults, and lasts until every kind of client has had its rounds, and for ETCD_SWIFT_LOAD_SECONDS."""

import concurrent.futures
import contextlib
import itertools
import os
import random
import threading
import time

import pytest

import harness
from fault_tools import CHEAP_PASSWORDS, PASSWORD, Observer
from v3_client import Answer, Client, prefix_end

FLAGS = [*CHEAP_PASSWORDS, "--heartbeat-interval=500", "--election-timeout=5000", "--snapshot-count=200"]
PATIENCE = 120.0
ROUNDS = 10
# A list is long enough to leave its event loop.
LISTED_KEYS, VALUE_BYTES = 1200, 1000
HOT_KEYS = [f"hot/{number}" for number in range(8)]
# The errors that etcd's client retries: a member was too slow, or the users have changed during the call.
TRANSIENT = ("request timed out", "leader changed", "no leader", "too many requests", "revision of auth store is old")


class Interrupted(Exception):
    """A call has ended with a transient error, so that its round does not count."""


def checked(answer):
    if not answer.ok and any(text in answer.message for text in TRANSIENT):
        raise Interrupted
    assert answer.ok, answer
    return answer


class Session:
    """One connection, with the token of a user who may use all keys. Each of the KINDS is one round of it."""

    def __init__(self, member, number):
        self.client, self.random = Client(member.client), random.Random(harness.SEED * 1000 + number)
        self.names = (f"{number}-{count}" for count in itertools.count())
        self.token = self.root = None

    def close(self):
        self.client.close()

    def call(self, method, token=None, **fields):
        self.token = self.token or self.token_of("user")
        return checked(self.client.call(method, fields, token or self.token, PATIENCE))

    def administer(self, method, **fields):
        self.root = self.root or self.token_of("root")
        return self.call(method, self.root, **fields)

    def token_of(self, name):
        return [("token", checked(self.client.call("Authenticate", name=name, password=PASSWORD,
                                                   timeout=PATIENCE)).token)]

    def put(self, **fields):
        return self.call("Put", key=self.random.choice(HOT_KEYS), value=next(self.names), **fields).header.revision

    def read(self):
        for serializable in (True, True, True, False):
            assert self.call("Range", key=self.random.choice(HOT_KEYS), serializable=serializable).count == 1

    def list(self):
        listed = self.call("Range", key="list/", range_end=prefix_end("list/"), serializable=self.random.random() < 0.5)
        assert [len(kv.value) for kv in listed.kvs] == [VALUE_BYTES] * LISTED_KEYS

    def write(self):
        revision, key = self.put(), f"short/{next(self.names)}"
        self.call("Txn", success=[{"request_put": {"key": key}}, {"request_range": {"key": HOT_KEYS[0]}}])
        deletion = self.call("DeleteRange", key=key)
        assert deletion.deleted == 1 and deletion.header.revision > revision

    def watch(self):
        """Follows all keys up to a write of its own. Every revision has an event."""
        expected = self.put()
        request = {"create_request": {"key": b"\0", "range_end": b"\0", "start_revision": expected, "prev_kv": True}}
        with self.client.stream("Watch", request, metadata=self.token) as stream:
            last = self.put()
            while expected <= last:
                response = stream.next(PATIENCE)
                if isinstance(response, Answer):
                    checked(response)
                if response.compact_revision or any(text in response.cancel_reason for text in TRANSIENT):
                    raise Interrupted
                assert not response.canceled, response
                for revision, _ in itertools.groupby(event.kv.mod_revision for event in response.events):
                    assert revision == expected
                    expected += 1

    def lease(self):
        lease = self.call("LeaseGrant", TTL=3600).ID
        self.call("Put", key=f"leased/{next(self.names)}", lease=lease)
        with self.client.stream("LeaseKeepAlive", {"ID": lease}, metadata=self.token) as stream:
            response = stream.next(PATIENCE)
        assert (checked(response) if isinstance(response, Answer) else response).TTL > 0
        self.call("LeaseRevoke", ID=lease)

    def authenticate(self):
        self.call("Range", self.token_of("user"), key=HOT_KEYS[0], serializable=True)

    def revoke_token(self):
        name = next(self.names)
        self.administer("UserAdd", name=name, password=PASSWORD)
        self.administer("UserGrantRole", user=name, role="keys")
        token = self.token_of(name)
        self.call("Range", token, key=HOT_KEYS[0])
        self.administer("UserDelete", name=name)
        refusal = self.client.call("Range", {"key": HOT_KEYS[0], "serializable": True}, token, PATIENCE)
        assert refusal.code == "UNAUTHENTICATED", refusal

    def compact(self):
        self.administer("Compact", revision=self.put() - 1, physical=True)
        self.administer("HashKV")


# The number of connections of each kind, and their pause between two rounds in seconds.
KINDS = {Session.read: (12, 0), Session.list: (4, 0.1), Session.write: (6, 0), Session.watch: (4, 0),
         Session.lease: (2, 0), Session.authenticate: (4, 0.1), Session.revoke_token: (1, 0.2),
         Session.compact: (1, 0.5)}


def fill(member):
    with contextlib.closing(Observer(member)) as root:
        keys = HOT_KEYS + [f"list/{number:04}" for number in range(LISTED_KEYS)]
        for first in range(0, len(keys), 100):
            root.call("Txn", timeout=PATIENCE, success=[
                {"request_put": {"key": key, "value": "v" * VALUE_BYTES}} for key in keys[first:first + 100]])
        for method, fields in [
                ("RoleAdd", {"name": "keys"}), ("UserAdd", {"name": "user", "password": PASSWORD}),
                ("RoleGrantPermission", {"name": "keys", "perm": {
                    "permType": "READWRITE", "key": b"\0", "range_end": b"\0"}}),
                ("UserGrantRole", {"user": "user", "role": "keys"})]:
            checked(root.attempt(method, PATIENCE, **fields))
        root.enable_users()


def load(members):
    """Runs all clients until each has had its rounds, one has failed, or a member has ended."""
    end = time.monotonic() + float(os.environ.get("ETCD_SWIFT_LOAD_SECONDS", 0))
    clients = [(kind, pause) for kind, (count, pause) in KINDS.items() for _ in range(count)]
    rounds, stopping = [0] * len(clients), threading.Event()

    def repeat(number, kind, pause):
        # Most connections go to one member, so that its event loops contend with each other.
        member = members[number % len(members) if number % 2 else 0]
        with contextlib.closing(Session(member, number)) as session:
            while not stopping.wait(pause):
                with contextlib.suppress(Interrupted):
                    kind(session)
                    rounds[number] += 1
    with concurrent.futures.ThreadPoolExecutor(len(clients)) as pool:
        running = [pool.submit(repeat, number, *client) for number, client in enumerate(clients)]
        try:
            while (min(rounds) < ROUNDS or time.monotonic() < end) and not any(each.done() for each in running):
                assert all(member.alive() for member in members), "a member has ended"
                time.sleep(0.2)
        finally:
            stopping.set()
            print("rounds:", ", ".join(
                f"{kind.__name__} {sum(count for client, count in zip(clients, rounds) if client[0] is kind)}"
                for kind in KINDS))
    for each in running:
        each.result()


@pytest.mark.long
@pytest.mark.many_threads
@pytest.mark.skipif(harness.TESTING_REFERENCE, reason="has no thread sanitizer")
def test_all_kinds_of_clients_at_once(closing):
    members = closing(harness.Cluster(3, flags=FLAGS)).members
    try:
        for member in members:
            member.start()
        for member in members:
            member.wait_ready(PATIENCE, members)
        fill(members[0])
        for member in members:
            with Client(member.client) as client:
                harness.eventually(lambda: client.call("Authenticate", name="root", password=PASSWORD).ok,
                                   PATIENCE, f"the users on {member.name}")
        load(members)
        assert [member.terminate(PATIENCE) for member in members] == [0] * len(members)
    finally:
        # A report is longer than the end of a log that a failure shows.
        reports = [log[log.index("ThreadSanitizer"):] for member in members
                   if "ThreadSanitizer" in (log := member.log())]
        if reports:
            pytest.fail("\n".join(reports), pytrace=False)
