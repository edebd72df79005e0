"""An isolated Debian system. debootstrap creates it once in a temporary directory, and each test puts an overlay on it.
It boots with systemd-nspawn where that works. It has its own network, so that well-known ports are free."""

import contextlib
import os
import pathlib
import shutil
import signal
import socket
import subprocess
import tempfile
import time

import harness

# Debian 11: older than the system on which packages are built. Others: bookworm, trixie.
SUITE = os.environ.get("ETCD_SWIFT_SUITE", "bullseye")
MIRROR = os.environ.get("ETCD_SWIFT_MIRROR", "http://deb.debian.org/debian")
CACHE = pathlib.Path(os.environ.get(
    "ETCD_SWIFT_ROOT_CACHE", os.path.join(tempfile.gettempdir(), f"etcd-swift-root-{SUITE}")))
# The packages that the tests use, so that nothing needs the network later. systemd runs the units, and the NSS modules
# are those of most distributions.
INCLUDED = ("ca-certificates,curl,dbus,etcd-client,etcd-server,libnss-myhostname,libnss-resolve,openssl,"
            "procps,rpm,systemd-sysv")
BOOT_SECONDS = 60


class NotPossible(Exception):
    """Raised with the reason why this machine cannot run such a system."""


def make():
    """Returns a copy of the cached system."""
    fill_cache()
    directory = pathlib.Path(tempfile.mkdtemp(prefix="etcd-it-root-"))
    # Nothing is copied: changes go to an overlay on the cached system.
    for name in ("root", "changes", "work"):
        (directory / name).mkdir()
    done = harness.run(["mount", "-t", "overlay", "overlay", "-o",
                        f"lowerdir={CACHE}/root,upperdir={directory}/changes,"
                        f"workdir={directory}/work", str(directory / "root")])
    if done.returncode != 0:
        shutil.rmtree(directory)
        raise NotPossible(f"cannot mount an overlay: {done.stderr}")
    root = DebianRoot(directory)
    # Every installed machine has this; debootstrap leaves it out.
    root.file("/etc/hosts").write_text("127.0.0.1 localhost\n")
    return root


def fill_cache():
    if os.geteuid() != 0:
        raise NotPossible("needs root")
    if shutil.which("debootstrap") is None:
        raise NotPossible("needs debootstrap (Debian package debootstrap)")
    ready = CACHE / "ready"
    with harness.locked("root-cache"):
        if ready.exists() and ready.read_text() == INCLUDED:
            return
        shutil.rmtree(CACHE, ignore_errors=True)
        CACHE.mkdir(parents=True)
        done = harness.run(["debootstrap", "--variant=minbase", f"--include={INCLUDED}", SUITE,
                            str(CACHE / "root"), MIRROR], seconds=900)
        if done.returncode != 0:
            raise NotPossible(f"debootstrap failed: {done.stdout[-500:]}{done.stderr[-500:]}")
        # Debian starts etcd at once, on the ports of the program under test.
        harness.run(["systemctl", f"--root={CACHE}/root", "disable", "etcd"], check=True)
        ready.write_text(INCLUDED)


def own_group(name):
    """Creates a cgroup below that of this process. Returns its directory, or None if that is not possible."""
    own = pathlib.Path("/proc/self/cgroup").read_text().partition("0::/")[2].partition("\n")[0]
    for top in ("/sys/fs/cgroup/unified", "/sys/fs/cgroup"):
        if pathlib.Path(top, own, "cgroup.controllers").exists():
            with contextlib.suppress(OSError):
                pathlib.Path(top, own, name).mkdir(exist_ok=True)
                return pathlib.Path(top, own, name)
    return None


