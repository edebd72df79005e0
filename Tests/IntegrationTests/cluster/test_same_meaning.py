"""Releases of etcd, snapshots and restarts spell the same state differently. That is no data inconsistency, whereas a
real difference in any part is.

ETCD_SWIFT_MEANING_REQUESTS sets the number of random requests between two steps of the migration."""

import base64
import json
import os
import random
import subprocess

import pytest

import comparing
import harness
import releases
from comparing import (OURS, PLANTS, assert_no_difference, assert_same, call, cluster_of, message, restart, run_as,
                       save_snapshots, sorts_as_we_do, v2_request)
from corruption import SECONDS, restore
from recovery import assert_recovered
from v3_client import Client, prefix_end
from v3_messages import METHODS

pytestmark = [pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd compares only keys"),
              pytest.mark.usefixtures("saved")]

REQUESTS = int(os.environ.get("ETCD_SWIFT_MEANING_REQUESTS", "120"))
ETCD34, ETCD35, _, ETCD37 = releases.GO
LATIN_1 = b"/hosts/m\xfcnchen"
FILES = {"/files/gbk": "北京市".encode("gbk"), "/files/binary": bytes(range(256)),
         "/files/text": "\ufffd 北京".encode()}


def needs(release):
    if not release.available:
        pytest.skip(f"needs etcd {release}")
    return release


def grant_keys_and_prefixes(member):
    call(member, "RoleAdd", name="app")
    keys = [f"/{name}" for name in ("web", "db", "cache", "queue", "mail", "auth", "log")]
    for key, end in [(key, b"") for key in keys] + [(key, prefix_end(key)) for key in keys]:
        call(member, "RoleGrantPermission", name="app", perm={"permType": "READ", "key": key, "range_end": end})


def assert_all_serve(members):
    assert_no_difference(members)
    assert_recovered(members, {})
    for member in members:
        assert member.put("/served", "1").status in (200, 201)


@pytest.mark.long
@pytest.mark.parametrize("etcd", [ETCD34, ETCD35], ids=str)
def test_role_with_many_permissions(closing, etcd):
    """Beyond 12 items, Go's sort does not keep the order of permissions with the same key."""
    first, *others = members = closing(cluster_of(needs(etcd))).start().members
    restart(first, OURS)
    grant_keys_and_prefixes(others[0])
    for member in others:
        restart(member, OURS)
    assert_all_serve(members)
    assert_same(members, has_v2=True, order=list if sorts_as_we_do(etcd) else sorted)


def put_around_a_restart(members, restarted):
    assert v2_request(members[0], "PUT", LATIN_1, value="1").status == 201
    save_snapshots(members)
    restart(restarted, OURS)
    assert v2_request(members[0], "PUT", LATIN_1, value="2").status in (200, 201)


@pytest.mark.long
@pytest.mark.release("3.4")
@pytest.mark.parametrize("first", [OURS, ETCD34], ids=str)
def test_v2_name_that_a_snapshot_changes(closing, first):
    """The restarted member has run `first`. etcd's format of a snapshot has U+FFFD for a byte that is not UTF-8."""
    cluster = closing(cluster_of(OURS))
    run_as(needs(first), cluster.members[1])
    members = cluster.start().members
    put_around_a_restart(members, members[1])
    assert_all_serve(members)
    assert [v2_request(member, "GET", LATIN_1).json()["node"]["value"] for member in members] == ["2"] * 3


@pytest.mark.long
def test_role_and_v2_name_together(closing):
    first, second, third = members = closing(cluster_of(needs(ETCD34))).start().members
    restart(first, OURS)
    grant_keys_and_prefixes(second)
    for member in (second, third):
        restart(member, OURS)
    put_around_a_restart([third, first, second], second)
    assert_all_serve(members)


@pytest.mark.long
def test_names_of_users_that_are_not_utf_8(closing):
    """etcd accepts such names from its clients, and keeps them apart."""
    members = ours, etcd, _ = closing(cluster_of(needs(ETCD34))).start().members
    restart(ours, OURS)
    call(etcd, "Range", key="any")
    with Client(etcd.client) as client:
        for name in (b"m\xfcller", b"m\xf6ller"):
            for method, fields in {"UserAdd": (b"p", b""), "RoleAdd": (), "UserGrantRole": (name,)}.items():
                assert client.raw(METHODS[method].path, message(name, *fields)).ok
    call(ours, "Range", key="any")
    assert_no_difference(members)
    for member in members:
        restart(member, OURS)
    assert_all_serve(members)
    for member in members:
        with Client(member.client) as client:
            assert len(comparing.listed(client, "UserList")) == 2


def import_files(member):
    keys = [{"key": key, "value_base64": base64.b64encode(value).decode()} for key, value in FILES.items()]
    return subprocess.run([harness.OURS, "ctl", "--endpoints", member.client, "import", "--v2", "-", "--yes"],
                          input=json.dumps({"keys": keys}), capture_output=True, errors="replace",
                          timeout=SECONDS * harness.SLOWNESS)


