"""The definition of "recovered" (support/recovery.py) rejects what it must, and leaves nothing behind."""

import itertools

import pytest

import harness
import recovery
from corruption import fill
from recovery import NotServing, assert_recovered
from v3_client import Client


def test_writes_and_members(start, closing):
    member = start()
    keys = fill(member, 2)
    assert_recovered([member], keys, only="")
    with Client(member.client) as client:
        assert client.get("\0", range_end="\0").count == 2 and not client.call("LeaseLeases").leases
    for writes, options, error in [({"lost": "1"}, {}, "lost' is None"), ({"key0": "other"}, {}, "instead of b'other'"),
                                   ({}, {"only": "key"}, "key0' is unexpected"),
                                   (keys, {"down": [closing(harness.Member("absent"))]}, "lists .* instead of")]:
        with pytest.raises(AssertionError, match=error):
            assert_recovered([member], writes, seconds=0, **options)


@pytest.mark.parametrize("pattern", [[False], [False, True, True]], ids=["never", "by luck"])
def test_healthy_member_that_does_not_serve(start, monkeypatch, pattern):
    member, serves, check = start(), itertools.cycle(pattern), recovery.check_service
    closed = f"http://127.0.0.1:{harness.free_port()}"
    with pytest.raises(NotServing, match="the lease grant failed"):
        check(closed)
    monkeypatch.setattr(recovery, "check_service", lambda url, **rest: check(url if next(serves) else closed, **rest))
    monkeypatch.setattr(recovery, "PAUSE_SECONDS", 0)
    with pytest.raises(AssertionError, match="claims to be ready .*/health.* but has failed 4 attempts"):
        assert_recovered([member], {})
