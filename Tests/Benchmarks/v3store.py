"""Usage: scripts/bench.sh store

Fills three of our members with 10 GB each (BENCH_GIGABYTES), and takes them through what operators
do. Values have 6 KB, and there is no TLS. The disk needs room for five times that amount.

First, the script measures the two background checks: the scrub, which verifies a member's own
files, and the comparison between members. The members run with neither check, and then with each
check alone. That gives the duration of each check, and the additional CPU time of the thread pools
for a gigabyte. These figures are sums over the members. The scrub reads about 10 MB/s and begins
with the WAL, so it does not complete a pass over a large store.

From then on, both checks run almost without pauses. The script measures restarts, a replacement, a
repair, a backup and a compaction, while one client puts through the leader. The latencies are those
of successful puts, and the memory is that of the largest member. Below each step stand the warnings
and errors that the members have logged.

A step fails if the writer gets an error, or if there is an election or an alarm. It also fails if
it takes longer than one minute plus one minute for each gigabyte. The run continues after a failed
step."""

import collections
import concurrent.futures
import contextlib
import json
import os
import pathlib
import re
import shutil
import signal
import sys
import time
import types

import v3load
from v3load import SECONDS, call, harness
import corruption

GIGABYTES = float(os.environ.get("BENCH_GIGABYTES", "10"))
VALUE_BYTES, WRITES_PER_SECOND = 6000, 50
KEYS = int(GIGABYTES * 1e9 / VALUE_BYTES)
QUOTA = ["--quota-backend-bytes", str(int((2 * GIGABYTES + 1) * 1e9))]
STEP_SECONDS_MAX = int(60 + 60 * GIGABYTES)
AGREES = "the keys agree with those of the majority"
COUNTERS = {"scrubbed": "etcd_swift_scrub_bytes_total", "passes": "etcd_swift_scrub_passes_total",
            "hashes": "etcd_mvcc_hash_rev_duration_seconds_count",
            "hash_seconds": "etcd_mvcc_hash_rev_duration_seconds_sum"}


def pool_seconds(member):
    """Returns the CPU time of the thread pools, which scrub and hash. That of the whole process varies
    by more than the scrub costs."""
    return sum(int((task / "schedstat").read_text().split()[0]) / 1e9
               for task in pathlib.Path(f"/proc/{member.pid}/task").iterdir()
               if (task / "comm").read_text().startswith(("scans", "syncs", "TP-")))


def counters(member):
    """Returns the COUNTERS and the CPU time of the pools; nothing if the member does not respond."""
    with contextlib.suppress(OSError, TypeError):
        text = member.request("GET", "/metrics").body.decode()
        return {"cpu": pool_seconds(member), **{
            name: float(re.search(rf"^{metric} (\S+)", text, re.MULTILINE)[1])
            for name, metric in COUNTERS.items()}}
    return {}


def warnings(log):
    """Counts the lines above the level info by their message. Lines of a crash count as they are."""
    counts = collections.Counter()
    for line in log.splitlines():
        try:
            entry = json.loads(line)
            if entry["level"] not in ("debug", "info"):
                counts[f"{entry['level']}: {entry['msg']}"] += 1
        except (ValueError, TypeError):
            # The harness marks each start with such a line.
            if not line.startswith("--- "):
                counts[line[:200]] += 1
    return counts


def wait(check, what):
    """Waits until `check` holds. The limit of the step ends the wait."""
    harness.eventually(check, v3load.LONG_SECONDS, what, 0.2)


def time_out(*_):
    raise AssertionError(f"not finished within {STEP_SECONDS_MAX} s")


