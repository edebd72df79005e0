"""Tests `etcdctl lock --kill-after`, which gives the command time to exit after its lock is lost."""

import subprocess

import pytest

import harness
from harness import OURS, eventually, run
from v3_client import Client, done

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="about our refusals")


def test_command_has_time_to_clean_up(start, closing, tmp_path):
    """The command's cleanup after SIGTERM takes longer than the default of one second."""
    member = start()
    script = "trap 'sleep 1.5; touch cleaned; exit' TERM; touch started; while :; do sleep 0.1; done"
    lock = closing(subprocess.Popen(
        [OURS, "ctl", "--endpoints", member.client, "lock", "job", "--ttl=120", "--kill-after=1m",
         "--", "sh", "-c", script], cwd=tmp_path))
    eventually((tmp_path / "started").exists, 20, "the command")
    done(closing(Client(member.client)).call("DeleteRange", key="job/", range_end="job0"))
    assert lock.wait(120) != 0 and (tmp_path / "cleaned").exists()


@pytest.mark.parametrize("value", ["5001ms", "-1s"])
def test_limits(value):
    ended = run([OURS, "ctl", "--endpoints=127.0.0.1:1", "lock", "job", f"--kill-after={value}", "true"])
    assert ended.returncode == 128 and "between 0 and half of --ttl" in ended.stderr
