"""Compares our etcdutl with that of etcd 3.7, whose output is recorded in testdata/releases. To record it again, run
this file with the path of the released tool."""

import json
import pathlib
import re
import shutil
import subprocess
import sys

import pytest

FOLDER = pathlib.Path(__file__).resolve().parents[1]
if __name__ == "__main__":
    sys.path.append(str(FOLDER / "support"))

import harness
import recorded_data

DATA = FOLDER / "testdata/releases/3.7.5"
RECORD = DATA / "etcdutl.json"
FORMATS = ["simple", "json", "table", "fields", "protobuf", "nosuch"]
LINES = [
    "", "-h", "version", "version -h", "version --help", "version --nosuch", "nosuch", "nosuch --help x",
    "snapshott", "help nosuch", "help snapshot", "help snapshot status",
    "snapshot", "snapshot -h", "snapshot nosuch", "snapshot status", "snapshot status -h",
    "snapshot status a b", "snapshot status /no/such", "snapshot stat /no/such",
    "snapshot status --foo x", "snapshot status -x y", "snapshot status f -w", "snapshot status -w",
    "-w bogus snapshot status x", "snapshot restore", "snapshot restore /no/such --data-dir new",
    "defrag", "defrag -h", "defrag --data-dir", "defrag --nosuch", "defrag --data-dir=x --help",
    "defrag --data-dir /no/such", "hashkv", "hashkv -h", "hashkv a b", "hashkv --rev x f",
    "hashkv /no/such", "hashkv image.db --rev 99999999", "migrate", "migrate -h",
    "migrate --data-dir x --target-version 3.6.0", "migrate --data-dir x --target-version 3.4",
    "completion", "completion -h", "completion csh", "completion bash zsh", "--timeout x version",
    "--timeout 5 version", "--timeout=5q version", "--timeout -1s version",
    *(f"snapshot status image.db -w {form}" for form in FORMATS),
    *(f"hashkv image.db -w {form}" for form in FORMATS),
]
LOG = re.compile(r"info\t|\d{4}-\d\d-\d\dT\S+\tinfo\t")
# Commands and advice that only our tool has.
OWN = re.compile(r"  (check|recover) |   the value must be ")


def outcome(program, line, folder):
    """Returns the exit code, the output and the errors, without log messages. Each run gets a new copy of the snapshot,
    because the released tool changes it."""
    shutil.copy(folder / "original.db", folder / "image.db")
    result = subprocess.run([program, *line.split()], cwd=folder, capture_output=True, text=True,
                            timeout=60)
    return [result.returncode, *(
        [row for row in text.splitlines() if not LOG.match(row) and not OWN.match(row)]
        for text in (result.stdout, result.stderr))]


def image(folder):
    recorded_data.unpack(DATA / "snapshot.zip", folder)
    (folder / "image.db").rename(folder / "original.db")
    return folder


@pytest.fixture(scope="module")
def place(tmp_path_factory):
    """A folder with the snapshot, and with our program under the name of etcd's tool."""
    folder = image(tmp_path_factory.mktemp("etcdutl"))
    (folder / "etcdutl").symlink_to(harness.OURS)
    return folder


@pytest.mark.skipif(harness.TESTING_REFERENCE, reason="the reference has no subcommands")
@pytest.mark.parametrize("line", LINES)
def test_output(line, place):
    expected = json.loads(RECORD.read_text())[line]
    # etcd's tool succeeds with these unknown commands.
    if line == "help nosuch":
        expected[0] = 1
    if line == "snapshot nosuch":
        error = 'Error: unknown command "nosuch" for "etcdutl snapshot"'
        expected = [1, [], [error, "Run 'etcdutl snapshot --help' for usage.", error]]
    assert outcome(place / "etcdutl", line, place) == expected


TYPED = {
    "etcdutl sn": ["snapshot"], "etcdutl snapshot ": ["restore", "status"],
    "etcdutl snapshot status --write-out=t": ["table"], "etcdutl completion f": ["fish"],
    "etcdutl snapshot status ima": ["image.db"],
}


@pytest.mark.skipif(harness.TESTING_REFERENCE, reason="the reference has no subcommands")
@pytest.mark.parametrize("shell", ["bash", "zsh", "fish"])
@pytest.mark.long_except("bash")
def test_completion(place, shell):
    """Every shell accepts its completion script, and bash offers the right words."""
    script = subprocess.run([place / "etcdutl", "completion", shell], capture_output=True,
                            text=True, check=True).stdout
    (place / shell).write_text(script)
    subprocess.run([shell, "-c", f"source ./{shell}"], cwd=place, check=True)
    if shell != "bash":
        return
    for line, words in TYPED.items():
        parts = re.split(r" |(=)", line)
        typed = " ".join(f"'{part}'" for part in parts if part is not None)
        text = (f"source ./bash; compopt() {{ :; }}; PATH=$PWD:$PATH; COMP_LINE='{line}'; "
                f"COMP_POINT={len(line)}; COMP_WORDS=({typed}); COMP_CWORD=$((${{#COMP_WORDS[@]}}-1)); "
                "_etcdutl; printf '%s\\n' \"${COMPREPLY[@]}\"")
        found = subprocess.run(["bash", "-c", text], cwd=place, capture_output=True, text=True)
        assert (found.stdout.split(), found.stderr) == (words, ""), line


if __name__ == "__main__":
    import tempfile
    with tempfile.TemporaryDirectory() as scratch:
        where = image(pathlib.Path(scratch))
        found = {line: outcome(sys.argv[1], line, where) for line in LINES}
    RECORD.write_text(json.dumps(found, indent=1, ensure_ascii=False) + "\n")
