"""Clients use keys, transactions, watches, leases and locks (workload.py) while members and links
fail (nemesis.py), and all that they see must fit one history (history.py).

A round has every fault once, takes about a minute, and is checked at its end. Further rounds begin
for ETCD_SWIFT_CONSISTENCY_SECONDS, or until each of the EFFECTS has occurred. ETCD_SWIFT_SEED selects the
faults; `pytest -s` shows them.

etcd 3.5.1 fails some rounds: it renews leases that have already ended, and a watch that starts at the
compacted revision misses its deletions."""

import collections
import os
import random
import time

import pytest

import harness
from fault_tools import cluster_of, needs_firewall
from history import History
from nemesis import Nemesis, prepare
from workload import Workload

# A member that was away for a second needs a snapshot. etcd 3.5 always keeps 5000 entries.
FLAGS = ["--snapshot-count=50"]
EFFECTS = ["request without a response", "expired lease"]
# The effects depend on the timing, so one round may lack one.
MOST_ROUNDS = 3
if not harness.TESTING_REFERENCE:
    FLAGS.append("--snapshot-catchup-entries=20")
    EFFECTS.append("received snapshot")


@needs_firewall
@pytest.mark.many_threads
def test_one_history_under_faults(closing):
    end = time.monotonic() + float(os.environ.get("ETCD_SWIFT_CONSISTENCY_SECONDS", 0))
    seeds = random.Random(harness.SEED)
    cluster = closing(cluster_of(3, FLAGS))
    for member in cluster.members:
        prepare(member).start()
    history, counts = History(), collections.Counter()
    while time.monotonic() < end or (counts["round"] < MOST_ROUNDS and not all(counts[kind] for kind in EFFECTS)):
        with Workload(cluster, history, seeds.random()) as workload:
            nemesis = Nemesis(cluster, workload, seeds.random())
            nemesis.run()
            workload.finish()
        following = history.check()
        counts += workload.counts + nemesis.counts + history.counts + collections.Counter(round=1)
        print(", ".join(f"{kind}: {count}" for kind, count in sorted(counts.items())), flush=True)
        history = following
    assert all(counts[kind] for kind in EFFECTS), counts
