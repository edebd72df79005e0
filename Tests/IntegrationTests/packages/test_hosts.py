"""The tarball and the RPM on hosts that share nothing with the build machine: Debian 11, and a root
directory with only a static busybox, /etc/hosts, /proc and the package. Three members find each
other by name, and a fourth member starts from their snapshot."""

import contextlib
import os
import pathlib
import shutil
import socket
import subprocess
import tempfile
import threading

import pytest

import debian_root
import harness
import package_tools
from recovery import assert_recovered
from remote import Remote
from tls_certs import CA
from tls_member import etcdctl
from v3_client import grpc

pytestmark = [pytest.mark.long,
              pytest.mark.skipif(harness.TESTING_REFERENCE, reason="packages are made of our program only")]

BUSYBOX = "/bin/busybox"
# Host and package of the three members and of the fourth.
HOSTS = [("busybox", "tarball"), ("busybox", "rpm"), ("Debian", "rpm"), ("Debian", "tarball")]
NAMES = {f"infra{n}": f"127.0.0.{n + 1}" for n in range(len(HOSTS))}
# The command that etcd's release notes give for unpacking.
UNPACK = """mkdir -p /tmp/etcd-download-test /usr/local/bin
tar xzf /package -C /tmp/etcd-download-test --strip-components=1
mv /tmp/etcd-download-test/etcd* /usr/local/bin"""
CREDENTIALS = ["--cacert", "/tls/ca.pem", "--cert", "/tls/member.pem", "--key", "/tls/member.key"]


class Journal:
    """Receives what programs in a root directory send to systemd's journal."""

    def __init__(self, root):
        (root / "run/systemd/journal").mkdir(parents=True, exist_ok=True)
        self.socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.socket.bind(str(root / "run/systemd/journal/socket"))
        self.entries = []
        threading.Thread(target=self.read, daemon=True).start()

    def read(self):
        while entry := self.socket.recv(1 << 16):
            self.entries.append(entry.decode(errors="replace"))

    def close(self):
        self.socket.shutdown(socket.SHUT_RDWR)
        self.socket.close()


class HostMember(harness.Member):
    """A member in a root directory of its own."""

    def __init__(self, name, root, kind, package, tls):
        address = NAMES[name]
        super().__init__(name, "/usr/local/bin/etcd" if kind == "tarball" else "/usr/bin/etcd-swift",
                         client=f"https://{name}:{harness.free_port(address)}",
                         peer=f"https://{name}:{harness.free_port(address)}")
        self.reachable = self.client.replace(name, address)
        self.wrapper = ["chroot", str(root)]
        self.root = root
        (root / "etc/hosts").write_text(
            "".join(f"{address} {name}\n" for name, address in NAMES.items()))
        shutil.copytree(tls, root / "tls")
        install(kind, package, root)
        self.journal = Journal(root)
        self.environment = {
            "ETCD_NAME": name, "ETCD_DATA_DIR": "/data", "ETCD_LOG_OUTPUTS": "systemd/journal",
            "ETCD_LISTEN_CLIENT_URLS": self.reachable, "ETCD_ADVERTISE_CLIENT_URLS": self.client,
            "ETCD_LISTEN_PEER_URLS": self.peer.replace(name, address),
            "ETCD_INITIAL_ADVERTISE_PEER_URLS": self.peer}
        for side in ("", "PEER_"):
            self.environment |= {
                f"ETCD_{side}CERT_FILE": "/tls/member.pem", f"ETCD_{side}KEY_FILE": "/tls/member.key",
                f"ETCD_{side}TRUSTED_CA_FILE": "/tls/ca.pem", f"ETCD_{side}CLIENT_CERT_AUTH": "true"}

    def begin(self, members):
        self.environment["ETCD_INITIAL_CLUSTER"] = ",".join(f"{m.name}={m.peer}" for m in members)
        self.start(command=[])

    def wait_healthy(self):
        def is_healthy():
            assert self.alive(), f"{self.log_tail()}\n{''.join(self.journal.entries[-9:])}"
            return self.tool("healthcheck", "--endpoints", self.client, *CREDENTIALS).returncode == 0
        harness.eventually(is_healthy, harness.READY_SECONDS, f"{self.name} healthy")

    def remote(self):
        """This machine does not know the member's host name."""
        return Remote(os.getpid(), self.name, self.client, self.peer, NAMES[self.name],
                      lambda: "\n".join(self.journal.entries), self.alive)

    def tool(self, *words, program=None):
        """Runs a subcommand of the packaged program."""
        return harness.run([*self.wrapper, program or self.binary, *words])

    def close(self):
        super().close()
        self.journal.close()


