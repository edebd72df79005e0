"""A skip that support/skips.py does not list fails the run."""

import pathlib
import shutil
import sys

import pytest

import harness

TESTS = pathlib.Path(__file__).parents[1]
SAMPLE = """
import pytest, subprocess
def test_passes(): pass
def test_listed(): pytest.skip("needs etcd 3.7")
def test_machine(): pytest.skip("needs root")
def test_unlisted(): pytest.skip("is slow")
def test_missing_program(): subprocess.run(["no-such-program"])
def test_missing_file(): subprocess.run(["./no-such-program"])
@pytest.mark.skip(reason="later")
def test_marked(): pass
@pytest.mark.xfail
def test_expected_failure(): assert False
"""


@pytest.mark.parametrize("ci, options, summary", [
    ("true", ["-n", "1"], "5 failed, 1 passed, 1 skipped, 2 errors"),
    ("", [], "3 failed, 1 passed, 3 skipped, 2 errors")], ids=["CI with xdist", "elsewhere"])
def test_unlisted_skips_fail(tmp_path, ci, options, summary):
    for name in ("conftest.py", "pytest.ini"):
        shutil.copy(TESTS / name, tmp_path)
    (tmp_path / "support").symlink_to(TESTS / "support")
    (tmp_path / "test_sample.py").write_text(SAMPLE)
    (tmp_path / "test_module.py").write_text("import pytest; pytest.importorskip('no_such_module')")
    run = harness.run(
        [sys.executable, "-m", "pytest", "--continue-on-collection-errors", *options, str(tmp_path)],
        seconds=300, environment={"CI": ci, "ETCD_SWIFT_BINARY": sys.executable})
    assert run.returncode == 1 and f" {summary} in " in run.stdout, run.stdout
    assert "SKIPPED [1] " in run.stdout
