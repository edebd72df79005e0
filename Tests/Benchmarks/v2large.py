"""Usage: scripts/bench.sh large v2

Measures the pauses and the memory of three members with 400 000 v2 keys (BENCH_KEYS) in one
directory, beside Debian's etcd 3.4. There is no TLS, and all clients talk to the leader.

The script writes the keys, refreshes their TTLs, saves a backup, adds a member, lets up to 100 000
more keys expire in one second, restarts a follower, and lists and deletes the directory.

Figures:
  pause   the highest latency of a client that writes 20 times a second, including its retries
  steady  the memory of the largest member, ten seconds after the refresh
  peak    the peak memory of the largest member before the restart"""

import concurrent.futures
import contextlib
import http.client
import os
import pathlib
import signal
import sys
import threading
import time
import types

import v3load
from v3bench import CELL_TITLE, cell, medians, totals
from v3load import CHOSEN, REPEATS, harness

PROGRAMS = {"etcd": harness.REFERENCE, "ours": harness.OURS}
KEYS = int(os.environ.get("BENCH_KEYS", "400000"))
EXPIRING_KEYS = min(100_000, KEYS // 4)
# A new member gets a snapshot only if the leader has made one. By default, that takes 100 000 entries.
FLAGS = [*v3load.QUOTA, *([f"--snapshot-count={KEYS}"] if KEYS < 100_000 else [])]
VALUE = "value=" + "x" * 200
PUT, REFRESH = f"{VALUE}&ttl=36000", "refresh=true&prevExist=true&ttl=36000"
DIRECTORY = "/v2/keys/services"
KEY = f"{DIRECTORY}/%08d"
REST_SECONDS, TIMEOUT_SECONDS = 10, 120


def put_each(member, keys, body, path=KEY, expiry=0):
    """Puts each key once, on 100 connections. Returns the number of errors."""
    limit = TIMEOUT_SECONDS + keys // 1000
    output = harness.run(
        ["wrk", "-t1", "-c100", f"-d{limit}", "-s", pathlib.Path(__file__).with_name("v2load.lua"),
         member.client, "--", path, body, str(keys), str(expiry)], limit + 10, check=True)
    return keys - int(output.stdout.split()[-1])


def connect(member):
    return contextlib.closing(http.client.HTTPConnection(*member.address, timeout=TIMEOUT_SECONDS))


def succeeds(member, method, path, body=None):
    """Returns whether the response has a status of 2xx. Discards its body."""
    with contextlib.suppress(OSError, http.client.HTTPException), connect(member) as connection:
        connection.request(method, path, body, {"Content-Type": "application/x-www-form-urlencoded"})
        response = connection.getresponse()
        while response.read(1 << 16):
            pass
        return response.status // 100 == 2
    return False


@contextlib.contextmanager
def observed(cluster):
    """Writes through the leader 20 times a second, during a `with` block and one more second. The result has the
    `pause` in milliseconds, which includes retries, the `seconds` of the block, and the peak `memory`."""
    step, ended, leader = types.SimpleNamespace(pause=0, errors=0), threading.Event(), cluster.leader()

    def write():
        begin = None
        while not ended.wait(0.05 - time.monotonic() % 0.05):
            begin = begin or time.monotonic()
            has_succeeded = succeeds(leader, "PUT", "/v2/keys/writer", PUT)
            step.pause = max(step.pause, (time.monotonic() - begin) * 1000)
            if has_succeeded:
                begin = None
            else:
                step.errors += 1
    with contextlib.ExitStack() as stack:
        term = v3load.call(leader, "Status").raftTerm
        peaks = [stack.enter_context(v3load.peak_memory(member)) for member in cluster.members]
        writer = stack.enter_context(concurrent.futures.ThreadPoolExecutor()).submit(write)
        stack.callback(ended.set)
        begin = time.monotonic()
        yield step
        step.seconds = time.monotonic() - begin
        time.sleep(1)
    writer.result()
    step.memory = max(peak.mebibytes for peak in peaks)
    step.elections = v3load.call(leader, "Status").raftTerm - term


def wait_until_serving(member):
    harness.eventually(lambda: member.alive() and succeeds(member, "GET", f"{KEY % 0}?quorum=true"),
                       TIMEOUT_SECONDS / harness.SLOWNESS, f"{member.name} serves the keys")


def join(cluster):
    new = cluster.add("new", cluster.members[0].binary, start=False)
    new.data_dir = f"{cluster.members[0].data_dir}-new"
    with observed(types.SimpleNamespace(members=cluster.members[:3], leader=cluster.leader)) as step:
        wait_until_serving(new.start())
    assert "applying snapshot" in new.log(), f"the new member has got no snapshot\n{new.log_tail()}"
    assert cluster.remove(new).status == 204, "the new member was not removed"
    cluster.members.pop().close()
    return step


def expire(cluster, rate):
    """Writes additional keys that expire in the same second. `rate` is the expected throughput of puts."""
    leader, expiry = cluster.leader(), int(time.time() + 1.5 * EXPIRING_KEYS / rate + 6)
    errors = put_each(leader, EXPIRING_KEYS, VALUE, "/v2/keys/expiring/%08d", expiry)
    assert time.time() < expiry - 1, "the expiring keys were written too slowly"
    time.sleep(max(expiry - 0.5 - time.time(), 0))
    with observed(cluster) as step:
        step.errors += errors
        harness.eventually(
            lambda: leader.request("GET", "/v2/stats/store").json()["expireCount"] >= EXPIRING_KEYS - errors,
            TIMEOUT_SECONDS / harness.SLOWNESS, "the keys expire", pause=0.25)
    return step


def measure_pauses(binary):
    """Runs all steps on one cluster. Returns the steps and the other figures, by their names."""
    steps = {}
    with v3load.cluster(binary, FLAGS) as cluster:
        for name, body in ("write", PUT), ("refresh", REFRESH):
            with observed(cluster) as steps[name]:
                errors = put_each(cluster.leader(), KEYS, body)
            steps[name].errors += errors
        time.sleep(REST_SECONDS)
        steady = max(member.memory_kib("RssAnon") for member in cluster.members) / 1024
        with observed(cluster) as steps["snapshot save"]:
            v3load.save(cluster.leader())
        steps["new member"] = join(cluster)
        steps["expiry"] = expire(cluster, KEYS / steps["refresh"].seconds)
        peak = max(step.memory for step in steps.values())
        follower = cluster.followers()[0]
        follower.terminate()
        with v3load.peak_memory(follower) as startup:
            begin = time.monotonic()
            wait_until_serving(follower.start())
        figures = {"steady MiB": steady, "peak MiB": peak, "peak ÷ steady": peak / steady,
                   "startup, peak MiB": startup.mebibytes, "startup, seconds": time.monotonic() - begin}
        for name, method, query in ("list", "GET", ""), ("delete", "DELETE", "?recursive=true"):
            with observed(cluster) as steps[name]:
                has_failed = not succeeds(cluster.leader(), method, DIRECTORY + query)
            steps[name].errors += has_failed
    return types.SimpleNamespace(steps=steps, figures=figures)


def in_turns():
    """Returns the runs of each program."""
    runs = {program: [] for program in CHOSEN}
    for turn in range(REPEATS):
        for program in CHOSEN[::-1] if turn % 2 else CHOSEN:
            runs[program].append(measure_pauses(PROGRAMS[program]))
    return runs


def print_line(name, runs, select, figures, counts=()):
    """Prints the medians of the attributes `figures` of `select(run)`, and the sums of its attributes `counts`."""
    cells = [cell(medians(runs, lambda run: getattr(select(run), each))) for each in figures]
    cells += [f"{totals(runs, lambda run: getattr(select(run), each)):>{len(each)}}" for each in counts]
    print(" │ ".join([f"{name:<18}", *cells]))


def print_heading(name, figures, counts):
    print("\n" + " │ ".join([f"{name:<18}", *(f"{each:^21}" for each in figures)]) + " │")
    print(" │ ".join([" " * 18, *[CELL_TITLE] * len(figures), *counts]))


def print_pauses():
    counts = ["errors", "elections"]
    print_heading(f"{KEYS} keys", ["longest pause, ms", "seconds", "MiB, largest member"], counts)
    runs = in_turns()
    first = runs[CHOSEN[0]][0]
    for name in first.steps:
        print_line(name, runs, lambda run: run.steps[name], ["pause", "seconds", "memory"], counts)
    print()
    for name in first.figures:
        print(f"{name:<18} │ {cell(medians(runs, lambda run: run.figures[name]))}")


def main():
    if "etcd" in CHOSEN and not os.path.exists(PROGRAMS["etcd"]):
        return "/usr/bin/etcd is not etcd 3.4; install Debian's etcd-server, or set BENCH_PROGRAMS=ours"
    # SIGTERM must also delete the data.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    sys.stdout.reconfigure(line_buffering=True)
    print("   ".join(f"{program}: {PROGRAMS[program]}" for program in CHOSEN))
    print(f"medians of {REPEATS} runs; errors and elections are sums, as etcd/ours")
    print_pauses()
    return 0


if __name__ == "__main__":
    sys.exit(main())
