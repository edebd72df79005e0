"""Usage: scripts/bench.sh archive

Measures the archive for point-in-time recovery on three of our members: what it costs puts, and how
fast and with how much memory a restore replays it. The archive holds a million puts (BENCH_ENTRIES)
of 256 random bytes."""

import contextlib
import os
import pathlib
import statistics
import time

import v3load
from v3bench import HUNDRED, REPEATS, put_requests
from v3load import Generator, harness, ratio

ENTRIES = int(os.environ.get("BENCH_ENTRIES", "1000000"))
# The history is compacted after each step. Otherwise the state itself would grow with the chain.
STEPS = 10


@contextlib.contextmanager
def backed_up(interval):
    """Yields a cluster that has made its only backup, and the directory of its store."""
    with v3load.workspace() as store, v3load.cluster(harness.OURS, [
            *v3load.QUOTA, "--backup-url", f"file://{store}", "--backup-interval", "8760h",
            "--backup-archive-interval", interval]) as cluster:
        harness.eventually(lambda: list(pathlib.Path(store).glob("*.db")), 60, "the first backup")
        yield cluster, pathlib.Path(store)


def revision(member):
    return v3load.call(member, "Range", key="none").header.revision


def write(cluster, count):
    """Puts random values of 256 bytes, which do not compress."""
    member = cluster.members[0]
    end = revision(member) + count
    with Generator("calls", cluster.members, method="Put", requests=put_requests(), limit=count, **HUNDRED) as load:
        harness.eventually(lambda: revision(member) >= end, 600, "the puts", 0.1)
    return load


def puts():
    loads = {"0s": [], "10s": []}
    for _ in range(REPEATS):
        for interval, runs in loads.items():
            with backed_up(interval) as (cluster, _):
                runs.append(write(cluster, ENTRIES // 3))
    for title, name in (("puts/s", "rate"), ("p99 ms", "p99")):
        without, archived = (statistics.median(getattr(run, name) for run in runs) for runs in loads.values())
        print(f"{title}: {without:.1f} without the archive, {archived:.1f} with it, × {ratio(archived, without)}")


def replay():
    with backed_up("10s") as (cluster, store):
        written = 0
        for step in range(1, STEPS + 1):
            written += write(cluster, ENTRIES // STEPS).seconds
            last = revision(cluster.members[0])
            v3load.call(cluster.members[0], "Compact", revision=last, physical=True)
            if step not in (STEPS // 4, STEPS):
                continue
            harness.eventually(lambda: list(store.glob(f"archive-*/*-*-{last}-*")), 60, "the last upload")
            with contextlib.closing(harness.Member("copy", directory=f"{store}/copy{step}")) as copy, \
                    v3load.peak_memory(copy) as peak:
                begin = time.monotonic()
                v3load.restore(copy, f"file://{store}")
                took = time.monotonic() - begin
            size = sum(path.stat().st_size for path in store.glob("archive-*/*"))
            print(f"{last - 1} puts of {size / last:.0f} archived bytes: written in {written:.1f} s, restored in "
                  f"{took:.1f} s, × {ratio(written, took)}, with {peak.mebibytes:.0f} MiB", flush=True)


if __name__ == "__main__":
    puts()
    replay()
