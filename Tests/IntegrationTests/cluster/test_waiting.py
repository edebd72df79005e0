"""Each situation in which the manual lets a member wait, left alone for minutes before its advice is followed.

Other tests follow advice within seconds, so they never see the periodic actions of a wait repeat. A case here
follows the advice of the log or of troubleshooting.md once, and restarts the waiting process only if the advice
says so.

The cases mostly sleep, so run them side by side, as with `-n 16`. A debug build needs more CPU time, so use `-n 4`
for it on two cores. ETCD_SWIFT_WAIT_SECONDS sets another length of the wait."""

import contextlib
import json
import os
import re
import shutil
import threading
import time

import pytest

import harness
import rawhttp
import releases
from auth_tools import enable_auth
from backup_tools import await_backups, backing_up
from corruption import SECONDS, destroy_database, fill, flip, paths, restore, roll_back, save
from joining import isolated
from notify_socket import NotifySocket
from recovery import assert_recovered
from tls_certs import CA
from tls_member import SecureMember, tls_flags
from v3_client import credentials

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd names no situations")

WAIT_SECONDS = int(os.environ.get("ETCD_SWIFT_WAIT_SECONDS", 130))
REMINDER_SECONDS = 60
PROBE_SECONDS = 2
# Peers may open their streams after the wait has begun. A leak in each survey exceeds this number by far.
SPARE_DESCRIPTORS = 8
CASES = {}


def case(situation, *variants):
    """Registers a function that takes a Scene, and the name of a variant if it has variants."""
    def register(function):
        for arguments in [[variant] for variant in variants] or [[]]:
            CASES["-".join([situation, *arguments])] = situation, function, arguments
        return function
    return register


def advice_of(entry):
    return entry.get("reason") or entry["error"]


class Scene:
    """Starts one member as systemd does, and observes its wait. False reports are collected in `complaints`, so
    that they do not hide whether the advice works."""

    def __init__(self, situation, fixture):
        self.situation, self.fixture, self.closing = situation, fixture, fixture("closing")
        self.folder, self.probes = fixture("tmp_path_factory").mktemp("wait"), ("127.0.0.1", harness.free_port())
        self.systemd, self.ended, self.complaints = NotifySocket(self.folder), threading.Event(), set()
        self.listener = threading.Thread(target=self.listen)
        self.listener.start()

    def listen(self):
        with self.systemd:
            while not self.ended.is_set():
                self.systemd.collect(0.5)

    def close(self):
        self.ended.set()
        self.listener.join()

    def three(self, *flags):
        """Returns the members of a new cluster, with the leader last, and the keys that all of them have."""
        cluster = self.closing(harness.Cluster(3, flags=flags)).start()
        keys = fill(cluster.leader(), 20)
        assert_recovered(cluster.members, keys)
        return sorted(cluster.members, key=harness.Member.is_leader), keys

    def entries(self):
        """Returns the log messages with a situation since the member was started."""
        lines = self.member.log().rpartition("\n--- ")[2].split("\n")[:-1]
        return [json.loads(line) for line in lines if '"situation"' in line]

    def status(self):
        return next((line for line in reversed(self.systemd.lines) if line.startswith("STATUS=")), "")

    def probe(self, path):
        return rawhttp.request(self.probes, "GET", path, timeout=SECONDS)

    def has_metric(self, situation, value):
        return f'\netcd_swift_waiting{{situation="{situation}"}} {value}\n' in self.probe("/metrics").body.decode()

    def expect(self, condition, complaint):
        if not condition:
            self.complaints.add(complaint)

    def leave_alone(self, member):
        """Starts the member, lets it wait in the situation, and returns the advice in its last message."""
        def announcements():
            assert member.alive(), member.log_tail()
            return [entry for entry in self.entries() if entry["situation"] == self.situation]
        self.member = member
        member.flags.append("--listen-metrics-urls=http://%s:%d" % self.probes)
        member.environment = {"NOTIFY_SOCKET": self.systemd.path, "WATCHDOG_USEC": "4000000"}
        member.start()
        harness.eventually(announcements, SECONDS, self.situation, 0.2)
        end, samples = time.monotonic() + WAIT_SECONDS, []
        while time.monotonic() < end or len(samples) < 2:
            time.sleep(PROBE_SECONDS)
            samples.append((len(announcements()), len(self.systemd.lines), len(os.listdir(f"/proc/{member.pid}/fd"))))
            for path in ("/livez", "/readyz", "/health"):
                status = self.probe(path).status
                self.expect((status == 200) == (path == "/livez"), f"{path} responds with {status}")
            with contextlib.suppress(OSError):
                self.expect(member.request("GET", "/health", timeout=0.2).status != 200, "the client port is healthy")
        announced, notified, descriptors = zip(*samples)
        half, last = len(samples) // 2, self.entries()[-1]
        assert last["situation"] == self.situation
        self.expect(self.has_metric(self.situation, 1), "the metric does not name the situation")
        self.expect(any(advice_of(entry) in self.status() for entry in announcements()), self.status())
        self.expect("READY=1" not in self.systemd.lines, "systemd has READY=1")
        self.expect("ready to serve" not in member.log().rpartition("\n--- ")[2], "the log says ready")
        self.expect(min(descriptors[half:]) <= min(descriptors[:half]) + SPARE_DESCRIPTORS, f"leaks: {descriptors}")
        if WAIT_SECONDS > 2 * REMINDER_SECONDS:
            harness.eventually(lambda: len(announcements()) > announced[half], SECONDS, "a repeated message", 0.2)
            for word in ("WATCHDOG=1", "EXTEND_TIMEOUT_USEC"):
                harness.eventually(lambda: word in str(self.systemd.lines[notified[half]:]), SECONDS, word, 0.2)
        return advice_of(last)

    def assert_wait_has_ended(self):
        harness.eventually(lambda: self.has_metric("none", 0), SECONDS, "the end of the situation")
        harness.eventually(lambda: self.probe("/readyz").status == 200, SECONDS, "/readyz")
        harness.eventually(lambda: "READY=1" in self.systemd.lines, SECONDS, "READY=1")
        harness.eventually(lambda: self.status().startswith("STATUS=serving as"), SECONDS, "the status for systemd")


