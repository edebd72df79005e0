"""A member that a majority contradicts refuses the requests that depend on the difference, and loses nothing."""

import re

import pytest

import comparing
import harness
import releases
from auth_tools import CHEAP, basic, enable_v3
from backup_tools import await_backups, backing_up
from comparing import LEASE, REFUSAL, call, plant, prepare, start_ours, wait_for_report
from corruption import SECONDS, has_moved_files, put, read, wait_for_log
from diagnosis import diagnose
from recovery import assert_recovered
from v3_client import Answer, Client, done
from watching import Watch

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd serves the wrong value")

DIFFERS = "this member differs from the majority"
REFUSED = [
    ("Range", {"key": "key3"}), ("Txn", {"success": [{"request_range": {"key": "key3"}}]}),
    ("Put", {"key": "refused"}), ("DeleteRange", {"key": "key3"}), ("Compact", {"revision": 2}),
    ("Txn", {"success": [{"request_put": {"key": "refused"}}]}), ("LeaseGrant", {"TTL": 60}),
    ("LeaseLeases", {}), ("Lock", {"name": "refused"}), ("Campaign", {"name": "refused"}),
]


def ctl(endpoints, *words):
    return harness.run([harness.OURS, "ctl", "--endpoints", ",".join(each.client for each in endpoints), *words])


def is_refusal(answer):
    return answer.code == "UNAVAILABLE" and REFUSAL in answer.message


def start_all(cluster, *flags):
    for member in cluster.members:
        member.flags += flags
    # The first comparison of the wrong member has a majority.
    for member in [each.start() for each in cluster.members[1:]]:
        member.wait_ready()
    wait_for_log(cluster.members[0].start(), DIFFERS)
    for member in cluster.members[1:]:
        wait_for_log(member.wait_ready(), "other members differ from the majority")
    return cluster.members


def test_refuses_from_the_majority_until_it_agrees(from_etcd, tmp_path):
    cluster, keys = from_etcd
    wrong, right, third = cluster.members
    for member in (wrong, right):
        member.start()
    wait_for_log(wrong.wait_ready(), "no majority shows which member is right")
    if not wrong.is_leader():
        assert ctl([right], "move-leader", wrong.id()).returncode == 0
    with Client(wrong.client) as client, client.watch("key3") as watch, Watch(wrong, "/k", "&stream=true") as v2_watch:
        # Without a majority, nothing changes.
        assert client.value("key3") == b"walue-3-"
        third.start()
        wait_for_log(wrong, DIFFERS)
        assert watch.end().code == "UNAVAILABLE"
        harness.eventually(lambda: wrong.put("/k", "served").status in (200, 201), SECONDS, "a v2 write")
        assert v2_watch.event()["node"]["value"] == "served"
        for method, fields in REFUSED:
            assert is_refusal(client.call(method, fields)), method
        assert is_refusal(client.stream("Watch", {"create_request": {"key": "key3"}}).end())
        assert client.value("key3", serializable=True) == b"walue-3-"
        assert REFUSAL in client.status().errors[0]
    assert wrong.gateway("kv/range", key="a2V5Mw==").status == 503
    assert wrong.value("/k") == "served"
    statuses = {"/readyz": 503, "/health": 503, "/livez": 200, "/health?serializable=true": 200}
    assert {page: wrong.request("GET", page).status for page in statuses} == statuses
    for member in (wrong, right):
        saved = ctl([member], "snapshot", "save", str(tmp_path / "saved.db"))
        assert saved.returncode == 0 and (REFUSAL in saved.stderr) == (member is wrong)

    harness.eventually(lambda: right.is_leader() or third.is_leader(), SECONDS, "another leader")
    wait_for_log(cluster.leader(), "other members differ from the majority")
    assert "bad leader transferee" in ctl([cluster.leader()], "move-leader", wrong.id()).stderr
    # Our client goes on to another member, also with a write.
    for number in range(6):
        assert ctl([wrong, right], "put", f"through{number}", "1").returncode == 0
        assert ctl([wrong, right], "get", "key3", "--consistency=s").stdout == "key3\nvalue-3-\n"

    # It still refuses after a restart, although no majority can be compared, and completes the quorum.
    third.terminate()
    wrong.terminate()
    wait_for_log(wrong.start(), "no majority shows which member is right")
    harness.eventually(lambda: ctl([right], "put", "key3", keys["key3"]).returncode == 0, SECONDS, "a write")
    assert read(wrong, "key3") is None and read(right, "refused") == {}

    with Client(right.client) as client:
        done(client.call("Compact", revision=client.put("other").header.revision - 1))
    wait_for_log(wrong, "serving keys again")
    assert_recovered([wrong, right], keys, only="key", down=[third])
    assert not has_moved_files(wrong)


