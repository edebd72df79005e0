"""Runs every v3 command of etcdctl 3.4 and 3.5 against etcd 3.5 and against our program, with
one member and with three. Outputs and exit codes must be equal, apart from values that the servers choose. `check perf`
and `check datascale` are left out, because they are load tests that take a minute."""

import os
import re

import pytest

import ctl_scripts
import harness
import v3_reference
from ctl_scripts import AUTH, KV, KV35, LEASES, STATE, TXNS, at, commands
from v3_client import Client
from v3_ctl import Ctl, TOOLS, stop
from v3_reference import ETCD35
from v3_twins import Twins

pytestmark = [
    pytest.mark.release("3.5"),
    pytest.mark.skipif(not (v3_reference.HAVE34 and v3_reference.HAVE35),
                       reason=f"{v3_reference.WHY34} and {v3_reference.WHY35}")]


def in_any_order(lines):
    """Returns the words of an output whose order is not determined, sorted."""
    return sorted(re.findall(r"[^,{}\[\]()\s|]+", " ".join(lines)))


def compare(pair, listing, tool, output):
    """Runs all commands against both servers, and returns the differences."""
    found = []
    start = pair.empty()
    ids = [(f"{pair.states[member]['member']:x}", "MEMBER") for member in pair.members]
    sides = [Ctl([member], ids) for member in pair.members]
    for words in listing:
        words = at(start, words)
        theirs, ours = (side.run(tool, "-w", output, *words, data="secret\nsecret\n")
                        for side in sides)
        if words[:2] == ["lease", "timetolive"]:
            # The keys of a lease come in any order, and some of its 600 seconds have passed.
            theirs, ours = ((code, in_any_order(re.sub(r"\b[345]\d\d(?=s?\b)", "LESS", line) for line in out), errors)
                            for code, out, errors in (theirs, ours))
        if theirs != ours:
            found.append(f"-w {output} {' '.join(words)}\n- {theirs}\n+ {ours}")
    return found


def check(found, total):
    if found:
        pytest.fail("\n".join([f"{len(found)} of {total} outputs differ (- etcd 3.5, + ours)",
                               *found]), pytrace=False)


# JSON has all fields of a response, so the formats `fields` and `table` show nothing more about the server.
FORMATS = ["simple", "json"]
GROUPS = {"keys": KV, "leases": LEASES, "auth": AUTH, "state": STATE}


@pytest.mark.parametrize("output", FORMATS)
@pytest.mark.parametrize("tool", TOOLS)
@pytest.mark.parametrize("group", GROUPS)
@pytest.mark.long_except("keys-3.5-json", "leases-3.5-json", "state-3.4-simple")
def test_commands(group, tool, output):
    # That request reaches no server, and the text of etcd's client for it varies.
    listing = [words for words in commands(GROUPS[group]) if "--command-timeout=1ns" not in words]
    # The shortest lease ends at some moment of the test, so no list may follow it.
    listing.sort(key=lambda words: words == ["lease", "grant", "0"])
    if group == "keys" and tool == "3.5":
        listing += commands(KV35)
    with Twins() as pair:
        found = compare(pair, listing, tool, output)
    check(found, len(listing))


@pytest.mark.parametrize("output", FORMATS)
@pytest.mark.parametrize("tool", TOOLS)
@pytest.mark.long_except("3.5-json")
def test_transactions(tool, output):
    found = []
    with Twins() as pair:
        sides = [Ctl([member]) for member in pair.members]
        for text in TXNS:
            for flags in ((), ("-i",)):
                runs = []
                for side in sides:
                    pair.clients[side.members[0]].put("t/k", "1")
                    runs.append(side.run(tool, "-w", output, "txn", *flags, data=text))
                if runs[0] != runs[1]:
                    found.append(f"{flags} {text!r}\n- {runs[0]}\n+ {runs[1]}")
    check(found, len(TXNS) * 2)


@pytest.mark.parametrize("script", ctl_scripts.STREAMS, ids=lambda script: script.__name__)
@pytest.mark.parametrize("tool", TOOLS)
@pytest.mark.long_except("3.5-watch", "3.5-lock_and_elect", "3.5-keep_alive")
def test_streams(tool, script):
    with Twins() as pair:
        theirs, ours = (script(Ctl([member]), tool) for member in pair.members)
    assert ours == theirs


