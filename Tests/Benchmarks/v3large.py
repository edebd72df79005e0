"""Usage: scripts/bench.sh large [v3]

Takes a member with a million keys (BENCH_KEYS) through what operators do, ours beside etcd:
restarts, a backup and its restore, a new member, and a compaction. For each step, it prints the
time, the memory, and the latency of a client that writes meanwhile."""

import contextlib
import os
import tempfile
import time

import v3load
from v3load import Client, call, harness

KEYS = int(os.environ.get("BENCH_KEYS", "1000000"))
VALUE_BYTES, WRITES_PER_SECOND = 256, 1000


@contextlib.contextmanager
def step(name, member, written=None):
    """Prints a line with the peak memory of `member`. A client writes to the member `written`."""
    begin = time.monotonic()
    with v3load.peak_memory(member) as peak, \
            (v3load.writer(written, KEYS, VALUE_BYTES, WRITES_PER_SECOND) if written
             else contextlib.nullcontext()) as writer:
        yield
    print(f"  {name:<24} {time.monotonic() - begin:8.2f} {peak.mebibytes:6.0f}"
          + (f" {writer.p99:8.2f} {writer.worst:8.1f}" if writer else "")
          + (f"  {writer.errors:.0f} errors" if writer and writer.errors else ""), flush=True)


def backup_and_restore(member):
    restored = harness.Member("restored", member.binary, f"{member.directory}-restored",
                              flags=v3load.FLAGS)
    with contextlib.closing(restored), \
            tempfile.TemporaryDirectory(dir=v3load.MEMORY) as place:
        with step("backup", member, member):
            v3load.save(member, f"{place}/db")
        with step("restore", restored, member):
            v3load.restore(restored, f"{place}/db")
        with step("start after the restore", restored, member):
            v3load.start(restored)


def join(member):
    """Measures the time until a new learner has all keys, and the memory of that learner."""
    learner = harness.Member("learner", member.binary, f"{member.directory}-learner",
                             flags=v3load.FLAGS)
    learner.initial_cluster += f",{member.initial_cluster}"
    learner.state = "existing"

    def has_keys():
        with Client(learner.client) as client:
            response = client.call("Range", key="key/", serializable=True, timeout=1)
        return response.ok and response.header.revision >= revision

    revision = call(member, "Status").header.revision
    added = call(member, "MemberAdd", peerURLs=[learner.peer], isLearner=True).member
    with contextlib.closing(learner), step("an empty member joins", learner, member):
        learner.start()
        harness.eventually(has_keys, v3load.LONG_SECONDS, "the keys on the learner", 0.1)
    call(member, "MemberRemove", ID=added.ID)


def measure(binary):
    with v3load.single(binary) as member:
        with step("fill", member):
            v3load.fill(member, KEYS, VALUE_BYTES)
        with step("quiet", member, member):
            time.sleep(15)
        for name, stop in [("kill -9", member.kill), ("a stop", member.terminate)]:
            for _ in range(v3load.REPEATS):
                stop()
                with step(f"start after {name}", member):
                    v3load.start(member)
        backup_and_restore(member)
        join(member)
        v3load.fill(member, KEYS // 10, VALUE_BYTES)
        with step("compaction of a tenth", member, member):
            call(member, "Compact", revision=call(member, "Status").header.revision, physical=True)


if __name__ == "__main__":
    print(f"{KEYS:,} keys of 32 bytes with values of {VALUE_BYTES}; "
          f"a client puts {WRITES_PER_SECOND} a second")
    for program in v3load.CHOSEN:
        print(f"{program:<26} {'seconds':>8} {'MiB':>6} {'p99 ms':>8} {'worst':>8}")
        measure(v3load.PROGRAMS[program])
