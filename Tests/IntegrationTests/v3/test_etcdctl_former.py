"""Scripts for etcdctl 3.3 to 3.5: every command and flag in the help of those releases, the commands
that work on files, and the lines that must fail."""

import os
import re
import shutil

import pytest

import harness
import v3_reference
from recovery import assert_recovered
from v3_client import Client

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd's server has no client")
have34 = pytest.mark.skipif(not v3_reference.HAVE34, reason=v3_reference.WHY34)
have35 = pytest.mark.skipif(not v3_reference.HAVE35, reason=v3_reference.WHY35)
RELEASES = [pytest.param(v3_reference.ETCDCTL34, id="3.4", marks=have34),
            pytest.param(v3_reference.ETCDCTL35, id="3.5", marks=have35)]
if folder := os.environ.get("ETCD_REFERENCE_3_3"):
    RELEASES.append(pytest.param(f"{folder}/etcdctl", id="3.3"))
# Installers pass these to all commands, often both as flags and as variables.
CONNECTION = {"endpoints": "https://127.0.0.1:1", "cacert": "/no/ca", "cert": "/no/cert",
              "key": "/no/key"}


@pytest.fixture(scope="module")
def programs(tmp_path_factory):
    folder = tmp_path_factory.mktemp("programs")
    for name in ("etcdctl", "etcdutl", "etcd-swift"):
        (folder / name).symlink_to(harness.OURS)
    return folder


@pytest.fixture(scope="module")
def ours(programs):
    return programs / "etcdctl"


def run(*words, api="3", **variables):
    return harness.run(list(map(str, words)), environment={"ETCDCTL_API": api, **variables})


def listed(text):
    """Returns the commands in a help text of either API, each as a list of words."""
    rows = re.split(r"\n\s*\n", text.partition("COMMANDS:\n")[2])[0].splitlines()
    return [re.split(r"\t|  |,", row.strip())[0].split() for row in rows]


@pytest.mark.parametrize("theirs", RELEASES)
def test_v3_help(theirs, ours):
    """Each command takes all its flags with their default values, also by their shorthands."""
    commands = listed(run(theirs, "--help").stdout)
    assert len(commands) > 45
    rejected = {}
    for command in commands:
        flags = []
        for short, name, switch, value in re.findall(r"^ +(?:(-\w), )?(--[\w-]+)(\[?)=(\S*)",
                                                     run(theirs, *command, "-h").stdout, re.M):
            value = value.strip('"[]')
            for each in filter(None, (short, name)):
                flags += [each, f"{each}={value}"] if switch else [each, value]
        assert "--endpoints" in flags
        result = run(ours, *command, *flags, "--help")
        # Debian's 3.4 has a subcommand for each shell, where we have an argument.
        name = "completion" if command[0] == "completion" else " ".join(command)
        if result.returncode or f"Usage:\n  etcdctl {name}" not in result.stdout:
            rejected[" ".join(command)] = result.stderr.partition("\n")[0]
    assert rejected == {}


@pytest.mark.parametrize("theirs", RELEASES)
@pytest.mark.long_except("3.5")
def test_v2_help(theirs, ours):
    """Our help has each command, flag and shorthand, with a value where etcd's has one."""
    def flags(text):
        rows = re.findall(r"^ +(--.*?)(?:  |\t)", text, re.M)
        return {(flag.split()[0], " " in flag) for row in rows for flag in row.split(", ")}
    commands = [[]]
    for command in commands:
        expected, found = (run(tool, *command, "-h", api="2") for tool in (theirs, ours))
        assert found.returncode == 0 and flags(found.stdout) >= flags(expected.stdout), command
        assert command or ("-C", True) in flags(expected.stdout)
        commands += [command + words for words in listed(expected.stdout) if words != ["help"]]
    assert len(commands) > 35


@pytest.fixture(scope="module")
def backup(ours, tmp_path_factory):
    path = tmp_path_factory.mktemp("backup") / "backup.db"
    member = harness.single()
    try:
        with Client(member.client) as client:
            for value in ("old", "new"):
                client.put("key", value)
        assert run(ours, "--endpoints", member.client, "snapshot", "s", path).returncode == 0
    finally:
        member.close()
    return path


