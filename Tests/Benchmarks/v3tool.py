"""Usage: ETCD_BENCHMARK=PATH scripts/bench.sh etcd-tool [ROW]...

Measures throughput, latency and CPU time with etcd's own load tool, `benchmark`, in about 10
minutes. Our program and etcd take turns. The cluster is that of the main benchmark, but it has no
users, and there are no small puts beside the large ones.

The rows put, range, put-4k, put-1-client, range-1-client, put-100k and put-1m are those of the main
benchmark. Three more rows show the latency of one writer. Each begins in the first second of a new
cluster:
  latency-start  1 500 puts of 256 bytes
  latency        8 000 such puts
  latency-16k    12 000 puts of 16 KiB, which fill three WAL segments"""

import contextlib
import os
import re
import sys

import v3bench
import v3load
from v3bench import cell, medians
from v3load import CHOSEN, harness

TOOL = os.environ.get("ETCD_BENCHMARK", "")
SECONDS = 0.75 * v3load.SECONDS
RANGE = ["range", v3load.key(0), "--consistency=l"]


def put(value_bytes):
    return ["put", f"--val-size={value_bytes}", f"--key-space-size={v3bench.KEYS}"]


# The clients, the calls of a trial, and the command. Large values are last, because the loads share a
# cluster.
LOADS = {
    "range-1-client": (1, 500, RANGE),
    "put-1-client": (1, 200, put(256)),
    "range": (100, 3000, RANGE),
    "put": (100, 3000, put(256)),
    "put-4k": (100, 1500, put(4096)),
    "put-100k": (1, 50, put(100_000)),
    "put-1m": (1, 10, put(1_000_000)),
}
# The puts of a single client, and the size of their values. Each of these rows begins in the first second
# of its own cluster, and the last one fills three WAL segments.
LATENCIES = {"latency-start": (1500, 256), "latency": (8000, 256), "latency-16k": (12_000, 16_384)}
TITLES = ["calls a second", "p99, ms", "p99.9, ms", "CPU µs, all members"]


def run_tool(cluster, clients, calls, command):
    """Returns the figures that TITLES names. A percentile is NaN if the calls were too few for it."""
    endpoints = ",".join(member.secure for member in (cluster.members if clients > 1 else [cluster.leader]))
    before = sum(map(v3load.cpu_seconds, cluster.members))
    result = harness.run([
        TOOL, "--endpoints", endpoints, "--cacert", cluster.ca.cert, "--cert", cluster.user.cert,
        "--key", cluster.user.key, f"--clients={clients}", f"--conns={min(clients, 10)}", *command,
        f"--total={calls}", "--precise"], v3load.LONG_SECONDS)
    cpu = sum(map(v3load.cpu_seconds, cluster.members)) - before
    assert result.returncode == 0 and "Error" not in result.stdout, result.stdout + result.stderr[-1000:]
    percentiles = dict(re.findall(r"([\d.]+)% in (\S+) secs", result.stdout))
    return [float(re.search(r"Requests/sec:\s+([\d.]+)", result.stdout)[1]),
            *(1000 * float(percentiles.get(each, "nan")) for each in ("99", "99.9")), cpu / calls * 1e6]


def measure(binary, names):
    """Runs each row once. The tool takes no duration, so a trial finds the number of calls of the LOADS."""
    results = {}
    for name in filter(LATENCIES.get, names):
        calls, value_bytes = LATENCIES[name]
        with contextlib.ExitStack() as stack:
            cluster = v3bench.Cluster(stack, binary, v3bench.Row(None, has_users=False, has_keys=False))
            results[name] = run_tool(cluster, 1, calls, put(value_bytes))
    if loads := list(filter(LOADS.get, names)):
        with contextlib.ExitStack() as stack:
            cluster = v3bench.Cluster(stack, binary, v3bench.Row(None, has_users=False))
            for name in loads:
                clients, trial, command = LOADS[name]
                rate = run_tool(cluster, clients, trial, command)[0]
                results[name] = run_tool(cluster, clients, max(trial, int(rate * SECONDS)), command)
    return results


def main(names):
    if not os.path.isfile(TOOL):
        sys.exit("ETCD_BENCHMARK must be the path of etcd's load tool, `benchmark` (tools/benchmark in its sources)")
    if not set(names) <= {*LOADS, *LATENCIES}:
        sys.exit(f"the loads are {' '.join([*LOADS, *LATENCIES])}")
    print(f"ours: {harness.OURS}   etcd: {v3load.PROGRAMS['etcd']} {v3load.etcd_version()}\n"
          f"medians of {v3bench.REPEATS} runs\n", flush=True)
    runs, order = {program: [] for program in CHOSEN}, list(CHOSEN)
    for _ in range(v3bench.REPEATS):
        for program in order:
            runs[program].append(measure(v3load.PROGRAMS[program], names))
        order.reverse()
    print(" " * 18, *(f"{title:^21}" for title in TITLES), sep=" │ ")
    print(" " * 18, *[v3bench.CELL_TITLE] * len(TITLES), sep=" │ ")
    for name in names:
        print(f"{name:<18}", *(cell(medians(runs, lambda run: run[name][n])) for n in range(len(TITLES))),
              sep=" │ ")


if __name__ == "__main__":
    main(sys.argv[1:] or [*LOADS, *LATENCIES])
