"""Tests requests that releases of etcd apply differently (ApplyHistory.md). Sent through our member, they never cause a
data inconsistency. Sent through etcd, they may cause one, and our member must then report it.

ETCD_SWIFT_DISPUTE_REQUESTS sets the number of random requests for each release."""

import concurrent.futures
import json
import os
import random
import re
import shutil

import pytest

import harness
import releases
from corruption import wait_for_log
from random_requests import PERMISSIONS, READ, RandomRequests, get, grant, nested, put
from recovery import assert_recovered
from v3_client import Client, done

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd does otherwise")

REQUESTS = int(os.environ.get("ETCD_SWIFT_DISPUTE_REQUESTS", "300"))
OURS, ETCD34, ETCD35 = releases.OURS[0], *releases.GO[:2]
EMPTY_GRANT = ("root", "RoleGrantPermission", grant("alice", READ, "/x", "/x"))


class MixedCluster:
    """Two members of etcd and a migrated one, with the users of PERMISSIONS."""

    def __init__(self, release, flags=()):
        if not release.available:
            pytest.skip(f"needs etcd {release}")
        self.cluster = release.cluster(3)
        self.members = self.ours, self.etcd, _ = self.cluster.members
        for member in self.members:
            member.flags = [*member.flags, "--bcrypt-cost=4", *flags]
        self.clients, self.tokens = {}, {}

    def start(self):
        self.cluster.start()
        harness.eventually(lambda: self.ours.cluster_version() not in ("not_decided", "3.0.0"), 60, "the version")
        self.ours.terminate()
        OURS.run_by(self.ours).start().wait_ready()
        with Client(self.ours.client) as client:
            for name, permissions in PERMISSIONS.items():
                done(client.call("UserAdd", name=name, password="secret"))
                done(client.call("RoleAdd", name=name))
                done(client.call("UserGrantRole", user=name, role=name))
                for permission in permissions:
                    done(client.call("RoleGrantPermission", grant(name, *permission)))
            done(client.call("AuthEnable"))
        # The comparison after the startup must not find what the test causes.
        wait_for_log(self.ours, "the keys agree with those of the majority")
        return self

    def close(self):
        for client in self.clients.values():
            client.close()
        self.cluster.close()

    def call(self, member, user, method, fields):
        if member not in self.clients:
            self.clients[member] = Client(member.client)
        client = self.clients[member]
        if (member, user) not in self.tokens:
            self.tokens[member, user] = done(client.call("Authenticate", name=user, password="secret")).token
        return client.call(method, fields, metadata=[("token", self.tokens[member, user])])

    def state(self, member, with_auth=True):
        """Returns the revision, the keys and the auth revision, after all acknowledged requests."""
        everything = {"key": "\0", "range_end": "\0"}
        found = self.call(member, "root", "Range", everything)
        if "differs from the majority" in found.message:
            # This request passes through the Raft log, and an outvoted member serves it.
            done(self.call(member, "root", "UserGet", {"name": "root"}))
            found = self.call(member, "root", "Range", {**everything, "serializable": True})
        done(found)
        auth = with_auth and re.search(r"(?m)^etcd_debugging_auth_revision (\d+)", metrics(member))[1]
        return found.header.revision, tuple(each.SerializeToString() for each in found.kvs), auth

    def agree(self, with_auth=True):
        return len({self.state(member, with_auth) for member in self.members}) == 1

    def diagnose(self):
        result = harness.run([harness.OURS, "diagnose", "--endpoints", self.ours.client, "--user=root:secret",
                              "--write-out=json"])
        return result.returncode, {finding["name"]: finding for finding in json.loads(result.stdout)["findings"]}

    def assert_reported(self):
        """Returns the findings of `diagnose`."""
        harness.eventually(lambda: re.search(r"(?m)^etcd_swift_hash_mismatch.* 1$", metrics(self.ours)), 30,
                           "the metric of a difference")
        wait_for_log(self.ours, "migration.md#members-have-diverged")
        code, findings = self.diagnose()
        assert code == 1 and "migration.md#members-have-diverged" in str(findings["contents-differ"])
        return findings


def metrics(member):
    return member.request("GET", "/metrics").body.decode()


