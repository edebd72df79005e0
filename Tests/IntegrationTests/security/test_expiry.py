"""An operator sees in time that a certificate expires: in the metrics of members and proxies, in the log, and in an
alert of a real Prometheus. Failed handshakes are counted, and readiness does not depend on certificates."""

import contextlib
import http.client
import json
import re
import socket
import ssl
import subprocess
import time
import types

import pytest

import certificate_maker as maker
import harness
import rawhttp
from harness import address_of, eventually, free_port
from tls_certs import Pair
from tls_member import SecureMember, curl, tls_flags
from v3_proxy import Proxy

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd has no such metrics")

EXPIRY = "etcd_swift_tls_certificate_expiry_timestamp_seconds"
FAILURES = "etcd_swift_tls_handshake_failures_total"
INVALID = "etcd_swift_tls_reload_failing"
SOON, EXPIRED = "a TLS certificate expires soon", "a TLS certificate has expired"
DAY = 86_400


class Issued(maker.Certificate):
    """A certificate for the loopback, or a CA, that expires in `days`."""

    def __init__(self, name, days, signer=None):
        self.name, self.not_after = name, int(time.time()) + days * DAY
        end = time.gmtime(self.not_after)
        # RFC 5280 has one form for the years before 2050, and another for later ones.
        tag, form = (0x17, "%y%m%d%H%M%SZ") if end.tm_year < 2050 else (0x18, "%Y%m%d%H%M%SZ")
        super().__init__(self.subject_for(name), maker.curve("P-256"), signer, self.extensions(),
                         end=maker.tlv(tag, time.strftime(form, end).encode()))
        self.serial = maker.Certificate.serials

    def subject_for(self, name):
        return maker.name(name)

    def extensions(self):
        return [maker.LOCAL, maker.purposes("server", "client")]


class Organization(Issued):
    """A certificate without a common name, which the gRPC proxy needs to call members."""

    def subject_for(self, name):
        return maker.seq(maker.tlv(0x31, maker.attribute(maker.ORGANIZATION, name)))


class Authority(Issued):
    def extensions(self):
        return [maker.basic(True), maker.usage("keyCertSign")]


class Files(Pair):
    """A file with certificates, and one with the key of the first certificate."""

    def __init__(self, directory, name, *certificates):
        super().__init__(directory, name)
        self.certificates = certificates
        (directory / f"{name}.pem").write_text("".join(ssl.DER_cert_to_PEM_cert(each.der) for each in certificates))
        (directory / f"{name}.key").write_bytes(certificates[0].key.pem)

    def install(self, other):
        super().install(other)
        self.certificates = other.certificates


@pytest.fixture
def pki(tmp_path):
    """Returns a CA and the files of a server and a client, none of which expires soon."""
    root = Authority("root", 3650)
    return types.SimpleNamespace(
        root=root, ca=Files(tmp_path, "ca", root), server=Files(tmp_path, "server", Issued("server", 365, root)),
        client=Files(tmp_path, "client", Organization("client", 200, root)))


def page(process):
    # The gRPC proxy forwards /metrics to a member.
    return process.request("GET", "/proxy/metrics" if isinstance(process, Proxy) else "/metrics").body.decode()


def samples(process, family):
    """Returns the unescaped labels and the value of each sample."""
    return [({key: json.loads(text) for key, text in re.findall(r'(\w+)=("(?:[^"\\]|\\.)*")', labels)}, float(value))
            for labels, value in re.findall(rf"(?m)^{family}\{{(.*)\}} (\S+)$", page(process))]


def by_side(process, family):
    return {labels["side"]: value for labels, value in samples(process, family)}


def exported(process):
    return sorted((labels["side"], labels["file"], labels["name"], int(labels["serial"], 16), value)
                  for labels, value in samples(process, EXPIRY))


def expected(**sides):
    """Returns what `exported` must return for the list of files of each side."""
    return sorted((side, files.cert, each.name, each.serial, each.not_after)
                  for side, listed in sides.items() for files in listed for each in files.certificates)


def logged(process, message):
    """Returns the level, the file, the name and the expiry of each log message with this text."""
    lines = [json.loads(line) for line in process.log().splitlines() if message in line]
    return sorted((line["level"], line["file"], line["name"], line["not-after"]) for line in lines)


def message(level, files, certificate):
    return level, files.cert, certificate.name, time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(certificate.not_after))


def serving(closing, client_flags, peer_flags=()):
    return closing(SecureMember("infra0", client_flags=client_flags, peer_flags=peer_flags)).start().wait_ready()


def v2_proxy(closing, member, flags):
    """Starts a v2 proxy, whose `client` URL serves the metrics."""
    proxy = closing(SecureMember("proxy"))
    proxy.start(command=["--proxy", "on", "--data-dir", proxy.data_dir, "--initial-cluster", member.initial_cluster,
                         "--listen-client-urls", proxy.secure, "--listen-metrics-urls", proxy.client, *flags])
    eventually(lambda: "process_open_fds" in page(proxy), harness.READY_SECONDS, "the proxy")
    return proxy


