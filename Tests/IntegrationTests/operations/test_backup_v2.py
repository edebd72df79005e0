"""Backups and restores never lose v2 keys silently, and watchers of both APIs notice a restore."""

import contextlib
import hashlib
import json
import os
import re
import select
import shlex
import shutil
import socket
import socketserver
import threading
from pathlib import Path

import pytest

import harness
from backup_tools import ANY_AGE, US, archiving, await_archive, backing_up, listed, metric, put, restore
from harness import eventually
from relay import Relay
from tls_certs import CA
from tls_member import SecureMember, tls_flags
from v2_stores import MARK, lose_copy
from v3_client import Client
from v3_proxy import Proxy
from v3_reference import ETCDCTL34

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd's backups have no v2 keys")


def save(endpoint, path, *flags, **arguments):
    return harness.run([US, "snapshot", "save", path, "--endpoints", endpoint, *flags], **arguments)


def restore_as_etcd(member, path, *flags):
    return harness.run([US, "snapshot", "restore", path, "--data-dir", member.data_dir, "--name", member.name,
                        "--initial-cluster", member.initial_cluster, "--initial-advertise-peer-urls", member.peer,
                        *flags])


def index(member):
    return int(member.get("/", "?quorum=true").header("X-Etcd-Index"))


def write(member, count):
    """Returns the index of the last write."""
    return [member.put("/watched", str(number)).json()["node"]["modifiedIndex"] for number in range(count)][-1]


def assert_watcher_notices(member, seen):
    """The watcher gets error 401, lists the keys, and then receives events again."""
    assert seen < index(member) < 2 ** 31
    assert member.get("/watched", f"?wait=true&waitIndex={seen + 1}").json()["errorCode"] == 401
    start = index(member) + 1
    member.put("/watched", "next")
    assert member.value("/watched", f"?wait=true&waitIndex={start}") == "next"


# MARK: A member without its copy

@pytest.mark.long
def test_member_without_its_copy(reference, closing, tmp_path):
    cluster, withholds = closing(harness.Cluster(3, flags=["--snapshot-count=50"])), threading.Event()

    def without_values(part, _):
        return None if withholds.is_set() and MARK.encode() in part else part
    relays = [closing(Relay(harness.address_of(member.peer), without_values)) for member in cluster.members]
    for member, relay in zip(cluster.members, relays):
        member.flags += ["--listen-peer-urls", member.peer]
        member.peer = relay.url
    for member in cluster.members:
        member.initial_cluster = ",".join(f"{each.name}={each.peer}" for each in cluster.members)
    leader, (lost, down) = cluster.start().leader(), cluster.followers()
    eventually(lambda: leader.cluster_version() >= "3.6", 20, "the cluster version")
    for number in range(80):
        leader.put(f"/{number}", MARK)
    eventually(lambda: "saved snapshot to disk" in lost.log() and lost.get("/79").status == 200, 20, "a snapshot")
    lose_copy(lost)
    down.terminate()
    # The relays break each transfer of the keys between members.
    withholds.set()
    lost.flags = [*lost.flags, *backing_up(f"file://{tmp_path}/store")]
    lost.start()
    eventually(lambda: lost.get("/0").status == 500 and "ready to serve" in lost.current_log(), 20, "the loss")

    path = tmp_path / "backup.db"
    for endpoint in (lost.client, closing(Proxy(US, [lost.client])).start().client):
        assert save(endpoint, path).returncode == 0
        assert "v2 keys:  80" in restore(down, path, "--dry-run").stdout
        path.unlink()
    refused = harness.run([ETCDCTL34, "--endpoints", lost.client, "snapshot", "save", path],
                          environment={"ETCDCTL_API": "3"})
    assert refused.returncode != 0 and f"would lack the v2 keys; ask {leader.client}" in refused.stderr
    assert b"would lack the v2 keys" in lost.request("POST", "/v3/maintenance/snapshot", json_body={}).body
    eventually(lambda: metric(lost, "failures_total") > 0, 20, "a refused scheduled backup")
    assert not list(tmp_path.glob("store/*.db"))

    leader.terminate()
    refused = save(lost.client, path, "--command-timeout", "2s")
    assert refused.returncode != 0 and "would lack the v2 keys" in refused.stderr and not path.exists()

    # Its database is the last resort. A backup with the same content fails the drill.
    lost.terminate()
    for relay in relays:
        relay.close()
    content = Path(lost.data_dir, "member/snap/db").read_bytes()
    path.write_bytes(content + hashlib.sha256(content).digest())
    refused = restore(down, path, "--dry-run")
    assert refused.returncode == 1 and "lacks v2 keys" in refused.stderr
    done = restore(down, path, "--move-aside")
    assert done.returncode == 0 and "cannot restore the keys of the v2 API" in done.stderr
    assert restore(down, path, "--dry-run", "--skip-checksums").returncode == 0
    path.write_bytes(content)
    done = restore(down, path, "--dry-run", "--skip-hash-check")
    assert done.returncode == 0 and "cannot restore the keys of the v2 API" in done.stderr


