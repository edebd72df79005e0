"""Startups that meet something in their way: a wait, a lock, a proxy, or files with two faults. The member must serve
afterwards. test_waiting.py has the waits that last for minutes."""

import contextlib
import fcntl
import os
import pathlib
import select
import shutil
import socket
import socketserver
import threading
import time

import pytest

import harness
import releases
from corruption import (KEEPS_FILES, LOST_QUORUM, REPAIRED, destroy_database, fill, last_entry, overwrite_wal_end,
                        paths, restore, wait_for_log)
from recovery import assert_recovered
from v3_client import Client

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd gives no advice")


def test_wait_with_two_reasons(closing):
    """The member closes its client port each time that it announces a reason."""
    cluster = closing(harness.Cluster()).start()
    leader, emptied = cluster.leader(), cluster.followers()[0]
    keys = fill(emptied, 3)
    emptied.kill()
    shutil.rmtree(emptied.data_dir)
    emptied.state = "existing"
    wait_for_log(emptied.start(), '"situation":"behind"')
    leader.kill()
    wait_for_log(emptied, LOST_QUORUM)
    leader.start()
    assert_recovered(cluster.members, keys)


@pytest.mark.parametrize("place_of_leader", [0, 1, 2], ids=["leader first", "leader second", "leader last"])
@pytest.mark.long_except("leader last")
def test_second_restore_one_member_at_a_time(closing, start, tmp_path, place_of_leader):
    """The running leader began with the same backup, so its lineage does not keep it from the restored members."""
    source, backup = start(), tmp_path / "backup"
    keys = fill(source, 3)
    releases.save(source, backup)
    cluster = closing(harness.Cluster())
    for member in cluster.members:
        restore(member, backup)
    fill(cluster.start().leader(), 3, "later")
    order = cluster.followers()
    order.insert(place_of_leader, cluster.leader())
    for member in order:
        restore(member, backup)
        member.start()
        if member is not order[-1]:
            wait_for_log(member, KEEPS_FILES)
            # The leader sends some heartbeats meanwhile.
            time.sleep(0.3)
    assert_recovered(cluster.members, keys, only="")
    assert not any("may lack entries" in member.log() for member in cluster.members)


@pytest.mark.parametrize("program", ["ours", "etcd"])
def test_new_process_before_the_old_one_ends(closing, start, reference, program):
    """The two processes have different ports, as in two containers."""
    old = start(binary=reference if program == "etcd" else harness.OURS)
    new = closing(harness.Member(old.name, peer=old.peer))
    new.data_dir = old.data_dir
    new.start([f"--listen-peer-urls=http://127.0.0.1:{harness.free_port()}"])
    assert old.data_dir in last_entry(new, '"situation":"locked"')["reason"]
    assert "situation locked" in harness.run([harness.OURS, "diagnose", "--endpoints", new.client]).stdout
    keys = fill(old, 3)
    old.terminate()
    assert_recovered([new], keys)


def test_waiting_etcd_stays_out_of_the_wal(closing, start, reference):
    """A defragmentation replaces the database, for whose lock etcd waits. Only the lock of the WAL stops it then."""
    ours = start(flags=["--emulated-version=3.4"])
    keys = fill(ours, 3)
    etcd = closing(harness.Member(ours.name, reference))
    etcd.data_dir = ours.data_dir
    descriptors = pathlib.Path(f"/proc/{etcd.start().pid}/fd")
    harness.eventually(lambda: any(each.readlink().name == "db" for each in descriptors.iterdir()), 30, "etcd waits")
    assert closing(Client(ours.client)).call("Defragment").ok
    wait_for_log(etcd, "file already locked")
    assert etcd.wait_exit() != 0
    assert_recovered([ours], keys)


@pytest.mark.parametrize("mode", [0o700, 0o755], ids=oct)
def test_recover_beside_a_member_without_open_files(closing, mode):
    """The lock of the data directory also keeps a waiting member from starting in the middle of the command."""
    member = closing(harness.Cluster(flags=["--initial-cluster-state=auto"])).members[0]
    os.mkdir(member.data_dir)
    os.chmod(member.data_dir, mode)
    wait_for_log(member.start(), '"situation":"no-majority"')
    for source in ("log", "database", "peers"):
        result = harness.run([harness.OURS, "recover", "--from", source, "--data-dir", member.data_dir])
        assert result.returncode == 1 and "in use by another process" in result.stderr


