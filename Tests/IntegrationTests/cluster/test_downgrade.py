"""Tests downgrades of a running cluster, one minor version at a time, and the startup of an older release
without a downgrade."""

import pytest

import examples
import harness
import v3_reference
from recovery import assert_recovered
from v3_client import Client, done

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="the reference has one release")


def run_as(member, release):
    """Restarts the member so that it emulates this release of etcd. With None, it follows the cluster version."""
    if member.alive():
        member.terminate()
    member.environment = {"ETCD_EMULATED_VERSION": release} if release else None
    return member.start()


def wait_for(members, release, *names):
    """Waits until all members report a release in these fields of /version."""
    def report():
        found = [member.request("GET", "/version").json() for member in members]
        return all(version[name].startswith(release + ".") for version in found for name in names)
    harness.eventually(report, 30, f"{names} {release} on all members")


def test_two_downgrades_and_an_upgrade():
    """The keys of both APIs stay, and etcd 3.5 can run on the data directory afterwards."""
    with harness.Cluster(3) as cluster:
        cluster.write_anywhere("/kept", "v2")
        wait_for(cluster.members, "3.7", "etcdserver", "etcdcluster", "storage")
        for step, (current, target) in enumerate([("3.7", "3.6"), ("3.6", "3.5")]):
            with Client(cluster.members[0].client) as client:
                client.put("kept", target)
                if step == 0:
                    assert f"cluster version {current}" in examples.run("downgrade", endpoint=cluster.members[0].client)
                else:
                    assert done(client.call("Downgrade", action="ENABLE", version=target)).version == current
            wait_for(cluster.members, target, "etcdcluster", "storage")
            assert examples.run("downgrade-check", endpoint=cluster.members[0].client).count(f'"{target}.0"') == 3
            for member in cluster.members:
                run_as(member, None).wait_ready()
            harness.eventually(
                lambda ended=step: sum(member.log().count("the cluster has been downgraded")
                                       for member in cluster.members) > ended,
                30, "the end of the downgrade")
        if v3_reference.HAVE35:
            member = cluster.members[0]
            member.terminate()
            member.binary, member.environment = v3_reference.ETCD35, None
            member.start().wait_ready()
            assert member.value("/kept") == "v2"
            member.terminate()
            member.binary = harness.OURS
            member.start().wait_ready()
        for member in cluster.members:
            run_as(member, "3.7").wait_ready()
        wait_for(cluster.members, "3.7", "etcdcluster", "storage")
        for member in cluster.members:
            assert member.value("/kept", "?quorum=true") == "v2"
        assert_recovered(cluster.members, {"kept": "3.5"})


@pytest.mark.parametrize("release, error", [
    ("3.6", 'version \\"3.7.0\\" is not supported'),
    ("3.5", "invalid downgrade; server version is lower than determined cluster version")])
def test_older_release(release, error, start):
    """Without a downgrade of the cluster, an older release does not start, as in etcd."""
    member = start()
    wait_for([member], "3.7", "etcdcluster", "storage")
    assert run_as(member, release).wait_exit() == 1
    assert error in member.log_tail()
    assert_recovered([run_as(member, None)], {})
