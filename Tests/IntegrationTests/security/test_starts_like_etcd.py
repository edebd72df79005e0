"""Where etcd starts, our member starts too, unless a setting that it does not read would change its protection or its
data."""

import contextlib
import json
import pathlib
import random
import shutil
import socket
import ssl
import subprocess

import pytest

import harness
import rawhttp
import releases
from tls_certs import CA, Pair

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="the tests choose their programs")
NEWEST = releases.GO[-1]
MAPS = {"": "client-transport-security", "peer-": "peer-transport-security"}
IN_MAPS = ("cert-file", "key-file", "trusted-ca-file", "client-cert-auth", "auto-tls")
# The names of other programs, and of the scripts around etcd.
FOREIGN_VARIABLES = {
    "ETCD_CONF_FILE": "/opt/none/etcd.yaml", "ETCD_DATA_DISK": "/dev/sdb", "ETCD_CA_CERT_FILE": "/ca.pem",
    "ETCD_DATA_PATH": "/srv/etcd", "ETCD_CERT": "/c.pem", "ETCD_KEY": "/k.pem", "ETCD_CACERT": "/ca.pem",
    "ETCD_BACKUP_DIR": "/backups", "ETCD_ENDPOINTS": "https://127.0.0.1:1", "ETCD_PEER_CA": "/ca.pem",
    "ETCD_CLUSTER_STATE": "existing", "ETCD_DISCOVERY_URL": "https://127.0.0.1:1/a", "ETCD_CONFIG": "/etc/etcd",
    "ETCD_SERVICE_PORT": "2379", "ETCD_CLIENT_CERT": "/c.pem", "ETCD_WAL_DISK": "/dev/sdc", "ETCD_CAFILE": "/ca.pem",
    "ETCD_SNAPSHOT_ARGS": "--data-dir /restored", "ETCD_ROOT_USER": "root", "ETCD_PEER_CERT_DIR": "/pki"}
FOREIGN_KEYS = {"registry": "http://127.0.0.1:1", "data-disk": "/dev/sdb", "ca-cert-file": "/ca.pem",
                "apiVersion": "v1", "exporter": {"data-dir": "/e", "trusted-ca-file": "/c"},
                "cluster-state": "existing"}


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    ca = CA(tmp_path_factory.mktemp("files"), "ca")
    return ca, [ca.leaf(usage.replace(",", ""), san="IP:127.0.0.1", usage=usage)
                for usage in ("serverAuth", "serverAuth,clientAuth")]


def variable(name):
    return "ETCD_" + name.upper().replace("-", "_")


def as_yaml(settings):
    document = {}
    for name, value in settings.items():
        side = "peer-" * name.startswith("peer-")
        key = name.removeprefix(side)
        (document.setdefault(MAPS[side], {}) if key in IN_MAPS else document)[key if key in IN_MAPS else name] = value
    return document


def text(value):
    return str(value).lower() if isinstance(value, bool) else str(value)


