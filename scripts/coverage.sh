#!/bin/bash
# Measures which lines of Sources the Swift tests, the simulator and the integration tests run together.
# Prints a table by module, and writes an HTML report. Takes about an hour on two cores.
# Usage: scripts/coverage.sh [all | report]
#   all     includes the long integration tests
#   report  only repeats the report of the last run
# It builds and tests a copy of the files that git knows, so you can go on working meanwhile.
set -euo pipefail
cd "$(dirname "$0")/.."
[[ $* =~ ^(all|report|)$ ]] || { echo "usage: scripts/coverage.sh [all | report]" >&2 && exit 2; }
copy=$PWD/.build/coverage
results=$copy/.build/results
programs=$copy/.build/release
failed=()

build() {
    local commit
    scripts/requirements.sh release
    scripts/install.sh --build age python3
    commit=$(git -c user.name=coverage -c user.email= stash create)
    commit=${commit:-$(git rev-parse HEAD)}
    [ -d "$copy" ] || git clone --quiet --shared --no-checkout . "$copy"
    git -C "$copy" checkout --quiet --force --detach "$commit"
    ETCD_SWIFT_COVERAGE=1 "$copy/scripts/swift.sh" build -c release --build-tests
}

measure() {
    cd "$copy"
    rm -rf "$results"
    # Some tests run the program as another user.
    mkdir -p "$results/counters" && chmod 1777 "$results/counters"
    # With %c, the counters are in the file while the process runs. The counters are not atomic, so each
    # process of the simulator has one thread and its own file (%p).
    export LLVM_PROFILE_FILE=$results/counters/%p%c.profraw
    "$programs/etcd-swiftPackageTests.xctest" --testing-library swift-testing --no-parallel \
        >"$results/swift-tests.log" 2>&1 &
    PYTHONPATH=scripts/runner python3 -c 'import simulation; print(*simulation.RUNS, sep="\n")' |
        xargs -L1 -P"$(nproc)" "$programs/etcd-sim" --workers 1 || failed+=("the simulator")
    wait $! || failed+=("the Swift tests ($results/swift-tests.log)")
    # The integration tests start thousands of processes, which share nine files (%m).
    LLVM_PROFILE_FILE=$results/counters/%9m%c.profraw ETCD_SWIFT_BINARY=$programs/etcd-swift \
        scripts/test.sh "$@" integration || failed+=("the integration tests")
}

report() {
    local tools input
    # The system may have the tools of an older LLVM, which cannot read Swift's files.
    tools=$(swift -print-target-info | sed -n 's/.*"runtimeResourcePath": "\(.*\)".*/\1/p')/../../bin
    "$tools/llvm-profdata" merge --sparse --failure-mode=all -o "$results/all.profdata" "$results/counters"
    input=(--instr-profile "$results/all.profdata" "$programs/etcd-swift" --sources "$copy/Sources")
    "$tools/llvm-cov" show --format html --output-dir "$results/html" --show-instantiations=false \
        --show-directory-coverage "${input[@]}"
    # Lines like "SF:/…/Sources/Storage/Bolt/Page.swift" begin a file, and "DA:17,0" is its line 17 that never ran.
    "$tools/llvm-cov" export --format lcov --skip-functions "${input[@]}" | awk -F '[:,/]' -v root="$copy/Sources/" '
        /^SF:/ { split(substr($0, length("SF:" root) + 1), path, "/"); module = path[1] "/" path[2] }
        /^DA:/ { lines[module]++; lines["total"]++; if ($3 == 0) { missed[module]++; missed["total"]++ } }
        END {
            printf "%-32s %7s %9s %8s\n", "module", "lines", "never run", "covered"
            fflush()
            for (module in lines) {
                printf "%-32s %7d %9d %7.1f%%\n", module, lines[module], missed[module],
                    100 - 100 * missed[module] / lines[module] | "LC_ALL=C sort"
            }
        }'
    echo "The report is $results/html/index.html"
}

if [ "$*" != report ]; then
    build
    measure "$@"
fi
report
[ ${#failed[@]} -eq 0 ] || { echo "The figures may be too low, because these have failed: ${failed[*]}" >&2 && exit 1; }