def assert_files(members):
    for member in members:
        harness.eventually(lambda: member.get("/files", "?quorum=true").status == 200, SECONDS, "the v2 keys")
        exported = harness.run([harness.OURS, "ctl", "--endpoints", member.client, "export", "--v2", "/files"],
                               check=True)
        assert {each["key"]: base64.b64decode(each["value_base64"]) if "value_base64" in each else
                each["value"].encode() for each in json.loads(exported.stdout)["keys"]} == FILES, member.name


@pytest.mark.release("3.4")
def test_imported_bytes_survive_a_restart(start):
    member = start(flags=comparing.FLAGS)
    assert import_files(member).returncode == 0
    save_snapshots([member])
    restart(member, OURS)
    assert_files([member])


@pytest.mark.long
@pytest.mark.parametrize("etcd", [ETCD34, ETCD35], ids=str)
def test_imported_bytes_after_a_migration(closing, tmp_path, etcd):
    cluster = closing(cluster_of(needs(etcd))).start()
    first, *others = cluster.members
    restart(first, OURS)
    for member in others:
        refused = import_files(first)
        assert refused.returncode == 1 and "not UTF-8" in refused.stderr, refused
        assert first.get("/files", "?quorum=true").status == 404
        restart(member, OURS)
    # A member learns the program of a peer when they connect.
    harness.eventually(lambda: import_files(first).returncode == 0, SECONDS, "the import")
    assert_files(cluster.members)

    save_snapshots(cluster.members)
    for member in cluster.members:
        restart(member, OURS)
    assert_files(cluster.members)
    save_snapshots(cluster.members)
    for member in cluster.members:
        member.kill()
    assert_files(cluster.start().members)

    newcomer = run_as(OURS, cluster.add("newcomer", start=False)).start().wait_ready()
    assert_files([newcomer])
    newcomer.kill()
    assert_files([newcomer.start().wait_ready()])
    assert_no_difference(cluster.members)

    harness.run([harness.OURS, "snapshot", "save", str(tmp_path / "backup"), "--endpoints", newcomer.client],
                check=True)
    cluster.close()
    restored = closing(cluster_of(OURS))
    for member in restored.members:
        restore(member, tmp_path / "backup")
    assert_files(restored.start().members)
    for member in restored.members:
        restart(member, OURS)
    assert_files(restored.members)
    assert_no_difference(restored.members)


