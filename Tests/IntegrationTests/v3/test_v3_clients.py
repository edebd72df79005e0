"""Programs that use etcd3, aetcd and etcd3gw get the same results from our member as from etcd 3.5: keys, transactions,
watches, leases, locks, members, maintenance and snapshots (v3_scenarios.py)."""

import concurrent.futures
import importlib.util
import os
import sys

import pytest

import harness
import v3_reference

SCRIPT = os.path.join(os.path.dirname(os.path.abspath(__file__)), "v3_scenarios.py")
LIBRARIES = ["etcd3", "aetcd", "etcd3gw"]

pytestmark = [pytest.mark.release("3.5"),
              pytest.mark.skipif(not v3_reference.HAVE35, reason=v3_reference.WHY35)]


def play(library, member):
    environment = {"PYTHONWARNINGS": "ignore"}
    if library == "etcd3":
        # The generated messages of etcd3 are older than protobuf 4.
        environment["PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION"] = "python"
    done = harness.run([sys.executable, SCRIPT, library, str(member.address[1])], 90, environment)
    assert done.returncode == 0, (member.binary, done.stdout, done.stderr)
    return done.stdout.splitlines()


@pytest.mark.parametrize("library", LIBRARIES)
def test_scenario(library, start):
    if importlib.util.find_spec(library) is None:
        pytest.skip(f"needs the Python package {library}")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        theirs, ours = pool.map(play, [library] * 2, [start(binary=v3_reference.ETCD35), start()])
    assert ours == theirs
