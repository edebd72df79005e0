"""The space of the v3 database: the quota, the alarm that ends by itself, and the file that shrinks."""

import os

import pytest

import harness
from v3_client import Client, done

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd's file never shrinks")

MEGABYTE = b"x" * 1_000_000


def compact(client):
    """Drops all old versions, and returns when they are deleted."""
    revision = done(client.call("Status")).header.revision
    done(client.call("Compact", revision=revision, physical=True))


def test_alarm_ends_by_itself(start):
    member = start(flags=["--quota-backend-bytes", str(8 << 20)])
    with Client(member.client) as client:
        answers = [client.call("Put", key="filler", value=MEGABYTE) for _ in range(20)]
        assert answers[5].ok and answers[-1].code == "RESOURCE_EXHAUSTED"
        assert done(client.call("Alarm")).alarms
        assert client.call("Put", key="small").code == "RESOURCE_EXHAUSTED"
        compact(client)
        harness.eventually(lambda: not done(client.call("Alarm")).alarms, 20, "its end")
        client.put("small")


def test_file_shrinks(start):
    """The file shrinks while the member serves."""
    member = start()
    database = os.path.join(member.data_dir, "member/snap/db")
    with Client(member.client) as client:
        for number in range(60):
            client.put("large", MEGABYTE)
            client.put(f"small/{number:02}", "x" * 1000)
        harness.eventually(lambda: os.path.getsize(database) > 60_000_000, 10, "a large file")
        compact(client)
        harness.eventually(lambda: os.path.getsize(database) < 20 << 20, 60, "a smaller file")
        assert len(client.get("small/", range_end=b"small0").kvs) == 60
        assert client.get("large").kvs[0].value == MEGABYTE
    member.terminate()
    check = harness.run([harness.OURS, "check", "--data-dir", member.data_dir])
    assert check.returncode == 0, check.stdout + check.stderr
    member.start().wait_ready()
    with Client(member.client) as client:
        assert client.get("large").kvs[0].value == MEGABYTE
