"""Members whose peer URLs have host names, while DNS is wrong, slow or does not know them."""

import os
import socket
import time

import pytest

import harness
from corruption import FilledCluster
from named_members import Pod, Zone
from recovery import assert_recovered
from tls_certs import CA
from tls_member import tls_flags
from v3_reference import ETCD35, HAVE35, WHY35

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")


@pytest.fixture
def zone(closing, tmp_path):
    return closing(Zone(tmp_path))


@pytest.fixture
def pods(closing, zone):
    """Returns a function that creates a cluster of three members with host names, without starting it."""
    def make(binaries=(None,) * 3, scheme="http"):
        def free():
            return harness.free_port(), harness.free_port()
        ports = None if scheme == "https" else free()
        cluster = closing(FilledCluster(0))
        cluster.members = [Pod(zone, number, ports or free(), scheme, binary=binary)
                           for number, binary in enumerate(binaries)]
        for pod in cluster.members:
            pod.initial_cluster = ",".join(f"{m.name}={m.peer}" for m in cluster.members)
        return cluster
    return make


def with_tls(cluster, directory):
    """Each member checks by DNS that a peer's certificate names the address it connects from."""
    ca = CA(directory, "authority")
    for pod in cluster.members:
        pair = ca.leaf(pod.name, san=f"DNS:{pod.host}", usage="serverAuth,clientAuth")
        pod.flags = tls_flags(ca, pair, peer=True)
        # The source of all connections over loopback.
        pod.ip = "127.0.0.1"
        pod.client = f"http://{pod.ip}:{pod.ports[1]}"
        pod.publish()


@pytest.mark.parametrize("others", [
    None, pytest.param(ETCD35, marks=pytest.mark.skipif(not HAVE35, reason=WHY35))],
    ids=["ours", "etcd"])
def test_swapped_addresses(pods, zone, others):
    """Each member restarts on the address of another member, and DNS is corrected later."""
    cluster = pods([None, others, others]).start()
    first = cluster.members[0]
    for number, pod in enumerate(cluster.members):
        pod.kill()
        pod.move((number + 1) % 3 + 1)
    for pod in cluster.members[1:]:
        pod.start()
        harness.eventually(lambda: socket.create_connection((pod.ip, pod.ports[0])).close() or True,
                           30, "an open peer port")
    first.start()
    # By then it has connections to the wrong members.
    harness.eventually(lambda: not first.alive() or any(
        text in first.log() for text in ("to field mismatch", "; waiting")), 30, "a wrong member")
    for pod in cluster.members:
        pod.publish()
    assert_recovered(cluster.members, cluster.keys, seconds=20)
    lease = first.gateway("lease/grant", TTL=60).json()["ID"]
    assert first.gateway("lease/timetolive", ID=lease).json()["grantedTTL"] == "60"


def test_name_that_is_published_when_ready(pods, zone):
    cluster = pods().start()
    pod = cluster.members[2]
    pod.kill()
    del zone.addresses[pod.host]
    pod.move(9)
    assert pod.start().wait_ready(15).put("/back", "1").status == 201
    assert_recovered(cluster.members, cluster.keys)


def test_first_name_server_is_down(pods, zone):
    """A DNS lookup takes longer than any dial timeout."""
    cluster = pods().start()
    pod = cluster.members[2]
    pod.kill()
    zone.use(zone.silent, zone.server, seconds=5)
    assert pod.start().wait_ready(20).put("/back", "1").status == 201
    assert_recovered(cluster.members, cluster.keys)


@pytest.mark.parametrize("scheme", ["http", "https"])
@pytest.mark.long_except("https")
def test_names_that_do_not_exist(pods, zone, tmp_path, scheme):
    """With TLS, the peers also look up the missing name when its member connects to them."""
    cluster = pods(scheme=scheme)
    if scheme == "https":
        with_tls(cluster, tmp_path)
    pod = cluster.start().members[2]
    pod.kill()
    del zone.addresses[pod.host]
    pod.start()
    began, before = time.monotonic(), len(zone.queries)
    harness.eventually(lambda: f"DNS lookup of {pod.host}: no such host" in cluster.members[0].log()
                       and zone.queries[before:].count(pod.host) >= 24, 15, "repeated lookups")
    # Each user of the name may send two queries a second, and there are up to ten users during a startup.
    assert zone.queries[before:].count(pod.host) <= 20 * (time.monotonic() - began + 1)
    pod.publish()
    assert_recovered(cluster.members, cluster.keys)


@pytest.mark.parametrize("server", ["server", "silent"])
def test_errors_name_dns(zone, closing, server):
    zone.use(getattr(zone, server), seconds=2)
    url = "http://gone.example.test:2379"
    for words in (["ctl", "--endpoints", url, "--command-timeout=1s", "--dial-timeout=1s", "get", "a"],
                  ["--data-dir", closing(harness.Member("a")).data_dir, "--name", "a",
                   "--listen-client-urls", (own := f"http://127.0.0.1:{harness.free_port()}"),
                   "--advertise-client-urls", own,
                   "--listen-peer-urls", (own := f"http://127.0.0.1:{harness.free_port()}"),
                   "--initial-advertise-peer-urls", own, "--initial-cluster", f"a={own},b={url}",
                   "--initial-cluster-state", "existing"]):
        done = harness.run([*zone.wrapper, harness.OURS, *words])
        assert done.returncode != 0 and "DNS lookup of gone.example.test" in done.stderr, done.stderr
