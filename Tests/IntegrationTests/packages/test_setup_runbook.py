"""The life of a cluster from `etcd-swift setup`, by the commands of the manual, on machines with the package and
systemd. security/test_setup.py has the cases that need no machines."""

import os
import re
import shutil

import pytest

import documents
import harness
import image_engine
import package_tools
from machine import ADDRESSES, BLOCKS, Machine, Writer, assert_cluster_recovered, only
from package_tools import CONF, DATA

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="packages are made of our program only")

# Stands for scp, for which the machines have no server.
SCP = 'scp() { test -f "$1"; }'


class Site:
    """Machines, of which the first one keeps the directory prod."""

    def __init__(self, closing, deb):
        self.closing, self.deb = closing, deb
        self.wire = closing(image_engine.Machines(ADDRESSES))
        self.members = [self.machine(f"infra{number}") for number in range(3)]
        self.first = self.members[0]

    def machine(self, name):
        machine = self.closing(Machine(name, self.wire, self.deb))
        machine.do("install")
        return machine

    def copy(self, machine, name):
        shutil.copy(self.first.file(f"/root/prod/{name}.tar"), machine.file("/root"))

    def install(self, machine, name=None, as_shown=False):
        name = name or machine.name
        self.copy(machine, name)
        printed = machine.shell("exec 2>&1\n" + BLOCKS["setup-install"].replace("infra0", name))
        if as_shown:
            documents.assert_shows("setup-install", printed)
        return printed

    def assert_refused(self, machine, name, error):
        self.copy(machine, name)
        state = "cat /etc/etcd-swift/*.conf /etc/etcd-swift/tls/* | sha1sum; systemctl show -p MainPID etcd-swift"
        before = machine.shell(state)
        done = machine.attempt(f"etcd-swift setup install {name}.tar")
        assert done.returncode == 1 and error in done.stderr, done
        assert machine.shell(state) == before


@pytest.fixture
def site(closing, tmp_path_factory):
    if os.geteuid() != 0:
        pytest.skip("needs root")
    return Site(closing, package_tools.build("deb", tmp_path_factory))


def test_eight_commands():
    def count(name):
        return len(re.findall(r"(?m)^[^#\n]", BLOCKS[name]))
    assert count("setup-init") + 3 * count("setup-install") + count("setup-team") <= 8


