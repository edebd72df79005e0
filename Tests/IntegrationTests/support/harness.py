"""Members and clusters as real processes. The program under test is named by ETCD_SWIFT_BINARY, or is the
one that was built last; the reference is Debian's etcd 3.4. Either may stand in every place, so that the
tests can be checked against the reference itself (ETCD_SWIFT_BINARY=/usr/bin/etcd).

Members must be started from the main thread: they die with the thread that started them, so that a
killed test run leaves nothing behind."""

import contextlib
import ctypes
import fcntl
import functools
import itertools
import json
import os
import pathlib
import random
import re
import shutil
import signal
import socket
import subprocess
import tempfile
import time
import urllib.parse

import rawhttp

NO_REFERENCE = "/nowhere"


def _reference():
    """Returns the system's etcd if it is 3.4, which the tests expect; otherwise a path that does not exist."""
    with contextlib.suppress(OSError):
        if b"Version: 3.4." in subprocess.run(["/usr/bin/etcd", "--version"], capture_output=True).stdout:
            return "/usr/bin/etcd"
    return f"{NO_REFERENCE}/etcd"


def _built_last():
    programs = [ROOT / ".build" / kind / "etcd-swift" for kind in ("debug", "portable", "release")]
    return max(filter(os.path.exists, programs), key=os.path.getmtime, default=programs[0])


REFERENCE = _reference()
ROOT = pathlib.Path(__file__).resolve().parents[3]
OURS = os.path.abspath(os.environ.get("ETCD_SWIFT_BINARY") or _built_last())
# Whether scripts/build.sh has made the program, so that it can be packed.
IS_PORTABLE = os.path.exists(f"{OURS}.notices")
# Selects the faults and inputs of the tests that draw them. scripts/soak.sh tries others.
SEED = int(os.environ.get("ETCD_SWIFT_SEED", 1))
# Only for ports and addresses, which must differ between runs on one machine.
UNSEEDED = random.SystemRandom()
# No test may find the credentials, the roles or the endpoints of the machine that runs it.
for variable in [name for name in os.environ if name.startswith("AWS_")]:
    del os.environ[variable]
os.environ |= {"AWS_SHARED_CREDENTIALS_FILE": os.devnull, "AWS_CONFIG_FILE": os.devnull,
               "AWS_ENDPOINT_URL_STS": "http://127.0.0.1:1", "AWS_EC2_METADATA_SERVICE_ENDPOINT": "http://127.0.0.1:1"}
# The limit is generous, because the tests may share two slow cores with other work.
READY_SECONDS = 40.0
# Multiplies the limits of waits for what must happen. They end a test that hangs, and assert no speed.
SLOWNESS = 3
LOG_TAIL_LINES = 40
# The event loops of a member on a large server.
MANY_THREADS = 16
# Below the kernel's range for outgoing connections (32768 and up), which would steal free ports.
PORTS = range(20000, 32000)
# Every process takes its ports from a block of its own, so that runs side by side never collide.
BLOCK_PORTS = 400
# IDs that servers choose. They are printed without leading zeros: one in 256 has 14 digits or fewer,
# one in 2^28 nine or fewer.
HEX_ID = re.compile(r"\b[0-9a-f]{10,16}\b")

_libc = ctypes.CDLL(None, use_errno=True)
running = []
# The release of etcd as which our members run; None for the newest. Set by the marker `release`.
release = None
# How many more calls of recovery.assert_recovered also run `diagnose`, which takes two seconds. Set by conftest.py.
diagnoses = 0
# GOMAXPROCS of our members and proxies; None leaves the number to them. conftest.py sets it for each test.
threads = None


def is_go(binary):
    """Returns whether the program is etcd, whose exit status is the signal that has stopped it."""
    return os.path.basename(binary) == "etcd"


def thread_variables(binary):
    """Returns the variables that give our program the threads of this test. etcd would obey them too, so
    it gets none."""
    return {"GOMAXPROCS": str(threads)} if threads and not is_go(binary) else {}


@functools.cache
def has_v2(binary):
    """Returns whether members of this program serve the v2 API. Releases of etcd until 3.5 do, with
    --enable-v2."""
    # The program of a member in another root directory does not exist here; it is ours.
    if not is_go(binary) or not os.path.exists(binary):
        return True
    text = subprocess.run([binary, "--version"], capture_output=True, text=True, timeout=60).stdout
    return [int(number) for number in re.search(r"Version: (\d+)\.(\d+)", text).groups()] < [3, 6]


TESTING_REFERENCE = is_go(OURS)