def run(*words):
    result = harness.run([harness.OURS, *words])
    assert result.returncode == 0, result.stderr


def run_etcdctl(advice, *flags):
    """Runs the command with which the advice ends."""
    assert " etcdctl " in advice, advice
    run("ctl", *flags, *advice.rpartition(" etcdctl ")[2].split())


def recover_from_peers(member):
    member.terminate()
    run("recover", "--from", "peers", "--data-dir", member.data_dir)
    member.start()


def empty(member, state):
    member.kill()
    shutil.rmtree(member.data_dir)
    member.state = state


def copy_of(member, name):
    save(member)
    copy = harness.Member(name)
    os.rename(member.data_dir + ".old", copy.data_dir)
    return copy


@case("locked")
def locked(scene):
    """The two processes have different ports, as in two containers."""
    old = scene.fixture("start")()
    member = scene.closing(harness.Member(old.name, peer=old.peer))
    member.data_dir, member.flags = old.data_dir, [f"--listen-peer-urls=http://127.0.0.1:{harness.free_port()}"]
    assert "is in use by another process" in scene.leave_alone(member)
    keys = fill(old, 5)
    old.terminate()
    assert_recovered([member], keys)


@case("no-login", "repair", "auto")
def no_login(scene, variant):
    members, keys = scene.three("--bcrypt-cost=4")
    member, password = members[0], scene.folder / "password"
    enable_auth(member)
    member.kill()
    flip(member, "wal", "value-3-") if variant == "repair" else empty(member, "auto")
    assert "--join-user and --join-password-file" in scene.leave_alone(member)
    password.write_text("secret\n")
    member.environment |= {"ETCD_JOIN_USER": "root", "ETCD_JOIN_PASSWORD_FILE": str(password)}
    member.terminate()
    member.start()
    assert_recovered(members, keys, user=("root", "secret"))


