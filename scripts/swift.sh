#!/bin/bash
# Runs `swift`, with the C and C++ code of the dependencies taken from a cache (scripts/clang.sh).
# Usage: scripts/swift.sh build|run|test [OPTION]...
# A plain `swift` works as well, but a change between the two makes SwiftPM compile that code again.
set -euo pipefail
cd "$(dirname "$0")/.."
# The compiler that SwiftPM would choose. A `swift` on the PATH may be only a launcher, as with swiftly.
resources=$(swift -print-target-info | sed -n 's/.*"runtimeResourcePath": "\(.*\)".*/\1/p')
export ETCD_SWIFT_CLANG=${CC:-$resources/../../bin/clang}
CC=$PWD/scripts/clang.sh exec swift "$@"
