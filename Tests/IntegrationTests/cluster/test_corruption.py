"""Tests data directories with corrupted or misplaced files. The member changes nothing and names the next step, unless
a power failure explains the state of the files (Documentation/StorageEngine.md)."""

import hashlib
import pathlib
import shutil
import struct

import pytest

import corruption
import examples
import harness
from recovery import assert_recovered
from v3_client import Client

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd starts on most of them")

PUTS = 120
DATABASE = "member/snap/db"


def written(count):
    return {f"key{number}": "v" * 300 for number in range(count)}


def fill(member, count):
    with Client(member.client) as client:
        for key, value in written(count).items():
            client.put(key, value)


@pytest.fixture(scope="module")
def sources():
    """A stopped member with one snapshot, its database from before that snapshot, and the database
    of another cluster."""
    member = harness.single(flags=["--snapshot-count", "70"])
    try:
        member.terminate()
        older = pathlib.Path(member.data_dir, DATABASE).read_bytes()
        member.start().wait_ready()
        fill(member, PUTS)
        member.terminate()
        other = harness.single(name="other")
        try:
            fill(other, PUTS - 10)
            other.terminate()
            foreign = pathlib.Path(other.data_dir, DATABASE).read_bytes()
        finally:
            other.close()
        yield member, older, foreign
    finally:
        member.close()


class Directory:
    """A copy of the data directory from `sources`, with a WAL that ends soon after its last record."""

    def __init__(self, sources, closing):
        source, self.older, self.foreign = sources
        self.member = closing(harness.Member(source.name, client=source.client, peer=source.peer))
        self.root = pathlib.Path(self.member.data_dir)
        shutil.copytree(source.data_dir, self.root, ignore=shutil.ignore_patterns("*.wal", "*.tmp"))
        (segment,) = pathlib.Path(source.data_dir, "member/wal").glob("*.wal")
        with open(segment, "rb") as file:
            content = file.read(1 << 20)
        self.segment = self.root / "member/wal" / segment.name
        self.segment.write_bytes(content)
        self.database = self.root / DATABASE
        self.offsets = [0]
        while word := struct.unpack_from("<Q", content, self.offsets[-1])[0]:
            self.offsets.append(self.offsets[-1] + 8 + (word & (1 << 56) - 1) + (word >> 56 & 7))

    def write(self, offset, data):
        with open(self.segment, "r+b") as file:
            file.seek(offset)
            file.write(data)

    def digests(self):
        return {str(path): hashlib.sha256(path.read_bytes()).hexdigest()
                for path in self.root.rglob("*") if path.is_file()}

    def tool(self, name):
        return harness.run([harness.OURS, name, "--data-dir", str(self.root)])


@pytest.fixture
def directory(sources, closing):
    return Directory(sources, closing)


def without_database(directory):
    """Corrupts the WAL where only the WAL itself shows it: the database is older, as after kill -9."""
    directory.write(directory.offsets[40], bytes(8))
    directory.database.write_bytes(directory.older)


FAULTS = {
    "length": (lambda d: d.write(d.offsets[-40], bytes(8)), "is corrupted at byte"),
    "length, older database": (without_database, "is corrupted at byte"),
    "sector": (lambda d: d.write(d.offsets[-40] // 512 * 512, bytes(512)), "is corrupted at byte"),
    "length beyond the file":
        (lambda d: d.write(d.offsets[-40], struct.pack("<Q", 1 << 21)), "is corrupted at byte"),
    "zeroed end": (lambda d: d.write(d.offsets[-20], bytes(1 << 16)), "but the WAL ends at"),
    "truncated": (lambda d: d.segment.write_bytes(d.segment.read_bytes()[:d.offsets[-20] + 20]),
                  "but the WAL ends at"),
    "empty segment": (lambda d: d.segment.write_bytes(b""), "is corrupted at byte 0"),
    "older database": (lambda d: d.database.write_bytes(d.older), "the newest snapshot is at"),
    "foreign database": (lambda d: d.database.write_bytes(d.foreign), "do not belong together"),
    "empty database": (lambda d: d.database.write_bytes(b""), "of the backend is missing"),
}


@pytest.mark.parametrize("fault", FAULTS)
def test_nothing_is_changed(directory, fault):
    corrupt, reason = FAULTS[fault]
    corrupt(directory)
    before = directory.digests()
    assert directory.tool("check").returncode == 1
    assert directory.tool("recover").returncode == 1
    # A repair would rebuild an empty database.
    directory.member.flags = ["--auto-repair=false"] * (fault == "empty database")
    for flags in ([], ["--force-new-cluster"]):
        assert directory.member.start(flags).wait_exit(15) == 1
        last = directory.member.log_tail(1)
        step = "rebuild its database" if fault.endswith("database") and "," not in fault else "snapshot restore"
        assert reason in last and step in last, last
    assert directory.digests() == before


@pytest.mark.parametrize("fault, keys", [("length", PUTS), ("foreign database", PUTS - 10)])
def test_next_step(directory, closing, fault, keys):
    """The command that the error names saves the keys in the database, and adds no foreign ones."""
    FAULTS[fault][0](directory)
    member = closing(harness.Member("new"))
    harness.run([harness.OURS, "snapshot", "restore", "--skip-hash-check", str(directory.database),
                 "--data-dir", member.data_dir, "--name", member.name, "--initial-cluster",
                 member.initial_cluster, "--initial-advertise-peer-urls", member.peer], check=True)
    assert_recovered([member.start()], written(keys), only="")


def test_manual(directory):
    FAULTS["length"][0](directory)
    places = {examples.DATA_DIR: directory.root}
    examples.run("check-corrupted", places, code=1)
    examples.run("restore-database", places)


def test_no_snap_directory(directory):
    """The WAL is complete, so the member rebuilds what it has lost."""
    shutil.rmtree(directory.database.parent)
    assert "next: Start the member" in directory.tool("check").stdout
    assert_recovered([directory.member.start()], written(PUTS), only="")


def test_corrupted_snapshot_file_is_logged(start):
    """The member can start without the file, but its disk may be failing. etcd logs `snap: crc mismatch`."""
    member = start(flags=["--snapshot-count=5"])
    keys = corruption.fill(member, 12)
    folder = pathlib.Path(member.data_dir, "member/snap")
    harness.eventually(lambda: [*folder.glob("*.snap")], 30, "a snapshot")
    member.terminate()
    for file in (files := [*folder.glob("*.snap")]):
        file.write_bytes(file.read_bytes().replace(b"infra0", b"infra1"))
    assert_recovered([member.start()], keys)
    entry = corruption.last_entry(member, "ignoring a file that fails its checksum")
    assert pathlib.Path(entry["path"]) in files and pathlib.Path(entry["copy"]).exists()


@pytest.mark.smoke
def test_power_failure(directory):
    """A later sector of the last write has reached the disk, and its first one has not."""
    last = directory.segment.read_bytes()[directory.offsets[-4]:directory.offsets[-3]]
    directory.write(directory.offsets[-1] + 1024, last)
    torn = directory.segment.read_bytes()
    checked = directory.tool("check")
    assert checked.returncode == 0 and "the last write is incomplete" in checked.stdout
    assert_recovered([directory.member.start()], written(PUTS), only="")
    assert "removed an incomplete write" in directory.member.log()
    assert pathlib.Path(f"{directory.segment}.broken").read_bytes() == torn
