"""A database with pages of 64 KiB, as etcd writes it on some arm64 hosts."""

import gzip
import mmap

import pytest

import harness
from corruption import REPAIRED, SECONDS, fill, flip, page_size, paths, restore, wait_for_log
from recovery import assert_recovered

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="runs both programs")

LARGE = 64 << 10
# etcd has no setting for the page size, but it keeps that of a file that it finds.
FILE_OF_BBOLT = harness.ROOT / "Tests/Storage/BoltTests/testdata/bbolt-65536.db.gz"
SHORT_RAFT_LOG = ["--snapshot-count=5", "--snapshot-catchup-entries=1"]


def give_large_pages(member):
    (path,) = paths(member, "database")
    path.parent.mkdir(parents=True)
    path.write_bytes(gzip.decompress(FILE_OF_BBOLT.read_bytes()))


def tool(*words):
    harness.run([harness.OURS, *map(str, words)], check=True)


def test_migration_tools_and_rollback(closing, reference, tmp_path):
    member = closing(harness.Member("m", reference))
    give_large_pages(member)
    keys = fill(member.start().wait_ready(), 3)
    for binary, flags in (harness.OURS, ["--emulated-version=3.4"]), (reference, []):
        member.terminate()
        tool("check", "--data-dir", member.data_dir)
        member.binary = binary
        keys |= fill(member.start(flags).wait_ready(), 3, f"after-{len(keys)}-")
        assert_recovered([member], keys)
    tool("snapshot", "save", tmp_path / "backup", "--endpoints", member.client)
    restore(member, tmp_path / "backup")
    member.binary = harness.OURS
    assert_recovered([member.start()], keys)
    assert page_size(member) == LARGE
    tool("ctl", "defrag", "--endpoints", member.client)
    assert page_size(member) == mmap.PAGESIZE
    assert_recovered([member], keys)


@pytest.mark.long_except("to small pages")
@pytest.mark.parametrize("large", [(0, 1), (2,)], ids=["to small pages", "to large pages"])
def test_snapshot_with_another_page_size(closing, large):
    cluster = closing(harness.Cluster(3, flags=SHORT_RAFT_LOG))
    for number in large:
        give_large_pages(cluster.members[number])
    first, second, late = cluster.start().members
    late.terminate()
    assert page_size(late) != page_size(first)
    keys = fill(first, 30)
    # After a restart, the peers no longer have the entries that the late member lacks.
    first.kill()
    second.kill()
    cluster.start()
    harness.eventually(lambda: page_size(late) == page_size(first), SECONDS, "the snapshot")
    assert_recovered(cluster.members, keys)
    late.terminate()
    flip(late, "database", "value-7-")
    wait_for_log(late.start(), REPAIRED)
    assert_recovered(cluster.members, keys)
