"""`diagnose` lists what it has checked in a healthy cluster, and names each fault that these tests inject."""

import datetime
import email.utils
import itertools
import os
import re
import shutil
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import diagnosis
import documents
import harness
import rawhttp
import tls_certs
import tls_member
import v3_reference
from diagnosis import OF_LOAD, diagnose
from fault_tools import CHEAP_PASSWORDS, strace
from relay import Relay
from v3_client import Client, done

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd has no such command")


def enable_auth(member):
    with Client(member.client) as client:
        done(client.call("UserAdd", name="root", password="secret"))
        done(client.call("UserGrantRole", user="root", role="root"))
        done(client.call("AuthEnable"))


def side_by_side(*commands, run=diagnose):
    """Returns the results for several lists of arguments. Each run observes the members for two seconds."""
    with ThreadPoolExecutor() as pool:
        return list(pool.map(lambda words: run(*words), commands))


def run_advice(finding, member):
    """Runs the command that a finding names."""
    _, *words = finding["next"][0].split()
    result = harness.run([harness.OURS, *words],
                         environment={"ETCDCTL_ENDPOINTS": member.client})
    assert result.returncode == 0, result


@pytest.fixture(scope="module")
def cluster():
    with harness.Cluster(3, flags=CHEAP_PASSWORDS) as made:
        yield made


@pytest.fixture(scope="module")
def member():
    """A single member for the tests of misbehaving clients."""
    made = harness.single()
    yield made
    made.close()


@pytest.mark.smoke
def test_healthy(cluster):
    """On a busy machine, one slow fsync of a member that has just started is a finding."""
    result = harness.run([harness.OURS, "diagnose", "--endpoints", cluster.members[0].client])
    assert (result.returncode, result.stderr) == (0, "")
    assert re.fullmatch(r"(the cluster is healthy|(warning: .* (is slow|slowly)\n(  .*\n)+\n)+"
                        r"the cluster works, with warnings): 3 members\n(  .*\n)+", result.stdout)
    if not result.stdout.startswith("warning"):
        documents.assert_shows("diagnose-healthy", result.stdout)


# Faults of the cluster


def test_leader_changes_clocks_and_a_member_that_is_down(closing):
    def earlier(found):
        time = email.utils.parsedate_to_datetime(found[0].decode())
        return email.utils.format_datetime(time - datetime.timedelta(seconds=30), usegmt=True).encode()
    cluster = closing(harness.Cluster(3)).start()
    for _ in range(5):
        with Client(cluster.leader().client) as client:
            status = client.status()
            target = next(m.ID for m in done(client.call("MemberList")).members if m.ID != status.leader)
            done(client.call("MoveLeader", targetID=target))
    slow, lost = cluster.followers()
    lost.kill()
    relay = closing(Relay(slow.address, lambda part, _: re.sub(rb"(?<=Date: )[^\r]+", earlier, part)))
    found = diagnose("--endpoints", relay.url)
    assert "leader-changes" in found
    assert found["clocks-differ"]["summary"].endswith(f"ahead of the clock of {slow.name}")
    down = found["member-down"]
    assert down["severity"] == "problem" and lost.name in down["summary"]
    assert "2 of 3 voters respond" in down["evidence"]


def test_unused_leases_an_alarm_and_a_member_not_started(start):
    member = start()
    with Client(member.client) as client:
        leases = [client.grant(600).ID for _ in range(1_000)]
        added = done(client.call("MemberAdd", peerURLs=["http://127.0.0.1:1"], isLearner=True))
        done(client.call("Alarm", action="ACTIVATE", memberID=client.status().header.member_id, alarm="NOSPACE"))
        found = diagnose("--endpoints", member.client)
        assert "1000 leases" in found["lease-leak"]["evidence"]
        assert int(found["lease-leak"]["next"][0].split()[-2], 16) in leases
        run_advice(found["no-space"], member)
        assert not done(client.call("Alarm")).alarms
        assert "http://127.0.0.1:1" in found["member-not-started"]["evidence"]
        run_advice(found["member-not-started"], member)
        # The advice has not removed the member, which may be about to start.
        done(client.call("MemberRemove", ID=added.member.ID))


