"""`config check` passes exactly if the startup gets as far as listening, and files work as people save them."""

import os
import pathlib
import random
import re

import pytest

import harness
from tls_certs import CA
from tls_member import SecureMember, curl, tls_flags

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd has no such command")
BOTH = {"san": "IP:127.0.0.1", "usage": "serverAuth,clientAuth"}


def openssl(*words):
    harness.run(["openssl", *words], check=True)


def rewrapped(pem, width):
    lines = pem.splitlines()
    body = b"".join(lines[1:-1])
    return b"\n".join([lines[0], *(body[at:at + width] for at in range(0, len(body), width)), lines[-1]])


HARMLESS = [
    lambda pem: pem, lambda pem: b"\xef\xbb\xbf" + pem, lambda pem: pem.replace(b"\n", b" \r\n"),
    lambda pem: "# 证书\n".encode("gbk") + pem.rstrip() + b" ", lambda pem: rewrapped(pem, 76)]
HARMFUL = [lambda pem: b"", lambda pem: pem[:len(pem) // 2], lambda pem: pem.decode().encode("utf-16"),
           lambda pem: pem.replace(b"\n", b"\\n")]


class Files:
    """Valid files for each setting, and others that people give in their place."""

    def __init__(self, directory):
        self.directory = directory
        ca = CA(directory, "ca")
        good, other = ca.leaf("good", **BOTH), ca.leaf("other", **BOTH)
        self.pair, self.nameless = good, ca.leaf("nameless")
        openssl("pkey", "-in", good.key, "-pubout", "-out", f"{directory}/good.pub")
        self.good = {"cert-file": good.cert, "key-file": good.key, "trusted-ca-file": ca.cert,
                     "crl-file": ca.revoke(der=False), "priv-key": good.key, "pub-key": f"{directory}/good.pub"}
        self.wrong = [other.key, other.cert, f"{directory}/good.csr", f"{directory}/missing", str(directory)]


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    return Files(tmp_path_factory.mktemp("files"))


def generated(files, member):
    """Returns the settings of a member, of which about half have one mistake."""
    place = pathlib.Path(member.directory)
    flags = member.standard_flags()
    settings = {name.removeprefix("--"): value for name, value in zip(flags[::2], flags[1::2])}
    slots = [*(side + name for side in ("", "peer-") for name in ("cert-file", "key-file", "trusted-ca-file")),
             "client-crl-file", "peer-crl-file", "priv-key", "pub-key"]
    broken = random.choice([*slots, *["other"] * 8, *[None] * 14])
    for slot in slots:
        content = pathlib.Path(files.good[re.sub("^(peer|client)-", "", slot)]).read_bytes()
        (place / slot).write_bytes(random.choice(HARMFUL if slot == broken else HARMLESS)(content))
        settings[slot] = random.choice([place / slot, *files.wrong]) if slot == broken else place / slot
    settings["auth-token"] = "jwt,sign-method=ES256" + "".join(f",{key}={settings.pop(key)}" for key in slots[-2:])
    for url in (member.client, member.peer):
        if random.random() < 0.8:
            settings = {key: str(value).replace(url, url.replace("http:", "https:")) for key, value in settings.items()}
    if broken == "other":
        (place / "both/member").mkdir(parents=True)
        (place / "both/proxy").mkdir()
        (place / "generated/fixtures/peer").mkdir(parents=True)
        for name in ("cert.pem", "key.pem"):
            (place / "generated/fixtures/peer" / name).write_text("damaged")
        settings |= random.choice([
            {"audit-log": place / "missing/audit"}, {"audit-log": place},
            {"log-outputs": f"stderr,{place}/missing/log"},
            {"data-dir": place / "cert-file/data"}, {"data-dir": place / "both"}, {"wal-dir": place / "cert-file"},
            {"data-dir": f"{place}/$(hostname)"}, {"cfg-client-cert-auth": "true"},
            {"root-password-file": place / "none"},
            {"peer-cert-file": files.nameless.cert, "peer-key-file": files.nameless.key},
            {"peer-cert-file": files.nameless.cert, "peer-key-file": files.nameless.key, "peer-trusted-ca-file": ""},
            {"data-dir": place / "generated", "peer-cert-file": "", "peer-key-file": "", "peer-auto-tls": "true"},
            {"audit-log": place / "data/audit", "wal-dir": place / "new/wal"},
            {"join-user": "a", "join-password-file": "none"}])
    return {"ETCD_" + name.upper().replace("-", "_"): str(value) for name, value in settings.items()}


@pytest.mark.parametrize("cases", [40, 600])
@pytest.mark.long_except("40")
def test_check_passes_exactly_if_the_member_listens(files, cases):
    verdicts = []
    for _ in range(cases):
        member = harness.Member("infra0")
        try:
            variables = generated(files, member)
            command = []
            if random.random() < 0.5:
                command = [f"--config-file={member.directory}/conf"]
                pathlib.Path(member.directory, "conf").write_text("".join(f"{k}='{v}'\n" for k, v in variables.items()))
            else:
                member.environment = variables
            before = sorted(pathlib.Path(member.directory).rglob("*"))
            checked = harness.run([harness.OURS, "config", "check", *command], environment=member.environment)
            assert sorted(pathlib.Path(member.directory).rglob("*")) == before
            member.start(command=command)
            harness.eventually(lambda: not member.alive() or "ready to serve client" in member.log(), 40,
                               "a result", 0.01)
            assert (checked.returncode == 0) == member.alive(), (variables, checked.stdout, member.log_tail())
            verdicts.append(checked.returncode)
        finally:
            member.close()
    assert cases / 5 < verdicts.count(0) < cases * 4 / 5 and set(verdicts) == {0, 1}


def test_other_formats_are_refused_with_their_cause(files, tmp_path):
    cert, key = files.pair.cert, files.pair.key
    openssl("x509", "-in", cert, "-outform", "DER", "-out", tmp_path / "der")
    openssl("pkcs12", "-export", "-in", cert, "-inkey", key, "-passout", "pass:p", "-out", tmp_path / "p12")
    openssl("pkey", "-in", key, "-aes128", "-passout", "pass:p", "-out", tmp_path / "pkcs8")
    openssl("ec", "-in", key, "-aes128", "-passout", "pass:p", "-out", tmp_path / "traditional")
    for certificate, secret, cause in [
        (tmp_path / "der", key, "format DER"), (tmp_path / "p12", tmp_path / "p12", "format PKCS#12"),
        (cert, tmp_path / "pkcs8", "an encrypted private key"),
        (cert, tmp_path / "traditional", "an encrypted private key"),
        (files.directory / "good.csr", key, "signing request"), (key, cert, "swapped"),
    ]:
        checked = harness.run([harness.OURS, "config", "check", f"--peer-cert-file={certificate}",
                               f"--peer-key-file={secret}"])
        assert checked.returncode == 1 and cause in checked.stdout, checked


def test_bundle_keeps_every_ca(tmp_path, closing):
    old, new = CA(tmp_path, "old"), CA(tmp_path, "new")
    clients = [old.leaf("a"), new.leaf("b")]
    flags = tls_flags(old, old.leaf("server", **BOTH))
    member = closing(SecureMember("infra0", client_flags=flags)).start().wait_ready()
    first, second = (pathlib.Path(ca.cert).read_text() for ca in (old, new))

    def served_with(bundle):
        (tmp_path / "bundle").write_text(bundle)
        os.rename(tmp_path / "bundle", old.cert)
        return [curl(f"{member.secure}/version", pair=pair)[0] == 200 for pair in clients]
    assert served_with(first[:-30] + second) == [True, False]
    harness.eventually(lambda: "keeping the previous ones" in member.log(), 10, "the refusal")
    assert served_with(first.rstrip() + second) == [True, True]