def test_only_root_reads(from_etcd):
    wrong, right, _ = start_all(from_etcd[0], *CHEAP)
    with Client(right.client) as client:
        enable_v3(client)
    local = ["--consistency=s", "--print-value-only"]
    assert ctl([wrong], "--user=root:p", "get", "key3", *local).stdout == "walue-3-\n"
    assert REFUSAL in ctl([wrong], "--user=u:p", "get", "k", *local).stderr
    assert REFUSAL in ctl([wrong], "--user=root:p", "get", "key3").stderr


def test_backups(from_etcd, tmp_path):
    store = tmp_path / "store"
    store.mkdir()
    wrong, *right = start_all(from_etcd[0], *backing_up(f"file://{store}"), "--backup-archive-interval=1s")
    await_backups(2, *right)
    kept = set(store.glob("*.db"))
    await_backups(4, *right)
    assert kept < set(store.glob("*.db")) and '"saved backup"' not in wrong.log()

    # A member that stops uploads what the archive lacks, but its hashes would spoil a replay.
    assert put(right[0], "last", "1")
    harness.eventually(lambda: read(wrong, "last", serializable=True), SECONDS, "the last write", 0.01)
    for member in right:
        member.kill()
    segments = set(store.rglob("*"))
    wrong.terminate()
    assert set(store.rglob("*")) == segments


@pytest.fixture
def planted(closing, reference):
    """planted(*names) returns members that have migrated from etcd. The first has the first of these differences,
    and the second has the second."""
    def make(*names, has_auth=False, flags=()):
        cluster = prepare(closing(comparing.cluster_of(releases.GO[0])), has_auth)
        wrong = {plant(cluster, member, name): member for member, name in zip(cluster.members, names)}
        wait_for_report(start_ours(cluster, *flags), wrong)
        return cluster.members
    return make


def refused_by(member, metadata=()):
    """Returns the kinds of requests that the member refuses. It must serve the others."""
    def is_refused(method, **fields):
        def attempt():
            answer = client.call(method, fields, metadata=metadata)
            return (answer.ok or is_refusal(answer)) and answer
        return not harness.eventually(attempt, SECONDS, f"{method} on {member.name}").ok

    def refuses_stream(method, request):
        with client.stream(method, request, metadata=metadata) as stream:
            first = stream.next()
        assert not isinstance(first, Answer) or is_refusal(first), first
        return isinstance(first, Answer)

    def refuses_v2(answer):
        assert answer.status in (200, 201) or answer.status == 500 and REFUSAL in answer.json()["cause"], answer
        return answer.status == 500

    # With v3 users, the v2 API needs credentials unless --enable-v2 is given.
    v2 = {"headers": basic(*comparing.ROOT) if metadata else ()}
    leased = {"key": "leased", "lease": LEASE}
    with Client(member.client) as client:
        kinds = {
            "keys": [is_refused("Range", key="key"), is_refused("DeleteRange", key="none"), is_refused("Put", key="k"),
                     is_refused("Txn", success=[{"request_put": {"key": "k"}}]),
                     refuses_stream("Watch", {"create_request": {"key": "key"}})],
            "leases": [is_refused("LeaseGrant", TTL=3600), is_refused("LeaseLeases"),
                       is_refused("LeaseTimeToLive", ID=LEASE), is_refused("Put", **leased),
                       is_refused("Txn", success=[{"request_put": leased}])],
            "v2": [refuses_v2(member.request("GET", "/v2/keys/key", **v2)),
                   refuses_v2(member.request("PUT", "/v2/keys/k?value=1", **v2))],
            "probes": [member.request("GET", page).status != 200 for page in ("/health", "/readyz")],
        }
    assert all(len(set(refusals)) == 1 for refusals in kinds.values()), kinds
    return {kind for kind, refusals in kinds.items() if refusals[0]}


