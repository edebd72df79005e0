"""Members that add themselves to a running cluster (--join), and replace a lost one (--replace)."""

import http.server
import json
import pathlib
import shutil
import threading
import time

import pytest

import harness
import rawhttp
from corruption import FilledCluster, fill
from joining import Joins, Newcomer, assert_joined, isolated, votes
from recovery import assert_recovered
from releases import GO, Writes, agree
from tls_certs import CA
from tls_member import SecureMember, tls_flags
from v3_client import Client, credentials, done
from v3_reference import ETCD35, HAVE35, WHY35

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd has no --join")


# The messages that a member logs at startup once it knows its ID.
BEGINNINGS = ("joining a running cluster", "restarting local member")
ROOT = ("root", "secret")


class SecureNewcomer(Joins, SecureMember):
    pass


class UnderLoad(Writes):
    """Waits longer than an election on a busy machine."""

    SECONDS = 8.0


@pytest.fixture
def three():
    with FilledCluster(3) as cluster:
        yield cluster


def refused(member, *words):
    member.start()
    assert member.wait_exit() == 1, member.log_tail()
    for word in words:
        assert word in member.current_log(), f"{word!r} is not in the log\n{member.log_tail()}"


def ids(member):
    return sorted(m["id"] for m in member.members())


def test_grow(newcomer):
    """One member becomes a cluster of three by the same command, and each is an ordinary member. Each newcomer is
    killed as soon as the cluster has added it. Its next startup continues, with or without data."""
    with FilledCluster(1) as cluster:
        first = cluster.members[0]
        for name, keeps_data in (("second", False), ("third", True)):
            member = newcomer(cluster, name)
            for number in (1, 2):
                member.start()
                harness.eventually(lambda: sum(map(member.log().count, BEGINNINGS)) == number,
                                   harness.READY_SECONDS, "the member's place in the cluster")
                member.kill()
                if not keeps_data:
                    shutil.rmtree(member.data_dir, ignore_errors=True)
                assert first.put("/meanwhile", name).status in (200, 201), "it has no vote yet"
            assert_joined(cluster, member.start())
            assert member.value("/meanwhile", "?quorum=true") == name
            cluster.members.append(member)
        number = member.id()
        assert member.terminate() == 0
        member.start()
        assert_joined(cluster)
        assert member.id() == number and "--join is ignored" in member.current_log()
        first.kill()
        cluster.write_anywhere("/after", "1")


def test_certificate_of_root(closing, tmp_path):
    """Both ports require mTLS, and only root may change the membership. test_one_template.py joins with a password."""
    ca = CA(tmp_path, "authority")
    pair = ca.leaf("member", cn="root", san="IP:127.0.0.1", usage="serverAuth,clientAuth")
    files = {"client_flags": tls_flags(ca, pair),
             "peer_flags": tls_flags(ca, pair, peer=True)}
    first = closing(SecureMember("first", flags=["--bcrypt-cost=4"], **files)).start().wait_ready()
    keys = fill(first, 2)
    with Client(first.client) as client:
        done(client.call("UserAdd", name="root", password="secret"))
        done(client.call("UserGrantRole", user="root", role="root"))
        done(client.call("AuthEnable"))
    member = closing(SecureNewcomer("second", **files))
    member.urls = [first.secure]
    assert_recovered([member.start(), first], keys, tls=credentials(ca, pair), user=ROOT)


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost"])
@pytest.mark.long_except("localhost")
def test_awaited_voter_with_users(newcomer, tmp_path, host):
    """A single member has no quorum until the voter that was added to it starts, and authentication needs a quorum,
    too. The URL of --join need not be the advertised one."""
    (tmp_path / "password").write_text("secret\n")
    with FilledCluster(1, flags=["--bcrypt-cost=4"]) as cluster, Client(cluster.members[0].client) as client:
        done(client.call("UserAdd", name="root", password="secret"))
        done(client.call("UserGrantRole", user="root", role="root"))
        done(client.call("AuthEnable"))
        token = cluster.members[0].gateway("auth/authenticate", name="root", password="secret")
        member = newcomer(cluster, "second", "--join-user", "root",
                          "--join-password-file", str(tmp_path / "password"))
        member.urls = [url.replace("127.0.0.1", host) for url in member.urls]
        added = cluster.members[0].request(
            "POST", "/v3/cluster/member/add", json_body={"peerURLs": [member.peer]},
            headers=[("Authorization", token.json()["token"])])
        assert added.status == 200, added
        harness.eventually(lambda: not cluster.members[0].is_leader(), 30, "the loss of the quorum")
        assert_joined(cluster, member.start(), user=ROOT)


