#!/usr/bin/env python3
"""Records which libraries the linker has put into the portable program; a step of scripts/build.sh.

Usage: scripts/libraries.py BUILD_DIRECTORY PROGRAM NOTICES

The list is written into PROGRAM, where `--version --verbose` finds it, and the libraries' notices and
licences are written to the file NOTICES. An archive of unknown origin is an error.
"""

import json
import platform
import re
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import NamedTuple
from urllib.parse import quote

# The size of the section in CProcess/program.c.
SECTION_BYTES = 8192

# The modules of Swift packages that are copies of other projects: the project on GitHub, the file of
# the package that states the version, and the pattern of the version's parts.
VENDORED = {
    "CNIOBoringSSL": ("google/boringssl", "Package.swift", r"BoringSSL Commit: (\w+)"),
    "CCryptoBoringSSL": ("google/boringssl", "Package.swift", r"BoringSSL Commit: (\w+)"),
    "CNIOLLHTTP": (
        "nodejs/llhttp", "Sources/CNIOLLHTTP/include/c_nio_llhttp.h", r"define LLHTTP_VERSION_\w+ (\d+)"),
    "CXKCP": ("xkcp/xkcp", "Sources/CXKCP/vendored-sources.txt", r"-g(\w+)\)"),
}

# The projects of the toolchain, by a part of their archives' names. The first match counts.
TOOLCHAIN = {
    "ICU": "swift-foundation-icu",
    "Foundation": "swift-foundation",
    "[Dd]ispatch|BlocksRuntime": "swift-corelibs-libdispatch",
    "clang_rt": "llvm-project",
    "": "swift",
}


class Library(NamedTuple):
    name: str
    version: str
    package_url: str
    notices: tuple = ()


def output(*command):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def of_program(program):
    """Returns the libraries that are recorded in a program."""
    rows = re.findall(r"(?m)^Library: (\S+) (\S+) (\S+)$", output(program, "--version", "--verbose"))
    if not rows:
        sys.exit(f"{program} does not list its libraries; build it with scripts/build.sh")
    return [Library(*row) for row in rows]


def notices_in(folder):
    return (*sorted(folder.glob("NOTICE*")), *sorted(folder.glob("LICENSE*")))


def debian_library(archive):
    owner = subprocess.run(["dpkg-query", "-S", archive], capture_output=True, text=True)
    if owner.returncode:
        sys.exit(f"{archive} was linked, but belongs neither to Swift nor to a Debian package; "
                 "remove it from the linker's search path")
    fields = "${Package} ${Version} ${Architecture} ${source:Package}"
    package = owner.stdout.split(": ")[0]
    name, version, architecture, source = output("dpkg-query", "-W", "-f", fields, package).split()
    system = platform.freedesktop_os_release()
    url = (f"pkg:deb/{system['ID']}/{quote(name)}@{quote(version)}?arch={architecture}"
           f"&distro={system['ID']}-{system.get('VERSION_ID', 'unstable')}&upstream={quote(source)}")
    return Library(name, version, url, (Path("/usr/share/doc", name, "copyright"),))


def archive_libraries(build):
    """Yields a library for each archive from which the linker has taken an object."""
    target = json.loads(output("swiftc", "-print-target-info"))
    toolchain = Path(target["paths"]["runtimeResourcePath"]).resolve().parent
    version = re.search(r"Swift version (\S+)", target["compilerVersion"])[1]
    rows = (build / "linked-archives.tsv").read_text().splitlines()[1:]
    for path in {row.split("\t")[1].rpartition("(")[0] for row in rows}:
        archive = Path(path).resolve()
        if any(archive.is_relative_to(toolchain / folder) for folder in ("swift", "swift_static", "clang")):
            name = next(name for part, name in TOOLCHAIN.items() if re.search(part, archive.name))
            url = f"pkg:github/swiftlang/{name}@swift-{version}-RELEASE"
            # Debian's Swift has its licence in another place than that of swift.org.
            notices = notices_in(toolchain.parent / "share/swift") or debian_library(archive).notices
            yield Library(name, version, url, notices)
        else:
            yield debian_library(archive)


def package_libraries(build):
    """Yields the Swift packages whose objects were linked, and the projects that they contain."""
    objects = (build / "release/etcd-swift.product/Objects.LinkFileList").read_text()
    linked = set(re.findall(r"/(\w+)\.build/", objects))
    for pin in json.loads((Path(__file__).parent.parent / "Package.resolved").read_text())["pins"]:
        checkout = build / "checkouts" / pin["identity"]
        modules = linked & {folder.name for folder in (checkout / "Sources").iterdir()}
        if not modules:
            continue
        version = pin["state"]["version"]
        place = pin["location"].removeprefix("https://").removesuffix(".git")
        yield Library(pin["identity"], version, f"pkg:swift/{place}@{version}", notices_in(checkout))
        for module in modules & VENDORED.keys():
            project, file, pattern = VENDORED[module]
            version = ".".join(re.findall(pattern, (checkout / file).read_text()))
            if not version:
                sys.exit(f"{checkout / file} no longer states the version of {project}; adapt {__file__}")
            notices = notices_in(checkout / "Sources" / module)
            yield Library(project.split("/")[1], version, f"pkg:github/{project}@{version}", notices)


def notice_text(libraries):
    """Returns all notices. A text that several libraries share appears once."""
    titles = {}
    for library in libraries:
        for file in library.notices:
            titles.setdefault(file.read_bytes(), []).append(f"{library.name} {library.version}: {file.name}")
    rule = "=" * 80
    return b"The notices and licences of the libraries that etcd-swift contains.\n" + b"".join(
        "\n".join(["", rule, *names, rule, ""]).encode() + text for text, names in titles.items())


def main(build, program, notices):
    libraries = sorted({*archive_libraries(build), *package_libraries(build)})
    listing = "".join(f"Library: {name} {version} {url}\n" for name, version, url, _ in libraries).encode()
    if len(listing) >= SECTION_BYTES:
        sys.exit(f"the list of libraries has {len(listing)} bytes; enlarge its section in CProcess/program.c")
    with tempfile.NamedTemporaryFile(buffering=0) as section:
        section.write(listing.ljust(SECTION_BYTES, b"\0"))
        output("objcopy", f"--update-section=.libraries={section.name}", program)
    notices.write_bytes(notice_text(libraries))


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    main(*map(Path, sys.argv[1:]))
