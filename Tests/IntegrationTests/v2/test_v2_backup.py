"""`ETCDCTL_API=2 etcdctl backup` of a member that runs."""

import concurrent.futures
import contextlib
import threading

import pytest

import harness
from recovery import assert_recovered

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd's server has no client")


def backup(member, directory, *flags):
    return harness.run([harness.OURS, "ctl", "backup", "--data-dir", member.data_dir, "--backup-dir",
                        directory / "data", *flags], environment={"ETCDCTL_API": "2"})


def restored(directory):
    """Returns the keys below /k in a new cluster that starts from a copy."""
    copy = harness.Member("infra0", directory=str(directory))
    with contextlib.closing(copy):
        assert_recovered([copy.start(extra=["--force-new-cluster"])], {})
        harness.eventually(lambda: copy.put("/new", "1").status == 201, 30, "a write to the copy")
        return {node["key"]: node["value"] for node in copy.get("/k").json()["node"]["nodes"]}


@pytest.mark.parametrize("flags", [[], ["--snapshot-count=10"],
                                   ["--snapshot-count=10", "--emulated-version=3.5"]], ids=" ".join)
def test_idle_member(start, tmp_path, flags):
    member = start(flags=flags)
    keys = {f"/k/{number}": str(number) for number in range(25)}
    for key, value in keys.items():
        member.put(key, value)
    result = backup(member, tmp_path / "copy")
    assert (result.returncode, result.stderr) == (0, "")
    assert restored(tmp_path / "copy") == keys
    rejected = backup(member, tmp_path / "v3", "--with-v3")
    assert rejected.returncode != 0 and "snapshot save" in rejected.stderr


@pytest.mark.smoke
def test_killed_member(start, tmp_path):
    """After a kill, the keys are only in the WAL."""
    member = start()
    member.put("/k/0", "v")
    member.put("/other", "v")
    member.kill()
    assert backup(member, tmp_path / "copy").returncode == 0
    assert restored(tmp_path / "copy") == {"/k/0": "v"}


def test_member_under_writes(start, tmp_path):
    """Each copy has all writes up to some point after its start, while the member saves snapshots."""
    member = start(flags=["--snapshot-count=10", "--max-snapshots=1"])
    for number in range(4):
        member.put(f"/large/{number}", "x" * 100_000)
    written, stop = [], threading.Event()

    def write():
        while not stop.is_set():
            assert member.put(f"/k/{len(written)}", "v").status == 201
            written.append(None)

    before = []
    with concurrent.futures.ThreadPoolExecutor() as pool:
        writer = pool.submit(write)
        try:
            harness.eventually(lambda: len(written) > 20, 60, "the first writes")
            for number in range(4):
                before.append(len(written))
                result = backup(member, tmp_path / str(number))
                assert (result.returncode, result.stderr) == (0, "")
        finally:
            stop.set()
        writer.result()
    for number, count in enumerate(before):
        keys = restored(tmp_path / str(number))
        assert len(keys) >= count and set(keys) == {f"/k/{key}" for key in range(len(keys))}
