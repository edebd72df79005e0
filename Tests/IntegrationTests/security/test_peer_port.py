"""`config check`, the startup log and `diagnose` warn if clients can use the peer port."""

import json
import pathlib
import shutil

import pytest

import harness
from tls_certs import CA
from tls_member import SecureMember, tls_flags, curl

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd has no such warnings")
SHARED, OPEN = "the peer port accepts the certificates of clients", "needs none"
BOTH = {"san": "IP:127.0.0.1", "usage": "serverAuth,clientAuth"}


def findings(*words):
    report = json.loads(harness.run([harness.OURS, "diagnose", "-w", "json", *words]).stdout)
    return {finding["name"]: finding["evidence"] for finding in report["findings"]}


def test_config_check(tmp_path):
    root = CA(tmp_path, "ca")
    below = CA(tmp_path, "below", parent=root)
    beside = CA(tmp_path, "beside", parent=root)
    (tmp_path / "other").mkdir()
    namesake = CA(tmp_path / "other", "ca")
    copy = shutil.copy(root.cert, tmp_path / "copy.pem")
    bundle = tmp_path / "bundle.pem"
    bundle.write_text(pathlib.Path(namesake.cert).read_text() + pathlib.Path(root.cert).read_text())

    own = CA(tmp_path, "unrelated").leaf("own", **BOTH)

    def warnings(clients, peers, *more, peer_url="https://0.0.0.0:2380"):
        result = harness.run([
            harness.OURS, "config", "check", "--listen-client-urls=https://0.0.0.0:2379",
            "--advertise-client-urls=https://127.0.0.1:2379", f"--cert-file={own.cert}", f"--key-file={own.key}",
            f"--listen-peer-urls={peer_url}", "--initial-advertise-peer-urls=https://127.0.0.1:2380",
            f"--peer-cert-file={own.cert}", f"--peer-key-file={own.key}", f"--trusted-ca-file={clients}",
            f"--peer-trusted-ca-file={peers}", *more])
        assert result.returncode == 0, result
        return [text for text in (SHARED, OPEN) if text in result.stdout]
    for clients, peers in ((root.cert, root.cert), (root.cert, copy), (root.cert, bundle),
                           (bundle, root.cert), (below.cert, root.cert)):
        assert warnings(clients, peers) == [SHARED], (clients, peers)
    assert warnings("", "", "--client-cert-auth", "--peer-client-cert-auth") == [SHARED]
    for clients, peers in ((root.cert, namesake.cert), (below.cert, beside.cert), ("", root.cert), ("", "")):
        assert warnings(clients, peers) == [], (clients, peers)
    assert warnings(root.cert, root.cert, "--peer-cert-allowed-cn=member") == []
    assert warnings(root.cert, "") == [OPEN]
    assert warnings(root.cert, namesake.cert, peer_url="http://0.0.0.0:2380") == [OPEN]
    assert warnings(root.cert, "", peer_url="http://127.0.0.1:2380") == []


@pytest.mark.parametrize("shared", [True, False])
def test_startup_and_diagnose(tmp_path, closing, shared):
    clients = CA(tmp_path, "ca")
    peers = clients if shared else CA(tmp_path, "peer-ca")
    application = clients.leaf("application")
    member = closing(SecureMember(
        "infra0", client_flags=tls_flags(clients, clients.leaf("member", **BOTH)),
        peer_flags=tls_flags(peers, peers.leaf("peer", **BOTH), peer=True)))
    member.start().wait_ready()
    assert (curl(member.peer + "/members", pair=application)[0] == 200) == shared
    assert (SHARED in member.log()) == shared
    found = findings("--endpoints", member.secure, "--cacert", clients.cert,
                     "--cert", application.cert, "--key", application.key)
    assert (f"{member.peer} accepts" in found.get("peer-port", "")) == shared
    member.terminate()
    settings = tmp_path / "settings"
    settings.write_text(harness.run(
        [harness.OURS, "config", "print", *member.standard_flags(), *member.flags]).stdout)
    assert ("peer-port" in findings("--config-file", str(settings))) == shared


def test_users_beside_an_open_peer_port(closing):
    # This name of a loopback address stands for an address that other hosts can reach.
    member = closing(harness.Member(
        "infra0", peer=f"http://[::ffff:127.0.0.1]:{harness.free_port()}", flags=["--bcrypt-cost=4"]))
    member.start().wait_ready()
    assert "peer-port" not in findings("--endpoints", member.client)
    for words in (["user", "add", "root:pw"], ["user", "grant-role", "root", "root"], ["auth", "enable"]):
        harness.run([harness.OURS, "ctl", "--endpoints", member.client, *words], check=True)
    found = findings("--endpoints", member.client, "--user", "root:pw")
    assert "needs no certificate, while clients need a user" in found["peer-port"]
    warning = "users are enabled, but the peer port needs no certificate"
    assert warning not in member.log()
    member.terminate()
    member.start()
    harness.eventually(lambda: warning in member.log(), 40, "the warning")