def test_users(cluster):
    endpoints = ["--endpoints", ",".join(member.client for member in cluster.members)]
    enable_auth(cluster.members[0])
    with Client(cluster.members[0].client) as client:
        token = done(client.call("Authenticate", name="root", password="secret")).token
        try:
            # Two URLs of one member are recognized without a user, too.
            found, as_root = side_by_side(["--endpoints", f"{endpoints[1]},localhost:{cluster.members[0].address[1]}"],
                                          [*endpoints, "--user", "root:secret"])
            assert list(found) == ["not-measured", "repair-login-missing"]
            assert found["not-measured"]["next"][0].endswith("diagnose --user root")
            assert list(as_root) == ["repair-login-missing"]
        finally:
            done(client.call("AuthDisable", metadata=[("token", token)]))


def test_without_credentials_or_a_leader():
    """A member that has lost its volume waits, and so does a new member that wants to join."""
    with harness.Cluster(3, flags=CHEAP_PASSWORDS) as cluster:
        survivor, lost, dead = cluster.members
        enable_auth(survivor)
        lost.kill()
        shutil.rmtree(lost.data_dir)
        lost.state = "auto"
        lost.start()

        def waiting(*words):
            found = diagnose(*words).get("member-waits")
            return found if found and "no-login" in found["evidence"] else None
        found = harness.eventually(lambda: waiting("--endpoints", survivor.client), 60, "the wait")
        assert found["summary"].startswith("member ") and "--join-user" in found["step"]
        found = diagnose("--endpoints", survivor.client, "--user", "root:secret")
        assert found["member-waits"]["summary"].startswith(f"{lost.name} waits to ")
        assert "member-down" not in found

        dead.kill()
        harness.eventually(lambda: b"etcd_server_has_leader 0" in survivor.request("GET", "/metrics").body,
                           30, "the loss of the leader")
        found = diagnose("--endpoints", ",".join(each.client for each in cluster.members),
                         "--user", "root:secret")
        assert found["no-leader"]["summary"].startswith(f"{survivor.client} has no leader")
        assert found["member-down"]["summary"] == f"{dead.client} does not respond"
        assert found["member-waits"]["summary"].startswith(f"{lost.client} waits to ")
        assert "the other members have a quorum" not in str(found)
        assert "unreachable" not in found and "deadline" not in str(found)


@pytest.mark.long_except("auto")
@pytest.mark.parametrize("state", ["auto", "new"])
def test_member_that_waits_to_bootstrap(closing, state):
    member = closing(harness.Cluster(3)).members[0]
    member.state = state
    member.start()
    flags = ["--endpoints", member.client.replace("http://127.0.0.1", "localhost"), "--command-timeout", "1s"]

    def waiting():
        found = diagnose(*flags)
        return found if "no-majority" in found.get("member-waits", {}).get("evidence", "") else None
    found = harness.eventually(waiting, 60, "the wait")
    assert list(found) == ["member-waits"]
    assert found["member-waits"]["summary"].endswith("waits to bootstrap the cluster")
    assert found["member-waits"]["step"].startswith("start the other members")
    shown = harness.run([harness.OURS, "diagnose", *flags])
    documents.assert_shows("diagnose-member-waits", shown.stdout)


def test_pages_that_are_missing_or_absurd(member, closing):
    def without(request):
        return lambda part, _: None if request in part else part

    def absurd(part, _):
        """Pads the changed line, so that the response keeps its length."""
        return re.sub(rb"(?m)^# HELP process_open_fds .*$",
                      lambda line: b"process_open_fds 1e300".ljust(len(line[0])), part)
    changes = [without(b"GET /health "), without(b"GET /metrics "), absurd]
    *missing, found = side_by_side(*(["--endpoints", closing(Relay(member.address, each)).url] for each in changes))
    for page, each in zip(("health", "metrics"), missing):
        assert each["not-measured"]["severity"] == "unknown" and page in each["not-measured"]["summary"]
    assert "descriptors-low" in found


