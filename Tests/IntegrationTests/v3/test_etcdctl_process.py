"""What etcdctl takes from its environment: its name, endpoints and proxies, and what the commands that it starts
inherit. With ETCD_REFERENCE_3_7, the tests also run against etcd's etcdctl, to confirm the expectations."""

import contextlib
import os
import pathlib
import pty
import random
import select
import signal
import socket
import socketserver
import subprocess
import threading

import pytest

import harness
import tls_certs
from harness import OURS, eventually, run

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd's server has no client")
REFERENCE = os.environ.get("ETCD_REFERENCE_3_7")
CTL = [OURS, "ctl"]
both = pytest.mark.parametrize(
    "ctl", [pytest.param(CTL, id="ours")]
    + ([pytest.param([f"{REFERENCE}/etcdctl"], id="etcd")] if REFERENCE else []))


@pytest.fixture(scope="module")
def member(tmp_path_factory):
    """A member that also listens with TLS at `secure`, and on the sockets `plain:0` and `db.test:0` (TLS)."""
    ca = tls_certs.CA(tmp_path_factory.mktemp("tls"), "ca")
    pair = ca.leaf("server", san="DNS:db.test,IP:127.0.0.1", usage="serverAuth,clientAuth")
    one = harness.Member("infra0")
    one.ca, one.port, one.secure = ca.cert, one.address[1], harness.free_port()
    urls = f"{one.client},https://127.0.0.1:{one.secure},unix://plain:0,unixs://db.test:0"
    with contextlib.closing(one):
        yield one.start(extra=["--listen-client-urls", urls, "--cert-file", pair.cert,
                               "--key-file", pair.key]).wait_ready()


@contextlib.contextmanager
def started(words, **arguments):
    process = subprocess.Popen(words, stdout=subprocess.PIPE, text=True, **arguments)
    try:
        yield process
    finally:
        process.kill()
        process.wait()


def is_running(pid):
    with contextlib.suppress(OSError):
        return pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] != "Z"
    return False


# -------------------------------------------------------------------------------- commands

def lock(ctl, member, *command):
    return [*ctl, "--endpoints", member.client, "lock", random.randbytes(8).hex(), "--", *command]


@both
@pytest.mark.parametrize("kind", ["lock", "watch"])
def test_inheritance(ctl, member, kind):
    """A command gets the descriptors that etcdctl has inherited, but no input and none that etcdctl has opened."""
    key = random.randbytes(8).hex()
    run([*CTL, "--endpoints", member.client, "put", key, "1"], check=True)
    command = ["sh", "-c", "cat; echo @$(ls /proc/self/fd) $(grep SigIgn /proc/self/status) "
               "$(grep SigBlk /proc/self/status)"]
    words = lock(ctl, member, *command) if kind == "lock" else [
        *ctl, "--endpoints", member.client, "watch", "--rev=1", key, "--", *command]
    script = "trap '' HUP QUIT USR1 PIPE; echo input | exec \"$@\" 7</dev/null"
    with started(["sh", "-c", script, "-", *words], start_new_session=True,
                 # A shell ignores SIGINT for background jobs, and pytest may be such a job.
                 preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL)) as process:
        try:
            for line in process.stdout:
                assert "input" not in line
                if line.startswith("@"):
                    break
        finally:
            os.killpg(process.pid, signal.SIGKILL)
    # `ls` opens 3 itself. Only SIGHUP stays ignored.
    assert line == f"@0 1 2 3 7 SigIgn: {1:016} SigBlk: {0:016}\n"


def test_exec_watch(member):
    index = member.put("/exec", "1").json()["node"]["modifiedIndex"]
    member.put("/exec", "2")
    words = [*CTL, "--endpoints", member.client, "exec-watch", f"--after-index={index}", "-r",
             "/exec", "--"]
    environment = {**os.environ, "ETCDCTL_API": "2", "ETCD_WATCH_VALUE": "old"}
    script = "echo $(readlink /proc/self/fd/0) $PPID $(printenv ETCD_WATCH_VALUE)"
    with started([*words, "sh", "-c", script], env=environment, stdin=subprocess.PIPE) as process:
        assert process.stdout.readline() == f"/dev/null {process.pid} 2\n"
    assert run([*words, "/nosuch"], environment=environment).returncode == 1


