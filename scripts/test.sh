#!/bin/bash
# Installs what the tests need, builds once (release, tests included) and runs everything: lint,
# Swift tests, simulator seeds, then the real program against real clients and a reference etcd.
# Usage: scripts/test.sh [lint|swift|simulation|integration]...   (all of them without arguments)
#        scripts/test.sh threads      (data races, by hand: a debug build with the thread sanitizer)
set -euo pipefail
cd "$(dirname "$0")/.."
stages=("$@")
[ ${#stages[@]} -gt 0 ] || stages=(lint swift simulation integration)
wants() { [[ " ${stages[*]} " == *" $1 "* ]]; }

if wants lint; then scripts/lint.sh; fi

prepare_integration() {
    scripts/install.sh chromium etcd-server etcd-client curl nghttp2-client dnsmasq-base \
        busybox-static debhelper debootstrap fakeroot fish iproute2 lintian man-db nftables nginx prometheus rpm \
        rpmlint strace systemd-container zsh
    PYTHONPATH=Tests/IntegrationTests/support "$(scripts/venv.sh)/bin/python" \
        Tests/IntegrationTests/packages/debian_root.py
}

scripts/install.sh libcrypt-dev libjemalloc-dev libnghttp2-dev libyaml-dev pkg-config zlib1g-dev

if wants threads; then
    # The tests in which threads share something; the simulator has only one. Models and fuzzing of
    # single threads would take hours.
    concurrent='EtcdBackendTests.(Concurrency|Defragment|Replacement)|StoreConcurrency|BoundedExecutor'
    concurrent+='|EtcdClientTests|EtcdDaemonTests|EtcdFrontEndTests|EtcdProxyTests|EtcdTransportTests'
    concurrent+='|ReadTransactionTests|ListenerTests|HTTPClient|GatewaySocketTests'
    mutex=$PWD/.build/threads/mutex.o
    mkdir -p .build/threads
    "$(dirname "$(readlink -f "$(command -v swift)")")/clang" -O1 -c Tests/ThreadSanitizer/mutex.c -o "$mutex"
    # One test at a time: side by side, the sanitizer makes them too slow for their time limits.
    TSAN_OPTIONS="suppressions=$PWD/Tests/ThreadSanitizer/suppressions.txt" swift test --no-parallel \
        --sanitize thread --scratch-path .build/threads -Xlinker "$mutex" --filter "$concurrent"
    [ ${#stages[@]} -gt 1 ] || exit 0
fi

# Mostly downloads: beside the build.
if wants integration; then prepare_integration & fi
# One optimised build serves all stages. It has a place of its own, because testing needs flags that
# the program is not shipped with.
build=(-c release --scratch-path .build/tests -Xswiftc -enable-testing --disable-local-rpath)
swift build "${build[@]}" --build-tests
bin=$(swift build "${build[@]}" --show-bin-path)

if wants swift; then
    # Side by side, long computations occupy all threads, and tests with timeouts wait for a minute.
    # Failures are repeated at the end, since CI may keep only the last lines of ten thousand.
    swift test "${build[@]}" --skip-build --no-parallel 2>&1 | tee "$bin/tests.log" ||
        { grep -A3 '^✘ Test .* recorded an issue' "$bin/tests.log"; exit 1; }
    # The example of Sources/README.md: its second start must find what the first one wrote.
    example=$(mktemp -d)
    "$bin/EmbeddedReplica" "$example"
    "$bin/EmbeddedReplica" "$example" | grep -x "start 2"
    rm -r "$example"
fi

if wants simulation; then "$bin/etcd-sim" --seeds 500 --workers 2; fi

if wants integration; then
    wait $!
    export ETCD_SWIFT_BINARY="$bin/etcd-swift"
    tests=("$(scripts/venv.sh)/bin/pytest" -q Tests/IntegrationTests)
    # Most tests wait, for elections, timeouts and ends of leases: six at a time keep two cores busy.
    # They can delay each other beyond a time limit, so what fails runs again, alone.
    "${tests[@]}" -m "not timed" -n 6 --dist loadgroup --no-loadscope-reorder ||
        "${tests[@]}" -m "not timed" --last-failed --last-failed-no-failures none
    "${tests[@]}" -m timed
fi