@pytest.mark.parametrize("release", releases.GO, ids=str)
@pytest.mark.long_except("3.4")
def test_random_requests(closing, release):
    """Each cluster first gets requests through our member only, and then through all, until it diverges."""
    chance = random.Random(harness.SEED)
    requests, sent, accepted, clusters = RandomRequests(chance), [], 0, 0
    while len(sent) < REQUESTS:
        mixed, first, revision = closing(MixedCluster(release)).start(), len(sent), 1
        clusters += 1
        while len(sent) < max(REQUESTS, first + 600):
            member = mixed.ours if len(sent) < first + 300 else chance.choice(mixed.members)
            request = _, method, _ = requests.draw(revision, may_crash_etcd=member is mixed.ours)
            sent.append(member is mixed.ours)
            accepted += mixed.call(member, *request).ok
            states = {mixed.state(each, method.startswith(("User", "Role"))) for each in mixed.members}
            if len(states) > 1:
                assert member is not mixed.ours, request
                print("diverged after", request)
                mixed.assert_reported()
                break
            revision = states.pop()[0]
            assert "inconsistency" not in mixed.ours.current_log(), request
        mixed.close()
    print(f"{len(sent)} requests to {clusters} clusters, {sum(sent)} through ours, {accepted} accepted")
    assert len(sent) / 5 < accepted < len(sent)


TRANSACTIONS = {
    "prev_kv": [put("d", prev_kv=True)],
    "foreign lease": [put("a", lease=7)],
    "nested read": [put("a"), nested(get("f"))],
    "future revision": [put("a"), get("b", revision=1000)],
}


@pytest.mark.parametrize("release", [ETCD34, ETCD35], ids=str)
@pytest.mark.parametrize("name", TRANSACTIONS)
@pytest.mark.long
def test_transaction(closing, release, name):
    mixed = closing(MixedCluster(release)).start()
    done(mixed.call(mixed.etcd, "root", "LeaseGrant", {"ID": 7, "TTL": 3600}))
    done(mixed.call(mixed.etcd, "root", "Put", {"key": "f", "lease": 7}))
    request = ("alice", "Txn", {"success": TRANSACTIONS[name]})
    assert not mixed.call(mixed.ours, *request).ok and mixed.agree()
    mixed.call(mixed.etcd, *request)
    assert not mixed.agree()
    mixed.assert_reported()


def test_recovery_from_an_empty_permission(closing):
    mixed = closing(MixedCluster(ETCD34)).start()
    ours, etcd = mixed.ours, mixed.etcd
    assert mixed.call(ours, *EMPTY_GRANT).message == "etcdserver: invalid auth management" and mixed.agree()
    done(mixed.call(etcd, *EMPTY_GRANT))
    assert "older-permission-checks" in mixed.assert_reported()
    assert "the auth revisions differ" in ours.current_log()
    done(mixed.call(etcd, "root", "Put", {"key": "kept", "value": "1"}))

    # The steps of migration.md, "Members have diverged".
    number = done(mixed.call(ours, "root", "Status", {})).header.member_id
    ours.terminate()
    for method, fields in ("MemberRemove", {"ID": number}), ("MemberAdd", {"peerURLs": [ours.peer]}):
        harness.eventually(lambda m=method, f=fields: mixed.call(etcd, "root", m, f).ok, 60, method)
    shutil.move(ours.data_dir, ours.data_dir + ".diverged")
    for release in ETCD34, OURS:
        if ours.alive():
            ours.terminate()
        release.run_by(ours).start(["--initial-cluster-state=existing"])
        assert_recovered(mixed.members, {"kept": "1"}, user=("root", "secret"))
    mixed.tokens.clear()
    wait_for_log(ours, "the keys agree with those of the majority")
    assert mixed.agree() and "inconsistency" not in ours.current_log()


@pytest.mark.parametrize("newcomer", ["empty", "etcd", "etcd 3.5", "lagging"])
@pytest.mark.long_except("empty")
def test_member_that_catches_up_after_the_migration(closing, newcomer):
    """etcd has applied an entry that we reject, and it is still in the WAL of every member."""
    etcd = ETCD35 if newcomer == "etcd 3.5" else ETCD34
    if not etcd.available:
        pytest.skip(f"needs etcd {etcd}")
    cluster = closing(etcd.cluster(3))
    first, second, late = cluster.members
    for member in cluster.members:
        member.flags = [*member.flags, "--bcrypt-cost=4"]
    cluster.start()
    with Client(first.client) as client:
        if newcomer == "lagging":
            late.terminate()
        harness.eventually(lambda: client.call("UserAdd", name="root", password="secret").ok, 60, "a user")
        done(client.call("RoleAdd", name="alice"))
        # From 3.5.8 on, etcd rejects it, too. That case only shows that such a member can join.
        assert client.call("RoleGrantPermission", EMPTY_GRANT[2]).ok or etcd is ETCD35
        done(client.call("UserGrantRole", user="root", role="root"))
        client.put("old", "1")
        done(client.call("AuthEnable"))
        token = done(client.call("Authenticate", name="root", password="secret")).token
        # With this write, the database of etcd 3.4 records that it contains the entries before it.
        done(client.call("Put", key="old", value="2", metadata=[("token", token)]))
    for member in cluster.alive():
        member.terminate()
    for member in (first, second):
        OURS.run_by(member).start()
    assert_recovered([first, second], {"old": "2"}, down=[late], user=("root", "secret"))
    if newcomer != "lagging":
        shutil.rmtree(late.data_dir)
    (etcd if newcomer.startswith("etcd") else OURS).run_by(late)
    late.start(["--initial-cluster-state=existing"])
    wait_for_log(late, "ready to serve client requests")
    if "restart that member" in first.current_log() + second.current_log():
        assert newcomer == "etcd 3.5"
        late.terminate()
        late.start()
    assert_recovered(cluster.members, {"old": "2"}, user=("root", "secret"))
    revisions = {re.search(r"(?m)^etcd_debugging_auth_revision (\d+)", metrics(member))[1]
                 for member in cluster.members}
    assert len(revisions) == 1


