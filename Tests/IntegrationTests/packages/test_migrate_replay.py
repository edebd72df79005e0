"""`migrate` keeps a startup from executing a request that etcd 3.4 has rejected (ApplyHistory.md, "Entries that a
startup applies again"). The members are real processes, and the test takes the place of systemd."""

import os
import pathlib
import re
import signal
import subprocess

import pytest

import harness
import releases
from corruption import SECONDS
from recovery import assert_recovered
from v3_client import Client, done

pytestmark = [pytest.mark.long, pytest.mark.usefixtures("reference"),
              pytest.mark.skipif(harness.TESTING_REFERENCE, reason="the script starts our program")]

ETCD, OURS = releases.GO[0], releases.OURS[0]
SCRATCH_KEY = "etcd-swift-migration-write"
LEASE = 7
# `pause NAME` waits until the test has deleted the file of that name.
PAUSE = 'pause() { touch ~/"$1.paused"; while [ -e ~/"$1.paused" ] && [ -e /proc/$PPID ]; do sleep 0.05; done; }'
PROGRAMS = {
    "systemctl": """unit() { echo "ExecStart=$(cat ~/program)"; cat ~/etc/systemd/system/etcd.service.d/*.conf; }
        case "$*" in
        "show -p MainPID etcd") echo "MainPID=$(cat ~/pid)" ;;
        "show -p ExecStart etcd") unit 2>/dev/null | sed -n 's/^ExecStart=//p' | tail -1 ;;
        "cat etcd") unit 2>/dev/null; true ;;
        "restart etcd") pause restart ;;
        esac""",
    "etcd-swift": f"""if [[ $* == *hashkv* ]]; then pause hash; fi
        exec {harness.OURS} "$@" """,
    "migrate-guard": "",
    "apt-mark": "",
}


class Service:
    """A member as the service `etcd` of a machine whose files are in the directory `home`."""

    def __init__(self, member, home):
        self.member, self.home, self.scripts = member, home, []
        self.drop_in = home / "etc/systemd/system/etcd.service.d/zz-etcd-swift.conf"
        script = (harness.ROOT / "packaging/systemd/migrate").read_text()
        files = {name: f"#!/bin/bash\n{PAUSE}\n{text}\n" for name, text in PROGRAMS.items()}
        files["migrate"] = script.replace("/etc/", f"{home}/etc/").replace("/usr/bin/etcd-swift", harness.OURS)
        for name, text in files.items():
            (home / name).write_text(text)
            (home / name).chmod(0o755)
        (home / "program").write_text(ETCD.etcd)

    def begin(self, command, **variables):
        (self.home / "pid").write_text(str(self.member.pid))
        self.scripts.append(subprocess.Popen(
            [self.home / "migrate", command], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
            env={"HOME": self.home, "PATH": f"{self.home}:/usr/bin:/bin", "ETCDCTL_ENDPOINTS": self.member.client,
                 **variables}))
        return self.scripts[-1]

    def run(self, command, *, hashing=None, restarting=None, **variables):
        """Returns the last line of the script. `hashing` is called before the first hash of the keys, and
        `restarting` takes the place of `restart`."""
        script, steps = self.begin(command, **variables), {"hash": hashing, "restart": restarting or self.restart}
        while script.poll() is None:
            harness.eventually(lambda: script.poll() is not None or any(self.home.glob("*.paused")), SECONDS, "a step")
            for path in self.home.glob("*.paused"):
                if step := steps.pop(path.stem, None):
                    step()
                path.unlink()
        output = script.communicate()[0]
        print(output)
        assert script.returncode == ("FAILED" in output)
        return (output.splitlines() or [""])[-1]

    def restart(self, release=None):
        if self.member.alive():
            self.member.terminate()
        (release or (OURS if self.drop_in.exists() else ETCD)).run_by(self.member).start()
        (self.home / "pid").write_text(str(self.member.pid))

    def close(self):
        for script in self.scripts:
            script.kill()
            script.wait()


@pytest.fixture
def machine(closing, tmp_path):
    """machine(size) returns a cluster of etcd 3.4, and the service of its first member."""
    def make(size):
        cluster = closing(ETCD.cluster(size)).start()
        with Client(cluster.members[0].client) as client:
            client.put("old", "1")
        return cluster, closing(Service(cluster.members[0], tmp_path))
    return make


def reject(member, cause="lease"):
    """Sends a request that the cluster rejects, and then ends the cause without a change of keys."""
    put = {"key": "rejected", "value": "1"}
    with Client(member.client) as client:
        if cause in ("lease", "transaction"):
            put["lease"] = LEASE
            answer = client.call("Put", put) if cause == "lease" else client.call("Txn", success=[{"request_put": put}])
            assert "lease not found" in answer.message
            client.grant(3600, LEASE)
            return
        alarm = {"memberID": client.status().header.member_id, "alarm": "NOSPACE"}
        client.put("large")
        done(client.call("Alarm", alarm, action="ACTIVATE"))
        client.delete("large")
        answer = client.call("Put", put) if cause == "space" else client.call("LeaseGrant", ID=LEASE, TTL=3600)
        assert "space exceeded" in answer.message
        done(client.call("Alarm", alarm, action="DEACTIVATE"))


def revision(member):
    metrics = member.request("GET", "/metrics").body
    return float(re.search(rb"(?m)^etcd_debugging_mvcc_current_revision (\S+)", metrics)[1])


def wait_for_write(member):
    before = revision(member)
    harness.eventually(lambda: revision(member) > before, SECONDS, "a write of the script")


