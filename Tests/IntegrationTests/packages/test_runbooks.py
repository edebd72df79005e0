"""Runs the runbooks of packaging/manual as they are written. The commands of the marked blocks run on three machines
with the manual's addresses, and on a temporary fourth machine. Every test leaves the three members healthy."""

import base64
import json
import os
import re
import shutil

import pytest

import documents
import harness
import image_engine
import package_tools
import tutorial
from machine import ADDRESSES, BLOCKS, ENVIRONMENT, Machine, assert_cluster_recovered, copy_certificate, only

pytestmark = pytest.mark.skipif(
    harness.TESTING_REFERENCE, reason="packages are made of our program only")

CONF = package_tools.CONF
DATA = package_tools.DATA
INITIAL_MEMBERS = "infra0=10.0.0.1 infra1=10.0.0.2 infra2=10.0.0.3"
# This quota fills the database quickly. All other settings are those of the manual.
SMALL_QUOTA = 'ETCD_QUOTA_BACKEND_BYTES="8388608"'
# With a large forgotten file, this disk has room for one WAL segment of 64 MB and a small database. Without that file,
# it has room for all segments and the database, whichever grows first.
SMALL_DISK_MIB, FORGOTTEN_MIB = 576, 446
# So many values of 1 MB exceed the preallocated segment.
MAX_WRITES = 150


@pytest.fixture(scope="module")
def deb(tmp_path_factory):
    return package_tools.build("deb", tmp_path_factory)


@pytest.fixture(scope="module")
def wire():
    if os.geteuid() != 0:
        pytest.skip("needs root")
    made = image_engine.Machines(ADDRESSES)
    yield made
    made.close()


@pytest.fixture(scope="module")
def set_up(wire, deb):
    """set_up(name) makes a machine."""
    made = []

    def make(name):
        made.append(Machine(name, wire, deb))
        return made[-1]
    yield make
    for each in made:
        each.close()


@pytest.fixture(scope="module")
def machines(set_up):
    """A cluster of three members, with certificates from the operator's own CA."""
    three = [set_up(name) for name in ("infra0", "infra1", "infra2")]
    for each in three:
        each.do("install")
    three[0].do("authority")
    three[0].do("certificates")
    for each in three:
        copy_certificate(three[0], each)
        each.do("configure")
    for each in three:
        assert "configuration: no problems" in each.do("start")
    assert_cluster_recovered(three, {})
    return three


def copy_to_all(machines, name):
    for each in machines[1:]:
        shutil.copy(machines[0].file("/root") / name, each.file("/root"))


def served_certificate(machine):
    return machine.shell(
        f"openssl s_client -connect {machine.address}:2379 </dev/null 2>/dev/null "
        "| openssl x509 -noout -serial")


def everything(machine):
    """Returns all keys with their values and metadata, from the machine's own member."""
    found = machine.ask(f"{only(machine)} etcdctl get --prefix '' --write-out=json")
    return {kv["key"]: kv for kv in json.loads(found).get("kvs", [])}


def values(machine):
    """Returns the values of all keys, as the writes that a runbook must keep."""
    return {base64.b64decode(key): base64.b64decode(kv.get("value", "")) for key, kv in everything(machine).items()}


@pytest.fixture
def alone(wire, deb, closing):
    """A new machine with the package."""
    machine = closing(Machine("alone", wire, deb))
    machine.shell(BLOCKS["install"])
    return machine


@pytest.mark.long
def test_one_machine(alone):
    for block in ("install-version", "one-machine", "install-first-key", "service-status", "service-restart"):
        alone.do_alone(block)
    assert alone.shell("systemctl is-enabled etcd-swift").strip() == "enabled"
    assert "is healthy" in alone.shell(tutorial.NAMED["systemd"] + "etcdctl endpoint health")
    alone.do_alone("join-credentials")
    assert alone.shell("runuser -u etcd-swift cat /etc/etcd-swift/join-password") == "PASSWORD\n"
    for block in ("audit-enable", "audit-check", "audit-rotate"):
        alone.do_alone(block)
    harness.eventually(alone.file("/var/log/etcd-swift/audit.log").exists, 20, "a new audit log")
    alone.assert_recovered_alone({"message": "Hello world"})


