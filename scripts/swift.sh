#!/bin/bash
# Runs `swift`, with the C and C++ code of the dependencies taken from a cache (scripts/clang.sh).
# Usage: scripts/swift.sh build|run|test [OPTION]...
# A plain `swift` works as well, but a change between the two makes SwiftPM compile that code again.
# ETCD_SWIFT_TARGET names another platform than the host's; scripts/cross.sh sets it.
set -euo pipefail
cd -P "$(dirname "$0")/.."
# The compiler that SwiftPM would choose. A `swift` on the PATH may be only a launcher, as with swiftly.
resources=$(swift -print-target-info | sed -n 's/.*"runtimeResourcePath": "\(.*\)".*/\1/p')
export ETCD_SWIFT_CLANG=${CC:-$resources/../../bin/clang}
export ETCD_SWIFT_ROOT=$PWD
# SwiftPM compiles a file again if its command changes, so the command must identify the real compiler.
identity=$({ stat -L -c '%n %s %Y' "$(command -v "$ETCD_SWIFT_CLANG")"; cat scripts/clang.sh; } | sha256sum)
export CC=$PWD/.build/compilers/${identity:0:16}/clang
mkdir -p "${CC%/*}" && ln -sf "$PWD/scripts/clang.sh" "$CC"
# Our scripts read the files of this build system, even if a later Swift prefers another one.
exec swift "${1:-build}" --build-system native ${ETCD_SWIFT_TARGET:+--triple "$ETCD_SWIFT_TARGET"} "${@:2}"