class DebianRoot:
    def __init__(self, directory):
        self.directory = directory
        self.path = directory / "root"
        self.nspawn = None
        self.leader = None

    def file(self, path):
        return self.path / str(path).lstrip("/")

    def files(self):
        """Returns every path below the root that a package could have left behind."""
        left_out = ("proc", "sys", "dev", "run", "tmp", "var/log", "var/cache", "var/tmp",
                    "var/lib/dpkg", "var/lib/systemd", "root")
        found = set()
        for folder, folders, names in os.walk(self.path):
            inside = os.path.relpath(folder, self.path)
            folders[:] = [f for f in folders
                          if os.path.normpath(os.path.join(inside, f)) not in left_out]
            found.update(os.path.normpath(os.path.join(inside, n)) for n in names + folders)
        return found

    # Running commands

    def boot(self, network=None, hostname="machine", until=None):
        """Starts systemd, and returns whether it came up, or has started the unit `until`. It gets a new network,
        unless the path of one is given."""
        if shutil.which("systemd-nspawn") is None or os.environ.get("ETCD_SWIFT_NO_NSPAWN"):
            return self.use_as_chroot()
        self.log = open(self.directory / "boot.log", "wb")
        place = f"--network-namespace-path={network}" if network else "--private-network"
        # In a shared cgroup, the systemd of one machine would delete the groups of the others' services.
        self.group = own_group(self.directory.name)
        enter = ["sh", "-c", 'echo $$ >"$0/cgroup.procs"; exec "$@"', str(self.group)] if self.group else []
        self.nspawn = subprocess.Popen(
            [*enter, "systemd-nspawn", "-q", "-D", str(self.path), "--boot", place, "--register=no",
             "--keep-unit", "--console=pipe", f"--hostname={hostname}",
             "-M", f"etcd-it-{hostname}-{os.getpid()}"],
            stdin=subprocess.DEVNULL, stdout=self.log, stderr=self.log,
            env=dict(os.environ, SYSTEMD_NSPAWN_UNIFIED_HIERARCHY="1"))
        deadline = time.monotonic() + BOOT_SECONDS
        while time.monotonic() < deadline and self.nspawn.poll() is None:
            children = pathlib.Path(
                f"/proc/{self.nspawn.pid}/task/{self.nspawn.pid}/children").read_text().split()
            self.leader = int(children[0]) if children else None
            if self.leader is not None:
                question = ["is-active", until] if until else ["is-system-running"]
                state = self.run("systemctl", *question).stdout.strip()
                if state in ("running", "degraded", "active"):
                    return True
            time.sleep(0.3)
        self.shut_down()
        return self.use_as_chroot()

    def use_as_chroot(self):
        """Mounts /proc, which the system's tools need in a chroot, too."""
        subprocess.run(["mount", "-t", "proc", "proc", str(self.file("/proc"))], check=True)
        return False

    def run(self, *words, seconds=120, check=False):
        """Runs a command in the booted system, or else in a chroot with its own network."""
        if self.leader is not None:
            inside = ["nsenter", "-t", str(self.leader), "-m", "-u", "-i", "-n", "-p", "--"]
        else:
            inside = ["chroot", str(self.path)]
        clean = {"PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
                 "LANG": "C.UTF-8", "DEBIAN_FRONTEND": "noninteractive", "HOME": "/root"}
        done = subprocess.run([*inside, *words], env=clean, timeout=seconds, text=True,
                              stdin=subprocess.DEVNULL, capture_output=True)
        if check:
            assert done.returncode == 0, f"{' '.join(words)}:\n{done.stdout}{done.stderr}"
        return done

    def shut_down(self):
        if self.nspawn is None:
            return
        if self.leader is not None and self.nspawn.poll() is None:
            # Kills the system without a shutdown, because nothing of it is needed again.
            os.kill(self.leader, signal.SIGKILL)
        else:
            self.nspawn.kill()
        self.nspawn.wait(30)
        self.log.close()
        for folder, _, _ in os.walk(self.group, topdown=False) if self.group else []:
            with contextlib.suppress(OSError):
                os.rmdir(folder)
        self.nspawn = self.leader = None

    def close(self):
        self.shut_down()
        subprocess.run(["umount", "-R", str(self.path)], check=False)
        shutil.rmtree(self.directory, ignore_errors=True)


class SystemdUnit:
    """A unit of a booted system."""

    def __init__(self, root, name):
        self.root, self.name = root, name

    def start(self):
        self.root.run("systemctl", "start", self.name, check=True)

    def stop(self):
        self.root.run("systemctl", "stop", self.name, check=True)

    def is_active(self):
        return self.root.run("systemctl", "is-active", self.name).stdout.strip() == "active"

    def pid(self):
        return int(self.root.run("systemctl", "show", "-p", "MainPID", "--value",
                                 self.name).stdout)


class UnitDouble:
    """A stand-in for systemd on machines where it cannot run. It gives the program of one unit its environment, its
    user and the notification socket. The chroot shares the machine's network."""

    def __init__(self, root, name):
        self.root = root
        self.text = root.file(f"/lib/systemd/system/{name}").read_text()
        self.process = None

    def values(self, key):
        return [line.partition("=")[2] for line in self.text.splitlines()
                if line.startswith(key + "=")]

    def environment(self):
        found = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "NOTIFY_SOCKET": "/run/notify"}
        for line in self.values("Environment"):
            name, _, value = line.partition("=")
            found[name] = value.replace("%H", socket.gethostname())
        for path in self.values("EnvironmentFile"):
            for line in self.root.file(path.lstrip("-")).read_text().splitlines():
                name, equals, value = line.strip().partition("=")
                if equals and not name.startswith(("#", ";")):
                    found[name] = value.strip("\"'")
        return found

    def start(self):
        place = str(self.root.file("/run/notify"))
        if os.path.exists(place):
            os.unlink(place)
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as ears:
            ears.bind(place)
            os.chmod(place, 0o777)
            ears.settimeout(harness.READY_SECONDS)
            user = self.values("User")[0]
            self.process = subprocess.Popen(
                ["chroot", f"--userspec={user}:{user}", str(self.root.path),
                 *self.values("ExecStart")[0].split()], env=self.environment(),
                stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
            while "READY=1" not in ears.recv(4096).decode():
                pass

    def stop(self):
        self.process.terminate()
        assert self.process.wait(harness.READY_SECONDS) == 0

    def is_active(self):
        return self.process is not None and self.process.poll() is None

    def pid(self):
        return self.process.pid


if __name__ == "__main__":
    try:
        fill_cache()
    except NotPossible as reason:
        print(f"no Debian system for the tests of packages: {reason}")