def test_port_that_serves_only_grpc(member, closing):
    """A healthy etcd with --listen-client-http-urls has such a port."""
    relay = closing(Relay(member.address, lambda part, _: None if b"GET /" in part else part))
    result = harness.run([harness.OURS, "diagnose", "--endpoints", relay.url])
    assert result.returncode == 0 and "only gRPC" in result.stdout, result


def balancer(*members):
    """Each connection goes to the next member."""
    return Relay(itertools.cycle(member.address for member in members).__next__, lambda part, _: part)


def test_load_balancers_and_other_endpoints(cluster, member, closing):
    """In the last run, two endpoints lead to the same member of another cluster, and one does not respond."""
    own, mixed, alias = (closing(balancer(*members)).url
                         for members in (cluster.members, [*cluster.members, member], [member]))
    closed = f"127.0.0.1:{harness.free_port()}"
    reports = side_by_side(["--endpoints", own], ["--endpoints", mixed],
                           ["--endpoints", f"{cluster.members[0].client},{member.client},{alias},{closed}"],
                           run=diagnosis.report)
    assert reports[0]["healthy"]
    balanced, found = ({each["name"]: each for each in report["findings"]} for report in reports[1:])
    assert "clusters-differ" in balanced
    assert "duplicate-member" not in found
    assert member.client in found["clusters-differ"]["evidence"]
    assert closed in found["not-measured"]["summary"]


def test_unusable_advertised_urls(closing):
    """The advertised URLs are unreachable, like those of containers from their host. Then an empty
    member takes the place of a follower."""
    cluster = closing(harness.Cluster(3))
    for member in cluster.members:
        member.flags = ["--advertise-client-urls", f"http://127.0.0.1:{harness.free_port()}"]
    first = cluster.start().followers()[0]
    report = diagnosis.report("--endpoints", first.client)
    assert (report["healthy"], report["quorum"], report["keys"]) == (None, True, 0)
    assert {each["severity"] for each in report["findings"] if each["name"] not in OF_LOAD} == {"note"}

    first.kill()
    empty = closing(harness.Member("default", client=first.client, peer=first.peer)).start().wait_ready()
    found = diagnose("--endpoints", empty.client)
    assert found["cluster-id-mismatch"]["severity"] == "problem" and "other-history" not in found


@pytest.mark.long_except("ours")
@pytest.mark.parametrize("binary", [harness.OURS, harness.REFERENCE], ids=["ours", "etcd"])
def test_same_member_twice(closing, binary):
    """As after restores without names: the IDs are equal, and so are the keys until the first write."""
    members = [closing(harness.Member("default", binary)) for _ in range(2)]
    advertised = members[0].peer
    for member in members:
        member.flags = ["--initial-advertise-peer-urls", advertised, "--initial-cluster", f"default={advertised}",
                        "--force-new-cluster", *CHEAP_PASSWORDS]
        member.start()
    for member in members:
        member.wait_ready()
    assert list(diagnose("--endpoints", closing(balancer(*members)).url)) == ["duplicate-member", "force-new-cluster"]
    # Each member rejects the tokens of the other member.
    for member in members:
        enable_auth(member)
    assert "duplicate-member" in diagnose("--endpoints", ",".join(each.client for each in members),
                                          "--user=root:secret")


def test_member_that_only_reads(start):
    """The request limit was meant as megabytes, and the data directory was deleted."""
    member = start(flags=["--max-request-bytes=10"])
    shutil.rmtree(member.data_dir)
    harness.eventually(lambda: b"files_missing 1\n" in member.request("GET", "/metrics").body, 20, "the metric")
    assert list(diagnose("--endpoints", member.client)) == ["files-missing", "write-failed"]