@case("no-login", "certificate-repair", "certificate-auto")
def rejected_certificate(scene, variant):
    """The certificate of the members is only for servers. That is enough until a member must call its peers."""
    ca = CA(scene.folder, "authority")
    server, client = (ca.leaf(usage, san="IP:127.0.0.1", usage=usage) for usage in ("serverAuth", "clientAuth"))
    cluster, tls = scene.closing(harness.Cluster(0)), credentials(ca, client)
    cluster.members = members = [SecureMember(name, client_flags=tls_flags(ca, server)) for name in "abc"]
    for member in members:
        member.initial_cluster = ",".join(f"{each.name}={each.peer}" for each in members)
    keys = fill(cluster.start().leader(), 20)
    assert_recovered(members, keys, tls=tls)
    member.kill()
    flip(member, "wal", "value-3-") if variant.endswith("repair") else empty(member, "auto")
    assert "--client-cert-file and --client-key-file" in scene.leave_alone(member)
    member.terminate()
    member.start(["--client-cert-file", client.cert, "--client-key-file", client.key])
    assert_recovered(members, keys, tls=tls)


@case("wrong-settings", "firewall")
def closed_client_ports(scene, _):
    """A firewall lets the members reach only each other's peer ports. No password would help the repair."""
    (member, *peers), keys = scene.three()
    member.kill()
    flip(member, "wal", "value-3-")
    undo = isolated(member, *(peer.client for peer in peers))
    try:
        advice = scene.leave_alone(member)
    finally:
        harness.run(undo)
    assert "connection refused" in advice and "client URLs" in advice and "--join" not in advice
    assert_recovered([member, *peers], keys)


@case("wrong-settings")
def wrong_settings(scene):
    """The mistake is in the settings of a peer, so only that peer restarts."""
    member, peer, wrong = members = scene.closing(harness.Cluster(3, flags=["--initial-cluster-state=auto"])).members
    peer.start()
    wrong.start(["--initial-cluster-token=other"])
    assert f"{wrong.peer} has another --name, --initial-cluster or --initial-cluster-token" in scene.leave_alone(member)
    wrong.terminate()
    wrong.start()
    assert_recovered(members, {})


@case("copy")
def copied(scene):
    """Only the peers reach the original. The firewall opens for the join, which needs all running voters."""
    members, keys = scene.three()
    copy = scene.closing(copy_of(members[0], members[0].name))
    undo = isolated(copy, members[0].peer)
    try:
        assert "join the cluster with its own, empty --data-dir" in scene.leave_alone(copy)
        copy.terminate()
    finally:
        harness.run(undo)
    empty(copy, "auto")
    copy.name, copy.initial_cluster = "fourth", f"{members[0].initial_cluster},fourth={copy.peer}"
    assert_recovered([copy.start(), *members], keys)


@case("moved")
def moved(scene):
    (original, *peers), keys = scene.three()
    original.kill()
    member = scene.closing(harness.Member("moved"))
    os.rename(original.data_dir, member.data_dir)
    run_etcdctl(scene.leave_alone(member), "--endpoints", peers[0].client)
    assert_recovered([member, *peers], keys)


@case("other-data", "restore-all", "keep-peers")
def other_data(scene, variant):
    """Only one member has been restored."""
    members, keys = scene.three()
    (member, *peers), backup = members, scene.folder / "backup"
    releases.save(member, backup)
    later = fill(member, 5, "later")
    restore(member, backup)
    scene.leave_alone(member)
    if variant == "keep-peers":
        recover_from_peers(member)
        keys |= later
    else:
        for peer in peers:
            restore(peer, backup)
        for peer in peers:
            peer.start()
    assert_recovered(members, keys, only="")


@case("other-data", "mount")
def missing_volumes(scene, _):
    """The peers have bootstrapped an empty cluster without their volumes."""
    members, keys = scene.three()
    member, *peers = members
    for each in members:
        each.kill()
    for peer in peers:
        os.rename(peer.data_dir, peer.data_dir + ".old")
        peer.start()
    fill(peers[0].wait_ready(), 1, "wrong")
    assert "put the right one back" in scene.leave_alone(member)
    for peer in peers:
        roll_back(peer)
        peer.start()
    assert_recovered(members, keys, only="")


