"""Compares our etcdctl with etcd's: with the recorded outputs of 3.7.5 in testdata/releases, with a running 3.5.1, and
for the v2 API with Debian's 3.4. To record the outputs again, run this file with the directory of etcd 3.7.5."""

import contextlib
import json
import os
import pathlib
import re
import subprocess
import sys

import pytest

FOLDER = pathlib.Path(__file__).resolve().parents[1]
if __name__ == "__main__":
    sys.path.append(str(FOLDER / "support"))

import ctl_scripts
import harness
import recordings
import v3_reference
from ctl_scripts import AUTH, KV, KV35, LEASES, STATE, TXNS, commands
from recovery import assert_recovered
from v3_client import Client, done
from v3_ctl import Ctl, read_lines, stop
from v3_twins import Twins

RECORD = recordings.FOLDER / "3.7.5/etcdctl.xz"
pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd's server has no client")

# Commands and flags that are new or have changed in 3.6 and 3.7.
NEWER = """
put a 1 | get a --stream | get "" --prefix --stream | get a --hex | put a 2 --prev-kv --hex
get a --order DESCEND --stream | member list --hex | lease grant 500 --hex | lease list --hex
downgrade validate | downgrade validate 3.6 | downgrade validate 3.5 | downgrade validate x
downgrade enable a b | downgrade cancel | auth status | auth status x | version x
del b b/2 --range | member list --consistency s
check perf --load nosuch | check datascale --load nosuch | elect | elect a | elect a b -l | lock
make-mirror | watch | watch --prefix a b | watch a -- | txn x | snapshot save a b | completion csh
get --nosuch | get -x | get --limit x a | get --limit 0x1 "" --from-key | get --limit | gett
--endpoints= get a | --cert= get a | --cert x get a | --dial-timeout 1 get a | -w | --hex=x get a
"""
# Commands that run while an alarm is active.
ALARMS = "alarm list | endpoint health | put a 1 | endpoint status | alarm disarm | alarm list"
TOPICS = ["", "alarm", "alarm disarm", "alarm list", "auth", "auth disable", "auth enable",
          "auth status", "check", "check datascale", "check perf", "compaction", "completion",
          "defrag", "del", "downgrade", "downgrade cancel", "downgrade enable",
          "downgrade validate", "elect", "endpoint", "endpoint hashkv", "endpoint health",
          "endpoint status", "get", "help", "lease", "lease grant", "lease keep-alive",
          "lease list", "lease revoke", "lease timetolive", "lock", "make-mirror", "member",
          "member add", "member list", "member promote", "member remove", "member update",
          "move-leader", "options", "put", "role", "role add", "role delete", "role get",
          "role grant-permission", "role list", "role revoke-permission", "snapshot",
          "snapshot save", "txn", "user", "user add", "user delete", "user get",
          "user grant-role", "user list", "user passwd", "user revoke-role", "version", "watch"]
HELP = [line for topic in TOPICS for line in (f"{topic} --help", f"help {topic}")] + [
    "", "options", "help nosuch", "lease nosuch", "member"]
FORMATS = ("simple", "json", "fields", "table", "protobuf")
# These groups are tested in all formats, and the other groups in the first three.
ALL_FORMATS = {"state", "newer", "alarms"}
# Output that depends on the time, or on IDs that the server chose.
LOOSE = [(re.compile(pattern), text) for pattern, text in [
    (r'("hash"|"Hash" ): ?\d+', r"\1:HASH"), (r"CLIENT0, \d+, (\d+)$", r"CLIENT0, HASH, \1"),
    (r"(CLIENT0 │) \d{6,} │", r"\1 HASH │"), (r"\b\d+%", "SHARE"), ("─+", "─"),
    (r'("ttl":|"TTL" : )\d+', r"\1TTL"), (r"CLIENT0 (│ .* │ (true|false) │ \d+ │) \d+ │ \d+",
                                          r"CLIENT0 \1 N │ N"),
]]


# Noise of the terminal, and the advice that our etcdctl adds to the error about an invalid value.
IGNORED = ("stty: ", "the value must be ")


def as_json(value):
    """Returns the value as it would be read from a recording."""
    return json.loads(json.dumps(value))


def loose(output):
    code, *texts = output
    return [code, *([_replaced(line) for line in lines if not line.lstrip().startswith(IGNORED)]
                    for lines in texts)]