class Case:
    """The settings of a single member, as variables or as YAML."""

    def __init__(self, ca, pair, client, tls):
        """`tls` has 0 for no TLS, 1 for a certificate, and 2 for a CA as well: for clients, and for peers."""
        self.client = client
        self.ports = {kind: harness.free_port() for kind in ("client", "peer", "metrics")}
        client, peer = (f"http{'s' * bool(level)}://127.0.0.1:{self.ports[kind]}"
                        for kind, level in zip(self.ports, tls))
        self.settings = {
            "name": "a", "listen-client-urls": client, "advertise-client-urls": client, "listen-peer-urls": peer,
            "initial-advertise-peer-urls": peer, "initial-cluster": f"a={peer}", "election-timeout": 100,
            "heartbeat-interval": 10, "listen-metrics-urls": f"http://127.0.0.1:{self.ports['metrics']}"}
        for side, level in zip(MAPS, tls):
            given = {"cert-file": pair.cert, "key-file": pair.key, "trusted-ca-file": ca.cert}
            self.settings |= {side + name: given[name] for name in list(given)[:(0, 2, 3)[level]]}
        self.is_yaml, self.variables, self.keys = False, {}, {}

    def observe(self, program, place, more=None):
        """Starts the program in this directory. Returns whom it admits and where its data is, or None, and its log."""
        settings = self.settings | (more or {})
        member = harness.Member("a", program, directory=str(place), environment=dict(self.variables))
        member.has_v2 = False
        if self.is_yaml:
            document = as_yaml(settings)
            for key, value in self.keys.items():
                document[key] = document.get(key, {}) | value if isinstance(value, dict) else value
            (place / "etcd.yml").write_text("".join(f"{key}: {json.dumps(value)}\n" for key, value in document.items()))
            member.environment["ETCD_CONFIG_FILE"] = "etcd.yml"
        else:
            member.environment |= {variable(name): text(value) for name, value in settings.items()}
        with contextlib.closing(member.start(command=[])):
            harness.eventually(lambda: not member.alive() or rawhttp.request(
                ("127.0.0.1", self.ports["metrics"]), "GET", "/health").status == 200, 40, "a result", 0.02)
            if not member.alive():
                return None, member.current_log()
            admitted = {(kind, version, pair): self.admits(self.ports[kind], version, pair)
                        for kind in ("client", "peer") for pair in (None, self.client)
                        for version in (None, ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3)}
            data = {path.parent.relative_to(place).parts[0] for end in ("*.wal", "db") for path in place.rglob(end)}
            return (admitted, data), member.current_log()

    @staticmethod
    def admits(port, version, pair):
        """Returns whether a client is served: with this version of TLS and this certificate, or without them."""
        with contextlib.suppress(OSError), contextlib.ExitStack() as stack:
            connection = stack.enter_context(socket.create_connection(("127.0.0.1", port), 20))
            if version:
                context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
                context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
                context.minimum_version = context.maximum_version = version
                if pair:
                    context.load_cert_chain(pair.cert, pair.key)
                connection = stack.enter_context(context.wrap_socket(connection))
            connection.sendall(b"GET /version HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n")
            return connection.recv(12) == b"HTTP/1.1 200"
        return False


def misplace(case, name, value):
    """Writes a setting so that etcd does not read it. Returns whether its name is still certain."""
    side = "peer-" * name.startswith("peer-")
    typo = name[:-2] + name[-1] + name[-2]
    if case.is_yaml:
        forms = [({name.replace("-", "_"): value}, {}), ({"etcd": {name: value}}, {}), ({}, {variable(name): value})]
        if name.removeprefix(side) in IN_MAPS:
            forms += [({name: value}, {}), ({MAPS["peer-"]: {name: value}} if side else {name: value}, {})]
        forms += [({typo: value}, {})]
    else:
        spellings = ["ETCD_" + name.upper().replace("-", ""), variable(name).lower(), variable(f"swift-{name}")]
        # Bitnami's variables for TLS are refused even if no URL has TLS.
        if name.removeprefix(side) not in IN_MAPS or f"{side}cert-file" in case.settings:
            spellings += [variable(f"cfg-{name}")]
        forms = [({}, {each: value}) for each in spellings]
        forms += [({}, {"ETCD_OPTS": f"--{name}={text(value)}"}), ({}, {variable(typo): value})]
    keys, variables = form = random.choice(forms)
    case.keys |= keys
    case.variables |= {key: text(each) for key, each in variables.items()}
    return form is not forms[-1]