def test_followers_that_cannot_reach_each_other(closing):
    """Each member's peer URL is a relay, which closes the connections from a certain member."""
    cluster = closing(harness.Cluster(3))
    blocked = {}
    for member in cluster.members:
        def change(part, first, member=member):
            sender = re.search(rb"(?i)X-Server-From: (\w+)", first)
            return None if sender and sender[1].decode() == blocked.get(member) else part
        member.flags = ["--listen-peer-urls", member.peer]
        member.peer = closing(Relay(harness.address_of(member.peer), change)).url
    for member in cluster.members:
        member.initial_cluster = ",".join(f"{each.name}={each.peer}" for each in cluster.members)
    one, other = cluster.start().followers()
    blocked.update({one: other.id(), other: one.id()})
    found = harness.eventually(
        lambda: diagnose("--endpoints", one.client).get("peers-disconnected"), 20, "the finding")
    assert found["severity"] == "problem"
    assert one.name in found["summary"] and other.name in found["summary"]
    blocked.clear()
    harness.eventually(lambda: "peers-disconnected" not in diagnose("--endpoints", one.client), 20,
                       "the end of the finding")


# Faults of clients


def test_kept_watches(member):
    """Many watches are a leak only while their number grows."""
    requests = [{"create_request": {"key": b"w%d" % number}} for number in range(1_200)]
    stopped = threading.Event()

    def leak():
        while not stopped.wait(0.02):
            stream.send(requests[0])

    with Client(member.client) as client, client.stream("Watch", *requests) as stream:
        for _ in requests:
            assert stream.next().created
        harness.eventually(lambda: b"mvcc_watcher_total 1200\n" in member.request("GET", "/metrics").body,
                           20, "the count")
        assert "watch-leak" not in diagnose("--endpoints", member.client)
        thread = threading.Thread(target=leak)
        thread.start()
        try:
            found = diagnose("--endpoints", member.client)["watch-leak"]
        finally:
            stopped.set()
            thread.join()
    assert re.search(r"watches on 1 stream, [1-9]\d* more per second", found["evidence"])


def test_v2_keys_and_clients_that_are_locked_out(start):
    member = start(flags=["--enable-v2", *CHEAP_PASSWORDS])
    for name in ("a/b", "a/_c", "d"):
        member.put(f"/{name}", "x" * 10_000)
    with Client(member.client) as client:
        done(client.call("UserAdd", name="app", password="secret"))
        done(client.call("RoleAdd", name="app"))
        done(client.call("RoleGrantPermission", name="app", perm={"permType": "WRITE", "key": b"k"}))
        done(client.call("UserGrantRole", user="app", role="app"))
    enable_auth(member)
    # The command's own attempts lock out no client.
    diagnosis.report("--endpoints", member.client)

    def call(path, token="", **fields):
        headers = [("Authorization", token)] if token else []
        return member.request("POST", f"/v3/{path}", json_body=fields, headers=headers)

    assert call("kv/lease/leases", "expired.1").status != 200
    token = call("auth/authenticate", name="app", password="secret").json()["token"]
    for _ in range(300):
        assert call("maintenance/status").status != 200
    assert call("cluster/member/list", "expired.1").status != 200
    assert call("kv/compaction", token, revision="1").status != 200
    assert call("kv/txn", token, success=[{"request_put": {"key": "aw==", "prev_kv": True}}]).status != 200
    # Every release of etcd rejects these.
    assert call("kv/txn", token, success=[{"request_range": {"key": "aw=="}}]).status != 200
    assert call("kv/put", key="aw==").status != 200

    report = diagnosis.report("--endpoints", member.client, "--user", "root:secret")
    found = {each["summary"].split()[5]: each for each in report["findings"] if each["name"] == "clients-locked-out"}
    assert {method: each["evidence"].split(",")[0] for method, each in found.items()} == {
        "Status": "300 calls", "MemberList": "1 call", "Compact": "1 call", "Txn": "1 call"}
    assert "from 127.0.0.1" in found["Status"]["evidence"]
    for each in found.values():
        assert each["severity"] == "note" and not re.search("grant|give|root", each["step"]), each
    assert b"127.0.0.1" not in member.request("GET", "/metrics").body
    assert "from 127.0.0.1" not in str(diagnosis.report("--endpoints", member.client, "--user", "app:secret"))
    assert member.log().count('"method":"Status"') == 1
    assert report["v2Keys"] == 3 and 30_000 < report["v2Bytes"] < 32_000


