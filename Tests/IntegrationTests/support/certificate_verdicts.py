"""Presents a table of certificates to a member, both as its clients and as the peers that it dials, and reports which
certificates it accepts. The table is in EtcdNetTests/testdata/certificates.json."""

import concurrent.futures
import json
import pathlib
import socket
import ssl
import tempfile
import threading

import harness
from tls_member import SecureMember

RECORDED = pathlib.Path(__file__).parents[2] / "Network/EtcdNetTests/testdata/certificates.json"
SECONDS = 30


def pem(chain, key=""):
    """Returns the PEM text for a chain of base64-encoded certificates, followed by the key."""
    blocks = [f"-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n" for text in chain]
    return "".join(blocks) + key


def context(purpose, pem, version=None):
    made = ssl.SSLContext(purpose)
    if purpose == ssl.PROTOCOL_TLS_CLIENT:
        made.check_hostname = False
    made.verify_mode = ssl.CERT_NONE
    # Weak keys are for the member to reject, not for this side.
    made.set_ciphers("ALL:@SECLEVEL=0")
    if version:
        made.maximum_version = version
    with tempfile.NamedTemporaryFile("w", suffix=".pem") as file:
        file.write(pem)
        file.flush()
        made.load_cert_chain(file.name)
    return made


def ask(url, text, version):
    """Returns the client's local port, and whether the member serves a client with this certificate."""
    with socket.create_connection(harness.address_of(url), timeout=SECONDS) as wire:
        port = wire.getsockname()[1]
        try:
            with context(ssl.PROTOCOL_TLS_CLIENT, text, version).wrap_socket(wire) as secure:
                secure.sendall(b"GET /version HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")
                return port, secure.recv(16).startswith(b"HTTP/1.1 200")
        except OSError:
            return port, False


class DialledServer:
    """A server that presents one certificate, and records whether the member that dials it sends a request."""

    def __init__(self, pem):
        self.context = context(ssl.PROTOCOL_TLS_SERVER, pem)
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        self.accepted = None
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def run(self):
        while self.accepted is None:
            try:
                wire, _ = self.listener.accept()
            except OSError:
                return
            wire.settimeout(SECONDS)
            try:
                with self.context.wrap_socket(wire, server_side=True) as secure:
                    if secure.recv(1):
                        self.accepted = True
            except ssl.SSLError as error:
                # Only a TLS alert is a rejection. Without one, the member has merely disconnected.
                if "ALERT" in str(error):
                    self.accepted = False
            except OSError:
                pass
        self.listener.close()

    def close(self):
        if self.accepted is None:
            self.listener.shutdown(socket.SHUT_RDWR)
        self.thread.join()


class Shown:
    """Presents all certificates of a table to members that run `binary`."""

    def __init__(self, table, binary, directory, environment=None):
        self.cases = {title: (pem(case["chain"], table["keys"][case["key"]]), case["host"])
                      for title, case in table["cases"].items()}
        own, _ = self.cases["purpose client server"]
        for name, text in [("bundle", pem(table["bundle"])), ("own", own)]:
            (directory / name).write_text(text)
        self.members = []
        for number in range(2):
            flags = [f"--{side}{name}" for side in ("", "peer-") for name in (
                f"cert-file={directory}/own", f"key-file={directory}/own",
                f"trusted-ca-file={directory}/bundle", "client-cert-auth")]
            self.members.append(SecureMember(f"own{number}", binary, client_flags=flags[:4],
                                             peer_flags=flags[4:], environment=environment))

    def verdicts(self, dialled=None):
        """Returns whether each certificate is accepted, by title and port. The client port is tested with TLS 1.3, and
        the peer port with TLS 1.2. `dialled` names the servers that the member must have dialled."""
        servers = {title: DialledServer(text) for title, (text, _) in self.cases.items()}
        alone, crowded = self.members
        crowded.initial_cluster += "".join(
            f",m{server.port}=https://{self.cases[title][1]}:{server.port}"
            for title, server in servers.items())
        try:
            crowded.start()
            alone.start().wait_ready()
            found = {title: {} for title in self.cases}
            self.ports = {}
            for side, url, version in [("client", alone.secure, ssl.TLSVersion.TLSv1_3),
                                       ("peer", alone.peer, ssl.TLSVersion.TLSv1_2)]:
                texts = [text for text, _ in self.cases.values()]
                with concurrent.futures.ThreadPoolExecutor(8) as pool:
                    answers = pool.map(lambda text, url=url, version=version: ask(url, text, version),
                                       texts)
                    for title, (port, accepted) in zip(self.cases, answers):
                        found[title][side] = accepted
                        self.ports[port] = title, side
            wanted = [servers[title] for title in (servers if dialled is None else dialled)]
            try:
                harness.eventually(lambda: all(server.accepted is not None for server in wanted),
                                   15 if dialled is None else 60, "a verdict on every dialled member")
            except AssertionError:
                assert dialled is None
            for title, server in servers.items():
                found[title]["dialled"] = server.accepted
            return found
        finally:
            for server in servers.values():
                server.close()

    def reasons(self):
        """Returns why certificates were rejected, by title and port, from the log."""
        found = {}
        for line in self.members[0].log().splitlines():
            if "rejected connection" in line:
                entry = json.loads(line)
                place = self.ports.get(int(entry["remote-addr"].rpartition(":")[2]))
                found[place] = entry["error"]
        return found

    def close(self):
        for member in self.members:
            member.close()
