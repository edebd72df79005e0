"""Corrupts data directories, and imitates the mistakes that operators make with them."""

import base64
import json
import os
import pathlib
import re
import shutil
import struct

import harness

SECONDS = 60
REPAIRED = "repaired the member; check its disk"
WAITS = "cannot repair the member yet"
LOST_QUORUM = '"situation":"lost-quorum"'
KEEPS_FILES = "keeping its files in place"


def encoded(text):
    return base64.b64encode(text.encode()).decode()


def put(member, key, value):
    return member.gateway("kv/put", key=encoded(key), value=encoded(value)).status == 200


def read(member, prefix, **fields):
    """Returns the keys with this prefix; None if the member refuses."""
    answer = member.gateway("kv/range", key=encoded(prefix), range_end=encoded(prefix + "~"), **fields)
    if answer.status != 200:
        return None
    return {base64.b64decode(pair["key"]).decode("latin-1"): base64.b64decode(pair["value"]).decode("latin-1")
            for pair in answer.json().get("kvs", [])}


def paths(member, part):
    root = pathlib.Path(member.data_dir, "member")
    return [root / "snap/db"] if part == "database" else sorted(root.glob("wal/*.wal"))


def flip(member, part, text):
    """Changes a bit in each copy of the text, in place."""
    for path in paths(member, part):
        with open(path, "r+b") as file:
            for match in re.finditer(text.encode(), file.read()):
                os.pwrite(file.fileno(), bytes([match[0][0] ^ 1]), match.start())
            os.fsync(file.fileno())


def page_size(member):
    """Reads the page size of the database from its first meta page. etcd takes that of the host."""
    with open(paths(member, "database")[0], "rb") as file:
        return struct.unpack_from("<I", file.read(28), 24)[0]


def destroy_database(member):
    with open(paths(member, "database")[0], "r+b") as file:
        file.write(b"\xff" * 8192)


def overwrite_wal_end(member, data, records=0):
    """Writes the data after the last record of the WAL, or over its last `records` records."""
    with open(paths(member, "wal")[-1], "r+b") as file:
        content, offsets = file.read(16 << 20), [0]
        while word := struct.unpack_from("<Q", content, offsets[-1])[0]:
            offsets.append(offsets[-1] + 8 + (word & (1 << 56) - 1) + (word >> 56 & 7))
        os.pwrite(file.fileno(), data, offsets[-1 - records])


def copy_data(member, target):
    """Copies the data directory, without writing the zeros that the WAL has preallocated."""
    harness.run(["cp", "-a", "--sparse=always", member.data_dir, target], check=True)


def save(member):
    """Copies the data directory, as the snapshot of a volume does."""
    member.pause()
    copy_data(member, member.data_dir + ".old")
    member.resume()


def roll_back(member):
    member.kill()
    shutil.rmtree(member.data_dir)
    os.rename(member.data_dir + ".old", member.data_dir)


def restore(member, backup, *flags):
    member.kill()
    shutil.rmtree(member.data_dir, ignore_errors=True)
    harness.run([harness.OURS, "snapshot", "restore", str(backup), "--data-dir", member.data_dir,
                 "--name", member.name, "--initial-cluster", member.initial_cluster,
                 "--initial-advertise-peer-urls", member.peer, *flags], check=True)


def wait_for_log(member, text, count=1):
    """Waits until the member's last process has logged the text `count` times."""
    harness.eventually(lambda: member.current_log().count(text) >= count or not member.alive(), SECONDS, text, 0.2)
    assert member.current_log().count(text) >= count, member.log_tail()


def fill(member, count, prefix="key"):
    """Writes `count` keys, and returns them."""
    keys = {f"{prefix}{number}": f"value-{number}-" for number in range(count)}
    for key, value in keys.items():
        harness.eventually(lambda: put(member, key, value), SECONDS, "a write")
    return keys


class FilledCluster(harness.Cluster):
    """A cluster that has acknowledged the writes `keys`."""

    def start(self):
        self.keys = fill(super().start().members[0], 2)
        return self


def has_moved_files(member):
    return os.path.exists(f"{member.data_dir}/member/damaged")


def last_entry(member, text):
    """Waits for a line of the log with this text, and returns the fields of the last one."""
    wait_for_log(member, text)
    return json.loads([line for line in member.current_log().splitlines() if text in line][-1])


def move_leader(member):
    """Waits until the member is behind its leader, and runs the command that it names."""
    assert getattr(member, "advised", None) is not member.process, "the advice must work the first time"
    member.advised = member.process
    command = last_entry(member, " move-leader ")["reason"].rpartition("run: ")[2]
    # The manual tells operators to export this variable.
    harness.run(command.replace("etcdctl", f"{harness.OURS} ctl").split(), check=True,
                environment={"ETCDCTL_ENDPOINTS": member.client})
