#!/bin/bash
# Runs the Swift tests of concurrent code with the thread sanitizer, in a build of its own. This is the
# stage `threads` of scripts/test.sh.
set -euo pipefail
cd "$(dirname "$0")/.."
# The tests in which threads share something; the simulator has only one. Models and fuzzing of
# single threads would take hours.
concurrent='EtcdBackendTests.(Concurrency|Defragment|Replacement)|StoreConcurrency|BoundedExecutor'
concurrent+='|EtcdClientTests|EtcdDaemonTests|EtcdFrontEndTests|EtcdProxyTests|EtcdTransportTests'
concurrent+='|EtcdAuditTests|EtcdLoggingTests|EtcdPeerServicesTests|EtcdServiceTests|EtcdStartupTests'
concurrent+='|ReadTransactionTests|ListenerTests|HTTPClient|GatewaySocketTests'
# One test at a time: side by side, the sanitizer makes them too slow for their time limits.
TSAN_OPTIONS="suppressions=$PWD/Tests/Support/ThreadSanitizer/suppressions.txt" swift test --no-parallel \
    --sanitize thread --scratch-path .build/threads --filter "$concurrent"