@pytest.mark.parametrize("tool", TOOLS)
def test_mirror(tool):
    """`make-mirror` copies existing keys and later changes from our member to etcd."""
    with Twins() as pair:
        other = harness.single(ETCD35)
        try:
            with Client(pair.ours.client) as source, Client(other.client) as target:
                source.put("m/1", "1")
                process = Ctl([pair.ours]).start(
                    tool, "make-mirror", "--prefix", "m/", "--dest-prefix", "copy/",
                    other.client.removeprefix("http://"))
                try:
                    harness.eventually(lambda: target.value("copy/1") == b"1", 10, "the copy")
                    source.put("m/2", "2")
                    source.delete("m/1")
                    harness.eventually(lambda: target.value("copy/2") == b"2", 10, "the new key")
                    harness.eventually(lambda: target.value("copy/1") is None, 10, "the deletion")
                finally:
                    stop(process)
        finally:
            other.close()


@pytest.mark.parametrize("tool", TOOLS)
def test_snapshot_commands(tool, tmp_path):
    """Saves a snapshot, shows its status in every format, restores it, and starts a member on the result."""
    seen = []
    with Twins() as pair:
        for number, member in enumerate(pair.members):
            side, outputs = Ctl([member]), []
            file, target = tmp_path / f"{number}.db", tmp_path / f"{number}.etcd"
            for key in range(50):
                with_client(member, lambda c, key=key: c.put(f"s/{key}", "x" * 100))
            outputs.append(side.run(tool, "snapshot", "save", str(file)))
            for output in (*FORMATS, "fields", "table"):
                code, lines, errors = side.run(tool, "-w", output, "snapshot", "status", str(file))
                lines = [re.sub(r"^(\| )?[0-9a-f]{5,8}|(?<=Hash. : )\d+", "HASH", line)
                         for line in lines]
                if member is pair.ours:
                    # Our snapshot has four more records: two for the v2 keys, and one each for the lineage and authors.
                    lines = [re.sub(r"\b60\b", "56", line) for line in lines]
                outputs.append((code, lines, errors))
            outputs.append(side.run(
                tool, "snapshot", "restore", str(file), "--data-dir", str(target), "--name", "x",
                "--initial-cluster", "x=http://127.0.0.1:1",
                "--initial-advertise-peer-urls", "http://127.0.0.1:1"))
            outputs.append(os.path.exists(target / "member/snap/db"))
            seen.append([str(item).replace(str(file), "FILE") for item in outputs])
    assert seen[1] == seen[0]


def with_client(member, action):
    with Client(member.client) as client:
        return action(client)


CLUSTER = """
endpoint health | endpoint status | endpoint hashkv | endpoint health --cluster
endpoint status --cluster | endpoint hashkv --cluster | defrag | defrag --cluster
"""
# Each of these commands gets one endpoint, because the tools choose among several at random.
EACH = """
member list | put a 1 | get a | get a --consistency s | alarm list | alarm disarm | lease list
endpoint status --cluster | role list | user list
"""


def settled(cluster):
    """Makes the first member the leader, and waits until all members have applied the same entries."""
    first = cluster.members[0]
    with Client(first.client) as client:
        own = client.status().header.member_id
    for _ in range(20):
        leader = cluster.leader()
        if leader is first:
            break
        with Client(leader.client) as client:
            client.call("MoveLeader", targetID=own)
        harness.eventually(lambda old=leader: cluster.leader() is not old, 10, "a new leader")
    assert cluster.leader() is first
    return cluster


def catch_up(members):
    """Waits until all members have applied the committed entries, because the tools may ask any member."""
    for member in members:
        assert member.gateway("kv/range", key="eA==").status == 200


def ids_of(cluster):
    """Returns placeholders for the IDs of the members and the cluster, in hexadecimal and decimal."""
    words = []
    for number, member in enumerate(cluster.members):
        with Client(member.client) as client:
            header = client.status().header
        words += [(str(header.member_id), f"MEMBER{number}"),
                  (f"{header.member_id:x}", f"MEMBER{number}"),
                  (str(header.cluster_id), "CLUSTER"), (f"{header.cluster_id:x}", "CLUSTER")]
    return words


def cluster_run(binary, tool, formats):
    """Returns the outputs of all commands on a cluster of three. Lines are sorted, because lists are in the order of
    IDs. The terms depend on how the elections went."""
    outputs = []
    with harness.Cluster(3, [binary] * 3) as cluster:
        settled(cluster)
        side = Ctl(cluster.members, ids_of(cluster))

        def record(side, *words):
            catch_up(cluster.members)
            code, out, errors = side.run(tool, *words)
            text = [re.sub(r'("?raft_?term"?|"RaftTerm") ?: ?\d+', "TERM", line, flags=re.I)
                    for line in out]
            text = [re.sub(r"(true|false)(, |\|)(true|false)(, |\|)\d+", r"\1\2\3\4TERM", line)
                    for line in text]
            outputs.append((words, code, in_any_order(text), sorted(errors)))
        for output in formats:
            for words in commands(CLUSTER):
                record(side, "-w", output, *words)
            for member in cluster.members:
                alone = Ctl([member], side.words)
                for words in commands(EACH):
                    record(alone, "-w", output, *words)
    return outputs


