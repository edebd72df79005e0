"""What the chosen tests need, what this machine lacks of it, and its installation."""

import contextlib
import math
import os
import pathlib
import shutil
import subprocess
import sys
import time

import commands

# The Debian packages for each folder of Tests/IntegrationTests. Each one needs those of EVERY_FOLDER.
EVERY_FOLDER = "age curl etcd-client etcd-server openssl python3-venv"
FOLDERS = {
    "clients": "nftables nginx",
    "cluster": "dnsmasq-base iproute2 nftables strace",
    "consistency": "nftables strace",
    "operations": "chromium libnss3-tools prometheus strace",
    "packages": "ccache debhelper debian-archive-keyring debootstrap dpkg-dev fakeroot iproute2 jq "
                "man-db prometheus rpm systemd-container umoci",
    "security": "chromium dnsmasq-base prometheus",
    "v2": "nghttp2-client",
    "v3": "",
}
# What only the long tests of a folder need.
LONG_FOLDERS = {"operations": "fish git-lfs jq zsh",
                "packages": "busybox-static fish gnupg lintian rpmlint skopeo zsh",
                "security": "default-jdk-headless libcurl3-nss nss-plugin-pem"}
# The Debian packages for the other stages.
STAGES = {"lint": "python3-venv", "swift": "age", "smoke": "curl openssl python3-venv", "threads": "python3-venv"}
PORTABLE_PROGRAM = ["binutils", "libjemalloc-dev"]
# Debian has neither Helm nor an API server, so they come from conda-forge: by the names of their programs.
KUBERNETES = {"helm": "kubernetes-helm=4.2", "kube-apiserver": "kubernetes-server=1.34",
              "kubectl": "kubernetes-client=1.34"}
KUBERNETES_PLACE = os.path.abspath(".build/kubernetes")

IS_DEBIAN = bool(shutil.which("apt-get"))
IS_ROOT = os.geteuid() == 0


def usable_cores():
    """Returns the cores of our affinity, or fewer if this is a container with a CPU quota."""
    # The files of the second and the first version of cgroups. Without a quota, they have "max" and -1.
    for names in (["cpu.max"], ["cpu/cpu.cfs_quota_us", "cpu/cpu.cfs_period_us"]):
        with contextlib.suppress(OSError, ValueError):
            words = " ".join(pathlib.Path("/sys/fs/cgroup", name).read_text() for name in names).split()
            quota, period = map(int, words)
            if quota > 0:
                return min(commands.CORES, math.ceil(quota / period))
    return commands.CORES


def idle_cores(seconds=0.5):
    """Measures how many cores of our affinity are idle. The load average would still show our own build."""
    names = {f"cpu{number}" for number in os.sched_getaffinity(0)}

    def idle_seconds():
        rows = map(str.split, pathlib.Path("/proc/stat").read_text().splitlines())
        # A core that waits for a disk is idle too.
        return sum(int(row[4]) + int(row[5]) for row in rows if row[0] in names) / os.sysconf("SC_CLK_TCK")
    before = idle_seconds()
    time.sleep(seconds)
    return round((idle_seconds() - before) / seconds)


def packages_of(folders, has_long_tests):
    lists = [FOLDERS[folder] + " " + EVERY_FOLDER for folder in folders]
    lists += [LONG_FOLDERS.get(folder, "") for folder in folders if has_long_tests]
    return sorted({*" ".join(lists).split()})


def missing(*packages):
    """Returns those of these arguments of scripts/install.sh that are not installed, as package names."""
    listing = commands.run(["scripts/install.sh", "--list", *packages], captures=True)
    return [*packages] if listing.error else listing.output.split()


def may_install():
    """Returns whether we are root, or sudo lets us be. At a terminal, sudo may ask for a password."""
    if IS_ROOT or not shutil.which("sudo"):
        return IS_ROOT
    return subprocess.run(["sudo", *([] if sys.stdin.isatty() else ["-n"]), "true"]).returncode == 0


def has_python_for_tests():
    """Returns whether scripts/venv.sh can do its work without installing a system package."""
    return sys.version_info >= (3, 11) and any(
        not commands.run(["python3", "-c", f"import {module}"], captures=True).error for module in ("ensurepip", "pip"))


def missing_kubernetes(has_long_tests):
    """Returns the packages of conda-forge that the tests of the chart lack, if micromamba can install them."""
    programs = [*KUBERNETES] if has_long_tests else ["helm"]
    path = f"{KUBERNETES_PLACE}/bin:{os.environ['PATH']}"
    if not shutil.which("micromamba") or all(shutil.which(name, path=path) for name in programs):
        return []
    return [KUBERNETES[name] for name in programs]


def install_kubernetes(stage, packages):
    commands.step(stage, "micromamba", "create", "-qy", "-p", KUBERNETES_PLACE, "--override-channels",
                  "-c", "conda-forge", *packages)
