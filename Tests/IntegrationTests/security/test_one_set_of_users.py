"""The v3 users in the v2 API, and the v2 user root in the v3 API. EtcdHTTPTests has the rules for each v2 request."""

import json

import pytest

import auth_states
import backup_tools
import corruption
import diagnosis
import harness
import rawhttp
from auth_states import ROOT, TEAM
from auth_tools import CHEAP
from v3_client import Client, done
from v3_reference import ETCDCTL34

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd has two sets of users")


def ctl(member, *words, api="3", program=(harness.OURS, "ctl")):
    return harness.run([*program, "--endpoints", member.client, *words], environment={"ETCDCTL_API": api})


def in_state(member, state):
    auth_states.add_v3_users(member)
    if state in ("v2", "both"):
        auth_states.add_v2_users(member)
    auth_states.enter(member, state)
    return member


def test_a_team_uses_both_apis_beside_etcd(reference, closing):
    """The clients are those of etcd 3.4, and so is the member at which the users are made."""
    old, ours = closing(harness.Cluster(binaries=[reference, harness.OURS], flags=CHEAP)).start().members
    in_state(old, "v3")

    def v2(*words):
        return ctl(ours, "--no-sync", "--username", "team:pw", *words, api="2", program=[ETCDCTL34])

    def v3(*words):
        return ctl(ours, "--user", "team:pw", *words, program=[ETCDCTL34])
    assert v3("put", "/team/a", "three").returncode == 0 and v3("put", "/other", "x").returncode != 0
    assert v2("set", "/team/a", "two").returncode == 0 and "authentication" in v2("set", "/other", "x").stderr
    assert v2("ls", "--recursive", "/team").stdout == "/team/a\n" and v2("ls", "/").returncode != 0
    assert v3("get", "/team/a").stdout == "/team/a\nthree\n"
    assert old.value("/team/a", "?quorum=true") == "two"
    found = diagnosis.diagnose("--endpoints", ours.client, "--user", "root:pw")["v2-keys-open"]
    assert found["severity"] == "problem" and found["evidence"].startswith(f"{old.name}: ")
    assert v2("rm", "--recursive", "/team").returncode == 0


def test_idle_watches_end_with_their_rights(start, closing):
    member = in_state(start(flags=CHEAP), "v3")
    client = closing(Client(member.client))

    def watch(headers):
        wire = closing(rawhttp.Wire(member.address))
        wire.send(rawhttp.encode("GET", "/v2/keys/team?wait=true&recursive=true&stream=true", headers))
        assert wire.head().status == 200
        return wire

    def as_root(method, **fields):
        done(client.call(method, fields, metadata=auth_states.token(client, "root")))
    of_root = watch(ROOT)
    for headers, change, undo in [
        (TEAM, ("UserRevokeRole", {"name": "team", "role": "team"}),
         ("UserGrantRole", {"user": "team", "role": "team"})),
        ([("Authorization", auth_states.token(client, "team")[0][1])], ("UserDelete", {"name": "team"}), None),
    ]:
        wire = watch(headers)
        as_root(change[0], **change[1])
        assert wire.socket.recv(1000) == b"0\r\n\r\n", "the last chunk"
        if undo:
            as_root(undo[0], **undo[1])
    assert member.request("PUT", "/v2/keys/team/a?value=1", headers=ROOT).status == 201
    assert json.loads(of_root.chunk())["node"]["value"] == "1"


def test_enabling_v2_authentication_lets_no_guest_in(start):
    member = in_state(start(flags=CHEAP), "v3")
    for words in (["user", "add", "root:other"], ["auth", "enable"]):
        assert ctl(member, "--username", "root:pw", *words, api="2").returncode == 0
    assert {member.put("/k", "1").status, member.get("/").status, member.request("GET", "/v2/members").status} == {401}
    assert ctl(member, "--username", "root:other", "set", "/k", "1", api="2").stdout == "1\n"
    assert ctl(member, "--username", "team:pw", "member", "list", api="2").returncode == 0


def test_only_the_v2_root_gets_a_snapshot(start, reference, closing, tmp_path):
    member, path = start(flags=CHEAP), tmp_path / "backup"
    auth_states.add_v2_users(member)
    auth_states.enter(member, "v2")
    assert member.request("PUT", "/v2/keys/k?value=v2-secret", headers=ROOT).status == 201
    proxy = closing(harness.Member("proxy"))
    proxy.start(command=["grpc-proxy", "start", "--listen-addr=%s:%d" % proxy.address, f"--endpoints={member.client}"])
    harness.eventually(lambda: proxy.request("GET", "/health").status == 200, 40, "the proxy")
    for server, program in [(member, (harness.OURS, "ctl")), (member, [ETCDCTL34]), (proxy, (harness.OURS, "ctl"))]:
        for user in ([], ["--user", "team:pw"], ["--user", "root:wrong"]):
            refused = ctl(server, *user, "snapshot", "save", str(path), program=program)
            assert refused.returncode != 0 and "needs --user root" in refused.stderr and not path.exists(), refused
        assert ctl(server, "--user", "root:pw", "snapshot", "save", str(path), program=program).returncode == 0
        assert b"v2-secret" in path.read_bytes()
        path.unlink()

    # A stranger cannot become the root of v3. The password of the v2 root is proof enough.
    for words in (["root:mine"], ["root", "--no-password"]):
        assert "needs --user root" in ctl(member, "user", "add", *words).stderr
    for words in (["user", "add", "root:pw"], ["auth", "enable"], ["--user", "root:pw", "snapshot", "save", str(path)]):
        assert ctl(member, *words).returncode == 0


