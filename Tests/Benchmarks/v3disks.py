"""Two rows of the main benchmark measure what one slow or frozen disk does to three members without
TLS, beside etcd. They show the medians of five clusters, which mostly wait, and so run at once.

  slow-disk    The leader's fsyncs take 200 ms, under up to five puts a second. The row measures the
               time until another member leads, and the latencies after that.
  frozen-disk  The fsyncs of the leader or of a follower hang for 20 s. Meanwhile, eight leases with
               a TTL of 5 s are kept alive, each through one member. The row counts the lost leases."""

import concurrent.futures
import contextlib
import math
import statistics
import sys
import time

import v3load
from v3load import CHOSEN, harness
import disk_faults
from v3_client import Client

REPEATS = 5
SLOW_SYNC, SLOW_SECONDS, FROZEN_SECONDS = "200ms", 15, 20
LEASES, LEASE_TTL = 8, 5


def latency(client, method):
    """Returns the median of five calls, in milliseconds."""
    def once():
        begin = time.monotonic()
        answer = client.call(method, key="key")
        assert answer.ok, answer
        return (time.monotonic() - begin) * 1000
    return statistics.median(once() for _ in range(5))


def slow_disk(cluster):
    leader, followers = cluster.leader(), cluster.followers()
    with disk_faults.delayed_syncs(leader, SLOW_SYNC), Client(followers[0].client) as client:
        begin, seconds = time.monotonic(), math.inf
        while seconds == math.inf and time.monotonic() < begin + SLOW_SECONDS:
            client.call("Put", key="key", timeout=1)
            if any(member.is_leader() for member in followers):
                seconds = time.monotonic() - begin
            time.sleep(0.2)
        return {f"seconds until another leader (inf: none in {SLOW_SECONDS})": seconds,
                "then a put through a follower, ms": latency(client, "Put"),
                "then a read through a follower, ms": latency(client, "Range")}


def frozen_disk(role):
    def measure(cluster):
        frozen = cluster.leader() if role == "leader" else cluster.followers()[0]
        healthy = next(member for member in cluster.members if member is not frozen)
        members = [frozen, *(member for member in cluster.members if member is not frozen)]
        with Client(healthy.client) as client, disk_faults.renewed_leases(
                members, LEASES, LEASE_TTL) as leases:
            with disk_faults.delayed_syncs(frozen, "600s"):
                end = time.monotonic() + FROZEN_SECONDS
                while time.monotonic() < end:
                    client.call("Put", key="key", timeout=1)
                    time.sleep(0.2)
            # A member that comes back may revoke leases that it believes to have expired.
            time.sleep(2)
            harness.eventually(lambda: client.call("Range", key="key").ok, harness.READY_SECONDS, "a read")
            return {f"leases lost of {LEASES}, {role} frozen": len(disk_faults.lost(leases, client))}
    return measure


ROWS = {"slow-disk": [slow_disk], "frozen-disk": [frozen_disk("leader"), frozen_disk("follower")]}


def medians(binary, measure):
    """Measures REPEATS times, each time on a new cluster. Returns the median of each figure."""
    with contextlib.ExitStack() as stack:
        clusters = [stack.enter_context(v3load.cluster(binary)) for _ in range(REPEATS)]
        with concurrent.futures.ThreadPoolExecutor(REPEATS) as pool:
            runs = list(pool.map(measure, clusters))
    return {figure: statistics.median(run[figure] for run in runs) for figure in runs[0]}


def main(names):
    print(f"\n{f'medians of {REPEATS}':<64}" + "".join(f"{program:>8}" for program in CHOSEN))
    for name in names:
        for measure in ROWS[name]:
            results = [medians(v3load.PROGRAMS[program], measure) for program in CHOSEN]
            for figure in results[0]:
                print(f"{name:<13}{figure:<51}" + "".join(f"{each[figure]:8.1f}" for each in results),
                      flush=True)


if __name__ == "__main__":
    main(sys.argv[1:] or ROWS)
