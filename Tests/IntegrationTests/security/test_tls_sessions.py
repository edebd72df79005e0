"""A resumed TLS session is verified like a new one, on every port. RSA key exchange is off by default."""

import contextlib
import datetime
import http.client
import json
import pathlib
import socket
import ssl
import subprocess
import time

import pytest

import harness
from tls_certs import CA, Pair
from tls_member import SecureMember, tls_flags

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd does not reload its CAs")
VERSIONS = [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3]


class Visitor:
    """A client that keeps every session that it receives, also from a connection that failed."""

    def __init__(self, url, pair, version, source="127.0.0.1"):
        self.url, self.source, self.session, self.resumed = url, source, None, False
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.context.check_hostname = False
        self.context.verify_mode = ssl.CERT_NONE
        self.context.minimum_version = self.context.maximum_version = version
        self.context.load_cert_chain(pair.cert, pair.key)

    def __repr__(self):
        return f"{self.url} {self.context.maximum_version.name}"

    def is_served(self):
        plain = socket.create_connection(harness.address_of(self.url), 15, (self.source, 0))
        with self.context.wrap_socket(plain, session=self.session,
                                      do_handshake_on_connect=False) as wire:
            try:
                wire.do_handshake()
                self.resumed = wire.session_reused
                wire.sendall(b"GET /nothing HTTP/1.1\r\nHost: a\r\n\r\n")
                return wire.recv(100).startswith(b"HTTP/1.1")
            except OSError:
                return False
            finally:
                # Without a cipher suite there is no session to read.
                with contextlib.suppress(ValueError):
                    if wire.session and wire.session.has_ticket:
                        self.session = wire.session


class World:
    """A member and both proxies, whose five kinds of ports trust one CA."""

    def __init__(self, directory, closing):
        self.ca = CA(directory, "ca")
        self.middle = CA(directory, "middle", parent=self.ca)
        self.server = self.ca.leaf("server", san="IP:127.0.0.1", usage="serverAuth,clientAuth")
        crl = self.ca.revoke()
        client = [*tls_flags(self.ca, self.server), "--client-crl-file", crl]
        self.member = closing(SecureMember(
            "infra0", client_flags=client, metrics=True,
            peer_flags=[*tls_flags(self.ca, self.server, peer=True), "--peer-crl-file", crl]))
        self.member.start().wait_ready()
        v2, grpc = (f"127.0.0.1:{harness.free_port()}" for _ in range(2))
        proxies = [closing(harness.Member(name)) for name in ("v2", "grpc")]
        proxies[0].start(command=[
            "--proxy=on", "--data-dir", proxies[0].data_dir, f"--listen-client-urls=https://{v2}",
            f"--initial-cluster=a=http://127.0.0.1:{harness.free_port()}", *client])
        proxies[1].start(command=[
            "grpc-proxy", "start", f"--listen-addr={grpc}", f"--endpoints={self.member.client}",
            *(word for word in client if word != "--client-cert-auth")])
        for proxy, line in zip(proxies, ("v2 proxy started", "started gRPC proxy")):
            harness.eventually(lambda: line in proxy.log(), 40, line)
        self.urls = [self.member.secure, self.member.peer, self.member.metrics,
                     f"https://{v2}", f"https://{grpc}"]

    def visitors(self, pair):
        """Returns clients that have resumed a session on each port and with each version."""
        found = [Visitor(url, pair, version) for url in self.urls for version in VERSIONS]
        for visitor in found:
            assert visitor.is_served() and visitor.is_served() and visitor.resumed, visitor
        return found


@pytest.fixture
def world(tmp_path, closing):
    return World(tmp_path, closing)


def ever_served(visitors):
    return [visitor for visitor in visitors if any([visitor.is_served() for _ in range(3)])]


def test_revoked(world):
    leaf = world.ca.leaf("leaf")
    doomed = world.visitors(world.middle.leaf("below", with_chain=True)) + world.visitors(leaf)
    others = world.visitors(world.ca.leaf("other"))
    world.ca.revoke(world.middle, leaf)
    assert ever_served(doomed) == []
    assert all(visitor.is_served() for visitor in others)
    harness.eventually(lambda: "revoked" in world.member.log(), 10, "the reason in the log")


def test_revocation_closes_open_connections(world):
    """This includes resumed connections, which have presented no chain. It needs no signal and no new connection."""
    def connect(pair):
        wires = []
        for visitor in world.visitors(pair):
            for session in (None, visitor.session):
                plain = socket.create_connection(harness.address_of(visitor.url), 15)
                wires.append(stack.enter_context(visitor.context.wrap_socket(plain, session=session)))
                assert wires[-1].session_reused == (session is not None) and is_served(wires[-1])
        return wires

    def is_served(wire):
        try:
            wire.sendall(b"GET /nothing HTTP/1.1\r\nHost: a\r\n\r\n")
            response = http.client.HTTPResponse(wire)
            response.begin()
            response.read()
            return True
        except (ConnectionError, ssl.SSLError):
            return False

    leaf = world.ca.leaf("leaf")
    with contextlib.ExitStack() as stack:
        doomed = connect(world.middle.leaf("below", with_chain=True)) + connect(leaf)
        others = connect(world.ca.leaf("other"))
        world.ca.revoke(world.middle, leaf)
        harness.eventually(lambda: not any(map(is_served, doomed)), 20, "closed connections")
        assert all(map(is_served, others))
    harness.eventually(lambda: "revoked" in world.member.log(), 10, "the reason in the log")


