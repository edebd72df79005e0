"""Usage: scripts/bench.sh life [3.4|3.7]...

Leads five full members with little memory through the life of a cluster, at the given cluster
versions, in about 4 minutes. It needs root, Debian's etcd 3.4, and ETCD_REFERENCE_3_7. Each member
runs in a control group with 128 MiB (BENCH_MEMORY_MIB). Backups, the archive, the scrub, the
comparison and a client that writes v2 keys run all the time.

Steps:
  fill               v2 and v3 keys take 90 % of the share of stored data
  snapshot           each member saves a snapshot
  kill               all members are killed and restarted
  scrub, comparison  all members verify their files and their keys
  repair             a follower repairs its destroyed database
  replace            a follower is replaced
  two_return         two followers return at once, and both need a snapshot
  visit              a follower runs etcd, without a limit, until that has saved a snapshot
  restore            a tool with the same limit restores all members from a backup and the archive

The script prints the highest peak of anonymous memory in each step. A version fails and ends if the
kernel kills a process, a step fails, or a member lacks an acknowledged key of either API."""

import contextlib
import random
import re
import shutil
import signal
import sys
import time
import types

import v3load
import releases
import v2_stores
from cgroup import LIMITS_MIB, MEMORY_MIB
from corruption import REPAIRED, destroy_database
from overload_scene import Servers
from overload_stored import WAIT_SECONDS, Result, StoredScene, run
from v3load import harness

# The release of etcd that visits a cluster of each version.
VISITORS = {"3.4": releases.GO[0], "3.7": releases.GO[-1]}
FLAGS = ["--snapshot-count=1000", "--snapshot-catchup-entries=500", "--scrub-interval=1s", "--compare-interval=10s",
         "--backup-interval=20s", "--backup-retention=2", "--backup-archive-interval=1s"]
# How much of the share of stored data is used after the fill with v2 keys, and after that with v3 keys.
V2_PART, FULL_PART = 0.75, 0.9
STEP_SECONDS = 240
AGREES = "the keys agree with those of the majority"
LINE = "{:<8} {:<11} {:>7} {:>5} {:>6}  {}"


def metric(member, name):
    """Returns the sum of all series of a metric."""
    page = member.request("GET", "/metrics").body.decode()
    return sum(map(float, re.findall(rf"(?m)^etcd_swift_{name}\b\S* (\S+)", page)))


