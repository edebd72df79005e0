"""A machine on which the blocks of packaging/manual are typed: a booted Debian with the package,
at one of the manual's addresses."""

import re
import shutil
import threading

import pytest

import debian_root
import documents
import harness
import own_ca
from recovery import assert_recovered
from remote import Remote
from v3_client import grpc

ADDRESSES = {"infra0": "10.0.0.1", "infra1": "10.0.0.2", "infra2": "10.0.0.3", "infra3": "10.0.0.4",
             "alone": "10.0.0.5"}
BLOCKS = {name: block.commands for name, block in documents.NAMED.items() if block.kind == "runbook"}
BLOCKS |= own_ca.COMMANDS
ENVIRONMENT = BLOCKS["environment"]
# The manual shows the outputs of Debian 11. Other releases of etcdctl, openssl and systemd print other texts.
SHOWS_THIS_SYSTEM = debian_root.SUITE == "bullseye"
# The cluster rejects membership changes until its members have been connected for some seconds, so an operator retries
# the command. Any other error fails at once.
PATIENCE = """etcdctl() {
    for turn in $(seq 30); do
        command etcdctl "$@" 2>/tmp/refusal && return
        cat /tmp/refusal >&2; grep -q 'unhealthy cluster' /tmp/refusal || break; sleep 1
    done; return 1
}
"""
# The names of etcd's installation on Debian, as migration.md lists them for a switched member.
DEBIAN_NAMES = [(r"/etc/etcd-swift/etcd-swift\.conf", "/etc/default/etcd"), ("/etc/etcd-swift", "/etc/etcd"),
                ("/var/lib/etcd-swift", "/var/lib/etcd/default"),
                (r"(-[go]|systemctl [\w -]+?) etcd-swift", r"\1 etcd"), (r"etcd-swift\.service", "etcd.service"),
                ("Groups=etcd-swift", "Groups=etcd")]


class Machine:
    def __init__(self, name, wire, deb):
        self.name, self.address = name, ADDRESSES[name]
        # Replacements in the blocks of the manual, and the `name:password` of etcdctl.
        self.names, self.user = [], None
        try:
            self.root = debian_root.make()
        except debian_root.NotPossible as reason:
            pytest.skip(str(reason))
        self.holder = wire.networks[name].holder
        if not self.boot():
            self.close()
            pytest.skip("systemd does not boot in systemd-nspawn here")
        shutil.copy(deb, self.file("/root"))

    def boot(self):
        return self.root.boot(network=f"/proc/{self.holder.pid}/ns/net", hostname=self.name)

    def reboot(self):
        """Ends all processes without a shutdown, and boots again."""
        self.root.shut_down()
        assert self.boot()

    def file(self, path):
        return self.root.file(path)

    def adapted(self, text):
        for pattern, replacement in self.names:
            text = re.sub(pattern, replacement, text)
        return text

    @property
    def environment(self):
        return self.adapted(ENVIRONMENT) + (f"export ETCDCTL_USER={self.user}\n" if self.user else "")

    def program(self, service):
        """Returns the user and the program of a service's process."""
        return tuple(self.shell(f"""pid=$(systemctl show -p MainPID --value {service})
            stat -c %U /proc/$pid; readlink /proc/$pid/exe""").splitlines())

    def do(self, block, about=None, patience=False, as_shown=True, first=""):
        """Runs a block of the manual with the variables for etcdctl, and with this machine's name and address. `about`
        gives the name of another member instead. The output must match the manual, unless `as_shown` is false. The
        commands `first` come before the block."""
        text = re.sub(r"(?m)^name=infra\d", f"name={about or self.name}", self.adapted(BLOCKS[block]))
        text = re.sub(r"(?m)^(name=\w+ address=).*$", rf"\g<1>{self.address}", text)
        printed = self.ask(f"exec 2>&1\n{first}\n" + (PATIENCE if patience else "") + text)
        if as_shown and SHOWS_THIS_SYSTEM and block not in own_ca.COMMANDS:
            documents.assert_shows(block, printed)
        return printed

    def do_alone(self, block):
        """Runs a block for a single member with the default configuration, without the cluster's variables."""
        printed = self.shell("exec 2>&1; export ETCDCTL_API=3\n" + BLOCKS[block])
        if SHOWS_THIS_SYSTEM:
            documents.assert_shows(block, printed)
        return printed

    def ask(self, text):
        """Runs commands with the variables for etcdctl."""
        return self.shell(self.environment + text)

    def shell(self, text):
        done = self.attempt(text)
        assert done.returncode == 0, (
            f"on {self.name}: {text}\n{done.stdout}{done.stderr}\n{self.log()}")
        return done.stdout

    def attempt(self, text, seconds=300):
        return self.root.run("bash", "-ec", "cd; " + text, seconds=seconds)

    def log(self, lines=20):
        return self.root.run("journalctl", "-u", "etcd*", "-o", "cat", "-n", str(lines)).stdout

    def pid(self):
        return debian_root.SystemdUnit(self.root, "etcd-swift").pid()

    def start_after_all_have_stopped(self):
        """If the machines share a cgroup, only the last one to stop knows that it has deleted the service's."""
        self.do("restore-start-all", first=self.adapted("mkdir -p /sys/fs/cgroup/system.slice/etcd-swift.service"))

    def pull_the_plug(self):
        """Kills the member, and keeps systemd from restarting it."""
        self.shell(f"kill -9 {self.pid()}; systemctl stop etcd-swift")

    def assert_recovered_alone(self, writes, name="default"):
        """Checks a single member with the default URLs."""
        assert_recovered([Remote(self.holder.pid, name, log=self.log)], writes)

    def close(self):
        self.root.close()


