"""`healthcheck` and `diagnose` read the local socket of a member, and ignore that of another user with its name."""

import contextlib
import os
import pathlib
import re
import socket
import threading

import pytest

import harness
from harness import OURS, Member, eventually
from tls_certs import CA
from tls_member import SecureMember, tls_flags

pytestmark = [pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd has no local socket"),
              pytest.mark.skipif(os.geteuid() != 0, reason="needs root")]

MEMBER_USER, OTHER_USER = 54321, 54322


def socket_names(member: Member) -> list[str]:
    """Returns the names of the member's local sockets."""
    links = set()
    for path in pathlib.Path(f"/proc/{member.pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            links.add(os.readlink(path))
    table = pathlib.Path("/proc/net/unix").read_text(errors="replace")
    found = re.findall(r"(\d+) @(etcd-swift-[\w-]+)", table)
    return list({name for inode, name in found if f"socket:[{inode}]" in links})


class Imitation:
    """A socket of another user, which gives one response to all requests."""

    def __init__(self, name: str, body: str) -> None:
        self.response = f"HTTP/1.1 200 OK\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()
        self.socket = socket.socket(socket.AF_UNIX)
        self.socket.bind(f"\0{name}".ljust(108, "\0"))
        # The kernel records the user who calls `listen`.
        os.seteuid(OTHER_USER)
        try:
            self.socket.listen()
        finally:
            os.seteuid(0)
        self.thread = threading.Thread(target=self.serve)
        self.thread.start()

    def serve(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                with self.socket.accept()[0] as connection, contextlib.suppress(OSError):
                    connection.recv(4096)
                    connection.sendall(self.response)

    def close(self) -> None:
        self.socket.shutdown(socket.SHUT_RDWR)
        self.thread.join()
        self.socket.close()


def run_as_own_user(member: Member) -> None:
    """The capability lets the member read the program wherever it was built."""
    os.chown(member.directory, MEMBER_USER, MEMBER_USER)
    member.wrapper = ["setpriv", f"--reuid={MEMBER_USER}", "--pdeathsig=keep",
                      "--inh-caps=+dac_override", "--ambient-caps=+dac_override"]


def test_healthcheck(closing, tmp_path) -> None:
    ca = CA(tmp_path, "ca")
    flags = tls_flags(ca, ca.leaf("server", san="IP:127.0.0.1", usage="serverAuth"))
    member = closing(SecureMember("infra0", client_flags=flags))
    run_as_own_user(member)
    names = socket_names(member.start().wait_ready())
    member.kill()
    for name in names:
        for suffix in ("", "-0"):
            closing(Imitation(name + suffix, '{"health":"true"}'))
    member.start().wait_ready()

    def check(expected: str, *words: str) -> None:
        done = harness.run([OURS, "healthcheck", *flags, "--listen-client-urls", member.secure,
                            "--advertise-client-urls", member.secure, *words])
        assert done.returncode == (expected != "is healthy") and expected in done.stdout + done.stderr, done

    check("is healthy")
    member.gateway("maintenance/alarm", action="ACTIVATE", alarm="NOSPACE", memberID=1)
    check("is unhealthy: ALARM NOSPACE")
    # With a CA, it is not enough that the user listens at the port.
    check("was not checked", "--cacert", ca.cert)
    check("is unhealthy: ALARM NOSPACE", "--cacert", ca.cert, "--data-dir", member.data_dir)


def test_diagnose(closing) -> None:
    member = closing(Member("infra0"))
    absent = f"http://127.0.0.1:{harness.free_port()}"
    member.initial_cluster += f",infra1={absent}"
    run_as_own_user(member)
    member.start()
    names = eventually(lambda: socket_names(member), 20, "the local socket")
    member.kill()
    for name in names:
        closing(Imitation(name, "starting no-majority imitated advice"))

    def diagnose() -> str:
        done = harness.run([OURS, "diagnose", "--endpoints", member.client, "--dial-timeout=300ms",
                            "--command-timeout=300ms"])
        assert done.returncode != 0 and "imitated" not in done.stdout + done.stderr, done
        return done.stdout

    diagnose()
    member.start()
    eventually(lambda: absent in diagnose(), 20, "the reason of the real member")
