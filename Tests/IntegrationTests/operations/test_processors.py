"""The threads of a member follow its affinity and GOMAXPROCS."""

import json
import os
import pathlib

import pytest

import harness

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="has no event loops")


def event_loops(member):
    names = pathlib.Path(f"/proc/{member.pid}/task").glob("*/comm")
    return sum(name.read_text().startswith("NIO-ELT") for name in names)


@pytest.mark.parametrize("setting, descriptors, processors, loops", [
    ("", 4096, 1, 1), ("16", 4096, 16, 16), ("many", 4096, 1, 1), ("64", 240, 64, 10),
], ids=["affinity", "setting", "invalid setting", "few descriptors"])
def test_event_loops(closing, setting, descriptors, processors, loops):
    member = closing(harness.Member("infra0", environment={"GOMAXPROCS": setting}))
    member.wrapper = ["taskset", "-c", str(min(os.sched_getaffinity(0))), "prlimit", f"--nofile={descriptors}"]
    member.start().wait_ready()
    assert event_loops(member) == loops
    start = next(json.loads(line) for line in member.log().splitlines() if "starting an etcd server" in line)
    assert (start["max-cpu-set"], start["max-cpu-available"]) == (processors, 1)
    assert ("ignoring GOMAXPROCS" in member.log()) == (setting == "many")
