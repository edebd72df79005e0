"""Members that add themselves to a running cluster (--join), and replace a lost one (--replace)."""

import shutil
import time

import pytest

import harness
from releases import Writes, agree
from tls_certs import Authority
from tls_member import SecureMember, authority_flags
from v3_client import Client, done
from v3_reference import ETCD35, HAVE35, WHY35

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd has no --join")


# What a start logs when it knows its id.
BEGINNINGS = ("joining a running cluster", "restarting local member")


class Joins:
    """The flags of a member that knows nothing but client URLs of the cluster."""

    urls = ()

    def standard_flags(self):
        words = super().standard_flags()
        return words[:words.index("--initial-cluster")] + ["--join", ",".join(self.urls)]


class Newcomer(Joins, harness.Member):
    pass


class SecureNewcomer(Joins, SecureMember):
    pass


class UnderLoad(Writes):
    """Waits longer than an election on a busy machine."""

    SECONDS = 8.0


@pytest.fixture
def newcomer(closing):
    """newcomer(cluster, name, *flags) gives a member that is not started."""
    def make(cluster, name, *flags, **arguments):
        member = closing(Newcomer(name, flags=flags, **arguments))
        member.urls = [other.client for other in cluster.members]
        return member
    return make


@pytest.fixture
def three():
    with harness.Cluster(3) as cluster:
        yield cluster


def votes(member):
    """Its readiness includes that it is no learner."""
    return member.request("GET", "/readyz").status == 200


def wait_voter(member):
    member.wait_ready()
    harness.eventually(lambda: votes(member), harness.READY_SECONDS, f"{member.name} votes")


def names(member):
    return sorted(m["name"] for m in member.members())


def refused(member, *words):
    member.start()
    assert member.wait_exit() == 1, member.log_tail()
    for word in words:
        assert word in member.log(), f"{word!r} is not in the log\n{member.log_tail()}"


def test_grow(newcomer):
    """One member becomes a cluster of three by the same command, and each is an ordinary member."""
    with harness.Cluster(1) as cluster:
        first = cluster.members[0]
        first.put("/before", "1")
        for name in ("second", "third"):
            member = newcomer(cluster, name)
            wait_voter(member.start())
            assert member.value("/before", "?quorum=true") == "1"
            cluster.members.append(member)
        assert names(first) == ["infra0", "second", "third"]
        number = member.id()
        assert member.terminate() == 0
        wait_voter(member.start())
        assert member.id() == number and "--join is ignored" in member.log()
        first.kill()
        assert cluster.write_anywhere("/after", "1").status == 201


@pytest.mark.parametrize("way", ["password", "certificate"])
def test_tls_and_users(closing, tmp_path, way):
    """Both APIs of the other members want certificates, and only root may change the membership."""
    authority = Authority(tmp_path, "authority")
    pair = authority.leaf("member", cn="root" if way == "certificate" else "",
                          san="IP:127.0.0.1", usage="serverAuth,clientAuth")
    files = {"client_flags": authority_flags(authority, pair),
             "peer_flags": authority_flags(authority, pair, peer=True)}
    first = closing(SecureMember("first", **files)).start().wait_ready()
    with Client(first.client) as client:
        done(client.call("UserAdd", name="root", password="secret"))
        done(client.call("UserGrantRole", user="root", role="root"))
        done(client.call("AuthEnable"))
    member = closing(SecureNewcomer("second", **files))
    member.urls = [first.secure]
    if way == "password":
        refused(member, "Set --join-user and --join-password-file")
        assert names(first) == ["first"]
        (tmp_path / "password").write_text("secret\n")
        member.flags += ["--join-user", "root", "--join-password-file", str(tmp_path / "password")]
    wait_voter(member.start())
    assert names(first) == ["first", "second"]


