"""Members repair their corrupted files, or say why they cannot.

ETCD_SWIFT_CORRUPTION_SECONDS sets how long test_under_load corrupts members at random, and `pytest -s` shows the repair
times. ETCD_SWIFT_CORRUPTION_PEERS names the program of two of its three members."""

import contextlib
import errno
import itertools
import json
import os
import pathlib
import random
import re
import shutil
import signal
import socket
import sys
import threading
import time

import pytest

import examples
import harness
import rawhttp
import releases
from auth_tools import enable_auth
from corruption import (LOST_QUORUM, REPAIRED, SECONDS, destroy_database, encoded, fill, flip, has_moved_files,
                        last_entry, move_leader, overwrite_wal_end, paths, put, read, roll_back, save, wait_for_log)
from notify_socket import NotifySocket
from recovery import assert_recovered

CHANCE = random.Random(harness.SEED)
pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd repairs nothing")


class Three(harness.Cluster):
    """A cluster that knows which keys below mark/ it must have."""

    def __init__(self, peers=harness.OURS, flags=()):
        super().__init__(binaries=[harness.OURS, peers, peers])
        self.ours = [member for member in self.members if not harness.is_go(member.binary)]
        for member in self.ours:
            member.flags += ["--scrub-interval=1s", *flags]
        self.marks = {}

    def mark(self, *members):
        """Returns a new value that is in the files of these members, in a place that no write changes."""
        values = [random.randbytes(16).hex() for _ in range(3)]
        for value in values:
            # These fill the page of the first value, which the member would write again from memory.
            for _ in range(6 if value == values[1] else 0):
                harness.eventually(lambda: put(members[0], "filler", "x" * 3000), SECONDS, "a write")
            key = f"mark/{len(self.marks)}"
            self.marks[key] = value
            harness.eventually(lambda: put(members[0], key, value), SECONDS, "a write")
            # Later writes must go to another page: a commit in progress would replace the corrupted one.
            for _ in range(3):
                harness.eventually(lambda: put(members[0], "filler", "x" * 4096), SECONDS, "a write")
            # A commit is complete when the next one has begun.
            for member in members:
                harness.eventually(lambda: value.encode() in paths(member, "database")[0].read_bytes(),
                                   SECONDS, "a commit")
        return values[0]

    def offer_leadership(self, member):
        target = str(int(member.id(), 16))
        with contextlib.suppress(OSError):
            self.leader().gateway("maintenance/transfer-leadership", targetID=target)

    def assert_recovered(self, **options):
        assert_recovered(self.members, self.marks, only="mark/", **options)


class Load:
    """For each member, a client that writes new keys to it, and checks what it reads from it."""

    def __init__(self, cluster):
        self.cluster, self.acknowledged, self.wrong, self.reads = cluster, [], [], 0
        self.ended = threading.Event()
        self.threads = [threading.Thread(target=self.run, args=[member]) for member in cluster.members]
        for thread in self.threads:
            thread.start()

    def run(self, member):
        for number in itertools.count():
            if self.ended.wait(0.02):
                return
            try:
                key = f"load/{member.name}/{number:08}"
                answer = member.gateway("kv/put", key=encoded(key), value=encoded(key[::-1]))
                if answer.status == 200:
                    self.acknowledged.append(key)
                elif b"learner" in answer.body:
                    # Clients do not retry a call after this error.
                    self.wrong.append((member.name, key, answer.body))
                for key in self.acknowledged[-1:]:
                    found = read(member, key)
                    self.reads += found is not None
                    if found not in (None, {key: key[::-1]}):
                        self.wrong.append((member.name, key, found))
                marks = read(member, "mark/", serializable=True) or {}
                self.wrong += [(member.name, key, value) for key, value in marks.items()
                               if self.cluster.marks.get(key) != value]
            except (OSError, ValueError):
                continue

    def close(self):
        self.ended.set()
        for thread in self.threads:
            thread.join()


def corrupt(cluster, member, kind, is_running):
    """Corrupts a member's data, and returns the seconds until all members have recovered."""
    number, repairs = member.id(), member.current_log().count(REPAIRED)
    if kind == "rollback":
        save(member)
    value = cluster.mark(member)
    if kind == "rollback":
        roll_back(member)
    elif is_running:
        member.pause()
        flip(member, kind, value)
        member.resume()
    else:
        member.kill()
        flip(member, kind, value)
    began = time.monotonic()
    if not member.alive():
        repairs = 0
        # With `auto`, an older copy asks for the election after which it catches up.
        member.start(["--initial-cluster-state=auto"] * (kind == "rollback"))
    if kind != "rollback":
        wait_for_log(member, REPAIRED, repairs + 1)
    cluster.assert_recovered()
    assert (member.id() == number) == (kind != "wal" or is_running)
    return time.monotonic() - began