@case("peers-differ")
def peers_differ(scene):
    cluster, keys = scene.fixture("from_etcd")
    wrong, right, member = cluster.members
    paths(member, "database")[0].unlink()
    wrong.start()
    right.start().wait_ready()
    wrong.wait_ready()
    assert "Compare their keys" in scene.leave_alone(member)
    recover_from_peers(wrong)
    assert_recovered(cluster.members, keys)


@case("behind", "empty", "older-copy")
def behind(scene, variant):
    """A long election timeout keeps a busy machine from ending the wait with an election."""
    members, keys = scene.three("--election-timeout=5000")
    member = members[0]
    save(member)
    keys |= fill(member, 5, "later")
    empty(member, "existing") if variant == "empty" else roll_back(member)
    run_etcdctl(scene.leave_alone(member))
    assert_recovered(members, keys)


@case("lost-quorum")
def lost_quorum(scene):
    members, keys = scene.three()
    member, _, leader = members
    empty(member, "existing")
    leader.kill()
    assert "Start the other members" in scene.leave_alone(member)
    leader.start()
    assert_recovered(members, keys)


@case("damaged")
def damaged(scene):
    """The disk has no room to rebuild the database. Both the test and the member reach it through /proc."""
    small, member = scene.fixture("disk"), scene.closing(harness.Member("alone"))
    member.wrapper, member.data_dir = small.wrapper(), f"{small.inside}/data"
    keys = fill(member.start().wait_ready(), 20)
    member.terminate()
    destroy_database(member)
    small.fill()
    assert "Free some space" in scene.leave_alone(member)
    small.free()
    assert_recovered([member], keys)


@case("no-majority", "bootstrap-new", "bootstrap-auto")
def bootstrap(scene, variant):
    flags = [f"--initial-cluster-state={variant.removeprefix('bootstrap-')}"]
    member, *peers = scene.closing(harness.Cluster(3, flags=flags)).members
    advice = scene.leave_alone(member)
    assert all(peer.peer in advice for peer in peers)
    assert_recovered([member, *(peer.start() for peer in peers)], {})


@case("no-majority", "restart", "repair")
def peers_are_down(scene, variant):
    (member, *peers), keys = scene.three()
    for each in (member, *peers):
        each.kill()
    if variant == "repair":
        flip(member, "wal", "value-3-")
    scene.leave_alone(member)
    assert_recovered([member, *(peer.start() for peer in peers)], keys)


@case("no-majority", "join-auto")
def join(scene, _):
    """The cluster has no quorum to add a member. With --join, the member would exit after 26 attempts."""
    members, keys = scene.three()
    for peer in members[1:]:
        peer.kill()
    member = scene.closing(harness.Member("fourth"))
    member.state, member.initial_cluster = "auto", f"{members[0].initial_cluster},fourth={member.peer}"
    advice = scene.leave_alone(member)
    assert "quorum" in advice and "--join" not in advice
    assert_recovered([member, members[0], *(peer.start() for peer in members[1:])], keys)


@case("lost-data")
def lost_data(scene):
    url = f"file://{scene.fixture('tmp_path')}/backups"
    member = scene.fixture("start")(flags=backing_up(url))
    member.put("/key", "value")
    await_backups(2, member)
    empty(member, "new")
    assert url in scene.leave_alone(member)
    run("snapshot", "dismiss", url)


@pytest.mark.long
@pytest.mark.parametrize("name", CASES)
def test_advice_after_a_long_wait(request, closing, name):
    situation, function, arguments = CASES[name]
    scene = closing(Scene(situation, request.getfixturevalue))
    function(scene, *arguments)
    scene.assert_wait_has_ended()
    assert not scene.complaints


def test_each_waiting_situation_has_a_case():
    page = (harness.ROOT / "packaging/manual/troubleshooting.md").read_text()
    table = page.partition("| situation |")[2].partition("\n\n")[0]
    waiting = re.findall(r"(?m)^\| `([\w-]+)` \|[^|\n]*\bwaits\b[^|\n]*\|$", table)
    assert set(waiting) == {situation for situation, *_ in CASES.values()}