LIKE_KEYS = {"keys", "leases", "probes"}


@pytest.mark.long
@pytest.mark.parametrize("name, has_auth, flags, refused", [
    ("value", False, [], LIKE_KEYS),
    ("v2 value", False, [], {"v2"}),
    ("lease", False, [], {"leases"}),
    ("permission", False, [], set()),
    ("auth revision", False, [], set()),
    ("permission", True, [], LIKE_KEYS | {"v2"}),
    ("permission", True, ["--enable-v2"], LIKE_KEYS),
    ("auth revision", True, [], LIKE_KEYS),
], ids=["keys", "v2 keys", "leases", "unused users", "unused auth revision", "users", "users and open v2",
        "auth revision"])
def test_refuses_only_what_differs(planted, name, has_auth, flags, refused):
    members = wrong, right, _ = planted(name, has_auth=has_auth, flags=flags)
    # A handover of the leadership would drop requests.
    if refused & {"keys"}:
        harness.eventually(lambda: any(each.is_leader() for each in members[1:]), SECONDS, "another leader")
    for member in members:
        assert refused_by(member, comparing.as_root(member) if has_auth else ()) == (
            refused if member is wrong else set()), member.name

    part = comparing.PLANTS[name][0]
    assert comparing.findings(wrong)[-1]["recommended"]
    assert re.findall(r'(?m)^etcd_swift_hash_mismatch{member="(\w+)".* 1$', comparing.metrics(right)) == [wrong.name]
    found = diagnose("--endpoints", right.client, *["--user=root:p"] * has_auth)["contents-differ"]
    assert part in found["summary"] and wrong.name in found["summary"] and found["next"], found


@pytest.mark.long
def test_at_most_a_minority_refuses(planted):
    members = planted("value", "permission", has_auth=True, flags=["--enable-v2"])
    assert [refused_by(member, comparing.as_root(member)) for member in members] == [LIKE_KEYS, set(), set()]


@pytest.mark.long
def test_two_members_refuse_different_kinds(planted):
    assert [*map(refused_by, planted("value", "v2 value"))] == [LIKE_KEYS, {"v2"}, set()]


@pytest.mark.long
def test_users_matter_once_authentication_is_enabled(planted):
    wrong, right, _ = planted("permission", flags=["--enable-v2"])
    call(right, "AuthEnable")
    harness.eventually(lambda: wrong.request("GET", "/readyz").status == 503, SECONDS, "a failed probe")
    assert refused_by(wrong, comparing.as_root(wrong)) == LIKE_KEYS
    call(right, "AuthDisable", metadata=comparing.as_root(right))
    harness.eventually(lambda: wrong.request("GET", "/readyz").status == 200, SECONDS, "a passed probe")
    assert refused_by(wrong) == set()


@pytest.mark.long
def test_v2_watch_ends_with_a_difference(closing, reference):
    cluster = prepare(closing(comparing.cluster_of(releases.GO[0])))
    wrong, right, third = (comparing.run_as(comparing.OURS, member) for member in cluster.members)
    plant(cluster, wrong, "v2 value")
    right.start()
    wrong.start().wait_ready()
    with Client(wrong.client) as client, client.watch("k") as watch, Watch(wrong, "/k", "&stream=true") as v2_watch:
        wait_for_report([third.start().wait_ready(), wrong], {"v2 keys": wrong})
        with pytest.raises(OSError, match="closed|reset|ended"):
            v2_watch.text()
        call(right, "Put", key="k", value="1")
        assert watch.next().events[0].kv.value == b"1"


def test_v2_proxy_goes_on(planted, closing):
    members = planted("v2 value")
    # Each refresh shuffles the endpoints.
    proxy = closing(harness.Member("proxy")).start(command=[
        "--proxy=on", "--proxy-refresh-interval=20", "--initial-cluster", members[0].initial_cluster,
        "--listen-client-urls", (url := f"http://127.0.0.1:{harness.free_port()}")])
    proxy.client = url
    harness.eventually(lambda: proxy.put("/k", "0").status in (200, 201), SECONDS, "the proxy")

    def has_met_refusal():
        assert proxy.put("/k", "1").status == 200
        return any(members[0].client in line for line in proxy.log().splitlines() if "marked endpoint unav" in line)
    harness.eventually(has_met_refusal, SECONDS, "a request to the outvoted member")