@pytest.mark.long
def test_scheduled_backup_without_its_copy(reference, start, url, tmp_path):
    """The newest backup is replaced by one whose copy of the v2 keys is corrupted."""
    member = start(flags=[*archiving(url), *backing_up(url, "0")])
    eventually(lambda: list(tmp_path.glob("backups/*.db")), 20, "a backup")
    member.put("/key", "original")
    put(member, 1)
    await_archive(member)
    eventually(lambda: [row[2] for row in listed(url)[0]].count("2") > 1, 20, "two backups of the keys")
    member.terminate()
    *earlier, newest = sorted(tmp_path.glob("backups/*.db"))
    database = Path(member.data_dir, "member/snap/db")
    database.write_bytes(newest.read_bytes()[:-32].replace(b"original", b"replaced"))
    harness.run([ETCDCTL34, "defrag", "--data-dir", member.data_dir], environment={"ETCDCTL_API": "3"}, check=True)
    newest.write_bytes(database.read_bytes() + hashlib.sha256(database.read_bytes()).digest())
    shutil.rmtree(member.data_dir)
    checked = listed(url, "--check", environment=ANY_AGE)[1]
    assert checked.returncode == 1 and "lacks v2 keys" in checked.stderr

    done = restore(member, "--move-aside")
    assert "trying an earlier backup" in done.stderr and "v2 keys:  1" in done.stdout, done
    for path in earlier:
        path.unlink()
    refused = restore(member, "--move-aside")
    assert refused.returncode == 1 and "lacks v2 keys" in refused.stderr
    for choice in ([f"{url}/{newest.name}"], ["--index", re.search(r"(\d+)-2.db", newest.name)[1]]):
        done = restore(member, "--move-aside", *choice)
        assert done.returncode == 0 and "cannot restore the keys of the v2 API" in done.stderr, done


# MARK: Backups of etcd

@pytest.mark.usefixtures("saved")
def test_save_from_etcd(reference, closing, tmp_path):
    ca = CA(tmp_path, "authority")
    pair = ca.leaf("server", san="IP:127.0.0.1", usage="serverAuth,clientAuth")
    old = closing(SecureMember("old", reference, tls_flags(ca, pair))).start().wait_ready()
    path, keys = tmp_path / "backup.db", tmp_path / "backup.db.v2.json"
    tls = ["--cacert", ca.cert, "--cert", pair.cert, "--key", pair.key]
    old.put("/_hidden", "1")
    saved = save(old.secure, path, *tls)
    assert saved.returncode == 0 and "Hidden keys are skipped" in saved.stderr and not keys.exists()
    old.put("/app/color", "blue")
    old.put("/app/session", "x", ttl="600")
    seen = write(old, 20)

    saved = save(old.secure, path, *tls)
    assert saved.returncode == 0 and f"v2 keys saved at {keys}" in saved.stdout
    assert "With a TTL, which import skips: 1" in saved.stderr and "Hidden keys are skipped" in saved.stderr
    assert keys.stat().st_mode & 0o777 == 0o600

    new = closing(harness.Member("new"))
    command = f"etcd-swift ctl import --v2 {keys}"
    assert command in restore(new, path, "--dry-run").stdout
    assert command in restore_as_etcd(new, path).stderr
    new.start().wait_ready()
    harness.run([US, *command.split()[1:], "--endpoints", new.client, "--yes"], check=True)
    assert new.value("/app/color") == "blue"
    assert_watcher_notices(new, seen)

    old.put("/binary", b"\xff")
    partial = harness.run([US, "ctl", "--endpoints", old.client, "snapshot", "save", path])
    assert partial.returncode == 1 and "the v2 keys are not all saved" in partial.stderr
    assert save(new.client, path).returncode == 0 and not keys.exists(), "the file belongs to the earlier backup"


def test_save_from_etcd_with_v2_users(reference, start, tmp_path):
    old, path = start(binary=reference), tmp_path / "backup.db"
    old.put("/secret", "1")
    for target, body in [("users/root", {"user": "root", "password": "r"}), ("roles/guest", {"role": "guest"}),
                         ("enable", {})]:
        assert old.request("PUT", "/v2/auth/" + target, json_body=body).status in (200, 201)
    denied = save(old.client, path)
    assert denied.returncode == 1 and "permission denied" in denied.stderr and path.exists()
    for flags, environment in ((["--user", "root:r"], {}), ([], {"ETCDCTL_USERNAME": "root:r"})):
        saved = save(old.client, path, *flags, environment=environment)
        assert saved.returncode == 0 and "users and roles are not saved" in saved.stderr, saved
        file = Path(f"{path}.v2.json")
        assert json.loads(file.read_text())["keys"] == [{"key": "/secret", "value": "1"}]
        file.unlink()