class Steps:
    def __init__(self, cluster):
        self.cluster, self.members, self.failed = cluster, cluster.members, []

    def term(self):
        return max(call(member, "Status").raftTerm for member in self.cluster.alive())

    @contextlib.contextmanager
    def attempt(self, name):
        """Limits the time of a `with` block, and prints its failure instead of raising it."""
        signal.alarm(STEP_SECONDS_MAX)
        try:
            yield
        except Exception as error:
            self.failed.append(name)
            print(f"{name} FAILED: {type(error).__name__}: {error}", flush=True)
        finally:
            signal.alarm(0)

    def run(self, name, action, restarts=False):
        """Runs `action(leader, follower)` while a client writes through the leader, and prints what
        has happened. `restarts` says that the follower's counters begin again. Returns the rise of
        the counters of all members, and the seconds."""
        rise, offsets = collections.Counter(), [len(member.log()) for member in self.members]
        with self.attempt(f"the measurement of {name}"):
            leader, follower = self.cluster.revived().leader(), self.cluster.followers()[0]
            term = self.term()
            puts = [{"key": f"writer/{n}", "value": "w" * 256} for n in range(10)]
            with contextlib.ExitStack() as stack:
                peaks = [stack.enter_context(v3load.peak_memory(member)) for member in self.members]
                writer = stack.enter_context(v3load.Generator(
                    "calls", [leader], None, "Put", puts, rate=WRITES_PER_SECOND))
                for member in self.members:
                    rise.subtract({} if restarts and member is follower else counters(member))
                begin = time.monotonic()
                with self.attempt(name):
                    action(leader, follower)
                rise["seconds"] = time.monotonic() - begin
                signal.alarm(STEP_SECONDS_MAX)
                for member in self.members:
                    rise.update(counters(member))
            alarms, elections = call(leader, "Alarm", action="GET").alarms, self.term() - term
            agreed = sum(member.log()[offset:].count(AGREES) for member, offset in zip(self.members, offsets))
            print(f"{name:<24} {rise['seconds']:7.1f} │ {writer.p99:7.1f} {writer.worst:7.1f} "
                  f"{writer.errors:6.0f} │ {elections:9} {len(alarms):6} "
                  f"{max(peak.mebibytes for peak in peaks):5.0f} │ {rise['scrubbed'] / 1e6:6.0f} "
                  f"{rise['passes']:6.0f} │ {agreed:6} {rise['hashes']:6.0f} "
                  f"{abs(rise['hash_seconds']) / max(rise['hashes'], 1):6.1f} │ {leader.name}"
                  + (f", {follower.name} disturbed" if restarts else ""), flush=True)
            assert not (writer.errors or elections or alarms), "the step has disturbed the cluster"
        for member, offset in zip(self.members, offsets):
            for message, count in warnings(member.log()[offset:]).most_common(20):
                print(f"    {member.name} {count:4} × {message}", flush=True)
        return types.SimpleNamespace(**{each: rise[each] for each in ("seconds", "cpu", *COUNTERS)})

    def configure(self, scrub, compare):
        """Restarts all members with these intervals."""
        with self.attempt("a restart of all members"):
            for member in self.members:
                member.flags = [*QUOTA, f"--scrub-interval={scrub}", f"--compare-interval={compare}"]
            for member in self.cluster.alive():
                member.terminate()
            self.cluster.start()

    def await_preload(self):
        """Waits until the members have read their databases into the page cache, as after each start."""
        def is_idle():
            before = sum(map(pool_seconds, self.members))
            time.sleep(2)
            return sum(map(pool_seconds, self.members)) - before < 0.1
        with self.attempt("the preload"):
            wait(is_idle, "idle pools")

    def print_sizes(self):
        files = [sum(path.stat().st_size for member in self.members for path in corruption.paths(member, part))
                 for part in ("database", "wal")]
        print(f"    each member has a database of {files[0] / 3e9:.2f} GB and a WAL of {files[1] / 3e9:.2f} GB; "
              f"{shutil.disk_usage(v3load.DISK).free / 1e9:.0f} GB are free", flush=True)

    def compare_once(self, *_):
        before = {member: member.log().count(AGREES) for member in self.members}
        wait(lambda: all(member.log().count(AGREES) > count for member, count in before.items()),
             "a comparison")

    def check_hashes(self, leader, _):
        revision = call(leader, "Status").header.revision

        def hash_of(member):
            # A linearizable read waits until the member has the revision.
            call(member, "Range", key="key/")
            return call(member, "HashKV", timeout=STEP_SECONDS_MAX, revision=revision).hash
        with concurrent.futures.ThreadPoolExecutor() as pool:
            hashes = list(pool.map(hash_of, self.members))
        assert len(set(hashes)) == 1, hashes

    def replace(self, leader, follower):
        removed = self.cluster.remove(follower, leader)
        assert removed.status < 300, removed
        follower.kill()
        shutil.rmtree(follower.data_dir)
        added = harness.settled(lambda: leader.add_member(follower.peer))
        assert added.status < 300, added
        follower.state = "existing"
        v3load.start(follower)


