"""A staging copy has run with production's backup URL. Production lacks no data, and a restore takes its backups."""

import os
import pty
import re
import shutil
import subprocess

import pytest

import harness
from backup_tools import (US, assert_restored, await_backups, backing_up, configuration, content, listed, metric, put,
                          restore)
from harness import eventually

pytestmark = [pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd makes no backups"), pytest.mark.long]


@pytest.fixture
def production(start, url):
    member = start(flags=backing_up(url))
    put(member, 3, "production")
    await_backups(2, member)
    return member


def staging_of(production, closing, url, how):
    """Returns a copy at other URLs, which has not started yet. Production is stopped."""
    production.terminate()
    staging = closing(harness.Member(production.name, flags=backing_up(url)))
    if how == "restore":
        assert restore(staging, f"{url}/{listed(url)[0][-1][0]}", "--move-aside").returncode == 0
        return staging
    shutil.copytree(production.data_dir, staging.data_dir)
    if how == "recover":
        harness.run([US, "recover", "--data-dir", staging.data_dir], check=True)
    staging.flags += [how] * how.startswith("--")
    return staging


def use(staging):
    put(staging.start().wait_ready(), 9, "staging")
    await_backups(4, staging)
    staging.terminate()


def lose(member):
    member.kill()
    shutil.rmtree(member.data_dir)


@pytest.mark.parametrize("how", ["restore", "recover", "--force-new-cluster", "copy"])
@pytest.mark.parametrize("is_running", [True, False])
def test_production_is_not_reported(production, closing, url, tmp_path, how, is_running):
    expected = content(production)
    staging = staging_of(production, closing, url, how)
    if is_running:
        production.start().wait_ready()
    use(staging)
    if is_running:
        await_backups(3, production)
        production.terminate()
    await_backups(3, production.start().wait_ready())
    line = re.search(r"line\W+(\w+)\s*$", open(f"{production.data_dir}/member/backup-line").read())[1]
    assert not (tmp_path / f"backups/etcd-line-{line}.reported").exists()
    assert metric(production, "revision_went_back") == 0
    lose(production)
    done = restore(production, "--move-aside")
    if how == "copy" and done.returncode:
        # The shared line ends with a backup of either cluster.
        assert not re.search(f"--line {line}:.*(LACKS|OTHER)", done.stderr), done
        done = restore(production, "--move-aside", "--line", line)
    assert done.returncode == 0, done
    assert_restored([production.start().wait_ready()], expected)


def test_copy_has_not_recorded_its_settings(production, closing, url, tmp_path):
    """The copy has marked production's line, has then begun its own, and has soon been stopped."""
    line = listed(url)[0][0][5]
    staging = staging_of(production, closing, url, "recover")
    use(staging)
    other, = {row[5] for row in listed(url)[0]} - {line}
    for path in tmp_path.glob(f"backups/etcd-line-{other}.*"):
        path.unlink()
    for mark in ("member-7", "moved-files-7-1-1-1"):
        (tmp_path / f"backups/etcd-line-{line}.{mark}").write_text("-")
    lose(production)
    refused = restore(production, "--move-aside", "--line", other)
    assert refused.returncode == 1 and "made at other URLs" in refused.stderr, refused


def test_wrong_report_in_the_store(production, closing, url, tmp_path):
    """The store is that of an earlier release, which has no record of production's settings."""
    expected, line = content(production), listed(url)[0][0][5]
    use(staging_of(production, closing, url, "recover"))
    for path in tmp_path.glob(f"backups/etcd-line-{line}.*"):
        path.unlink()
    (tmp_path / f"backups/etcd-line-{line}.reported").write_text("-")
    lose(production)
    production.start()
    eventually(lambda: '"lost-data"' in production.current_log(), 30, "the wait")
    assert "snapshot restore --move-aside" in production.current_log()
    production.kill()
    other, = {row[5] for row in listed(url)[0]} - {line}
    assert "made at other URLs" in restore(production, "--move-aside", "--line", other).stderr
    done = restore(production, "--move-aside")
    assert done.returncode == 0, done
    assert_restored([production.start().wait_ready()], expected)


def test_copy_has_continued_the_line(production, closing, url):
    expected = content(production)
    use(staging_of(production, closing, url, "copy"))
    lose(production)
    refused = restore(production, "--move-aside")
    assert refused.returncode == 1 and "made at other URLs" in refused.stderr, refused
    anyway = re.search("anyway, give (.*)", refused.stderr)[1].split()
    assert "v3 keys:  9" in restore(production, "--move-aside", *anyway).stdout
    for answer, code in ((b"n\n", 1), (b"y\n", 0)):
        keyboard, terminal = pty.openpty()
        os.write(keyboard, answer)
        done = subprocess.run([US, "snapshot", "restore", "--move-aside"], stdin=terminal, capture_output=True,
                              text=True, timeout=60, env=os.environ | configuration(production))
        os.close(keyboard)
        os.close(terminal)
        assert done.returncode == code and "Restore them?" in done.stderr, done
    assert restore(production, re.search(r"moved is (\S+);", refused.stderr)[1], "--move-aside").returncode == 0
    assert_restored([production.start().wait_ready()], expected)