class RandomWrites:
    """Draws requests that all members apply alike, so none that ApplyHistory.md lists. Many are rejected."""

    # Text that JSON escapes, two spellings of one letter, U+FFFD, and kinds of invalid UTF-8.
    PIECES = [text.encode() for text in ("a", "B", " ", "%", '"', "\\", "<&", "\n", "\0", "\x7f", "\u2028", "\xe9",
                                         "e\u0301", "北京", "\U0001f600", "\ufffd")]
    PIECES += [b"\xfc", b"\xff\xfe", b"\xe5\x8c", b"\xed\xa0\x80", b"\xc0\xaf", "北京".encode("gbk")]

    def __init__(self, etcd):
        self.has_v2 = harness.has_v2(etcd.etcd)
        # With another sort, a repeated grant may change another permission. Such a release also loses negative IDs.
        self.is_recent = sorts_as_we_do(etcd)
        # Our members take only UTF-8 for the names of users and roles, and for passwords.
        self.users, self.roles = self.names(b"u", 6, self.utf_8), self.names(b"r", 3, self.utf_8)
        self.keys, self.v2_names = self.names(b"k", 12, self.text), self.names(b"n", 10, self.text)
        self.leases = [random.randrange(-2 ** 63 * self.is_recent, 2 ** 63) for _ in range(8)]
        self.granted, self.sent, self.accepted = set(), 0, 0

    def text(self):
        if random.random() < 0.2:
            return random.randbytes(random.randrange(40))
        return b"".join(random.choices(self.PIECES, k=random.randrange(3)))

    def utf_8(self):
        return self.text().decode(errors="replace").encode()[:60].decode(errors="ignore").encode()

    def names(self, first, count, draw):
        names = set()
        while len(names) < count:
            names.add(first + draw().replace(b"/", b""))
        return sorted(names)

    def permission(self):
        key = random.choice(self.keys)
        return random.choice(self.roles), key, random.choice([b"", prefix_end(key), prefix_end(key), b"\0", b"z"])

    def auth(self):
        user, (role, key, end) = random.choice(self.users), self.permission()
        password = self.utf_8().replace(b"\0", b"") + b"p"
        if random.random() < 0.6 and (self.is_recent or (role, key, end) not in self.granted):
            self.granted.add((role, key, end))
            return "RoleGrantPermission", message(role, message(random.randrange(3), key, end))
        return random.choice([
            *[("RoleAdd", message(role)), ("RoleRevokePermission", message(role, key, end))] * 4,
            *[("UserGrantRole", message(user, role)), ("UserAdd", message(user, password, b""))] * 3,
            ("UserAdd", message(user, None, message(1))), ("UserChangePassword", message(user, password)),
            ("UserRevokeRole", message(user, role)), ("UserDelete", message(user)),
            ("RoleDelete", message(self.roles[0]))])

    def v3(self):
        key, lease = random.choice(self.keys), random.choice(self.leases)
        return random.choice([
            ("Put", {"key": key, "value": self.text()}), ("Put", {"key": key, "value": self.text(), "lease": lease}),
            *[("LeaseGrant", {"ID": lease, "TTL": random.randrange(10 ** 5, 10 ** 9)})] * 2,
            ("LeaseRevoke", {"ID": lease}), ("DeleteRange", {"key": key})])

    def v2(self, member):
        path = b"".join(b"/" + name for name in random.choices(self.v2_names, k=random.randrange(1, 4)))
        fields = {"ttl": random.randrange(10 ** 5, 10 ** 8)} if random.random() < 0.3 else {}
        # A member that has loaded a snapshot of etcd has another name for such a node, and a request that depends
        # on the node would really have another result there. So only leaves with a fixed depth have such names.
        if "\ufffd" in path.decode(errors="replace"):
            name = path.replace(b"/", b"")
            return v2_request(member, "PUT", b"/any/" + random.choice([name, name + b"-/leaf"]), value=self.text())
        method, query, more = random.choice([
            *[("PUT", "", {"value": self.text()})] * 4, ("PUT", "", {"dir": "true"}), ("DELETE", "?recursive=true", {}),
            ("POST", "", {"value": self.text()}), ("PUT", "?prevExist=false", {"value": self.text()})])
        return v2_request(member, method, path, query, **fields, **more)

    def send(self, members):
        for member in members:
            call(member, "Range", key="any")
        for _ in range(REQUESTS):
            member, kind = random.choice(members), random.random()
            with Client(member.client) as client:
                if kind < 0.5:
                    method, data = self.auth()
                    self.accepted += client.raw(METHODS[method].path, data).ok
                elif kind < 0.7 or not self.has_v2:
                    self.accepted += client.call(*self.v3()).ok
                else:
                    self.accepted += self.v2(member).status in (200, 201)
            self.sent += 1


@pytest.mark.long
@pytest.mark.parametrize("etcd", [ETCD34, ETCD35, ETCD37], ids=str)
def test_random_migration(closing, etcd):
    cluster, writes = closing(cluster_of(needs(etcd))).start(), RandomWrites(etcd)
    members = cluster.members

    def write_and_compare(step):
        print(step)
        writes.send(members)
        return assert_same(members, has_v2=writes.has_v2, order=list if writes.is_recent else sorted)

    def release_of(member):
        return etcd if harness.is_go(member.binary) else OURS

    def replace(release, name):
        old = random.choice([member for member in cluster.followers() if release_of(member) is release])
        call(members[0], "Put", key="join")
        run_as(release, cluster.add(name, start=False)).start().wait_ready()
        assert cluster.remove(old).status in (200, 204)
        closing(old).kill()
        members.remove(old)
        write_and_compare(f"{name} has joined in the place of {old.name}")

    write_and_compare("etcd alone")
    restart(random.choice(members), etcd)
    for number in range(3):
        member = random.choice([member for member in members if release_of(member) is etcd])
        restart(member, OURS)
        write_and_compare(f"{member.name} has migrated")
        if number == 0:
            replace(etcd, "late-etcd")
        member = random.choice(members)
        restart(member, release_of(member))
        write_and_compare(f"{member.name} has restarted")
    replace(OURS, "late")
    call(members[0], "Compact", revision=call(members[0], "Put", key="compacted").header.revision)
    for member in members:
        member.kill()
    cluster.start()
    last = write_and_compare("all have been killed")
    assert_recovered(members, {})
    print(f"{writes.accepted} of {writes.sent} requests accepted; permissions: {[*map(len, last['roles'].values())]}")
    assert writes.sent / 3 < writes.accepted < writes.sent
    assert max(map(len, last["roles"].values())) > 12 and last["users"]


@pytest.mark.long
@pytest.mark.parametrize("etcd, name", [(etcd, name) for etcd in (ETCD34, ETCD35, ETCD37) for name in PLANTS
                                        if etcd is not ETCD37 or not name.startswith("v2")], ids=str)
def test_real_difference_is_found(closing, etcd, name):
    cluster = comparing.prepare(closing(cluster_of(needs(etcd))))
    wrong = random.choice(cluster.members)
    part = comparing.plant(cluster, wrong, name)
    comparing.wait_for_report(comparing.start_ours(cluster), {part: wrong})
    assert comparing.AGREES not in wrong.current_log()
