"""What the tests under faults share: etcdctl and the gRPC proxy as processes, a firewall
that cuts links on the loopback interface, nginx, and an observer with a client of its own."""

import contextlib
import dataclasses
import os
import shutil
import signal
import socket
import subprocess
import tempfile

import pytest

import harness
from harness import eventually
from v3_client import Client, done, prefix_end

NGINX = "/usr/sbin/nginx"
# The limit for anything that is expected to happen.
PATIENCE = 30.0
PASSWORD = "secret"
CHEAP_PASSWORDS = ["--bcrypt-cost=4"]
# A client that dials one endpoint after the other exceeds the time of its command.
TIMEOUTS = ["--dial-timeout=20s", "--command-timeout=10s"]

needs_firewall = pytest.mark.skipif(os.geteuid() != 0 or not shutil.which("nft"),
                                    reason="needs root and nft")
needs_nginx = pytest.mark.skipif(not os.path.exists(NGINX), reason="needs nginx")


def port(url):
    return harness.address_of(url)[1]


def new_group():
    """Returns a group ID that no other test uses. The firewall identifies processes by it."""
    return harness.free_port()


def in_group(group):
    """Returns a command prefix that runs a program in this group, until the calling thread ends."""
    change = [f"--regid={group}", "--clear-groups"] if group else []
    return ["setpriv", *change, "--pdeathsig=KILL"]


def strace(*options, output=os.devnull):
    """Returns a command prefix that runs a program under strace, or skips the test. The program remains our
    child, and strace ends with it."""
    if harness.run(["strace", "-qq", "-e", "trace=none", "true"]).returncode:
        pytest.skip("needs the permission to trace processes")
    return ["strace", "-D", "-f", "-q", "-o", str(output), *options]


def short_tokens(directory, seconds):
    """Returns the flags of members whose tokens are JWTs that expire after this time."""
    key = directory / "token.key"
    key.write_text("a key for tests")
    return [*CHEAP_PASSWORDS, f"--auth-token=jwt,sign-method=HS256,priv-key={key},ttl={seconds}s"]


class Command:
    """A running etcdctl: ours, or the one beside `program` if that is etcd. Its output is kept in
    files. It dies with the thread that started it."""

    def __init__(self, program, endpoints, *words, group=None, data="", keep_input=False):
        tool = [program + "ctl"] if harness.is_go(program) else [program, "etcdctl"]
        self.name = " ".join(str(word) for word in words if not str(word).startswith("--"))[:40]
        self.out, self.err = tempfile.TemporaryFile(), tempfile.TemporaryFile()
        self.process = subprocess.Popen(
            [*in_group(group), *tool, f"--endpoints={','.join(endpoints)}", *TIMEOUTS, *words],
            stdin=subprocess.PIPE, stdout=self.out, stderr=self.err, bufsize=0,
            env={"PATH": os.environ["PATH"]}, start_new_session=True)
        with contextlib.suppress(BrokenPipeError):
            self.process.stdin.write(data.encode())
        if not keep_input:
            self.process.stdin.close()

    def __repr__(self):
        state = "is running" if self.code is None else f"exited with {self.code}"
        return f"`{self.name}` {state}: {' | '.join(self.errors().splitlines()[-2:])[-300:]}"

    @property
    def code(self):
        return self.process.poll()

    def lines(self):
        """Returns the complete lines of the standard output."""
        return self._text(self.out).split("\n")[:-1]

    def errors(self):
        return self._text(self.err)

    @staticmethod
    def _text(file):
        return os.pread(file.fileno(), os.fstat(file.fileno()).st_size, 0).decode(errors="replace")

    def wait(self, seconds=PATIENCE):
        """Returns the exit code."""
        try:
            return self.process.wait(seconds)
        except subprocess.TimeoutExpired:
            raise AssertionError(f"no end within {seconds} s: {self}") from None

    def close(self):
        if self.code is None:
            os.killpg(self.process.pid, signal.SIGKILL)
            self.process.wait()
        for file in (self.process.stdin, self.out, self.err):
            file.close()


class Listener(harness.Member):
    """A process other than a member that clients connect to."""

    def start(self):
        super().start(command=self.command)

        def listens():
            assert self.alive(), self.log_tail()
            socket.create_connection(self.address, PATIENCE).close()
            return True
        eventually(listens, harness.READY_SECONDS, f"the port of {self.name}")
        return self


class Proxy(Listener):
    def __init__(self, program, endpoints, group=None):
        super().__init__("proxy", program)
        self.wrapper = in_group(group)
        place = self.client.removeprefix("http://")
        self.command = ["grpc-proxy", "start", f"--listen-addr={place}",
                        f"--advertise-client-url={place}", f"--endpoints={','.join(endpoints)}"]


