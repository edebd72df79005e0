"""The threads of a member follow its affinity, GOMAXPROCS and its limits."""

import json
import os
import pathlib

import pytest

import harness

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="has no event loops")


def event_loops(member):
    """Returns the number of event loops for clients. Two more are for the peer port and for Raft."""
    names = pathlib.Path(f"/proc/{member.pid}/task").glob("*/comm")
    return sum(name.read_text().startswith("NIO-ELT") for name in names) - 2


@pytest.mark.parametrize("setting, loops", [
    ("", 1), ("16", 16), ("many", 1), ("64", 18),
], ids=["affinity", "setting", "invalid setting", "few descriptors"])
def test_event_loops(closing, setting, loops):
    member = closing(harness.Member("infra0", environment={"GOMAXPROCS": setting}))
    member.wrapper = ["taskset", "-c", str(min(os.sched_getaffinity(0))), "prlimit", "--nofile=1024"]
    member.start().wait_ready()
    assert event_loops(member) == loops
    start = next(json.loads(line) for line in member.log().splitlines() if "starting an etcd server" in line)
    assert (start["max-cpu-set"], start["max-cpu-available"]) == (loops, 1)
    assert ("ignoring GOMAXPROCS" in member.log()) == (setting == "many")
    assert ("using fewer processors" in member.log()) == (setting == "64")


def test_few_threads(closing):
    """Stacks count as data, so this limit allows about 60 threads. Unlike the process limit, it applies to root."""
    member = closing(harness.Member("infra0", environment={"GOMAXPROCS": "64"}))
    member.wrapper = ["prlimit", f"--stack={8 << 20}", f"--data={512 << 20}"]
    member.start().wait_ready()
    assert 2 <= event_loops(member) < 16 and "using fewer processors" in member.log()