@pytest.mark.long
def test_peers_whose_client_port_is_unreachable(closing):
    unused = f"http://127.0.0.1:{harness.free_port()}"
    mixed = closing(MixedCluster(ETCD34)).start()
    for member in mixed.members[1:]:
        member.terminate()
        wait_for_log(member.start([f"--advertise-client-urls={unused}"]), "ready to serve client requests")
    done(mixed.call(mixed.etcd, *EMPTY_GRANT))
    wait_for_log(mixed.ours, "cannot verify that a member of etcd has applied an entry in the same way")
    code, findings = mixed.diagnose()
    assert code == 1 and "a permission for an empty key range" in findings["unverified-entry"]["evidence"]


@pytest.mark.long
def test_nested_puts_during_changes_of_roles(closing):
    mixed = closing(MixedCluster(ETCD34)).start()
    write = ("alice", "Txn", {"success": [nested(put("a"))]})
    requests = [write if number % 10 else ("root", "RoleAdd", {"name": f"r{number}"}) for number in range(300)]
    for request in requests[:2]:
        done(mixed.call(mixed.ours, *request))
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        assert any([answer.ok for answer in pool.map(lambda request: mixed.call(mixed.ours, *request), requests)])
    assert mixed.agree()


@pytest.mark.long
def test_membership_changes(closing):
    mixed = closing(MixedCluster(ETCD34)).start()

    def change(method, **fields):
        return mixed.call(mixed.ours, "root", method, fields)

    urls = [[f"http://127.0.0.1:{harness.free_port()}"] for _ in range(2)]
    added = harness.eventually(lambda: change("MemberAdd", peerURLs=urls[0], isLearner=True).response, 60, "a learner")
    assert change("MemberUpdate", ID=added.member.ID, peerURLs=["garbage"]).code == "INVALID_ARGUMENT"
    done(change("MemberUpdate", ID=added.member.ID, peerURLs=urls[1]))
    assert mixed.agree()
    listed = mixed.call(mixed.etcd, "root", "MemberList", {}).members
    assert [member.peerURLs for member in listed if member.isLearner] == [urls[1]]


@pytest.mark.long
def test_v2_directory_beside_etcd_3_5(closing):
    mixed = closing(MixedCluster(ETCD35, ["--enable-v2"])).start()
    update = {"dir": "true", "prevExist": "true", "ttl": "1000"}
    assert mixed.ours.request("PUT", "/v2/keys/d", form={"dir": "true"}).status == 201
    assert b"an update of a v2 directory" in mixed.ours.request("PUT", "/v2/keys/d", form=update).body
    assert not ["ttl" for member in mixed.members if b"ttl" in member.get("/d", "?quorum=true").body]
    assert mixed.etcd.request("PUT", "/v2/keys/d", form=update).status == 500
    wait_for_log(mixed.ours, "cannot verify that a member of etcd has applied an entry in the same way")


@pytest.mark.parametrize("version", ["3.5", "3.7"])
@pytest.mark.long_except("3.5")
def test_nested_puts_respect_the_quota(start, version):
    member = start(flags=["--quota-backend-bytes=200000", f"--emulated-version={version}"])
    with Client(member.client) as client:
        answers = []
        for number in range(10):
            answers.append(client.call("Txn", success=[nested(put(f"k{number}", value=bytes(70_000)))]))
            stored = 70_000 * client.prefix("k", count_only=True).count
            harness.eventually(lambda least=stored: client.status().dbSizeInUse > least, 30, "the commit")
        assert client.prefix("k", count_only=True).count == sum(answer.ok for answer in answers) == 2
        # A rejection does not wait until the alarm is applied, and a small put still fits into the quota.
        harness.eventually(lambda: client.call("Alarm").alarms, 30, "the alarm")
        assert client.call("Txn", success=[nested(put("small"))]).code == "RESOURCE_EXHAUSTED"
        done(client.call("Txn", success=[{"request_delete_range": {"key": "k0"}}]))
