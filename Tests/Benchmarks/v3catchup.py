"""Usage: scripts/bench.sh catchup [ROW]...

Checks that a member catches up over a link of 12 MB/s, while a client puts 3 MB/s in values of
50 KB, ours beside etcd. That takes about 20 minutes. Each row has three new members with a database
of 0.7 GB (BENCH_GIGABYTES). Each member runs in a control group with 512 MiB (BENCH_MEMORY_MIB).
The link connects two network namespaces, so the script needs root.

Rows:
  join           a fourth member starts with --join
  join-defaults  the same with the default flags
  replace        a follower is killed, and a new member starts with --replace
  leader-killed  as join, but the leader is killed and restarted halfway through the snapshot
  return         a follower is stopped while 2/7 of the database are written, and then returns

The rows join, replace and leader-killed use --snapshot-count 1000 --snapshot-catchup-entries 500.
They show dashes for an etcd that lacks the second flag, such as 3.5.1. With etcd, the script adds
and promotes the learner.

Columns:
  seconds            the time from the start of the member until it serves a linearizable read
  snapshots          the snapshots that leaders have begun to send
  killed, elections  the members that have ended by themselves, and the new terms with a leader
  before, leader     the leader's anonymous memory before the member starts, and any leader's peak
  member             the peak of the member that catches up
  snapshot, entries  the p99 latency of a small client while a snapshot is on its way, and for the
                     rest of the time

A row ends when a member ends, or after 240 s (BENCH_DEADLINE). The script fails if our member does
not catch up, or if one of our members ends. It also fails after any election, except for one in
leader-killed."""

import concurrent.futures
import contextlib
import dataclasses
import itertools
import math
import os
import signal
import sys
import threading
import time

import v3load
from cgroup import MEMORY_MIB
from overload_bystander import bystander
from overload_scene import NAMES, Servers
from slow_link import FAR, NEAR, SlowLink, leave_host_network
from v3load import Client, call, harness

DATABASE_BYTES = float(os.environ.get("BENCH_GIGABYTES", "0.7")) * 1e9
DEADLINE_SECONDS = float(os.environ.get("BENCH_DEADLINE", "240"))
# What is written while the follower of the row `return` is stopped: 200 MB at full size.
MISSED_BYTES = DATABASE_BYTES * 2 / 7
VALUE = os.urandom(50_000)
WRITTEN_BYTES_PER_SECOND, LINK_BYTES_PER_SECOND = 3_000_000, 12_000_000
WARM_UP_SECONDS, TICK_SECONDS = 5, 0.25
SHORT_RAFT_LOG = ["--snapshot-count=1000", "--snapshot-catchup-entries=500"]
ROWS = {"join": SHORT_RAFT_LOG, "join-defaults": [], "replace": SHORT_RAFT_LOG, "leader-killed": SHORT_RAFT_LOG,
        "return": []}
BEGUN, ENDED = ['"sending database snapshot"'], ['"sent database snapshot"', '"failed to send database snapshot"']
LINE = "{:<14} {:<7} {:>7} {:>9} {:>6} {:>9} │ {:>6} {:>6} {:>6} │ {:>8} {:>7}"
HEADING = (f"{'':57} │ {'MiB':^20} │ {'p99 ms beside':^16}\n"
           + LINE.format("row", "program", "seconds", "snapshots", "killed", "elections", "before", "leader", "member",
                         "snapshot", "entries"))