@pytest.mark.long
@pytest.mark.timeout(1200)
def test_life_of_a_secure_cluster(site):
    first, members = site.first, site.members
    first.do("setup-init", first=SCP)
    printed = [site.install(each, as_shown=each is first) for each in members]
    assert "infra2 serves clients" in printed[2]
    first.do("setup-team")
    assert_cluster_recovered(members, {})
    for block in ("cluster-health", "check", "tls-required", "tls-inspect", "security-check", "production-service",
                  "production-fsync", "production-compaction", "production-diagnose"):
        first.do(block)
    report = first.shell(". prod/admin.env; etcd-swift diagnose --write-out=json || :")
    assert '"findings"' in report and not re.search("peer-port|certificate|login|v2-keys-open", report), report
    modes = first.shell("cd /etc/etcd-swift; stat -c '%U:%G %a' tls tls/*.key tls/ca.crt etcd-swift.conf").splitlines()
    assert modes == ["root:etcd-swift 750", *["etcd-swift:etcd-swift 600"] * 2, *["root:etcd-swift 640"] * 2]
    assert not re.search("(?m)^[^#]*PASSWORD", first.file(CONF).read_text())
    # systemd reads the team's file, too.
    assert "OK" in first.shell("systemd-run -P -p EnvironmentFile=/root/prod/pay.env etcdctl put /services/pay/a 1")
    writes = {"/services/pay/a": "1"}
    # The tools find the member's settings.
    clean = "env -i PATH=$PATH etcd-swift"
    assert "is healthy" in members[1].shell(f"{clean} healthcheck")
    assert "linearizable read succeeds through infra0, infra1, infra2" in members[1].shell(f"{clean} diagnose")
    for tool in ("healthcheck", "diagnose"):
        assert "run this command as root" in members[1].attempt(f"runuser -u nobody -- {clean} {tool}").stderr

    first.do("setup-settings")
    for each in members:
        assert "systemctl restart etcd-swift" in site.install(each)
        each.shell("systemctl restart etcd-swift")
    assert "warning" not in first.shell("etcd-swift setup list prod 2>&1")
    first.do("setup-lost")

    site.assert_refused(members[1], "infra2", "has the data of infra1")
    members[1].shell(f"""echo 'ETCD_LEADER_PRIORITY="5"' >> {CONF}""")
    writer, pids = Writer(first), [each.pid() for each in members]
    try:
        writer.wait_for_more()
        first.do("setup-renew")
        for each in members:
            assert "was not restarted" in site.install(each)
            writer.wait_for_more()
    finally:
        writes |= writer.stop()
    assert len(writes) - 1 == max(int(key[7:]) for key in writes if key.startswith("writer/")), "a write has failed"
    assert [each.pid() for each in members] == pids and "LEADER_PRIORITY=\"5\"" in members[1].file(CONF).read_text()
    assert "NOT INSTALLED" not in first.do("setup-list")

    # A new machine at another address replaces infra2.
    members[2].pull_the_plug()
    first.shell("etcd-swift setup member prod infra2=10.0.0.4")
    members[2] = site.machine("infra3")
    members[2].name = "infra2"
    assert "infra2 serves clients" in site.install(members[2])
    for each in members[:2]:
        assert "was not restarted" in site.install(each)
    assert_cluster_recovered(members, writes)
    assert "ETCD_QUOTA_BACKEND_BYTES=\"4294967296\"" in members[2].file(CONF).read_text()

    # A member with a corrupted WAL rejoins under a new ID.
    members[1].shell(f"""systemctl stop etcd-swift
        seq 30 | dd of=$(ls {DATA}/member/wal/*.wal | head -n 1) bs=1 seek=2000 conv=notrunc
        rm {DATA}/member/snap/db; systemctl start --no-block etcd-swift""")
    assert_cluster_recovered(members, writes)
    harness.eventually(lambda: "repaired the member" in members[1].log(400), 60, "the end of the repair", pause=1)

    # All machines are installed again with the same files, and restored.
    first.do("backup")
    for each in members:
        each.shell(f"systemctl stop etcd-swift; rm -r {DATA}/* /etc/etcd-swift/tls; : > {CONF}")
    for each in members:
        # See Machine.start_after_all_have_stopped.
        each.shell("mkdir -p /sys/fs/cgroup/system.slice/etcd-swift.service")
        site.install(each)
    assert_cluster_recovered(members, dict.fromkeys(writes))
    assert first.attempt(". prod/pay.env; unset ETCDCTL_USER; etcdctl put /other 1").returncode != 0
    for each in members:
        each.do("restore-stop-all")
        if each is not first:
            shutil.copy(first.file("/root/backup.db"), each.file("/root"))
    command = first.do("restore", as_shown=False).splitlines()[-1]
    for each in members[1:]:
        each.shell(command)
    for each in members:
        each.start_after_all_have_stopped()
    assert_cluster_recovered(members, writes)
    assert first.shell(". prod/pay.env; etcdctl get /services/pay/a") == "/services/pay/a\n1\n"


@pytest.mark.long
def test_mistakes_and_a_fourth_member(site):
    first, members = site.first, site.members
    first.shell("etcd-swift setup init prod infra0=10.0.0.1 infra1=10.0.0.2 infra2=10.0.0.33")
    site.assert_refused(first, "infra1", "install infra0.tar here")
    for each in members[:2]:
        assert "waits for" in site.install(each)
    site.assert_refused(members[2], "infra2", "setup member DIR infra2=ADDRESS")
    first.shell("etcd-swift setup member prod infra2=10.0.0.3")
    for each in members:
        site.install(each)
    assert_cluster_recovered(members, {})

    first.do("setup-member")
    fourth = site.machine("infra3")
    # The operator has started the service with the settings of the package.
    fourth.shell("systemctl start etcd-swift")
    site.assert_refused(fourth, "infra3", "has the data of default")
    fourth.shell(f"systemctl stop etcd-swift; mv {DATA}/member ~")
    assert "infra3 serves clients" in site.install(fourth)
    fourth.ask(f"{only(fourth)} etcdctl put voter 1")
    assert_cluster_recovered([*members, fourth], {})

    # A data volume that is not mounted may hold the data of a member.
    fourth.shell(f"""systemctl stop etcd-swift; mv {DATA}/member ~/volume
        echo 'missing {DATA} tmpfs defaults 0 0' >> /etc/fstab; systemctl daemon-reload""")
    first.shell("etcd-swift setup init other infra3=10.0.0.4; cp other/infra3.tar prod/foreign.tar")
    site.assert_refused(fourth, "foreign", "is not mounted")
    fourth.shell(f"sed -i /missing/d /etc/fstab; systemctl daemon-reload; mv ~/volume {DATA}/member")

    # A member that ends at its startup is an error, with the cause from its log.
    fourth.shell(f"""systemctl stop etcd-swift; echo 'ETCD_LISTEN_METRICS_URLS="http://10.0.0.99:2381"' >> {CONF}""")
    done = fourth.attempt("etcd-swift setup install infra3.tar")
    assert done.returncode == 1 and "10.0.0.99:2381: bind" in done.stderr, done
