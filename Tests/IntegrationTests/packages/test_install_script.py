"""scripts/install.sh with stand-ins for the package managers, as scripts/run.sh calls it."""

import os
import shutil

import pytest

import harness


@pytest.fixture
def install(tmp_path):
    """install(*arguments, tool=status) runs the script on a system that has only these tools."""
    def run(*arguments, wait="600", wrapper=(), **tools):
        for name, status in {"sudo": '"$([ $1 = --list ] || "$@" >&2; echo $?)"', **tools}.items():
            if status is None:
                continue
            tool = tmp_path / name.replace("_", "-")
            tool.write_text(f'#!/bin/sh\necho "{name} $*" >&2\nexit {status}\n')
            tool.chmod(0o755)
        return harness.run([*wrapper, "/bin/bash", str(harness.ROOT / "scripts/install.sh"), *arguments],
                           environment={"PATH": str(tmp_path), "INSTALL_WAIT_SECONDS": wait})
    return run


def test_dnf(install):
    done = install("--build", dnf=0, pkg_config=1)
    assert done.returncode == 0
    assert "dnf install -y -q libxcrypt-devel libnghttp2-devel systemd-devel" in done.stderr


def test_dnf_lacks_a_repository(install):
    done = install("--build", dnf=1)
    assert done.returncode == 1 and "--set-enabled crb" in done.stderr


def test_installed_libraries_need_no_package_manager(install):
    done = install("--build", dnf=1, pkg_config=0)
    assert done.returncode == 0 and "dnf" not in done.stderr


@pytest.mark.parametrize("sudo, reason", [(None, "sudo is not installed"), (1, "sudo has refused")])
@pytest.mark.parametrize("manager, command", [("apt_get", "apt-get install"), ("dnf", "dnf install")])
def test_user_is_told_what_root_must_do(install, sudo, reason, manager, command):
    # In a user namespace without a mapping, the process is not root, but keeps its access to files.
    wrapper = [shutil.which("unshare"), "--user"] if os.geteuid() == 0 else []
    if harness.run([*wrapper, "true"]).returncode:
        pytest.skip("needs user namespaces")
    done = install("--build", wrapper=wrapper, sudo=sudo, **{manager: 0})
    *_, explanation, advice = done.stderr.splitlines()
    assert done.returncode == 1 and reason in explanation and command in advice and "libyaml-dev" in advice, done
    assert install("--build", wrapper=wrapper, sudo=sudo, pkg_config=0).returncode == 0


def test_packages_are_named(install):
    done = install("--build")
    assert done.returncode == 1 and "libnghttp2-dev libsystemd-dev libyaml-dev" in done.stderr
    done = install("--build", "libjemalloc-dev", dnf=0)
    assert done.returncode == 1 and "needs Debian or Ubuntu" in done.stderr


APT_LOCKED = "E: Could not get lock /var/lib/apt/lists/lock. It is held by process 7 (apt-get)"
APT_TOOLS = {"dpkg_query": 1, "dpkg": 0, "sed": 0, "sleep": 0, "env": '"$(shift; "$@"; echo $?)"'}


def fails_once(directory, error):
    """Returns the status of a tool that fails with this error in the first call of each subcommand."""
    return f'''"$([ -e {directory}/$1.called ] && echo 0 || {{
        : >{directory}/$1.called; echo '{error}' >&2; echo 100; }})"'''


def test_source_that_fails_does_not_prevent_the_installation(install):
    done = install("--build", apt_get='"$([ $1 = install ]; echo $?)"', **APT_TOOLS)
    assert done.returncode == 0 and "apt_get install" in done.stderr, done


def test_another_apt_is_awaited(install, tmp_path):
    done = install("--build", apt_get=fails_once(tmp_path, APT_LOCKED), **APT_TOOLS)
    assert done.returncode == 0 and done.stderr.count("waiting up to 600 seconds") == 2


@pytest.mark.parametrize("error", ["metadata already locked by 7", "Failed to obtain rpm transaction lock."])
def test_another_dnf_is_awaited(install, tmp_path, error):
    done = install("--build", dnf=fails_once(tmp_path, error), sleep=0)
    assert done.returncode == 0 and "waiting" in done.stderr


@pytest.mark.parametrize("error, wait", [(APT_LOCKED, "0"), ("E: Unable to locate package", "600")])
def test_apt_is_retried_only_for_a_lock_and_within_the_limit(install, tmp_path, error, wait):
    done = install("--build", wait=wait, apt_get=fails_once(tmp_path, error), **APT_TOOLS)
    assert done.returncode != 0 and error in done.stderr and "waiting" not in done.stderr