@pytest.mark.long
def test_without_a_package(alone, tmp_path_factory):
    alone.shell("apt-get purge --yes etcd-swift")
    shutil.copy(package_tools.build("tarball", tmp_path_factory), alone.file("/root"))
    alone.shell(BLOCKS["unpack"])
    alone.shell(BLOCKS["service"])
    alone.do_alone("install-tarball-check")
    assert alone.shell(f"stat -c '%U:%G %a' {package_tools.CONF}") == "root:etcd-swift 640\n"
    alone.assert_recovered_alone({})
    assert alone.shell("readlink /proc/$(systemctl show -p MainPID --value etcd-swift)/exe") == (
        "/usr/local/bin/etcd\n")


@pytest.mark.long
def test_bootstrap_a_cluster(machines):
    assert "Hello world" in machines[0].do("check")
    for block in ("cluster-health", "members-leader", "tls-required", "tls-inspect",
                  "security-check", "production-service", "production-fsync", "production-compaction",
                  "production-diagnose"):
        machines[0].do(block)
    assert "peer-port" not in machines[0].ask("etcd-swift diagnose --write-out=json || :")


@pytest.mark.long
def test_rotate_certificates(machines):
    writes = values(machines[0])
    before = [served_certificate(m) for m in machines]
    # The CA is new, too. Both CAs are trusted during the rotation, as the manual says.
    machines[0].do("authority")
    machines[0].do("certificates")
    names = ("ca.crt", "peer-ca.crt")
    old = {name: machines[0].file(f"/etc/etcd-swift/tls/{name}").read_text() for name in names}
    new = {name: machines[0].file(f"/root/tls/{name}").read_text() for name in names}
    for machine in machines:
        copy_certificate(machines[0], machine)
        for name in names:
            machine.file(f"/etc/etcd-swift/tls/{name}").write_text(old[name] + new[name])
    for machine in machines:
        machine.do("rotate-verify")
        machine.do("rotate")
    assert_cluster_recovered(machines, writes)
    assert all(a != b for a, b in zip(before, [served_certificate(m) for m in machines]))
    for machine in machines:
        for name in names:
            machine.file(f"/etc/etcd-swift/tls/{name}").write_text(new[name])
        machine.shell("systemctl reload etcd-swift")
    assert_cluster_recovered(machines, writes)


@pytest.mark.long
def test_add_a_member(machines, set_up):
    machines[0].ask("etcdctl put before-the-fourth 4")
    writes = values(machines[0])
    fourth = set_up("infra3")
    fourth.do("install")
    assert INITIAL_MEMBERS in BLOCKS["certificates"]
    machines[0].ask(BLOCKS["certificates"].replace(INITIAL_MEMBERS, "infra3=10.0.0.4"))
    copy_certificate(machines[0], fourth)
    fourth.do("configure")
    fourth.do("join")
    assert_cluster_recovered([*machines, fourth], writes)
    machines[0].do("members-added")
    assert everything(fourth) == everything(machines[0])
    # Removes the new member, so that the cluster has three members again.
    attempts = machines[0].do("remove", about="infra3", patience=True, as_shown=False)
    documents.assert_shows("remove", attempts.splitlines()[-1])
    harness.eventually(lambda: "removed" in fourth.log(), 60, "the removed member says so")
    assert_cluster_recovered(machines, writes)


