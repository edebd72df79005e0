"""Usage: scripts/bench.sh overload [PATTERN]...

Checks that no load of clients kills a member, ours beside etcd. That takes about 30 minutes, and
about 20 for the rows stored-*. Each row has three new members, each in a control group with 512 MiB
(BENCH_MEMORY_MIB), which needs root. A gRPC proxy gets its own group. To run only some rows, give
names or patterns:
  scripts/bench.sh overload writers 'grpc-*-slow'

Rows (Tests/Benchmarks/overload_rows.py has all numbers):
  known-config         400 watchers on all members share 1 Gbit/s, while 100 KB are written 100 times
  known-paused         200 watchers pause during those puts, and then read 100 KB/s each
  known-lists          70 lists of 40 MB share 1 Gbit/s for 12 s
  known-delete         50 watchers with prev_kv see one request delete 100 000 keys
  API-watch-SIZE-PACE  200 to 400 watchers; API is grpc, json, websocket, v2 or proxy
  API-list-SIZE-PACE   70 to 200 lists; API is grpc, json, v2 or proxy
  API-upload-PACE      600 requests of 1 MB, which write nothing; API is grpc or json
  snapshot-PACE        70 snapshots
  handshake-PACE       2 500 TLS handshakes, of which a tenth are finished
  writers              400 puts of 1 MB on all members
  gets                 1 000 slow gets of one such value
  sorted-list          100 slow lists of 10 MB, sorted by value
  txn-read, txn-write  100 such lists in a transaction
  delete-prev-kv       30 stuck clients delete 5 MB each, and ask for the values
  catch-up-SIZE        400 slow watchers start at revision 1
  list-beside-churn    100 lists are stuck for 12 s, while their keys are overwritten and compacted

SIZE is large for a few values of 100 KB or 1 MB, or small for many of 1 or 2 KB. PACE is fast, slow
or stuck. Slow and stuck clients become fast three seconds after the last write, so that their
responses can be checked.

Each client has its own connection, usually to the leader. It retries after UNAVAILABLE or a closed
connection, and a watcher resumes at its next revision. Beside each load, a small client keeps a
lease of 5 s alive, and puts and gets a key. A row ends one second after a server is killed, or
after 60 s (BENCH_DEADLINE). BENCH_SCALE=0.1 runs a tenth of the clients.

Columns:
  killed           the members and proxies that have ended
  MiB, sockets     the peaks of anonymous memory and of socket buffers in one server, in MiB
  done, failed     the clients that have completed their work, and all other clients
  retries, missed  the retries and the skipped events of all clients
  lease, worst ms  the small client's lease and its highest latency
  db MiB           the largest database file

Socket buffers count against the limit only with version 2 of control groups. If etcd has no v2 API,
the v2 rows use Debian's etcd 3.4, or show dashes.

The script fails if one of our servers is killed, a watcher misses an event, or the lease is lost.
It also fails if fewer clients complete than with etcd. Where etcd has not run, all clients must
complete."""

import asyncio
import collections
import contextlib
import dataclasses
import fnmatch
import math
import os
import resource
import signal
import sys
import time

import overload_floods
import overload_rows
import overload_stored
import v3load
from cgroup import LIMITS_MIB, MEMORY_MIB
from overload_bystander import bystander
from overload_scene import SCALE, Scene
from overload_wire import Failure, Throttle
from v3load import harness, v3_reference

ROWS = overload_rows.ROWS | overload_floods.ROWS | overload_stored.ROWS
DEADLINE_SECONDS = float(os.environ.get("BENCH_DEADLINE", "60"))
TICK_SECONDS = 0.2
# How long a load continues after a server has ended, because more may follow.
AFTERMATH_SECONDS = 1
LINE = "{:<28} {:<8} {:>6} {:>5} {:>7} {:>5} {:>6} {:>7} {:>6} {:>5} {:>8} {:>6} {:>7}"
HEADING = LINE.format("row", "program", "killed", "MiB", "sockets", "done", "failed", "retries", "missed",
                      "lease", "worst ms", "db MiB", "seconds")


@dataclasses.dataclass
class Result:
    """The figures of one program in one row."""

    clients: list
    killed: int = 0
    mebibytes: float = 0
    socket_bytes: int = 0
    database_bytes: int = 0
    kept_lease: bool = False
    worst_seconds: float = 0
    seconds: float = 0
    notes: list = dataclasses.field(default_factory=list)

    @property
    def completed(self):
        return sum(not client.problem for client in self.clients)

    @property
    def missed(self):
        return sum(client.missed for client in self.clients)

    def show(self, name, program):
        print(LINE.format(
            name, program, self.killed, round(self.mebibytes), self.socket_bytes >> 20, self.completed,
            len(self.clients) - self.completed, sum(client.retries for client in self.clients), self.missed,
            "lost" if not self.kept_lease else "–" if self.killed else "kept", round(self.worst_seconds * 1000),
            self.database_bytes >> 20, f"{self.seconds:.1f}"))
        problems = collections.Counter(client.problem for client in self.clients if client.problem)
        for problem, count in [] if self.killed else problems.most_common(3):
            print(f"    {count} clients: {problem}")
        for note in self.notes:
            print(f"    {note}")

    def violations(self, etcd):
        """Returns the conditions that have failed. Without a result of `etcd`, all clients must complete."""
        required = etcd.completed if etcd else len(self.clients)
        conditions = {"a server was killed": self.killed, "events were missed": self.missed,
                      "the lease was lost": not self.kept_lease,
                      f"{self.completed} clients completed instead of {required}": self.completed < required}
        return [text for text, has_failed in conditions.items() if has_failed]


