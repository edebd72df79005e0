#!/bin/bash
# Builds the portable program, which needs no library of its host, and prints its path. This is the
# file that `scripts/test.sh shipped` tests and that scripts/package.sh packs. Its symbols are beside
# it, in etcd-swift.debug, and so are the notices of its libraries, in etcd-swift.notices.
[ -n "${BASH:-}" ] || exec bash "$0" "$@"
set -euo pipefail
cd "$(dirname "$0")/.."
[ $# -eq 0 ] || { echo "usage: scripts/build.sh (it has no options)" >&2 && exit 2; }
scripts/requirements.sh release
scripts/install.sh --build binutils libjemalloc-dev python3 >&2
linked=.build/release/etcd-swift
# SwiftPM would not link again after an update of a static library of the system.
rm -f "$linked"
# A static program with a search path for libraries would crash before its first instruction.
options=(--disable-local-rpath)
# A Cortex-A53, as in the Raspberry Pi 3, computes wrong addresses for a rare sequence of instructions.
[[ ${ETCD_SWIFT_TARGET:-$(uname -m)} != aarch64* ]] || options+=(-Xlinker --fix-cortex-a53-843419)
ETCD_SWIFT_PORTABLE=1 scripts/swift.sh build -c release --product etcd-swift "${options[@]}" >&2 ||
    { scripts/versions.sh advise; exit 1; }
program=$PWD/.build/portable/etcd-swift
mkdir -p .build/portable
objcopy --only-keep-debug "$linked" "$program.debug"
objcopy --strip-unneeded --add-gnu-debuglink="$program.debug" "$linked" "$program.new"
scripts/libraries.py .build "$program.new" "$program.notices"
mv "$program.new" "$program"
echo "$program"