@pytest.mark.parametrize("has_leader", [0, 1])
def test_foreign_caller(closing, tmp_path, has_leader):
    """A joining member trusts the member list of a peer that contacts it only if the --join endpoint reports an ID on
    that list, and has no leader."""
    class Pages(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            seen.append(self.path)
            body = pages.get(self.path, "").encode()
            self.send_response(200 if body else 404)
            self.send_header("X-Etcd-Cluster-ID", "abc")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_):
            pass
    seen = []
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Pages)
    url = f"http://127.0.0.1:{server.server_port}"
    (tmp_path / "password").write_text("secret")
    member = closing(Newcomer("second", flags=[
        "--join-user", "root", "--join-password-file", str(tmp_path / "password")]))
    member.urls = [url]
    pages = {
        "/metrics": f'etcd_server_id{{server_id="1"}} 1\netcd_server_has_leader {has_leader}\n',
        "/members": json.dumps([
            {"id": 1 if has_leader else 2, "name": "foreign", "peerURLs": [url], "clientURLs": [url]},
            {"id": 3, "peerURLs": [member.peer]}])}
    threading.Thread(target=server.serve_forever, daemon=True).start()
    try:
        member.start()
        harness.eventually(lambda: rawhttp.request(
            harness.address_of(member.peer), "GET", "/raft", headers=[("X-PeerURLs", url)]),
            30, "the peer port")
        seen.clear()
        harness.eventually(lambda: seen.count("/metrics") >= 3 or BEGINNINGS[0] in member.log(),
                           60, "further attempts")
        assert BEGINNINGS[0] not in member.log()
    finally:
        server.shutdown()
        server.server_close()


def test_replace_under_load(three, newcomer):
    """One of three is killed; an empty machine takes its place while clients write."""
    lost, survivor = three.members[2], three.members[0]
    with UnderLoad(three) as writes:
        killed = time.monotonic()
        lost.kill()
        three.leader()
        # Requests may have failed because of the kill or the election. No later request may fail.
        writes.progress()
        failures = list(writes.failures)
        member = newcomer(three, "infra9", "--replace", lost.name)
        started = time.monotonic()
        assert_joined(three, member.start())
        redundant = time.monotonic()
        writes.progress()
        assert writes.failures == failures
    print(f"full redundancy {redundant - started:.1f} s after the start of the new member, "
          f"{redundant - killed:.1f} s after the loss, {len(writes.acknowledged)} writes")
    assert_recovered([*three.alive(), member], writes.values())
    agree([*three.alive(), member])
    # The cluster tolerates the failure of a member again.
    survivor.kill()
    assert_recovered([*three.alive(), member], writes.values(), down=[survivor])


def test_mistakes(three, newcomer, start):
    """Each mistake is rejected with advice that works, and leaves the cluster unchanged. A member that has lost its
    disk rejoins under its old name and address, but only with --replace."""
    lost, before = three.members[2], ids(three.members[0])
    refused(newcomer(three, "infra0"), "the cluster already has a member infra0")
    refused(newcomer(three, "new", "--replace", "infra2"), f"infra2 ({lost.id()}) is running")
    refused(newcomer(three, "new", "--replace", "infra7"), "the cluster has no member infra7")
    alone = start(name="alone")
    alone.kill()
    refused(newcomer(three, "alone", directory=alone.directory),
            "belongs to a member of another cluster", f"{alone.data_dir}/member")
    shutil.move(f"{alone.data_dir}/member", f"{alone.directory}/aside")
    lost.kill()
    member = newcomer(three, lost.name, peer=lost.peer, client=lost.client, directory=alone.directory)
    refused(member, f"if it has lost its data, add --replace {lost.name}")
    assert ids(three.members[0]) == before
    member.flags = ["--replace", lost.name]
    assert_joined(three, member.start())


def elsewhere():
    """Returns a URL at which nothing listens."""
    return f"http://127.0.0.1:{harness.free_port()}"