@pytest.mark.long
def test_under_load(closing):
    seconds = float(os.environ.get("ETCD_SWIFT_CORRUPTION_SECONDS", 0))
    # After a snapshot, the member would no longer need the corrupted part of its WAL.
    flags = ["--auto-repair-limit=1000", "--snapshot-count=1000000"]
    cluster = closing(Three(os.environ.get("ETCD_SWIFT_CORRUPTION_PEERS", harness.OURS), flags)).start()
    load = closing(Load(cluster))
    end = time.monotonic() + seconds
    steps = [("database", True, True), ("wal", True, True), ("database", False, False), ("wal", False, False)]
    while steps or time.monotonic() < end:
        kind, is_running, leads = steps.pop(0) if steps else (
            CHANCE.choice(["database", "wal", "rollback"]), CHANCE.random() < 0.5, CHANCE.random() < 0.3)
        member = CHANCE.choice(cluster.ours)
        if leads:
            cluster.offer_leadership(member)
        role = "leader" if member is cluster.leader() else "follower"
        state = "running" if is_running and kind != "rollback" else "stopped"
        print(f"{kind} of a {state} {role}: recovered after {corrupt(cluster, member, kind, is_running):.1f} s")
    load.close()
    print(f"{len(load.acknowledged)} acknowledged writes, {load.reads} checked reads")
    assert load.reads and not load.wrong
    assert_recovered(cluster.members, {key: key[::-1] for key in load.acknowledged})


def test_beside_etcd(reference, closing):
    cluster = closing(Three(reference)).start()
    member = cluster.members[0]
    cluster.write_anywhere("/v2", "kept")
    # The repaired WAL cannot rebuild the database, so the member fetches the database from etcd.
    for kind, is_running in [("wal", True), ("database", False), ("wal", False)]:
        corrupt(cluster, member, kind, is_running)
        assert member.value("/v2") == "kept"


def test_unreadable_sector(closing):
    """SIGBUS leads to a repair only if the database cannot be read afterwards."""
    cluster = closing(Three()).start()
    member = cluster.members[0]
    cluster.mark(member)

    def crash():
        member.process.send_signal(signal.SIGBUS)
        assert member.wait_exit() == -signal.SIGBUS
    crash()
    member.start()
    cluster.assert_recovered()
    assert not os.path.exists(f"{member.data_dir}/member/damaged")
    crash()
    member.wrapper = ["strace", "-Dfq", "-o/dev/null", f"-P{paths(member, 'database')[0]}", "-etrace=pread64",
                      "-einject=pread64:error=EIO"]
    assert member.start(["--auto-repair=false"]).wait_exit() == 1
    member.wrapper = []
    wait_for_log(member.start(), REPAIRED)
    assert "input/output error" in member.log().lower()
    cluster.assert_recovered()


def test_reports_and_limits(closing, tmp_path):
    """The member runs as under systemd, with a socket on a port that its settings do not have."""
    cluster = closing(Three(flags=["--auto-repair-limit=1", "--snapshot-count=5"]))
    member = cluster.members[0]
    member.wrapper = [sys.executable, str(pathlib.Path(harness.__file__).with_name("activate.py")),
                      "client=%s:%d" % member.address]
    member.flags.append(f"--listen-client-urls=http://127.0.0.1:{harness.free_port()}")
    with NotifySocket(tmp_path) as systemd:
        member.environment = {"NOTIFY_SOCKET": systemd.path}
        cluster.start().write_anywhere("/v2", "kept")
        value = cluster.mark(member)
        member.pause()
        flip(member, "database", value)
        member.resume()
        harness.eventually(lambda: systemd.collect(0.2) or systemd.lines.count("READY=1") == 2, SECONDS, "READY")
        assert "STOPPING=1" not in systemd.lines
    harness.eventually(lambda: b"\netcd_swift_repair_pending 0\n" in member.request("GET", "/metrics").body,
                       SECONDS, "the end of the repair")
    cluster.assert_recovered()
    assert member.value("/v2") == "kept"
    assert value[1:].encode() in pathlib.Path(member.data_dir, "member/damaged/1/snap/db").read_bytes()
    assert b"\netcd_swift_repairs_total 1\n" in member.request("GET", "/metrics").body
    examples.run("repair-files", {examples.DATA_DIR: member.data_dir})

    def findings():
        done = harness.run([harness.OURS, "diagnose", "--endpoints", member.client, "--write-out=json"])
        return [each["name"] for each in json.loads(done.stdout)["findings"]]
    harness.eventually(lambda: "repaired" in findings(), SECONDS, "the finding")
    assert member.terminate() == 0

    destroy_database(member)
    assert member.start().wait_exit() == 1 and "has reached --auto-repair-limit" in member.current_log()
    assert member.start(["--auto-repair=false"]).wait_exit() == 1 and "--auto-repair is false" in member.current_log()
    assert os.listdir(f"{member.data_dir}/member/damaged") == ["1"]


