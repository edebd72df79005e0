"""Large v2 stores, and what happens to a member's copy of them. The tests and Benchmarks/v3life.py share these."""

import base64
import contextlib
import copy
import itertools
import os
import random
import subprocess
import threading

import harness
import rawhttp
from corruption import SECONDS, flip, put, wait_for_log
from v3_client import Client, done
from v3_reference import ETCDCTL34

# The beginning of each value, by which it can be found in files and messages.
MARK = "original"
NO_COPY = "this member has no current copy of the v2 keys"


def random_value(length):
    """Returns a value that does not compress."""
    return MARK + base64.urlsafe_b64encode(random.randbytes(length // 4 * 3)).decode()


def put_all(member, keys, connections=8):
    """Writes the v2 keys, and returns them. The values must need no escapes in a form."""
    def request(key):
        return rawhttp.encode("PUT", f"/v2/keys{key}?noValueOnSuccess=true", *rawhttp.form_of(f"value={keys[key]}"))

    def attempt():
        with contextlib.ExitStack() as stack:
            wires = [stack.enter_context(rawhttp.Wire(member.address)) for _ in range(connections)]
            while batch := left[-connections:]:
                for wire, key in zip(wires, batch):
                    wire.send(request(key))
                for response in [wire.response() for wire in wires[:len(batch)]]:
                    assert b"space exceeded" not in response.body, response
                    if response.status // 100 != 2:
                        return False
                del left[-connections:]
        return True
    left = list(keys)
    harness.eventually(attempt, SECONDS, "the writes of v2 keys")
    return keys


def lengthen_raft_log(member, megabytes):
    """Adds entries that leave the database as it is, because their comparison fails."""
    with Client(member.client) as client:
        for _ in range(2 * megabytes):
            done(client.call("Txn", compare=[{"key": "none", "target": "VERSION", "result": "EQUAL", "version": 1}],
                             success=[{"request_put": {"key": "none", "value": bytes(500_000)}}]))


def snapshots_sent(members):
    return sum(member.log().count('"sending database snapshot"') for member in members)


def wait_for_copy(member):
    """Waits until the member serves the current v2 keys, without a list that would need memory."""
    def serves():
        assert member.alive(), f"{member.name} has ended with {member.process.returncode}\n{member.log_tail()}"
        return member.get("/none", "?quorum=true").status == 404
    harness.eventually(serves, SECONDS, f"the v2 keys on {member.name}", 0.1)


def _leaves(node):
    if not node.get("dir"):
        yield node["key"], (node["value"], node["modifiedIndex"])
    for child in node.get("nodes", ()):
        yield from _leaves(child)


def assert_keys(members, keys):
    """Asserts that each member has these v2 keys with the same indexes, and no others except those of a Writer."""
    indexes = []
    for member in members:
        wait_for_copy(member)
        listing = harness.eventually(lambda: member.get("/", "?recursive=true&quorum=true").json()["node"],
                                     SECONDS, f"a list of {member.name}")
        found = dict(_leaves(listing))
        wrong = [key for key, value in keys.items() if key not in found or found[key][0] != value]
        wrong += [key for key in found if key not in keys and not key.startswith(Writer.PREFIX)]
        assert not wrong, f"LOST: {member.name} differs in {len(wrong)} of {len(keys)} v2 keys, such as {wrong[:3]}"
        indexes.append([found[key][1] for key in keys])
        assert indexes[-1] == indexes[0], f"{member.name} and {members[0].name} have different indexes"


class Writer:
    """Writes new v2 keys through the members in turn, until it is closed. `refusals` has the bodies of errors."""

    PREFIX = "/writes/"

    def __init__(self, members):
        self.members, self.acknowledged, self.refusals = members, {}, []
        self.ended = threading.Event()
        self.thread = threading.Thread(target=self._run, daemon=True)
        self.thread.start()

    def _run(self):
        for number, member in enumerate(itertools.cycle(self.members)):
            if self.ended.wait(0.02):
                return
            key, value = f"{self.PREFIX}{number}", str(number)
            with contextlib.suppress(OSError, ValueError):
                response = member.request("PUT", member.key(key), form={"value": value}, timeout=1)
                if response.status == 201:
                    self.acknowledged[key] = value
                else:
                    self.refusals.append(response.body.decode())

    def progress(self):
        """Waits for some more acknowledged writes."""
        wanted = len(self.acknowledged) + 5
        harness.eventually(lambda: len(self.acknowledged) >= wanted, SECONDS, "writes of v2 keys")

    def close(self):
        self.ended.set()
        self.thread.join()


def lose_copy(member):
    """Stops a member that has saved a snapshot, and makes the v2 keys in its database unreadable. etcd's
    defragmentation drops the checksums of the pages, so that no repair follows."""
    member.terminate()
    flip(member, "database", MARK)
    harness.run([ETCDCTL34, "defrag", "--data-dir", member.data_dir], environment={"ETCDCTL_API": "3"}, check=True)


def visit(members, release):
    """Stops the members, and runs a release of etcd in their data directories until it has saved a snapshot in each.
    etcd has no memory limit, and is never the process of one of `members`."""
    guests = [release.run_by(copy.copy(member)) for member in members]
    for member in members:
        member.terminate()
    with contextlib.ExitStack() as stack:
        for guest in guests:
            guest.wrapper, guest.flags, guest.has_v2 = [], ["--snapshot-count=50"], harness.has_v2(release.etcd)
            stack.callback(guest.start().kill)
        for _ in range(60):
            harness.eventually(lambda: put(guests[0], "visit", "1"), SECONDS, "a write through etcd")
        for guest in guests:
            wait_for_log(guest, "saved snapshot")
        for guest in guests:
            guest.terminate()


def run_tool(member, *words, environment=None):
    """Runs our program as the process of a stopped member, so with its memory limit."""
    member.process = subprocess.Popen(
        [*member.wrapper, harness.OURS, *words], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
        env=os.environ | (member.environment or {}) | (environment or {}))
    output = member.process.communicate()[0]
    assert member.process.returncode == 0, f"{words[:2]} has ended with {member.process.returncode}: {output}"


def restore(member, source, *flags):
    run_tool(member, "snapshot", "restore", source, "--data-dir", member.data_dir, "--name", member.name,
             "--initial-cluster", member.initial_cluster, "--initial-advertise-peer-urls", member.peer, *flags)
