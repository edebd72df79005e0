"""What the benchmarks with a single member share: filling it, starting it, and a client that writes
while something else is measured."""

import contextlib
import os
import subprocess
import tempfile
import threading
import time
import types

import v3bench
from v3bench import Client, harness, v3_reference

PROGRAMS = {"etcd": v3_reference.ETCD35, "ours": harness.OURS}
PLACE = v3bench.PLACES[v3bench.CHOSEN[0]]
# The limit for steps whose time grows with the database.
LONG_SECONDS = 3600
# A large quota, so that the database may grow.
FLAGS = ["--quota-backend-bytes", str(16 << 30), "--snapshot-count", "10000"]


@contextlib.contextmanager
def single(binary, flags=FLAGS):
    """A running cluster of one member: (its side, the member)."""
    os.makedirs(PLACE, exist_ok=True)
    with contextlib.closing(v3bench.Side("one", binary, 1, PLACE)) as side:
        side.cluster.members[0].flags += flags
        side.cluster.start()
        yield side, side.cluster.members[0]


def generator(member, *scenario, seconds=0, log=os.devnull):
    """Starts the load generator."""
    return subprocess.Popen(
        [v3bench.LOAD_GENERATOR, *map(str, [*member.address, seconds, log, *scenario])],
        stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)


def finish(process):
    """Ends the input of a load generator, and returns the seconds of its load."""
    out, errors = process.communicate(timeout=LONG_SECONDS)
    assert process.returncode == 0, errors
    return float(out.split()[-1])


def fill(member, keys, value_bytes):
    """Stores keys of 32 bytes, and returns how many per second."""
    return keys / finish(generator(member, "fill", keys, value_bytes))


def serves(member):
    """Whether a linearizable read succeeds."""
    with Client(member.client) as client:
        return client.call("Range", {"key": "key/", "limit": 1}, timeout=0.5).ok


def start(member):
    """Seconds from the start of the process to the first linearizable read."""
    begin = time.monotonic()
    member.start()
    while not serves(member):
        assert member.alive(), member.log_tail()
        time.sleep(0.01)
    return time.monotonic() - begin


def save(member, path=None):
    """Seconds for a snapshot by etcd's etcdctl. Without a path, into a temporary file in memory."""
    with tempfile.TemporaryDirectory(dir=v3bench.PLACES["memory"]) as target:
        begin = time.monotonic()
        subprocess.run([v3_reference.ETCDCTL35, "--endpoints", member.client, "snapshot", "save",
                        path or f"{target}/db"], check=True, capture_output=True)
        return time.monotonic() - begin


def restore(member, path):
    """Creates the data directory of `member` from a snapshot. Meanwhile, the tool is its process."""
    tool = v3_reference.ETCDUTL35 if harness.is_go(member.binary) else member.binary
    member.process = subprocess.Popen(
        [tool, "snapshot", "restore", path, "--name", member.name, "--data-dir", member.data_dir,
         "--initial-cluster", member.initial_cluster, "--initial-advertise-peer-urls", member.peer],
        stdout=subprocess.DEVNULL, stderr=subprocess.PIPE)
    errors = member.process.communicate()[1]
    assert member.process.returncode == 0, errors


@contextlib.contextmanager
def peak_memory(member):
    """Samples the memory of `member` during a `with` block, without pages of files, which the kernel
    can drop. The result has `mebibytes`."""
    peak, ended = types.SimpleNamespace(mebibytes=0), threading.Event()

    def sample():
        while not ended.wait(0.02):
            # The process may not exist yet.
            with contextlib.suppress(OSError, KeyError, AttributeError):
                peak.mebibytes = max(peak.mebibytes, member.memory_kib("RssAnon") / 1024)

    threading.Thread(target=sample, daemon=True).start()
    try:
        yield peak
    finally:
        ended.set()


class Writer:
    """A client that puts one key at a time during a `with` block, at most `rate` per second.
    Afterwards, `times` has its latencies in microseconds; `p99` and `worst` are milliseconds."""

    def __init__(self, member, keys=1, value_bytes=256, rate=float("inf")):
        self.log = tempfile.NamedTemporaryFile()
        self.process = generator(
            member, "writer", keys, value_bytes, seconds=1 / rate, log=self.log.name)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        with self.log:
            self.seconds = finish(self.process)
            self.times = v3bench.latencies(self.log.name)
        self.p99, self.worst = v3bench.p99_of([self.times]), max(self.times, default=0) / 1000
