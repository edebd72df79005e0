"""Usage: scripts/bench.sh fleet

Measures the memory, the time to notify all clients, and reconnect storms, in about 20 minutes. The
cluster of the main benchmark runs with 7 500, 15 000 and 30 000 clients, and the script calculates
the figures for 100 000. It uses fewer clients if the hard limit of open files is below 20 000.

Each client has its own mTLS connection, a lease with a TTL of 60 s, and a watch on a shared prefix.
The script kills the leader, and then restarts each member in turn. A client tries the member with
the fewest connections first, then the others, and then waits for gRPC's backoff. It is "back" when
it has seen a change that was made after the member ended. If that takes over 90 s, the run ends.

A lease is lost if a member does not know it, or if no keep-alive succeeds for a whole TTL. The
script fails if our members lose a client, a lease or an event, or hold a needless election.

Variables:
  BENCH_CLIENTS     other numbers of clients, such as "1000 2000"
  BENCH_CONNECTING  how many clients connect at a time, because they share two threads (3000);
                    0 sets no limit"""

import contextlib
import math
import os
import resource
import statistics
import subprocess
import sys
import time

import v3bench
import v3load
from v3load import CHOSEN, harness

CLIENTS, CALCULATED_CLIENTS = 30_000, 100_000
TTL, CHANGES, GENERATORS = 60, 5, 2
# The most clients that connect at a time, or 0 for no limit. Real clients have their own
# processors, but these share two threads, and may time out while they wait for each other.
CONNECTING = int(os.environ.get("BENCH_CONNECTING", "3000"))
# The limit for each step after the setup. Clients that have not returned by then have lost their leases.
STEP_SECONDS, SETUP_SECONDS = 1.5 * TTL, 5 * TTL
# Counts that must be 0.
FAULTS = LATE, LOST, WRONG, ELECTIONS = (
    "clients not served in time", "lost leases", "missed or repeated events", "further elections")