def test_revoked_while_the_certificate_cannot_be_reloaded(world):
    doomed = world.visitors(world.middle.leaf("below", with_chain=True))
    others = world.visitors(world.ca.leaf("other"))
    with open(world.server.key, "w"):
        pass
    world.ca.revoke(world.middle)
    assert [visitor for visitor in doomed if visitor.is_served()] == []
    assert all(visitor.is_served() for visitor in others)


@pytest.mark.parametrize("der", [False, True])
@pytest.mark.long_except("False")
def test_several_revocation_lists_in_a_file(world, der):
    leaf, below = world.ca.leaf("leaf"), world.middle.leaf("below", with_chain=True)
    doomed = world.visitors(leaf) + world.visitors(below)
    others = world.visitors(world.ca.leaf("other"))
    lists = [pathlib.Path(issuer.revoke(pair, der=der)).read_bytes()
             for issuer, pair in ((world.middle, below), (world.ca, leaf))]
    pathlib.Path(world.ca.crl_file).write_bytes(
        b"".join(lists) + (b"\n" if der else pathlib.Path(world.ca.cert).read_bytes()))
    assert ever_served(doomed) == []
    world.member.kill()
    world.member.start().wait_ready()
    assert ever_served(doomed) == []
    assert all(visitor.is_served() for visitor in others)


def test_invalid_files_are_reported(world):
    """An invalid revocation list may revoke any certificate, so none is accepted. If a key is
    invalid, the previous key stays in use."""
    def is_reported(failing):
        page = world.member.request("GET", "/metrics").body.decode()
        return all(f'etcd_swift_tls_reload_failing{{side="{side}"}} {failing}' in page for side in ("client", "peer"))

    def is_diagnosed():
        done = harness.run([harness.OURS, "diagnose", "-w", "json", "--endpoints", world.member.client])
        return "tls-files-invalid" in [each["name"] for each in json.loads(done.stdout)["findings"]]
    visitors = world.visitors(world.ca.leaf("leaf"))
    for path, served in ((world.ca.crl_file, []), (world.server.key, visitors), (world.ca.cert, visitors)):
        path = pathlib.Path(path)
        good = path.read_bytes()
        path.write_bytes(good[:len(good) // 2])
        assert ever_served(visitors) == served and is_reported(1), path
        # `diagnose` reads only that metric, so one file is enough for it.
        assert served or is_diagnosed()
        path.write_bytes(good)
        assert ever_served(visitors) == visitors and is_reported(0), path
    assert not is_diagnosed()
    assert "revocation list; rejecting all certificates" in world.member.log()


@pytest.mark.smoke
def test_another_ca(world, tmp_path):
    doomed = world.visitors(world.ca.leaf("leaf"))
    Pair(tmp_path, "ca").install(CA(tmp_path, "next"))
    assert ever_served(doomed) == []


def test_expired_and_other_address(world):
    bound = world.ca.leaf("bound", san="IP:127.0.0.1")
    moved = [v for v in world.visitors(bound) if v.url in (world.member.peer, world.member.metrics)]
    for visitor in moved:
        visitor.source = "127.0.0.2"
    assert ever_served(moved) == []
    end = time.time() + 8
    dates = [datetime.datetime.fromtimestamp(moment, datetime.timezone.utc).strftime("%y%m%d%H%M%SZ")
             for moment in (end - 3600, end)]
    doomed = world.visitors(world.ca.leaf("brief", dates=dates))
    harness.eventually(lambda: time.time() > end + 1, 20, "the expiry")
    assert ever_served(doomed) == []


def test_names_that_are_not_allowed(tmp_path, closing):
    ca = CA(tmp_path, "ca")
    server = ca.leaf("server", san="IP:127.0.0.1", usage="serverAuth,clientAuth")
    member = closing(SecureMember(
        "infra0", client_flags=[*tls_flags(ca, server), "--client-cert-allowed-hostname=a.test"],
        peer_flags=[*tls_flags(ca, server, peer=True), "--peer-cert-allowed-cn=server"]))
    member.start().wait_ready()
    pair = ca.leaf("stranger")
    assert ever_served([Visitor(url, pair, version) for url in (member.secure, member.peer)
                        for version in VERSIONS]) == []


@pytest.mark.parametrize("listed", [False, True])
def test_rsa_key_exchange(tmp_path, closing, listed):
    pair = Pair(tmp_path, "rsa")
    subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=rsa",
                    "-keyout", pair.key, "-out", pair.cert], check=True, capture_output=True)
    suites = "TLS_RSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"
    member = closing(SecureMember(
        "infra0", client_flags=["--cert-file", pair.cert, "--key-file", pair.key],
        peer_flags=["--peer-cert-file", pair.cert, "--peer-key-file", pair.key],
        flags=["--cipher-suites", suites] if listed else [])).start().wait_ready()
    for url in (member.secure, member.peer):
        for ciphers, expected in (("kRSA", listed), ("ECDHE", True)):
            visitor = Visitor(url, pair, ssl.TLSVersion.TLSv1_2)
            visitor.context.set_ciphers(ciphers)
            assert visitor.is_served() == expected, (url, ciphers)
