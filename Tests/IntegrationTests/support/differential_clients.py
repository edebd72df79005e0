"""The clients of the differential test (differential.py): a writer, a watcher and a holder of leases,
which move between the members as etcd's client does, and what they find on each member."""

import concurrent.futures
import contextlib
import dataclasses
import itertools
import random
import re
import threading
import time

from v3_client import Answer, Client

CALL_SECONDS = 1.5
LEASE_SECONDS = 15
KEYS = {"key": "k/", "range_end": "k0"}
RECONNECT = [("grpc.initial_reconnect_backoff_ms", 100), ("grpc.max_reconnect_backoff_ms", 200)]
NEEDS_LOGIN = re.compile("user name is empty|invalid auth token|auth store is old|permission denied")
IS_LEARNER = "not supported for learner"


@dataclasses.dataclass
class View:
    """What a member that serves has shown."""
    # The revision of each acknowledged key that it has.
    keys: dict
    # The id of each member that it lists, and whether that is a learner, by peer URL. None for a learner.
    members: dict | None
    # None for a learner, and during the alarm NOSPACE.
    writes: bool | None
    # The password of root; None if a client needs none.
    password: str | None
    # The revision of the users, and the hash of the keys, under names that say when they can be compared.
    digests: dict

    def agrees_with(self, other):
        return (self.keys == other.keys and (None in (self.members, other.members) or self.members == other.members)
                and all(other.digests.get(name, digest) == digest for name, digest in self.digests.items()))


class Session:
    """The calls of one thread to one member, with a login whenever the member asks for one."""

    def __init__(self, clients, member):
        self.clients, self.member = clients, member
        self.metadata, self.password = [], None

    def call(self, method, **fields):
        def attempt():
            return self.clients.connection(self.member).call(method, fields, self.metadata, CALL_SECONDS)
        answer = attempt()
        return attempt() if NEEDS_LOGIN.search(answer.message) and self.log_in() else answer

    def log_in(self):
        """A learner issues no tokens, and a restore may have brought an earlier password back."""
        self.metadata, self.password = [], None
        for member in [self.member, *self.clients.members()]:
            for password in reversed(self.clients.passwords):
                answer = self.clients.connection(member).call(
                    "Authenticate", name="root", password=password, timeout=CALL_SECONDS)
                if answer.ok:
                    self.metadata, self.password = [("token", answer.token)], password
                    return True
            if IS_LEARNER not in answer.message:
                return "not enabled" in answer.message

    def current_password(self):
        """That of root; empty if the member needs no login."""
        self.call("Range", key="none")
        return self.password or ""

    def stream(self, method, *requests, timeout=None):
        return self.clients.connection(self.member).stream(
            method, *requests, metadata=[*self.metadata, ("hasleader", "true")], timeout=timeout)