@pytest.mark.parametrize("program", ["ours", "3.5", "3.7"])
def test_cluster_decides_what_is_lost(newcomer, program):
    """The newcomer reaches neither port of the member to replace, but the other members do."""
    release = next((each for each in GO if each.name == program), None)
    if release and not release.available:
        pytest.skip(f"needs etcd {program}")
    with (release.cluster(3) if release else harness.Cluster(3)) as cluster:
        before = ids(cluster.members[0])
        for victim in (cluster.leader(), cluster.followers()[0]):
            member = newcomer(cluster, "new", "--replace", victim.name)
            member.urls.remove(victim.client)
            undo = isolated(member, victim.peer, victim.client)
            try:
                refused(member, f"{victim.name} ({victim.id()}) is running")
            finally:
                harness.run(undo)
            assert ids(victim) == before


def test_unreachable_newcomer(three, newcomer):
    """The members cannot connect to the newcomer: it neither removes the lost one nor adds itself."""
    before = ids(three.members[0])
    lost = three.members[2]
    lost.kill()
    attempts = [
        newcomer(three, lost.name, "--replace", lost.name, "--initial-advertise-peer-urls", lost.peer),
        newcomer(three, "new", "--replace", lost.name, "--initial-advertise-peer-urls", elsewhere()),
        newcomer(three, "further", "--initial-advertise-peer-urls", elsewhere())]
    for member in attempts:
        member.start()
    harness.eventually(lambda: ids(three.members[0]) != before or not any(m.alive() for m in attempts),
                       60, "the end of all attempts", pause=0.3)
    assert ids(three.members[0]) == before
    for member in attempts:
        assert member.wait_exit() == 1 and "this member cannot be reached by" in member.log()


@pytest.mark.long
def test_continues_after_removal(three, newcomer):
    """The newcomer continues as if it had been killed after the removal, and had lost its data directory. Later,
    --replace is still set, but has no effect on a new member with the name of the lost one."""
    lost, first = three.members[2], three.members[0]
    assert three.remove(lost).status == 204
    lost.wait_exit()
    member = newcomer(three, "new", "--replace", lost.name)
    assert_joined(three, member.start())
    namesake = newcomer(three, lost.name)
    assert_joined(three, namesake.start(), member)
    namesake.kill()
    before = ids(first)
    member.kill()
    assert_joined(three, member.start(), down=[namesake])
    assert member.terminate() == 0
    # Without --join, too.
    assert_joined(three, member.start(command=member.standard_flags()[:-2] + member.flags), down=[namesake])
    assert ids(first) == before


def test_killed_while_replacing(newcomer):
    """In a cluster of four, the remaining three look complete: only the newcomer's record shows
    that it has removed a member."""
    with FilledCluster(4) as cluster:
        lost = cluster.members[3]
        lost.kill()
        member = newcomer(cluster, "new", "--replace", lost.name, peer=lost.peer).start()
        harness.eventually(lambda: "removed the lost member" in member.log(), 40, "the removal",
                           pause=0.002)
        member.kill()
        # The member may have created its WAL before the kill.
        for name in ("wal", "snap"):
            shutil.rmtree(pathlib.Path(member.data_dir, "member", name), ignore_errors=True)
        assert_joined(cluster, member.start())
        harness.eventually(lambda: not pathlib.Path(member.data_dir, "member/admission").exists(),
                           10, "the end of the record")


@pytest.mark.parametrize("binary", [
    pytest.param(harness.OURS, id="ours"),
    pytest.param(ETCD35, id="3.5", marks=pytest.mark.skipif(not HAVE35, reason=WHY35))])
@pytest.mark.long
def test_replace_with_tls_and_users(closing, tmp_path, binary):
    """Three of four members run, and the learner is killed while it joins. Our members accept the learner before the
    lost member is removed."""
    ca = CA(tmp_path, "authority")
    pair = ca.leaf("member", cn="root", san="IP:127.0.0.1", usage="serverAuth,clientAuth")
    files = {"client_flags": tls_flags(ca, pair),
             "peer_flags": tls_flags(ca, pair, peer=True)}
    cluster = closing(FilledCluster(0))
    cluster.members = [SecureMember(name, binary, **files) for name in "abcd"]
    for member in cluster.members:
        member.initial_cluster = ",".join(f"{m.name}={m.peer}" for m in cluster.members)
    first = cluster.start().members[0]
    with Client(first.client) as client:
        done(client.call("UserAdd", name="root", password="secret"))
        done(client.call("UserGrantRole", user="root", role="root"))
        done(client.call("AuthEnable"))
    cluster.members[3].kill()
    member = closing(SecureNewcomer("e", flags=["--replace", "d"], **files))
    member.urls = [other.secure for other in cluster.members]
    member.start()
    harness.eventually(lambda: "ready to serve client requests" in member.log(), 60, "a learner")
    member.kill()
    assert_joined(cluster, member.start(), tls=credentials(ca, pair), user=ROOT)