def assert_cluster_recovered(machines, writes):
    """Checks the cluster of these machines, with the certificate that etcdctl uses on the first one."""
    members = [Remote(each.holder.pid, each.name, f"https://{each.address}:2379", f"https://{each.address}:2380",
                      log=each.log) for each in machines]
    first = machines[0]
    files = (first.file(first.adapted(f"/etc/etcd-swift/tls/{name}")).read_bytes()
             for name in ("ca.crt", "member.key", "member.crt"))
    assert_recovered(members, writes, tls=grpc.ssl_channel_credentials(*files),
                     user=first.user and first.user.split(":"))
    harness.eventually(lambda: first.attempt(first.environment + "etcdctl endpoint health --cluster").returncode == 0,
                       90, "health at the advertised URLs", pause=0.5)


def copy_certificate(source, target):
    for name in ("ca.crt", "peer-ca.crt", *(f"{side}{target.name}.{kind}" for side in ("", "peer-")
                                            for kind in ("crt", "key"))):
        shutil.copy(source.file("/root/tls") / name, target.file("/root"))


def only(machine):
    """Returns the variable that makes etcdctl connect only to this machine's member."""
    return f"ETCDCTL_ENDPOINTS=https://{machine.address}:2379"


class Writer:
    """A client on a machine that keeps writing new keys, and notes those that are acknowledged."""

    def __init__(self, machine):
        self.machine = machine
        machine.shell("rm -f writer.stop writer.kept; touch writer.kept")
        # A value is its key's number; a request without a response may have taken effect or not.
        loop = machine.environment + """n=0; while [ ! -e ~/writer.stop ]; do n=$((n + 1))
            ! etcdctl --command-timeout=3s put writer/$n $n >/dev/null 2>&1 ||
                echo $n >> ~/writer.kept
            done"""
        self.thread = threading.Thread(target=machine.attempt, args=[loop, 3600])
        self.thread.start()

    def acknowledged(self):
        return {f"writer/{number}": number for number in self.machine.file("/root/writer.kept").read_text().split()}

    def wait_for_more(self):
        before = len(self.acknowledged())
        harness.eventually(lambda: len(self.acknowledged()) > before + 3, 60, "more acknowledged writes")

    def stop(self):
        self.machine.file("/root/writer.stop").touch()
        self.thread.join()
        return self.acknowledged()