def install(kind, package, root):
    if kind == "rpm":
        done = harness.run(["rpm", "--root", str(root), "--nodeps", "--nosignature", "-i", package])
    else:
        shutil.copy(package, root / "package")
        done = harness.run(["chroot", str(root), "/bin/sh", "-ec", UNPACK])
    assert done.returncode == 0, done.stderr


@contextlib.contextmanager
def busybox_root():
    with tempfile.TemporaryDirectory() as directory:
        root = pathlib.Path(directory)
        for name in ("bin", "etc", "proc", "tmp"):
            (root / name).mkdir()
        shutil.copy(BUSYBOX, root / "bin")
        subprocess.run(["mount", "-t", "proc", "proc", root / "proc"], check=True)
        try:
            subprocess.run(["chroot", root, BUSYBOX, "--install", "-s", "/bin"], check=True)
            yield root
        finally:
            subprocess.run(["umount", root / "proc"], check=True)


@contextlib.contextmanager
def debian():
    try:
        root = debian_root.make()
    except debian_root.NotPossible as reason:
        pytest.skip(str(reason))
    root.use_as_chroot()
    yield root.path
    root.close()


@pytest.fixture(scope="module")
def tls(tmp_path_factory):
    """The client uses the same certificate and key as the members."""
    ca = CA(tmp_path_factory.mktemp("tls"), "ca")
    names = [f"DNS:{name},IP:{address}" for name, address in NAMES.items()]
    pair = ca.leaf("member", san=",".join(names), usage="serverAuth,clientAuth")
    return {"ca": ca.cert, "pair": pair}


@pytest.fixture(scope="module")
def members(tmp_path_factory, tls):
    if not os.access(BUSYBOX, os.X_OK):
        pytest.skip("needs a static busybox (Debian package busybox-static)")
    with contextlib.ExitStack() as stack:
        made = []
        for name, (host, kind) in zip(NAMES, HOSTS):
            root = stack.enter_context(busybox_root() if host == "busybox" else debian())
            made.append(stack.enter_context(contextlib.closing(HostMember(
                name, root, kind, package_tools.build(kind, tmp_path_factory),
                os.path.dirname(tls["ca"])))))
        for member in made[:3]:
            member.begin(made[:3])
        for member in made[:3]:
            member.wait_healthy()
        yield made


def credentials(tls):
    return grpc.ssl_channel_credentials(
        *(pathlib.Path(path).read_bytes() for path in (tls["ca"], tls["pair"].key, tls["pair"].cert)))


def test_cluster_with_host_names(members, tls):
    first = members[0]
    assert etcdctl(first.reachable, "put", "key", "from the first", **tls).returncode == 0
    assert_recovered([member.remote() for member in members[:3]], {"key": "from the first"}, tls=credentials(tls))
    for member in members[:3]:
        logged = "\n".join(member.journal.entries)
        assert '{"level":"info"' in logged and "PRIORITY=6" in logged
        assert '"level"' not in member.log()


def test_snapshot_and_restore(members, tls):
    first, second, _, fourth = members
    etcdctl(first.reachable, "put", "kept", "in the snapshot", **tls)
    saved = second.tool("snapshot", "save", "/backup.db", "--endpoints", first.client, *CREDENTIALS)
    assert saved.returncode == 0, saved.stderr
    shutil.copy(second.root / "backup.db", fourth.root)
    restored = fourth.tool(
        "snapshot", "restore", "/backup.db", "--data-dir", "/data", "--name", fourth.name,
        "--initial-cluster", f"{fourth.name}={fourth.peer}", "--initial-advertise-peer-urls",
        fourth.peer, program="/usr/local/bin/etcdutl")
    assert restored.returncode == 0, restored.stderr
    fourth.begin([fourth])
    fourth.wait_healthy()
    assert_recovered([fourth.remote()], {"kept": "in the snapshot"}, tls=credentials(tls))


def test_allocator():
    """The linker silently takes the C library's allocator, or jemalloc's defaults, if it finds them first."""
    report = subprocess.run([harness.OURS, "--version"], env={"MALLOC_CONF": "stats_print:true"},
                            capture_output=True, text=True, check=True).stderr
    assert "opt.narenas: 1\n" in report


def test_largest_pages_of_the_architecture():
    """A kernel cannot load segments that are aligned to less than its pages, and jemalloc aborts on pages
    that are larger than those it was built for. Neither shows on a build machine with pages of 4 KiB."""
    version = subprocess.run([harness.OURS, "--version"], env={"MALLOC_CONF": "stats_print:true"},
                             capture_output=True, text=True, check=True)
    largest = 65_536 if "linux/arm64" in version.stdout else 4_096
    assert f"Page size: {largest}\n" in version.stderr
    segments = harness.run(["readelf", "-lW", harness.OURS]).stdout.splitlines()
    assert min(int(line.split()[-1], 16) for line in segments if " LOAD " in line) >= largest