def test_polling(member):
    """The client polls over one connection, without waiting for each response."""
    stopped = threading.Event()
    count = 50

    def poll():
        headers, body = rawhttp.json_of({"key": "a2V5"})
        request = rawhttp.encode("POST", "/v3/kv/range", headers, body)
        with rawhttp.Wire(member.address) as wire:
            while not stopped.is_set():
                wire.send(request * count)
                assert {wire.response().status for _ in range(count)} == {200}

    poller = threading.Thread(target=poll)
    poller.start()
    try:
        found = diagnose("--endpoints", member.client)
    finally:
        stopped.set()
        poller.join()
    assert "polling" in found


# Faults of disks, certificates and contents


def test_slow_disk(closing):
    """Each fsync takes 0.15 s longer."""
    member = closing(harness.Member("infra0"))
    member.wrapper = strace("-e", "trace=fdatasync", "-e", "inject=fdatasync:delay_exit=150000")
    member.start().wait_ready()
    for number in range(20):
        member.put("/key", str(number))
    assert "WAL fsyncs" in diagnose("--endpoints", member.client, ignored=())["slow-disk"]["evidence"]


def test_certificate(closing, tmp_path):
    """The certificate of both ports expires in three days."""
    ca = tls_certs.CA(tmp_path, "ca")
    now = datetime.datetime.now(datetime.timezone.utc)
    dates = [(now + datetime.timedelta(days=days)).strftime("%y%m%d%H%M%SZ") for days in (-90, 3)]
    pair = ca.leaf("member", san="IP:127.0.0.1", usage="serverAuth,clientAuth", dates=dates)
    member = closing(tls_member.SecureMember(
        "infra0", client_flags=tls_member.tls_flags(ca, pair),
        peer_flags=tls_member.tls_flags(ca, pair, peer=True)))
    member.start().wait_ready()
    found = diagnose("--endpoints", member.secure, "--cacert", ca.cert, "--cert", pair.cert,
                     "--key", pair.key)
    # One CA signs the certificates of clients and members here.
    assert list(found) == ["certificate", "peer-port"]
    for place in (member.secure, member.peer, pair.cert):
        assert place in found["certificate"]["evidence"]
    # The only rejection is the probe of the peer port without a certificate. The client sees it before it is logged.
    assert harness.eventually(lambda: member.log().count("rejected"), 10, "the rejection") == 1


def test_wrong_connection_flags(closing, tmp_path):
    ca, other = (tls_certs.CA(tmp_path, name) for name in ("ca", "other"))
    pair = ca.leaf("member", san="IP:127.0.0.1", usage="serverAuth,clientAuth")
    untrusted = other.leaf("stranger")
    member = closing(tls_member.SecureMember("infra0", client_flags=tls_member.tls_flags(ca, pair)))
    member.start().wait_ready()
    trust = ["--cacert", ca.cert]
    for advice, *words in [
            (f"--endpoints {member.secure}", member.secure.replace("https", "http")),
            (f"--endpoints {member.client}", member.client.replace("http", "https"), "--command-timeout=2s"),
            ("--endpoints CLIENT-URL", member.peer),
            ("--cacert CA-FILE", member.secure, "--cacert", other.cert),
            ("--cert FILE --key FILE", member.secure, *trust),
            ("--cert FILE --key FILE", member.secure, *trust, "--cert", untrusted.cert, "--key", untrusted.key),
            ("diagnose", member.secure.replace("127.0.0.1", "localhost"), *trust)]:
        (found,) = diagnose("--endpoints", *words).values()
        assert found["severity"] == "unknown" and found["next"][0].endswith(advice), found