def grpc_proxy(closing, member, flags):
    """Starts a gRPC proxy, whose `client` URL serves the metrics."""
    metrics = f"http://127.0.0.1:{free_port()}"
    proxy = closing(Proxy(harness.OURS, [member.secure], ["--metrics-addr", metrics, *flags])).start()
    proxy.secure, proxy.client = f"https://{proxy.place}", metrics
    return proxy


@pytest.fixture(params=["member", "v2-proxy", "grpc-proxy"])
def launch(request, pki, tmp_path, closing):
    """Returns a function that starts a process, which serves clients with `server` and calls members with `outgoing`.
    The function returns the process, and the side of `outgoing`."""
    def begin(server, outgoing):
        listener, peer = tls_flags(pki.ca, server, auth=False), tls_flags(pki.ca, outgoing, peer=True)
        if request.param == "member":
            return serving(closing, listener, peer), "peer"
        behind = Files(tmp_path, "behind", Issued("behind", 500, pki.root))
        member = serving(closing, tls_flags(pki.ca, behind), tls_flags(pki.ca, behind, peer=True))
        if request.param == "v2-proxy":
            return v2_proxy(closing, member, listener + peer), "peer"
        flags = [*listener, "--cacert", pki.ca.cert, "--cert", outgoing.cert, "--key", outgoing.key]
        return grpc_proxy(closing, member, flags), "cluster"
    return begin


def test_every_certificate_of_a_member(tmp_path, closing):
    # Both CAs have one name, as during their replacement. The new one lasts beyond 2050.
    old, new, peer_root = Authority("root", 400), Authority("root", 20_000), Authority("peer root", 900)
    intermediate = Authority("intermediate", 90, old)
    bundle, peer_ca = Files(tmp_path, "bundle", old, new), Files(tmp_path, "peer-ca", peer_root)
    server = Files(tmp_path, "server", Issued("server", 100, intermediate), intermediate)
    client = Files(tmp_path, "client", Issued("client", 110, new))
    peer = Files(tmp_path, "peer", Issued("peer", 120, peer_root))
    dialler = Files(tmp_path, "dialler", Issued("dialler", 130, peer_root))
    member = serving(
        closing, [*tls_flags(bundle, server), "--client-cert-file", client.cert, "--client-key-file", client.key],
        [*tls_flags(peer_ca, peer, peer=True), "--peer-client-cert-file", dialler.cert,
         "--peer-client-key-file", dialler.key])
    assert exported(member) == expected(client=[server, client, bundle], peer=[peer, dialler, peer_ca])
    assert logged(member, SOON) == logged(member, EXPIRED) == []


def test_names_stay_text(pki, tmp_path, closing):
    odd = Files(tmp_path, 'a "b" \\c', Issued('x"} 1\nforged{a="\\n ü\\', 100, pki.root))
    member = serving(closing, tls_flags(pki.ca, odd))
    assert exported(member) == expected(client=[odd, pki.ca])
    text = page(member)
    assert "\nforged" not in text
    # promtool exits with 3 if it can parse the page, and only objects to names, such as those of etcd.
    done = harness.run(["promtool", "check", "metrics"], data=text)
    assert done.returncode in (0, 3) and "etcd_swift_tls" not in done.stdout + done.stderr, done.stderr


def test_metric_follows_a_rotation_but_not_an_invalid_file(launch, pki, tmp_path):
    process, side = launch(pki.server, pki.client)

    def assert_state(invalid):
        assert exported(process) == expected(client=[pki.server, pki.ca], **{side: [pki.client, pki.ca]})
        assert by_side(process, INVALID) == {"client": invalid, side: invalid}
    assert_state(invalid=0)
    for files in pki.server, pki.client:
        (tmp_path / "invalid").write_text("-----BEGIN CERTIFICATE-----\nAAAA\n")
        (tmp_path / "invalid").rename(files.cert)
    assert_state(invalid=1)
    harness.eventually(lambda: f"cannot reload {side} TLS files" in process.log(), 10, "the cause in the log")
    pki.server.install(Files(tmp_path, "next", Issued("server", 700, pki.root)))
    pki.client.install(Files(tmp_path, "next", Organization("client", 800, pki.root)))
    pki.ca.install(Files(tmp_path, "next", pki.root, Authority("next root", 5000)))
    assert_state(invalid=0)


@pytest.mark.long_except("member")
def test_log_warns_at_startup(launch, pki, tmp_path):
    soon, later, gone = Organization("soon", 29, pki.root), Issued("later", 31, pki.root), Authority("gone", -2)
    pki.server.install(Files(tmp_path, "next", later))
    pki.client.install(Files(tmp_path, "next", soon))
    pki.ca.install(Files(tmp_path, "next", pki.root, gone))
    process, _ = launch(pki.server, pki.client)
    eventually(lambda: logged(process, SOON) and logged(process, EXPIRED), 10, "both messages")
    # Both sides trust the expired CA, but the log names it once.
    assert logged(process, EXPIRED) == [message("error", pki.ca, gone)]
    assert logged(process, SOON) == [message("warn", pki.client, soon)]