def quiet(seconds):
    return lambda *_: time.sleep(seconds)


def fill(keys):
    return lambda leader, _: v3load.fill(leader, keys, VALUE_BYTES)


def stop_and_start(_, follower):
    assert follower.terminate() == 0, follower.log_tail()
    v3load.start(follower)


def kill_and_start(_, follower):
    follower.kill()
    v3load.start(follower)


def corrupt_database(_, follower):
    """Changes a byte of a value in five places of the file, because any one page may be free."""
    repairs = follower.log().count(corruption.REPAIRED)
    [path] = corruption.paths(follower, "database")
    with open(path, "r+b") as file:
        changed = 0
        for tenth in range(1, 6):
            offset = path.stat().st_size * tenth // 10
            found = os.pread(file.fileno(), 1 << 20, offset).find(b"v" * VALUE_BYTES)
            if found >= 0:
                changed += os.pwrite(file.fileno(), b"w", offset + found)
        assert changed, "no value was found in the file"
        os.fsync(file.fileno())

    def is_repaired():
        assert follower.alive(), follower.log_tail()
        return follower.log().count(corruption.REPAIRED) > repairs and v3load.serves(follower)
    wait(is_repaired, "the repair")


def back_up(_, follower):
    with v3load.workspace() as place:
        v3load.save(follower, f"{place}/db")


def compact(leader, _):
    call(leader, "Compact", revision=call(leader, "Status").header.revision, physical=True)


def measure_costs(steps):
    """Prints what the scrub and a comparison each add to the CPU time of a cluster without them."""
    steps.configure(scrub="0", compare="0")
    steps.await_preload()
    neither = steps.run("quiet, with neither", quiet(5 * SECONDS))
    steps.configure(scrub="1ms", compare="0")
    steps.await_preload()
    scrub = steps.run("quiet, only the scrub", quiet(15 * SECONDS))
    # The first comparison begins five seconds after startup.
    steps.configure(scrub="0", compare="1h")
    compared = steps.run("only a comparison", steps.compare_once)
    for name, rise, gigabytes, seconds in [
            ("scrub", scrub, scrub.scrubbed / 1e9, 3 * scrub.seconds),
            ("comparison", compared, compared.hashes * GIGABYTES, compared.hash_seconds)]:
        if gigabytes and neither.seconds:
            cpu = rise.cpu - neither.cpu / neither.seconds * rise.seconds
            print(f"    {name}, for a GB on one member: {seconds / gigabytes:.1f} s, "
                  f"and {cpu / gigabytes:.2f} s of CPU time", flush=True)


def main():
    signal.signal(signal.SIGALRM, time_out)
    print(f"{KEYS:,} keys with values of {VALUE_BYTES} bytes; a client puts {WRITES_PER_SECOND} a second\n"
          f"{'':32} │ {'writer, ms':^22} │ {'':22} │ {'scrub':^13} │ {'comparison':^20} │\n"
          f"{'':24} seconds │     p99   worst errors │ elections alarms   MiB │     MB passes │ "
          "agreed hashes s each │ leader", flush=True)
    with v3load.cluster(harness.OURS, QUOTA) as cluster:
        steps = Steps(cluster)
        steps.run("fill", fill(KEYS))
        steps.print_sizes()
        measure_costs(steps)
        steps.configure(scrub="1ms", compare="1s")
        steps.run("quiet, with both", quiet(5 * SECONDS))
        steps.run("stop and start", stop_and_start, restarts=True)
        steps.run("kill -9 and start", kill_and_start, restarts=True)
        steps.run("replace a member", steps.replace, restarts=True)
        steps.run("corruption and repair", corrupt_database, restarts=True)
        for member in cluster.members:
            shutil.rmtree(f"{member.data_dir}/member/damaged", ignore_errors=True)
        steps.run("backup", back_up)
        steps.run("overwrite a tenth", fill(KEYS // 10))
        steps.run("physical compaction", compact)
        steps.run("HashKV agrees", steps.check_hashes)
        steps.print_sizes()
    return f"failed: {', '.join(steps.failed)}" if steps.failed else 0


if __name__ == "__main__":
    sys.exit(main())
