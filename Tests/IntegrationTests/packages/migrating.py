"""What the tests of `migrate` share: a machine with our package, and a single etcd with keys on it."""

import os

import pytest

import harness
import image_engine
import package_tools
from machine import ADDRESSES, BLOCKS, Machine

UNIT = "/etc/systemd/system/etcd.service"
OURS = "/usr/bin/etcd-swift"
# Debian's unit is installed. etcd 3.4 serves the v2 API only with this setting.
DEBIAN = {"/etc/default/etcd": 'ETCD_ENABLE_V2="true"\n'}
WRAPPER = {"/usr/local/bin/etcd": "#!/bin/sh\nexec /usr/bin/etcd --enable-v2 --data-dir /var/lib/etcd/wrapped\n",
           UNIT: "[Service]\nType=notify\nUser=etcd\nExecStart=/usr/local/bin/etcd\n"}


@pytest.fixture(scope="module")
def deb(tmp_path_factory):
    return package_tools.build("deb", tmp_path_factory)


@pytest.fixture
def set_up(deb, closing):
    """set_up(name) makes a machine with the package."""
    if os.geteuid() != 0:
        pytest.skip("needs root")
    wire = closing(image_engine.Machines(ADDRESSES))

    def make(name="alone"):
        machine = closing(Machine(name, wire, deb))
        machine.shell(BLOCKS["install"])
        return machine
    return make


def start_etcd(machine, files):
    for path, text in files.items():
        machine.file(path).parent.mkdir(exist_ok=True)
        machine.file(path).write_text(text)
        machine.file(path).chmod(0o755 if text.startswith("#!") else 0o644)
    machine.shell("systemctl daemon-reload; systemctl start --no-block etcd")


def with_keys(machine, files):
    """Starts a single etcd, and writes the key `old` with both APIs."""
    start_etcd(machine, files)
    wait_for_health(machine)
    # The hashes of both programs must also agree after a compaction at a deletion.
    machine.shell("export ETCDCTL_API=3; etcdctl put gone 1; etcdctl del gone; etcdctl compaction 3")
    put(machine, "old")
    return machine


def put(machine, name):
    machine.shell(f"ETCDCTL_API=3 etcdctl put {name} v3; ETCDCTL_API=2 etcdctl set dir/{name} 'v2 $x'")


def state(machine, service="etcd"):
    """Returns the running program, its user and its keys."""
    return "\n".join([*machine.program(service), ""]) + machine.shell("""
        ETCDCTL_API=3 etcdctl get --prefix ''
        export ETCDCTL_API=2
        for key in $(etcdctl ls -r -p --sort | grep -v /$); do echo $key; etcdctl get $key; done""")


def finished(state):
    return state.replace("etcd\n/usr/bin/etcd\n", f"etcd-swift\n{OURS}\n")


def wait_for_health(machine):
    harness.eventually(lambda: machine.attempt("etcd-swift ctl endpoint health").returncode == 0, 60, "a member")
