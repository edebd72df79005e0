"""The life of one cluster, from Debian's etcd to the second upgrade of our package, by the commands of the manual.

Each procedure meets what the earlier ones have left behind. The cluster has mTLS, users and 200 MB of keys, and a
client writes throughout."""

import os
import shutil
import time

import pytest

import harness
import image_engine
import test_packages
from machine import ADDRESSES, DEBIAN_NAMES, Machine, Writer, assert_cluster_recovered, copy_certificate, only

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="packages are made of our program only")

ETCD, OURS = "/usr/bin/etcd", "/usr/bin/etcd-swift"
MEGABYTES = int(os.environ.get("ETCD_SWIFT_LIFE_MEGABYTES", "200"))
READ_BULK = "etcdctl --command-timeout=5m get --prefix bulk/ | sha256sum"


class Life:
    """Three members, and a fourth machine with the client."""

    def __init__(self, members, client):
        self.members, self.client = members, client
        self.writer = self.bulk = None

    def begin_with_etcd(self):
        first = self.members[0]
        for block in ("authority", "certificates"):
            first.do(block)
        for each in self.members:
            each.do("install")
            each.names = DEBIAN_NAMES
            copy_certificate(first, each)
            each.do("configure")
            each.shell("""sed -i '/COMPACTION/d; s/"auto"/"new"/' /etc/default/etcd
                systemctl enable etcd; systemctl start --no-block etcd""")
        assert_cluster_recovered(self.members, {})
        # etcd-swift rejects the last permission, so a member that replays it gets another auth revision.
        first.ask(f"""export {only(first)}
            for n in $(seq {MEGABYTES}); do seq $n 999999 | head -c 1000000 | etcdctl put bulk/$n; done
            etcdctl user add root:PASSWORD; etcdctl user grant-role root root
            etcdctl user add app:secret; etcdctl role add app; etcdctl user grant-role app app
            etcdctl role grant-permission --prefix app readwrite writer/
            etcdctl role grant-permission app read /x /x
            etcdctl auth enable""")
        for each in self.members:
            each.user = "root:PASSWORD"
        self.bulk = first.ask(READ_BULK)
        shutil.copytree(first.file("/etc/etcd/tls"), self.client.file("/etc/etcd-swift/tls"))
        self.client.user = "app:secret"
        self.writer = Writer(self.client)

    def close(self):
        if self.writer:
            self.writer.stop()

    def each(self, title, action, program=OURS, service="etcd"):
        """Takes one step on one member after the other, and checks the cluster after each."""
        for member in self.members:
            self.step(title, member, action, program, service)

    def step(self, title, member, action, program=OURS, service="etcd"):
        began = time.monotonic()
        action(member)
        self.writer.wait_for_more()
        assert_cluster_recovered(self.members, self.writer.acknowledged())
        assert member.program(service) == (service, program), title
        assert member.ask(f"{only(member)} {READ_BULK}") == self.bulk, title
        print(f"{title} on {member.name}: {time.monotonic() - began:.0f} s", flush=True)


def migrate(block):
    return lambda member: member.do(block, first=f"export {only(member)}")


def upgrade(package, service):
    def action(member):
        settings = member.file(test_packages.CONF).read_text() if service == "etcd-swift" else None
        shutil.copy(package, member.file("/root"))
        member.do("upgrade")
        assert settings in (None, member.file(test_packages.CONF).read_text())
    return action


def replace(member):
    member.shell("kill -9 $(systemctl show -p MainPID --value etcd); systemctl stop etcd")
    for block in ("join-credentials", "replace", "join"):
        member.do(block)


def renew(source):
    def action(member):
        serial = f"openssl s_client -connect {member.address}:2379 </dev/null 2>/dev/null | openssl x509 -noout -serial"
        before = member.shell(serial)
        copy_certificate(source, member)
        member.do("rotate-verify")
        member.do("rotate")
        assert member.shell(serial) != before
    return action


def raise_version(member):
    member.shell("""echo 'ETCD_EMULATED_VERSION="3.7"' >> /etc/default/etcd; systemctl restart etcd""")


def finish(member):
    migrate("migration-finish")(member)
    member.names = []


def purge(member):
    member.do("migration-purge")
    # The files that the operator has made for etcd go, too.
    member.shell("rm -r /etc/etcd; test ! -e /var/lib/etcd; ! getent passwd etcd")


@pytest.mark.long
@pytest.mark.timeout(2400)
def test_life_of_a_cluster(closing, tmp_path_factory):
    if os.geteuid() != 0:
        pytest.skip("needs root")
    deb = test_packages.build("deb", tmp_path_factory)
    newer, newest = (test_packages.make_newer(deb, tmp_path_factory.mktemp("newer"), version)
                     for version in ("9.9.8-1", "9.9.9-1"))
    wire = closing(image_engine.Machines(ADDRESSES))
    *members, client = (closing(Machine(f"infra{number}", wire, deb)) for number in range(4))
    first, life = members[0], closing(Life(members, client))
    life.begin_with_etcd()

    life.each("switch", migrate("take-over"))
    life.each("roll back", migrate("give-back"), ETCD)
    life.each("switch again", migrate("take-over"))
    life.each("upgrade", upgrade(newer, "etcd"))
    life.step("replace", members[2], replace)
    first.do("members-replaced")
    first.do("certificates")
    life.each("renew", renew(first))
    life.each("raise the version", raise_version)
    version = "curl -s --cacert $ETCDCTL_CACERT --cert $ETCDCTL_CERT --key $ETCDCTL_KEY https://10.0.0.1:2379/version"
    harness.eventually(lambda: '"etcdcluster":"3.7.0"' in first.ask(version), 60, "the raised version", pause=1)
    life.each("finish", finish, service="etcd-swift")
    life.each("purge etcd", purge, service="etcd-swift")
    life.each("reboot", Machine.reboot, service="etcd-swift")
    life.each("upgrade again", upgrade(newest, "etcd-swift"), service="etcd-swift")
    first.do("upgrade-check")
    first.do("certificates")
    life.step("renew again", first, renew(first), service="etcd-swift")
    assert "all members have the same v3 keys" in first.ask("etcd-swift diagnose --compare --command-timeout=1m")
    assert_cluster_recovered(members, life.writer.stop())