@pytest.mark.long
def test_two_newcomers(three, newcomer):
    """Two members try to replace the same member. One succeeds, and the other exits with an explanation."""
    lost = three.members[2]
    lost.kill()
    both = [newcomer(three, name, "--replace", lost.name).start() for name in ("x", "y")]
    [late] = harness.eventually(lambda: [m for m in both if not m.alive()], 60, "the end of one")
    assert late.wait_exit() == 1 and "if it has been replaced already" in late.log()
    both.remove(late)
    assert_joined(three, both[0])


@pytest.mark.long
def test_learner_added_by_an_operator_is_not_promoted_with_auto(closing, newcomer):
    with FilledCluster(1, flags=["--max-learners=2"]) as cluster:
        first, reader = cluster.members[0], closing(harness.Member("reader", flags=cluster.flags))
        with Client(first.client) as client:
            assert client.call("MemberAdd", peerURLs=[reader.peer], isLearner=True).ok
        reader.initial_cluster = f"{first.name}={first.peer},reader={reader.peer}"
        reader.state = "existing"
        reader.start().wait_ready().terminate()
        reader.state = "auto"
        reader.start().wait_ready()
        # The second member joins later, so a wrong promotion of the reader would have happened by the time it votes.
        assert_joined(cluster, newcomer(cluster, "second", *cluster.flags).start(), learners=[reader])
        assert not votes(reader)


def test_endpoint_is_a_learner(newcomer):
    """If an endpoint is a learner, the joining member keeps trying instead of exiting."""
    with harness.Cluster(1) as cluster:
        reader = newcomer(cluster, "reader", "--auto-promote-learners=false").start().wait_ready()
        check = [harness.OURS, "healthcheck", "--endpoints", reader.client]
        assert "is unhealthy: it is a learner" in harness.run(check).stderr
        harness.run([*check, "--serializable"], check=True)
        member = newcomer(cluster, "second")
        member.urls = [reader.client]
        member.start()
        harness.eventually(lambda: "cannot join yet" in member.log() or "cannot start" in member.log(),
                           40, "a response of the learner")
        assert "cannot join yet" in member.log(), member.log_tail()
        assert "this endpoint is a learner" in member.log(), member.log_tail()


@pytest.mark.skipif(not GO[-1].available, reason="needs etcd 3.7")
def test_replace_in_newest_etcd(newcomer):
    with GO[-1].cluster(3) as cluster:
        lost = cluster.leader()
        keys = fill(lost, 2)
        lost.kill()
        assert_recovered([newcomer(cluster, "new", "--replace", lost.name).start(), *cluster.alive()], keys)


@pytest.mark.skipif(not GO[-1].available, reason="needs etcd 3.7")
def test_leader_without_metrics(newcomer):
    """The client port of etcd serves only gRPC. The joining member exits, and its advice works."""
    with GO[-1].cluster(3) as cluster:
        lost = cluster.members[2]
        number, keys = lost.id(), fill(lost, 2)
        for member in cluster.members:
            member.kill()
        for member in cluster.members[:2]:
            member.start(["--listen-client-http-urls", member.client,
                          "--listen-client-urls", (grpc := elsewhere()),
                          "--advertise-client-urls", grpc])
        for member in cluster.members[:2]:
            member.wait_ready()
        urls = [url for m in cluster.leader().members() if m["id"] != number for url in m["clientURLs"]]
        member = newcomer(cluster, "new", "--replace", lost.name)
        member.urls = urls
        refused(member, f"cannot ask the leader whether member {lost.name} ({number}) is lost", "#a-member-cannot-join")
        harness.settled(lambda: cluster.leader().remove_member(number))
        member.flags = []
        # The members of etcd serve no gRPC at the URLs that the harness knows.
        assert_recovered([member.start()], keys, down=cluster.alive())


@pytest.mark.skipif(not HAVE35, reason=WHY35)
def test_into_etcd(newcomer):
    """Members of etcd 3.5 add no member while one is down: the lost one is removed first."""
    with FilledCluster(3, [ETCD35] * 3) as cluster:
        cluster.members[0].put("/before", "1")
        lost = cluster.followers()[0]
        lost.kill()
        member = newcomer(cluster, "new", "--replace", lost.name)
        assert_joined(cluster, member.start())
        assert member.value("/before", "?quorum=true") == "1"