class Fleet:
    """The clients of a cluster. LoadGenerator/Fleet.swift explains the conditions and their answers."""

    def __init__(self, stack, cluster, clients):
        self.cluster, self.processes, self.stopped_leaders = cluster, [], 0
        ports = ",".join(str(harness.address_of(member.secure)[1]) for member in cluster.members)
        for number in range(GENERATORS):
            first, end = (clients * n // GENERATORS for n in (number, number + 1))
            self.processes.append(stack.enter_context(subprocess.Popen(
                [os.environ["LOAD_GENERATOR"], "fleet", f"ports={ports}", f"first={first + 1}",
                 f"connecting={math.ceil((CONNECTING or clients) / GENERATORS)}",
                 f"clients={end - first}", f"ttl={TTL}", f"cert={cluster.user.cert}", f"key={cluster.user.key}"],
                stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)))
        self.wait_for(1, SETUP_SECONDS)

    def wait_for(self, condition, seconds):
        """Returns the time at which a watch last advanced, or None unless all clients meet the condition."""
        for process in self.processes:
            print(condition, int(seconds * 1000), file=process.stdin, flush=True)
        answers = [[int(word) for word in process.stdout.readline().split()] for process in self.processes]
        assert all(answers), "a load generator has failed"
        times, gaps, *totals = zip(*answers)
        self.longest_gap = max(gaps) / 1e9
        self.late, self.lost, self.wrong_events, self.failed_handshakes = map(sum, totals)
        return None if self.late else max(times) / 1e9

    def notify(self, through, begin):
        """Changes a key through the member with this number. Returns the seconds from `begin` until the last
        client saw that, or None at the limit."""
        deadline, revision = begin + STEP_SECONDS, sys.maxsize
        while (now := time.monotonic()) < deadline:
            # The first timeouts are short, because etcd waits 7 s for a put that it sent to a dead leader.
            response = self.cluster.clients[through].call(
                "Put", key=v3load.key(0), value=bytes(v3bench.VALUE_BYTES), timeout=1 + now - begin)
            if response.ok:
                revision = response.header.revision
                break
            time.sleep(0.05)
        end = self.wait_for(revision, deadline - time.monotonic())
        return end and end - begin

    def seconds_to_notify(self):
        time.sleep(0.5)
        return None if self.late else self.notify(0, time.monotonic())

    def restart(self, number, stop):
        """Ends a member by `stop`, and starts it again when its clients have moved. Returns the seconds until
        all had seen a change that it never sent; None if the cluster has not recovered, now or before."""
        if self.late:
            return None
        member, client = self.cluster.members[number], self.cluster.clients[number]
        status, begin = client.status(), time.monotonic()
        self.stopped_leaders += status.leader == status.header.member_id
        stop(member)
        seconds = self.notify(number - 1, begin)
        if seconds:
            member.start()
            harness.eventually(lambda: client.call("Range", key=v3load.key(0)).ok, STEP_SECONDS,
                               f"{member.name} serves again")
        return seconds

    def further_elections(self, first_term):
        """Returns the number of terms that no stop of a leader explains, or None if no member responds."""
        statuses = [client.call("Status") for member, client in zip(self.cluster.members, self.cluster.clients)
                    if member.alive()]
        terms = [status.raftTerm for status in statuses if status.ok]
        return max(0, max(terms) - first_term - self.stopped_leaders) if terms else None


def terminate(member):
    code = member.terminate(STEP_SECONDS)
    # etcd ends with the signal that it got.
    assert code == 0 or harness.is_go(member.binary), member.log_tail()


def measure(binary, clients):
    """Returns the figures of one run: those that grow with the number of clients, and the others. A step
    that exceeds its limit ends the run, and the missing figures are None."""
    with contextlib.ExitStack() as stack:
        cluster = v3bench.Cluster(stack, binary, v3bench.Row(start=None))

        def memory():
            return [member.memory_kib("RssAnon") for member in cluster.members]

        empty, term = sum(memory()), cluster.term()
        peaks = [stack.enter_context(v3load.peak_memory(member)) for member in cluster.members]
        fleet = Fleet(stack, cluster, clients)
        has_started = not fleet.late
        notified = [fleet.seconds_to_notify() for _ in range(CHANGES)]
        full = memory()
        killed = fleet.restart(0, harness.Member.kill)
        rolling = [fleet.restart(n, terminate) for n in (1, 2, 0)]
        if all(rolling):
            fleet.wait_for("renewed", STEP_SECONDS)
            for member in cluster.members:
                assert member.alive(), member.log_tail()
        return {
            "memory of the largest member, MiB": max(full) / 1024 if has_started else None,
            "  its peak in the storms, MiB": max(peak.mebibytes for peak in peaks) if has_started else None,
            "all have seen a change, s": statistics.median(notified) if all(notified) else None,
            "leader killed: all are back, s": killed,
            "rolling restart: slowest step, s": max(rolling) if all(rolling) else None,
        }, {
            "memory for a client, KiB": (sum(full) - empty) / clients if has_started else None,
            "longest time without a keep-alive, s": fleet.longest_gap,
            "failed handshakes": fleet.failed_handshakes,
            LATE: fleet.late,
            LOST: fleet.lost,
            WRONG: fleet.wrong_events,
            ELECTIONS: fleet.further_elections(term),
        }


def choose_sizes():
    files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))
    # Two members must hold all clients, and each needs some files for itself and its peers.
    most = 2 * (files * 3 // 4)
    print(f"the limit of {files} open files allows {most} clients")
    sizes = [int(word) for word in os.environ.get("BENCH_CLIENTS", "").split()]
    if not all(GENERATORS <= size <= most for size in sizes):
        sys.exit(f"BENCH_CLIENTS must have numbers from {GENERATORS} to {most}")
    return sorted(set(sizes)) or [min(CLIENTS, most) // part for part in (4, 2, 1)]


def print_table(title, figures):
    print(f"\n{title:<38} {v3bench.CELL_TITLE}")
    for line in figures[CHOSEN[0]]:
        print(f"{line:<38} {v3bench.cell({name: figures[name][line] for name in CHOSEN})}", flush=True)


def extrapolate(sizes, runs):
    """Returns the figures for CALCULATED_CLIENTS, on the straight lines that fit the runs best."""
    def calculate(values):
        if None in values:
            return None
        slope, intercept = statistics.linear_regression(sizes, values)
        return intercept + slope * CALCULATED_CLIENTS
    return {line: calculate([run[line] for run in runs]) for line in runs[0]}


def main():
    print(f"ours: {harness.OURS}   etcd: {v3load.PROGRAMS['etcd']} {v3load.etcd_version()}")
    sizes, runs, faults = choose_sizes(), {name: [] for name in CHOSEN}, []
    for clients in sizes:
        figures = {}
        for name in CHOSEN:
            growing, others = measure(v3load.PROGRAMS[name], clients)
            runs[name].append(growing)
            figures[name] = growing | others
            faults += [f"{line} with {clients} clients" for line in FAULTS if name == "ours" and others[line] != 0]
        print_table(f"{clients} clients", figures)
    if len(sizes) >= 3:
        print_table(f"{CALCULATED_CLIENTS} clients, only calculated",
                    {name: extrapolate(sizes, runs[name]) for name in CHOSEN})
    if faults:
        sys.exit(f"our members had {', '.join(faults)}")


if __name__ == "__main__":
    main()
