"""A member never sends corrupted data, the scrub finds corruption, and files that etcd wrote raise no false alarm."""

import hashlib
import pathlib
import re

import pytest

import harness
from recovery import assert_recovered
from v3_cases import op_put
from v3_client import Answer, Client, done

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd has no checksums")

SCRUB = ["--scrub-interval=200ms"]
FILLERS = 100


def database(member):
    return pathlib.Path(member.data_dir, "member/snap/db")


def fill(member, prefix="filler"):
    with Client(member.client) as client:
        client.txn(success=[op_put(f"{prefix}/{number}", "x" * 300) for number in range(FILLERS)])


def with_account(member):
    """Stores the key `account` in a database page that no later commit reads."""
    fill(member)
    with Client(member.client) as client:
        client.put("account", "balance=1000")
    fill(member)
    member.terminate()
    return member.start().wait_ready()


def corrupt(path, zeroes_page=False):
    """Changes the file in place, so that a running member sees it."""
    places = [match.start() for match in re.finditer(b"balance=1000", path.read_bytes())]
    assert places
    with open(path, "r+b") as file:
        for place in places:
            file.seek(place - place % 4096 if zeroes_page else place)
            file.write(bytes(4096) if zeroes_page else b"balance=9000")


def tool(*words):
    return harness.run([harness.OURS, *map(str, words)])


def await_scrub(member):
    def passes():
        text = member.request("GET", "/metrics").body.decode()
        return float(re.search(r"^etcd_swift_scrub_passes_total (\S+)", text, re.M)[1])
    before = passes()
    harness.eventually(lambda: passes() >= before + 2, 120, "a whole pass of the scrub")


def messages(stream):
    with stream:
        while not isinstance(message := stream.next(60), Answer):
            yield message


def read(client):
    assert client.call("Range", key="account", timeout=60).code == "UNAVAILABLE"


def compare(client):
    assert not client.call("Txn", compare=[{"key": "account", "target": "VALUE", "value": "balance=9000"}],
                           success=[op_put("rich", "yes")]).ok


def watch_history(client):
    request = {"create_request": {"key": b"\0", "range_end": b"\0", "start_revision": 3}}
    assert not any(message.events for message in messages(client.stream("Watch", request)))


def watch_previous(client):
    stream = client.watch("account", prev_kv=True)
    client.call("Put", key="account", value="closed")
    assert not any(message.events for message in messages(stream))


def snapshot(client):
    assert b"balance=9000" not in b"".join(part.blob for part in messages(client.stream("Snapshot", {})))


def defragment(client):
    assert not client.call("Defragment").ok


def hash_all(client):
    assert not client.call("Hash").ok


@pytest.mark.parametrize("use", [read, compare, watch_history, watch_previous, snapshot, defragment, hash_all])
def test_change_under_a_running_member(start, use):
    member = with_account(start(flags=["--scrub-interval=0", "--auto-repair=false"]))
    with Client(member.client) as client:
        assert client.value("account") == b"balance=1000"
        corrupt(database(member))
        use(client)
    assert member.wait_exit() == 1 and "wrong checksum" in member.log()
    checked = tool("check", "--data-dir", member.data_dir)
    assert checked.returncode == 1 and "wrong checksum" in checked.stdout


@pytest.mark.parametrize("pattern, reason", [("snap/db", "wrong checksum"), ("wal/*.wal", "is corrupted at byte")])
def test_scrub_finds_a_zeroed_page(start, pattern, reason):
    member = with_account(start(flags=SCRUB))
    await_scrub(member)
    corrupt(next(pathlib.Path(member.data_dir, "member").glob(pattern)), zeroes_page=True)
    harness.eventually(lambda: reason in member.log(), 120, "the report of the corruption")


def test_lost_snapshot_file_is_saved_again(start):
    member = start(flags=["--snapshot-count=5"])
    for _ in range(10):
        member.put("/key", "value")
    folder = database(member).parent
    harness.eventually(lambda: "saved snapshot to disk" in member.log(), 60, "a snapshot")
    member.terminate()
    member.flags = list(SCRUB)
    member.start().wait_ready()

    def is_missed():
        for file in folder.glob("*.snap"):
            file.unlink(missing_ok=True)
        return "snapshot file is corrupted" in member.log()
    harness.eventually(is_missed, 120, "the report of the corruption")
    harness.eventually(lambda: member.put("/key", "value").status == 200 and list(folder.glob("*.snap")),
                       60, "a new file")
    await_scrub(member)
    assert_recovered([member], {})


def test_corrupted_backup_with_a_valid_digest(start, closing, tmp_path):
    member = with_account(start())
    member.terminate()
    url = f"file://{tmp_path}/backups"
    member.start(extra=["--backup-url", url, "--backup-interval", "1s"]).wait_ready()
    harness.eventually(lambda: list(tmp_path.glob("backups/etcd-*.db")), 60, "a backup")
    member.terminate()
    backup = max(tmp_path.glob("backups/etcd-*.db"))
    content = backup.read_bytes()[:-32].replace(b"balance=1000", b"balance=9000")
    backup.write_bytes(content + hashlib.sha256(content).digest())
    new = closing(harness.Member("new"))
    restore = ["restore", backup, "--data-dir", new.data_dir, "--name", new.name, "--initial-cluster",
               new.initial_cluster, "--initial-advertise-peer-urls", new.peer]
    for words in (["list", url, "--check"], ["status", backup], restore):
        result = tool("snapshot", *words)
        assert result.returncode == 1 and "wrong checksum" in result.stderr
    assert "--skip-checksums" in result.stderr
    assert tool("snapshot", *restore, "--skip-checksums").returncode == 0
    assert_recovered([new.start()], {"account": "balance=9000"})


def test_migration_and_rollback_raise_no_false_alarm(start, reference):
    member = with_account(start(binary=reference))
    release = ".".join(member.request("GET", "/version").json()["etcdserver"].split(".")[:2])
    ours = [*SCRUB, "--emulated-version", release]
    for turn, binary in enumerate([harness.OURS, reference, harness.OURS]):
        with Client(member.client) as client:
            expected = client.hash_kv().hash
        member.terminate()
        assert tool("check", "--data-dir", member.data_dir).returncode == 0
        member.binary = binary
        member.start(extra=ours if binary == harness.OURS else []).wait_ready()
        with Client(member.client) as client:
            assert client.hash_kv().hash == expected
            assert_recovered([member], {"account": "balance=1000"})
            fill(member, f"turn{turn}")
            done(client.call("Compact", revision=client.put("turn").header.revision, physical=True))
            client.put("turn")
        if binary == harness.OURS:
            await_scrub(member)
    member.terminate()
    # The page that etcd has written now has a checksum.
    corrupt(database(member))
    assert member.start(["--auto-repair=false"]).wait_exit() == 1 and "wrong checksum" in member.current_log()
