"""Usage: scripts/bench.sh cores [ROW]...

Measures one member on 1, 2, 4 … cores, ours beside etcd, with the TLS and the users of the main
benchmark. Each number of cores takes about 3 minutes. One member is enough, because the work that
can use more cores is that for its own clients, and two more members would leave it a third of the
machine.

The member is limited by its CPU affinity and by GOMAXPROCS. BENCH_THREADS="2 16" selects the
numbers of cores. Above the number that the machine has, only GOMAXPROCS grows.

Several load generators run on the remaining cores. If fewer than half as many cores remain as the
member has, the generators run on all cores. They open two connections for each thread of the
member, and at least 32 in total.

Rows:
  serializable, linearizable, put
                ten concurrent calls for single keys on each connection
  token         serializable with an authentication token; only on request
  list          each connection lists 4 096 keys (1.2 MB)
  authenticate  half of the connections authenticate, each user only once, so bcrypt runs every time
  watch         counts events; each put causes 1 024
  put-by-lists  put beside the load of list

A second table has the CPU time of our serial threads, whose work cannot be spread over several
cores, and the throughput at which the busiest of them would fill a core. That throughput is an
upper bound for any number of cores. The output says what the bound leaves out."""

import contextlib
import math
import os
import pathlib
import re
import statistics
import sys
import time
import types

import v3bench
import v3load
from v3bench import CELL_TITLE, REPEATS, cell, medians, totals
from v3load import CHOSEN, SECONDS, harness
from v3_client import prefix_end

SERIAL_THREADS = ("consensus", "log", "apply", "syncs")
# Concurrent short calls on a connection.
STREAMS = 10
# The number of connections of each generator, and of watches on each connection. All of them watch one key.
WATCH_CONNECTIONS, WATCHES = 32, 32
BOUND_NOTE = """\
The bound is calculated, not measured: the rate at which the busiest of these threads would fill a core. It leaves out
- runs of consensus that event loops borrow. They are serial too, but count for the loops, so the bound is too high
  where consensus matters, above all for linearizable reads. Runs that log and apply borrow count for those threads;
- waits for the disk and for locks, the network, and the replication to followers, which all lower it;
- that batches grow with the load, which raises it. So prefer the lines with the most cores.
A dash means that these threads were idle. They do not bound such a row, but borrowed runs and locks may."""


def first_sibling(cpu):
    """Returns the lowest number among the hardware threads of the physical core of `cpu`."""
    path = pathlib.Path(f"/sys/devices/system/cpu/cpu{cpu}/topology/thread_siblings_list")
    return int(re.match(r"\d+", path.read_text())[0]) if path.exists() else cpu


# Siblings are adjacent, so that the member and the generators have different physical cores if possible.
CPUS = sorted(os.sched_getaffinity(0), key=first_sibling)


class Bench(v3bench.Cluster):
    """One member with GOMAXPROCS=`threads`, on as many cores as far as the machine has them."""

    def __init__(self, stack, binary, threads, wrapper=()):
        own, others = CPUS[:threads], CPUS[threads:]
        # The generators need up to about half as much CPU time as our member.
        needed = math.ceil(len(own) / 2)
        self.shares_cores = len(others) < needed
        self.generator_cpus = CPUS if self.shares_cores else others
        self.processes = needed if self.shares_cores else min(len(own), len(others))
        # Two for each event loop, and the same load for up to 16 threads.
        self.connections = 2 * max(threads, 16)
        super().__init__(stack, binary, v3bench.Row(None), size=1, wrapper=[
            *wrapper, "env", f"GOMAXPROCS={threads}", "taskset", "-c", ",".join(map(str, own))])
        # A warm-up.
        self.run(puts(self), seconds=0.5)

    def spread(self, method, requests, **options):
        """Returns the options of all generators, which share the connections."""
        connections = math.ceil(self.connections / self.processes)
        return [dict(method=method, requests=requests, connections=connections, **options)] * self.processes

    def run(self, generators, seconds=SECONDS, beside=()):
        """Runs a generator for each dictionary of options, all at once. CPU times are µs for an operation.
        The operations of the generators `beside` do not count."""
        with contextlib.ExitStack() as stack:
            loads = [stack.enter_context(v3load.Generator(
                "calls", **{"members": self.members, "pair": self.user, "paused": 1, **options}))
                for options in [*generators, *beside]]
            for load in loads:
                os.sched_setaffinity(load.process.pid, self.generator_cpus)
            cpu, threads = v3load.cpu_seconds(self.leader), self.thread_seconds()
            setup = [v3load.cpu_seconds(load.process) for load in loads]
            for load in loads:
                load.resume()
            time.sleep(seconds)
            busiest = max(v3load.cpu_seconds(load.process) - before for load, before in zip(loads, setup))
            for load in loads:
                load.stop()
        assert self.leader.alive(), self.leader.log_tail()
        # With watches, the operations are the events.
        count = sum(load.count * options.get("events", 1) * len(options.get("members", self.members))
                    for load, options in zip(loads, generators))
        assert count, "no call succeeded\n" + self.leader.log_tail()
        return types.SimpleNamespace(
            count=int(count), rate=count / max(load.seconds for load in loads),
            errors=sum(load.errors for load in loads), generator_percent=100 * busiest / seconds,
            cpu=(v3load.cpu_seconds(self.leader) - cpu) * 1e6 / count,
            threads={thread: (used - threads.get(thread, 0)) * 1e6 / count
                     for thread, used in self.thread_seconds().items()})

    def measure(self, row):
        """Runs a row. The result's `serial` has the CPU time of each of our serial threads."""
        run = self.run(ROWS[row](self), beside=lists(self) if row == "put-by-lists" else ())
        named = {name: cost for (_, name, _), cost in run.threads.items()}
        run.serial = {name: named.get(name, 0) for name in SERIAL_THREADS}
        run.shares_cores = self.shares_cores
        return run


