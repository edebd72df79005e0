"""Runs the thread sanitizer, in a build of its own and with 16 event loops: on the Swift tests of concurrent
code, and then on three members under load."""

import os

import commands
import integration
import swift_tests

FOLDER = ".build/threads"
# The tests in which threads share something; the simulator has only one. Models and fuzzing of single threads would
# take hours.
CONCURRENT = (
    "EtcdBackendTests.(Concurrency|Defragment|Replacement)|StoreConcurrency|BoundedExecutor"
    "|EtcdClientTests|EtcdMemberCommandTests|EtcdRequestDispatchTests|EtcdProxyTests|EtcdTransportTests"
    "|EtcdAuditTests|EtcdLoggingTests|EtcdPeerServicesTests|EtcdProcessSupportTests|EtcdAdmissionIOTests"
    "|LockedTests|ThreadPoolTests|concurrentRevocation|ReadTransactionTests|ListenerTests|HTTPClient|GatewaySocketTests")


def run(stage):
    if not commands.step(stage, "swift", "build", "--build-system", "native", "--build-tests", "--sanitize", "thread",
                         "--scratch-path", FOLDER):
        return
    options = {"TSAN_OPTIONS": "suppressions=" + os.path.abspath("Tests/Support/ThreadSanitizer/suppressions.txt")}
    # One process: side by side, the sanitizer makes the tests too slow for their time limits.
    swift_tests.Selection("concurrent code", CONCURRENT, FOLDER, options | {"GOMAXPROCS": "16"}).run().add_to(stage)
    # The test sets GOMAXPROCS, and fails with any report in a member's log.
    load = {"ETCD_SWIFT_BINARY": os.path.abspath(f"{FOLDER}/debug/etcd-swift"),
            "ETCD_SWIFT_LOAD_SECONDS": os.environ.get("ETCD_SWIFT_LOAD_SECONDS", "60")}
    integration.run(stage, ["consistency/test_concurrent_load.py"], "long", options | load, ["-s", "--timeout=3000"])
