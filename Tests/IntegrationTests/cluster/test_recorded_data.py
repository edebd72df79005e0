"""Data directories and snapshots that releases of etcd have written (testdata/releases/record.py),
opened and restored by our program."""

import contextlib
import re

import pytest

import harness
import peer_streams
import rawhttp
import recorded_data
import recordings
import releases
from recorded_data import ROOT, state, state_of
from recovery import assert_recovered
from v3_client import Client, done

RECORDED = pytest.mark.parametrize("release", recordings.releases())
[NEWEST, *_] = releases.OURS

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="3.4 cannot open these")


def opened(release, name, member):
    """Unpacks a recorded data directory for the member, and returns the expected state."""
    return recorded_data.unpack(recordings.FOLDER / release / f"{name}.zip", member.data_dir)


def healthy(member):
    """Waits for a member whose data has a NOSPACE alarm."""
    harness.eventually(lambda: member.request("GET", "/health?exclude=NOSPACE").status == 200, 40,
                       "a healthy member")


def reaches(member, version):
    """Waits until cluster and storage have this version."""
    expected = {"etcdcluster": f"{version}.0", "storage": f"{version}.0"}
    harness.eventually(lambda: recorded_data.versions(member) == expected, 30,
                       f"versions {version}")


def assert_recorded_member_recovered(member, expected, writes):
    """The member keeps the recorded peer URL. The recording has only digests of its keys, which `state` compares."""
    [(_, _, member.peer, _)] = expected["state"]["members"]
    assert_recovered([member], writes)


@RECORDED
def test_directory(release, closing):
    """A member with users, roles, leases, an alarm and auth enabled."""
    member = closing(harness.Member("one"))
    expected = opened(release, "member", member)
    healthy(member.start())
    with Client(member.client) as client:
        assert client.call("Range", key="k/1").message == "etcdserver: user name is empty"
        token = done(client.call("Authenticate", **ROOT)).token
        done(client.call("AuthDisable", metadata=(("token", token),)))
        assert state(client) == expected["state"]
        assert client.call("Put", key="full").code == "RESOURCE_EXHAUSTED"
        done(client.call("Alarm", action="DEACTIVATE", alarm="NOSPACE", memberID=77))
        client.put("after", "1")
    reaches(member, release[:3])
    member.terminate()
    releases.RAISED.run_by(member).start()
    reaches(member, "3.7")
    assert_recorded_member_recovered(member, expected, {"after": "1"})


@RECORDED
@pytest.mark.smoke
def test_snapshot(release, closing, tmp_path):
    """A file of `etcdctl snapshot save`."""
    expected = recorded_data.unpack(recordings.FOLDER / release / "snapshot.zip", tmp_path)["state"]
    member = closing(harness.Member("restored"))
    code, messages = NEWEST.restore(tmp_path / "image.db", member)
    assert code == 0, messages
    healthy(member.start())
    found = state_of(member)
    assert [name for _, name, *_ in found.pop("members")] == ["restored"]
    del expected["members"]
    assert found == expected
    with Client(member.client) as client:
        done(client.call("Alarm", action="DEACTIVATE", alarm="NOSPACE", memberID=77))
    assert_recovered([member], {})


@RECORDED
def test_downgrade_in_progress(release, closing):
    """A cluster that is being downgraded stays at its target under the newest release. By default a
    member runs as the target, which ends the downgrade."""
    member = closing(harness.Member("lowered"))
    expected = opened(release, "lowered", member)
    target = expected["version"]
    releases.RAISED.run_by(member).start().wait_ready()
    assert recorded_data.versions(member) == expected["versions"]
    with Client(member.client) as client:
        assert client.status().downgradeInfo.targetVersion == f"{target}.0"
        assert state(client) == expected["state"]
    member.terminate()
    NEWEST.run_by(member).start().wait_ready()
    harness.eventually(lambda: "the cluster has been downgraded" in member.log(), 30, "the end")
    assert state_of(member) == expected["state"]
    assert_recorded_member_recovered(member, expected, {})


@RECORDED
def test_cluster(release, tmp_path):
    """Two voters and a learner, all replaced by ours at once; the learner becomes a voter."""
    expected = recorded_data.unpack(recordings.FOLDER / release / "cluster.zip", tmp_path)
    with harness.locked("recorded-cluster"), harness.Cluster(0) as cluster:
        cluster.members = [
            harness.Member(f"m{number}", client=f"http://127.36.0.{number}:2379",
                           peer=f"http://127.36.0.{number}:2380",
                           directory=str(tmp_path / f"m{number}"))
            for number in (1, 2, 4)]
        first, second, learner = cluster.members
        for member in cluster.members:
            member.start()
        for member in (first, second):
            member.wait_ready()
            assert state_of(member) == expected["state"]
        with Client(first.client) as client:
            number = int(learner.id(), 16)
            harness.eventually(lambda: client.call("MemberPromote", ID=number).ok, 30,
                               "the learner's promotion")
        assert_recovered(cluster.members, {})
        releases.agree(cluster.members)


def test_restored(closing):
    """Only the database has the cluster version, without which a member does not publish itself."""
    member = closing(harness.Member("m1"))
    expected = opened("3.7.5", "restored", member)["version"]
    peer_port = harness.address_of(member.start().peer)
    harness.eventually(lambda: rawhttp.request(peer_port, "GET", "/version").json()["etcdcluster"] == expected,
                       30, "the cluster version")


METRICS = "http://127.36.1.3:2381"


def applied():
    """Returns the number of applied entries from the metrics port. Without a leader, the client port does
    not respond."""
    text = rawhttp.request(harness.address_of(METRICS), "GET", "/metrics").body.decode()
    # Until its files are open, a member has only the metrics of its startup.
    found = re.search(r"^etcd_server_proposals_applied_total (\S+)$", text, re.M)
    return int(found[1]) if found else 0


@RECORDED
@pytest.mark.parametrize("kind", ["log", "snapshot"])
def test_join(release, kind):
    """A member gets what a leader of that release sent to a joining one, and has the same state."""
    recorded = recordings.load(recordings.FOLDER / release / "streams.xz")[kind]
    member = harness.Member("joining", peer=peer_streams.JOINING,
                            flags=["--listen-metrics-urls", METRICS])
    member.initial_cluster = f"leader={peer_streams.LEADER},joining={peer_streams.JOINING}"
    member.state = "existing"
    with (harness.locked("recorded-streams"), contextlib.closing(member),
          contextlib.closing(peer_streams.Leader(recorded))):
        member.start()
        harness.eventually(lambda: applied() >= recorded["index"], 60, "all entries")
        member.terminate()
        member.start(extra=["--force-new-cluster"]).wait_ready()
        found = state_of(member)
        assert_recovered([member], {})
    assert [name for _, name, *_ in found.pop("members")] == ["joining"]
    del recorded["state"]["members"]
    assert found == recorded["state"]