def assert_still_rejected(members, **options):
    assert_recovered(members, {"old": "1", "rejected": None, SCRATCH_KEY: None}, **options)


@pytest.mark.parametrize("release", [ETCD, OURS], ids=str)
def test_restart_without_the_script_executes_the_request(machine, release):
    cluster, service = machine(1)
    reject(service.member)
    service.restart(release)
    assert_recovered(cluster.members, {"rejected": "1"})


@pytest.mark.parametrize("cause", ["lease", "transaction", "space", "space for a lease"])
def test_request_during_the_hash(machine, cause):
    cluster, service = machine(1)
    assert service.run("switch", hashing=lambda: reject(service.member, cause)).startswith("OK")
    with Client(service.member.client) as client:
        assert len(done(client.call("LeaseLeases")).leases) == ("space" not in cause)
    assert_still_rejected(cluster.members)


def test_kept_record(machine):
    """The record is kept because the members have changed, which also fails the check."""
    cluster, service = machine(1)
    service.run("record")
    with Client(service.member.client) as client:
        added = done(client.call("MemberAdd", peerURLs=[f"http://127.0.0.1:{harness.free_port()}"], isLearner=True))
        reject(service.member)

        def restart():
            done(client.call("MemberRemove", ID=added.member.ID))
            service.restart()
        assert service.run("switch", restarting=restart).startswith("OK")
    assert_still_rejected(cluster.members)


def test_request_before_a_slow_stop(machine):
    """A unit may run commands before it stops etcd."""
    cluster, service = machine(3)

    def restart():
        reject(cluster.members[1])
        wait_for_write(cluster.members[1])
        wanted = revision(cluster.members[1])
        harness.eventually(lambda: revision(service.member) >= wanted, SECONDS, "the write on the member")
        service.restart()
    assert service.run("switch", restarting=restart).startswith("OK")
    assert_still_rejected(cluster.members)


def test_request_while_the_client_port_is_closed(machine):
    """A stopping etcd serves no clients, but goes on applying entries."""
    cluster, service = machine(3)
    peer = cluster.members[1]

    def restart():
        os.kill(service.member.pid, signal.SIGSTOP)
        try:
            with Client(peer.client) as client:
                harness.eventually(lambda: client.call("Put", key="probe").ok, SECONDS, "another leader")
            reject(peer)
            wait_for_write(peer)
        finally:
            os.kill(service.member.pid, signal.SIGCONT)
        wanted = revision(peer)
        harness.eventually(lambda: revision(service.member) >= wanted, SECONDS, "the write on the member")
        service.restart()
    assert service.run("switch", restarting=restart).startswith("OK")
    assert_still_rejected(cluster.members)


def test_switch_fails_if_the_request_was_executed(machine):
    cluster, service = machine(3)

    def restart():
        # This restart takes place unnoticed by the script, whose writes end with the first process.
        service.restart(ETCD)
        service.member.wait_ready()
        children = pathlib.Path("/proc/{0}/task/{0}/children".format(service.scripts[-1].pid))
        harness.eventually(lambda: len(children.read_text().split()) == 1, SECONDS, "the end of the writes")
        reject(service.member)
        service.restart()
    assert "have diverged" in service.run("switch", restarting=restart)


def test_learner(machine, closing, start, tmp_path):
    cluster, _ = machine(1)
    voter, learner = cluster.members[0], closing(ETCD.member("learner"))
    with Client(voter.client) as client:
        done(client.call("MemberAdd", peerURLs=[learner.peer], isLearner=True))
    learner.initial_cluster, learner.state = f"{voter.initial_cluster},learner={learner.peer}", "existing"
    service = closing(Service(learner.start(), tmp_path))
    reject(voter)
    harness.eventually(lambda: b"\netcd_debugging_lease_granted_total 1\n" in learner.request("GET", "/metrics").body,
                       SECONDS, "the lease on the learner")

    stranger, pid = start(binary=ETCD.etcd), learner.pid
    for variables in ({}, {"MIGRATE_VOTER": stranger.client}):
        assert "cannot write a key before the restart" in service.run("switch", **variables)
        assert learner.pid == pid and not service.drop_in.exists() and revision(stranger) == 1
    assert service.run("switch", MIGRATE_VOTER=voter.client).startswith("OK")
    assert_still_rejected([voter, learner], learners=[learner])


@pytest.mark.parametrize("stopped", [ETCD, OURS], ids=str)
def test_rollback(machine, stopped):
    cluster, service = machine(1)
    if stopped is OURS:
        assert service.run("switch").startswith("OK")
    assert service.run("rollback", hashing=lambda: reject(service.member)).startswith("OK")
    assert_still_rejected(cluster.members)


def test_by_hand(machine):
    cluster, service = machine(1)
    service.run("record", hashing=lambda: reject(service.member))
    service.restart(OURS)
    assert "has its old" in service.run("check")
    assert_still_rejected(cluster.members)


def test_by_hand_with_writes(machine):
    cluster, service = machine(1)
    assert "there is no record" in service.run("write")
    service.run("record")
    writing = service.begin("write")
    assert "stop etcd now" in writing.stdout.readline()
    reject(service.member)
    wait_for_write(service.member)
    service.restart(OURS)
    assert "has its old" in service.run("check")
    assert writing.wait(SECONDS) == 0
    assert_still_rejected(cluster.members)

    service.run("record")
    assert "needs no writes" in service.run("write")
