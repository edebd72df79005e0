"""`config check` loads the TLS files as a startup does, and verifies the certificates as the other side would."""

import pytest

import harness
from tls_certs import CA

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd has no such command")
BOTH = {"san": "IP:127.0.0.1", "usage": "serverAuth,clientAuth"}


def test_certificates(tmp_path):
    ca, other = CA(tmp_path, "ca"), CA(tmp_path, "other")
    good, weak = ca.leaf("good", **BOTH), ca.leaf("weak", **BOTH)
    harness.run(["openssl", "x509", "-req", "-sha1", "-in", tmp_path / "weak.csr", "-CA", ca.cert, "-CAkey", ca.key,
                 "-extfile", tmp_path / "weak.ext", "-out", weak.cert], check=True)
    nameless = ca.leaf("nameless", cn="127.0.0.1", usage="")
    foreign = other.leaf("foreign", **BOTH)

    def peer(pair):
        return [f"--peer-cert-file={pair.cert}", f"--peer-key-file={pair.key}"]

    def client(pair):
        return [f"--cert-file={pair.cert}", f"--key-file={pair.key}"]

    for flags, code, text in [
        ([], 0, "no problems"),
        (client(foreign), 0, "no problems"),
        (["--peer-key-file=missing"], 1, "cannot load the peer TLS files"),
        (["--trusted-ca-file=missing"], 1, "cannot load the client TLS files"),
        ([f"--client-crl-file={good.key}"], 1, "cannot load the client TLS files"),
        ([f"--key-file={weak.key}"], 1, "private key does not match"),
        (peer(weak), 1, "SHA1"),
        (peer(nameless), 1, "legacy Common Name"),
        (peer(ca.leaf("server", san=BOTH["san"], usage="serverAuth")), 1, "incompatible key usage"),
        (peer(ca.leaf("expired", **BOTH, dates=("20200101000000Z", "20200102000000Z"))), 1, "expired"),
        ([*peer(weak), "--initial-cluster=default=https://127.0.0.1:2380"], 0, "a second member would reject"),
        (peer(foreign), 0, "peers may reject"),
        (peer(ca.leaf("elsewhere", san="IP:127.0.0.2", usage="")), 0, "peers may reject"),
        (client(weak), 0, "clients may reject"),
        (client(nameless), 0, "clients may reject"),
    ]:
        result = harness.run([
            harness.OURS, "config", "check", f"--data-dir={tmp_path}/data", "--peer-cert-allowed-cn=good",
            "--listen-client-urls=https://127.0.0.1:2379", "--advertise-client-urls=https://127.0.0.1:2379",
            "--listen-peer-urls=https://127.0.0.1:2380", "--initial-advertise-peer-urls=https://127.0.0.1:2380",
            "--initial-cluster=default=https://127.0.0.1:2380,b=https://127.0.0.1:12380",
            f"--trusted-ca-file={ca.cert}", f"--peer-trusted-ca-file={ca.cert}", *client(good), *peer(good), *flags])
        assert result.returncode == code and text in result.stdout, (flags, result)


def test_self_signed_certificates_are_not_created(tmp_path):
    result = harness.run([harness.OURS, "config", "check", f"--data-dir={tmp_path}/data", "--peer-auto-tls",
                          "--listen-peer-urls=https://127.0.0.1:2380",
                          "--initial-advertise-peer-urls=https://127.0.0.1:2380"])
    assert result.returncode == 0 and not (tmp_path / "data").exists()
