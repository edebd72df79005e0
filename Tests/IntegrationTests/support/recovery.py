"""The one definition of "recovered", for every test of a startup, a repair, a restore or a runbook.

Log messages and health endpoints are only claims. A member has recovered if it serves a new client, lists
the expected members, and has all acknowledged writes."""

import contextlib
import random
import time

import diagnosis
import harness
from v3_client import Answer, Client, failed, grpc, prefix_end
from v3_messages import METHODS, as_bytes, build

SECONDS = 60
CALL_SECONDS = 20
PROBE_PREFIX = "recovery-probe/"
PROBE_TTL = 60
# A member that is up may fail this many attempts in one Raft term, because an election drops requests.
FAILURES_PER_TERM = 3
# After such a failure, the member must pass this many attempts in a row.
PASSES_AFTER_FAILURE = 5
# The pause after a failure grows by this time with each failure in the same term.
PAUSE_SECONDS = 1


class NotServing(AssertionError):
    """An operation has failed, or has had a wrong result."""

    def __init__(self, url, operation, problem):
        super().__init__(f"{url}: the {operation} failed: {problem}")
        self.operation = operation


class _Connection(Client):
    """A client whose failed calls raise NotServing. A call fails at once instead of waiting for a reconnect."""

    def __init__(self, url, tls, metadata, seconds=CALL_SECONDS, options=()):
        super().__init__(url, options, tls)
        self.url, self.metadata, self.seconds = url, list(metadata), seconds

    def require(self, operation, condition, problem):
        if not condition:
            raise NotServing(self.url, operation, problem)

    def ask(self, operation, name, allowed=None, /, **fields):
        """Returns the response of a unary call, or None after an error that contains the text `allowed`."""
        method = METHODS[name]
        call = self.channel.unary_unary(method.path, None, method.response.FromString)
        try:
            return call(build(method.request, fields).SerializeToString(), self.seconds, self.metadata)
        except grpc.RpcError as error:
            answer = failed(error)
        self.require(operation, allowed and allowed in answer.message, f"{answer.code} {answer.message}")

    def open(self, name, request):
        return self.stream(name, request, metadata=self.metadata)

    def receive(self, operation, stream):
        self.require(operation, not stream.silent(self.seconds), f"no response within {self.seconds} s")
        if isinstance(response := stream.next(), Answer):
            raise NotServing(self.url, operation, f"{response.code} {response.message}")
        return response


def _new_lease_id():
    return random.getrandbits(62) + 1


def check_service(url, tls=None, metadata=(), seconds=CALL_SECONDS, lease=None, options=()):
    """Makes one attempt on a new gRPC connection: a lease grant, a put, a linearizable read, a watch and a
    keep-alive, with `seconds` for each. Raises NotServing, which names the first operation that fails.

    The attempt raises the revision by two, because it deletes its key. If the member cannot revoke the lease,
    the lease and the key end after PROBE_TTL seconds, or with the next attempt that has the same ID `lease`."""
    lease = lease or _new_lease_id()
    key, value = f"{PROBE_PREFIX}{lease:x}", random.randbytes(8).hex().encode()
    with _Connection(url, tls, metadata, seconds, options) as client:
        try:
            client.ask("lease grant", "LeaseGrant", "lease already exists", ID=lease, TTL=PROBE_TTL)
            with client.open("Watch", {"create_request": {"key": key}}) as watch:
                created = client.receive("watch", watch)
                client.require("watch", created.created and not created.canceled, created)
                revision = client.ask("put", "Put", key=key, value=value, lease=lease).header.revision
                written = [(value, revision)]
                read = [(kv.value, kv.mod_revision) for kv in client.ask("linearizable read", "Range", key=key).kvs]
                client.require("linearizable read", read == written, f"{read} instead of {written}")
                seen = [(event.kv.value, event.kv.mod_revision) for event in client.receive("watch", watch).events]
                client.require("watch", seen == written, f"{seen} instead of {written}")
            with client.open("LeaseKeepAlive", {"ID": lease}) as stream:
                kept = client.receive("keep-alive", stream)
                client.require("keep-alive", kept.ID == lease and kept.TTL > 0, kept)
        except NotServing:
            with contextlib.suppress(NotServing):
                client.ask("lease revocation", "LeaseRevoke", ID=lease)
            raise
        client.ask("lease revocation", "LeaseRevoke", ID=lease)