def _replaced(line):
    for pattern, text in LOOSE:
        line = pattern.sub(text, line)
    return line


def play(tool, server):
    """Returns the outputs of all lines, in their order."""
    found = {}
    with recordings.serving(server) as alone:
        member = alone.members[0]
        side = Ctl([member])

        def run(label, words, data="secret\nsecret\n"):
            output = loose(side.run(tool, *words, data=data))
            if words[-3:-1] == ["lease", "timetolive"] or "--keys" in words:
                # The keys of a lease come in any order.
                output[1] = sorted(re.findall(r"[^,{}\[\]()\s|]+", " ".join(output[1])))
            assert label not in found, label
            found[label] = output

        for name, text in {"keys": KV + KV35, "leases": LEASES, "auth": AUTH, "state": STATE,
                           "newer": NEWER, "alarms": ALARMS}.items():
            for form in FORMATS if name in ALL_FORMATS else FORMATS[:3]:
                start = alone.empty()
                if name == "alarms":
                    done(alone.clients[member].call("Alarm", action="ACTIVATE", alarm="NOSPACE",
                                                    memberID=77))
                for number, words in enumerate(commands(text)):
                    if words == ["lease", "grant", "0"]:
                        # This lease expires during the test.
                        continue
                    run(f"{name} {number}, {form}: {' '.join(words)}",
                        ["-w", form, *ctl_scripts.at(start, words)])
        for number, text in enumerate(TXNS):
            # Conditions on leases make etcd's etcdctl panic.
            if "lease(" not in text:
                for form in FORMATS:
                    side.run(tool, "put", "t/k", "1")
                    run(f"txn {number}, {form}", ["-w", form, "txn", "-i"], data=text)
        for line in HELP:
            run(f"help: {line}", line.split())
            # The one flag that etcd's program does not have.
            shown = found[f"help: {line}"][1]
            shown[:] = [each for each in shown if "-kill-after duration" not in each]
        for script in ctl_scripts.STREAMS:
            alone.empty()
            found[f"streams, {script.__name__}"] = as_json(script(Ctl([member]), tool))
    return found


@pytest.fixture(scope="module")
def program(tmp_path_factory):
    """Our program under the name of etcd's client."""
    path = tmp_path_factory.mktemp("ctl") / "etcdctl"
    path.symlink_to(harness.OURS)
    return str(path)


@pytest.fixture(scope="module")
def recorded():
    """The outputs of 3.7.5, except where it succeeds with a command that it does not know."""
    found = recordings.load(RECORD)
    found["help: help nosuch"][0] = 1
    found["help: lease nosuch"] = [1, [], ['Error: unknown command "nosuch" for "etcdctl lease"',
                                           "Run 'etcdctl lease -help' for usage."]]
    for label in found:
        if label.endswith("snapshot status nothing.db"):
            found[label] = [1, [], ["Error: stat nothing.db: no such file or directory"]]
    return found


@pytest.fixture(scope="module")
def outputs(program):
    """Our outputs, without the lines of the help that list our own commands."""
    found = play(program, harness.OURS)
    for label, output in found.items():
        for lines in [] if label.startswith("streams") else output[1:]:
            if "Key-value commands" in lines:
                own = " (history|undo|export|diff|import|clients|top) [A-Z]"
                lines[:] = [each for each in lines if not re.match(own, each)]
    return found


@pytest.mark.parametrize("group", ["keys", "leases", "auth", "state", "newer", "alarms", "txn",
                                   "help", "streams"])
def test_recorded(group, outputs, recorded):
    """Every command prints the same as etcdctl 3.7.5, in every format."""
    chosen = [label for label in recorded if label.startswith(group)]
    check([(label, recorded[label], outputs.get(label)) for label in chosen])


def check(outputs):
    different = [f"{label}\n- {theirs}\n+ {ours}" for label, theirs, ours in outputs
                 if theirs != ours]
    if different:
        pytest.fail("\n".join([f"{len(different)} of {len(outputs)} outputs differ (- etcd's, "
                               "+ ours)", *different]), pytrace=False)


@pytest.fixture(scope="module")
def pair():
    """Two members of ours with equal IDs, one for each program."""
    with Twins(reference=harness.OURS) as pair:
        yield pair


# -------------------------------------------------------------------------------- etcdctl 3.5

