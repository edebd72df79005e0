"""Our program starts with the settings that a release of etcd accepts, and warns about doubtful ones. Each case names
such a release, and also runs against it if it is installed."""

import pathlib

import pytest

import harness
import releases
from v3_client import Client, done

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="each case names its release")

ROTATED = ["--enable-log-rotation", "--log-outputs", "stderr,etcd.log"]
CASES = [
    ("3.5", ["--auto-compaction-mode=revision", "--auto-compaction-retention=1h"],
     "1h keeps 3600000000000 of them"),
    ("3.5", ["--auto-compaction-mode=revision", "--auto-compaction-retention=-1h"], "is negative"),
    # This case does not run against etcd, where the period overflows and a compaction at startup may crash it.
    (None, ["--auto-compaction-retention=3000000"], "hours are too many"),
    ("3.5", ["--log-level=INFO"], ""),
    ("3.7", ["--log-level=warning"], ""),
    ("3.5", ["--log-level=dpanic"], ""),
    ("3.7", ["--log-level=", "--log-format="], ""),
    ("3.5", ["--log-outputs=default,default"], ""),
    ("3.4", ["--logger=capnslog"], "--logger=capnslog is removed"),
    ("3.5", ["--v2-deprecation=not-yet"], "--v2-deprecation is deprecated"),
    ("3.5", ROTATED, ""),
    ("3.5", [*ROTATED, '--log-rotation-config-json={"filename": "x", "maxage": -1}'],
     "ignoring the negative maxage"),
    ("3.5", ["--enable-log-rotation", "--log-outputs=stderr,stdout"], "has no file"),
    ("3.5", ["--peer-cert-allowed-cn=a", "--peer-cert-allowed-hostname=b"], "mutually exclusive"),
    ("3.7", ["--tls-max-version=TLS1.2", "--cipher-suites=TLS_RSA_WITH_RC4_128_SHA"],
     "has no suite for TLS1.2"),
    ("3.7", ["--enable-distributed-tracing", "--distributed-tracing-address=localhost"],
     "tracing is off"),
    ("3.5", ["--auth-token=jwt,sign-method=HS256,priv-key=/proc/version,ttl=0s"], "using 5m"),
]


def programs(release):
    """Returns our program, and that release of etcd if it is installed."""
    return [*(each.etcd for each in releases.GO if each.name == release and each.available),
            harness.OURS]


@pytest.mark.parametrize("release, flags, warning", CASES,
                         ids=[" ".join(flags) for _, flags, _ in CASES])
def test_flags(start, release, flags, warning):
    for program in programs(release):
        member = start(binary=program, flags=["--election-timeout=500", *flags])
    assert warning in member.log()


@pytest.mark.parametrize("duration", ["2562047h", "2562047h47m16.854775807s"])
def test_longest_duration(start, duration):
    """Timers neither overflow nor fire at once, and a nanosecond more is an error, as in etcd."""
    names = """backend-batch-interval grpc-keepalive-min-time grpc-keepalive-interval
        grpc-keepalive-timeout raft-read-timeout raft-write-timeout warning-unary-request-duration
        corrupt-check-time compact-hash-check-time watch-progress-notify-interval
        warning-apply-duration compaction-sleep-interval downgrade-check-time
        auto-compaction-retention backup-interval""".split()
    member = start(flags=[f"--{name}={duration}" for name in names])
    with Client(member.client) as client:
        stream = client.stream("Watch", {"create_request": {"key": b"k", "progress_notify": True}})
        assert stream.next(30).created
        revision = client.put("k", "1").header.revision
        assert stream.next(30).events
        done(client.call("Compact", revision=revision))
    assert member.terminate() in (0, -15)
    result = harness.run([harness.OURS, "--corrupt-check-time=2562047h47m16.854775808s"])
    assert result.returncode == 2 and "invalid value" in result.stderr


@pytest.mark.parametrize("cluster", ["infra0", "infra0=127.0.0.1:2380", '"a=http://127.0.0.1:1"'])
def test_initial_cluster_of_a_member_with_a_wal(start, cluster):
    for program in programs("3.5"):
        member = start(binary=program, flags=["--election-timeout=500"])
        member.kill()
        member.initial_cluster = cluster
        member.start().wait_ready()


def test_yaml_file(closing, tmp_path):
    for program in programs("3.5"):
        member = closing(harness.Member("infra0", program))
        path = tmp_path / "etcd.yml"
        path.write_text(f"name: infra0\ndata-dir: {member.data_dir}\nelection-timeout: 500\n"
                        f"listen-client-urls: {member.client}\nlisten-peer-urls: {member.peer}\n"
                        "initial-cluster: infra0=http://localhost:2380\n"
                        "initial-cluster-state: ''\nenable-v2: true\n")
        member.start(command=["--config-file", str(path)]).wait_ready()
    assert "--advertise-client-urls is required" in member.log()


def test_socket_url_without_a_host(closing):
    for program in programs("3.7"):
        member = closing(harness.Member("infra0", program))
        socket = pathlib.Path(member.directory, "etcd.sock")
        member.start(extra=[f"--listen-client-urls={member.client},unix:{socket}"]).wait_ready()
        assert socket.is_socket()


def test_settings_from_a_pipe():
    """A pipe has no size, and must not be taken for an empty file."""
    result = harness.run([harness.OURS, "config", "print", "--config-file", "/dev/stdin"],
                         data="name: from-a-pipe\n")
    assert "from-a-pipe" in result.stdout
    result = harness.run([harness.OURS, "--config-file", "/dev/zero"])
    assert result.returncode == 1 and "/dev/zero" in result.stderr
