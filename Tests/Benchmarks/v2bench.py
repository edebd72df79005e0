"""Measures the v2 API beside Debian's etcd 3.4, on three members without TLS. All clients talk to the leader.
The arguments are names of tables or of rows. Started by scripts/bench.sh v2."""

import concurrent.futures
import contextlib
import http.client
import json
import os
import pathlib
import signal
import sys
import threading
import time
import types

import v3load
from v3bench import CELL_TITLE, cell, medians, totals
from v3load import CHOSEN, REPEATS, SECONDS, harness

PROGRAMS = {"etcd": harness.REFERENCE, "ours": harness.OURS}
KEYS = int(os.environ.get("BENCH_KEYS", "400000"))
EXPIRING_KEYS = min(100_000, KEYS // 4)
# A new member gets a snapshot only if the leader has made one. By default, that takes 100 000 entries.
FLAGS = [*v3load.QUOTA, *([f"--snapshot-count={KEYS}"] if KEYS < 100_000 else [])]
VALUE = "value=" + "x" * 200
PUT, REFRESH = f"{VALUE}&ttl=36000", "refresh=true&prevExist=true&ttl=36000"
DIRECTORY = "/v2/keys/services"
KEY = f"{DIRECTORY}/%08d"
POLLS, POLLED_DIRECTORIES, POLLED_PUTS_PER_SECOND = 500, 50, 200
REST_SECONDS, TIMEOUT_SECONDS = 10, 120
# The arguments of `wrk`.
LOADS = {
    "put": {"method": "PUT", "body": PUT},
    "put-1-client": {"method": "PUT", "body": PUT, "connections": 1},
    "refresh": {"method": "PUT", "body": REFRESH},
    "get-quorum": {"path": f"{KEY}?quorum=true"},
    "get": {},
    "list": {"path": DIRECTORY, "keys": 1000, "connections": 10},
}
ROWS = [*LOADS, "long-polls"]


def wrk(member, keys, method="GET", path=KEY, body="", connections=100, once=False, expiry=0):
    """Sends requests for SECONDS, or `once` for each key. Returns the successes, the errors and the seconds."""
    begin, limit = time.monotonic(), TIMEOUT_SECONDS + keys // 1000 if once else max(round(SECONDS), 1)
    output = harness.run(
        ["wrk", "-t1", f"-c{connections}", f"-d{limit}", "-s", pathlib.Path(__file__).with_name("v2load.lua"),
         member.client, "--", method, path, body, str(keys), str(int(once)), str(expiry)], limit + 10, check=True)
    successes, errors, seconds = map(float, output.stdout.split()[-3:])
    return successes, keys - successes if once else errors, seconds or time.monotonic() - begin


def connect(member, timeout=TIMEOUT_SECONDS):
    return contextlib.closing(http.client.HTTPConnection(*member.address, timeout=timeout))


def succeeds(member, method, path, body=None):
    """Returns whether the response has a status of 2xx. Discards its body."""
    with contextlib.suppress(OSError, http.client.HTTPException), connect(member) as connection:
        connection.request(method, path, body, {"Content-Type": "application/x-www-form-urlencoded"})
        response = connection.getresponse()
        while response.read(1 << 16):
            pass
        return response.status // 100 == 2
    return False


def long_polls(member, start_clock):
    """Puts at a fixed rate into directories that long polls follow. Returns the same figures as `wrk`, for events."""
    rounds = max(int(SECONDS * POLLED_PUTS_PER_SECOND / POLLED_DIRECTORIES), 1)
    first, waiting, events = member.put("/start", "").json()["node"]["modifiedIndex"] + 1, set(), []

    def follow(number):
        index, path = first, f"{DIRECTORY}/{number % POLLED_DIRECTORIES}?wait=true&recursive=true"
        with contextlib.suppress(OSError, ValueError, KeyError, http.client.HTTPException), \
                connect(member, timeout=20) as connection:
            for _ in range(rounds):
                connection.request("GET", f"{path}&waitIndex={index}")
                response = connection.getresponse()
                waiting.add(number)
                index = json.load(response)["node"]["modifiedIndex"] + 1
                events.append(index)
    with concurrent.futures.ThreadPoolExecutor(POLLS) as pool:
        polls = pool.map(follow, range(POLLS))
        harness.eventually(lambda: len(waiting) == POLLS, 5, "all long polls wait")
        start_clock()
        begin = time.monotonic()
        for number in range(rounds * POLLED_DIRECTORIES):
            time.sleep(max(begin + number / POLLED_PUTS_PER_SECOND - time.monotonic(), 0))
            succeeds(member, "PUT", f"{DIRECTORY}/{number % POLLED_DIRECTORIES}/{number}", PUT)
        list(polls)
    return len(events), rounds * POLLS - len(events), time.monotonic() - begin


def measure_load(binary, name):
    """Runs a row of the first table once, on a new cluster."""
    with v3load.cluster(binary, v3load.QUOTA) as cluster:
        leader, clock = cluster.leader(), []

        def read_clock():
            clock.append(sum(map(v3load.cpu_seconds, cluster.members)))
        if name in LOADS:
            load = {"keys": 10_000, **LOADS[name]}
            assert not wrk(leader, load["keys"], "PUT", body=PUT, once=True)[1], leader.log_tail()
            read_clock()
            successes, errors, seconds = wrk(leader, **load)
        else:
            successes, errors, seconds = long_polls(leader, read_clock)
        read_clock()
        return types.SimpleNamespace(
            rate=successes / seconds, errors=errors, cpu=(clock[1] - clock[0]) * 1e6 / max(successes, 1))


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
    errors = wrk(leader, EXPIRING_KEYS, "PUT", "/v2/keys/expiring/%08d", VALUE, once=True, expiry=expiry)[1]
    assert time.time() < expiry - 1, "the expiring keys were written too slowly"
    time.sleep(max(expiry - 0.5 - time.time(), 0))
    with observed(cluster) as step:
        step.errors += errors
        harness.eventually(
            lambda: leader.request("GET", "/v2/stats/store").json()["expireCount"] >= EXPIRING_KEYS - errors,
            TIMEOUT_SECONDS / harness.SLOWNESS, "the keys expire", pause=0.25)
    return step


def measure_pauses(binary):
    """Runs all steps of the second table on one cluster. Returns the steps and the other figures, by their names."""
    steps = {}
    with v3load.cluster(binary, FLAGS) as cluster:
        for name, body in ("write", PUT), ("refresh", REFRESH):
            with observed(cluster) as steps[name]:
                errors = wrk(cluster.leader(), KEYS, "PUT", body=body, once=True)[1]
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


def in_turns(measure, *arguments):
    """Returns the runs of each program."""
    runs = {program: [] for program in CHOSEN}
    for turn in range(REPEATS):
        for program in CHOSEN[::-1] if turn % 2 else CHOSEN:
            runs[program].append(measure(PROGRAMS[program], *arguments))
    return runs


def print_line(name, runs, select, figures, counts=()):
    """Prints the medians of the attributes `figures` of `select(run)`, and the sums of its attributes `counts`."""
    cells = [cell(medians(runs, lambda run: getattr(select(run), each))) for each in figures]
    cells += [f"{totals(runs, lambda run: getattr(select(run), each)):>{len(each)}}" for each in counts]
    print(" │ ".join([f"{name:<18}", *cells]))


def print_heading(name, figures, counts):
    print("\n" + " │ ".join([f"{name:<18}", *(f"{each:^21}" for each in figures)]) + " │")
    print(" │ ".join([" " * 18, *[CELL_TITLE] * len(figures), *counts]))


def print_throughput(names):
    print_heading("throughput", ["operations a second", "CPU µs, all members"], ["errors"])
    for name in names:
        print_line(name, in_turns(measure_load, name), lambda run: run, ["rate", "cpu"], ["errors"])


def print_pauses():
    counts = ["errors", "elections"]
    print_heading(f"{KEYS} keys", ["longest pause, ms", "seconds", "MiB, largest member"], counts)
    runs = in_turns(measure_pauses)
    first = runs[CHOSEN[0]][0]
    for name in first.steps:
        print_line(name, runs, lambda run: run.steps[name], ["pause", "seconds", "memory"], counts)
    print()
    for name in first.figures:
        print(f"{name:<18} │ {cell(medians(runs, lambda run: run.figures[name]))}")


def main(names):
    if unknown := [name for name in names if name not in ("throughput", "pauses", *ROWS)]:
        return f"there is no table or row '{unknown[0]}'; choose from: throughput pauses {' '.join(ROWS)}"
    if "etcd" in CHOSEN and not os.path.exists(PROGRAMS["etcd"]):
        return "/usr/bin/etcd is not etcd 3.4; install Debian's etcd-server, or set BENCH_PROGRAMS=ours"
    # SIGTERM must also delete the data.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    sys.stdout.reconfigure(line_buffering=True)
    print("   ".join(f"{program}: {PROGRAMS[program]}" for program in CHOSEN))
    print(f"medians of {REPEATS} runs; errors and elections are sums, as etcd/ours")
    if rows := [name for name in ROWS if name in names or "throughput" in names]:
        print_throughput(rows)
    if "pauses" in names:
        print_pauses()
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:] or ["throughput", "pauses"]))
