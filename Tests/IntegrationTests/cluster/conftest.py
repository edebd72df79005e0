"""The fixtures that the tests of clusters share. They import late what needs grpcio, so that its absence skips the
tests instead of stopping pytest."""

import pytest

import harness
from corruption import fill, flip


@pytest.fixture
def newcomer(closing):
    """Returns a function (cluster, name, *flags) that creates a member with --join, without starting it."""
    from joining import Newcomer

    def make(cluster, name, *flags, **arguments):
        member = closing(Newcomer(name, flags=flags, **arguments))
        member.urls = [other.client for other in cluster.members]
        return member
    return make


@pytest.fixture
def from_etcd(closing, start, reference, tmp_path):
    """Returns a stopped cluster that etcd has run since a restore. A value has changed in the database of the
    first member, where no checksum covers it."""
    import releases

    source = start(binary=reference)
    keys = fill(source, 5)
    releases.save(source, tmp_path / "backup")
    cluster = closing(harness.Cluster(binaries=[reference] * 3))
    for member in cluster.members:
        assert releases.GO[0].restore(tmp_path / "backup", member)[0] == 0
    cluster.start()
    for member in cluster.members:
        member.terminate()
        member.binary, member.flags = harness.OURS, ["--compare-interval=300ms"]
    flip(cluster.members[0], "database", "value-3-")
    return cluster, keys
