"""The log: etcd's fields, formats and outputs, rotation, changing the level at run time, and slow requests."""

import gzip
import json
import os
import re
import shutil

import pytest

import harness
import v3_content
from v3_client import Client, done

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="about our log")


def lines(text):
    return [json.loads(line) for line in text.splitlines() if line.startswith("{")]


def test_json_format(start):
    member = start()
    member.terminate()
    found = lines(member.log())
    for line in found:
        assert list(line)[:2] == ["level", "ts"]
        assert re.fullmatch(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}(Z|[+-]\d{4})", line["ts"])
        assert re.fullmatch(r"\w+/[\w+]+\.swift:\d+", line["caller"])
        after = 3 if "logger" in line else 2
        assert list(line)[after:after + 2] == ["caller", "msg"]
    said = [line["msg"] for line in found]
    for wanted in ("starting an etcd server", "ready to serve client requests",
                   "published local member to cluster through raft",
                   "received signal; shutting down", "closing etcd server", "closed etcd server"):
        assert wanted in said, wanted
    # Raft's messages have the logger name "raft", and no metadata.
    raft = [line for line in found if line.get("logger") == "raft"]
    assert [line for line in raft if re.search(r"became leader at term \d+$", line["msg"])]
    assert all(set(line) <= {"level", "ts", "logger", "caller", "msg"} for line in raft)


def test_lines_that_tools_wait_for(closing):
    """The texts of Protocol/operations.md 2.2 appear once in each startup, and not without a quorum."""
    first, second = closing(harness.Cluster(2)).start().members
    texts = ["ready to serve client requests", '"status":"SERVING"', "serving client traffic", "published",
             "enabled capabilities for version",
             f"serving insecure client requests on {first.client.removeprefix('http://')}"]

    def assert_counts(count, after):
        harness.eventually(lambda: after in first.current_log(), 30, after)
        assert {text: first.current_log().count(text) for text in texts} == dict.fromkeys(texts, count)
    assert_counts(1, after="member has started")
    first.kill()
    second.kill()
    first.start()
    assert_counts(0, after="is starting a new election")
    second.start()
    assert_counts(1, after="member has started")


def test_defragmentation_at_startup(start):
    """The member defragments only if that frees at least --bootstrap-defrag-threshold-megabytes."""
    member = start(flags=["--bootstrap-defrag-threshold-megabytes", "1000"])
    with Client(member.client) as client:
        # The newest versions are at the end, so that the file does not shrink by itself.
        v3_content.bulk(client, 3000, keys=300, value="v" * 1000)
        revision = client.put("last").header.revision
        done(client.call("Compact", revision=revision, physical=True))
    member.terminate()
    assert "Skipping defragmentation" in [line["msg"] for line in lines(member.log())]
    database = os.path.join(member.data_dir, "member/snap/db")
    size = os.path.getsize(database)
    member.start(["--bootstrap-defrag-threshold-megabytes", "1"]).wait_ready()
    assert "finished defragmenting directory" in [line["msg"] for line in lines(member.log())]
    assert os.path.getsize(database) < size / 2


def test_console_format(start):
    member = start(flags=["--log-format", "console"])
    found = [line.split("\t") for line in member.log().splitlines()[1:]]
    assert all(len(parts) in (4, 5, 6) and parts[1] in ("info", "warn") for parts in found)
    named = next(parts for parts in found if parts[3] == "starting an etcd server")
    assert json.loads(named[4])["name"] == member.name


def rotating(path, more=""):
    return ["--log-outputs", str(path), "--enable-log-rotation", "--log-level", "debug",
            "--log-rotation-config-json", '{"maxsize": 1%s}' % more]


def fill(member, log):
    """Causes more than a megabyte of log messages. The debug level logs up to 100 unary calls per second, and each byte
    of these keys takes five bytes in the log."""
    ranges = [{"request_range": {"key": bytes(256)}}] * 10
    with Client(member.client) as client:
        for _ in range(90):
            assert client.call("Txn", success=ranges, failure=ranges).ok
            if len(list(log.parent.iterdir())) > 1:
                return


def test_rotation(start, tmp_path):
    log = tmp_path / "member.log"
    member = start(flags=rotating(log, ', "maxbackups": 1'))
    fill(member, log)
    names = sorted(os.listdir(tmp_path))
    assert len(names) == 2 and names[1] == "member.log", names
    assert re.fullmatch(r"member-\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d\.\d{3}\.log", names[0])
    assert 900_000 < os.path.getsize(tmp_path / names[0]) <= 1 << 20
    # No line is lost or truncated.
    whole = (tmp_path / names[0]).read_text() + log.read_text()
    assert len(lines(whole)) == len(whole.splitlines())


