"""What a plain call of pytest runs, and on which program. A skip that support/skips.py does not list fails the run."""

import os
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
def test_missing_module(): raise ModuleNotFoundError(name="moto")
def test_misspelt_module(): import no_such_module
def test_missing_etcd(): subprocess.run(["/nowhere/3.5/etcd"])
@pytest.mark.long
def test_long(): pass
@pytest.mark.alone
def test_alone(): pass
"""


@pytest.mark.parametrize("ci, options, summary", [
    ("true", ["-n", "1"], "8 failed, 1 passed, 1 skipped, 3 errors"),
    ("", [], "4 failed, 1 passed, 6 skipped, 2 deselected, 2 errors")], ids=["CI with xdist", "elsewhere"])
def test_unlisted_skips_fail(tmp_path, ci, options, summary):
    for name in ("conftest.py", "pytest.ini"):
        shutil.copy(TESTS / name, tmp_path)
    (tmp_path / "support").symlink_to(TESTS / "support")
    (tmp_path / "test_sample.py").write_text(SAMPLE)
    (tmp_path / "test_module.py").write_text("import pytest; pytest.importorskip('no_such_module')")
    (tmp_path / "test_import.py").write_text("raise ModuleNotFoundError(name='yaml')")
    run = harness.run(
        [sys.executable, "-m", "pytest", "--continue-on-collection-errors", *options, str(tmp_path)],
        seconds=300, environment={"CI": ci, "ETCD_SWIFT_BINARY": sys.executable})
    assert run.returncode == 1 and f" {summary} in " in run.stdout, run.stdout
    assert "SKIPPED [1] " in run.stdout


def test_named_long_test_runs_on_the_program_built_last(tmp_path):
    tests = tmp_path / "Tests/IntegrationTests"
    (tests / "support").mkdir(parents=True)
    for name in ("conftest.py", "pytest.ini", "support/harness.py", "support/rawhttp.py", "support/skips.py",
                 "support/small_disk.py"):
        shutil.copy(TESTS / name, tests / name)
    (tests / "test_sample.py").write_text(SAMPLE)

    def create(name, time):
        (tmp_path / name).parent.mkdir(parents=True)
        (tmp_path / name).touch(0o755)
        os.utime(tmp_path / name, (time, time))

    def run():
        return harness.run([sys.executable, "-m", "pytest", f"{tests}/test_sample.py::test_long"],
                           environment={"ETCD_SWIFT_BINARY": ""})
    assert "there is no program" in run().stderr
    create(".build/portable/etcd-swift", 1)
    create("Sources/Changed.swift", 2)
    assert "Changed.swift has changed since" in run().stderr
    create(".build/debug/etcd-swift", 3)
    printed = run().stdout
    assert f"program under test: {tmp_path}/.build/debug/etcd-swift;" in printed and " 1 passed in " in printed