@pytest.mark.long
def test_database_over_its_quota(machines):
    writes = values(machines[0])
    for machine in machines:
        machine.shell(f"echo '{SMALL_QUOTA}' >> {CONF}; systemctl restart etcd-swift")
    assert_cluster_recovered(machines, writes)
    machines[0].ask("""
        head -c 1000000 /dev/zero | tr '\\0' x > ~/value
        for n in $(seq 20); do etcdctl put filler < ~/value || exit 0; done; exit 1""")
    assert "NOSPACE" in machines[0].do("quota-alarm")
    machines[0].do("quota")

    harness.eventually(
        lambda: machines[0].attempt(
            ENVIRONMENT + "etcdctl put message again").returncode == 0, 60, "room for a key", pause=1)
    harness.eventually(lambda: not machines[0].ask("etcdctl alarm list"), 60, "the end of all alarms", pause=1)
    machines[0].do("quota-check")
    machines[0].do("defrag")
    writes[b"message"] = b"hello"
    assert_cluster_recovered(machines, writes)
    # The following tests do not need the small quota.
    machines[0].ask("etcdctl del filler")
    for machine in machines:
        machine.shell(f"sed -i '/^{SMALL_QUOTA}$/d' {CONF}; systemctl restart etcd-swift")
    assert_cluster_recovered(machines, writes)


@pytest.mark.long
def test_corruption_alarm(machines):
    machines[0].ask("""
        id=$(etcdctl member list --write-out=json | grep -o '"member_id":[0-9]*' | cut -d: -f2)
        curl -sf --cacert $ETCDCTL_CACERT --cert $ETCDCTL_CERT --key $ETCDCTL_KEY \\
            https://10.0.0.1:2379/v3/maintenance/alarm \\
            -d "{\\"action\\":\\"ACTIVATE\\",\\"memberID\\":\\"$id\\",\\"alarm\\":\\"CORRUPT\\"}"
        ! etcdctl put message refused""")
    found = machines[0].do("corrupt-find")
    assert "CORRUPT" in found
    hashes = {line.split(", ")[1] for line in found.splitlines() if line.startswith("https")}
    assert len(hashes) == 1, "the three members have no corruption"
    machines[0].do("corrupt-end")
    machines[0].ask("etcdctl put message 'Hello again'")
    assert_cluster_recovered(machines, {"message": "Hello again"})


@pytest.mark.long
def test_full_disk(machines):
    full, other = machines[2], machines[0]
    other.ask("etcdctl put message 'before it was full'")
    writes = values(other)
    full.shell(f"""systemctl stop etcd-swift
        mv {DATA}/member ~/aside
        mount -t tmpfs -o size={SMALL_DISK_MIB}m,mode=700 tmpfs {DATA}
        mv ~/aside {DATA}/member
        chown etcd-swift: {DATA}
        head -c {FORGOTTEN_MIB}M /dev/zero > {DATA}/forgotten.db
        systemctl start etcd-swift""")
    assert_cluster_recovered(machines, writes)
    # A write may fail while leadership leaves the full member. It is not acknowledged, so nothing is lost.
    other.ask(f"""head -c 1000000 /dev/zero | tr '\\0' x > ~/value
        export {only(other)}
        for n in $(seq {MAX_WRITES}); do etcdctl put filler < ~/value >/dev/null || :; done""")

    def put(key):
        return full.attempt(ENVIRONMENT + f"{only(full)} etcdctl put {key} through-the-full")
    harness.eventually(lambda: "etcdserver: no space" in put("refused").stderr, 60, "a full disk")
    assert "disk is full" in full.log(200)
    other.ask(f"{only(other)} etcdctl put accepted beside-the-full")
    assert "before it was full" in full.ask(f"{only(full)} etcdctl get message --consistency=s")
    # The command of the manual shows the file that fills the disk.
    shown = full.do("full-disk")
    assert re.search(rf"100% {DATA}$", shown, re.M), shown
    outside = re.findall(rf"\t({DATA}/(?!member)\S+)$", shown, re.M)
    assert outside == [f"{DATA}/forgotten.db"], shown
    before = full.pid()
    full.shell(f"rm {outside[0]}")
    harness.eventually(lambda: put("accepted-later").returncode == 0, 60, "a write", pause=0.5)
    assert full.pid() == before, "the member has recovered without a restart"
    writes |= {b"accepted": b"beside-the-full", b"accepted-later": b"through-the-full"}
    assert_cluster_recovered(machines, writes)
    harness.eventually(lambda: everything(full) == everything(other), 60, "what it has missed")
    # Moves the data back to the machine's own disk, without the history, which no client needs.
    other.ask("etcdctl del filler")
    full.shell(f"""systemctl stop etcd-swift
        mv {DATA}/member ~/aside
        umount {DATA}
        mv ~/aside {DATA}/member
        systemctl start etcd-swift""")
    assert_cluster_recovered(machines, writes)
    assert everything(full) == everything(other)


