"""Members are killed with SIGKILL under load: no acknowledged write is lost, no quorum read is
stale, and the others write again. Rounds: ETCD_SWIFT_CHAOS_ROUNDS (4; 50 by hand)."""

import chaos
import harness
from recovery import assert_recovered


def test_kills_under_load():
    with harness.Cluster(3) as cluster:
        run = chaos.Chaos(cluster, harness.SEED, request_seconds=3)
        run.run(chaos.rounds_of(4))
        assert not run.ledger.violations, "\n".join(run.ledger.violations)
        assert_recovered(cluster.members, {})
