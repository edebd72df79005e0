"""A process names the limit that Linux applies, and its backups and its archive stay within their shares."""

import json
import random
import shutil
import urllib.parse

import pytest

import backup_tools
import diagnosis
import harness
import little_memory
from harness import eventually
from v3_client import Client
from v3_proxy import Proxy

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd does not read its memory limit")
MIB = 1 << 20
BOTH_VERSIONS = r'cd /sys/fs/cgroup && printf "4:memory:/\n0::/\n" >own && mount --bind own /proc/$$/cgroup'
# For each source, the commands that show a limit of $0 bytes.
SOURCES = {
    "memory.high": 'echo "$0" >memory.high',
    "hierarchical_memory_limit": 'echo "hierarchical_memory_limit $0" >memory/memory.stat',
    "/proc/meminfo": 'echo "MemTotal: $(($0 / 1024)) kB" >info && mount --bind info /proc/meminfo',
}


def logged_limit(process):
    line = next(line for line in process.log().splitlines() if "read the memory limit" in line)
    return json.loads(line)["limit-bytes"], json.loads(line)["source"]


@pytest.mark.parametrize("source", SOURCES)
def test_the_limit_is_read_and_named(closing, source):
    show = f"{BOTH_VERSIONS} && {SOURCES[source]}"
    member = little_memory.limited(closing(harness.Member("small")), 256, show).start().wait_ready()
    assert 56 * MIB < little_memory.metric(member, "budget_bytes") <= 60 * MIB
    assert logged_limit(member) == (str(256 * MIB), source)
    assert diagnosis.report("--endpoints", member.client)["memoryLimits"] == [f"small: 268 MB ({source})"]
    proxy = little_memory.limited(closing(Proxy(harness.OURS, [member.client])), 256, show).start()
    assert little_memory.metric(proxy, "budget_bytes") <= 60 * MIB and "read the memory limit" in proxy.log()


def write(member, mib):
    with Client(member.client) as client:
        for number in range(4 * mib):
            client.put(f"k/{number}", random.Random(number).randbytes(MIB // 4))


def test_a_failing_store_costs_a_reported_gap_and_not_the_memory(closing, tmp_path):
    store = tmp_path / "backups"
    member = closing(harness.Member("small", flags=backup_tools.archiving(f"file://{store}")))
    little_memory.limited(member, 64).start().wait_ready()
    backup_tools.await_archive(member)
    shutil.move(store, tmp_path / "away")
    store.touch()
    write(member, 64)
    assert member.memory_kib("RssAnon") < 56 << 10
    store.unlink()
    shutil.move(tmp_path / "away", store)
    eventually(lambda: "the archive has a gap" in member.log(), 40, "the report of the gap")


class PartStore(backup_tools.Store):
    """A store that takes multipart uploads, and notes the largest body of each method."""

    class Handler(backup_tools.Store.Handler):
        do_POST = backup_tools.Store.Handler.handle_request

        def response(self, body):
            store, query = self.server, urllib.parse.urlsplit(self.path).query
            if "partNumber" in query:
                store.parts.append(body)
                status, answer = 200, b""
            elif query.startswith("uploads"):
                store.parts, status, answer = [], 200, b"<UploadId>1</UploadId>"
            else:
                self.command = self.command.replace("POST", "PUT")
                status, answer = super().response(b"".join(store.parts) if "uploadId" in query else body)
            store.largest[self.command] = max(store.largest.get(self.command, 0), len(body), len(answer))
            return status, answer

    def __init__(self):
        self.parts, self.largest = [], {}
        super().__init__()


def test_a_backup_is_transferred_in_parts_that_fit(closing):
    member = little_memory.limited(closing(harness.Member("small")), 128).start().wait_ready()
    write(member, 11)
    expected = backup_tools.content(member)
    member.kill()
    store = PartStore()
    try:
        endpoint = f"http://127.0.0.1:{store.server_address[1]}"
        member.environment = {"AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b", "AWS_ENDPOINT_URL": endpoint}
        member.start(["--backup-url", "s3://bucket"]).wait_ready()
        eventually(lambda: '"saved backup"' in member.log(), 60, "a backup")
        assert (store.largest["PUT"], store.largest["GET"]) == (5 * MIB, MIB)
        assert backup_tools.content(backup_tools.restored(closing, "s3://bucket", environment=member.environment)) \
            == expected
    finally:
        store.shutdown()
        store.server_close()