def assert_recovered(members, writes, *, only=None, down=(), learners=(), tls=None, metadata=(), user=None,
                     seconds=SECONDS):
    """Waits until each member is up, and asserts that it passes check_service, lists exactly the expected
    members, and has the writes. Its health endpoints must agree. Each voter raises the revision by at least two.

    - `members` are the running members, and `down` those that are listed but need not serve.
    - `writes` maps keys to their acknowledged values. The value None means that the key must not exist.
    - `only` is a prefix under which no other keys may exist; "" stands for all keys.
    - `learners` are listed as learners. Unless they are `down`, they must serve the writes by a serializable
      read, which is all that a learner offers.
    - `tls` comes from v3_client.credentials. With it, a SecureMember is checked on its port with TLS.
    - `metadata` is sent with each call. `user` is a name and a password, for a new token in each attempt."""
    voters = [member for member in members if member not in learners]
    assert voters, "a cluster without a running voter has not recovered"
    listing = {member: member in learners for member in (*members, *learners, *down)}
    for member in (*voters, *(learner for learner in learners if learner not in down)):
        _Check(member, voters[0], listing, down, writes, only, tls, metadata, user).run(seconds * harness.SLOWNESS)
    # Through a tunnel, the command would dial the addresses of another network.
    if harness.diagnoses and not any(hasattr(member, "tunnel") for member in listing):
        harness.diagnoses -= 1
        _assert_diagnosed(voters, down, tls, user)


def _assert_diagnosed(voters, down, tls, user):
    urls = [getattr(member, "secure", member.client) if tls else member.client for member in voters]
    words = ["--endpoints", ",".join(urls), f"--command-timeout={CALL_SECONDS}s", *(tls.flags if tls else ()),
             *(["--user", ":".join(user)] if user else ())]
    is_whole = None if down and all(member.alive() for member in down) else not down
    wrong = diagnosis.contradictions(
        words, [member.name for member in voters], has_quorum=True, agree=True, is_whole=is_whole)
    assert not wrong, "; ".join(wrong)