@pytest.mark.long
def test_back_up_and_restore(machines):
    machines[0].ask("etcdctl put kept 'in the backup'")
    before, writes = everything(machines[0]), values(machines[0])
    machines[0].do("backup")
    assert "TOTAL KEYS" in machines[0].do("backup-status")
    copy_to_all(machines, "backup.db")
    machines[0].ask("etcdctl put kept 'after the backup'; etcdctl put late 1")
    for machine in machines:
        machine.do("restore-stop-all")
    # etcd's form makes a cluster of one on each machine, which the manual's check must notice.
    for machine in machines:
        machine.shell(f"rm -r {DATA}/*; etcd-swift snapshot restore backup.db --data-dir {DATA}")
        machine.start_after_all_have_stopped()
        harness.eventually(lambda: machine.attempt("systemctl is-active etcd-swift").returncode == 0, 60, "a member")
    split = machines[0].attempt(machines[0].environment + BLOCKS["restore-check"])
    assert split.returncode == 1 and "WRONG NUMBER" in split.stdout, split
    for machine in machines:
        machine.do("restore-stop-all")
        machine.shell(f"install -d -o etcd-swift {DATA}/fixtures")
    command = machines[0].do("restore").splitlines()[-1]
    for machine in machines[1:]:
        machine.shell(command)
    for machine in machines:
        machine.start_after_all_have_stopped()
    assert_cluster_recovered(machines, writes)
    assert f'"Count" : {len(before)}\n' in machines[0].do("restore-check")
    for machine in machines:
        assert everything(machine) == before
        assert machine.shell(f"find {DATA} ! -user etcd-swift") == ""
    machines[0].ask("etcdctl put kept 'after the restore'")


@pytest.mark.long
def test_scheduled_backups(alone):
    alone.shell(f"""echo 'ETCD_BACKUP_INTERVAL="2s"' >> {CONF}; systemctl start etcd-swift
        etcd-swift ctl put kept 'in the backup'""")
    alone.do_alone("backup-schedule")
    harness.eventually(lambda: "saved backup" in alone.log(200), 60, "a backup", pause=0.5)
    alone.do_alone("backup-list")
    alone.do_alone("restore-stop-all")
    alone.shell(f"rm -r {DATA}\n" + BLOCKS["restore-scheduled"].replace(" --identity-file backup.key", ""))
    assert alone.shell(f"find {DATA} ! -user etcd-swift") == ""
    alone.do_alone("restore-start-all")
    alone.assert_recovered_alone({"kept": "in the backup"})
    assert "is temporary" not in alone.log(400)
    alone.shell("etcd-swift healthcheck")


@pytest.mark.long
def test_lost_quorum(machines):
    machines[0].ask("etcdctl put before-the-loss-of-two 2")
    before, writes = everything(machines[0]), values(machines[0])
    for lost in machines[1:]:
        lost.pull_the_plug()
        lost.shell(f"rm -rf {DATA}/member")
    alone = machines[0].attempt(ENVIRONMENT + "etcdctl --command-timeout=2s put unanswered 1")
    assert alone.returncode != 0, "one of three members has no quorum"
    assert f"{DATA} has no problems" in machines[0].do("recover-look")
    assert "is the only member of its cluster" in machines[0].do("recover")
    assert_cluster_recovered(machines[:1], writes)
    for number, back in enumerate(machines[1:], 2):
        back.do("configure")
        back.do("join")
        assert_cluster_recovered(machines[:number], writes)
    now = everything(machines[0])
    assert everything(machines[1]) == now and everything(machines[2]) == now
    # The write without a response may have taken effect, because the tool keeps it.
    now.pop(base64.b64encode(b"unanswered").decode(), None)
    assert now == before
