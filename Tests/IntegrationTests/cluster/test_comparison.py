"""Members report a data inconsistency, and never report a healthy member as corrupted.

ETCD_SWIFT_FALSE_ALARM_SECONDS sets the minimum duration of each test for false alarms."""

import concurrent.futures
import contextlib
import os
import random
import threading
import time

import pytest

import harness
import rawhttp
import releases
from corruption import restore, wait_for_log
from recovery import assert_recovered
from v3_client import Client

CHANCE = random.Random(harness.SEED)
pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd does otherwise")

SECONDS = float(os.environ.get("ETCD_SWIFT_FALSE_ALARM_SECONDS", "0"))
OURS = releases.OURS[0]
AGREES = "the keys agree with those of the majority"
OLD_CLUSTER = "data conflicts with that of its peers"
ALARM_WORDS = ("inconsistency", "damage", "corrupted", "found corruption", "repair")
OFTEN = ["--compare-interval=200ms"]


def call(member, method, **fields):
    """Retries the call until it succeeds, because the leader may change at any time."""
    with Client(member.client) as client:
        return harness.eventually(
            lambda: (answer := client.call(method, **fields)).ok and answer, 60, method)


def test_restored_member_waits_until_its_old_cluster_is_restored(closing, tmp_path):
    cluster = closing(harness.Cluster(3)).start()
    first, *others = cluster.members
    call(first, "Put", key="account", value="1000")
    releases.save(first, tmp_path / "backup")
    call(first, "Put", key="account", value="2000")
    # Only a new leader would send its Raft log from the beginning.
    for member in others:
        member.terminate()
    restore(first, tmp_path / "backup")
    wait_for_log(first.start(), "waiting for a quorum of the members")
    first.pause()
    for member in others:
        member.start()
    assert_recovered(others, {"account": "2000"}, down=[first])
    first.resume()
    wait_for_log(first, OLD_CLUSTER)
    assert first.log().count("ready to serve client requests") == 1

    for member in others:
        member.kill()
    agreed = first.current_log().count(AGREES)
    # The last member joins a cluster that already serves clients.
    for member in others:
        restore(member, tmp_path / "backup")
        member.start().wait_ready()
    assert_recovered(cluster.members, {"account": "1000"})
    wait_for_log(first, AGREES, agreed + 1)


@pytest.mark.long
def test_v2_value_that_a_snapshot_changes_is_no_difference(closing):
    """A snapshot replaces bytes that are not UTF-8, so only a restarted member has lost them."""
    cluster = closing(harness.Cluster(3, flags=["--snapshot-count=5", *OFTEN])).start()
    member = cluster.members[0]
    form = [("Content-Type", "application/x-www-form-urlencoded")]
    assert rawhttp.request(member.address, "PUT", "/v2/keys/k", form, b"value=%ff%fe").status == 201
    for number in range(12):
        call(member, "Put", key=f"k{number}")
    member.terminate()
    member.start()
    assert_recovered(cluster.members, {f"k{number}": "" for number in range(12)})
    wait_for_log(member, AGREES, member.current_log().count(AGREES) + 2)
    assert not [each.name for each in cluster.members if "inconsistency" in each.log()]


@contextlib.contextmanager
def churn(member):
    """Writes, empties the store and compacts, with pauses so that comparisons meet each state."""
    stopping = threading.Event()

    def run():
        with Client(member.client) as client:
            while not stopping.is_set():
                for _ in range(CHANCE.randrange(1, 30)):
                    last = client.call("Put", key=f"k{CHANCE.randrange(20)}", timeout=2,
                                       value=random.randbytes(CHANCE.choice([10, 20_000])))
                if CHANCE.random() < 0.6:
                    end = CHANCE.choice(["k15", "l"])
                    last = client.call("DeleteRange", key="k", range_end=end, timeout=2)
                if last.ok and CHANCE.random() < 0.6:
                    revision = max(1, last.header.revision - CHANCE.choice([0, 0, 1, 5]))
                    client.call("Compact", revision=revision, timeout=2)
                stopping.wait(CHANCE.random())

    with concurrent.futures.ThreadPoolExecutor() as pool:
        task = pool.submit(run)
        try:
            yield
        finally:
            stopping.set()
        task.result()


@pytest.mark.parametrize("etcd", releases.GO, ids=str)
@pytest.mark.long
def test_no_false_alarm(closing, etcd):
    if not etcd.available:
        pytest.skip(f"needs etcd {etcd}")
    cluster = closing(etcd.cluster(3))
    cluster.flags.append("--snapshot-count=50")
    cluster.start()
    steady, second, third = cluster.members

    def run_as(release, member):
        if member.alive():
            member.terminate()
        release.run_by(member).has_v2 = False
        member.flags = cluster.flags + (OFTEN if release.is_ours else [])
        # Each program has its own log, because etcd reports the repair of a torn write.
        member.log_path = os.path.join(member.directory, f"log of {release}")
        member.start().wait_ready()
        if release.is_ours:
            logs.add(member.log_path)
            compared(member)

    def compared(member):
        wait_for_log(member, AGREES, member.current_log().count(AGREES) + 2)

    def shrink(member):
        for number in range(24):
            call(member, "Put", key=f"large{number}", value=bytes(1 << 20))
        call(member, "DeleteRange", key="large", range_end="largf")
        # The file shrinks during the following steps.
        harness.eventually(lambda: call(member, "Status").dbSizeInUse < 4 << 20, 120, "free pages")
        compared(member)

    logs = set()
    # In the comparison of keys, the two etcd members are the majority.
    run_as(OURS, steady)
    identity = steady.id()
    end = time.monotonic() + SECONDS
    with churn(steady):
        while True:
            shrink(steady)
            run_as(OURS, second)
            second.kill()
            run_as(OURS, second)
            run_as(etcd, second)
            compared(steady)
            run_as(OURS, second)
            run_as(OURS, third)
            assert cluster.remove(third, steady).status == 200
            third.kill()
            third = cluster.add(f"infra{len(cluster.members)}", through=steady, start=False)
            run_as(OURS, third)
            for member in (second, third):
                run_as(etcd, member)
            call(steady, "Defragment")
            compared(steady)
            if time.monotonic() > end:
                break
    assert_recovered(cluster.alive(), {})
    assert not call(steady, "Alarm").alarms
    assert steady.id() == identity
    for path in logs:
        with open(path) as log:
            assert not [line for line in log if any(word in line for word in ALARM_WORDS)]