@pytest.mark.long_except("member")
def test_failed_handshakes_count_but_tcp_probes_do_not(launch, pki, tmp_path):
    process, side = launch(pki.server, pki.client)
    expired = Files(tmp_path, "expired", Issued("expired", -1, pki.root))
    stranger = Files(tmp_path, "stranger", Authority("stranger", 100))
    for _ in range(5):
        socket.create_connection(address_of(process.secure)).close()
    assert curl(f"{process.secure}/version", ca=pki.ca.cert, pair=pki.client)[0] is not None
    assert by_side(process, FAILURES) == {"client": 0, side: 0}
    # First the server rejects the client, and then the client rejects the server.
    for count, (ca, pair) in enumerate([(pki.ca, expired), (stranger, pki.client)], 1):
        assert curl(f"{process.secure}/version", ca=ca.cert, pair=pair)[0] is None
        eventually(lambda count=count: by_side(process, FAILURES)["client"] >= count, 10, "the failure")
        assert by_side(process, FAILURES) == {"client": count, side: 0}


def test_peer_port_counts_on_its_own_side(pki, closing):
    member = serving(closing, tls_flags(pki.ca, pki.server), tls_flags(pki.ca, pki.server, peer=True))
    socket.create_connection(address_of(member.peer)).close()
    assert curl(f"{member.peer}/version", ca=pki.ca.cert)[0] is None
    eventually(lambda: by_side(member, FAILURES)["peer"], 10, "the failure")
    assert by_side(member, FAILURES) == {"client": 0, "peer": 1}


def test_member_stays_ready_with_an_expired_certificate(pki, tmp_path, closing):
    member = serving(closing, tls_flags(pki.ca, pki.server))
    context = ssl.create_default_context(cafile=pki.ca.cert)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.load_cert_chain(pki.client.cert, pki.client.key)
    with contextlib.closing(http.client.HTTPSConnection(*address_of(member.secure), context=context)) as connection:
        def status():
            connection.request("GET", "/readyz")
            response = connection.getresponse()
            response.read()
            return response.status
        eventually(lambda: status() == 200, harness.READY_SECONDS, "readiness")
        pki.server.install(Files(tmp_path, "next", Issued("server", -1, pki.root)))
        used = pki.client.certificates[0]
        assert exported(member) == expected(client=[pki.server, pki.ca]) + [
            ("client", "use by a client", used.serial.to_bytes(8).lstrip(b"\0").hex(), used.serial, used.not_after)]
        assert curl(f"{member.secure}/readyz", ca=pki.ca.cert, pair=pki.client)[0] is None
        eventually(lambda: status() == 200, harness.READY_SECONDS, "readiness on the open connection")
    eventually(lambda: member.request("GET", "/readyz").status == 200, harness.READY_SECONDS, "readiness")


@pytest.mark.long
def test_prometheus_alerts_five_days_ahead(pki, tmp_path, closing):
    pki.server.install(Files(tmp_path, "next", Issued("five days", 5, pki.root)))
    member = serving(closing, tls_flags(pki.ca, pki.server))
    target, port = member.client.removeprefix("http://"), free_port()
    (tmp_path / "prometheus.yml").write_text(json.dumps({
        "global": {"scrape_interval": "2s", "evaluation_interval": "1s"},
        "rule_files": [str(harness.ROOT / "packaging/chart/prometheus-alerts.yml")],
        "scrape_configs": [{"job_name": "etcd", "static_configs": [{"targets": [target]}]}]}))
    prometheus = closing(subprocess.Popen([
        "/usr/bin/prometheus", f"--config.file={tmp_path}/prometheus.yml", f"--storage.tsdb.path={tmp_path}/tsdb",
        f"--web.listen-address=127.0.0.1:{port}"], stdin=subprocess.DEVNULL))

    def api(path):
        assert prometheus.poll() is None
        return rawhttp.request(("127.0.0.1", port), "GET", f"/api/v1/{path}").json()["data"]

    def alerts():
        return {alert["labels"]["alertname"]: alert for alert in api("alerts")["alerts"]
                if alert["labels"]["alertname"].startswith("EtcdCertificate")}

    def firing():
        found = alerts()
        return [alert["state"] for alert in found.values()] == ["firing"] * 2 and found
    found = eventually(firing, 60, "both alerts", pause=0.2)
    assert {name: alert["labels"]["severity"] for name, alert in found.items()} == {
        "EtcdCertificateExpiresSoon": "warning", "EtcdCertificateAboutToExpire": "critical"}
    for alert in found.values():
        assert alert["annotations"]["summary"].startswith(
            f"the certificate five days in {pki.server.cert} on {target} expires in 4d ")

    def is_resolved():
        # A failed scrape ends the alerts too, so Prometheus must have the new certificate.
        names = {series["metric"]["name"] for series in api(f"query?query={EXPIRY}")["result"]}
        return names == {"renewed", "root"} and not alerts()
    pki.server.install(Files(tmp_path, "next", Issued("renewed", 365, pki.root)))
    eventually(is_resolved, 60, "the end of the alerts", pause=0.2)
