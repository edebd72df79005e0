"""A client that was given https never continues at an http URL that it learns."""

import contextlib
import http.server
import socket
import ssl
import threading

import pytest

import harness
from auth_tools import CHEAP, enable_v3
from harness import OURS, Member, eventually, free_port, run
from tls_certs import CA
from tls_member import SecureMember, tls_flags, curl
from v3_client import Client
from v3_proxy import Proxy

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="about our refusals")
REFUSAL = "not moving from https to "


class Trap:
    """An http URL that only notices connections."""

    def __init__(self):
        self.socket = socket.create_server(("127.0.0.1", free_port()))
        self.socket.setblocking(False)
        self.url = "http://%s:%d" % self.socket.getsockname()

    def was_used(self):
        with contextlib.suppress(BlockingIOError):
            self.socket.accept()[0].close()
            return True
        return False

    def close(self):
        self.socket.close()


@pytest.fixture(scope="module")
def keys(tmp_path_factory):
    ca = CA(str(tmp_path_factory.mktemp("keys")), "ca")
    return ca, ca.leaf("server", cn="", san="IP:127.0.0.1", usage="serverAuth,clientAuth")


@pytest.fixture
def trap(closing):
    return closing(Trap())


@pytest.fixture
def advertising(closing, keys):
    """advertising(*urls) returns a member with TLS that advertises these URLs. {secure} stands for its real URL."""
    def make(*urls, peer_tls=False, ready=True, name="m"):
        member = closing(SecureMember(
            name, client_flags=tls_flags(*keys, auth=False), flags=CHEAP,
            peer_flags=tls_flags(*keys, peer=True, auth=False) if peer_tls else ()))
        member.flags += ["--advertise-client-urls", ",".join(urls).format(secure=member.secure)]
        return member.start().wait_ready() if ready else member
    return make


def tls(keys, names=("--cacert", "--cert", "--key")):
    return [f"{name}={path}" for name, path in zip(names, (keys[0].cert, keys[1].cert, keys[1].key))]


def ctl(keys, member, *words):
    return run([OURS, "ctl", "--endpoints", member.secure, *tls(keys), *words])


def test_join(advertising, trap, keys, closing, tmp_path):
    member = advertising(trap.url)
    with Client(member.client) as client:
        enable_v3(client)
    (tmp_path / "password").write_text("p")
    new = closing(Member("new"))
    new.start(command=[
        *new.standard_flags()[:-4], *tls_flags(*keys, auth=False), "--join", member.secure,
        "--join-user=root", f"--join-password-file={tmp_path}/password"])

    def has_voted():
        assert not trap.was_used()
        lines = ctl(keys, member, "--user=root:p", "member", "list").stdout.splitlines()
        return len(lines) == 2 and all(line.endswith("false") for line in lines)
    eventually(has_voted, 40, "the promotion", pause=0.3)
    assert not trap.was_used()


@pytest.mark.parametrize("has_https", [True, False])
def test_etcdctl(advertising, trap, keys, has_https):
    member = advertising(trap.url, *["{secure}"] * has_https)
    for words in (["endpoint", "health"], ["endpoint", "status"], ["endpoint", "hashkv"], ["defrag"]):
        ended = ctl(keys, member, *words, "--cluster")
        assert not trap.was_used()
        assert REFUSAL + trap.url in ended.stderr and (ended.returncode == 0) == has_https, ended
    for words in (["set", "k", "v"], ["cluster-health"]):
        ended = run([OURS, "ctl", "--endpoints", member.secure,
                     *tls(keys, ("--ca-file", "--cert-file", "--key-file")), *words],
                    environment={"ETCDCTL_API": "2"})
        assert not trap.was_used()
        assert (ended.returncode == 0) == (has_https or words[0] == "set"), ended


def test_diagnose(advertising, trap, keys):
    first, second = members = [advertising(url, ready=False, name=name)
                               for name, url in (("a", "{secure}"), ("b", trap.url))]
    for member in members:
        member.initial_cluster = f"a={first.peer},b={second.peer}"
        member.start()
    first.wait_ready(others=members)
    report = run([OURS, "diagnose", "--endpoints", first.secure, *tls(keys)]).stdout
    assert not trap.was_used()
    assert REFUSAL + trap.url in " ".join(report.split()) and "does not respond" not in report


def test_grpc_proxy(advertising, trap, keys, closing):
    member = advertising(trap.url)
    proxy = closing(Proxy(OURS, [member.secure], [
        *tls(keys), "--endpoints-auto-sync-interval=100ms"])).start()
    eventually(lambda: REFUSAL + trap.url in proxy.log() or "autoSync" in proxy.log(), 20, "a sync")
    assert closing(Client(proxy.client)).call("Put", key="k").ok
    assert not trap.was_used()


@pytest.mark.parametrize("has_https, peer_tls", [(True, True), (True, False), (False, True)])
def test_v2_proxy(advertising, trap, keys, closing, has_https, peer_tls):
    member = advertising(trap.url, *["{secure}"] * has_https, peer_tls=peer_tls)
    proxy, url = closing(Member("proxy")), f"https://127.0.0.1:{free_port()}"
    proxy.start(command=[
        "--proxy=on", "--data-dir", proxy.data_dir, "--listen-client-urls", url,
        f"--initial-cluster=a={member.peer}", *tls_flags(*keys, auth=False),
        *tls_flags(*keys, peer=True, auth=False)])
    eventually(lambda: "started listening" in proxy.log(), 40, "the proxy")
    assert REFUSAL + trap.url in proxy.log()
    assert {curl(f"{url}/v2/keys/", pair=keys[1])[0] for _ in range(8)} == {200 if has_https else 503}
    assert not trap.was_used()


@pytest.fixture
def redirecting(trap, keys):
    """An https URL that redirects to the trap."""
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(307)
            self.send_header("Location", trap.url + self.path)
            self.send_header("Content-Length", "0")
            self.end_headers()

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(keys[1].cert, keys[1].key)
    with http.server.ThreadingHTTPServer(("127.0.0.1", free_port()), Handler) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield "https://%s:%d" % server.server_address
        server.shutdown()


def test_redirect_of_etcdctl(redirecting, trap, keys):
    ended = run([OURS, "ctl", "--endpoints", redirecting, "--ca-file", keys[0].cert, "-u", "root:p",
                 "get", "k"], environment={"ETCDCTL_API": "2"})
    assert not trap.was_used() and REFUSAL + trap.url in ended.stderr


def test_redirect_of_discovery(redirecting, trap, keys, closing):
    member = closing(Member("m", environment={"SSL_CERT_FILE": keys[0].cert}))
    member.start(command=[*member.standard_flags()[:-4], f"--discovery={redirecting}/token"])
    eventually(lambda: trap.was_used() or not member.alive(), 40, "the end of the startup")
    assert REFUSAL + trap.url in member.log()


def test_password_of_an_https_proxy(trap):
    place = trap.url.removeprefix("http://")
    ended = run([OURS, "ctl", "--endpoints=db.test:1", "--command-timeout=1s", "get", "k"],
                environment={"HTTPS_PROXY": f"https://u:p@{place}", "NO_PROXY": "x"})
    assert not trap.was_used() and "HTTPS_PROXY has a password" in ended.stderr