have35 = pytest.mark.skipif(not v3_reference.HAVE35, reason=v3_reference.WHY35)


@have35
@pytest.mark.parametrize("group", ["keys", "leases", "auth"])
@pytest.mark.long
def test_same_as_3_5(group, pair, program):
    """Compares the commands that have not changed since etcdctl 3.5."""
    lines = commands({"keys": KV + KV35, "leases": LEASES, "auth": AUTH}[group])
    found = []
    for form in ("simple", "json"):
        last = pair.empty()
        sides = [Ctl([member]) for member in pair.members]
        for words in lines:
            if words in (["auth"], ["lease", "grant", "0"]):
                continue
            theirs, ours = (
                loose(side.run(tool, "-w", form, *ctl_scripts.at(last, words), data="pw\npw\n"))
                for side, tool in zip(sides, (v3_reference.ETCDCTL35, program)))
            if "--keys" in words:
                theirs[1], ours[1] = (sorted("".join(text)) for text in (theirs[1], ours[1]))
            found.append((f"{form}: {' '.join(words)}", theirs, ours))
    check(found)


# -------------------------------------------------------------------------------- API 2

V2 = """
set /a 1 | set /a 2 --swap-with-value 1 | set /a 3 --swap-with-value x | get /a | get /none | get
set /a 4 --swap-with-index 1 | set | set /b | get /b | set -- /a -x | set /a -x
mk /m/a 1 | mk /m/a 1 | mk --in-order /m/q job | mkdir /m/d | mkdir /m/d | setdir /m/d --ttl 100
updatedir /m/d --ttl 200 | updatedir /m/none | update /m/a 2 | update /m/none 2 | set /m x | get /m
ls --sort | ls --sort -r / | ls -p --sort / | ls -p -r --sort / | ls /a | ls /none
get /a --quorum | get -q /a | get --sort /a | rm /m/a | rm /m/a | rm /m | rmdir /m | rm --dir /m
rm -r /m | rm | rm /a --with-value 7 | rm --with-index 1 /a | set /a 5 --ttl 500
set /a 5 --ttl x | set /a 5 --ttl | set "/two words" "x y" | get "/two words" | set /ü ö | get /ü
ls --sort / | member list | member list x | member add | member add x y | member remove
member remove 123 | member update | member update 123 http://a:1 | member | cluster-health
user list | user add root:pw | user add a:b | user add c | user get a | user get none | user list x
user grant a | user grant a --roles guest | user grant --roles guest --roles x a
user revoke a --roles guest | user passwd a | user remove a | user remove a | user
role list | role add r | role add r | role get r | role get none | role grant r
role grant r --path /x | role grant r --path /x --read | role grant r --path /x --read
role grant --path x --read r | role grant r --path /y --rw | role get r
role revoke r --path /x --read | role revoke r --path /x --read | role remove r | role remove r
role list x | auth | auth enable x | auth disable | user remove root
watch | exec-watch | exec-watch a | --timeout 1x get /a
"""
V2_HELP = """
-h | --version | -v | help | h | help get | help nosuch | nosuch | --nosuch | get --nosuch | get -h
set -h | member -h | member help add | member help | member nosuch | member add -h | member --x
ls --help | rm -h | watch -h | exec-watch -h | mk -h | mkdir -h | backup -h | cluster-health -h
user -h | user grant -h | role -h | role grant -h | role revoke -h | auth -h | auth enable -h
updatedir -h | --no-sync --endpoints http://127.0.0.1:1 get /a
--no-sync --endpoints http://127.0.0.1:1 rm /a | --endpoints http://127.0.0.1:1 cluster-health
--no-sync --endpoints http://127.0.0.1:1 member list
"""
have34 = pytest.mark.skipif(not v3_reference.HAVE34, reason=v3_reference.WHY34)


def v2(tool, member, *words, data="secret\nsecret\n"):
    """Returns the exit code, the output and the errors, without the parts that vary by member or time."""
    result = subprocess.run([tool, *words], input=data.encode(), capture_output=True, timeout=30,
                            env={**os.environ, "ETCDCTL_API": "2"})
    texts = []
    for text in (result.stdout, result.stderr):
        text = text.decode(errors="backslashreplace").replace(member.client, "CLIENT")
        text = re.sub(r'"expiration":"[^"]*"|"ttl":\d+', "TIME", text)
        text = re.sub(r"\b3\.\d\.\d+\b", "VERSION", text)
        texts.append([line for line in text.split("\n") if not line.lstrip().startswith(IGNORED)])
    return [result.returncode, *texts]


