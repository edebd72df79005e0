"""The member as a process: signals, its log, and systemd's notifications, watchdog and socket activation."""

import json
import re
import resource
import signal
import socket
import subprocess
import sys

import pytest

import harness
import rawhttp
from discovering import Seeker
from notify_socket import NotifySocket
from tls_member import SecureMember, curl
from watching import Watch

only_ours = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd 3.4 does not do this")


def stopped_by(number):
    """Returns the exit code of a graceful stop: etcd dies of the signal, and our program exits with 0."""
    return -number if harness.TESTING_REFERENCE else 0


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT], ids=["TERM", "INT"])
@pytest.mark.smoke
def test_graceful_stop(start, number):
    member = start()
    member.put("/kept", "1")
    member.signal(number)
    assert member.wait_exit(20) == stopped_by(number)
    with pytest.raises(OSError):
        member.request("GET", "/version", timeout=1)
    member.start().wait_ready()
    assert member.value("/kept") == "1"


def test_stop_before_serving():
    """A signal stops a member at once while it waits for its peers."""
    waiting = harness.Member("infra0")
    waiting.initial_cluster = f"infra0={waiting.peer},other=http://127.0.0.1:{harness.free_port()}"
    try:
        waiting.start()
        harness.eventually(lambda: "listening for peer" in waiting.log(), harness.READY_SECONDS,
                           "its peer port")
        assert waiting.alive()
        waiting.signal(signal.SIGTERM)
        code = waiting.wait_exit(15)
        assert code == stopped_by(signal.SIGTERM)
    finally:
        waiting.close()


@only_ours
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT], ids=["TERM", "INT"])
def test_stop_during_startup(number):
    """A member handles the signal while it waits for a discovery service that does not respond. It cannot rely on the
    signal's default action, which process 1 of a container does not have."""
    with socket.create_server(("127.0.0.1", 0)) as unresponsive:
        port = unresponsive.getsockname()[1]
        waiting = Seeker("infra0", ["--discovery", f"http://127.0.0.1:{port}/v2/keys/token"])
        try:
            waiting.start()
            unresponsive.settimeout(harness.READY_SECONDS)
            connection, _ = unresponsive.accept()
            with connection:
                # The default action of SIGHUP would end the process, and systemd would not restart it.
                waiting.signal(signal.SIGHUP)
                waiting.signal(number)
                assert waiting.wait_exit(15) == 0
            assert "received signal during start" in waiting.log()
        finally:
            waiting.close()


@only_ours
def test_second_signal(start):
    """A second signal cuts short a graceful stop that waits for clients."""
    member = start()
    with rawhttp.Wire(member.address) as slow:
        slow.send(b"PUT /v2/keys/slow HTTP/1.1\r\nHost: x\r\nContent-Length: 100\r\n"
                  b"Content-Type: application/x-www-form-urlencoded\r\n"
                  b"Expect: 100-continue\r\n\r\n")
        # This response shows that the member has received the request.
        assert slow.head().status == 100
        member.signal(signal.SIGTERM)
        harness.eventually(lambda: "closing etcd server" in member.log(), 20, "the beginning of the stop")
        assert member.alive()
        member.signal(signal.SIGTERM)
        assert member.wait_exit() == 1


@pytest.mark.smoke
def test_leadership_is_transferred():
    """After SIGTERM, the leader ends only when it has a successor, so that no election timeout passes."""
    # A busy machine must cause no further election.
    with harness.Cluster(3, flags=["--election-timeout", "5000"]) as cluster:
        leader, others = cluster.leader(), cluster.followers()
        term = int(leader.get("/").header("X-Raft-Term"))
        assert leader.terminate() == stopped_by(signal.SIGTERM)
        assert re.search("leadership transfer finished|finished leadership transfer", leader.log())
        for member in others:
            assert member.put("/handover", "1").status in (200, 201)
            assert int(member.get("/").header("X-Raft-Term")) == term + 1


def test_ready_means_serving(tmp_path):
    with NotifySocket(tmp_path) as systemd:
        cluster = harness.Cluster(3)
        try:
            first, *others = cluster.members
            first.environment = {"NOTIFY_SOCKET": systemd.path}
            first.start()
            assert not systemd.collect(2, "READY=1"), "ready without a quorum"
            for member in others:
                member.start()
            assert systemd.collect(harness.READY_SECONDS, "READY=1")
            assert first.request("GET", "/health").status == 200
            assert systemd.lines.count("READY=1") == 1
        finally:
            cluster.close()