def test_older_copy_and_emptied_member(closing):
    """A member that has lost entries waits: first while the quorum would need its vote, and then while the leader
    remembers that it has acknowledged more. etcd votes in the first case, and panics in the second."""
    cluster = closing(Three()).start()
    member, witness, absent = cluster.members
    number = member.id()
    save(member)
    absent.kill()

    def has_witnessed():
        cluster.offer_leadership(witness)
        cluster.mark(member)
        return witness.is_leader() and put(witness, "seen", "1")
    harness.eventually(has_witnessed, SECONDS, "a write under the witness")
    roll_back(member)
    harness.eventually(lambda: not witness.is_leader(), SECONDS, "the end of the leadership")
    probes = ("127.0.0.1", harness.free_port())
    wait_for_log(member.start(["--listen-metrics-urls=http://%s:%d" % probes]), LOST_QUORUM)
    assert [rawhttp.request(probes, "GET", path).status for path in ("/livez", "/readyz")] == [200, 503]
    # A gRPC client would keep calling an endpoint that accepts its connection.
    def is_refused():
        with socket.socket() as client:
            return client.connect_ex(member.address) == errno.ECONNREFUSED
    harness.eventually(is_refused, SECONDS, "a closed port")
    absent.start()
    cluster.assert_recovered()

    harness.eventually(has_witnessed, SECONDS, "a write under the witness")
    member.kill()
    shutil.rmtree(member.data_dir)
    member.state = "existing"
    move_leader(member.start())
    cluster.assert_recovered()
    assert member.id() == number and not has_moved_files(member)


@pytest.mark.long
def test_beside_etcd_with_a_voter_down(closing):
    """etcd 3.5.1 adds no member while a voter is down. In the place of our member, etcd starts with the torn tail, but
    not with the corrupted record."""
    cluster = closing(releases.GO[1].cluster(5))
    member, peer, down = releases.OURS[2].run_by(cluster.members[0]), *cluster.members[1:3]
    cluster.start()
    keys, number = fill(member, 20), member.id()
    down.kill()
    member.kill()
    overwrite_wal_end(member, b"\xff" * 4096)
    member.start()
    assert_recovered(cluster.alive(), keys, only="key", down=[down])
    assert member.id() == number and not has_moved_files(member)

    member.kill()
    flip(member, "wal", "value-3-")
    wait_for_log(member.start(), "adds no member while a voter is down")
    assert len(peer.members()) == 5 and not has_moved_files(member)
    down.start()
    wait_for_log(member, REPAIRED)
    assert_recovered(cluster.members, keys, only="key")


def test_volume_is_mounted_while_the_member_waits(closing):
    """The waiting member notices its volume without a restart. etcd panics until the volume is mounted."""
    cluster = closing(harness.Cluster(3)).start()
    member = cluster.followers()[0]
    keys = fill(member, 5)
    member.kill()
    os.rename(member.data_dir, member.data_dir + ".volume")
    member.state = "existing"
    wait_for_log(member.start(), " move-leader ")
    member.pause()
    os.rename(member.data_dir, member.data_dir + ".hidden")
    os.rename(member.data_dir + ".volume", member.data_dir)
    member.resume()
    assert_recovered(cluster.members, keys, only="key")


@pytest.mark.long
def test_two_corrupted_members(closing):
    cluster = closing(Three()).start()
    intact, *corrupted = cluster.members
    for member in corrupted:
        cluster.mark(member)
        member.kill()
        destroy_database(member)
    for member in corrupted:
        member.start()
    for member in corrupted:
        wait_for_log(member, REPAIRED)
    cluster.assert_recovered()

    # Both members repair their WALs while they run.
    value = cluster.mark(*corrupted)
    for member in corrupted:
        flip(member, "wal", value)
    for member in corrupted:
        wait_for_log(member, REPAIRED, 2)
    cluster.assert_recovered()

    value = cluster.mark(*corrupted)
    for member in corrupted:
        member.kill()
        flip(member, "wal", value)
    for member in corrupted:
        member.start()
    stopped = harness.eventually(lambda: [each for each in corrupted if not each.alive()], SECONDS, "an exit")[0]
    assert stopped.wait_exit() == 1
    assert f"recover {intact.name}" in stopped.current_log() and "run: etcd-swift recover" in stopped.current_log()
    assert all(paths(member, "wal") for member in corrupted)


