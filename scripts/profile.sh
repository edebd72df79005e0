#!/bin/bash
# Records which code typical members run, into scripts/profile, and builds the release program
# with that. Takes 20 to 40 minutes on two cores; commit the result.
# Usage: scripts/profile.sh
set -euo pipefail
cd "$(dirname "$0")/.."
scripts/install.sh binutils nghttp2-client openssl python3 python3-venv valgrind
training=("$(scripts/venv.sh)/bin/python" Tests/Benchmarks/training.py)
LOAD_GENERATOR=${LOAD_GENERATOR:-$(scripts/build.sh load-generator)}
export LOAD_GENERATOR BENCH_SECONDS=1
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

instrumented=$(ETCD_SWIFT_INSTRUMENT=1 scripts/build.sh)
LLVM_PROFILE_FILE="$work/%p.profraw" "${training[@]}" counts "$instrumented"
# The tool of the compiler: the format changes with its version.
"$(dirname "$(readlink -f "$(command -v swift)")")/llvm-profdata" merge --sparse "$work"/*.profraw \
    --output scripts/profile/counts.profdata

# The counts decide what is inlined, and so which functions remain to be ordered.
program=$(scripts/build.sh)
"${training[@]}" order "$program" >"$work/functions.txt"
cp "$work/functions.txt" scripts/profile/functions.txt
rm "$program"
scripts/build.sh