class Life(StoredScene):
    """Five new members with backups and an archive, and a client that writes v2 keys through all of them."""

    def __init__(self, stack, version):
        Servers.__init__(self, stack)
        self.version, self.url = version, f"file://{self.place}/backups"
        self.row, self.v2, self.v3 = types.SimpleNamespace(noun="keys"), {}, {}
        flags = [*FLAGS, f"--emulated-version={version}", f"--backup-url={self.url}"]
        self._bootstrap([harness.Member(f"infra{n}", directory=f"{self.place}/{n}", flags=flags) for n in range(5)])
        releases.reaches(self.members, version)
        # Without a limit, the cluster gets about as much data as with 128 MiB.
        shares = [metric(member, "stored_memory_limit_bytes") for member in self.members]
        self.share = min(shares) if MEMORY_MIB else 56 << 20
        self.writer = stack.enter_context(contextlib.closing(v2_stores.Writer(self.members)))

    @property
    def items(self):
        return len(self.v2) + len(self.v3) + len(self.writer.acknowledged)

    def wait(self, check, what):
        self.retry(lambda: (check(), f"still waiting for {what}"), STEP_SECONDS)

    def logged(self, text):
        return [member.current_log().count(text) for member in self.members]

    def have_logged(self, text, before):
        return all(new > old for new, old in zip(self.logged(text), before))

    def verify(self):
        """Compares all keys of both APIs on all members with the acknowledged writes."""
        for member in self.members:
            self.retry(lambda: (v3load.serves(member), f"{member.name} does not serve reads"), WAIT_SECONDS)
        self.leader = self.cluster.leader()
        v2_stores.assert_keys(self.members, self.v2 | self.writer.acknowledged.copy())
        for member in self.members:
            found = self.call("Range", {"key": "k/", "range_end": "k0"}, member=member).kvs
            assert {kv.key: kv.value for kv in found} == self.v3, f"LOST: {member.name} has other v3 keys"
        return "nothing is lost"

    def used(self):
        """Returns the part of its share that the stored data takes on the member with the least memory."""
        return metric(self.leader, "stored_memory_bytes") / self.share

    def fill(self):
        while self.used() < V2_PART:
            self.v2 |= v2_stores.put_all(self.leader, {
                f"/load/{number % 10}/{number}": v2_stores.random_value(random.choice([100, 1000, 30_000]))
                for number in range(len(self.v2), len(self.v2) + 96)}, connections=32)
        while self.used() < FULL_PART:
            # Only the keys take memory.
            keys = {f"k/{number}/".ljust(1000, "k").encode(): random.randbytes(1000)
                    for number in range(len(self.v3), len(self.v3) + 128)}
            self.call("Txn", {"success": [{"request_put": {"key": key, "value": keys[key]}} for key in keys]})
            self.v3 |= keys
        return (f"{len(self.v2)} v2 keys with {sum(map(len, self.v2.values())) / 1e6:.0f} MB and {len(self.v3)} "
                f"v3 keys take {self.used():.0%} of the share")

    def overwrite(self, count):
        """Gives some v2 keys new values of the same length."""
        self.v2 |= v2_stores.put_all(self.cluster.leader(), {
            key: v2_stores.random_value(len(self.v2[key]) - len(v2_stores.MARK))
            for key in random.sample(sorted(self.v2), min(count, len(self.v2)))}, connections=32)

    def snapshot(self):
        """Writes until each member has begun a snapshot of the full store."""
        before = self.logged("triggering snapshot")
        while not self.have_logged("triggering snapshot", before):
            assert not self.ended()
            self.overwrite(200)
            v2_stores.lengthen_raft_log(self.cluster.leader(), megabytes=16)
        self.wait(lambda: self.have_logged("saved snapshot to disk", before), "snapshots")
        return ""

    def scrub(self):
        """Each member completes the pass that follows its start."""
        self.wait(lambda: all(metric(member, "scrub_passes_total") for member in self.members), "the scrub")
        return ""

    def comparison(self):
        before = self.logged(AGREES)
        self.wait(lambda: self.have_logged(AGREES, before), "a comparison")
        return ""

    def kill(self):
        for member in self.members:
            member.kill()
        return self.start()

    def repair(self):
        member = self.cluster.followers()[0]
        member.kill()
        destroy_database(member)
        member.start()
        self.wait(lambda: REPAIRED in member.current_log(), "the repair")
        return f"{member.name} is repaired, and {self.verify()}"

    def two_return(self):
        """A follower that seems to restore, or that was reading the leader's WAL, gets entries instead of a snapshot.
        Then two others try."""
        for _ in range(5):
            late = random.sample(self.cluster.followers(), 2)
            for member in late:
                member.terminate()
            self.overwrite(1500)
            for member in late:
                member.start()
            remark = self.verify()
            if all("applied snapshot" in member.current_log() for member in late):
                return remark
        raise AssertionError("no two members have received snapshots at once")

    def visit(self):
        member = self.cluster.followers()[0]
        v2_stores.visit([member], VISITORS[self.version])
        member.start()
        self.overwrite(10)
        return f"{member.name} has run etcd {VISITORS[self.version]}, and {self.verify()}"

    def restore(self):
        """Restores all members from the newest backup and the archive."""
        self.writer.progress()
        self.writer.close()
        self.overwrite(10)
        index = self.call("Status", {}, member=self.cluster.leader()).raftAppliedIndex
        # The archive has that entry once it has a later write.
        self.call("Put", {"key": "later"})
        self.wait(lambda: not any(metric(member, "backup_archive_lag_seconds") for member in self.members),
                  "the archive")
        for member in self.members:
            member.kill()
        self.servers.clear()
        for member in self.members:
            shutil.rmtree(member.data_dir)
            v2_stores.restore(member, self.url, f"--index={index}")
        self.servers += self.members
        self.start()
        self.overwrite(10)
        return self.verify()


STEPS = [Life.fill, Life.snapshot, Life.kill, Life.scrub, Life.comparison, Life.repair, Life.replace, Life.two_return,
         Life.visit, Life.restore]


def measure(version):
    """Prints each step when it ends, and returns the problems. The life ends with the first step that has one."""
    result = Result()
    with contextlib.ExitStack() as stack:
        life = Life(stack, version)
        for step in STEPS:
            with contextlib.ExitStack() as samplers:
                peaks = [samplers.enter_context(v3load.peak_memory(member)) for member in life.members]
                begin = time.monotonic()
                remark = run(step, life, result)
            print(LINE.format(version, step.__name__, f"{time.monotonic() - begin:.1f}",
                              round(max(peak.mebibytes for peak in peaks)),
                              sum(group.kills() for group in life.groups), remark))
            if result.problems:
                break
    return result.problems


def main(versions):
    for version in versions:
        if version not in VISITORS:
            return f"there is no row '{version}'; the rows are: {' '.join(VISITORS)}"
        if not VISITORS[version].available:
            return f"the row {version} needs etcd {version}; see scripts/README.md#the-life-of-a-cluster"
    # SIGTERM must also delete the control groups and the data.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    sys.stdout.reconfigure(line_buffering=True)
    random.seed(harness.SEED)
    print("memory limit:", f"{'/'.join(map(str, LIMITS_MIB))} MiB" if MEMORY_MIB else "none")
    print(LINE.format("version", "step", "seconds", "MiB", "killed", "result"))
    return "\n".join(f"FAILED {version}: {'; '.join(problems)}"
                     for version in versions if (problems := measure(version))) or 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:] or list(VISITORS)))
