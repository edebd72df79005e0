"""scripts/install.sh on systems without apt, as scripts/run.sh calls it."""

import pytest

import harness


@pytest.fixture
def install(tmp_path):
    """install(*arguments, tool=status) runs the script on a system that has only these tools."""
    def run(*arguments, **tools):
        for name, status in {"sudo": '"$("$@" >&2; echo $?)"', **tools}.items():
            tool = tmp_path / name.replace("_", "-")
            tool.write_text(f'#!/bin/sh\necho "{name} $*" >&2\nexit {status}\n')
            tool.chmod(0o755)
        return harness.run(["/bin/bash", str(harness.ROOT / "scripts/install.sh"), *arguments],
                           environment={"PATH": str(tmp_path)})
    return run


def test_dnf(install):
    done = install("--build", dnf=0, pkg_config=1)
    assert done.returncode == 0
    assert "dnf install -y -q libxcrypt-devel libnghttp2-devel systemd-devel" in done.stderr


def test_dnf_lacks_a_repository(install):
    done = install("--build", dnf=1)
    assert done.returncode == 1 and "--set-enabled crb" in done.stderr


def test_libraries_that_are_there_need_no_package_manager(install):
    done = install("--build", dnf=1, pkg_config=0)
    assert done.returncode == 0 and "dnf" not in done.stderr


def test_packages_are_named(install):
    done = install("--build")
    assert done.returncode == 1 and "libnghttp2-dev libsystemd-dev libyaml-dev" in done.stderr
    done = install("--build", "libjemalloc-dev", dnf=0)
    assert done.returncode == 1 and "needs Debian or Ubuntu" in done.stderr
