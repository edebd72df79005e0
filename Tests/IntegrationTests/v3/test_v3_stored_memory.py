"""A member with little memory can delete what it has stored, and start again. `scripts/bench.sh overload`
has the same steps at their real sizes, under limits that the kernel enforces."""

import contextlib

import pytest

import harness
import little_memory
from peak_memory import peak_memory
from v3_client import Client, done

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd does not read its memory limit")
MIB = 1 << 20
ALL = {"key": "k/", "range_end": "k0"}


@contextlib.contextmanager
def at_most(member, mib):
    """Checks that the member never has more anonymous memory during a `with` block."""
    with peak_memory(member, pause=0.005) as peak:
        yield
    assert 0 < peak.mebibytes <= mib


def small_member(closing, *flags):
    return little_memory.limited(closing(harness.Member("small", flags=list(flags))), 64).start().wait_ready()


def test_a_start_does_not_hold_the_wal(closing):
    member = small_member(closing)
    client = closing(Client(member.client))
    for number in range(100):
        client.put(f"k/{number}", b"v" * MIB)
    member.kill()
    with at_most(member, 64):
        member.start().wait_ready()
    assert done(client.call("Range", **ALL, count_only=True)).count == 100


def test_it_refuses_keys_in_time_and_can_delete_them(closing):
    member = small_member(closing, "--max-txn-ops=2000")
    client = closing(Client(member.client))
    with at_most(member, 64):
        for batch in range(100):
            answer = client.call("Txn", success=[{"request_put": {"key": f"k/{batch:03}/{number:04}" + "-" * 400}}
                                                 for number in range(2000)])
            if not answer.ok:
                break
        assert "database space exceeded" in answer.message
        count = done(client.call("Range", **ALL, count_only=True)).count
        with client.watch(**ALL, fragment=True) as watch:
            revision = done(client.call("DeleteRange", **ALL)).header.revision
            while count > 0:
                count -= len(watch.next().events)
        assert count == 0
        done(client.call("Compact", revision=revision, physical=True))
    assert "the stored data fills its share of the memory" in member.log()
    harness.eventually(lambda: client.call("Put", key="k/again").ok, 60, "the end of the alarm")


def test_a_request_that_can_never_fit_is_rejected(closing):
    member = small_member(closing, f"--max-request-bytes={64 * MIB}", "--enable-v2")
    client = closing(Client(member.client))
    answer = client.call("Put", key="k/grpc", value=b"v" * 8 * MIB)
    assert answer.code == "RESOURCE_EXHAUSTED" and "does not fit into the server's memory" in answer.message
    limit = int(answer.message.split(" vs. ")[1].split(")")[0])
    v2 = member.request("PUT", "/v2/keys/large", form="value=" + "v" * 5 * MIB)
    assert v2.status == 400 and b"does not fit into the server's memory" in v2.body
    assert member.request("GET", "/v2/keys/large").status == 404
    assert done(client.call("Range", **ALL)).count == 0
    client.put("k/fits", b"v" * (limit - 1000))