def test_credentials_that_fail_only_later(closing, tmp_path):
    """A peer certificate of the wrong CA, and a wrong or missing password file."""
    ca, other = (tls_certs.CA(tmp_path, name) for name in ("ca", "other"))
    pairs = [issuer.leaf(name, san="IP:127.0.0.1", usage="serverAuth,clientAuth")
             for issuer, name in [(ca, "a"), (ca, "b"), (other, "wrong")]]
    members = [closing(tls_member.SecureMember(
        name, client_flags=tls_member.tls_flags(ca, pair),
        peer_flags=tls_member.tls_flags(ca, pair, peer=True))) for name, pair in zip("ab", pairs)]
    for member in members:
        (tmp_path / member.name).write_text("secret\n")
        member.initial_cluster = ",".join(f"{each.name}={each.peer}" for each in members)
        member.start([*CHEAP_PASSWORDS, "--join-user=root", f"--join-password-file={tmp_path / member.name}"])
    enable_auth(members[0].wait_ready(others=members))
    flags = ["--endpoints", ",".join(member.client for member in members), "--user", "root:secret"]
    assert not {"peer-handshake", "join-user-invalid"} & {*diagnose(*flags)}
    (tmp_path / "a").write_text("wrong")
    (tmp_path / "b").unlink()
    os.rename(pairs[2].key, pairs[1].key)
    os.rename(pairs[2].cert, pairs[1].cert)

    def both():
        found = diagnose(*flags)
        return "from a to b" in str(found.get("peer-handshake")) and re.search(
            "on [ab], [ab]", str(found.get("join-user-invalid")))
    harness.eventually(both, 20, "the findings")


def test_history(start, tmp_path):
    """`diagnose` finds a large history both in a running member and in its data directory."""
    quota = 16 << 20
    member = start(flags=["--quota-backend-bytes", str(quota)])
    with Client(member.client) as client:
        for _ in range(120):
            client.put("/app/state", b"x" * 100_000)
    running = diagnose("--endpoints", member.client)["history"]
    assert re.match(r"1\d\d revisions", running["evidence"])
    member.terminate()
    settings = tmp_path / "settings"
    settings.write_text(f"ETCD_DATA_DIR={member.data_dir}\nETCD_QUOTA_BACKEND_BYTES={quota}\n")
    assert "history" in diagnose("--config-file", str(settings))
    assert diagnose("--data-dir", member.data_dir) == {}
    assert "--auto-compaction-retention" in running["step"]


def test_full_database(start):
    member = start(flags=["--quota-backend-bytes", str(16 << 20)])
    with Client(member.client) as client:
        for number in range(140):
            client.put(f"/{'logs' if number % 4 else 'users'}/all/{number}", b"x" * 100_000)
    found = harness.eventually(lambda: diagnose("--endpoints", member.client).get("space-low"), 20,
                               "the size after the next commit")
    assert re.search(r"prefixes: /logs/all/ 1\d MB, /users/ 3.\d MB", found["evidence"])
    run_advice(found, member)


def test_restored_from_different_backups(closing, start, tmp_path):
    """Two members of two releases, whose keys differ at an old revision."""
    older = {"ETCD_EMULATED_VERSION": "3.6"}
    cluster = closing(harness.Cluster(2))
    for number, member in enumerate(cluster.members):
        source = start(environment=older)
        with Client(source.client) as client:
            client.put("key", str(number))
            client.put("key", "equal")
        backup = tmp_path / f"{number}.db"
        for words in (["save", backup, "--endpoints", source.client],
                      ["restore", backup, "--data-dir", member.data_dir, "--name", member.name,
                       "--initial-cluster", member.initial_cluster,
                       "--initial-advertise-peer-urls", member.peer]):
            harness.run([harness.OURS, "snapshot", *map(str, words)], check=True)
        source.close()
    cluster.members[1].environment = {"ETCD_EMULATED_VERSION": "3.7"}
    cluster.start()
    found = diagnose("--endpoints", cluster.members[0].client)
    assert list(found) == ["contents-differ", "even-voters", "versions-differ", "version-held"]


# Members of etcd


@pytest.mark.skipif(not v3_reference.HAVE35, reason=v3_reference.WHY35)
def test_etcd():
    with harness.Cluster(3, binaries=[v3_reference.ETCD35] * 3) as cluster:
        assert diagnose("--endpoints", cluster.members[0].client) == {}
        cluster.followers()[0].kill()
        assert list(diagnose("--endpoints", cluster.leader().client)) == ["member-down"]