def reads(bench, serializable=True, **options):
    requests = [{**request, "serializable": serializable} for request in v3bench.range_requests()]
    return bench.spread("Range", requests, streams=STREAMS, **options)


def reads_with_token(bench):
    bench.call("UserAdd", name="reader", password="secret")
    bench.call("UserGrantRole", user="reader", role="user")
    return reads(bench, token=bench.call("Authenticate", name="reader", password="secret").token)


def lists(bench):
    return bench.spread("Range", [{"key": "key/", "range_end": prefix_end("key/")}])


def authentications(bench):
    """Each user authenticates once, because our member caches verified passwords. Adding a user costs as much bcrypt
    time as an authentication, so the users that one run adds are enough for another run."""
    def once_each(method, users, **options):
        return [dict(method=method, requests=users, limit=len(users), connections=bench.connections // 2, **options)]
    # No core computes a hundred hashes a second.
    users = [{"name": f"user{n}", "password": f"secret{n}"} for n in range(math.ceil(100 * SECONDS * len(CPUS)))]
    added = bench.run(once_each("UserAdd", users, pair=bench.root))
    assert not added.errors, bench.leader.log_tail()
    return once_each("Authenticate", users[:added.count])


def fan_out(bench):
    """Each generator puts a key of its own, and a put is complete when all its events have arrived. The
    generator opens a connection with watches for each mention of the member."""
    members = bench.members * max(WATCH_CONNECTIONS, bench.connections // bench.processes)
    return [dict(members=members, method="Put", requests=[{"key": key, "value": bytes(v3bench.VALUE_BYTES)}],
                 streams=STREAMS, watches=[{"key": key}] * WATCHES, events=WATCHES)
            for key in map(v3load.key, range(bench.processes))]


def puts(bench):
    return bench.spread("Put", v3bench.put_requests(), streams=STREAMS)


# The rows share a member, so those that write much are last. `token` runs only on request.
ROWS = {"serializable": reads, "token": reads_with_token, "linearizable": lambda bench: reads(bench, False),
        "list": lists, "authenticate": authentications, "watch": fan_out, "put": puts, "put-by-lists": puts}


def select_rows(wanted):
    """Returns the names in the order in which they must run."""
    if not set(wanted) <= ROWS.keys():
        sys.exit(f"the rows are {' '.join(ROWS)}")
    return [row for row in ROWS if (row in wanted if wanted else row != "token")]


def thread_counts():
    powers = [1 << n for n in range((len(CPUS) - 1).bit_length())]
    return list(map(int, os.environ.get("BENCH_THREADS", "").split())) or [*powers, len(CPUS)]


def print_row(threads, row, runs):
    mark = "*" if runs[CHOSEN[0]][0].shares_cores else " "
    busiest = max(run.generator_percent for each in runs.values() for run in each)
    print(f"{threads:>6}{mark} {row:<12} │ {cell(medians(runs, lambda run: run.rate))} │ "
          f"{cell(medians(runs, lambda run: run.cpu))} │ {totals(runs, lambda run: run.errors):>6} │ "
          f"{busiest:7.0f} %", flush=True)


def print_bounds(results, rows):
    print(f"\nours, CPU µs of each serial thread for an operation\n{'':12} threads │ "
          + " ".join(f"{name:>9}" for name in SERIAL_THREADS) + " │ bound, operations a second")
    for row in rows:
        for threads, runs in results.items():
            costs = [statistics.median(run.serial[name] for run in runs[row]["ours"]) for name in SERIAL_THREADS]
            bound, rate = 1e6 / max(costs), medians(runs[row], lambda run: run.rate)["ours"]
            # Threads that take less than a hundredth of a core for reads show only their ticks.
            is_known = row in ("authenticate", "watch", "put", "put-by-lists") or rate > bound / 100
            text = f"{float(f'{bound:.2g}'):.0f}" if is_known else "–"
            print(f"{row:<12} {threads:>7} │ " + " ".join(f"{cost:9.3f}" for cost in costs) + f" │ {text:>10}")
    print("\n" + BOUND_NOTE)


def main(rows):
    print(f"ours: {harness.OURS}   etcd: {v3load.PROGRAMS['etcd']} {v3load.etcd_version()}\n"
          f"one member; the machine has {len(CPUS)} cores; medians of {REPEATS} runs of {SECONDS:g} s\n"
          "* The generators share the member's cores. Near 100 %, the busiest generator limits the row.\n\n"
          f"{'':20} │ {'operations a second':^21} │ {'CPU µs for one':^21} │ {'':6} │ busiest\n"
          f"{'threads':<20} │ {CELL_TITLE} │ {CELL_TITLE} │ errors │ generator", flush=True)
    results, order = {}, list(CHOSEN)
    for threads in thread_counts():
        runs = results[threads] = {row: {program: [] for program in CHOSEN} for row in rows}
        for _ in range(REPEATS):
            for program in order:
                with contextlib.ExitStack() as stack:
                    bench = Bench(stack, v3load.PROGRAMS[program], threads)
                    for row in rows:
                        runs[row][program].append(bench.measure(row))
            order.reverse()
        for row in rows:
            print_row(threads, row, runs[row])
    if "ours" in CHOSEN:
        print_bounds(results, rows)


if __name__ == "__main__":
    main(select_rows(sys.argv[1:]))