@functools.cache
def _own_ports():
    """Returns an endless iterator over a block of ports, and the socket on its first port that reserves it."""
    for first in UNSEEDED.sample(PORTS[::BLOCK_PORTS], len(PORTS) // BLOCK_PORTS):
        holder = socket.socket()
        try:
            holder.bind(("127.0.0.1", first))
        except OSError:
            holder.close()
            continue
        return itertools.cycle(range(first + 1, first + BLOCK_PORTS)), holder
    raise RuntimeError("no free block of ports")


def free_port(host="127.0.0.1"):
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    for port in itertools.islice(_own_ports()[0], BLOCK_PORTS):
        with socket.socket(family) as probe:
            try:
                probe.bind((host, port))
                return port
            except OSError:
                continue
    raise RuntimeError("no free port")


@contextlib.contextmanager
def locked(name):
    """Holds a lock on a resource that only one process of this machine can use at a time."""
    path = pathlib.Path(tempfile.gettempdir(), f"etcd-swift-{name}.lock")
    # The file may belong to another user, and then we can only read it.
    with contextlib.suppress(FileExistsError):
        path.touch(exist_ok=False)
        path.chmod(0o644)
    with open(path) as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def eventually(check, seconds, what, pause=0.05):
    """Repeats `check` until it returns something true; errors of the network count as false."""
    seconds *= SLOWNESS
    deadline = time.monotonic() + seconds
    last = None
    while True:
        try:
            result = check()
            if result:
                return result
            last = result
        except (OSError, ValueError, KeyError) as error:
            last = error
        if time.monotonic() > deadline:
            raise AssertionError(f"{what}: not within {seconds} s (last: {last!r})")
        time.sleep(pause)


def settled(change):
    """Retries a membership change while the cluster rejects it as unhealthy. The members must have been
    connected for five seconds."""
    for _ in range(60 * SLOWNESS):
        answer = change()
        # The v2 API, and the gateway of the v3 API.
        if answer.status not in (500, 503):
            break
        time.sleep(0.25)
    return answer


def address_of(url):
    parts = urllib.parse.urlsplit(url)
    return (parts.hostname, parts.port)


def _die_with_parent():
    _libc.prctl(1, signal.SIGKILL)


class Member:
    """One process and its data directory. The directory outlives kill() and restart()."""

    # Header fields for the list of members, if v3 users are enabled and the peer port has TLS.
    credentials = ()

    def __init__(self, name, binary=None, directory=None, client=None, peer=None, flags=(),
                 environment=None):
        self.binary = binary or OURS
        self.name = name
        self.own_directory = directory is None
        self.directory = directory or tempfile.mkdtemp(prefix=f"etcd-it-{name}-")
        self.data_dir = os.path.join(self.directory, "data")
        self.client = client or f"http://127.0.0.1:{free_port()}"
        self.peer = peer or f"http://127.0.0.1:{free_port()}"
        self.flags = list(flags)
        self.environment = environment
        # False for a reference that is to run without its v2 API.
        self.has_v2 = has_v2(self.binary)
        self.log_path = os.path.join(self.directory, "log")
        self.process = None
        # A command prefix: a program that replaces itself with the member, such as nsenter or activate.py.
        self.wrapper = []
        self.initial_cluster = f"{name}={self.peer}"
        self.state = "new"

    @property
    def address(self):
        return address_of(self.client)

    @property
    def pid(self):
        return self.process.pid

    def standard_flags(self):
        return [
            "--name", self.name, "--data-dir", self.data_dir,
            "--listen-client-urls", self.client, "--advertise-client-urls", self.client,
            "--listen-peer-urls", self.peer, "--initial-advertise-peer-urls", self.peer,
            "--initial-cluster", self.initial_cluster, "--initial-cluster-state", self.state,
        ]

    def thread_variables(self):
        return thread_variables(self.binary)

    def start(self, extra=(), command=None):
        """Starts the process without waiting; `command` replaces everything after the program."""
        words = [*self.wrapper, self.binary]
        if is_go(self.binary) and self.has_v2 and not (
                command and not command[0].startswith("-")):
            words.append("--enable-v2")
        words += command if command is not None else self.standard_flags() + self.flags
        words += list(extra)
        environment = {key: value for key, value in os.environ.items()
                       if not key.startswith("ETCD_")}
        if release and not is_go(self.binary):
            environment["ETCD_EMULATED_VERSION"] = release
        environment |= self.thread_variables() | (self.environment or {})
        os.makedirs(self.directory, exist_ok=True)
        with open(self.log_path, "ab") as log:
            log.write(f"--- {' '.join(words)}\n".encode())
            log.flush()
            self.process = subprocess.Popen(
                words, stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=self.directory,
                env=environment, preexec_fn=_die_with_parent)
        running.append(self)
        return self

    def wait_ready(self, seconds=READY_SECONDS, others=()):
        """Waits until the member is healthy, and lists client URLs for itself and for `others`."""
        def ready():
            if self.process.poll() is not None:
                raise AssertionError(f"{self.name} ended with {self.process.returncode} instead of "
                                     f"serving\n{self.log_tail()}")
            health = self.request("GET", "/health", timeout=5)
            if health.status != 200 or health.json().get("health") != "true":
                return False
            # A member of ours serves clients only after it has published its URL.
            if self.has_v2 and self.request("GET", "/v2/members").status == 401:
                return True
            published = {m["name"] for m in self.members() if m["clientURLs"]}
            return published >= {member.name for member in (self, *others)}
        eventually(ready, seconds, f"{self.name} ready")
        return self

    def wait_exit(self, seconds=READY_SECONDS):
        code = self.process.wait(seconds * SLOWNESS)
        if self in running:
            running.remove(self)
        return code

    def alive(self):
        return self.process is not None and self.process.poll() is None

    def signal(self, number):
        os.kill(self.process.pid, number)

    def kill(self):
        """Sends SIGKILL, and keeps the data directory. A paused member ends without running again."""
        if self.alive():
            self.process.kill()
        if self.process is not None:
            self.wait_exit()

    def terminate(self, seconds=READY_SECONDS):
        """Sends SIGTERM, and returns the exit code."""
        self.signal(signal.SIGTERM)
        return self.wait_exit(seconds)

    def pause(self):
        """Returns when all threads have stopped; until then the member still responds to its peers."""
        def has_stopped(thread):
            try:
                with open(f"{tasks}/{thread}/stat") as stat:
                    return stat.read().rpartition(") ")[2][0] in "TtZX"
            except (FileNotFoundError, ProcessLookupError):
                return True
        tasks = f"/proc/{self.process.pid}/task"
        self.signal(signal.SIGSTOP)
        eventually(lambda: all(map(has_stopped, os.listdir(tasks))), 30, f"{self.name} stops")

    def resume(self):
        self.signal(signal.SIGCONT)

    def close(self):
        self.kill()
        if self.own_directory:
            shutil.rmtree(self.directory, ignore_errors=True)

    def log(self):
        with open(self.log_path, errors="replace") as log:
            return log.read()

    def current_log(self):
        """Returns what the latest process has logged. An earlier process may have logged the same messages."""
        return ("\n" + self.log()).rpartition("\n--- ")[2].partition("\n")[2]

    def log_tail(self, lines=LOG_TAIL_LINES):
        return "\n".join(self.log().splitlines()[-lines:])

    def request(self, method, target, **arguments):
        return rawhttp.request(self.address, method, target, **arguments)

    def key(self, path):
        return "/v2/keys" + urllib.parse.quote(path)

    def put(self, path, value, **fields):
        return self.request("PUT", self.key(path), form={"value": value, **fields})

    def get(self, path, query=""):
        return self.request("GET", self.key(path) + query)

    def value(self, path, query=""):
        return self.get(path, query).json()["node"]["value"]

    def delete(self, path, query=""):
        return self.request("DELETE", self.key(path) + query)

    def gateway(self, path, **fields):
        """Calls the v3 API through the JSON gateway."""
        return self.request("POST", f"/v3/{path}", json_body=fields)

    def members(self):
        """Returns all members in the form of the v2 API."""
        if self.has_v2:
            response = self.request("GET", "/v2/members", headers=self.credentials)
            # With v3 users the list needs credentials, except on the peer port.
            if response.status == 401:
                listed = rawhttp.request(address_of(self.peer), "GET", "/members").json()
                return [{"id": f"{member['id']:x}", "name": member.get("name", ""),
                         "peerURLs": member["peerURLs"], "clientURLs": member.get("clientURLs", [])}
                        for member in listed]
            return response.json()["members"]
        return [{"id": f"{int(member['ID']):x}", "name": member.get("name", ""),
                 "peerURLs": member["peerURLs"], "clientURLs": member.get("clientURLs", [])}
                for member in self.gateway("cluster/member/list").json()["members"]]

    def add_member(self, peer, headers=()):
        """Returns the response to a request that adds a member with this peer URL."""
        if self.has_v2:
            return self.request("POST", "/v2/members", headers=headers,
                                json_body={"peerURLs": [peer]})
        return self.gateway("cluster/member/add", peerURLs=[peer])

    def remove_member(self, number):
        """Returns the response to a request that removes the member with this hexadecimal ID."""
        if self.has_v2:
            return self.request("DELETE", f"/v2/members/{number}")
        return self.gateway("cluster/member/remove", ID=str(int(number, 16)))

    def cluster_version(self):
        return self.request("GET", "/version").json()["etcdcluster"]

    def id(self):
        if not self.has_v2:
            status = self.gateway("maintenance/status").json()
            return f"{int(status['header']['member_id']):x}"
        response = self.request("GET", "/v2/stats/self")
        if response.status == 401:
            metrics = self.request("GET", "/metrics").body.decode()
            return re.search(r'^etcd_server_id\{server_id="(\w+)"', metrics, re.MULTILINE).group(1)
        return response.json()["id"]

    def is_leader(self):
        if not self.has_v2:
            status = self.gateway("maintenance/status").json()
            return status.get("leader") == status["header"]["member_id"]
        response = self.request("GET", "/v2/stats/self", timeout=3)
        if response.status == 401:
            return b"\netcd_server_is_leader 1\n" in self.request("GET", "/metrics", timeout=3).body
        return response.json()["state"] == "StateLeader"

    def memory_kib(self, field="VmRSS"):
        with open(f"/proc/{self.pid}/status") as status:
            for line in status:
                if line.startswith(field + ":"):
                    return int(line.split()[1])
        raise KeyError(field)


class Cluster:
    """Several members that know each other. `binaries` names the program of each."""

    def __init__(self, size=3, binaries=None, flags=(), prefix="infra"):
        programs = binaries or [OURS] * size
        self.flags = list(flags)
        self.members = [Member(f"{prefix}{n}", program, flags=flags)
                        for n, program in enumerate(programs)]
        listing = ",".join(f"{m.name}={m.peer}" for m in self.members)
        for member in self.members:
            member.initial_cluster = listing

    def __enter__(self):
        try:
            return self.start()
        except BaseException:
            self.close()
            raise

    def __exit__(self, *_):
        self.close()

    def start(self):
        for member in self.members:
            member.start()
        for member in self.members:
            member.wait_ready(others=self.members)
        return self

    def close(self):
        for member in self.members:
            member.close()

    def revived(self):
        """Restarts the members that an earlier test has stopped, and returns the cluster."""
        for member in self.members:
            if not member.alive():
                member.start().wait_ready()
        return self

    def alive(self):
        return [member for member in self.members if member.alive()]

    def leader(self, seconds=READY_SECONDS):
        """Waits until a member reports that it is the leader, and returns it."""
        def find():
            for member in self.alive():
                try:
                    if member.is_leader():
                        return member
                except (OSError, ValueError):
                    continue
            return None
        return eventually(find, seconds, "a leader")

    def followers(self):
        leader = self.leader()
        return [member for member in self.alive() if member is not leader]

    def add(self, name, binary=None, through=None, start=True, headers=()):
        """Adds a member to the running cluster and starts it with state `existing`."""
        through = through or self.leader()
        member = Member(name, binary, flags=self.flags)
        self.members.append(member)
        answer = settled(lambda: through.add_member(member.peer, headers))
        assert answer.status in (200, 201), answer
        named = [f"{m['name']}={url}" for m in through.members() if m["name"]
                 for url in m["peerURLs"]]
        member.initial_cluster = ",".join(named + [f"{name}={member.peer}"])
        member.state = "existing"
        if start:
            member.start().wait_ready()
        return member

    def remove(self, member, through=None):
        """Removes a member from the cluster."""
        through = through or next(m for m in self.alive() if m is not member)
        listed = {m["name"]: m["id"] for m in through.members()}
        return settled(lambda: through.remove_member(listed[member.name]))

    def write_anywhere(self, path, value, seconds=READY_SECONDS):
        """Retries a v2 write on one member after the other, until a member acknowledges it."""
        def attempt():
            for member in self.alive():
                try:
                    answer = rawhttp.request(
                        member.address, "PUT", member.key(path), form={"value": value}, timeout=3)
                    if answer.status in (200, 201):
                        return answer
                except OSError:
                    continue
            return None
        return eventually(attempt, seconds, f"a write of {path}")


def single(binary=None, flags=(), name="infra0", environment=None):
    """Starts a cluster of one member, and returns the member once it serves."""
    member = Member(name, binary, flags=flags, environment=environment)
    try:
        return member.start().wait_ready()
    except BaseException:
        member.close()
        raise


def run(words, seconds=60, environment=None, check=False, data=None):
    """Runs a command to its end, and captures its output as text."""
    merged = dict(os.environ)
    merged.update(environment or {})
    return subprocess.run(words, timeout=seconds * SLOWNESS, env=merged, check=check, input=data,
                          capture_output=True, text=True)


def json_lines(text):
    return [json.loads(line) for line in text.splitlines() if line.strip()]