@have34
@pytest.mark.parametrize("form", ["simple", "extended", "json"])
@pytest.mark.long_except("simple")
def test_v2(form, pair, program):
    """Every v2 command prints the same as Debian's etcdctl."""
    tools = list(zip((v3_reference.ETCDCTL34, program), pair.members))
    for _, member in tools:
        for node in member.get("/").json()["node"].get("nodes", []):
            member.delete(node["key"], "?recursive=true")
    found = []
    for words in commands(V2):
        theirs, ours = (v2(tool, member, "--no-sync", "--endpoints", member.client, "-o", form,
                           "--timeout", "5s", *words) for tool, member in tools)
        found.append((" ".join(words), theirs, ours))
    check(found)


def test_v2_total_timeout(pair, program):
    """This is not compared with etcd's etcdctl, which sometimes reports a failed connection instead."""
    member = pair.members[1]
    found = v2(program, member, "--no-sync", "--endpoints", member.client, "--total-timeout", "1ns",
               "get", "/a")
    assert found == [4, [""], ["Error:  context deadline exceeded", ""]]


@have34
def test_v2_help(pair, program):
    check([(" ".join(words), *(v2(tool, member, *words) for tool, member in zip(
        (v3_reference.ETCDCTL34, program), pair.members))) for words in commands(V2_HELP)])


@have34
def test_v2_watches(pair, program):
    """Watches past events, and runs a command for each event."""
    seen = []
    for tool, member in zip((v3_reference.ETCDCTL34, program), pair.members):
        first = member.put("/w/k", "1").json()["node"]["modifiedIndex"]
        member.put("/w/k", "2")
        member.delete("/w/k")
        place = ["--no-sync", "--endpoints", member.client]
        outputs = [
            v2(tool, member, *place, "watch", "--after-index", str(first - 1), "/w/k"),
            v2(tool, member, *place, "-o", "json", "watch", "--after-index", str(first), "/w/k"),
            v2(tool, member, *place, "watch", "-r", "--after-index", str(first + 1), "/w")]
        with subprocess.Popen(
                # The key must follow a Boolean flag, or etcdctl moves the separator.
                [tool, *place, "exec-watch", f"--after-index={first - 1}", "-r", "/w/k", "--",
                 "sh", "-c", "echo $ETCD_WATCH_ACTION $ETCD_WATCH_KEY $ETCD_WATCH_VALUE"],
                stdout=subprocess.PIPE, text=True, env={**os.environ, "ETCDCTL_API": "2"}) as one:
            # The commands run concurrently.
            outputs.append(sorted(one.stdout.readline() for _ in range(3)))
            one.kill()
        seen.append(outputs)
    assert seen[1] == seen[0]


def test_v2_backup(program, tmp_path):
    """A copy of a stopped member starts as a new cluster, with the keys of both APIs or of one."""
    with contextlib.ExitStack() as stack:
        member = stack.enter_context(contextlib.closing(harness.single()))
        member.put("/last", "14")
        with Client(member.client) as client:
            client.put("key", "kept")
        member_version = member.cluster_version()
        member.terminate()
        for flags in ((), ("--with-v3",)):
            copy = harness.Member(member.name, directory=str(tmp_path / f"copy{len(flags)}"),
                                  client=member.client, peer=member.peer)
            stack.enter_context(contextlib.closing(copy))
            result = v2(program, copy, "backup", "--data-dir", member.data_dir, "--backup-dir",
                        copy.data_dir, *flags)
            assert result == [0, [""], [""]]
            copy.start(extra=["--force-new-cluster"]).wait_ready()
            assert copy.value("/last") == "14"
            assert copy.cluster_version() == member_version
            assert_recovered([copy], {"key": "kept" if flags else None})
            copy.kill()


# -------------------------------------------------------------------------------- the program

@pytest.mark.smoke
def test_names(program, pair):
    """The client is also a subcommand, and keys and values may have any bytes."""
    place = ["--endpoints", pair.ours.client]
    for number, words in enumerate(([program], [harness.OURS, "ctl"], [harness.OURS, "etcdctl"])):
        value = b"%d" % number + bytes(range(1, 256)) + b"\xff\xc3"
        subprocess.run([*words, "put", *place, b"\xfe", value], check=True, capture_output=True)
        found = subprocess.run([*words, "get", *place, b"\xfe"], check=True, capture_output=True)
        assert found.stdout == b"\xfe\n" + value + b"\n"


