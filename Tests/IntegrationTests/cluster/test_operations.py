"""Fixed sequences of the differential test (support/differential.py), which scripts/soak.sh extends by a search."""

import pytest

import differential
import differential_clients
import harness
import releases
from differential_advice import Advice
from differential_steps import Operator, parse

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="compares our program with etcd")

# Each sequence with the situation that ends it, if any. With etcd, all commands succeed and all members serve.
SEQUENCES = {
    "trial on a restored cluster": ("""
        bootstrap m0 m1 m2 tls; backup m0 tool=ours; restore m0 m1 m2 token=new; swap m2 to=ours; start m0 m1 m2;
        swap m0 to=ours kill leader=m2; swap m0 m2 to=etcd leader=m1""", None),
    # etcd 3.5.1 to 3.5.19 record no promotion in the database.
    "grown by learners": ("""
        bootstrap m0; add m1 learner; promote m1; add m2 learner; swap m0 m2 to=ours;
        promote m2; swap m1 to=ours""", None),
    "forced cluster grows": ("""
        bootstrap m0 m1 m2 ours=m0,m1 jwt snapshots; auth; stop m0 m1 m2 kill leader=m1; force m1; add m0 learner;
        promote m0 tool=ours; passwd tool=ours; swap m1 to=etcd leader=m0""", None),
    # etcd 3.4 keeps a learner that is in its last snapshot.
    "forced beside a learner": ("""
        bootstrap m0 snapshots; add m1 learner; burst; stop m0 m1; force m0; swap m0 to=ours;
        add m1 program=ours""", None),
    # A learner issues no tokens, and so gets those of the other program.
    "tokens of the other program": ("""
        bootstrap m0 ours=m0; add m1 learner; auth; swap m0 to=etcd; swap m1 to=ours""", None),
    "former leader is behind": ("""
        bootstrap m0 m1 m2 ours=m0 jwt; copy m0; auth leader=m1; rollback m0 leader=m0; start m0;
        empty m0 leader=m0; start m0 state=existing""", None),
    "members move and leave": ("""
        bootstrap m0 m1 m2 ours=m0,m1; move m0 update=before leader=m1; move m1 update=after leader=m2;
        add m3 program=ours; remove m2 leader=m2 tool=ours; transfer m3""", None),
    "full database": ("""
        bootstrap m0 m1 m2 quota; fill; swap m0 m1 to=ours; free tool=ours leader=m0; swap m0 m1 to=etcd""", None),
    "emptied before the others start": ("""
        bootstrap m0 m1 m2 ours=m0,m1; stop m0 m1 m2; empty m0; start m0; start m1 m2""", None),
    "etcd catches up instead": ("""
        bootstrap m0 m1 m2 ours=m0; copy m0 leader=m1; rollback m0 leader=m1; start m0; stop m0; swap m0 to=etcd;
        start m0 leader=m2; stop m0 m1 m2; swap m0 to=ours; start m0 m1""", None),
    "our backup is restored by etcd": ("""
        bootstrap m0 ours=m0 v2; backup m0; restore m0 token=new; swap m0 to=etcd; start m0; pause m0;
        swap m0 to=ours; swap m0 kill; swap m0 to=etcd""", None),
    "database is restored in its place": ("""
        bootstrap m0 m1 m2 ours=m0,m1 v2; stop m1 m2 kill leader=m0; restore m0 m1 m2 database=m0 tool=ours;
        start m0 m1 m2""", None),
    "one is not restored": ("""
        bootstrap m0 m1 m2 ours=m0,m1,m2; backup m0; stop m0 m1 m2; restore m1 m2; empty m0; start m0 m1 m2""",
        "other-data"),
    # The reason of the wait changes when the leader fails, so the member announces its wait twice.
    "leader fails while a member is behind": ("""
        bootstrap m0 m1 m2 ours=m0,m1,m2 supervisor; empty m2 leader=m0; start m2 state=existing; stop m0 kill""",
        "lost-quorum"),
    "leader reboots": ("""
        bootstrap m0 m1 m2 ours=m0,m1,m2; reboot m0 leader=m0""", None),
    "second restore, one at a time": ("""
        bootstrap m0 m1 m2 ours=m0,m1,m2; backup m0; restore m0 m1 m2; start m0 m1 m2;
        roll m0 m1 m2 leader=m2""", None),
    "processes overlap": ("""
        bootstrap m0 m1 m2 ours=m0; overlap m0 leader=m0; overlap m1 to=ours kill; overlap m0 to=etcd""", None),
}


@pytest.fixture(autouse=True)
def long_leases(monkeypatch):
    """Lengthens the leases, because other tests can delay the client that sends the keep-alives."""
    monkeypatch.setattr(differential_clients, "LEASE_SECONDS", 600)


