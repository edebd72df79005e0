"""A member with many keys saves their index, so that it need not read all records at its next startup."""

import os

import pytest

import harness
from recovery import assert_recovered
from v3_cases import op_put
from v3_client import Client, done

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd has no such file")

# A few more than the changes after which the index is saved.
KEYS = 102_400
PER_TXN = 128
CHANGED = {"key/000099": "v", "key/000100": None, "key/000300": "new"}


def test_start_after_a_kill(start):
    member = start()
    with Client(member.client) as client:
        for first in range(0, KEYS, PER_TXN):
            client.txn(success=[op_put(f"key/{n:06}", "v") for n in range(first, first + PER_TXN)])
        harness.eventually(lambda: "saved key index" in member.log(), 30, "a saved index")
        # A compaction deletes some of these later changes.
        client.delete("key/000100", range_end=b"key/000200")
        client.put("key/000300", "new")
        revision = done(client.call("Status")).header.revision
        done(client.call("Compact", revision=revision, physical=True))
        client.put("later", "v")
    member.kill()
    for _ in range(2):
        assert_recovered([member.start()], CHANGED)
        with Client(member.client) as client:
            assert client.get("key/", range_end=b"key0", count_only=True).count == KEYS - 100
            assert [kv.key for kv in client.get("key/000099", range_end=b"key/000201").kvs] == [
                b"key/000099", b"key/000200"]
            assert client.get("key/000300").kvs[0].value == b"new"
            assert client.get("later").count == 1
        member.terminate()
    assert member.log().count("restored saved key index") == 2
    # Without the file, the member reads the records at startup.
    files = os.path.join(member.data_dir, "member/index")
    for name in os.listdir(files):
        os.unlink(os.path.join(files, name))
    assert_recovered([member.start()], CHANGED)
    with Client(member.client) as client:
        assert client.get("key/", range_end=b"key0", count_only=True).count == KEYS - 100
    assert member.log().count("restored saved key index") == 2
