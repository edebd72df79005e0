"""Five clients repeat `etcdctl lock` with users and short tokens under random faults, and their
commands never overlap. ETCD_SWIFT_LOCK_SECONDS sets the duration, ETCD_SWIFT_SEED the faults."""

import collections
import concurrent.futures
import contextlib
import fcntl
import os
import random
import threading
import time

import pytest

import fault_tools
import harness
from fault_tools import PASSWORD, PATIENCE, Command, Observer, cluster_of, needs_firewall
from harness import eventually

pytestmark = needs_firewall

CLIENTS = 5
TTL = 5
TOKEN_SECONDS = 3
# Acquisitions that must follow each fault.
PROGRESS = 8

# The command and its descendants share a descriptor with an flock of `guard`, so the next command
# notices any of them that still runs. The work is done by a child; that of every second client ignores
# SIGTERM. While the test holds `gate`, the command does not finish.
JOB = """
    cd "$1"; exec 9>guard
    flock -n 9 || echo "client $2 started while client $(tail -n 1 holders) was running" >>overlaps
    echo "$2" >>holders
    (
        [ $(($2 % 2)) = 0 ] || trap "" TERM
        sleep 0.1
        flock -n -s gate true || { echo "$2" >waiting; flock -s gate true; }
    ) &
    wait
"""


class Contest:
    """The clients, and the faults as methods. Each fault hits while a command is running."""

    def __init__(self, cluster, directory, seed):
        self.cluster, self.directory = cluster, directory
        self.random = random.Random(seed)
        self.endpoints = [member.client for member in cluster.members]
        self.groups = [fault_tools.new_group() for _ in range(CLIENTS)]
        self.stopping = threading.Event()
        self.errors = collections.Counter()

    def compete(self, number, flags):
        first = number % len(self.endpoints)
        while not self.stopping.is_set():
            with contextlib.closing(Command(
                    harness.OURS, self.endpoints[first:] + self.endpoints[:first],
                    f"--user=app:{PASSWORD}", "lock", "job", f"--ttl={TTL}", *flags, "--",
                    "sh", "-c", JOB, "sh", self.directory, str(number),
                    group=self.groups[number])) as command:
                eventually(lambda: command.code is not None or self.stopping.is_set(),
                           float("inf"), "the end of the command")
                if command.code:
                    self.errors[command.errors().strip().rpartition("\n")[2]] += 1
                    self.stopping.wait(0.2)

    @contextlib.contextmanager
    def competing(self, numbers, *flags):
        """Runs the clients with these numbers, and with these further flags of `lock`."""
        with concurrent.futures.ThreadPoolExecutor(CLIENTS) as threads:
            clients = [threads.submit(self.compete, number, flags) for number in numbers]
            try:
                yield
            finally:
                self.stopping.set()
                acquisitions = collections.Counter(self.lines("holders"))
                print(f"acquisitions by client: {dict(acquisitions)}\nerrors: {dict(self.errors)}")
        for client in clients:
            client.result()
        assert len(acquisitions) == len(clients)
        assert any("session expired" in error for error in self.errors)

    def lines(self, name):
        path = self.directory / name
        return path.read_text().splitlines() if path.exists() else []

    def progress(self, count):
        wanted = len(self.lines("holders")) + count
        eventually(lambda: len(self.lines("holders")) >= wanted, 2 * PATIENCE,
                   f"{count} more acquisitions")

    @contextlib.contextmanager
    def long_command(self):
        """Keeps a command running, and yields the number of its client."""
        (self.directory / "waiting").unlink(missing_ok=True)
        with open(self.directory / "gate", "w") as gate:
            fcntl.flock(gate, fcntl.LOCK_EX)
            yield int(eventually(lambda: self.lines("waiting"), 2 * PATIENCE, "a holder")[0])

    def member(self):
        """Returns the leader half of the time."""
        return self.random.choice([self.cluster.leader(), *self.cluster.members])

    def linger(self):
        time.sleep(self.random.uniform(0.5, TTL + 2))

    def cut_off_holder(self, holder):
        """The holder loses its session, and another client gets the lock."""
        with contextlib.closing(fault_tools.disconnect(self.groups[holder], self.endpoints)):
            self.progress(1)

    def interrupt_holder(self, holder):
        """The holder's connections return at about the time at which its lease expires."""
        with contextlib.closing(fault_tools.disconnect(self.groups[holder], self.endpoints)):
            time.sleep(self.random.uniform(TTL / 2, TTL))

    def expire_tokens(self, _):
        time.sleep(TOKEN_SECONDS + TTL + 1)

    def restart(self, _):
        member = self.member()
        member.terminate()
        member.start().wait_ready()

    def kill(self, _):
        member = self.member()
        member.kill()
        self.linger()
        member.start().wait_ready()

    def kill_all(self, _):
        for member in self.cluster.members:
            member.kill()
        self.linger()
        self.cluster.start()

    def stop(self, _):
        member = self.member()
        member.pause()
        self.linger()
        member.resume()

    def partition(self, _):
        with contextlib.closing(fault_tools.partition(self.member(), self.cluster)):
            self.linger()

    def drop_packets(self, _):
        share = f"numgen random mod 100 < {self.random.choice([20, 50, 99])}"
        with contextlib.closing(fault_tools.drop_responses(self.member(), share)):
            self.linger()

    def faults(self):
        """Yields the two faults that every run must have, and then all faults in random order, without end."""
        certain = [self.cut_off_holder, self.expire_tokens]
        yield from certain
        every = [*certain, self.interrupt_holder, self.restart, self.kill, self.kill_all, self.stop,
                 self.partition, self.drop_packets]
        while True:
            yield from self.random.sample(every, len(every))

    def run(self, seconds):
        began = time.monotonic()
        self.progress(PROGRESS)
        for count, fault in enumerate(self.faults(), 1):
            with self.long_command() as holder:
                print(f"{time.monotonic() - began:6.1f} s: {fault.__name__}, client {holder} holds")
                fault(holder)
            self.progress(PROGRESS)
            assert not self.lines("overlaps")
            if count >= 4 and time.monotonic() - began > seconds:
                return


def new_contest(closing, directory, members):
    cluster = closing(cluster_of(members, fault_tools.short_tokens(directory, TOKEN_SECONDS))).start()
    closing(Observer(cluster.leader())).enable_users("app")
    return Contest(cluster, directory, harness.SEED)


def test_no_overlap_after_a_partition_or_an_expired_token(tmp_path, closing):
    """Both faults once let two commands run at the same time. These commands obey SIGTERM, and get it two seconds
    before the lease can expire, so the test can run beside others."""
    contest = new_contest(closing, tmp_path, members=1)
    with contest.competing([0, 2], "--kill-after=2s"):
        for fault in (contest.cut_off_holder, contest.expire_tokens):
            with contest.long_command() as holder:
                fault(holder)
            contest.progress(2)
            assert not contest.lines("overlaps")


# Other tests could delay the end of a command, and an overlap must not get a second run.
@pytest.mark.alone
def test_commands_never_overlap(tmp_path, closing):
    contest = new_contest(closing, tmp_path, members=3)
    with contest.competing(range(CLIENTS)):
        contest.run(float(os.environ.get("ETCD_SWIFT_LOCK_SECONDS", 25)))
