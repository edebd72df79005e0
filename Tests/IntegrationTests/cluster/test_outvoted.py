"""A member that a majority contradicts serves no keys, and loses nothing."""

import pytest

import harness
from auth_tools import CHEAP, enable_v3
from backup_tools import await_backups, backing_up
from corruption import SECONDS, has_moved_files, put, read, wait_for_log
from recovery import assert_recovered
from v3_client import Client, done
from watching import Watch

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd serves the wrong value")

DIFFERS = "this member differs from the majority"
REFUSAL = "the data of this member differs from the majority"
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
        with pytest.raises(OSError, match="closed|reset|ended"):
            v2_watch.text()
        for method, fields in REFUSED:
            assert is_refusal(client.call(method, fields)), method
        assert is_refusal(client.stream("Watch", {"create_request": {"key": "key3"}}).end())
        assert client.value("key3", serializable=True) == b"walue-3-"
        assert REFUSAL in client.status().errors[0]
    assert wrong.gateway("kv/range", key="a2V5Mw==").status == 503
    for answer in (wrong.get("/"), wrong.put("/refused", "1")):
        assert answer.status == 500 and REFUSAL in answer.json()["cause"]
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


def test_v2_proxy_goes_on(from_etcd, closing):
    members = start_all(from_etcd[0])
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
