"""What the benchmarks share: settings, the load generator, and a single member that is filled,
started, saved and restored."""

import array
import contextlib
import os
import pathlib
import subprocess
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "IntegrationTests/support"))

import harness
import v3_reference
from peak_memory import peak_memory as peak_memory
from v3_client import Client
from v3_messages import METHODS, build

SECONDS = float(os.environ.get("BENCH_SECONDS", "4"))
REPEATS = int(os.environ.get("BENCH_REPEATS", "1"))
DISK, MEMORY = os.environ.get("BENCH_DISK_DIR", str(harness.ROOT / ".build/bench")), "/dev/shm"
PROGRAMS = {"etcd": v3_reference.ETCD35, "ours": harness.OURS}
# The programs for the benchmarks that can run one alone.
CHOSEN = os.environ.get("BENCH_PROGRAMS", "etcd ours").split()
# The limit for steps whose time grows with the database.
LONG_SECONDS = 3600
# A large quota, so that the database may grow.
QUOTA = ["--quota-backend-bytes", str(16 << 30)]
FLAGS = [*QUOTA, "--snapshot-count", "10000"]


def etcd_version():
    return harness.run([PROGRAMS["etcd"], "--version"], check=True).stdout.split()[2]


def ratio(one, two):
    return f"{one / two:>5.2f}" if one is not None and two else "    –"


def key(number):
    """Returns one of the keys that `fill` stores."""
    return f"key/{number:028d}"


def cpu_seconds(member):
    """Returns the user and system time so far."""
    # Linux's number for the CPU clock of a process, as clock_getcpuclockid(3) returns it.
    return time.clock_gettime(~member.pid << 3 | 2)


def workspace():
    """Returns a temporary directory on the disk."""
    os.makedirs(DISK, exist_ok=True)
    return tempfile.TemporaryDirectory(dir=os.path.abspath(DISK))


@contextlib.contextmanager
def single(binary, flags=FLAGS):
    """Yields a running member. Other members may have directories beside its own."""
    with workspace() as place, contextlib.closing(
            harness.Member("infra0", binary, f"{place}/infra0", flags=flags)) as member:
        yield member.start().wait_ready()


@contextlib.contextmanager
def cluster(binary, flags=()):
    """Yields three running members without TLS, whose data is on the disk."""
    with workspace() as place, contextlib.closing(
            harness.Cluster(binaries=[binary] * 3, flags=flags)) as three:
        for member in three.members:
            member.data_dir = f"{place}/{member.name}"
        yield three.start()


class Generator:
    """A run of Tests/Benchmarks/LoadGenerator, whose usage explains the options. Its setup is complete when the
    constructor returns, and it ends with a `with` block. Then `count` is the number of successful
    operations, `rate` that per second, and `p50`, `p99` and `worst` are latencies in milliseconds.

    With `pair`, it connects by TLS. `requests` for `method`, and `watches`, are lists of fields.
    A request may also be encoded already."""

    def __init__(self, scenario, members, pair=None, method=None, requests=(), watches=(), **options):
        self.log = tempfile.NamedTemporaryFile()
        options["ports"] = ",".join(
            str(harness.address_of(member.secure if pair else member.client)[1]) for member in members)
        if pair:
            options.update(cert=pair.cert, key=pair.key)
        with tempfile.TemporaryDirectory() as place:
            if method:
                options.update(path=METHODS[method].path,
                               requests=_encode(method, requests, f"{place}/requests"))
            if watches:
                options["watches"] = _encode(
                    "Watch", [{"create_request": each} for each in watches], f"{place}/watches")
            self.process = subprocess.Popen(
                [os.environ["LOAD_GENERATOR"], scenario, f"log={self.log.name}",
                 *(f"{name}={value}" for name, value in options.items())],
                stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
            line = self.process.stdout.readline()
        assert line == "ready\n", line + self.process.communicate()[0]

    def __enter__(self):
        return self

    def __exit__(self, *_):
        with self.log, self.process:
            self.stop()
            output = self.process.stdout.read()
            assert self.process.wait() == 0, output
            times = sorted(array.array("I", self.log.read())) or [0]
        self.count, self.seconds, self.errors = map(float, output.split())
        self.rate = self.count / self.seconds
        self.p50 = times[len(times) // 2] / 1000
        self.p99 = times[int(len(times) * 0.99)] / 1000
        self.worst = times[-1] / 1000

    def resume(self):
        """Lets a generator with the option `paused` begin."""
        print(file=self.process.stdin, flush=True)

    def stop(self):
        """Lets the generator begin no further operations."""
        self.process.stdin.close()


def encoded(method, fields):
    return build(METHODS[method].request, fields).SerializeToString()


def _encode(method, requests, path):
    with open(path, "wb") as file:
        for fields in requests:
            data = fields if isinstance(fields, bytes) else encoded(method, fields)
            file.write(b"\0" + len(data).to_bytes(4, "big") + data)
    return path


def fill(member, keys, value_bytes, pair=None):
    """Stores keys of 32 bytes, and returns how many per second."""
    with Generator("fill", [member], pair, keys=keys, bytes=value_bytes) as load:
        pass
    assert not load.errors, member.log_tail()
    return keys / load.seconds


def writer(member, keys, value_bytes, rate):
    """Returns a client that puts one key at a time, at most `rate` per second."""
    return Generator("writer", [member], keys=keys, bytes=value_bytes, rate=rate)


def drive(member, **options):
    """Makes calls for SECONDS. Returns the generator, whose `cpu` is the member's time for each."""
    with Generator("calls", [member], **options) as load:
        before = cpu_seconds(member)
        time.sleep(SECONDS)
    assert not load.errors, member.log_tail()
    load.cpu = (cpu_seconds(member) - before) / load.count
    return load


def call(member, method, timeout=LONG_SECONDS, **fields):
    """Makes a call that must succeed, on a new connection."""
    with Client(member.client) as client:
        response = client.call(method, fields, timeout=timeout)
    assert response.ok, response
    return response


def serves(member):
    """Returns whether a linearizable read succeeds."""
    with Client(member.client) as client:
        return client.call("Range", {"key": "key/", "limit": 1}, timeout=0.5).ok


def start(member):
    """Returns the seconds from the start of the process to the first linearizable read."""
    begin = time.monotonic()
    member.start()
    while not serves(member):
        assert member.alive(), member.log_tail()
        time.sleep(0.01)
    return time.monotonic() - begin


def save(member, path=None):
    """Returns the seconds for a snapshot by etcd's etcdctl. Without a path, into a temporary file in memory."""
    with tempfile.TemporaryDirectory(dir=MEMORY) as target:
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