def test_rotation_compresses(start, tmp_path):
    log = tmp_path / "member.log"
    member = start(flags=rotating(log, ', "compress": true'))
    fill(member, log)
    packed = harness.eventually(
        lambda: [n for n in os.listdir(tmp_path) if n.endswith(".log.gz")], 20, "a compressed file")
    harness.eventually(
        lambda: not [n for n in os.listdir(tmp_path) if re.search(r"\d\.log$", n)], 20,
        "the original gone")
    assert lines(gzip.open(tmp_path / packed[0], "rt").read())


@pytest.mark.parametrize("flags, text", [
    (["--enable-log-rotation"], "requires a single file path"),
    (["--enable-log-rotation", "--log-outputs", "/tmp/a,/tmp/b"], "requires a single file path"),
    (["--enable-log-rotation", "--log-outputs", "/tmp/a", "--log-rotation-config-json", "x"],
     "invalid log rotation config"),
    (["--enable-log-rotation", "--log-outputs", "/tmp/a", "--log-rotation-config-json",
      '{"maxsize": "big"}'], "maxsize must be a number"),
])
def test_rotation_is_checked(flags, text):
    done = harness.run([harness.OURS, *flags])
    assert done.returncode == 1 and text in done.stderr


def test_level_at_run_time(start):
    # A slow put would be logged at every level.
    member = start(flags=["--warning-unary-request-duration", "1h"])

    def set_level(body):
        return member.request("PUT", "/config/local/log", body=body.encode()).status

    def put():
        with Client(member.client) as client:
            client.put(b"key", b"value")
    put()
    assert not [line for line in lines(member.log()) if line["level"] == "debug"]
    assert set_level('{"Level":"DEBUG"}') == 204
    put()
    stats = [line for line in lines(member.log()) if line["msg"] == "request stats"]
    assert stats and stats[-1]["level"] == "debug"
    assert set_level('{"Level":"INFO"}') == 204
    put()
    assert len([li for li in lines(member.log()) if li["msg"] == "request stats"]) == len(stats)
    assert set_level('{"Level":"loud"}') == 400
    assert set_level("no json") == 400
    assert member.request("GET", "/config/local/log").status == 405


def test_slow_requests_are_logged(start):
    """The message describes the request, but contains no values."""
    member = start(flags=["--warning-unary-request-duration", "1ms",
                          "--warning-apply-duration", "1ms"])
    with Client(member.client) as client:
        puts = [{"request_put": {"key": b"key%03d" % n, "value": b"secret" * 2000}}
                for n in range(100)]
        harness.eventually(lambda: client.txn(success=puts) and {
            "request stats", "apply request took too long"} <= {
                line["msg"] for line in lines(member.log())}, 40, "both warnings")
    stats = next(li for li in lines(member.log()) if li["msg"] == "request stats")
    assert stats["level"] == "warn"
    assert stats["response type"] == "/etcdserverpb.KV/Txn" and stats["request count"] == "100"
    assert 'key:"key000" value_size:12000' in stats["request content"]
    for field in ("start time", "time spent", "remote", "request size", "response count",
                  "response size"):
        assert stats[field], field
    slow = next(li for li in lines(member.log()) if li["msg"] == "apply request took too long")
    assert "request_put" in slow["request"] and slow["expected-duration"] == "1ms"
    assert slow["took"].endswith("ms")
    assert "secret" not in member.log()


def test_rejected_requests_are_logged(start):
    """A request that fails when it is applied is logged, except for an outdated compaction and errors of the v2 API."""
    member = start()
    with Client(member.client) as client:
        refused = client.call("Put", key=b"key", value=b"secret", lease=99)
        assert refused.code == "NOT_FOUND"
        client.put(b"k", b"1")
        assert client.call("Compact", revision=2).ok
        assert client.call("Compact", revision=1).code == "OUT_OF_RANGE"
    assert member.delete("/missing").status == 404
    assert member.put("/last", "1").status == 201
    logged = [line for line in lines(member.log()) if line["msg"] == "failed to apply request"]
    assert len(logged) == 1 and logged[0]["level"] == "warn"
    assert 'put:<key:"key" value_size:6 lease:99 >' in logged[0]["request"]
    assert logged[0]["error"] == refused.message and logged[0]["response"] == ""
    assert re.fullmatch(r"\d+(\.\d+)?(ns|µs|ms|s)", logged[0]["took"])
    assert "secret" not in member.log()


