#!/usr/bin/env python3
"""Asks Debian's archive about the packages in the program and in the image.

Usage: scripts/debian_archive.py COMMAND [ARCHITECTURE]
  pin                 pins the base of the image to the newest versions
  download DIRECTORY  downloads the pinned packages
  check PROGRAM       fails if a library of the program or a pinned package has an update

  ARCHITECTURE        amd64 or arm64; that of this machine without it
  DEBIAN_SOURCES      a sources.list, as for a mirror; packaging/image/sources.list without it
  IMAGE_PINS          the pinned packages; packaging/image/base-packages.txt without it
"""

import os
import re
import subprocess
import sys
import tempfile
from pathlib import Path

import libraries

IMAGE = Path(__file__).parent.parent / "packaging/image"
SOURCES = Path(os.environ.get("DEBIAN_SOURCES", IMAGE / "sources.list")).resolve()
PINS = Path(os.environ.get("IMAGE_PINS", IMAGE / "base-packages.txt")).resolve()
DISTRIBUTION = "debian-12"
# For the entrypoint, for `kubectl cp`, and for the probes and scripts that people run in containers.
TOOLS = ("base-files base-passwd bash coreutils dash findutils grep gzip hostname libc-bin mawk sed tar "
         "util-linux").split()
# Without their dependencies, which only an installation needs.
DATA = ["ca-certificates"]


class Archive:
    """apt with fresh lists of its own. The machine's lists may be old, or lack the security updates."""

    def __init__(self, directory, architecture):
        for folder in ("lists/partial", "empty"):
            (directory / folder).mkdir(parents=True)
        settings = {
            "Dir::Etc::SourceList": SOURCES, "Dir::Etc::SourceParts": directory / "empty",
            "Dir::Etc::Preferences": os.devnull, "Dir::Etc::PreferencesParts": directory / "empty",
            "Dir::State": directory, "Dir::State::status": os.devnull, "Dir::Cache": directory,
            "Dir::Cache::pkgcache": "pkgcache.bin", "APT::Default-Release": "",
            "APT::Install-Recommends": "false", "Acquire::Languages": "none"}
        if architecture:
            settings |= {"APT::Architecture": architecture, "APT::Architectures": architecture}
        # The machine's other settings, such as a proxy, stay in force.
        self.settings = directory / "apt.conf"
        self.settings.write_text(
            "#clear APT::Update;\n" + "".join(f'{name} "{value}";\n' for name, value in settings.items()))
        self.run("apt-get", "update", "--error-on=any", advice=f"check the network and {SOURCES}")

    def run(self, tool, *words, directory=None, advice=""):
        done = subprocess.run([tool, "-c", self.settings, *words], cwd=directory, text=True,
                              capture_output=True, env=os.environ | {"LC_ALL": "C"})
        if done.returncode:
            sys.exit(f"{tool} {words[0]} failed:\n{done.stderr}{advice}")
        return done.stdout

    def newest(self, names):
        """Returns the newest version of each package. A package that the archive lacks is an error."""
        policy = self.run("apt-cache", "policy", *names)
        versions = dict(re.findall(r"(?m)^(\S+):\n.*\n +Candidate: (\d\S*)$", policy))
        if missing := sorted(set(names) - versions.keys()):
            sys.exit(f"the archives of {SOURCES} do not have these packages: {', '.join(missing)}")
        return {name: versions[name] for name in names}

    def updates(self, versions):
        """Returns a line for each package of `versions` that has a newer one."""
        return [f"  {name} {versions[name]} -> {newest}" for name, newest in self.newest(versions).items()
                if subprocess.run(["dpkg", "--compare-versions", versions[name], "ge", newest]).returncode]


def pinned():
    """Returns the versions of the image's packages by name."""
    lines = [line for line in PINS.read_text().splitlines() if line and not line.startswith("#")]
    for line in lines:
        if not re.fullmatch(r"[\w.+-]+=\d[\w.+:~-]*", line):
            sys.exit(f'{PINS}: "{line}" is not of the form PACKAGE=VERSION')
    return dict(line.split("=") for line in lines)


def pin(archive):
    names = re.findall(r"(?m)^Inst (\S+)", archive.run("apt-get", "install", "--simulate", *TOOLS))
    lines = [f"{name}={version}\n" for name, version in archive.newest(sorted(names + DATA)).items()]
    PINS.write_text("# The base of the image. `scripts/debian_archive.py pin` renews it.\n" + "".join(lines))


def download(archive, directory):
    archive.run("apt-get", "download", *map("=".join, pinned().items()), directory=directory,
                advice="Debian removes versions that have an update: run `scripts/debian_archive.py pin`, "
                       "or name snapshot.debian.org in DEBIAN_SOURCES")


def check(archive, program):
    """Every update counts, because Debian also publishes security fixes in point releases."""
    linked = [each for each in libraries.of_program(program) if each.package_url.startswith("pkg:deb/")]
    origins = {re.search(r"&distro=([^&]+)", each.package_url)[1] for each in linked}
    if origins != {DISTRIBUTION}:
        sys.exit(f"{program} has the libraries of {' and '.join(sorted(origins)) or 'an unknown system'}, and a "
                 f"release can look for security updates only in {DISTRIBUTION}. Build it there with "
                 "scripts/build.sh, on a machine of its architecture, or pack it with scripts/package.sh.")
    report = []
    if updates := archive.updates({each.name: each.version for each in linked}):
        report += ["libraries in the program have updates; install them, and build it again:", *updates]
    if updates := archive.updates(pinned()):
        report += ["packages of the image have updates; run `scripts/debian_archive.py pin`:", *updates]
    if report:
        sys.exit("\n".join(report))


if __name__ == "__main__":
    command = sys.argv[1:]
    chosen = command.pop() if sys.argv[-1] in ("amd64", "arm64") else None
    with tempfile.TemporaryDirectory() as lists:
        match command:
            case ["pin"]:
                pin(Archive(Path(lists), chosen))
            case ["download", destination]:
                download(Archive(Path(lists), chosen), destination)
            case ["check", path]:
                check(Archive(Path(lists), chosen), path)
            case _:
                sys.exit(__doc__)
