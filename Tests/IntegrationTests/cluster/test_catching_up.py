"""A member that is behind catches up with at most one snapshot. The leader sends it the entries that are no longer
in memory from the WAL. `scripts/bench.sh catchup` has such cases at full size."""

import concurrent.futures
import contextlib
import pathlib
import random
import socket
import threading

import pytest

import harness
import little_memory
from leadership import make_leader
from recovery import assert_recovered
from relay import Relay
from releases import agree
from v2_stores import lengthen_raft_log, snapshots_sent
from v3_client import Client

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd sends entries only from its memory")

SHORT_RAFT_LOG = ["--snapshot-count=100", "--snapshot-catchup-entries=50"]
LARGE_VALUE_BYTES = 50_000


class SnapshotGate(Relay):
    """A relay that holds back snapshots until `opened` is set. All other requests pass."""

    def __init__(self, address):
        self.holds, self.opened = threading.Event(), threading.Event()
        super().__init__(address, lambda part, _: part)

    def finish_request(self, request, client_address):
        # The member gets no connection yet, because it would close one that stalls.
        with contextlib.suppress(OSError):
            if request.recv(64, socket.MSG_PEEK).startswith(b"POST /raft/snapshot"):
                self.holds.set()
                self.opened.wait()
        super().finish_request(request, client_address)

    def close(self):
        self.opened.set()
        super().close()


def write(member, prefix, count, value_bytes):
    """Puts `count` keys, each with an entry of its own, and returns them with their values."""
    writes = {f"{prefix}/{number}": random.randbytes(value_bytes) for number in range(count)}
    with Client(member.client) as client, concurrent.futures.ThreadPoolExecutor(16) as pool:
        def put(key):
            # A busy machine may cause an election.
            harness.eventually(lambda: client.call("Put", key=key, value=writes[key]).ok, 30, f"a put of {key}")
        list(pool.map(put, writes))
    return writes


def snapshot_index(member):
    """Returns the index of the last snapshot that the member has saved."""
    files = pathlib.Path(member.data_dir, "member/snap").glob("*.snap")
    return max((int(file.stem.partition("-")[2], 16) for file in files), default=0)


@pytest.mark.parametrize("flags", [SHORT_RAFT_LOG, []], ids=["short Raft log", "default flags"])
def test_writes_during_snapshot(closing, newcomer, flags):
    """While the snapshot for a new member is on its way, clients write more than the leader keeps in memory."""
    cluster = closing(harness.Cluster(1, flags=flags))
    leader = little_memory.limited(cluster.members[0], 32)
    cluster.start()
    writes = write(leader, "before", 10, 100)
    # A small snapshot fits into the socket buffers, so the leader does not take the held transfer for stalled.
    lengthen_raft_log(leader, megabytes=4)

    member = newcomer(cluster, "new", *flags)
    gate = closing(SnapshotGate(harness.address_of(member.peer)))
    member.flags += ["--listen-peer-urls", member.peer]
    member.peer = gate.url
    member.start()
    harness.eventually(gate.holds.is_set, 60, "a snapshot")
    writes |= write(leader, "during", 240, LARGE_VALUE_BYTES)
    gate.opened.set()

    assert_recovered([leader, member], writes)
    assert snapshots_sent([leader]) == 1


@pytest.mark.long_except("ours", "leader restarted")
@pytest.mark.parametrize("case", ["ours", "etcd", "leader restarted"])
def test_follower_returns(closing, request, case):
    """A follower lacks 3 MB of entries, which is less than the database. So it gets no snapshot."""
    binary = request.getfixturevalue("reference") if case == "etcd" else harness.OURS
    flags = ["--snapshot-count=50"] if case == "leader restarted" else []
    cluster = closing(harness.Cluster(binaries=[harness.OURS, harness.OURS, binary], flags=flags)).start()
    leader = make_leader(cluster, harness.OURS)
    follower = [member for member in cluster.members if member is not leader][-1]
    writes = write(leader, "before", 80, LARGE_VALUE_BYTES)
    agree(cluster.members)
    follower.terminate()
    earlier = snapshots_sent(cluster.members)

    if case == "leader restarted":
        # A member that starts reads only the entries after its last snapshot into memory.
        with Client(leader.client) as client:
            stopped_at = client.status().raftIndex
        writes |= write(leader, "missed", 300, 10_000)
        for member in cluster.alive():
            harness.eventually(lambda: snapshot_index(member) > stopped_at, 30, f"a snapshot of {member.name}")
            member.terminate()
            member.start().wait_ready()
    else:
        # etcd keeps 5 000 entries for its followers.
        writes |= write(leader, "missed", 5200, 500)

    follower.start()
    assert_recovered(cluster.members, writes)
    assert snapshots_sent(cluster.members) - earlier == 0
