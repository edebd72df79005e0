#!/bin/bash
# Searches for rare bugs on a spare machine, and prints what ran. Usage: scripts/soak.sh MINUTES
# A fifth of the time goes to each of: fresh seeds of the simulator, the fuzzers, the tests with real
# processes (which take root), the comparison with etcd, and the thread sanitizer. Builds do not count,
# and take about an hour of CPU time at first. Each part completes the round that it has begun. Logs
# are in .build/soak.
# shellcheck disable=SC2329 # The loop at the end calls the functions by their names.
set -euo pipefail
cd "$(dirname "$0")/.."
[[ ${1:-} =~ ^[1-9][0-9]*$ ]] || { echo "usage: scripts/soak.sh MINUTES" >&2; exit 2; }
share=$(($1 * 12))
logs=.build/soak
mkdir -p "$logs"

# Each part keeps `ran` up to date, and all but `etcd` return at their first failure.
seeds() {
    scripts/swift.sh build -c release --product etcd-sim || return
    # etcd-sim accepts seeds below 2^32, and RANDOM is below 2^15.
    local first=$((10 ** 9 + RANDOM * 10 ** 5)) count=0 end=$((SECONDS + share))
    while ((SECONDS < end)); do
        ran="$((count + 100)) seeds from $first, also with --corruption, --operator and --memory"
        for mode in "" --corruption --operator --memory; do
            .build/release/etcd-sim --workers "$(nproc)" ${mode:+"$mode"} --seeds 100 --first $((first + count)) ||
                return
        done
        count=$((count + 100))
    done
}

fuzzers() {
    local targets=(Tests/Fuzzing/Fuzzers/seeds/*)
    local each=$(((share + ${#targets[@]} - 1) / ${#targets[@]}))
    ran="${#targets[@]} targets for $each s each"
    scripts/fuzz.sh all "$each"
}

processes() {
    local program seed=$RANDOM$RANDOM
    scripts/install.sh nftables && program=$(scripts/build.sh) || return
    ran="rounds of faults for $share s with ETCD_SWIFT_SEED=$seed"
    # With CI, a test fails instead of being skipped if the machine cannot run it.
    CI=true ETCD_SWIFT_BINARY=$program ETCD_SWIFT_CONSISTENCY_SECONDS=$share ETCD_SWIFT_SEED=$seed \
        "$(scripts/venv.sh)/bin/pytest" -s -m "long or not long" --timeout $((share + 600)) \
        Tests/IntegrationTests/{consistency/test_consistency,clients/test_lock_exclusion,cluster/test_chaos}.py \
        Tests/IntegrationTests/v2/test_hostile_input.py::test_random_bytes
}

etcd() {
    local program first=$((RANDOM * 10 ** 4))
    scripts/install.sh etcd-client etcd-server openssl && program=$(scripts/build.sh) || return
    ran="sequences of operations for $share s from seed $first"
    ETCD_SWIFT_BINARY=$program "$(scripts/venv.sh)/bin/python" Tests/IntegrationTests/support/differential.py \
        --first "$first" --seconds "$share" --logs "$PWD/$logs"
}

threads() {
    local runs=0 end=
    while [ -z "$end" ] || ((SECONDS < end)); do
        ran="$((++runs)) runs of the concurrent tests"
        scripts/test.sh threads || return
        # The first run includes the build.
        end=${end:-$((SECONDS + share))}
    done
}

scripts/install.sh --build
status=0
for part in seeds fuzzers processes etcd threads; do
    ran="nothing" result=passed began=$SECONDS
    "$part" >"$logs/$part.log" 2>&1 || result="FAILED, see $logs/$part.log" status=1
    printf '%-10s %s, in %d s: %s\n' "$part" "$ran" $((SECONDS - began)) "$result"
done
exit "$status"
