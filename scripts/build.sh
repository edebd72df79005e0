#!/bin/bash
# Builds a release program, after the libraries that it links, and prints its path.
# Usage: scripts/build.sh [PRODUCT]   (etcd-swift without it)
set -euo pipefail
cd "$(dirname "$0")/.."
product=${1:-etcd-swift}
scripts/install.sh libcrypt-dev libjemalloc-dev libnghttp2-dev libyaml-dev pkg-config zlib1g-dev >&2
# One executable with everything inside: it runs on any Linux of this architecture (Package.swift). A
# path to libraries would stop it before its first instruction.
build=(-c release --product "$product" --disable-local-rpath)
# These checks are 5 % of a put, a quarter of it in SwiftNIO. The program of scripts/test.sh has them.
build+=(-Xswiftc -enforce-exclusivity=unchecked)
swift build "${build[@]}" >&2
echo "$(swift build "${build[@]}" --show-bin-path)/$product"