def test_all_databases_after_a_power_failure(closing):
    """Each member rebuilds its database from its own WAL. With etcd, no member starts."""
    cluster = closing(Three()).start()
    cluster.mark(*cluster.members)
    for member in cluster.members:
        member.kill()
        destroy_database(member)
    cluster.start().assert_recovered()


def test_single_member(start, reference):
    """A single member repairs its database and its WAL without an operator. etcd serves the corrupted value. With the
    corrupted WAL, etcd keeps serving, but cannot restart."""
    member = start(flags=["--scrub-interval=200ms", "--emulated-version=3.4"])
    keys = fill(member, 40)
    member.terminate()
    flip(member, "database", "value-3-")
    wait_for_log(member.start(), REPAIRED)
    assert_recovered([member], keys, only="key")
    starts = member.log().count("ready to serve client requests")
    flip(member, "wal", "value-3-")
    wait_for_log(member, REPAIRED, 2)
    assert_recovered([member], keys, only="key")
    assert member.log().count("ready to serve client requests") == starts
    member.kill()
    member.binary, member.flags = reference, []
    assert_recovered([member.start()], keys, only="key")


@pytest.mark.parametrize("data, records", [(b"\xff" * 4096, 0), (CHANCE.randbytes(4096), 0), (bytes(4096), 12)],
                         ids=["ones", "random", "lost records"])
@pytest.mark.long_except("random", "lost records")
def test_corrupted_end_of_every_wal(closing, data, records):
    """All machines have had a power failure. The members start with all keys, as etcd does."""
    cluster = closing(harness.Cluster(3)).start()
    cluster.write_anywhere("/v2", "kept")
    keys = fill(cluster.members[0], 40)
    assert_recovered(cluster.members, keys, only="key")
    # Only the databases will have the last keys. A commit is complete when the next one has begun.
    for value in ("first-commit", "next-commit"):
        harness.eventually(lambda: put(cluster.members[0], "filler", value), SECONDS, "a write")
        for member in cluster.members:
            harness.eventually(lambda: value.encode() in paths(member, "database")[0].read_bytes(), SECONDS, "a commit")
    for member in cluster.members:
        member.kill()
        overwrite_wal_end(member, data, records)
    for member in cluster.members:
        member.start()
    cluster.members[0].wait_ready(SECONDS)
    assert_recovered(cluster.members, keys | fill(cluster.members[0], 20, "keys"), only="key")
    cluster.write_anywhere("/later", "1")
    for member in cluster.members:
        harness.eventually(lambda: member.value("/v2") == "kept", SECONDS, "the v2 key")


def test_short_wal_without_peers(start):
    """The member exits with advice. etcd starts with all keys, but loses the first writes that it acknowledges."""
    member = start()
    keys, number = fill(member, 40), member.id()
    member.terminate()
    overwrite_wal_end(member, bytes(4096), 12)
    assert member.start().wait_exit() == 1 and "troubleshooting.md#damaged" in member.current_log()
    assert "recover --from database" in harness.run([harness.OURS, "check", "--data-dir", member.data_dir]).stdout
    told = harness.run([harness.OURS, "recover", "--from", "database", "--data-dir", member.data_dir], check=True)
    examples.compare("recover-from-database", told.stdout + told.stderr, {examples.DATA_DIR: member.data_dir})
    assert_recovered([member.start().wait_ready()], keys | fill(member, 20, "keys"), only="key")
    assert member.id() == number


@pytest.mark.parametrize("restarted_by", ["itself", "a supervisor"])
@pytest.mark.long_except("itself")
def test_force_new_cluster_is_still_set(closing, restarted_by):
    """A restart for a repair removes no member. etcd does not restart, and serves the corrupted value."""
    cluster = closing(Three())
    survivor, joined = cluster.members[:2]
    survivor.initial_cluster = f"{survivor.name}={survivor.peer}"
    survivor.start().wait_ready().terminate()
    survivor.flags.append("--force-new-cluster")
    survivor.start([] if restarted_by == "itself" else ["--auto-repair=false"]).wait_ready()
    joined.start(command=[*joined.standard_flags()[:-4], "--join", survivor.client]).wait_ready(SECONDS)
    harness.eventually(lambda: put(joined, "voter", "1"), SECONDS, "the promotion")
    flip(survivor, "database", cluster.mark(survivor))
    if restarted_by == "a supervisor":
        assert survivor.wait_exit(SECONDS) == 1
        survivor.start()
    wait_for_log(survivor, REPAIRED)
    assert_recovered([survivor, joined], cluster.marks, only="mark/")


