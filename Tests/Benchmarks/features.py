"""Usage: scripts/bench.sh features [PATTERN]...

Times about 120 operations through gRPC, the JSON gateway, the v2 API, the proxies and the commands,
and prints the worst ratio first. That takes about 8 minutes. Our program and etcd take turns, and
the v2 rows run beside Debian's etcd 3.4. Each row checks its results. If a row fails, the run
continues, and its exit code is 1.

The arguments are names or patterns of the rows in Tests/Benchmarks/feature_rows.py:
  BENCH_BASELINE=/tmp/old-etcd-swift scripts/bench.sh features 'v2-put*' grpc-hash

Variables:
  BENCH_BASELINE  another build of our program, which runs as a third program
  BENCH_SEED      selects the inputs: JSON of 200 bytes or 100 KB, in random order (1)
  BENCH_SCALE     multiplies the numbers of keys and the 100 KB (1)

Columns:
  ×                 our speed divided by etcd's
  before ×          the baseline's speed divided by etcd's
  ÷ before          our speed divided by the baseline's
  spread %          the range of the runs, relative to their median, for etcd and for ours
  ÷ floor           our latency divided by the floor, which `scripts/bench.sh main --help` explains;
                    one member needs one round trip, and a proxy another
  client %, disk %  the client's CPU time and our leader's fsyncs, relative to the wall time
  bound by          which of these two reaches 50 % with one client, or 80 % with many; or what
                    stands in for etcd"""

import contextlib
import dataclasses
import fnmatch
import functools
import os
import pathlib
import signal
import statistics
import sys
import time

import v3load
from feature_clients import SECONDS
from feature_inputs import SCALE, SEED
from feature_rows import TABLE, Row
from feature_sites import Site, settle
from v3load import CHOSEN, harness

REPEATS = int(os.environ.get("BENCH_REPEATS", "3"))
BASELINE = os.environ.get("BENCH_BASELINE") and os.path.abspath(os.environ["BENCH_BASELINE"])
# The share of the wall time from which the client or the disk bounds a row. One client waits for each part in turn,
# while with many clients the parts overlap.
BOUND_OF_ONE, BOUND_OF_MANY = 0.5, 0.8
FLOOR_SECONDS = 0.2


@dataclasses.dataclass
class Result:
    row: Row
    # The Samples of "etcd", "ours" and "before".
    samples: dict = dataclasses.field(default_factory=dict)
    failure: str = None
    floor_seconds: float = None

    def median(self, program, figure="rate"):
        runs = self.samples.get(program)
        return statistics.median(getattr(sample, figure) for sample in runs) if runs else None

    def ratio(self, program="ours", other="etcd"):
        return self.median(program) / self.median(other) if {program, other} <= self.samples.keys() else None

    def spread(self, program):
        rates = [sample.rate for sample in self.samples.get(program, ())]
        return (max(rates) - min(rates)) / self.median(program) if rates else None

    def figure(self, program):
        """Formats the time of an operation of one client, or the throughput of many."""
        if not (rate := self.median(program)):
            return "–"
        if self.samples[program][0].clients > 1:
            return f"{rate:.0f}/s"
        unit, factor = ("µs", 1e6) if rate > 1000 else ("ms", 1e3) if rate > 1 else ("s", 1)
        return f"{factor / rate:.{2 if factor / rate < 10 else 1 if factor / rate < 100 else 0}f} {unit}"

    def notes(self):
        notes = []
        for sample in self.samples.get("ours", ())[:1]:
            bound = BOUND_OF_ONE if sample.clients == 1 else BOUND_OF_MANY
            notes += ["client"] * (not sample.is_command and self.median("ours", "client_share") >= bound)
            notes += ["disk"] * (self.median("ours", "disk_share") >= bound)
        return " ".join(notes + ([f"({self.row.stand_in[0]})"] if self.row.stand_in else []))


def line(name, cells, notes):
    return " ".join([f"{name:<25}", *(f"{cell:>9}" for cell in cells), "", notes]).rstrip()


def heading():
    before = ["before", "before ×", "÷ before"] if BASELINE else []
    return line("row", ["etcd", "ours", "×", *before, "spread %", "÷ floor", "client %", "disk %"], "bound by")


