"""Lists of v2 keys that are larger than the memory budget of their member."""

import contextlib
import json

import pytest

import harness
import little_memory
import rawhttp

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="keeps each response in memory")
KEYS, VALUE_BYTES = 140, 100_000
LIST = "/v2/keys/d?recursive=true&sorted=true"


def fill(member, letter, count=KEYS):
    for number in range(count):
        assert member.put(f"/d/{number:03}", letter * VALUE_BYTES).status in (200, 201)


def assert_whole(body, letter="a"):
    nodes = json.loads(body)["node"]["nodes"]
    assert [node["key"] for node in nodes] == [f"/d/{number:03}" for number in range(KEYS)]
    assert all(node["value"] == letter * VALUE_BYTES for node in nodes)


def begin_list(server, closing):
    wire = closing(rawhttp.Wire(server.address, timeout=60))
    wire.send(rawhttp.encode("GET", LIST))
    assert wire.head().status == 200
    return wire


def rest_of(wire):
    return b"".join(iter(wire.chunk, b""))


@pytest.fixture
def member(closing):
    """A member with 14 MB of v2 keys, and a budget of 6 MiB."""
    member = little_memory.limited(closing(harness.Member("small")), 64).start().wait_ready()
    fill(member, "a")
    return member


def test_whole_list(member, closing):
    assert_whole(member.request("GET", "/v2/keys/d").body)
    assert_whole(harness.run(["curl", "-sSf", "--http2-prior-knowledge", member.client + LIST], check=True).stdout)
    proxy = little_memory.limited(closing(harness.Member("proxy")), 64)
    proxy.start(command=["--proxy=on", "--data-dir", proxy.data_dir, "--listen-client-urls", proxy.client,
                         "--initial-cluster", member.initial_cluster])
    harness.eventually(lambda: proxy.get("/d/000").status == 200, 30, "the proxy")
    assert_whole(proxy.request("GET", LIST + "&quorum=true").body)
    exported = harness.run([harness.OURS, "ctl", "--endpoints", member.client, "export", "--v2", "/d"])
    assert exported.returncode == 0 and f"{KEYS} exported" in exported.stderr, exported.stderr


def test_paused_readers_share_the_store(member, closing):
    readers = [begin_list(member, closing) for _ in range(12)]
    # Each old value counts once, not once for each reader.
    for number in range(KEYS - 10, KEYS):
        member.put(f"/d/{number:03}", "b" * VALUE_BYTES)
    harness.eventually(lambda: little_memory.metric(member) > 10 * VALUE_BYTES, 30, "counted values")
    for wire in readers[:2]:
        assert_whole(rest_of(wire))
    assert little_memory.metric(member, "evictions_total") == 0


@pytest.mark.long
def test_reader_that_keeps_old_values_is_cut_off(member, closing):
    readers = []
    for letter in "bc":
        readers.append(begin_list(member, closing))
        fill(member, letter)
    harness.eventually(lambda: little_memory.metric(member, "evictions_total"), 30, "an eviction")
    whole = 0
    for wire, letter in zip(readers, "ab", strict=True):
        # A response that is cut off lacks its last chunk.
        with contextlib.suppress(ConnectionError):
            assert_whole(rest_of(wire), letter)
            whole += 1
    assert whole < len(readers)
    assert_whole(member.request("GET", LIST).body, "c")
    harness.eventually(lambda: little_memory.metric(member) < 1 << 17, 30, "an unused budget")