@both
@pytest.mark.smoke
def test_exit_codes(ctl, member):
    for command, code, message in [
        (["sh", "-c", "exit 7"], 7, "exit status 7"),
        (["sh", "-c", "kill -9 $$"], 255, "signal: killed"),
        (["sh", "-c", "kill -IO $$"], 255, "signal: I/O possible"),
        (["nosuch"], 1, 'exec: "nosuch": executable file not found in $PATH'),
        (["./nosuch"], 1, "fork/exec ./nosuch: no such file or directory"),
        (["/etc/passwd"], 1, "fork/exec /etc/passwd: permission denied"),
    ]:
        result = run(lock(ctl, member, *command))
        assert (result.returncode, result.stderr) == (code, f"Error: {message}\n")
    ignoring = subprocess.run(lock(ctl, member, "false"), capture_output=True, timeout=60,
                              preexec_fn=lambda: signal.signal(signal.SIGCHLD, signal.SIG_IGN))
    assert ignoring.returncode == 1
    nested = run(lock(ctl, member, "printenv", "ETCD_LOCK_KEY"), environment={"ETCD_LOCK_KEY": "outer"})
    assert nested.stdout == "outer\n"


@both
def test_terminal(ctl, member):
    """A command can prompt on the terminal, and Ctrl-C ends it."""
    words = lock(ctl, member, "sh", "-c", 'read x </dev/tty; echo "got $x"; exec sleep 600')
    pid, terminal = pty.fork()
    if pid == 0:
        signal.signal(signal.SIGINT, signal.SIG_DFL)
        os.execv(words[0], words)

    def expect(text):
        seen = b""
        while text not in seen:
            assert select.select([terminal], [], [], 60)[0], seen
            seen += os.read(terminal, 1000)
    try:
        os.write(terminal, b"yes\n")
        expect(b"got yes")
        os.write(terminal, b"\x03")
        expect(b"signal: interrupt")
        eventually(lambda: not is_running(pid), 60, "the end of etcdctl")
    finally:
        os.close(terminal)
        status = os.waitpid(pid, 0)[1]
    assert os.waitstatus_to_exitcode(status) == 255


@contextlib.contextmanager
def on_terminal(words):
    """Yields a function that types its first argument, and waits for the second in the output."""
    pid, terminal = pty.fork()
    if pid == 0:
        signal.signal(signal.SIGINT, signal.SIG_DFL)
        os.execvp(words[0], words)

    def converse(typed, expected):
        os.write(terminal, typed)
        seen = b""
        while expected not in seen:
            assert select.select([terminal], [], [], 60)[0], seen
            seen += os.read(terminal, 1000)
    try:
        yield converse
    finally:
        os.close(terminal)
        os.waitpid(pid, 0)


@both
def test_interrupt_reaches_the_calling_script(ctl, member):
    words = lock(ctl, member, "sh", "-c", 'read x </dev/tty; echo "got $x"; exec sleep 600')
    with on_terminal(["sh", "-c", "trap 'echo trapped' INT; \"$@\"", "-", *words]) as converse:
        converse(b"yes\n", b"got yes")
        converse(b"\x03", b"trapped")


def test_prompt_in_the_background_ends_the_command(member):
    """No shell could continue the stopped command, and it would hold the lock for ever."""
    words = lock(CTL, member, "sh", "-c", "read x </dev/tty")
    with on_terminal(["bash", "-mc", '"$@" & wait', "-", *words]) as converse:
        converse(b"", b"etcdctl is in the background")


def test_terminal_survives_ctrl_z_and_is_restored(member):
    words = lock(CTL, member, "sh", "-c", 'for n in 1 2; do read x </dev/tty; echo "got $x"; done')
    with on_terminal(["sh", "-c", '"$@"; read x; echo "then $x"', "-", *words]) as converse:
        converse(b"one\n", b"got one")
        converse(b"\x1atwo\n", b"got two")
        converse(b"three\n", b"then three")