@pytest.mark.parametrize("formats", [["json"], ["simple", "fields", "table"]], ids=["json", "others"])
@pytest.mark.parametrize("tool", TOOLS)
@pytest.mark.long_except("3.5-json")
def test_three_members(tool, formats):
    theirs, ours = cluster_run(ETCD35, tool, formats), cluster_run(harness.OURS, tool, formats)
    found = [f"{one[0]}\n- {one[1:]}\n+ {two[1:]}" for one, two in zip(theirs, ours, strict=True) if one != two]
    check(found, len(theirs))


def member_changes(binary, tool):
    """Runs `move-leader`, and then adds, promotes, updates and removes a learner."""
    outputs = []
    with harness.Cluster(3, [binary] * 3) as cluster:
        settled(cluster)
        words = ids_of(cluster)
        late = harness.Member("late", binary)
        cluster.members.append(late)
        other = f"http://127.0.0.1:{harness.free_port()}"
        words += [(late.peer, "LATE"), (late.client, "LATECLIENT"), (other, "OTHER")]
        side = Ctl(cluster.members[:3], words)
        ids = {new: old for old, new in words if not old.isdigit()}

        def record(*command):
            catch_up(side.members)
            code, out, errors = side.run(tool, *command)
            errors = [re.sub(r"CLIENT\d", "CLIENT", line) for line in errors]
            # The settings for the new member list all others, in the order of IDs.
            out = [",".join(sorted(re.split('[",]', line))) for line in out]
            outputs.append((side.tidy(" ".join(command)), code, sorted(out), errors))
            return code

        def with_retries(*command):
            """Retries a membership change, which is rejected until the members have been connected for five seconds."""
            def attempt():
                if record(*command) == 0:
                    return True
                outputs.pop()
                return False
            harness.eventually(attempt, 30, f"{command}", pause=0.3)
        record("move-leader", ids["MEMBER1"])
        harness.eventually(lambda: cluster.leader() is cluster.members[1], 10, "the new leader")
        follower = Ctl([cluster.members[0]], words)
        code, _, errors = follower.run(tool, "move-leader", ids["MEMBER2"])
        outputs.append(("move-leader through a follower", code, errors))
        with_retries("member", "add", "late", "--learner", f"--peer-urls={late.peer}")
        with Client(cluster.members[0].client) as client:
            listed = client.call("MemberList", linearizable=True).members
            number = next(m.ID for m in listed if m.isLearner)
        side.words[:0] = [(f"{number:x}", "NEW"), (str(number), "NEW")]
        outputs[-1] = (*outputs[-1][:2], [line.replace(f"{number:x}", "NEW")
                                          for line in outputs[-1][2]], outputs[-1][3])
        record("member", "list")
        record("member", "promote", f"{number:x}")
        named = [f"{m.name}={m.peer}" for m in cluster.members]
        late.initial_cluster, late.state = ",".join(named), "existing"
        late.start()
        learner = Ctl([late], side.words)
        harness.eventually(lambda: learner.run(tool, "get", "x", "--consistency", "s")[0] == 0, 30,
                           "the learner")
        for command in (["get", "x"], ["put", "x", "1"], ["member", "list"], ["lease", "list"],
                        ["get", "x", "--consistency", "s"]):
            code, out, errors = learner.run(tool, *command)
            # The deadline may end a retry that would have had the same response again.
            errors = [line.replace("context deadline exceeded",
                                   "etcdserver: rpc not supported for learner") for line in errors]
            outputs.append((command, code, sorted(out), errors))
        with_retries("member", "promote", f"{number:x}")
        record("member", "promote", f"{number:x}")
        # The update follows the promotion, because etcd 3.5 counts an updated learner as a voter.
        record("member", "update", f"{number:x}", f"--peer-urls={other}")
        record("member", "list")
        with_retries("member", "remove", f"{number:x}")
        record("member", "remove", f"{number:x}")
        record("member", "list")
    return outputs


@pytest.mark.parametrize("tool", TOOLS)
@pytest.mark.long
def test_member_changes(tool):
    theirs, ours = member_changes(ETCD35, tool), member_changes(harness.OURS, tool)
    for one, two in zip(theirs, ours, strict=True):
        assert two == one