def test_save_without_a_v2_response(reference, start, tmp_path):
    old, path, keys = start(binary=reference), tmp_path / "backup.db", tmp_path / "backup.db.v2.json"

    class OnlyGRPC(socketserver.BaseRequestHandler):
        def handle(self):
            if self.request.recv(1, socket.MSG_PEEK) != b"P":
                return
            with socket.create_connection(old.address) as server, contextlib.suppress(OSError):
                other = {server: self.request, self.request: server}
                while data := (source := select.select(other, [], [])[0][0]).recv(65536):
                    other[source].sendall(data)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), OnlyGRPC) as relay:
        threading.Thread(target=relay.serve_forever, daemon=True).start()
        endpoint = f"http://127.0.0.1:{relay.server_address[1]}"
        first = save(endpoint, path)
        keys.write_text("earlier")
        second = save(endpoint, path)
        relay.shutdown()
    assert first.returncode == 0 and "does not respond to requests of the v2 API" in first.stderr, first
    assert second.returncode == 1 and keys.read_text() == "earlier"


def test_save_from_etcd_without_v2(reference, closing, tmp_path):
    old = closing(harness.Member("old", reference))
    old.has_v2 = False
    saved = save(old.start().wait_ready().client, tmp_path / "backup.db")
    assert saved.returncode == 0 and "v2 " not in saved.stdout + saved.stderr
    assert os.listdir(tmp_path) == ["backup.db"]


# MARK: Watchers

def test_file_restored_for_three_members(closing, tmp_path):
    cluster = closing(harness.Cluster(3)).start()
    first, path = cluster.members[0], tmp_path / "backup.db"
    put(first, 1)
    write(first, 2)
    save(first.client, path, check=True)
    put(first, 20)
    seen = write(first, 50)
    for member in cluster.members:
        member.kill()
    printed = restore(first, path, "--move-aside").stdout
    assert "raised by 1000000000" in printed
    for member in cluster.members[1:]:
        assert restore(member, *shlex.split(printed.splitlines()[-1])[3:]).returncode == 0
    cluster.start()
    for member in cluster.members:
        with Client(member.client) as client, client.watch("key0", start_revision=23) as stream:
            assert stream.next().compact_revision == 1_000_000_002
        assert_watcher_notices(member, seen)
    eventually(lambda: len({index(member) for member in cluster.members}) == 1, 20, "one index")


@pytest.mark.parametrize("keys", [0, 2])
def test_same_backup_restored_again(start, tmp_path, keys):
    """Only v2 keys change, so the revision does not show that the restored cluster has run."""
    member, path = start(), tmp_path / "backup.db"
    for number in range(keys):
        member.put(f"/{number}", "kept")
    save(member.client, path, check=True)
    for _ in range(3):
        seen = write(member, 20)
        member.kill()
        assert restore(member, path, "--move-aside").returncode == 0
        assert_watcher_notices(member.start().wait_ready(), seen)


def test_restored_for_etcd(reference, start, closing, tmp_path):
    """Below cluster version 3.6, etcd reads the raised index from the first snapshot."""
    old, path = start(binary=reference), tmp_path / "backup.db"
    save(old.client, path, check=True)
    seen = write(old, 20)
    new = closing(harness.Member("new", reference))
    assert restore_as_etcd(new, path).returncode == 0
    assert_watcher_notices(new.start().wait_ready(), seen)


def test_point_in_time(start, tmp_path):
    member = start(flags=archiving(f"file://{tmp_path}/store"))
    eventually(lambda: list(tmp_path.glob("store/*.db")), 20, "a backup")
    write(member, 2)
    put(member, 2)
    seen = write(member, 20)
    put(member, 1)
    eventually(lambda: list(tmp_path.glob("store/archive-*/*")), 20, "the archive")
    await_archive(member)
    member.terminate()
    assert restore(member, "--move-aside", "--revision", "3").returncode == 0
    assert member.start().wait_ready().value("/watched") == "1"
    assert_watcher_notices(member, seen)


@pytest.mark.parametrize("how", ["recover", "backup"])
def test_forced_cluster(start, tmp_path, how):
    """The data directory lacks the last writes, like that of a member that was behind."""
    member, copy = start(), tmp_path / "copy"
    write(member, 2)
    if how == "backup":
        harness.run([US, "ctl", "backup", "--data-dir", member.data_dir, "--backup-dir", copy],
                    environment={"ETCDCTL_API": "2"}, check=True)
    else:
        member.terminate()
        shutil.copytree(member.data_dir, copy)
        member.start().wait_ready()
    seen = write(member, 20)
    member.kill()
    shutil.rmtree(member.data_dir)
    shutil.move(copy, member.data_dir)
    if how == "recover":
        harness.run([US, "recover", "--data-dir", member.data_dir], check=True)
    assert member.start(["--force-new-cluster"] * (how == "backup")).wait_ready().value("/watched") == "1"
    assert_watcher_notices(member, seen)
    for stop in (member.kill, member.terminate):
        written = write(member, 1)
        stop()
        assert member.start().wait_ready().get("/watched").json()["node"]["modifiedIndex"] == written
        assert written <= index(member) < written + 10