@both
def test_command_may_start_a_session(ctl, member):
    """For the leader of a process group, setsid(1) would fork and exit with 0 at once."""
    assert run(lock(ctl, member, "setsid", "sh", "-c", "exit 7")).returncode == 7


@pytest.mark.parametrize("send", [os.kill, os.killpg], ids=["process", "group"])
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM], ids=lambda each: each.name)
def test_interruption_ends_the_command_under_the_lock(member, send, number):
    name = random.randbytes(8).hex()
    ctl = [*CTL, "--endpoints", member.client]
    keys = [*ctl, "get", "--prefix", "--keys-only", name]
    script = "trap '\"$@\"; exit 0' TERM; echo started; while :; do sleep 0.01; done"
    words = [*ctl, "lock", "--ttl=120", "--kill-after=1m", name, "--", "sh", "-c", script, "-", *keys]
    with started(words, start_new_session=True) as process:
        assert process.stdout.readline() == "started\n"
        send(process.pid, number)
        assert process.wait(60) == 1
        assert process.stdout.read().startswith(f"{name}/")
    assert run(keys, check=True).stdout == ""


def test_killed_holder(member):
    """The processes of a command end with etcdctl, because its lock will expire."""
    script = "trap '' TERM; (sleep 600 & echo $!); sleep 600 & echo $!; echo $$; wait"
    with started(lock(CTL, member, "sh", "-c", script)) as process:
        pids = [int(process.stdout.readline()) for _ in range(3)]
    try:
        eventually(lambda: not any(map(is_running, pids)), 20, "the end of the command")
    finally:
        for pid in filter(is_running, pids):
            os.kill(pid, signal.SIGKILL)


@pytest.mark.parametrize("fault", ["stopped etcdctl", "killed supervisor"])
@pytest.mark.parametrize("wrapper", [[], ["setsid"]], ids=["plain", "setsid"])
def test_command_ends_if_etcdctl_or_its_supervisor_fails(member, fault, wrapper):
    words = [*CTL, "--endpoints", member.client, "lock", "--ttl=6", random.randbytes(8).hex(), "--",
             *wrapper, "sh", "-c", "trap '' TERM; sleep 600 & echo $! $PPID; wait"]
    with started(words, start_new_session=True) as process:
        worker, supervisor = map(int, process.stdout.readline().split())
        try:
            if fault == "stopped etcdctl":
                os.killpg(process.pid, signal.SIGSTOP)
                eventually(lambda: not is_running(worker), 60, "the end of the command")
                os.killpg(process.pid, signal.SIGCONT)
            else:
                os.kill(supervisor, signal.SIGKILL)
            assert process.wait(60) != 0
            eventually(lambda: not is_running(worker), 60, "the end of the command")
        finally:
            if is_running(worker):
                os.kill(worker, signal.SIGKILL)


@both
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGHUP, signal.SIGKILL], ids=lambda each: each.name)
def test_signal_to_the_process_group(ctl, member, number):
    """The signal ends all processes of the command, as `timeout` and shells expect."""
    words = lock(ctl, member, "sh", "-c", "sleep 600 & echo $! $$; wait")
    with started(words, start_new_session=True,
                 preexec_fn=lambda: signal.signal(signal.SIGHUP, signal.SIG_DFL)) as process:
        pids = [int(pid) for pid in process.stdout.readline().split()]
        try:
            os.killpg(process.pid, number)
            assert process.wait(60) != 0
            eventually(lambda: not any(map(is_running, pids)), 60, "the end of the command")
        finally:
            for pid in filter(is_running, pids):
                os.kill(pid, signal.SIGKILL)


@both
def test_user_defined_signals_are_ignored(ctl, member, tmp_path):
    os.mkfifo(tmp_path / "end")
    with started(lock(ctl, member, "sh", "-c", f"exec 3<>{tmp_path}/end; echo started; read x <&3")) as process:
        process.stdout.readline()
        for number in (signal.SIGUSR1, signal.SIGUSR2, signal.SIGALRM):
            process.send_signal(number)
        with open(tmp_path / "end", "r+b", buffering=0) as end:
            end.write(b"\n")
        assert process.wait(60) == 0