def test_alarms_and_compactions_are_logged(start):
    member = start()
    with Client(member.client) as client:
        for n in range(20):
            client.put(b"k", b"%d" % n)
        assert client.call("Compact", revision=10, physical=True).ok
        client.call("Alarm", action="ACTIVATE", memberID=1, alarm="NOSPACE")
        client.call("Alarm", action="DEACTIVATE", memberID=1, alarm="NOSPACE")
    found = {line["msg"]: line for line in lines(member.log())}
    assert found["finished scheduled compaction"]["compact-revision"] == "10"
    assert found["finished scheduled compaction"]["number-of-keys-compacted"] == "8"
    assert found["alarm raised"]["alarm"] == "NOSPACE" and found["alarm raised"]["from"] == "1"
    assert "alarm disarmed" in found


def test_snapshots_are_logged(start):
    member = start(flags=["--snapshot-count", "10"])
    for n in range(30):
        member.put("/k", str(n))
    harness.eventually(lambda: {"triggering snapshot", "saved snapshot to disk"} <= {
        line["msg"] for line in lines(member.log())}, 20, "a logged snapshot")


def test_lost_peers_are_logged():
    with harness.Cluster(3) as cluster:
        leader = cluster.leader()
        cluster.followers()[0].kill()
        harness.eventually(lambda: "prober detected unhealthy status" in leader.log(), 30,
                           "a failed probe")
        assert leader.terminate() == 0
        assert "signal" in leader.log()


def test_compaction_hashes():
    """Members compare their compaction hashes, and HashKV at the revision of a compaction does not change."""
    flags = ["--experimental-compact-hash-check-enabled",
             "--experimental-compact-hash-check-time", "1s"]
    with harness.Cluster(3, flags=flags) as cluster:
        leader = cluster.leader()
        with Client(leader.client) as client:
            for number in range(10):
                revision = client.put("key", str(number)).header.revision
            before = client.hash_kv(revision - 2).hash
            assert client.call("Compact", revision=revision - 2, physical=True).ok
            assert client.hash_kv(revision - 2).hash == before
        harness.eventually(lambda: "successfully checked hash on whole cluster" in leader.log(), 30,
                           "the comparison")


def test_two_clusters():
    """If a member has another cluster token, both logs name it and say how to correct that."""
    with harness.Cluster(3) as cluster:
        other = cluster.members[2]
        other.kill()
        shutil.rmtree(other.data_dir)
        other.client = f"http://127.0.0.1:{harness.free_port()}"
        other.start(extra=["--initial-cluster-token", "another"])
        for member in cluster.members:
            harness.eventually(
                lambda log=member.log: any(
                    "cluster ID mismatch" in line["msg"] and "recommended" in line
                    for line in lines(log())), 30, f"the warning of {member.name}")


def test_healthcheck(start):
    url = f"http://127.0.0.1:{harness.free_port()}"
    member = start(flags=["--listen-metrics-urls", url])
    for words in (["--endpoints", member.client], ["--endpoints", f"{member.client},{url}"],
                  member.standard_flags(), ["-listen-metrics-urls", url],
                  ["--serializable", "--timeout=2s", "--endpoints",
                   member.client.removeprefix("http://")]):
        done = harness.run([harness.OURS, "healthcheck", *words])
        assert done.returncode == 0 and "is healthy" in done.stdout, (words, done.stderr)
    variables = {"ETCD_LISTEN_CLIENT_URLS": member.client.replace("127.0.0.1", "0.0.0.0"),
                 "ETCD_ADVERTISE_CLIENT_URLS": member.client}
    assert harness.run([harness.OURS, "healthcheck"], environment=variables).returncode == 0
    member.pause()
    done = harness.run([harness.OURS, "healthcheck", "--timeout", "300ms", "--endpoints",
                        member.client])
    member.resume()
    assert done.returncode == 1 and "is unhealthy" in done.stderr
    member.kill()
    done = harness.run([harness.OURS, "healthcheck", "--endpoints", member.client])
    assert done.returncode == 1 and "connection refused" in done.stderr
    for wrong in (["--endpoints"], ["--endpoints", ""], ["--timeout", "5"], ["word"],
                  ["--endpoints", member.client, "--name", "x"], ["--no-such-flag"]):
        done = harness.run([harness.OURS, "healthcheck", *wrong])
        assert done.returncode == 2 and done.stderr, wrong