def test_locks_of_another_user(start):
    """The test locks all that any user can open in a data directory of mode 0755."""
    member = start()
    keys = fill(member, 3)
    root = pathlib.Path(member.data_dir)
    root.chmod(0o755)
    # The second round includes the files that the member creates only in such a directory.
    for _ in range(2):
        member.kill()
        with contextlib.ExitStack() as stack:
            for path in (path for path in (root, *root.iterdir()) if path.stat().st_mode & 0o004):
                descriptor = os.open(path, os.O_RDONLY)
                stack.callback(os.close, descriptor)
                fcntl.lockf(descriptor, fcntl.LOCK_SH)
                fcntl.flock(descriptor, fcntl.LOCK_EX)
            member.start()
            harness.eventually(lambda: '"locked"' in member.log() or member.request("GET", "/version"), 30, "a startup")
            assert '"locked"' not in member.log() and "invalid file" not in member.log()
    assert_recovered([member], keys)
    member.terminate()
    assert not (root / "etcd-swift.lock").exists()


def test_flock_of_a_script(start):
    member = start()
    keys = fill(member, 3)
    harness.run(["flock", "--nonblock", member.data_dir, "true"], check=True)
    member.terminate()
    member.wrapper = ["flock", "--nonblock", "--no-fork", member.data_dir]
    assert_recovered([member.start()], keys)


@pytest.mark.long
@pytest.mark.parametrize("place", ["old segment", "end"])
def test_corrupted_wal_beside_an_older_database(closing, place):
    cluster = closing(harness.Cluster(flags=["--snapshot-count=10"])).start()
    member = cluster.followers()[0]
    keys = fill(member, 3)
    member.terminate()
    (database,) = paths(member, "database")
    older = database.read_bytes()
    with Client(member.start().wait_ready().client) as client:
        while place == "old segment" and len(paths(member, "wal")) < 2:
            client.put("large", "x" * 1_000_000)
    keys |= fill(member, 30, "later")
    member.terminate()
    database.write_bytes(older)
    if place == "end":
        overwrite_wal_end(member, b"\xff" * 64)
    else:
        with open(paths(member, "wal")[0], "r+b") as segment:
            segment.seek(500_000)
            segment.write(b"y")
    wait_for_log(member.start(), REPAIRED)
    assert_recovered(cluster.members, keys)


class PeerProxy(socketserver.ThreadingTCPServer):
    """A TCP proxy that records the first bytes of each connection, and whether its target has accepted it."""

    daemon_threads = True

    def __init__(self, url, target):
        super().__init__(harness.address_of(url), None)
        self.target, self.connections = harness.address_of(target), []
        threading.Thread(target=self.serve_forever, args=[0.05]).start()

    def finish_request(self, client, _):
        with socket.socket() as target, contextlib.suppress(OSError):
            is_accepted = target.connect_ex(self.target) == 0
            self.connections.append((client.recv(100, socket.MSG_PEEK), is_accepted))
            while is_accepted:
                for source in select.select([client, target], [], [])[0]:
                    if not (data := source.recv(1 << 16)):
                        return
                    (target if source is client else client).sendall(data)

    def close(self):
        self.shutdown()
        self.server_close()


def test_peer_port_behind_a_proxy(closing):
    """A new member, and one that rebuilds its database, ask at their own URL whether they are copies."""
    cluster = closing(harness.Cluster(1)).start()
    keys = fill(cluster.members[0], 3)
    added, port = cluster.add("added", start=False), f"http://127.0.0.1:{harness.free_port()}"
    added.flags.append(f"--listen-peer-urls={port}")
    proxy = closing(PeerProxy(added.peer, port))
    added.start()
    assert_recovered(cluster.members, keys)
    added.kill()
    destroy_database(added)
    added.start()
    assert_recovered(cluster.members, keys)
    own = f"GET /members/state/{added.id()} ".encode()
    assert {is_accepted for head, is_accepted in proxy.connections if head.startswith(own)} == {True}

    copy = closing(harness.Member(added.name, peer=added.peer))
    copy.initial_cluster, copy.state = added.initial_cluster, added.state
    assert copy.start([f"--listen-peer-urls=http://127.0.0.1:{harness.free_port()}"]).wait_exit() == 1
    assert '"situation":"copy"' in copy.log()
