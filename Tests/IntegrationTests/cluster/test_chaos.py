"""Kills members with SIGKILL under load. No acknowledged write may be lost, no quorum read may be stale, and the
surviving members must accept writes again. ETCD_SWIFT_CHAOS_ROUNDS sets the number of rounds. The default is 4 here,
and 50 for chaos.py as a script."""

import chaos
import harness
from recovery import assert_recovered


def test_kills_under_load():
    with harness.Cluster(3) as cluster:
        run = chaos.Chaos(cluster, harness.SEED, request_seconds=3)
        run.run(chaos.rounds_of(4))
        assert not run.ledger.violations, "\n".join(run.ledger.violations)
        assert_recovered(cluster.members, {})
