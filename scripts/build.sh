#!/bin/bash
# Builds a release program, after the libraries that it links, and prints its path.
# Usage: scripts/build.sh [PRODUCT]   (etcd-swift without it)
#   ETCD_SWIFT_INSTRUMENT=1  for scripts/profile.sh: the program counts how often its branches are taken
set -euo pipefail
cd "$(dirname "$0")/.."
product=${1:-etcd-swift}
scripts/install.sh libcrypt-dev libjemalloc-dev libnghttp2-dev libyaml-dev pkg-config zlib1g-dev >&2
# One executable with everything inside: it runs on any Linux of this architecture (Package.swift). A
# path to libraries would stop it before its first instruction.
build=(-c release --product "$product" --disable-local-rpath)
swift_flags() { for flag; do build+=(-Xswiftc "$flag"); done; }
# These checks are 5 % of a put, a quarter of it in SwiftNIO. The program of scripts/test.sh has them.
swift_flags -enforce-exclusivity=unchecked
# The linker can only order functions that have sections of their own (Package.swift).
swift_flags -Xfrontend -function-sections
# A profile names private functions by their files, without the directories of this machine.
swift_flags -Xllvm -static-func-full-module-prefix=false
if [ -n "${ETCD_SWIFT_INSTRUMENT:-}" ]; then
    build+=(--scratch-path .build/profile)
    swift_flags -Xfrontend -ir-profile-generate -Xclang-linker -fprofile-generate
elif [[ $(swiftc -frontend -help-hidden) == *-ir-profile-use* ]]; then
    # Neither SwiftPM nor the compiler notices that the profile has changed.
    if ! cmp -s scripts/profile/counts.profdata .build/counts.profdata; then
        rm -f .build/release/*.build/*.swift.o
        install -D -m 644 scripts/profile/counts.profdata .build/counts.profdata
    fi
    swift_flags -Xfrontend "-ir-profile-use=$PWD/.build/counts.profdata"
fi
swift build "${build[@]}" >&2
echo "$(swift build "${build[@]}" --show-bin-path)/$product"
