"""Builds the packages for the tests, and says what they contain."""

import hashlib
import os
import re
import shutil
import subprocess

import pytest

import debian_mirror
import debian_root
import harness

PACKAGE = harness.ROOT / "scripts/package.sh"
CONF = "/etc/etcd-swift/etcd-swift.conf"
DATA = "/var/lib/etcd-swift"
NEWER = "9.9.9-1"
# The programs without which scripts/package.sh would try to install packages.
TOOLS = {"deb": ["dh", "fakeroot"], "rpm": ["rpmbuild"], "tarball": [], "image": ["dpkg-scanpackages", "jq"]}
# For each kind of package: the command that unpacks it, the program, and the directory of the documents.
LAYOUTS = {
    "deb": ('dpkg-deb -x "$0" .', "usr/bin/etcd-swift", "usr/share/doc/etcd-swift"),
    "rpm": ('rpm --root "$PWD" --nodeps --noscripts --nosignature -i "$0"', "usr/bin/etcd-swift",
            "usr/share/doc/etcd-swift"),
    "tarball": ('tar xzf "$0" --strip-components=1', "etcd", ".")}


def require_tools(*tools):
    if not harness.IS_PORTABLE:
        pytest.skip("needs the portable program")
    for tool in tools:
        if shutil.which(tool) is None:
            pytest.skip(f"needs {tool}")


def build(kind, tmp_path_factory):
    """Returns the package's path. The first process that needs a kind of package builds it for the whole run."""
    require_tools(*TOOLS[kind])
    place = tmp_path_factory.getbasetemp()
    directory = (place.parent if "PYTEST_XDIST_WORKER" in os.environ else place) / kind
    with harness.locked(f"package-{kind}"):
        if directory.exists():
            return str(*directory.glob("etcd-swift*"))
        mirror = debian_mirror.environment() if kind == "image" else {}
        done = harness.run([str(PACKAGE), kind], seconds=300, environment=mirror | {
            "ETCD_SWIFT_BINARY": harness.OURS, "ETCD_SWIFT_PACKAGES": str(directory),
            "PACKAGE_FAST": "1"})
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout.split()[-1]


def booted(closing):
    """Returns a new Debian system that runs systemd, or skips the test."""
    try:
        root = closing(debian_root.make())
    except debian_root.NotPossible as reason:
        pytest.skip(str(reason))
    if not root.boot():
        pytest.skip("systemd does not boot in systemd-nspawn here")
    return root


def make_newer(deb, directory, version=NEWER):
    """Repacks the same files as a later release of the package."""
    subprocess.run(["dpkg-deb", "-R", deb, str(directory / "tree")], check=True)
    control = directory / "tree/DEBIAN/control"
    control.write_text(re.sub(r"(?m)^Version: .*$", f"Version: {version}", control.read_text()))
    # The conffile changes, too. The administrator's version must be kept.
    conf = directory / "tree" / CONF.lstrip("/")
    conf.write_text(conf.read_text() + f"# Release {version} has more to say.\n")
    made = str(directory / f"etcd-swift_{version}.deb")
    subprocess.run(["dpkg-deb", "--root-owner-group", "-Zgzip", "-z1", "-b",
                    str(directory / "tree"), made], check=True, stdout=subprocess.DEVNULL)
    return made


def checksum(path):
    with open(path, "rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def output(*words, **options):
    done = harness.run(words, **options)
    assert done.returncode == 0, done
    return done.stdout