def test_success_survives_a_failed_unlock(start):
    """Otherwise a script would run the job again."""
    lone = start()
    pid = lone.process.pid
    stop = f"kill -STOP {pid}; while grep -L stopped /proc/{pid}/task/*/status | grep -q .; do :; done"
    words = [*CTL, "--endpoints", lone.client, "lock", "--ttl=8", "job", "--", "sh", "-c", stop]
    try:
        result = subprocess.run(words, capture_output=True, timeout=60)
    finally:
        lone.resume()
    assert result.returncode == 0 and b"cannot release the lock" in result.stderr, result


@both
def test_longest_lease(ctl, member):
    words = [*ctl, "--endpoints", member.client, "--command-timeout=99999h"]
    subprocess.run([*words, "put", "a", "1"], check=True, timeout=60)
    subprocess.run([*words, "lock", "--ttl=9000000000", "long", "true"], check=True, timeout=60)


# -------------------------------------------------------------------------------- endpoints

@both
def test_endpoint_forms(ctl, member):
    port, secure, place = member.port, member.secure, member.directory
    plain = [f":{port}", f"[::]:{port}", f"http://:{port}", f"HTTP://127.0.0.1:{port}", f"[127.0.0.1]:+{port}",
             f"http://u:p@127.0.0.1:{port}/a/b?c#d", f", bad address ,127.0.0.1:{port},",
             f'"127.0.0.1:{port}"',
             "unix:plain:0", "unix://plain:0", f"unix:{place}/plain:0", f"UNIX://{place}/pl%61in:0"]
    protected = [f"127.0.0.1:{secure}", f"HTTPS://127.0.0.1:{secure}/", "unixs://db.test:0",
                 "unix://db.test:0", f"unixs://{place}/db.test:0",
                 f"http://127.0.0.1:{harness.free_port()},127.0.0.1:{port}"]
    failed = {}
    for endpoint in plain + protected:
        flags = ["--cacert", member.ca] if endpoint in protected else []
        result = subprocess.run([*ctl, "--endpoints", endpoint, *flags, "get", "a"], cwd=place,
                                capture_output=True, timeout=60)
        if result.returncode != 0:
            failed[endpoint] = result.stderr
    assert failed == {}
    subprocess.run([*ctl, "--endpoints", f":{port}", "--dial-timeout=0s", "get", "a"], check=True, timeout=60)


class Tunnel(socketserver.BaseRequestHandler):
    """An HTTP proxy that connects every host to loopback, and sends its response in two parts."""

    def handle(self):
        head = b""
        while not head.endswith(b"\r\n\r\n"):
            head += self.request.recv(1) or b"\r\n\r\n"
        self.server.heads.append(head.decode())
        host, _, port = head.decode().split()[1].rpartition(":")
        if host == "denied.test":
            return self.request.sendall(b"HTTP/1.1 403 Forbidden\r\n\r\n")
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", int(port))) as server:
            if host == "silent.test":
                return self.request.recv(1)
            self.request.sendall(b"HTTP/1.1 200 OK\r\n")
            if select.select([self.request], [], [], 0.05)[0]:
                return None
            self.request.sendall(b"\r\n")
            other = {server: self.request, self.request: server}
            while data := (source := select.select(list(other), [], [])[0][0]).recv(65536):
                other[source].sendall(data)


@pytest.fixture
def proxy():
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Tunnel) as server:
        server.daemon_threads, server.heads = True, []
        server.place = f"127.0.0.1:{server.server_address[1]}"
        server.environment = {"HTTPS_PROXY": f"http://u:p%40@{server.place}", "NO_PROXY": "x"}
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        yield server
        server.shutdown()