async def keep_pace(throttle, pace, writer):
    """Slows the clients down until `pace.seconds` after the task `writer` has ended."""
    if pace.pauses_for_writer:
        await writer
    end = math.inf
    while time.monotonic() < end:
        if pace.rate:
            throttle.grant(math.ceil(pace.rate * TICK_SECONDS))
        if writer.done():
            end = min(end, time.monotonic() + pace.seconds)
        await asyncio.sleep(TICK_SECONDS)
    throttle.release()


async def write(row, scene, clients):
    if row.writer:
        while not all(client.is_ready for client in clients):
            await asyncio.sleep(TICK_SECONDS)
        await row.writer(scene)


async def load(row, scene, result):
    """Returns when all clients have ended, or when a write has failed."""
    throttle = Throttle(row.pace.head_start)
    try:
        if row.fill:
            await row.fill(scene)
        async with asyncio.TaskGroup() as tasks:
            for client in result.clients:
                tasks.create_task(client.run(scene.targets[client.number % len(scene.targets)], throttle))
            await keep_pace(throttle, row.pace, tasks.create_task(write(row, scene, result.clients)))
    except* (Failure, OSError) as errors:
        result.notes.append(f"the writer has failed: {errors.exceptions[0]}")
        # The connections of a killed process close before it ends.
        await asyncio.sleep(AFTERMATH_SECONDS)


async def supervise(row, scene, result):
    """Runs the load until it ends, a server ends, or the deadline passes."""
    begin = time.monotonic()
    deadline = begin + DEADLINE_SECONDS
    task = asyncio.create_task(load(row, scene, result))
    while not task.done() and time.monotonic() < deadline:
        await asyncio.wait([task], timeout=TICK_SECONDS)
        result.socket_bytes = max(result.socket_bytes, *(group.socket_bytes() for group in scene.groups))
        if scene.ended():
            deadline = min(deadline, time.monotonic() + AFTERMATH_SECONDS)
    result.seconds = time.monotonic() - begin
    task.cancel()
    with contextlib.suppress(asyncio.CancelledError):
        await task
    # Ends a call of the writer, for whose thread asyncio would wait.
    scene.client.close()


def measure(row, binary):
    with contextlib.ExitStack() as stack:
        scene = Scene(stack, binary, row)
        result = Result([row.client(scene, number) for number in range(math.ceil(row.clients * SCALE))])
        peaks = [stack.enter_context(v3load.peak_memory(server)) for server in scene.servers]
        with bystander(scene.targets[0], result):
            asyncio.run(supervise(row, scene, result))
        result.mebibytes = max(peak.mebibytes for peak in peaks)
        result.database_bytes = scene.database_bytes()
        for server in scene.ended():
            result.killed += 1
            if server.process.returncode != -signal.SIGKILL:
                result.notes.append(f"{server.name} has ended with {server.process.returncode}:\n{server.log_tail()}")
            elif row.target == "proxy":
                result.notes.append(f"{server.name} was killed")
        return result


def compare(name, row, measure_row):
    """Measures and prints a row. Returns the conditions that our program has violated."""
    results = {}
    for program in v3load.CHOSEN:
        label, binary = program, v3load.PROGRAMS[program]
        if row.needs_v2 and not harness.has_v2(binary):
            if not v3_reference.HAVE34:
                print(LINE.format(name, label, *"–" * LINE.count("{")))
                continue
            label, binary = "etcd 3.4", v3_reference.ETCD34
        results[program] = measure_row(row, binary)
        results[program].show(name, label)
    return results["ours"].violations(results.get("etcd")) if "ours" in results else []


def main(patterns):
    chosen = {}
    for pattern in patterns or ["*"]:
        if not (names := fnmatch.filter(ROWS, pattern)):
            return f"no row matches '{pattern}'; the rows are: {' '.join(ROWS)}"
        chosen |= {name: ROWS[name] for name in names}
    _, files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))
    # SIGTERM must also delete the control groups and the data.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    sys.stdout.reconfigure(line_buffering=True)
    limit = f"{'/'.join(map(str, LIMITS_MIB))} MiB" if MEMORY_MIB else "none"
    print(f"etcd {v3load.etcd_version()}; memory limit: {limit}")
    failures = []
    tables = [(overload_rows.ROWS, HEADING, measure),
              (overload_floods.ROWS, overload_floods.HEADING, overload_floods.measure),
              (overload_stored.ROWS, overload_stored.HEADING, overload_stored.measure)]
    for rows, heading, measure_row in tables:
        if names := [name for name in chosen if name in rows]:
            print(heading)
        failures += [f"FAILED {name}: {'; '.join(violations)}" for name in names
                     if (violations := compare(name, rows[name], measure_row))]
    return "\n".join(failures) or 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