class _Check:
    """The attempts on one member. `listing` says for each expected member whether it is a learner."""

    def __init__(self, member, voter, listing, down, writes, only, tls, metadata, user):
        self.member, self.listing, self.down, self.only = member, listing, down, only
        self.writes = {as_bytes(key): value if value is None else as_bytes(value) for key, value in writes.items()}
        self.tls, self.metadata, self.user = tls, metadata, user
        self.is_learner = listing[member]
        # A learner issues no tokens.
        self.issuer = voter if self.is_learner else member
        self.lease, self.term = _new_lease_id(), None

    def run(self, seconds):
        """Makes attempts until the member passes. Failures count only once it reports health, or has served a read."""
        deadline, failures, passes = time.monotonic() + seconds, [], 0
        while passes < (PASSES_AFTER_FAILURE if failures else 1):
            assert self.member.alive(), f"{self.member.name} is not running\n{self.member.log_tail()}"
            was_healthy = self.claims_health()
            try:
                problem = self.attempt()
            except NotServing as error:
                problem = error
                # A voter that is still a learner claims health, and rightly refuses until its promotion.
                if (was_healthy or self.term is not None) and "not supported for learner" not in str(error):
                    failures.append(self.term)
                    if failures.count(self.term) > FAILURES_PER_TERM:
                        self.fail(f"has failed {len(failures)} attempts", problem, was_healthy)
                    time.sleep(PAUSE_SECONDS * failures.count(self.term))
            passes = 0 if problem else passes + 1
            if problem:
                if time.monotonic() > deadline:
                    self.fail(f"has not recovered within {seconds} s", problem, was_healthy)
                time.sleep(0.1)
        for path in () if self.is_learner else ("/health", "/readyz"):
            harness.eventually(lambda: self.claims_health(path) is not False, SECONDS,
                               f"{self.member.name} serves, so {path} must pass")

    def attempt(self):
        """Returns what the member still has to catch up with, or None. A voter's lost write fails at once."""
        metadata = list(self.metadata)
        if self.user:
            with self.route(self.issuer) as route, _Connection(metadata=(), **route) as client:
                answer = client.ask("authentication", "Authenticate", name=self.user[0], password=self.user[1])
                metadata.append(("token", answer.token))
        with self.route(self.member) as route, _Connection(metadata=metadata, **route) as client:
            wrong = self.wrong_keys(client)
            if self.is_learner:
                return wrong
            assert not wrong, f"{self.member.name} {wrong}"
            return self.wrong_members(client) or check_service(metadata=metadata, lease=self.lease, **route)

    @contextlib.contextmanager
    def route(self, member):
        """Yields the arguments of a connection. A member in another network has a tunnel (packages/remote.py)."""
        url = getattr(member, "secure", member.client) if self.tls else member.client
        options = [("grpc.ssl_target_name_override", harness.address_of(url)[0])] if self.tls else []
        with member.tunnel() if hasattr(member, "tunnel") else contextlib.nullcontext(url) as entrance:
            yield {"url": entrance, "tls": self.tls, "options": options}

    def wrong_keys(self, client):
        def read(key, end):
            response = client.ask("read of the writes", "Range", key=key, range_end=end, serializable=self.is_learner)
            self.term = response.header.raft_term
            return {kv.key: kv.value for kv in response.kvs if not kv.key.startswith(PROBE_PREFIX.encode())}
        found = read(min(self.writes, default=b"\0"), max(self.writes, default=b"\0") + b"\0")
        wrong = [f"{key} is {found.get(key)!r:.60} instead of {value!r:.60}"
                 for key, value in self.writes.items() if found.get(key) != value]
        if self.only is not None:
            wrong += [f"{key} is unexpected" for key in read(self.only or b"\0", prefix_end(self.only))
                      if key not in self.writes]
        return f"differs from the acknowledged writes in {len(wrong)} keys: {wrong[:5]}" if wrong else None

    def wrong_members(self, client):
        """A member that is down may never have started, so that it has no name yet."""
        def row(name, peers, is_learner):
            is_down = any(sorted(member.peer.split(",")) == sorted(peers) for member in self.down)
            return sorted(peers), "" if is_down else name, "learner" if is_learner else "voter"
        listed = sorted(row(entry.name, entry.peerURLs, entry.isLearner)
                        for entry in client.ask("member list", "MemberList").members)
        expected = sorted(row(member.name, member.peer.split(","), is_learner)
                          for member, is_learner in self.listing.items())
        return f"lists {listed} instead of {expected}" if listed != expected else None

    def claims_health(self, path="/health"):
        """Returns None if the member has no such endpoint without TLS."""
        if self.member.client.startswith("https:"):
            return None
        try:
            status = self.member.request("GET", path, timeout=5).status
        except (OSError, ValueError):
            return False
        return None if status == 404 else status == 200

    def fail(self, verdict, problem, was_healthy):
        claims = {"its log": "ready to serve" in self.member.current_log(),
                  "/health": was_healthy, "/readyz": self.claims_health("/readyz")}
        if sources := ", ".join(source for source, claim in claims.items() if claim):
            verdict = f"claims to be ready ({sources}), but {verdict}"
        raise AssertionError(f"{self.member.name} {verdict}: {problem}\n{self.member.log_tail()}") from None