@pytest.mark.long_except("grown by learners-3.5", "trial on a restored cluster-3.4", "forced cluster grows-3.5")
@pytest.mark.parametrize("etcd", releases.GO, ids=str)
@pytest.mark.parametrize("name", [
    pytest.param(name, marks=[pytest.mark.alone] * ("reboot" in steps)) for name, (steps, _) in SEQUENCES.items()])
def test_no_worse_than_etcd(tmp_path, monkeypatch, name, etcd):
    if not etcd.available:
        pytest.skip(f"needs etcd {etcd}")
    steps, situation = parse(SEQUENCES[name][0]), SEQUENCES[name][1]
    if any(step.name == "reboot" for step in steps):
        # This step takes longer than a lease lasts. It runs alone, because the member has nine seconds to start.
        monkeypatch.setattr(differential_clients, "LEASE_SECONDS", 45)
    seconds = differential.ETCD_SECONDS if situation else harness.READY_SECONDS * harness.SLOWNESS
    record = differential.run_etcd(tmp_path / "etcd", etcd, steps, seconds)
    assert all(outcome.succeeded for _, outcome in record) and record[-1][1].views, "the sequence fails with etcd"
    verdict, reason, taken = differential.run_ours(tmp_path / "ours", etcd, record, seconds)
    assert verdict in (["refused"] if situation else ["same", "better"]), f"{reason}; see {tmp_path}"
    assert taken == steps and situation in (None, reason)


def test_notices_lost_writes(tmp_path, reference):
    """Our member is reverted to an older copy, in a step in which etcd is only stopped."""
    steps = parse("bootstrap m0 ours=m0; copy m0; stop m0; start m0")
    record = differential.run_etcd(tmp_path / "etcd", releases.GO[0], steps, harness.READY_SECONDS * harness.SLOWNESS)
    record[2] = *parse("rollback m0"), record[2][1]
    verdict, reason, _ = differential.run_ours(tmp_path / "ours", releases.GO[0], record, 20)
    assert verdict == "worse" and "the writes of step 2" in reason


@pytest.mark.long
@pytest.mark.parametrize("steps, expected", [
    ("compact; backup m0; pause m0; roll m0", None),
    ("backup m0; compact; pause m0; roll m0", "m0 lacks the lease of step 2, the writes of step 2"),
], ids=["same backup", "older backup"])
def test_rolling_restore_loses_only_what_its_backup_lacks(tmp_path, reference, monkeypatch, steps, expected):
    """The restore has no effect on etcd here, as when its members take the old data from each other again."""
    with monkeypatch.context() as patch:
        patch.setattr(Operator, "roll", lambda *_: None)
        theirs = parse("bootstrap m0 ours=m0; compact; backup m0; pause m0; roll m0")
        record = differential.run_etcd(tmp_path / "etcd", releases.GO[0], theirs, 30)
    record = [(step, outcome) for step, (_, outcome) in zip(theirs[:1] + parse(steps), record)]
    result = differential.run_ours(tmp_path / "ours", releases.GO[0], record, 20)[:2]
    assert result == (("worse", expected) if expected else ("same", ""))


BEHIND = "bootstrap m0 m1 m2 ours=m0,m1,m2 tls; auth; backup m0; empty m2 leader=m0; start m2 state=existing"
QUORUM_EMPTIED = "bootstrap m0 m1 m2 ours=m0,m1,m2; empty m1 m2 leader=m1; start m1 m2 state=existing"


def run_alone(folder, steps):
    """Runs our program beside an etcd that achieves nothing, so that no comparison can find a fault."""
    nothing = differential.Outcome(True, {}, {}, set(), None, set(), set())
    return differential.run_ours(folder, releases.GO[0], [(step, nothing) for step in parse(steps)], 30)[:2]


@pytest.mark.long
@pytest.mark.parametrize("steps, command", [(BEHIND, " move-leader "), (QUORUM_EMPTIED, " recover ")],
                         ids=["behind", "quorum emptied"])
def test_follows_advice_where_etcd_fails(tmp_path, reference, steps, command):
    verdict, reason = run_alone(tmp_path / "ours", steps)
    assert verdict == "better", reason
    lines = (tmp_path / "ours/commands").read_text().splitlines()
    assert sum(command in line for line in lines if not line.startswith("#")) == 1


@pytest.mark.long
@pytest.mark.parametrize("effect, expected", [
    ("start m2", "m2 names the situation behind"),
    ("restore m0 m1 m2; start m0 m1 m2", "m0 has lost the writes of step 4"),
    ("transfer m1; add m3 learner later", "the members are"),
], ids=["useless", "loses writes", "changes members"])
def test_notices_bad_advice(tmp_path, reference, monkeypatch, effect, expected):
    def take(advice, *_):
        advice.operator.seconds = harness.READY_SECONDS
        return all(advice.operator.take(step) for step in parse(effect))
    monkeypatch.setattr(Advice, "take", take)
    verdict, reason = run_alone(tmp_path / "ours", BEHIND)
    assert verdict == "faulty" and expected in reason, reason