@have35
def test_files_as_with_3_5(ours, backup, tmp_path):
    """Compares the exit codes, and the output without the borders of tables."""
    junk, cut = tmp_path / "junk", tmp_path / "cut"
    junk.write_text("junk" * 5000)
    cut.write_bytes(backup.read_bytes()[:-32])
    new = f"--data-dir {tmp_path}/new"

    def outcome(tool, line):
        shutil.rmtree(tmp_path / "new", ignore_errors=True)
        result = run(tool, *line.split())
        return result.returncode, re.sub("[-+|\u2500-\u257f]", "", result.stdout).split()
    for line in [
        *(f"-w {form} snapshot status {backup}" for form in ("simple", "json", "table", "fields")),
        f"snapshot stat {backup}", "snapshot status", f"snapshot status {junk}",
        "snapshot status /no/such", "snapshot restore", f"snapshot restore {backup} {new}",
        f"snapshot restore {junk} {new}", f"snapshot restore {cut} {new}",
        f"snapshot restore {cut} {new} --skip-hash-check",
        f"snapshot restore {backup} --data-dir {tmp_path}",
        f"snapshot restore {backup} {new} --name other",
    ]:
        assert outcome(ours, line) == outcome(v3_reference.ETCDCTL35, line), line


def test_restore_by_an_installer(ours, backup, closing):
    """The commands connect to nothing, and read no configuration of a member."""
    member = closing(harness.Member("one"))
    flags = [f"--{name}={value}" for name, value in CONNECTION.items()]
    variables = {f"ETCDCTL_{name.upper()}": value for name, value in CONNECTION.items()}
    for words in (["snapshot", "status", backup],
                  ["snapshot", "restore", backup, "--name", member.name,
                   "--data-dir", member.data_dir, "--initial-cluster", member.initial_cluster,
                   "--initial-cluster-token", "k8s_etcd",
                   "--initial-advertise-peer-urls", member.peer],
                  ["defrag", "--data-dir", member.data_dir]):
        result = run(ours, *flags[:2], *words, *flags[2:], ETCD_CONFIG_FILE="/no/such", **variables)
        assert result.returncode == 0, result.stderr
    assert "finished defragmenting directory" in result.stderr
    assert run(ours, "defrag", "--data-dir", "/no/such").returncode != 0
    assert_recovered([member.start()], {"key": "new"})


def test_migrate_names_the_replacement(ours):
    result = run(ours, "migrate", "--data-dir", "data", "--no-ttl")
    assert result.returncode == 1 and "export --v2" in result.stderr


def test_v2_lines_without_the_variable(ours):
    def has_advice(line):
        result = run(ours, *line.split(), api="")
        assert result.returncode == 1, line
        return "Set ETCDCTL_API=2" in result.stderr.rstrip().rpartition("\n")[2]
    for line in ("ls /", "set /a 1", "mk /a 1", "--ca-file ca cluster-health", "--no-sync ls", "-v",
                 "-C http://a:1 member list", "-o json get /a", "watch /a --recursive",
                 "user remove a", "role grant r --path /a --read", "exec-watch /a -- sh -c true",
                 "backup --data-dir a --backup-dir b"):
        assert has_advice(line), line
    for line in ("nosuch", "get /a --nosuch", "member nosuch", "put a 1 --ttl 5"):
        assert not has_advice(line), line


def test_unknown_commands_fail(programs):
    groups = {"etcdctl": "alarm auth check downgrade endpoint lease member role snapshot user help",
              "etcdutl": "snapshot help",
              "etcd-swift": "config ctl discovery gateway grpc-proxy snapshot help"}
    lines = [[name, group, "nosuch"] for name, text in groups.items() for group in text.split()]
    lines += [[name, *words] for name in groups for words in (
        ["nosuch"], ["snapshot", "nosuch", "--help"], ["snapshot", "", "file"],
        ["snapshot", "--", "nosuch"], ["help", "snapshot", "nosuch"])]
    assert [line for line in lines if run(programs / line[0], *line[1:]).returncode == 0] == []
    for group in ([], ["member"], ["user"], ["role"], ["auth"]):
        assert run(programs / "etcdctl", *group, "nosuch", api="2").returncode == 3
