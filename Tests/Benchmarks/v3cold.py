"""Usage: scripts/bench.sh cold

Measures one member whose database is larger than its memory, ours beside etcd, in about 6 minutes.
The script fills the member with 4 GB (BENCH_GIGABYTES) in values of 10 to 20 KB, half of which are
history. The disk needs twice that much free space, and the data is deleted at the end.

The script then kills the member, drops its files from the page cache, and starts it in a control
group with 512 MiB of memory (BENCH_MEMORY_MIB). That needs root; the value 0 sets no limit.

It measures the startup, gets, paged lists, a backup, a watch that reads the last quarter of the
database, and a compaction of all history. Meanwhile, one client puts 50 small values a second. If
the kernel kills the member for its memory, the step fails, and the member is started again."""

import contextlib
import os
import pathlib
import random
import shutil
import signal
import sys
import time

import v3load
from cgroup import MEMORY_MIB, MemoryGroup
from v3load import METHODS, Client, Generator, call, harness, key
from v3_client import grpc

GIGABYTES = float(os.environ.get("BENCH_GIGABYTES", "4"))
SMALL_BYTES, MEAN_BYTES, LARGE_BYTES = 10_000, 15_000, 20_000
# A record takes about a tenth more than its value in the file.
KEYS = int(GIGABYTES * 1e9 / 2 / (1.1 * MEAN_BYTES))
PAGE_KEYS, WRITES_PER_SECOND = 500, 50
FLAGS = ["--quota-backend-bytes", str(int(2 * GIGABYTES * 1e9))]


def revision(member):
    return call(member, "Status").header.revision


def fill(member):
    """Stores all keys, and then overwrites as many at random, so that history and live values are mixed."""
    v3load.fill(member, KEYS, MEAN_BYTES)
    last = revision(member) + KEYS
    with Generator("writer", [member], keys=KEYS, bytes=SMALL_BYTES, streams=100), \
            Generator("writer", [member], keys=KEYS, bytes=LARGE_BYTES, streams=100):
        harness.eventually(lambda: revision(member) >= last, v3load.LONG_SECONDS, "the history", 0.2)
    return f"{call(member, 'Status').dbSize / 1e9:.1f} GB"


def drop_page_cache(member):
    for path in pathlib.Path(member.data_dir).rglob("*"):
        if path.is_file():
            with open(path, "rb") as file:
                os.fsync(file)
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def start(member):
    v3load.start(member)
    assert call(member, "Range", key="key/", range_end="key0", count_only=True).count == KEYS


def read(member, requests, clients):
    load = v3load.drive(member, method="Range", requests=requests, streams=clients)
    return f"{load.rate:.1f} a second, p99 {load.p99:.1f} ms"


def gets(clients):
    return lambda member: read(
        member, [{"key": key(n)} for n in random.sample(range(KEYS), min(KEYS, 50_000))], clients)


def lists(member):
    return read(member, [{"key": key(first), "range_end": "key0", "limit": PAGE_KEYS}
                         for first in range(0, KEYS, PAGE_KEYS)], 1)


def watch(member):
    """Watches a thousand keys from the last quarter of the database on, up to a new event."""
    last = call(member, "Put", key=key(0)).header.revision
    with Client(member.client) as client, \
            client.watch(key(0), range_end=key(1000), start_revision=last - KEYS // 2) as stream:
        events = []
        while not events or events[-1].kv.mod_revision < last:
            response = stream.next(v3load.LONG_SECONDS)
            assert getattr(response, "events", None), response
            events += response.events
    return f"{len(events)} events"


def backup(member):
    """Receives a snapshot and discards it, as if it were stored on another machine."""
    in_use = call(member, "Status").dbSizeInUse
    with Client(member.client) as client:
        size = sum(map(len, client.channel.unary_stream(METHODS["Snapshot"].path)(b"")))
    assert size >= in_use, f"the snapshot has only {size} of {in_use} bytes"
    return f"{size / 1e9:.1f} GB"


def compact(member):
    call(member, "Compact", revision=revision(member), physical=True)
    return f"{call(member, 'Status').dbSizeInUse / 1e9:.1f} GB stay in use"


STEPS = {"gets, 1 client": gets(1), "gets, 16 clients": gets(16), f"pages of {PAGE_KEYS}": lists,
         "backup": backup, "a watch catches up": watch, "compaction": compact}


def step(name, member, action, has_writer=True):
    """Prints the figures of `action(member)` and its result. Returns whether it has succeeded."""
    puts = [{"key": f"writer/{n}", "value": "w" * 256} for n in range(10)]
    begin = time.monotonic()
    try:
        with v3load.peak_memory(member) as peak, \
                (Generator("calls", [member], None, "Put", puts, rate=WRITES_PER_SECOND) if has_writer
                 else contextlib.nullcontext()) as writer:
            result = action(member)
        assert not (writer and writer.errors), f"{writer.errors:.0f} puts of the writer have failed"
    except (AssertionError, grpc.RpcError) as error:
        # The connections of a killed process close before it ends.
        time.sleep(1)
        is_killed = member.process.poll() == -signal.SIGKILL
        print(f"  {name:<20} FAILED after {time.monotonic() - begin:.0f} s with {peak.mebibytes:.0f} MiB: "
              f"{'the member was killed' if is_killed else error}", flush=True)
        return False
    pauses = f"{writer.p99:8.1f} {writer.worst:8.1f}" if writer else ""
    print(f"  {name:<20} {time.monotonic() - begin:8.1f} {peak.mebibytes:6.0f} {pauses:17}  {result or ''}",
          flush=True)
    return True


def measure(binary):
    """Returns whether all steps have succeeded. A member that was killed is started again."""
    with MemoryGroup("cold") as group, v3load.single(binary, FLAGS) as member:
        if not step("fill without a limit", member, fill, has_writer=False):
            return False
        member.kill()
        member.wrapper = group.wrapper
        results = []
        for name, action in STEPS.items():
            if not member.alive():
                drop_page_cache(member)
                if not step("cold start", member, start, has_writer=False):
                    return False
            results.append(step(name, member, action))
        return all(results)


def main():
    with v3load.workspace() as place:
        if shutil.disk_usage(place).free < 2 * GIGABYTES * 1e9:
            return f"{v3load.DISK} needs {2 * GIGABYTES:g} GB of free space; set BENCH_GIGABYTES or BENCH_DISK_DIR"
    print(f"{KEYS:,} keys; memory limit: {f'{MEMORY_MIB} MiB' if MEMORY_MIB else 'none'}; "
          f"the latencies are those of a client that puts {WRITES_PER_SECOND} a second")
    failed = []
    for program in v3load.CHOSEN:
        print(f"{program:<22} {'seconds':>8} {'MiB':>6} {'p99 ms':>8} {'worst':>8}", flush=True)
        if not measure(v3load.PROGRAMS[program]):
            failed.append(program)
    return f"steps have failed with: {', '.join(failed)}" if failed else 0


if __name__ == "__main__":
    sys.exit(main())