@dataclasses.dataclass
class Result:
    """The figures of one program in one row. `seconds` is None if the member has not caught up."""

    seconds: float | None = None
    snapshots: int = 0
    killed: int = 0
    # The leader of each term.
    leaders: dict = dataclasses.field(default_factory=dict)
    # The memory of the leader before the member starts, and the peaks of the leaders and of the member.
    mebibytes: tuple = (None, None, None)
    # The begin and end of each tick, and whether a snapshot was on its way.
    ticks: list = dataclasses.field(default_factory=list)
    # The end and the latency of each request of the small client.
    requests: list = dataclasses.field(default_factory=list)
    notes: list = dataclasses.field(default_factory=list)

    @property
    def elections(self):
        return max(len(self.leaders) - 1, 0)

    def p99_milliseconds(self, beside_snapshot):
        ticks = [(begin, end) for begin, end, has_snapshot in self.ticks if has_snapshot == beside_snapshot]
        latencies = sorted(seconds for ended, seconds in self.requests
                           if any(begin <= ended - seconds < end for begin, end in ticks))
        return latencies[len(latencies) * 99 // 100] * 1000 if latencies else None

    def show(self, name, program):
        figures = [*self.mebibytes, self.p99_milliseconds(True), self.p99_milliseconds(False)]
        print(LINE.format(name, program, "never" if self.seconds is None else f"{self.seconds:.1f}", self.snapshots,
                          self.killed, self.elections, *("–" if each is None else round(each) for each in figures)))
        for note in self.notes:
            print(f"    {note}")

    def violations(self, name):
        conditions = {"the member has not caught up": self.seconds is None, "a member was killed": self.killed,
                      "there was a needless election": self.elections > (name == "leader-killed")}
        return [text for text, has_failed in conditions.items() if has_failed]


class Member(harness.Member):
    """A member that uses --join if it has `join_flags`."""

    join_flags = ()

    def standard_flags(self):
        words = super().standard_flags()
        return [*words[:words.index("--initial-cluster")], *self.join_flags] if self.join_flags else words


class Scene(Servers):
    """The members of one row. `servers` are those that must be running."""

    def __init__(self, stack, binary, flags):
        super().__init__(stack)
        self.binary, self.flags, self.numbers = binary, [*v3load.QUOTA, *flags], itertools.count()
        self.link = stack.enter_context(SlowLink())

    def prepare(self, name):
        """Fills three members, and makes the member `late` ready to start behind the link."""
        hosts = [NEAR, NEAR, FAR if name == "return" else NEAR]
        self._bootstrap([self._member(*each) for each in zip(NAMES, hosts)])
        if self.leader is self.members[2]:
            call(self.leader, "MoveLeader", targetID=int(self.members[0].id(), 16))
            self.leader = self.members[0]
        self.follower = next(member for member in self.members if member is not self.leader)
        self._fill(DATABASE_BYTES)
        if name == "return":
            self.late = self.members[2]
            call(self.late, "Range", key="key/", timeout=DEADLINE_SECONDS)
            self.late.terminate()
            self.servers.remove(self.late)
            self._fill(MISSED_BYTES)
        else:
            self._add(self.members[2] if name == "replace" else None)
        self.link.limit(LINK_BYTES_PER_SECOND)

    def _member(self, name, host):
        client, peer = (f"http://{host}:{harness.free_port()}" for _ in range(2))
        return Member(name, self.binary, f"{self.place}/{name}", client, peer, self.flags)

    def _confine(self, server):
        super()._confine(server)
        if FAR in server.peer:
            server.wrapper = [*server.wrapper, *self.link.wrapper]
        return server

    def _add(self, lost):
        if lost:
            lost_id = int(lost.id(), 16)
            lost.kill()
            self.servers.remove(lost)
        self.late = self._confine(self._member("new", FAR))
        if harness.is_go(self.binary):
            if lost:
                self._change("MemberRemove", ID=lost_id)
            self._change("MemberAdd", peerURLs=[self.late.peer], isLearner=True)
            self.late.initial_cluster = ",".join(f"{member.name}={member.peer}" for member in self.servers)
            self.late.state = "existing"
        else:
            self.late.join_flags = ["--join", ",".join(member.client for member in self.members),
                                    *(["--replace", lost.name] if lost else [])]
        self.servers.remove(self.late)

    def _change(self, method, **fields):
        with Client(self.leader.client) as client:
            harness.eventually(lambda: client.call(method, fields).ok, 10, method, pause=0.5)

    def _put(self, client):
        return client.call("Put", key=v3load.key(next(self.numbers)), value=VALUE).ok

    def _fill(self, size):
        def put(_):
            while not self.ended():
                if self._put(client):
                    return
            raise AssertionError("a member has ended during the fill")
        with Client(self.leader.client) as client, concurrent.futures.ThreadPoolExecutor(8) as pool:
            list(pool.map(put, range(int(size / len(VALUE)))))

    @contextlib.contextmanager
    def writer(self, member, result):
        """Puts at a constant rate during a `with` block, and adds a note if it cannot keep that rate."""
        begin, ended, puts = time.monotonic(), threading.Event(), []

        def write(turns):
            while not ended.wait(begin + next(turns) * len(VALUE) / WRITTEN_BYTES_PER_SECOND - time.monotonic()):
                puts.append(self._put(client))
        with concurrent.futures.ThreadPoolExecutor() as pool, Client(member.client) as client:
            for first in range(4):
                pool.submit(write, itertools.count(first, 4))
            try:
                yield
            finally:
                ended.set()
                rate = sum(puts) * len(VALUE) / (time.monotonic() - begin)
        if rate < 0.9 * WRITTEN_BYTES_PER_SECOND:
            result.notes.append(f"the writer has reached only {rate / 1e6:.1f} MB/s")

    def sends_snapshot(self):
        return any(count(log, BEGUN) > count(log, ENDED) for log in map(Member.current_log, self.servers))

    def snapshots(self):
        return sum(count(member.log(), BEGUN) for member in self.servers)

    def has_caught_up(self, client):
        """Returns whether the late member serves a linearizable read, which only a voter does."""
        if harness.is_go(self.binary):
            for member in client.call("MemberList").members:
                if member.isLearner:
                    client.call("MemberPromote", ID=member.ID)
        return v3load.serves(self.late)


def count(log, messages):
    return sum(map(log.count, messages))


def supervise(scene, client, result, kills_leader):
    """Starts the late member, and returns when it has caught up, a member has ended, or the deadline has passed."""
    by_id = {int(member.id(), 16): member for member in scene.servers}
    earlier, kill_at = scene.snapshots(), math.inf
    begin = now = time.monotonic()
    scene.servers.append(scene.late.start())
    while result.seconds is None and now < begin + DEADLINE_SECONDS and not scene.ended():
        if (status := client.call("Status")).ok and status.leader:
            result.leaders[status.raftTerm] = by_id.get(status.leader, scene.late)
        if (has_snapshot := scene.sends_snapshot()) and kills_leader:
            kill_at, kills_leader = now + DATABASE_BYTES / LINK_BYTES_PER_SECOND / 2, False
        if now >= kill_at:
            kill_at = math.inf
            scene.leader.kill()
            scene.leader.start()
        if scene.has_caught_up(client):
            result.seconds = time.monotonic() - begin
        else:
            time.sleep(TICK_SECONDS)
        result.ticks.append((now, now := time.monotonic(), has_snapshot))
        result.snapshots = scene.snapshots() - earlier


def measure(name, binary, flags):
    result = Result()
    with contextlib.ExitStack() as stack:
        scene = Scene(stack, binary, flags)
        try:
            scene.prepare(name)
            target = scene.follower if name == "leader-killed" else scene.leader
            with scene.writer(target, result), bystander(target, result), Client(target.client) as client:
                time.sleep(WARM_UP_SECONDS)
                before = scene.leader.memory_kib("RssAnon") / 1024
                peaks = {member: stack.enter_context(v3load.peak_memory(member))
                         for member in (*scene.servers, scene.late)}
                supervise(scene, client, result, kills_leader=name == "leader-killed")
            result.mebibytes = (before, max(peaks[leader].mebibytes for leader in result.leaders.values()),
                                peaks[scene.late].mebibytes)
        except Exception as error:
            result.notes.append(f"the row has failed: {type(error).__name__}: {error}")
        for member in scene.ended():
            result.killed += 1
            result.notes.append(f"{member.name} was killed" if member.process.returncode == -signal.SIGKILL else
                                f"{member.name} has ended with {member.process.returncode}:\n{member.log_tail()}")
    return result


def flags_for(binary, flags):
    """Returns the flags as this program spells them, or None if it lacks one. etcd 3.5.1 does."""
    if not flags or not harness.is_go(binary):
        return flags
    for spelled in (flags, [flag.replace("--snapshot-catchup", "--experimental-snapshot-catchup") for flag in flags]):
        if harness.run([binary, *spelled, "--version"]).returncode == 0:
            return spelled
    return None


def main(names):
    if unknown := [name for name in names if name not in ROWS]:
        return f"there is no row '{unknown[0]}'; the rows are: {' '.join(ROWS)}"
    leave_host_network()
    # SIGTERM must also delete the control groups and the data.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    sys.stdout.reconfigure(line_buffering=True)
    limit = f"{MEMORY_MIB} MiB" if MEMORY_MIB else "none"
    print(f"etcd {v3load.etcd_version()}; memory limit: {limit}; database: {DATABASE_BYTES / 1e6:.0f} MB\n{HEADING}")
    failures = []
    for name, program in itertools.product(names or ROWS, v3load.CHOSEN):
        binary = v3load.PROGRAMS[program]
        if (flags := flags_for(binary, ROWS[name])) is None:
            print(LINE.format(name, program, *"–" * LINE.count("{")))
            continue
        result = measure(name, binary, flags)
        result.show(name, program)
        if program == "ours" and (violations := result.violations(name)):
            failures.append(f"FAILED {name}: {'; '.join(violations)}")
    return "\n".join(failures) or 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
