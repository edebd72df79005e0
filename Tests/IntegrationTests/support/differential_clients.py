"""The clients of the differential test (differential.py), and what they find on each member.

An application writes, watches and keeps leases alive. One application moves between the members, as etcd's client
does. Each member also has a local application that knows no other member, as kube-apiserver often does."""

import concurrent.futures
import contextlib
import dataclasses
import itertools
import random
import re
import threading
import time

import harness
import recovery
from v3_client import Answer, Client

CALL_SECONDS = 1.5
LEASE_SECONDS = 15
KEYS = {"key": "k/", "range_end": "k0"}
RECONNECT = [("grpc.initial_reconnect_backoff_ms", 100), ("grpc.max_reconnect_backoff_ms", 200)]
NEEDS_TOKEN = re.compile("user name is empty|invalid auth token|auth store is old|header is old|permission denied")
IS_LEARNER = "not supported for learner"


@dataclasses.dataclass
class View:
    """The state that clients see on a serving member."""
    # The revision of each acknowledged key that it has.
    keys: dict
    # The ID of each member that it lists, and whether that is a learner, by peer URL. None for a learner.
    members: dict | None
    # False for a learner, and during the alarm NOSPACE. Any other member has passed recovery.check_service.
    writes: bool
    # The password of root; None if a client needs none.
    password: str | None
    # The revision of the users, and the hash of the keys, under names that say when they can be compared.
    digests: dict

    def agrees_with(self, other):
        return (self.keys == other.keys and (None in (self.members, other.members) or self.members == other.members)
                and all(other.digests.get(name, digest) == digest for name, digest in self.digests.items()))


class Session:
    """The calls of one thread to one member. The session authenticates whenever the member requires it."""

    def __init__(self, clients, member):
        self.clients, self.member = clients, member
        self.metadata, self.password = [], None

    def call(self, method, **fields):
        def attempt():
            return self.clients.connection(self.member).call(method, fields, self.metadata, CALL_SECONDS)
        answer = attempt()
        return attempt() if NEEDS_TOKEN.search(answer.message) and self.authenticate() else answer

    def authenticate(self):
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
        """Returns the password of root, or an empty text if the member requires no authentication."""
        self.call("Range", key="none")
        return self.password or ""

    def stream(self, method, *requests, timeout=None):
        return self.clients.connection(self.member).stream(
            method, *requests, metadata=[*self.metadata, ("hasleader", "true")], timeout=timeout)


class Application:
    """A writer, a watcher and a keeper of leases. With `home`, they know only that member."""

    def __init__(self, clients, home=None):
        self.clients, self.home = clients, home
        self.title = f"the client of {home.label}" if home else "the client of all members"
        self.watched, self.revision, self.must_list = set(), 0, threading.Event()
        self.leases, self.keeps_alive = [], True
        self.must_list.set()
        self.threads = [threading.Thread(target=self._repeat, args=task, daemon=True) for task in (
            (self._write, 0.5 if home else 0.2), (self._watch, 0.1), (self._keep_alive, 0.1))]
        for thread in self.threads:
            thread.start()

    def grant(self, session):
        if (lease := session.call("LeaseGrant", TTL=LEASE_SECONDS)).ok:
            self.leases.append(lease.ID)
            return lease.ID

    def lost_leases(self, session):
        """Returns the leases whose loss the cluster confirms. The response to a keep-alive is no proof, because
        a member that has not yet applied the grant may deny a lease that exists."""
        def is_gone(lease):
            return (answer := session.call("LeaseTimeToLive", ID=lease)).ok and answer.TTL < 0
        return [lease for lease in self.leases
                if is_gone(lease) and session.call("Range", key="none").ok and is_gone(lease)]

    def _repeat(self, task, pause):
        sessions = {}
        while not self.clients.ended.wait(pause):
            if members := [each for each in self.clients.members() if self.home in (None, each)]:
                member = random.choice(members)
                task(sessions.setdefault(member.client, Session(self.clients, member)))

    def _write(self, session):
        """Also leaves deleted keys and expired leases in the history."""
        if self.clients.put(session, "writes").ok and random.random() < 0.1:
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
            while not self.clients.ended.is_set() and not self.must_list.is_set():
                # An open watch would delay the exit of etcd by seven seconds.
                if harness.is_go(session.member.binary) and not session.member.should_run:
                    return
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

    def _keep_alive(self, session):
        if not self.keeps_alive or not (leases := list(self.leases)) or not session.call("Range", key="none").ok:
            return
        with session.stream("LeaseKeepAlive", *({"ID": lease} for lease in leases), timeout=CALL_SECONDS) as stream:
            stream.half_close()
            stream.end()
        self.clients.ended.wait(0.4)


