"""The packaging scripts follow the architecture of the program, and not that of this machine."""

import platform
import subprocess

import pytest

import debian_mirror
import harness
from package_tools import PACKAGE, TOOLS, checksum, output, require_tools

# The architecture that this machine does not have, by its names for Debian and for RPM.
OTHER, PROCESSOR = ("amd64", "x86_64") if platform.machine() == "aarch64" else ("arm64", "aarch64")


def executable(path, text):
    path.write_text(text)
    path.chmod(0o755)
    return str(path)


@pytest.mark.parametrize("script", ["package.sh", "release.sh"])
def test_program_that_needs_an_emulator(script, tmp_path):
    require_tools()
    argument = "tarball" if script == "package.sh" else tmp_path / "release"
    done = harness.run([PACKAGE.with_name(script), argument], environment={
        "ETCD_SWIFT_BINARY": executable(tmp_path / "program", "\x7fELF\0"), "ETCD_SWIFT_PACKAGES": str(tmp_path)})
    assert done.returncode == 1 and "qemu-user-static" in done.stderr, done


@pytest.mark.long
@pytest.mark.parametrize("kind, ending", [
    ("deb", f"_{OTHER}.deb"), ("rpm", f".{PROCESSOR}.rpm"), ("tarball", f"-linux-{OTHER}.tar.gz")])
def test_package_has_the_architecture_of_the_program(kind, ending, tmp_path, monkeypatch):
    """The program only claims the other architecture, so that the test needs no emulator."""
    require_tools("clang", *TOOLS[kind])
    script = executable(tmp_path / "script", f'#!/bin/sh\n"{harness.OURS}" "$@" | sed s,linux/a..64,linux/{OTHER},')
    program = tmp_path / "program"
    source = f'#include <unistd.h>\nint main(int count, char **words) {{ return execv("{script}", words); }}'
    subprocess.run(["clang", "-static", "-Wl,--build-id", "-xc", "-o", program, "-"], input=source.encode(), check=True)
    program.with_suffix(".debug").symlink_to(program)
    program.with_suffix(".notices").touch()
    for tool in ("objcopy", "objdump"):
        (tmp_path / f"{PROCESSOR}-linux-gnu-{tool}").symlink_to(f"/usr/bin/{tool}")
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    assert output(PACKAGE, kind, seconds=300, environment={
        "ETCD_SWIFT_BINARY": str(program), "ETCD_SWIFT_PACKAGES": str(tmp_path)}).endswith(f"{ending}\n")


@pytest.fixture
def archive(tmp_path):
    """The variables for an archive with one pinned package, whose file contains its architecture."""
    require_tools()
    folder = tmp_path / "archive"
    folder.mkdir()
    with open(folder / "Packages", "w") as index:
        for name in ("amd64", "arm64"):
            (folder / f"{name}.deb").write_text(name)
            index.write(f"Package: bash\nVersion: 1\nArchitecture: {name}\nFilename: {name}.deb\nSize: 5\n"
                        f"SHA256: {checksum(folder / f'{name}.deb')}\n\n")
    (folder / "sources.list").write_text(debian_mirror.source(folder))
    (folder / "pins").write_text("bash=1\n")
    return {"DEBIAN_SOURCES": str(folder / "sources.list"), "IMAGE_PINS": str(folder / "pins")}


def test_base_of_the_image_is_downloaded_for_the_other_architecture(archive, tmp_path):
    output(debian_mirror.TOOL, "download", tmp_path, OTHER, environment=archive)
    assert [file.read_text() for file in tmp_path.glob("*.deb")] == [OTHER]


def test_libraries_of_a_cross_build_prevent_a_release(archive, tmp_path):
    program = executable(tmp_path / "program", "#!/bin/sh\necho 'Library: libc6-dev 9 "
                         "pkg:deb/debian/libc6-dev@9?arch=arm64&distro=debian-unstable&upstream=glibc'")
    done = harness.run([debian_mirror.TOOL, "check", program, "arm64"], environment=archive)
    assert done.returncode == 1 and "has the libraries of debian-unstable" in done.stderr, done