def test_authentication_without_join_credentials(closing):
    """The members have no credentials, as after a migration. etcd keeps serving, but cannot restart with
    the corrupted WAL."""
    cluster = closing(Three(flags=["--bcrypt-cost=4"])).start()
    member, peer, _ = cluster.members
    values = [cluster.mark(member), cluster.mark(member)]
    enable_auth(peer)

    def run(*words):
        return harness.run([harness.OURS, *words, "--endpoints", member.client, "--user", "root:secret"]).stdout
    harness.eventually(lambda: "repair-login-missing" in run("diagnose", "-w", "json"), SECONDS, "the finding")
    flip(member, "wal", values[0])
    wait_for_log(member, REPAIRED)
    flip(member, "database", values[1])
    wait_for_log(member, REPAIRED, 2)
    assert "replaced the corrupted database with that of a peer" in member.log()
    cluster.assert_recovered(user=("root", "secret"))

    # A stranger who asks for a database receives nothing, and cannot deliver one.
    cluster_id = rawhttp.request(harness.address_of(peer.peer), "GET", "/members").header("X-Etcd-Cluster-Id")
    headers = [("X-Etcd-Cluster-ID", cluster_id), ("X-Etcd-Swift-Token", "1")]
    for target, status in [(f"/members/database/{member.id()}", 503), ("/members/database", 404)]:
        answer = rawhttp.request(harness.address_of(peer.peer), "POST", target, headers=headers)
        assert answer.status == status and len(answer.body) < 200

    for key in ("damaged", "later", "last"):
        assert "OK" in run("ctl", "put", key, f"{key}-record")
    member.kill()
    flip(member, "wal", "damaged-record")
    wait_for_log(member.start(), "could not rejoin under a new ID")
    assert paths(member, "wal") and paths(member, "database")[0].exists()


def test_outvoted_member(from_etcd):
    """The data inconsistency is reported, and the operator resolves it. etcd serves the wrong value
    without a warning."""
    cluster, keys = from_etcd
    outvoted, peer, _ = cluster.members
    for member in cluster.members:
        member.start()
    wait_for_log(outvoted, "this member differs from the majority", 3)
    assert read(outvoted, "key3", serializable=True) == {"key3": "walue-3-"} and not has_moved_files(outvoted)
    told = last_entry(peer, "other members differ from the majority")
    assert told["members"] == outvoted.name

    def reported():
        metrics = peer.request("GET", "/metrics").body.decode()
        return re.findall(r'(?m)^etcd_swift_hash_mismatch{member="(\w+)".* 1$', metrics)
    assert reported() == [outvoted.name]
    examples.run("compare-keys", {"https://10.0.0.1:2379": outvoted.client, "https://10.0.0.2:2379": peer.client})
    outvoted.terminate()
    command = re.search("`etcd-swift (.*?)`", told["recommended"])[1].replace("DIRECTORY", outvoted.data_dir)
    moved = harness.run([harness.OURS, *command.split()], check=True)
    examples.compare("recover-from-peers", moved.stdout + moved.stderr, {examples.DATA_DIR: outvoted.data_dir})
    outvoted.start()
    harness.eventually(lambda: not reported(), SECONDS, "the end of the report")
    assert_recovered(cluster.members, keys, only="key")
    assert not any(map(has_moved_files, cluster.members[1:]))


@pytest.mark.long_except("False")
@pytest.mark.parametrize("is_right_one_down", [False, True])
def test_sources_that_disagree(from_etcd, is_right_one_down):
    """The third member has lost its database. With etcd, it panics, and the second member keeps the right value."""
    cluster, keys = from_etcd
    wrong, right, third = cluster.members
    paths(third, "database")[0].unlink()
    wrong.start()
    if is_right_one_down:
        wait_for_log(third.start(), REPAIRED)
        right.start()
    else:
        right.start().wait_ready()
        wait_for_log(third.start(), "the other members have different keys")
    wait_for_log(right, "no majority shows which member is right", 3)
    assert_recovered([right], keys, only="key", down=[wrong, third])
    assert not has_moved_files(right)
