"""Every build opens and restores all of our stored formats (testdata/own/record.py). If this fails, fix the program,
and not the recording."""

import pathlib

import pytest

import harness
import own_formats
import recorded_data
from backup_tools import ANY_AGE, listed, restored
from recovery import assert_recovered
from usage_tools import ctl_json

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd makes no backups")
FORMATS = sorted((pathlib.Path(__file__).parents[1] / "testdata/own").glob("*.zip"))
assert len(FORMATS) >= 3
WITHOUT_AUTHORS = {"format-1", "format-2"}


@pytest.mark.parametrize("version", own_formats.CLUSTER_VERSIONS)
@pytest.mark.parametrize("recording", FORMATS, ids=lambda path: path.stem)
def test_format(recording, version, closing, tmp_path):
    expected, folder = recorded_data.unpack(recording, tmp_path)[version], tmp_path / version
    url, keys = f"file://{folder}/store", [f"--identity-file={key}" for key in folder.glob("key")]
    rows, done = listed(url, "--check", *keys, environment=ANY_AGE)
    assert done.returncode == 0 and rows[-1][0] == "restorable", done

    for directory in ("killed", "stopped"):
        opened = closing(harness.Member("infra0"))
        (folder / directory).rename(opened.data_dir)
        assert own_formats.state(opened.start().wait_ready()) == expected["end"]
        assert opened.cluster_version() == f"{version}.0"
        change, = ctl_json(opened, "history", "last")["events"]
        assert change.get("author") == (None if recording.stem in WITHOUT_AUTHORS else {"address": "127.0.0.1"})
        own_formats.assert_passwords(opened, expected["end"])

    for source, state in ((f"{url}/{rows[0][0]}", expected["backup"]), (url, expected["end"])):
        member = restored(closing, source, *keys, "--bump-revision", "0")
        assert own_formats.state(member) | {"members": None} == state | {"members": None}
        assert_recovered([member], {"empty": ""}, only="empty")
        own_formats.assert_passwords(member, state)