@only_ours
def test_status_and_stopping(tmp_path):
    with NotifySocket(tmp_path) as systemd:
        member = harness.single(environment={"NOTIFY_SOCKET": systemd.path})
        try:
            assert systemd.collect(harness.READY_SECONDS, "READY=1")
            assert any(line.startswith("STATUS=") for line in systemd.lines)
            member.terminate()
            assert systemd.collect(harness.READY_SECONDS, "STOPPING=1")
            order = systemd.lines.index
            assert order("READY=1") < order("STOPPING=1")
        finally:
            member.close()


@only_ours
def test_watchdog(tmp_path):
    """The member pings the watchdog while it serves, but not while it is paused, as by a debugger."""
    with NotifySocket(tmp_path) as systemd:
        member = harness.single(
            environment={"NOTIFY_SOCKET": systemd.path, "WATCHDOG_USEC": "1000000"})
        try:
            for _ in range(3):
                systemd.lines.clear()
                assert systemd.collect(harness.READY_SECONDS, "WATCHDOG=1")
            member.pause()
            systemd.collect(0.2)
            systemd.lines.clear()
            systemd.collect(1.5)
            assert "WATCHDOG=1" not in systemd.lines
            member.resume()
            assert systemd.collect(harness.READY_SECONDS, "WATCHDOG=1")
        finally:
            member.close()


@only_ours
def test_watchdog_during_the_check_for_corruption(tmp_path, closing):
    first, second = closing(harness.Cluster(2)).start().members
    for member in (first, second):
        member.kill()
    with NotifySocket(tmp_path) as systemd, socket.create_server(harness.address_of(second.peer)) as peer:
        first.environment = {"NOTIFY_SOCKET": systemd.path, "WATCHDOG_USEC": "100000"}
        first.start(extra=["--feature-gates=InitialCorruptCheck=true"])
        peer.settimeout(harness.READY_SECONDS)
        # The peer closes all connections, but leaves the request for its hash open.
        while b"hashkv" not in (connection := closing(peer.accept()[0])).recv(4096):
            connection.close()
            systemd.collect(0.01)
        systemd.collect(0.1)
        for _ in range(3):
            systemd.lines.clear()
            assert systemd.collect(harness.READY_SECONDS, "WATCHDOG=1")
        assert "initial corruption check" not in first.current_log()


@only_ours
def test_inherited_socket_of_a_tls_url_takes_no_plain_text(closing):
    member = closing(SecureMember("infra0", client_flags=["--auto-tls"]))
    helper = str(harness.ROOT / "Tests/IntegrationTests/support/activate.py")
    sockets = [f"client={url.split('//')[1]}" for url in (member.secure, member.client)]
    member.wrapper = [sys.executable, helper, ",".join(sockets)]
    member.start().wait_ready()
    assert curl(f"{member.secure}/version")[0] == 200
    assert curl(f"{member.secure.replace('https', 'http')}/version")[0] != 200


@only_ours
def test_wildcard_includes_ipv4_with_bindv6only(closing):
    prepare = "ip link set lo up; echo 1 >/proc/sys/net/ipv6/bindv6only"
    if harness.run(["unshare", "--net", "sh", "-ec", prepare]).returncode:
        pytest.skip("needs a network namespace with IPv6")
    member = closing(harness.Member("infra0"))
    member.wrapper = ["unshare", "--net", "sh", "-ec", prepare + '; exec "$@"', "sh"]
    member.start(extra=["--listen-client-urls", member.client.replace("127.0.0.1", "0.0.0.0")])
    harness.eventually(lambda: "ready to serve client requests" in member.log(), harness.READY_SECONDS, "the startup")
    fetched = harness.run(["nsenter", "-t", str(member.pid), "-n", "curl", "-sf", f"{member.client}/version"])
    assert "etcdserver" in fetched.stdout


@only_ours
@pytest.mark.parametrize("name", ["client", "unknown"])
def test_socket_activation(name):
    """systemd opens the client port, and connections that arrive before the startup are served. systemd 219 does not
    name the socket."""
    member = harness.Member("infra0")
    host, port = member.address
    helper = str(harness.ROOT / "Tests/IntegrationTests/support/activate.py")
    member.wrapper = [sys.executable, helper, f"{name}={host}:{port}"]
    member.start()
    try:
        member.wait_ready()
        assert member.put("/activated", "1").status == 201
        assert member.terminate() == 0
    finally:
        member.close()