def formatted(result):
    def number(value, form=".2f", factor=1):
        return "–" if value is None else format(value * factor, form)

    def percent(value):
        return number(value, ".0f", 100)
    if result.failure:
        return line(result.row.name, [], f"FAILED {result.failure}")
    before = [result.figure("before"), number(result.ratio("before")), number(result.ratio("ours", "before"))]
    rate, floor = result.median("ours"), result.floor_seconds
    return line(result.row.name, [
        result.figure("etcd"), result.figure("ours"), number(result.ratio()), *(before if BASELINE else []),
        f"{percent(result.spread('etcd'))}/{percent(result.spread('ours'))}",
        number(1 / rate / floor if rate and floor else None),
        percent(result.median("ours", "client_share")), percent(result.median("ours", "disk_share"))], result.notes())


@functools.cache
def machine_floor(size):
    """Returns the seconds of a round trip, and of the fsync of a quorum."""
    with v3load.workspace() as place:
        output = harness.run([sys.executable, pathlib.Path(__file__).with_name("floor.py"), place, str(FLOOR_SECONDS),
                              str(size)], check=True).stdout
    return [float(seconds) for seconds in output.split()]


def run_row(number, row, scene, sites, stack):
    """Measures a row in turns. `sites` has the running Site of each program, and gets those that are missing."""
    binaries = {"etcd": scene.reference, "ours": harness.OURS, "before": BASELINE}
    # For each column, the program that runs and its measure.
    entries = {name: (name, row.measure) for name in [*CHOSEN, *["before"] * bool(BASELINE)]}
    if row.stand_in and "etcd" in entries:
        entries["etcd"] = row.stand_in[1:]
    result, columns = Result(row), [name for name, (program, _) in entries.items() if program]
    for turn in range(REPEATS):
        first = turn % max(len(columns), 1)
        for column in columns[first:] + columns[:first]:
            program, measure = entries[column]
            try:
                if program not in sites:
                    sites[program] = Site(stack, scene, binaries[program])
                sites[program].run = f"{number}-{turn}"
                result.samples.setdefault(column, []).append(measure(sites[program]))
            except Exception as error:
                result.failure = f"with {column}: {type(error).__name__}: {' '.join(str(error).split())[:500]}"
                return result
    if row.floor:
        settle()
        (trips, fsyncs), (trip, fsync) = row.floor, machine_floor(scene.size)
        # In a cluster, the leader also needs a round trip to a follower.
        result.floor_seconds = (trips + (scene.size > 1)) * trip + fsyncs * fsync
    return result


def version(binary):
    return harness.run([binary, "--version"]).stdout.split()[2] if os.path.exists(binary) else "is missing"


def main(patterns):
    names = [row.name for rows in TABLE.values() for row in rows]
    if unknown := [pattern for pattern in patterns if not fnmatch.filter(names, pattern)]:
        return f"no row matches '{unknown[0]}'; the rows are {' '.join(names)}"
    chosen = {name for pattern in patterns for name in fnmatch.filter(names, pattern)}
    # SIGTERM must also delete the data.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    results, begin = [], time.monotonic()
    print(" " * 15, heading(), file=sys.stderr)
    for scene, rows in TABLE.items():
        with contextlib.ExitStack() as stack:
            sites = {}
            for row in (row for row in rows if row.name in chosen):
                results.append(run_row(names.index(row.name), row, scene, sites, stack))
                print(f"{len(results):3}/{len(chosen):<3} {time.monotonic() - begin:5.0f} s", formatted(results[-1]),
                      file=sys.stderr, flush=True)
    print(f"\nours: {harness.OURS}" + f"   before: {BASELINE}" * bool(BASELINE)
          + f"   etcd: {version(v3load.PROGRAMS['etcd'])}, for v2 {version(harness.REFERENCE)}\n"
          f"seed {SEED}, scale {SCALE:g}; medians of {REPEATS} runs of {SECONDS:g} s; × is our speed ÷ etcd's; "
          f"spreads are etcd/ours\n\n{heading()}")
    # Failures come first. Rows without a counterpart come last, because their ratios mean something else.
    results.sort(key=lambda result: (0, 0) if result.failure else (1 + bool(result.row.stand_in), result.ratio() or 0))
    print("\n".join(map(formatted, results)))
    ratios = [result.ratio() for result in results if not result.failure and not result.row.stand_in and result.ratio()]
    failures = sum(bool(result.failure) for result in results)
    print(f"\n{len(ratios)} rows beside etcd: {sum(each < 1 for each in ratios)} are slower, "
          f"{sum(each >= 2 for each in ratios)} are at least twice as fast; {failures} rows failed")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:] or ["*"]))
