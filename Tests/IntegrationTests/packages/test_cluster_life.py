"""The life of one cluster, from Debian's etcd to the second upgrade of our package, by the commands of the manual.

Each procedure meets what the earlier ones have left behind. The cluster has mTLS, users and 200 MB of keys, and a
client writes throughout. From the first switch on, each machine keeps encrypted backups and an archive."""

import os
import re
import shutil
import time

import pytest

import documents
import harness
import image_engine
import package_tools
from machine import ADDRESSES, BLOCKS, DEBIAN_NAMES, Machine, Writer, assert_cluster_recovered, copy_certificate, only

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="packages are made of our program only")

ETCD, OURS = "/usr/bin/etcd", "/usr/bin/etcd-swift"
MEGABYTES = int(os.environ.get("ETCD_SWIFT_LIFE_MEGABYTES", "200"))
STORE = "/var/backups/etcd"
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
        if member.file(STORE).exists():
            drill(member)
        print(f"{title} on {member.name}: {time.monotonic() - began:.0f} s", flush=True)

    def lose_everything(self, first):
        """Deletes all data directories, and restores the cluster from the store on the machine `first`."""
        writes = self.writer.stop()
        first.ask("etcdctl put last write")
        revision = re.search(r'"Revision" : (\d+)', first.ask("etcdctl get last -w fields"))[1]
        harness.eventually(lambda: f" to {revision}," in first.shell("etcd-swift snapshot list"), 60, "the last upload")
        line = backup_line(first)
        for each in self.members:
            each.shell(each.adapted("kill -9 $(systemctl show -p MainPID --value etcd-swift)"))
            each.do("restore-stop-all")
            each.shell(each.adapted("rm -r /var/lib/etcd-swift"))
        command = first.shell(f"{BLOCKS['restore-scheduled'].strip()} --line {line}").splitlines()[-1]
        for each in self.members:
            if each is not first:
                harness.run(["cp", "-an", *first.file(STORE).glob(f"*-{line}*"), each.file(STORE)])
                each.shell(command)
        for each in self.members:
            each.start_after_all_have_stopped()
        assert_cluster_recovered(self.members, writes)
        first.do("restore-check")
        first.ask("etcdctl del --prefix writer/")
        self.writer = Writer(self.client)


def backup_line(member):
    text = member.shell(member.adapted("cat /var/lib/etcd-swift/member/backup-line"))
    return re.search(r"(?m)^line\W+(\w+)", text)[1]


def drill(member):
    """Runs the manual's drill as cron does, once the store has a backup that the member's archive continues."""
    def has_backup():
        if not member.file(member.adapted("/var/lib/etcd-swift/member/backup-line")).exists():
            return False
        line = backup_line(member)
        rows = [row for row in member.shell("etcd-swift snapshot list").splitlines() if row.endswith(line)]
        return rows and not rows[-1].startswith("after a gap")
    harness.eventually(has_backup, 180, "a backup", pause=1)
    report = member.shell("env -i PATH=/usr/bin:/bin " + documents.NAMED["backup-drill"].commands)
    assert member.adapted(f"member:   {member.name} in /var/lib/etcd-swift\n") in report


def schedule_backups(key):
    recipient = harness.run(["age-keygen", "-o", key], check=True).stderr.split()[-1]

    def action(member):
        shutil.copy(key, member.file("/root"))
        member.shell(f"""printf 'ETCD_BACKUP_%s\\n' INTERVAL=2m RETENTION=3 ARCHIVE_INTERVAL=2s \\
            RECIPIENTS={recipient} >> /etc/default/etcd""")
        member.do("backup-schedule")
    return action


def migrate(block):
    return lambda member: member.do(block, first=f"export {only(member)}")


def upgrade(package, service):
    def action(member):
        settings = member.file(package_tools.CONF).read_text() if service == "etcd-swift" else None
        shutil.copy(package, member.file("/root"))
        member.do("upgrade")
        assert settings in (None, member.file(package_tools.CONF).read_text())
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
    assert member.shell(f"find {STORE} ! -group etcd-backup -o -perm /007") == ""


def purge(member):
    member.do("migration-purge")
    # The files that the operator has made for etcd go, too.
    member.shell("rm -r /etc/etcd; test ! -e /var/lib/etcd; ! getent passwd etcd")


@pytest.mark.long
@pytest.mark.timeout(2400)
def test_life_of_a_cluster(closing, tmp_path_factory):
    if os.geteuid() != 0:
        pytest.skip("needs root")
    deb = package_tools.build("deb", tmp_path_factory)
    newer, newest = (package_tools.make_newer(deb, tmp_path_factory.mktemp("newer"), version)
                     for version in ("9.9.8-1", "9.9.9-1"))
    wire = closing(image_engine.Machines(ADDRESSES))
    *members, client = (closing(Machine(f"infra{number}", wire, deb)) for number in range(4))
    first, life = members[0], closing(Life(members, client))
    life.begin_with_etcd()

    life.each("switch", migrate("take-over"))
    life.each("schedule backups", schedule_backups(tmp_path_factory.mktemp("key") / "backup.key"))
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
    life.step("total loss", first, life.lose_everything)
    life.each("finish", finish, service="etcd-swift")
    life.each("purge etcd", purge, service="etcd-swift")
    life.each("reboot", Machine.reboot, service="etcd-swift")
    life.each("upgrade again", upgrade(newest, "etcd-swift"), service="etcd-swift")
    first.do("upgrade-check")
    first.do("certificates")
    life.step("renew again", first, renew(first), service="etcd-swift")
    # This member has joined later, so its configuration lists no members.
    life.step("total loss again", members[2], life.lose_everything, service="etcd-swift")
    assert "all members have the same v3 keys" in first.ask("etcd-swift diagnose --compare --command-timeout=1m")
    assert_cluster_recovered(members, life.writer.stop())
