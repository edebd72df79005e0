"""Every build opens and restores the files of our earlier releases (testdata/own/record.py). If this fails, fix the
program, and not the recording."""

import pathlib

import pytest

import harness
import recorded_data
from backup_tools import ANY_AGE, listed, restored
from recovery import assert_recovered
from usage_tools import ctl_json

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd makes no backups")
RELEASES = sorted((pathlib.Path(__file__).parents[1] / "testdata/own").glob("*.zip"))
assert RELEASES
WITHOUT_AUTHORS = {"0.1.0", "format-1", "format-2"}


@pytest.mark.parametrize("release", [
    pytest.param(path, id=path.stem, marks=[pytest.mark.long] * path.stem.startswith("format")) for path in RELEASES])
def test_release(release, closing, tmp_path):
    expected = recorded_data.unpack(release, tmp_path)["state"]
    url, key = f"file://{tmp_path}/store", f"--identity-file={tmp_path}/key"
    rows, done = listed(url, "--check", key, environment=ANY_AGE)
    assert done.returncode == 0 and rows[-1][0] == "restorable", done

    opened = closing(harness.Member("infra0"))
    (tmp_path / "data").rename(opened.data_dir)
    assert recorded_data.state_of(opened.start().wait_ready()) == expected
    assert opened.value("/v2key") == "value"
    # Authors are stored from format 3 on.
    change, = ctl_json(opened, "history", "last")["events"]
    assert change.get("author") == (None if release.stem in WITHOUT_AUTHORS else {"address": "127.0.0.1"})
    assert_recovered([restored(closing, f"{url}/{rows[0][0]}", key)], {"first": "value"}, only="")
    member = restored(closing, url, key, "--bump-revision", "0")
    assert recorded_data.state_of(member) | {"members": None} == expected | {"members": None}
    assert member.value("/first") == member.value("/v2key") == "value"
    assert_recovered([member], {"last": "value"})
