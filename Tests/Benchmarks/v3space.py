"""Usage: scripts/bench.sh space

Rewrites 100 MB of keys under a quota of 500 MB, and prints the file size, the alarms and the
latency. One member has the packaged settings, and another one never compacts. Then the script
measures how long `defrag` stops a writer, ours beside etcd.

Variables:
  BENCH_MINUTES    the length of the run (60)
  BENCH_RATE       the writes per second (150)
  BENCH_RETENTION  the history that is kept (10m)"""

import os
import time

import v3load
from v3load import Client, harness

MINUTES = int(os.environ.get("BENCH_MINUTES", "60"))
RATE = int(os.environ.get("BENCH_RATE", "150"))
KEYS, VALUE_BYTES = 100_000, 1000
# Mode and retention as in config/etcd-swift.conf. Ten minutes of history are 90 MB of values.
PACKAGED = ["--quota-backend-bytes", "500000000", "--auto-compaction-mode", "quota",
            "--auto-compaction-retention", os.environ.get("BENCH_RETENTION", "10m")]


def file_megabytes(member):
    return os.path.getsize(f"{member.data_dir}/member/snap/db") / 1e6


def writer(member):
    return v3load.writer(member, KEYS, VALUE_BYTES, RATE)


def rewrite():
    with v3load.single(harness.OURS, PACKAGED) as member, \
            v3load.single(harness.OURS, v3load.QUOTA) as control:
        for each in member, control:
            v3load.fill(each, KEYS, VALUE_BYTES)
        largest = 0
        with writer(member) as writes, writer(control) as control_writes:
            for second in range(1, MINUTES * 60 + 1):
                time.sleep(1)
                largest = max(largest, file_megabytes(member))
                if second % (MINUTES * 5) == 0:
                    print(f"minute {second / 60:4.1f}: file {file_megabytes(member):.0f} MB, "
                          f"without compactions {file_megabytes(control):.0f} MB", flush=True)
        print(f"{writes.count:.0f} puts, {writes.errors + control_writes.errors:.0f} errors, "
              f"{member.log().count('alarm raised')} alarms, "
              f"{member.log().count('finished scheduled compaction')} compactions, "
              f"file at most {largest:.0f} MB\n"
              f"p99 {writes.p99:.2f} ms, without compactions {control_writes.p99:.2f} ms, "
              f"× {v3load.ratio(writes.p99, control_writes.p99)}", flush=True)


def defragment(name, binary):
    with v3load.single(binary) as member, Client(member.client) as client:
        # As much history as current data.
        for _ in range(2):
            v3load.fill(member, KEYS, VALUE_BYTES)
        with writer(member) as writes:
            assert client.call("Defragment", timeout=v3load.LONG_SECONDS).ok
        print(f"defrag, {name}: longest put {writes.worst:.0f} ms")


if __name__ == "__main__":
    rewrite()
    for program in v3load.PROGRAMS.items():
        defragment(*program)