class Nginx(Listener):
    """nginx in front of a member. It allows 128 streams on a connection, as by default. A strict
    one resets streams that are idle for 6 s instead of 60, and sends GOAWAY after 40 calls instead
    of 1000."""

    def __init__(self, member, strict):
        super().__init__("nginx", NGINX)
        limits = "keepalive_requests 40; grpc_read_timeout 6s;" if strict else ""
        temporary = "".join(f"{kind}_temp_path {kind};"
                            for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        with open(os.path.join(self.directory, "nginx.conf"), "w") as file:
            file.write(f"""
                daemon off; master_process off; pid pid; error_log stderr;
                events {{ worker_connections 1000; }}
                http {{
                    access_log off; {temporary} {limits}
                    server {{
                        listen 127.0.0.1:{port(self.client)} http2;
                        location / {{ grpc_pass grpc://127.0.0.1:{port(member.client)}; }}
                    }}
                }}""")
        self.command = ["-p", self.directory, "-c", "nginx.conf", "-e", "stderr"]


class Cut:
    """Rules of the firewall, in force until close(). Their table belongs to a process, so that the
    kernel removes it if the test is killed."""

    def __init__(self, sending="", receiving=""):
        table = f"ip cut{harness.free_port()}"
        self.owner = subprocess.Popen(["nft", "-i"], stdin=subprocess.PIPE, text=True,
                                      stdout=subprocess.DEVNULL)
        chains = " ".join(f"chain {hook}s {{ type filter hook {hook} priority 0; {rules} }};"
                          for hook, rules in (("output", sending), ("input", receiving)))
        print(f"table {table} {{ flags owner; {chains} }}", file=self.owner.stdin, flush=True)
        eventually(lambda: harness.run(["nft", f"list table {table}"]).returncode == 0, PATIENCE,
                   "the rules of the firewall", pause=0.01)

    def close(self):
        self.owner.kill()
        self.owner.wait()
        self.owner.stdin.close()


def _connections(group, urls):
    ports = ", ".join(str(port(url)) for url in urls)
    return f"meta skgid {group} ip daddr 127.0.0.1 tcp dport {{ {ports} }}"


def reject(group, urls):
    """The processes of the group find these ports closed."""
    return Cut(sending=f"{_connections(group, urls)} reject with tcp reset;")


def disconnect(group, urls):
    """Drops the packets between the processes of the group and these ports, in both directions."""
    return Cut(sending=f"{_connections(group, urls)} ct mark set {group};",
               receiving=f"ct mark {group} drop;")


def partition(member, cluster, peers=None, incoming=True, outgoing=True):
    """Drops the packets between a member of `cluster_of` and its peers, or some of them. Clients
    still reach it."""
    peers = peers or [other for other in cluster.members if other is not member]
    # A connection gets the mark of the member that has opened it.
    marks = [f"{_connections(each.group, [other.peer for other in cluster.members])} "
             f"ct mark set {each.group};" for each in [member, *peers]]
    directions = [(peer, member) for peer in peers if incoming]
    directions += [(member, peer) for peer in peers if outgoing]
    return Cut(sending=" ".join(marks), receiving=" ".join(
        f"ct mark {source.group} tcp dport {port(target.peer)} drop; "
        f"ct mark {target.group} tcp sport {port(source.peer)} drop;" for source, target in directions))


def drop_responses(member, condition=""):
    """Drops the packets from a member to its clients. Requests on open connections still arrive."""
    return Cut(receiving=f"ip saddr 127.0.0.1 tcp sport {port(member.client)} {condition} drop;")


def grouped(member):
    """Lets a member run in a group of its own."""
    if os.geteuid() != 0:
        pytest.skip("needs root")
    member.group = new_group()
    member.wrapper = in_group(member.group)
    return member


def cluster_of(size, flags=()):
    """Returns a cluster, not yet started, in which each member runs in a group of its own."""
    cluster = harness.Cluster(size, flags=flags)
    for member in cluster.members:
        grouped(member)
    return cluster


@dataclasses.dataclass
class Observer:
    """Reads and prepares the state of a cluster through one member, without the client under test."""

    member: harness.Member
    has_users: bool = False
    token: str = ""

    def __post_init__(self):
        self.client = Client(self.member.client)

    def close(self):
        self.client.close()

    def attempt(self, method, timeout=5, **fields):
        """Sends one call. After an error, the next call authenticates again."""
        token = self.token
        if self.has_users and not token:
            authenticated = self.client.call("Authenticate", name="root", password=PASSWORD, timeout=timeout)
            if not authenticated.ok:
                return authenticated
            token = self.token = authenticated.token
        response = self.client.call(method, fields, [("token", token)] if token else (), timeout)
        if not response.ok:
            self.token = ""
        return response

    def call(self, method, **fields):
        """Retries a call until it succeeds."""
        def succeeds():
            response = self.attempt(method, **fields)
            if not response.ok:
                raise ValueError(response)
            return response
        return eventually(succeeds, PATIENCE, f"{method} of the observer")

    def keys(self, prefix):
        """Returns the keys with this prefix, in the order of their last changes."""
        found = self.call("Range", key=prefix, range_end=prefix_end(prefix)).kvs
        return sorted(found, key=lambda kv: kv.mod_revision)

    def enable_users(self, *others):
        """Adds root and other users, all with the role root and PASSWORD."""
        done(self.attempt("RoleAdd", PATIENCE, name="root"))
        for name in ("root", *others):
            done(self.attempt("UserAdd", PATIENCE, name=name, password=PASSWORD))
            done(self.attempt("UserGrantRole", PATIENCE, user=name, role="root"))
        done(self.attempt("AuthEnable", PATIENCE))
        self.has_users = True