@pytest.mark.long
def test_the_v2_root_beside_etcd(reference, closing):
    """etcd rejects calls with the token of a v2 user."""
    _, ours = closing(harness.Cluster(binaries=[reference, harness.OURS], flags=CHEAP)).start().members
    auth_states.add_v2_users(ours)
    auth_states.enter(ours, "v2")
    assert diagnosis.report("--endpoints", ours.client, "--user", "root:pw")["healthy"]


@pytest.mark.long
def test_the_v2_root_in_a_cluster(closing, tmp_path):
    """Every member accepts the token of another, and a snapshot needs no quorum."""
    first, second = closing(harness.Cluster(2, flags=CHEAP)).start().members
    in_state(first, "v2")
    with Client(first.client) as one, Client(second.client) as other:
        other.get("caught up")
        assert other.call("MemberUpdate", ID=1, peerURLs=[first.peer]).code == "PERMISSION_DENIED"
        answer = other.call("MemberUpdate", ID=1, peerURLs=[first.peer], metadata=auth_states.token(one, "root"))
        assert answer.message == "etcdserver: member not found"
    first.kill()
    harness.eventually(lambda: b"etcd_server_has_leader 0" in second.request("GET", "/metrics").body, 30, "no leader")
    assert ctl(second, "--user", "root:pw", "snapshot", "save", str(tmp_path / "backup")).returncode == 0


def test_an_explicit_flag_is_a_problem(start):
    member = in_state(start(flags=[*CHEAP, "--enable-v2"]), "v3")

    def is_open():
        return b"\netcd_swift_v2_keys_open 1\n" in member.request("GET", "/metrics").body
    findings = member.request("GET", "/console/findings", headers=TEAM).json()["findings"]
    assert [each["severity"] for each in findings if each["name"] == "v2-keys-open"] == ["problem"]
    auth_states.add_v2_users(member)
    auth_states.enter(member, "both")
    assert member.put("/k", "1").status == 201 and is_open()
    assert member.request("DELETE", "/v2/auth/roles/guest", headers=ROOT).status == 200
    assert member.put("/k", "1").status == 401 and not is_open()


@pytest.mark.parametrize("state", auth_states.STATES)
@pytest.mark.long_except("v2")
def test_joins_repairs_and_backups(closing, tmp_path, state):
    """Members need credentials only with v3 authentication."""
    (tmp_path / "password").write_text("pw\n")
    flags = [*CHEAP, *backup_tools.backing_up(f"file://{tmp_path}/backups")]
    if state in ("v3", "both"):
        flags += ["--join-user=root", f"--join-password-file={tmp_path}/password"]
    first = in_state(closing(harness.Member("first", flags=flags)).start().wait_ready(), state)

    def await_voter(member):
        def votes():
            listed = ctl(first, "--user", "root:pw", "member", "list").stdout.splitlines()
            return any(f", {member.name}, " in line and line.endswith("false") for line in listed)
        harness.eventually(lambda: votes() and member.request("GET", "/health").status == 200, 60, "a vote", 0.2)
        assert member.request("GET", "/v2/keys/k?quorum=true", headers=ROOT).json()["node"]["value"] == "first-value"
    assert first.request("PUT", "/v2/keys/k?value=first-value", headers=ROOT).status == 201
    for name in ("second", "third"):
        member = closing(harness.Member(name))
        words = member.standard_flags()
        command = [*words[:words.index("--initial-cluster")], *flags, "--join", first.client]
        await_voter(member.start(command=command))

    old_id = member.id()
    for value in ("damaged-record", "later", "last-value"):
        assert member.request("PUT", f"/v2/keys/other?value={value}", headers=ROOT).status in (200, 201)
    member.kill()
    corruption.flip(member, "wal", "damaged-record")
    member.start(command=command)
    harness.eventually(lambda: member.id() != old_id, 90, "a new ID", 0.2)
    await_voter(member)

    harness.eventually(lambda: any(b"last-value" in path.read_bytes()
                                   for path in (tmp_path / "backups").rglob("*.db")), 40, "a backup with the v2 keys")
