"""A directory of `etcd-swift setup`, with members as processes on loopback addresses of their own."""

import shutil
import socket

import pytest

import harness
from recovery import assert_recovered
from v3_client import grpc

DENIED = "permission denied"


def snapshot(directory):
    """Returns the files, without those that a running member writes."""
    return {path: path.read_bytes() for path in directory.rglob("*")
            if path.is_file() and not {"data", "log"} & set(path.relative_to(directory).parts)}


class Site:
    """The directory of a cluster, and a directory for each of its members."""

    def __init__(self, top, count=3, name="it's prod"):
        self.top, self.directory, self.members = top, top / name, {}
        self.network = f"127.{harness.UNSEEDED.randrange(2, 255)}.{harness.UNSEEDED.randrange(256)}"
        self.setup("init", self.directory, *(f"m{n}={self.address(n)}" for n in range(count)))

    def address(self, number):
        return f"{self.network}.{number + 1}"

    def setup(self, *words, error=None):
        done = harness.run([harness.OURS, "setup", *map(str, words)])
        assert done.returncode == bool(error) and (error or "") in done.stderr, done
        self.warnings = done.stderr
        return done.stdout

    def install(self, number, file=None, error=None):
        return self.setup("install", file or self.directory / f"m{number}.tar", "--to", self.top / f"m{number}",
                          error=error)

    def start(self, number, binary=None, flags=()):
        name, address = f"m{number}", self.address(number)
        for port in (2379, 2380, 2381):
            try:
                socket.create_server((address, port)).close()
            except OSError:
                pytest.skip(f"the port {port} is in use on all addresses")
        member = self.members[number] = harness.Member(
            name, binary, str(self.top / name), f"https://{address}:2379", f"https://{address}:2380")
        settings = self.top / name / "etcd-swift.conf"
        if not binary:
            return member.start(command=["--config-file", str(settings), *flags])
        lines = (line.replace('"', "").split("=", 1) for line in settings.read_text().splitlines())
        member.environment = {key: value for key, value in lines if "COMPACTION" not in key}
        member.environment["ETCD_INITIAL_CLUSTER_STATE"], member.has_v2 = "new", False
        return member.start(command=list(flags))

    def bootstrap(self, count=3):
        for number in range(count):
            self.install(number)
            self.start(number)
        return self

    def copy(self, name):
        """Returns a copy of the directory, whose `.env` files name its own certificates."""
        copy = shutil.copytree(self.directory, self.top / name)
        for file in copy.glob("*.env"):
            text = file.read_text()
            for path in (str(self.directory), str(self.directory).replace("'", "'\\''")):
                text = text.replace(path, str(copy))
            file.write_text(text)
        return copy

    def team(self, name, *words, error=None):
        return self.setup("team", self.directory, name, *words, error=error)

    def shell(self, holder, commands, directory=None):
        """Runs commands with the variables of a holder. `ctl` is our client, and `v2 PATH` calls curl."""
        script = f'''. "$1"; ctl() {{ {harness.OURS} ctl "$@"; }}
            tls() {{ curl -sS --cacert "$ETCDCTL_CACERT" --cert "$ETCDCTL_CERT" --key "$ETCDCTL_KEY" "$@"; }}
            v2() {{ tls -f ${{ETCDCTL_USER:+-u $ETCDCTL_USER}} "${{ETCDCTL_ENDPOINTS%%,*}}/v2$@"; }}
            {commands}'''
        return harness.run(["bash", "-ec", script, "-", str((directory or self.directory) / f"{holder}.env")])

    def can(self, holder, commands, directory=None):
        done = self.shell(holder, commands, directory)
        assert done.returncode == 0, done
        return done.stdout

    def cannot(self, holder, commands, error, directory=None):
        done = self.shell(holder, commands, directory)
        assert done.returncode != 0 and error in done.stderr, done

    def assert_serves(self, writes):
        names = ("ca.crt", "admin.key", "admin.crt")
        tls = grpc.ssl_channel_credentials(*((self.directory / name).read_bytes() for name in names))
        tls.flags = [f"--{flag}={self.directory / name}" for flag, name in zip(("cacert", "key", "cert"), names)]
        assert_recovered(list(self.members.values()), writes, tls=tls)

    def close(self):
        for member in self.members.values():
            member.kill()