class Clients:
    """`members` returns the running members, and `credentials` are those of gRPC, or None."""

    def __init__(self, members, credentials, uses_v2):
        self.members, self.credentials, self.uses_v2 = members, credentials, uses_v2
        self.passwords = ["password0"]
        self.connections, self.numbers = {}, itertools.count(1)
        self.acknowledged, self.ended = [], threading.Event()
        # The local applications, and why a member has last failed to serve, by the name of the member.
        self.local, self.problems = {}, {}
        self.roaming = Application(self)

    @property
    def applications(self):
        return [self.roaming, *self.local.values()]

    @property
    def threads(self):
        return [thread for application in self.applications for thread in application.threads]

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

    def _use_v2(self, member, writes, is_learner=False):
        """Writes a key of the v2 API, or returns all of them. As with v3, a learner reads without a quorum."""
        key = f"/v2-key/{next(self.numbers)}"
        with contextlib.suppress(OSError, KeyError):
            if not writes:
                path = "/v2/keys/v2-key" + ("" if is_learner else "?quorum=true")
                nodes = member.request("GET", path, timeout=CALL_SECONDS).json()["node"]
                return {node["key"]: 0 for node in nodes["nodes"]}
            if member.request("PUT", member.key(key), form={"value": "1"}, timeout=CALL_SECONDS).status == 201:
                self.acknowledged.append(key)
        return {}

    def _serves(self, session):
        try:
            recovery.check_service(session.member.client, self.credentials, session.metadata, CALL_SECONDS)
        except recovery.NotServing as error:
            self.problems[session.member.label] = str(error)
            return False
        return True

    def look(self, grants):
        """Writes through each member, and then reads from each. Returns the keys that were acknowledged
        before the reads, and the views of the members that serve, by name."""
        def read(session, written):
            is_learner, is_full = IS_LEARNER in written.message, "space exceeded" in written.message
            self.problems[session.member.label] = "a read failed" if written.ok else f"a put failed: {written.message}"
            if not (self._serves(session) if written.ok else is_learner or is_full):
                return None
            # A learner serves only what it has, and so gets a moment to catch up.
            time.sleep(0.2 if is_learner else 0)
            answer = session.call("Range", **KEYS, keys_only=True, serializable=is_learner)
            listed = answer.ok and not is_learner and session.call("MemberList")
            if not answer.ok or listed and not listed.ok:
                return None
            revisions = {pair.key.decode(): pair.mod_revision for pair in answer.kvs}
            revisions |= self._use_v2(session.member, writes=False, is_learner=is_learner) if self.uses_v2 else {}
            keys = {key: revisions[key] for key in acknowledged if key in revisions}
            digests = {}
            if keys and (hashed := session.call("HashKV", revision=max(keys.values()))).ok:
                digests[f"hash after compaction {hashed.compact_revision}"] = hashed.hash
            if (status := session.call("AuthStatus")).ok:
                digests["revision of the users"] = status.authRevision
            return View(keys,
                        {each.peerURLs[0]: (each.ID, each.isLearner) for each in listed.members} if listed else None,
                        written.ok, session.password, digests)
        assert all(thread.is_alive() for thread in self.threads), "a client has failed"
        sessions = [Session(self, member) for member in self.members()]
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            written = list(pool.map(lambda session: self.put(session, "writes"), sessions))
            writable = [session for session, answer in zip(sessions, written) if answer.ok]
            for session in writable[:1] if grants else ():
                if self.uses_v2:
                    self._use_v2(session.member, writes=True)
                if lease := self.roaming.grant(session):
                    self.put(session, "lease", lease=lease)
            for session in writable:
                if (name := session.member.label) not in self.local:
                    self.local[name] = Application(self, session.member)
                if not self.local[name].leases:
                    self.local[name].grant(session)
            acknowledged = list(self.acknowledged)
            views = list(pool.map(read, sessions, written))
        return acknowledged, {session.member.label: view for session, view in zip(sessions, views) if view}
