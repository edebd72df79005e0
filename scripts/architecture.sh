#!/bin/bash
# Prints the architecture of a program, amd64 or arm64. Fails if this machine cannot run the program,
# because the packaging scripts also ask it for its libraries, its manual page and its completions.
# Usage: scripts/architecture.sh PROGRAM
set -euo pipefail
fail() { echo "$*" >&2 && exit 1; }
[ $# -eq 1 ] || { echo "usage: scripts/architecture.sh PROGRAM" >&2 && exit 2; }
[[ -f $1 && -x $1 ]] || fail "$1 is not an executable file"
version=$("$1" --version) ||
    fail "$1 does not run on this $(uname -m) machine. If it is for another architecture, install the" \
        "packages qemu-user-static and binfmt-support; for a container, install them on its host."
[[ $version =~ "Go OS/Arch: linux/"(amd64|arm64) ]] || fail "$1 is not a program for amd64 or arm64"
echo "${BASH_REMATCH[1]}"