@pytest.mark.parametrize("keeps_data", [True, False])
def test_interrupted(newcomer, keeps_data):
    """Killed as soon as the cluster knows it; the next start continues, with or without the data."""
    with harness.Cluster(1) as cluster:
        first = cluster.members[0]
        member = newcomer(cluster, "second")
        for number in (1, 2):
            member.start()
            harness.eventually(lambda: sum(map(member.log().count, BEGINNINGS)) == number,
                               harness.READY_SECONDS, "the member's place in the cluster")
            member.kill()
            if not keeps_data:
                shutil.rmtree(member.data_dir, ignore_errors=True)
            assert first.put("/meanwhile", "1").status in (200, 201), "it has no vote yet"
        wait_voter(member.start())
        assert names(first) == ["infra0", "second"]
        assert member.value("/meanwhile", "?quorum=true") == "1"


def test_replace_under_load(three, newcomer):
    """One of three is killed; an empty machine takes its place while clients write."""
    lost, survivor = three.members[2], three.members[0]
    with UnderLoad(three) as writes:
        killed = time.monotonic()
        lost.kill()
        three.leader()
        # Requests that the killed member or its election has cost.
        writes.progress()
        failures = list(writes.failures)
        member = newcomer(three, "infra9", "--replace", lost.name)
        started = time.monotonic()
        wait_voter(member.start())
        redundant = time.monotonic()
        writes.progress()
        assert writes.failures == failures
    print(f"full redundancy {redundant - started:.1f} s after the start of the new member, "
          f"{redundant - killed:.1f} s after the loss, {len(writes.acknowledged)} writes")
    assert names(survivor) == ["infra0", "infra1", "infra9"]
    writes.check(member)
    agree([*three.alive(), member])
    # Any one may fail again.
    survivor.kill()
    with Client(member.client) as client:
        harness.eventually(lambda: client.call("Put", key="after").ok, 20, "a write")


def test_lost_data(three, newcomer):
    """A member whose disk is lost returns under its name and address, when it is told to."""
    lost = three.members[1]
    lost.kill()
    member = newcomer(three, lost.name, peer=lost.peer, client=lost.client)
    refused(member, f"If it has lost its data, add --replace {lost.name}")
    assert len(three.members[0].members()) == 3
    member.flags = ["--replace", lost.name]
    wait_voter(member.start())
    assert names(three.members[0]) == ["infra0", "infra1", "infra2"]


def test_mistakes(three, newcomer):
    """Each is refused with the next step, and the cluster is not changed."""
    number = three.members[2].id()
    refused(newcomer(three, "infra0"), "the cluster already has a member infra0")
    refused(newcomer(three, "new", "--replace", "infra2"), f"infra2 ({number}) is running")
    refused(newcomer(three, "new", "--replace", "infra7"), "the cluster has no member infra7")
    with harness.Cluster(1, prefix="alone") as other:
        alone = other.members[0]
        alone.kill()
        member = newcomer(three, "alone0", directory=alone.directory)
        refused(member, "belongs to a member of another cluster", f"{alone.data_dir}/member")
    assert names(three.members[0]) == ["infra0", "infra1", "infra2"]


def test_permanent_learner(newcomer):
    with harness.Cluster(1) as cluster:
        member = newcomer(cluster, "reader", "--auto-promote-learners=false").start()
        harness.eventually(lambda: "remaining a learner" in member.log(), 40, "the end of joining")
        assert not votes(member)


@pytest.mark.skipif(not HAVE35, reason=WHY35)
def test_into_etcd(newcomer):
    """Members of etcd 3.5 add no member while one is down: the lost one is removed first."""
    with harness.Cluster(3, [ETCD35] * 3) as cluster:
        cluster.members[0].put("/before", "1")
        fourth = newcomer(cluster, "fourth")
        wait_voter(fourth.start())
        assert len(cluster.members[0].members()) == 4
        cluster.members[2].kill()
        harness.eventually(lambda: any(m.is_leader() for m in [*cluster.alive(), fourth]),
                           harness.READY_SECONDS, "a leader")
        member = newcomer(cluster, "fifth", "--replace", cluster.members[2].name)
        wait_voter(member.start())
        assert names(cluster.members[0]) == ["fifth", "fourth", "infra0", "infra1"]
        assert member.value("/before", "?quorum=true") == "1"
