"""A member keeps its database if peers that run etcd send it a snapshot of other data (Documentation/Admission.md)."""

import glob
import shutil

import pytest

import harness
from corruption import SECONDS, fill, has_moved_files, last_entry, read, restore, wait_for_log

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd keeps nothing")
KEPT = "a snapshot of other data has replaced"


def write(member, api, prefix, count):
    if api == "v3":
        fill(member, count, prefix)
    for number in range(count if api == "v2" else 0):
        harness.eventually(lambda: member.put(f"/{prefix}{number}", "1").status in (200, 201), SECONDS, "a write")


def drop_entries(cluster, peers):
    """Restarts the peers, after which etcd has only the entries since its last snapshot."""
    for _ in range(2):
        for peer in peers:
            peer.terminate()
        for peer in peers:
            peer.start()
        cluster.leader()


@pytest.fixture
def cluster(closing, reference):
    binaries = [harness.OURS, reference, reference]
    return closing(harness.Cluster(binaries=binaries, flags=["--snapshot-count=20"])).start()


@pytest.mark.long_except("v3-beyond")
@pytest.mark.parametrize("api, peers_write", [("v3", "beyond"), ("v3", "nothing"), ("v2", "beyond"), ("v2", "nothing")])
def test_peers_were_emptied(cluster, closing, tmp_path, api, peers_write):
    own, *peers = cluster.members
    write(own, api, "key", 30)
    for member in cluster.members:
        member.kill()
    for peer in peers:
        shutil.rmtree(peer.data_dir)
        peer.start()
    write(peers[0].wait_ready(), api if peers_write == "beyond" else {"v2": "v3", "v3": "v2"}[api], "other", 90)
    drop_entries(cluster, peers)
    own.start()
    wait_for_log(own, "applied snapshot")
    assert has_moved_files(own)
    path = last_entry(own, KEPT)["path"]
    assert path == f"{own.data_dir}/member/damaged/1/snap/db"
    assert b"\netcd_swift_kept_databases 1\n" in own.wait_ready().request("GET", "/metrics").body
    report = harness.run([harness.OURS, "diagnose", "-w", "json", "--endpoints", own.client])
    assert "database-replaced" in report.stdout
    own.kill()
    wait_for_log(own.start(), KEPT)
    assert glob.glob(f"{own.data_dir}/member/damaged/*/snap/db") == [path]

    rescue = closing(harness.Member("rescue"))
    restore(rescue, path, "--skip-hash-check")
    rescue.start().wait_ready()
    assert len(read(rescue, "key") if api == "v3" else rescue.get("/").json()["node"]["nodes"]) == 30


def test_follower_that_lags_keeps_nothing(cluster):
    own, *peers = cluster.members
    for api in ("v2", "v3"):
        write(own, api, "key", 5)
    own.terminate()
    for api in ("v2", "v3"):
        write(peers[0], api, "key", 30)
    assert peers[0].gateway("kv/compaction", revision=30, physical=True).status == 200
    drop_entries(cluster, peers)
    wait_for_log(own.start(), "applied snapshot")
    assert not has_moved_files(own)
