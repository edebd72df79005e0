"""The memory of a member that is only written to."""

import contextlib
import pathlib
import re

import pytest

import harness
from v3_client import Client

COMMITS, PUTS, VALUE_BYTES = 150, 100, 6_000


def resident_database_bytes(member):
    mappings = pathlib.Path(f"/proc/{member.pid}/smaps").read_text()
    sizes = re.findall(r"/snap/db\n(?:.*\n)*?Rss: +(\d+) kB", mappings)
    assert sizes
    return sum(map(int, sizes)) << 10


@pytest.mark.skipif(harness.TESTING_REFERENCE, reason="keeps the pages that commits have read")
def test_written_pages_do_not_stay_resident():
    with contextlib.closing(harness.single()) as member, Client(member.client) as client:
        puts = [{"request_put": {"key": f"k{n}", "value": b"v" * VALUE_BYTES}} for n in range(PUTS)]
        for _ in range(COMMITS):
            assert client.call("Txn", success=puts).ok
        # The file has 130 MB. The last 4 MiB of it may be resident, and some branches.
        assert resident_database_bytes(member) < 6 << 20
