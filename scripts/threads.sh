#!/bin/bash
# Runs the thread sanitizer, in a build of its own and with 16 event loops: on the Swift tests of concurrent
# code, and then on three members under load. This is the stage `threads` of scripts/test.sh.
set -euo pipefail
cd "$(dirname "$0")/.."
# The tests in which threads share something; the simulator has only one. Models and fuzzing of
# single threads would take hours.
concurrent='EtcdBackendTests.(Concurrency|Defragment|Replacement)|StoreConcurrency|BoundedExecutor'
concurrent+='|EtcdClientTests|EtcdMemberCommandTests|EtcdRequestDispatchTests|EtcdProxyTests|EtcdTransportTests'
concurrent+='|EtcdAuditTests|EtcdLoggingTests|EtcdPeerServicesTests|EtcdProcessSupportTests|EtcdAdmissionIOTests'
concurrent+='|LockedTests|ThreadPoolTests|concurrentRevocation'
concurrent+='|ReadTransactionTests|ListenerTests|HTTPClient|GatewaySocketTests'
export TSAN_OPTIONS="suppressions=$PWD/Tests/Support/ThreadSanitizer/suppressions.txt"
status=0
# A failed build must not leave the program of an earlier run to the load.
program=$PWD/.build/threads/debug/etcd-swift
rm -f "$program"
# One test at a time: side by side, the sanitizer makes them too slow for their time limits.
GOMAXPROCS=16 swift test --no-parallel \
    --sanitize thread --scratch-path .build/threads --filter "$concurrent" || status=1
# `swift test` has also built the program. The test sets GOMAXPROCS, and fails with any report in a member's log.
ETCD_SWIFT_BINARY=$program ETCD_SWIFT_LOAD_SECONDS=${ETCD_SWIFT_LOAD_SECONDS:-60} "$(scripts/venv.sh)/bin/pytest" \
    -qs -m long --timeout 3000 Tests/IntegrationTests/consistency/test_concurrent_load.py || status=1
exit "$status"