class Clients:
    """`members` returns the running members, and `credentials` are those of gRPC, or None."""

    def __init__(self, members, credentials, uses_v2):
        self.members, self.credentials, self.uses_v2 = members, credentials, uses_v2
        self.passwords = ["password0"]
        self.connections, self.numbers = {}, itertools.count(1)
        self.acknowledged, self.watched, self.leases, self.expired = [], set(), [], set()
        self.ended, self.must_list = threading.Event(), threading.Event()
        self.threads = [threading.Thread(target=self._repeat, args=[task], daemon=True)
                        for task in (self._write, self._watch, self._renew)]
        self.revision = 0
        self.must_list.set()
        for thread in self.threads:
            thread.start()

    def close(self):
        self.ended.set()
        for thread in self.threads:
            thread.join()
        for connection in self.connections.values():
            connection.close()

    def connection(self, member):
        if member.client not in self.connections:
            self.connections.setdefault(member.client, Client(member.client, RECONNECT, self.credentials))
        return self.connections[member.client]

    def put(self, session, kind, **fields):
        key = f"k/{kind}/{next(self.numbers)}"
        answer = session.call("Put", key=key, value="1", **fields)
        if answer.ok:
            self.acknowledged.append(key)
        return answer

    def _use_v2(self, member, writes):
        """Writes a key of the v2 API, or returns all of them."""
        key = f"/v2-key/{next(self.numbers)}"
        with contextlib.suppress(OSError, KeyError):
            if not writes:
                nodes = member.request("GET", "/v2/keys/v2-key?quorum=true", timeout=CALL_SECONDS).json()["node"]
                return {node["key"]: 0 for node in nodes["nodes"]}
            if member.request("PUT", member.key(key), form={"value": "1"}, timeout=CALL_SECONDS).status == 201:
                self.acknowledged.append(key)
        return {}

    def _repeat(self, task):
        sessions = {}
        while not self.ended.wait(0.1):
            if members := self.members():
                member = random.choice(members)
                task(sessions.setdefault(member.client, Session(self, member)))

    def _write(self, session):
        """Also leaves deleted keys and expired leases in the history."""
        if self.put(session, "writes").ok and random.random() < 0.1:
            if (lease := session.call("LeaseGrant", TTL=2)).ok:
                session.call("Put", key="scratch", lease=lease.ID)
            session.call("DeleteRange", key=random.choice(["scratch", "none"]))

    def _watch(self, session):
        """Continues after the last event. It lists the keys only at first, and after a compaction."""
        answer = session.call("Range", **KEYS, keys_only=True, count_only=not self.must_list.is_set())
        if not answer.ok:
            return
        if self.must_list.is_set() and len(answer.kvs) == answer.count:
            self.must_list.clear()
            self.watched.update(pair.key.decode() for pair in answer.kvs)
            self.revision = answer.header.revision
        with session.stream("Watch", {"create_request": {**KEYS, "start_revision": self.revision + 1}}) as stream:
            while not self.ended.is_set() and not self.must_list.is_set():
                if stream.silent(0.1):
                    continue
                response = stream.next()
                if isinstance(response, Answer) or response.canceled and not response.compact_revision:
                    return
                if response.canceled:
                    self.must_list.set()
                for event in response.events:
                    self.watched.add(event.kv.key.decode())
                    self.revision = event.kv.mod_revision

    def _renew(self, session):
        if not (leases := list(self.leases)) or not session.call("Range", key="none").ok:
            return
        with session.stream("LeaseKeepAlive", *({"ID": lease} for lease in leases), timeout=CALL_SECONDS) as stream:
            stream.half_close()
            while not isinstance(response := stream.next(), Answer):
                if response.TTL <= 0:
                    self.expired.add(response.ID)
        self.ended.wait(0.4)

    def look(self, grants):
        """Writes through each member, and then reads from each. Returns the keys that were acknowledged
        before the reads, and the views of the members that serve, by name."""
        def read(session, written):
            is_learner, is_full = IS_LEARNER in written.message, "space exceeded" in written.message
            if written.code == "DEADLINE_EXCEEDED":
                return None
            # A learner serves only what it has, and so gets a moment to catch up.
            time.sleep(0.2 if is_learner else 0)
            answer = session.call("Range", **KEYS, keys_only=True, serializable=is_learner)
            listed = answer.ok and not is_learner and session.call("MemberList")
            if not answer.ok or listed and not listed.ok:
                return None
            revisions = {pair.key.decode(): pair.mod_revision for pair in answer.kvs}
            revisions |= self._use_v2(session.member, writes=False) if self.uses_v2 else {}
            keys = {key: revisions[key] for key in acknowledged if key in revisions}
            digests = {}
            if keys and (hashed := session.call("HashKV", revision=max(keys.values()))).ok:
                digests[f"hash after compaction {hashed.compact_revision}"] = hashed.hash
            if (status := session.call("AuthStatus")).ok:
                digests["revision of the users"] = status.authRevision
            return View(keys, {each.peerURLs[0]: (each.ID, each.isLearner) for each in listed.members} if listed else None,
                        None if is_learner or is_full else written.ok, session.password, digests)
        assert all(thread.is_alive() for thread in self.threads), "a client has failed"
        sessions = [Session(self, member) for member in self.members()]
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            written = list(pool.map(lambda session: self.put(session, "writes"), sessions))
            for session in [session for session, answer in zip(sessions, written) if answer.ok and grants][:1]:
                if self.uses_v2:
                    self._use_v2(session.member, writes=True)
                if (lease := session.call("LeaseGrant", TTL=LEASE_SECONDS)).ok:
                    self.leases.append(lease.ID)
                    self.put(session, "lease", lease=lease.ID)
            acknowledged = list(self.acknowledged)
            views = list(pool.map(read, sessions, written))
        return acknowledged, {session.member.label: view for session, view in zip(sessions, views) if view}
