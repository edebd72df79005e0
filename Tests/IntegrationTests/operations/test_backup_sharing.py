"""One backup directory for members whose users have different numbers, as on NFS."""

import os
import pathlib
import shutil
import tempfile

import pytest

import harness
from backup_tools import US, archiving, assert_restored, await_archive, await_backups, content, put
from harness import eventually

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE or os.geteuid() != 0,
                                reason="needs root, and etcd makes no backups")
GROUP = 52379
USERS = (52001, 52002, 52003)
# Root without these capabilities is denied what NFS denies to nobody.
SQUASHED = ["setpriv", "--inh-caps=-all", "--bounding-set=-dac_override,-dac_read_search,-fowner"]


def as_user(user, group):
    return ["setpriv", f"--reuid={user}", f"--regid={group}", "--clear-groups", "--pdeathsig=keep"]


@pytest.fixture
def place():
    """A directory that all users can enter, with a copy of the program."""
    with tempfile.TemporaryDirectory() as path:
        os.chmod(path, 0o755)
        shutil.copy(US, path)
        yield pathlib.Path(path)


def program(place):
    return str(place / os.path.basename(US))


def make_store(place, user, group, mode):
    store = place / "store"
    store.mkdir()
    os.chown(store, user, group)
    store.chmod(mode)
    return store


def run_as(member, place, user, group):
    member.binary, member.wrapper = program(place), as_user(user, group)
    harness.run(["chown", "-R", str(user), member.directory], check=True)
    return member


def assert_root_restores(closing, url, expected):
    assert (done := harness.run([*SQUASHED, US, "snapshot", "list", url, "--check"])).returncode == 0, done
    member = closing(harness.Member("restored"))
    done = harness.run([*SQUASHED, US, "snapshot", "restore", url, "--data-dir", member.data_dir, "--name", member.name,
                        "--initial-cluster", member.initial_cluster, "--initial-advertise-peer-urls", member.peer])
    assert done.returncode == 0, done
    assert_restored([member.start().wait_ready()], expected)


@pytest.mark.parametrize("mode, folder", [(0o2770, ""), (0o770, "/new/folder")], ids=["manual", "new folder"])
@pytest.mark.long_except("manual")
def test_common_group(place, closing, mode, folder):
    """Each user continues the backups and the archive of the one before, and deletes its files."""
    store = make_store(place, 52000, GROUP, mode)
    url = f"file://{store}{folder}"
    member = closing(harness.Member("m", flags=[*archiving(url), "--backup-interval=1s", "--backup-retention=2"]))
    for user in USERS[:2]:
        run_as(member, place, user, GROUP).start().wait_ready()
        await_backups(1, member)
        put(member, 3, str(user))
        await_archive(member)
        assert "ermission denied" not in member.log()
        if user == USERS[1]:
            eventually(lambda: {path.stat().st_uid for path in store.rglob("*.db")} == {user}, 30, "the retention")
        expected = content(member)
        member.terminate()
    assert {path.stat().st_mode & 0o777 for path in store.rglob("[!.]*")} == {0o640, 0o770}
    check = [program(place), "snapshot", "list", url, "--check"]
    assert (done := harness.run([*as_user(USERS[2], GROUP), *check])).returncode == 0, done
    assert "belongs to another user" in harness.run([*as_user(65534, 65534), *check]).stderr
    assert_root_restores(closing, url, expected)


@pytest.mark.parametrize("mode", [0o777, 0o755, 0o700], ids=oct)
@pytest.mark.long_except("0o777")
def test_no_common_group(place, closing, mode):
    """The backups stay private. The second user learns the cause at its start, and serves anyway."""
    store = make_store(place, USERS[0], USERS[0], mode)
    member = closing(harness.Member("m", flags=[*archiving(f"file://{store}"), "--backup-interval=87600h"]))
    run_as(member, place, USERS[0], USERS[0]).start().wait_ready()
    eventually(lambda: "saved backup" in member.log(), 30, "a backup")
    put(member, 3)
    await_archive(member)
    expected = content(member)
    member.terminate()
    assert {path.stat().st_mode & 0o777 for path in store.rglob("[!.]*")} == {0o600, 0o700}
    assert_root_restores(closing, f"file://{store}", expected)
    run_as(member, place, USERS[1], USERS[1]).start().wait_ready()
    line = eventually(lambda: [line for line in member.current_log().splitlines() if "cannot make backups" in line],
                      10, "the report at the start")[0]
    assert "belongs to another user" in line and f"user ID {USERS[1]}" in line