@both
def test_https_proxy(ctl, member, proxy):
    def get(endpoint, *flags, **variables):
        """Returns the exit code, and the first request that the proxy has received."""
        proxy.heads.clear()
        result = run([*ctl, "--endpoints", endpoint, *flags, "get", "a"],
                     environment={**proxy.environment, **variables})
        return result.returncode, "".join(proxy.heads[:1])

    for endpoint, flags in [(f"db.test:{member.port}", []),
                            (f"db.test:{member.secure}", ["--cacert", member.ca])]:
        code, head = get(endpoint, *flags)
        assert code == 0 and head.startswith(f"CONNECT {endpoint} HTTP/1.1\r\n")
        assert "Proxy-Authorization: Basic dTpwQA==\r\n" in head
    assert get(f"db.test:{member.port}", HTTPS_PROXY="", https_proxy=f"https://{proxy.place}")[0] == 0
    assert get(member.client) == (0, "")
    # The system connects this address to loopback.
    direct = f"0.0.0.0:{member.port}"
    assert get(direct)[1] != ""
    assert get(direct, NO_PROXY="a.test, 0.0.0.0/8") == (0, "")
    assert get(direct, HTTPS_PROXY="", https_proxy="", HTTP_PROXY=proxy.place) == (0, "")


def test_proxy_failures(member, proxy):
    for host, variables, text in [
        ("denied.test", {}, "403 Forbidden"), ("silent.test", {}, "timeout connecting through proxy"),
        ("db.test", {"HTTPS_PROXY": "http://u:secret@q:x"}, "(HTTPS_PROXY)"),
    ]:
        result = run([*CTL, "--endpoints", f"{host}:{member.port}", "--dial-timeout=1s",
                      "--command-timeout=2s", "get", "a"], environment={**proxy.environment, **variables})
        assert result.returncode != 0 and text in result.stderr and "secret" not in result.stderr


def test_other_programs_use_the_proxy(member, proxy, tmp_path):
    endpoint = f"db.test:{member.port}"
    run([OURS, "snapshot", "save", "--endpoints", endpoint, tmp_path / "saved"],
        environment=proxy.environment, check=True)
    with contextlib.closing(harness.Member("proxy", environment=proxy.environment)) as front:
        front.start(command=["grpc-proxy", "start", f"--endpoints=HTTP://{endpoint}/",
                             f"--listen-addr={front.client.removeprefix('http://')}"])
        eventually(lambda: "started gRPC proxy" in front.log(), harness.READY_SECONDS, "the proxy")
        run([*CTL, "--endpoints", front.client, "put", "proxied", "1"], check=True)


# -------------------------------------------------------------------------------- names

def test_program_names(tmp_path):
    def output(name, *words):
        return subprocess.run([tmp_path / name, *words], cwd=tmp_path, capture_output=True, text=True,
                              timeout=20).stdout

    tools = {"etcdctl": ["etcdctl3", "etcdctl-3.7.1", "etcdctl.exe", "k3s-etcdctl", "etcdctlv3",
                         "EtcdCtl", "etcd-ctl", "etcd3ctl", "etcd-client"],
             "etcdutl": ["etcdutl.exe", "etcdutl-3.7", "etcdutl_linux_amd64"]}
    for tool, names in tools.items():
        for name in names:
            (tmp_path / name).symlink_to(OURS)
        # If the name of a link is not a known one, the name of its target decides.
        (tmp_path / tool[-3]).symlink_to(names[0])
        for name in [*names, tool[-3]]:
            assert output(name, "version").startswith(f"{tool} version: "), name
        assert "Usage:" in output(names[0])
    assert not (tmp_path / "default.etcd").exists()
    for name in ["etcd-3.7", "etcd.exe", "etcd-ctlplane", "server"]:
        (tmp_path / name).symlink_to(OURS)
        assert output(name, "--version").startswith("etcd Version: "), name


def test_timeout_at_a_frozen_member(start):
    member = start()
    member.pause()
    commands = ["user list", "user add a:b", "user get a", "user delete a", "user grant-role a b", "role add a",
                "role list", "role get a", "role grant-permission a read k", "lease list", "lease timetolive 1",
                "auth status", "auth disable", "txn"]
    processes = [subprocess.Popen([harness.OURS, "ctl", "--endpoints", member.client, "--command-timeout=200ms",
                                   *command.split()], stdin=subprocess.PIPE, stderr=subprocess.PIPE)
                 for command in commands]
    try:
        for process in processes:
            assert b"deadline exceeded" in process.communicate(b"\n\n\n", 30)[1] and process.returncode, process.args
    finally:
        for process in processes:
            process.kill()