@pytest.mark.long
@pytest.mark.parametrize("api, line", [("3", "ctl get a --command-timeout 300ms"), ("3", "ctl snapshot save f"),
                                       ("2", "ctl ls"), ("3", "healthcheck"), ("3", "diagnose")])
def test_endpoint_without_a_port(api, line, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    command, *words = line.split()
    result = harness.run([harness.OURS, command, "--endpoints", "127.0.0.1", *words],
                         environment={"ETCDCTL_API": api})
    assert result.returncode != 0 and "has no port, so port 80 was used" in result.stdout + result.stderr


def test_end_of_reader(program, pair):
    """A watch ends with the program that reads its output."""
    with Client(pair.ours.client) as client:
        revision = client.put("pipe", "1").header.revision
        client.put("pipe", "2")
    with subprocess.Popen(
            [program, "--endpoints", pair.ours.client, "watch", "pipe", "--rev", str(revision)],
            stdout=subprocess.PIPE) as watch:
        assert watch.stdout.readline() == b"PUT\n"
        watch.stdout.close()
        with Client(pair.ours.client) as client:
            harness.eventually(lambda: client.put("pipe", "3") and watch.poll() is not None, 20,
                               "the end of the watch")


def test_cluster(program):
    """Commands for several members, and a watch that continues on another one."""
    with harness.Cluster(3) as cluster:
        side = Ctl(cluster.members)

        def lines(*words):
            result = side.run(program, *words)
            assert result[0] == 0 and not result[2], result
            return result[1]
        assert len(lines("endpoint", "health", "--cluster")) == 3
        assert len(lines("endpoint", "hashkv", "--cluster")) == 3
        leader, target = cluster.leader().id(), cluster.followers()[0].id()
        assert lines("move-leader", target) == [f"Leadership transferred from {leader} to {target}"]
        harness.eventually(lambda: cluster.leader().id() == target, 20, "the new leader")
        added = harness.free_port()
        harness.eventually(lambda: side.run(program, "member", "add", "late",
                                            f"--peer-urls=http://127.0.0.1:{added}")[0] == 0, 30,
                           "a member")
        late = next(line.split(", ")[0] for line in lines("member", "list") if "unstarted" in line)
        assert lines("member", "remove", late)[0].startswith(f"Member {late} removed from")

        watch = side.start(program, "watch", "w")
        harness.eventually(lambda: any(map(watching, cluster.members)), 20, "the watch")
        first, *others = sorted(cluster.members, key=lambda member: not watching(member))
        first.kill()
        with Client(others[0].client) as client:
            # The member that was killed may have been the leader.
            harness.eventually(lambda: client.call("Put", key="w", value="after").code == "OK", 30,
                               "a write")
            assert read_lines(watch, 3) == ["PUT\n", "w\n", "after\n"]
        stop(watch)


def watching(member):
    found = re.search(r"^etcd_debugging_mvcc_watcher_total (\d+)",
                      member.request("GET", "/metrics").body.decode(), re.M)
    return found and found[1] != "0"


def test_mirror(pair, program):
    """`make-mirror` copies existing keys and later changes to another prefix."""
    pair.empty()
    with Client(pair.theirs.client) as source, Client(pair.ours.client) as target:
        source.put("m/1", "1")
        process = Ctl([pair.theirs]).start(
            program, "make-mirror", "--prefix", "m/", "--dest-prefix", "copy/",
            pair.ours.client.removeprefix("http://"))
        harness.eventually(lambda: target.value("copy/1") == b"1", 20, "the copy")
        source.put("m/2", "2")
        source.delete("m/1")
        harness.eventually(lambda: target.value("copy/2") == b"2", 20, "the new key")
        harness.eventually(lambda: target.value("copy/1") is None, 20, "the deletion")
        stop(process)


if __name__ == "__main__":
    directory = pathlib.Path(sys.argv[1]).resolve()
    recordings.save(RECORD, play(str(directory / "etcdctl"), str(directory / "etcd")))
    print(json.dumps({"bytes": RECORD.stat().st_size}))
