"""A crash leaves a record in every log. The debug symbols turn that record into source lines."""

import datetime
import json
import os
import re
import resource
import signal

import pytest

import harness
from v3_client import Client

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="Go reports in its own way")


def record_in(text):
    records = [json.loads(line) for line in text.splitlines() if "has crashed" in line]
    assert len(records) == 1, text
    return records[0]


def functions(record):
    """Returns the functions of the stack trace, as the command of the manual resolves them."""
    return harness.run(["addr2line", "-fipe", harness.OURS, *record["stack"].split()],
                       check=True, seconds=300).stdout


@pytest.mark.parametrize("name", ["SIGSEGV", "SIGBUS", "SIGILL", "SIGTRAP", "SIGABRT", "SIGFPE"])
def test_record(start, tmp_path, name):
    path = tmp_path / "etcd.log"
    member = start(flags=["--log-outputs", str(path)])
    threads = os.listdir(f"/proc/{member.pid}/task")
    member.signal(signal.Signals[name])
    assert member.wait_exit() == -signal.Signals[name]
    record = record_in(member.log())
    assert record == record_in(path.read_text())
    assert (record["level"], record["signal"]) == ("fatal", name)
    assert record["sender-pid"] == str(os.getpid())
    assert record["thread"] and str(record["thread-id"]) in threads
    assert f"Build ID: {record['build-id']}\n" in harness.run(["readelf", "-n", harness.OURS]).stdout
    assert f"etcd-swift Version: {record['version']}\n" in harness.run(
        [harness.OURS, "--version"]).stdout
    assert re.fullmatch(r"0x[0-9a-f]+( 0x[0-9a-f]+)+", record["stack"])
    age = datetime.datetime.now(datetime.UTC) - datetime.datetime.fromisoformat(record["ts"])
    assert abs(age.total_seconds()) < 600


def test_database_that_is_truncated_under_its_mapping(start):
    """Causes a real memory fault on a thread of the member."""
    member = start()
    with Client(member.client) as client:
        for number in range(20):
            client.put(f"key{number}", "secret" * 10_000)
    member.terminate()
    member.start().wait_ready()
    os.truncate(os.path.join(member.data_dir, "member/snap/db"), 0)
    with Client(member.client) as client:
        client.call("Range", key="key", range_end="kez", timeout=5)
    assert member.wait_exit() == -signal.SIGBUS
    record = record_in(member.log())
    assert record["signal"] == "SIGBUS" and record["fault-address"].startswith("0x")
    assert "Bolt" in functions(record)


@pytest.mark.parametrize("flags, is_allowed", [([], False), (["--core-dumps"], True)])
def test_limit_of_core_dumps(start, flags, is_allowed):
    _, hard = resource.getrlimit(resource.RLIMIT_CORE)
    member = start(flags=flags)
    assert resource.prlimit(member.pid, resource.RLIMIT_CORE)[0] == (
        hard if is_allowed else min(hard, 1, key=lambda limit: limit % (1 << 64)))
    with open(f"/proc/{member.pid}/coredump_filter") as kinds:
        has_memory = int(kinds.read(), 16) & 1 == 1
    assert has_memory == is_allowed
    assert ("core dumps are" in member.log()) == is_allowed