@pytest.mark.smoke
def test_log_is_json(start):
    """Each line is one object with its keys in zap's order, so that parsers of etcd's log can read it."""
    flags = ["--logger=zap"] if harness.TESTING_REFERENCE else []
    member = start(flags=flags)
    member.put("/k", "1")
    member.terminate()
    lines = member.log().splitlines()[1:]
    if harness.TESTING_REFERENCE:
        lines = [line for line in lines if line.startswith("{")]
    assert len(lines) > 3
    messages = []
    for line in lines:
        entry = json.loads(line)
        keys = [key for key in entry if key != "logger"]
        assert keys[0] == "level" and keys[1] == "ts" and "msg" in keys[2:4], line
        assert entry["level"] in ("debug", "info", "warn", "error")
        assert re.fullmatch(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3,6}(Z|[+-]\d{4})", entry["ts"])
        messages.append(entry["msg"])
    if not harness.TESTING_REFERENCE:
        # Monitoring tools look for this since etcd 3.5.
        assert any("ready to serve client requests" in message for message in messages)
    assert any("published" in message for message in messages)


@only_ours
def test_log_level_and_file(start, tmp_path):
    path = tmp_path / "etcd.log"
    member = start(flags=["--log-outputs", str(path), "--log-level", "warn"])
    member.terminate()
    for line in path.read_text().splitlines():
        assert json.loads(line)["level"] not in ("debug", "info")


def first_read(member, path):
    """Returns the value of the first quorum read that succeeds. One may be lost with a change of the term."""
    return harness.eventually(lambda: member.value(path, "?quorum=true"), 30, "a quorum read")


def test_cluster_serves_while_a_follower_is_paused():
    """SIGSTOP imitates a hanging machine. The other members serve, and the follower catches up afterwards."""
    with harness.Cluster(3) as cluster:
        paused = cluster.followers()[0]
        paused.pause()
        try:
            active = next(m for m in cluster.members if m is not paused)
            for number in range(50):
                assert active.put("/paused", str(number)).status in (200, 201)
        finally:
            paused.resume()
        assert first_read(paused, "/paused") == "49"


def test_paused_leader_is_replaced():
    """After SIGSTOP of the leader, another member is elected. The old leader serves no stale quorum
    read when it resumes."""
    with harness.Cluster(3) as cluster:
        cluster.write_anywhere("/stale", "old")
        leader = cluster.leader()
        others = [m for m in cluster.members if m is not leader]
        leader.pause()
        try:
            def write():
                return rawhttp.request(others[0].address, "PUT", "/v2/keys/stale",
                                       form={"value": "new"}, timeout=2).status == 200
            harness.eventually(write, 20, "a write after the leader hangs")
        finally:
            leader.resume()
        assert first_read(leader, "/stale") == "new"


def test_watches_end_with_the_member(start):
    member = start()
    watches = [Watch(member, f"/w{n}") for n in range(20)]
    assert member.terminate(20) == stopped_by(signal.SIGTERM)
    for watch in watches:
        watch.wire.close()


def crash(directory, words, secret, is_up):
    """Starts a program that may dump core, and aborts it once it is up. Returns whether there is a core dump, and
    whether the dump contains the secret."""
    def allow():
        _, most = resource.getrlimit(resource.RLIMIT_CORE)
        resource.setrlimit(resource.RLIMIT_CORE, (most, most))

    directory.mkdir()
    child = subprocess.Popen(words, cwd=directory, preexec_fn=allow, stdout=subprocess.DEVNULL,
                             stderr=subprocess.DEVNULL)
    try:
        is_up()
    finally:
        def has_ended():
            # The first signal may only make Swift print a backtrace.
            child.send_signal(signal.SIGABRT)
            return child.poll()
        assert harness.eventually(has_ended, 30, "the end", pause=0.5) == -signal.SIGABRT
    images = [path.read_bytes() for path in directory.glob("core*")]
    return bool(images), any(secret in image for image in images)


@only_ours
def test_no_core_dump(tmp_path):
    """Memory and registers hold passwords and values: a crash must not write them to disk."""
    secret = b"".join(b"%c-" % letter for letter in b"confidential")
    holder = ("import time; held = '-'.join('confidential') + '-'; open('up', 'w').close(); "
              "time.sleep(60)")
    dumps, is_told = crash(tmp_path / "other", [sys.executable, "-c", holder], secret,
                           lambda: harness.eventually(
                               (tmp_path / "other" / "up").exists, 20, "the other program"))
    if not dumps:
        pytest.skip("this machine writes core dumps elsewhere, or none")
    assert is_told
    member = harness.Member("infra0")

    def is_up():
        harness.eventually(lambda: member.request("GET", "/health").status == 200,
                           harness.READY_SECONDS, "health")
        assert member.put("/secret", secret.decode()).status == 201

    try:
        words = [member.binary, *member.standard_flags()]
        dumps, _ = crash(tmp_path / "ours", words, secret, is_up)
        assert not dumps
    finally:
        member.close()