@pytest.mark.long
@pytest.mark.skipif(not NEWEST.available, reason="needs etcd 3.7")
@pytest.mark.parametrize("part", range(4))
def test_refusal_has_an_effect(files, tmp_path, part):
    ca, pairs = files
    refusals = 0
    for number in range(75):
        pair = random.choice(pairs)
        case = Case(ca, pair, pairs[1], (random.randrange(3), random.randrange(3)))
        case.is_yaml = random.random() < 0.5
        case.variables = dict(random.sample(sorted(FOREIGN_VARIABLES.items()), random.randrange(4)))
        case.keys = dict(random.sample(sorted(FOREIGN_KEYS.items()), random.randrange(3)))
        candidates = {"data-dir": random.choice(["meant", "a.etcd"]), "wal-dir": "wal", "initial-cluster-token": "t",
                      "initial-cluster-state": "new", "max-wals": 7, "tls-min-version": "TLS1.3", "log-level": "info"}
        for side in MAPS:
            candidates |= {f"{side}cert-file": pair.cert, f"{side}trusted-ca-file": ca.cert, f"{side}auto-tls": True,
                           f"{side}client-cert-auth": random.random() < 0.8}
        name = random.choice([each for each in candidates if each not in case.settings or "auth" in each])
        has_data = random.random() < 0.3
        first = tmp_path / str(number)
        first.mkdir()
        assert not has_data or case.observe(NEWEST.etcd, first)[0]
        is_certain = misplace(case, name, candidates[name])

        def observe(program, more=None, case=case, first=first):
            place = shutil.copytree(first, tmp_path / "run")
            try:
                return case.observe(program, place, more)
            finally:
                shutil.rmtree(place)
        (theirs, their_log), (ours, log) = observe(NEWEST.etcd), observe(harness.OURS)
        shown = (case.settings, case.variables, case.keys, case.is_yaml, has_data, log[-1500:])
        assert theirs, (shown, their_log[-1500:])
        meant = observe(NEWEST.etcd, {name: candidates[name]})[0]
        if ours is None:
            refusals += 1
            assert is_certain and meant is not None and meant != theirs, shown
        else:
            assert ours == theirs, shown
            assert not is_certain or meant is None or meant[0] == theirs[0] and (has_data or meant == theirs), shown
        shutil.rmtree(first)
    assert refusals > 3


def test_files_from_guides(files, tmp_path):
    """The peer certificate is only for servers, and a flag's name stands in the map of the peers."""
    ca, pairs = files
    case = Case(ca, *pairs, (0, 2))
    case.is_yaml, case.keys = True, {MAPS["peer-"]: {"peer-client-cert-auth": True}}
    case.variables = {name: FOREIGN_VARIABLES[name]
                      for name in ("ETCD_CONF_FILE", "ETCD_DATA_DISK", "ETCD_CA_CERT_FILE")}
    observed, log = case.observe(harness.OURS, tmp_path)
    assert observed and [observed[0]["peer", ssl.TLSVersion.TLSv1_3, each] for each in (None, pairs[1])] == [
        False, True], log
    for warning in ("a second member would reject", "belongs to peer-transport-security.client-cert-auth",
                    *case.variables):
        assert warning in log
    assert "did you mean" not in log


@pytest.mark.parametrize("curve, cause", [
    (["prime256v1", "-param_enc", "explicit"], "explicit parameters"), (["secp224r1"], "P-256, P-384 or P-521")])
def test_unusable_curve(tmp_path, curve, cause):
    pair = Pair(tmp_path, "a")
    harness.run(["openssl", "ecparam", "-genkey", "-out", pair.key, "-name", *curve], check=True)
    subprocess.run(["openssl", "req", "-x509", "-key", pair.key, "-subj", "/CN=a", "-out", pair.cert], check=True)
    checked = harness.run([harness.OURS, "config", "check", "--peer-cert-file", pair.cert, "--peer-key-file", pair.key])
    assert checked.returncode == 1 and cause in checked.stdout and "not match" not in checked.stdout, checked


@pytest.mark.parametrize("line", ["set -a", "// the first member"])
def test_line_that_is_no_setting(tmp_path, line):
    pathlib.Path(tmp_path, "conf").write_text(f"{line}\nETCD_NAME=a\n")
    checked = harness.run([harness.OURS, "config", "check", f"--config-file={tmp_path}/conf"])
    assert checked.returncode == 1 and f"conf:1: expected KEY=VALUE, found: {line}" in checked.stdout, checked
