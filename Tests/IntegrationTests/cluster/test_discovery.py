"""Tests the bootstrap by v2, v3 and DNS discovery, and the errors when discovery fails. Most tests also run against
Debian's etcd, if it has the feature."""

import os

import pytest

import harness
from discovering import (NameServer, Proxy, Seeker, logger_flags, ended, bootstrap, new_token, register,
                         service_records, v2_token, wait_for_line)
from harness import OURS, REFERENCE, free_port, run
from notify_socket import NotifySocket
from recovery import assert_recovered
from tls_certs import CA
from tls_member import SecureMember, tls_flags
from v3_reference import ETCD35

PROGRAMS = {"ours": OURS, "3.4": REFERENCE, "3.5": ETCD35}

programs = pytest.mark.parametrize("program", ["ours", "3.4"])
# 3.4 wants records of etcd-server-ssl, whether it uses them or not.
dns_programs = pytest.mark.parametrize("program", [p for p in PROGRAMS if p != "3.4"])
dns_mixes = [["ours"] * 3, ["3.5"] * 3, ["ours", "3.5", "ours"]]


@pytest.fixture
def seekers(closing):
    """Returns a function (count, flags, program) that creates members that will discover each other."""
    def make(count, flags, program="ours", prefix="n"):
        binaries = [PROGRAMS[p] for p in ([program] * count if isinstance(program, str)
                                          else program)]
        return [closing(Seeker(f"{prefix}{number}", flags + logger_flags(binary), binary))
                for number, binary in enumerate(binaries)]
    return make


@pytest.fixture(scope="module")
def directory():
    """A discovery service for all tests that only need a token of their own."""
    server = harness.single()
    yield server
    server.close()


# MARK: v2

@pytest.mark.parametrize("service", ["ours", "3.4"])
@pytest.mark.parametrize("mix", [["ours"] * 3, ["3.4"] * 3, ["ours", "3.4", "ours"]],
                         ids=["ours", "3.4", "mixed"])
@pytest.mark.long_except("ours-ours", "mixed-3.4")
def test_three_members_find_each_other_by_a_v2_token(start, seekers, service, mix):
    url = v2_token(start(binary=PROGRAMS[service]), 3)
    members = seekers(3, ["--discovery", url], mix)
    bootstrap(members)
    cluster = {m.request("GET", "/v2/members").header("X-Etcd-Cluster-ID") for m in members}
    assert len(cluster) == 1


def test_a_v2_token_is_made_by_one_command(start, seekers):
    service = start()
    flags = new_token("--size", "2", "--protocol", "v2", "--endpoints",
                      f"http://127.0.0.1:{free_port()},{service.client}")
    assert flags[0] == "--discovery" and flags[1].startswith(service.client)
    bootstrap(seekers(2, flags))


FAILURES = {
    # name: (size, registrations, our error, the error of etcd 3.4, the exit code of etcd 3.4)
    "no size": (None, {}, "discovery: size key not found", "Key not found", 1),
    "bad size": ("abc", {}, "discovery: size key is bad", "discovery: size key is bad", 1),
    # etcd 3.4 panics.
    "size zero": ("0", {}, "discovery: size key is bad", "panic", 2),
    "full": ("1", {"a1": "other=http://127.0.0.1:9"}, "discovery: cluster is full",
             "discovery: cluster is full", 1),
    "name": ("2", {"a1": "n0=http://127.0.0.1:9"}, "discovery: found duplicate name",
             "discovery: found duplicate name", 1),
    "address": ("2", {"a1": "other=PEER"}, "has duplicate url", "has duplicate url", 1),
    "peer URL": ("2", {"a1": "other=xx://127.0.0.1:9"}, "discovery: invalid URL",
                 "discovery: invalid URL", 1),
}


@programs
@pytest.mark.parametrize("case", FAILURES)
def test_an_unusable_v2_token_is_reported(directory, seekers, program, case):
    size, registrations, ours, theirs, code = FAILURES[case]
    url = v2_token(directory, size)
    member = seekers(1, ["--discovery", url, "--discovery-fallback", "exit"], program)[0]
    for identity, value in registrations.items():
        register(directory, url, identity, value.replace("PEER", member.peer))
    result, log = ended(member)
    assert (ours if program == "ours" else theirs) in log
    assert result == (1 if program == "ours" else code)
    if program == "ours":
        assert "Fatal" not in log
        # Nothing has been written that would be in the way of the next attempt.
        assert not os.path.exists(os.path.join(member.data_dir, "member", "wal"))


@programs
@pytest.mark.parametrize("url,ours,theirs", [
    ("SERVICE/health", "discovery: bad discovery endpoint", "discovery: bad discovery endpoint"),
    ("SERVICE", "discovery: token not found", "discovery: bad discovery endpoint"),
    ("127.0.0.1:1/x", "invalid discovery URL", "first path segment in URL cannot contain colon"),
    ("http://127.0.0.1:1 2/x", "invalid discovery URL", "invalid port"),
])
def test_an_invalid_discovery_url_is_reported(directory, seekers, program, url, ours, theirs):
    flags = ["--discovery", url.replace("SERVICE", directory.client)]
    result, log = ended(seekers(1, flags, program)[0])
    assert result == 1
    assert (ours if program == "ours" else theirs) in log


@programs
def test_a_member_without_its_data_is_a_duplicate(start, seekers, program):
    url = v2_token(start(), 2)
    first = seekers(1, ["--discovery", url], program)[0]
    first.start()
    wait_for_line(first, "waiting for")
    first.kill()
    again = seekers(1, ["--discovery", url], program)[0]
    again.peer = first.peer
    result, log = ended(again)
    assert result == 1
    if program == "ours":
        assert "discovery: found duplicate id" in log
    assert "use a new discovery token if" in log


@programs
def test_a_member_with_data_skips_discovery(start, seekers, program):
    service = start()
    member = seekers(1, ["--discovery", v2_token(service, 1)], program)[0]
    bootstrap([member])
    member.kill()
    service.kill()
    assert_recovered([member.start()], {})
    assert member.value("/formed") == "yes"
    assert "discovery token is ignored since cluster already initialized" in member.log() \
        or "already initialized" in member.log()


def test_a_member_waits_for_an_unreachable_service(closing, seekers):
    service = closing(harness.Member("service"))
    member = seekers(1, ["--discovery", service.client + "/v2/keys/t"])[0].start()
    wait_for_line(member, "retry connecting to discovery service")
    service.start().wait_ready()
    service.put("/t/_config/size", "1")
    # If the member has asked before the size was stored, it has exited with an error.
    if member.process.poll() is not None:
        member.start()
    harness.eventually(lambda: not member.alive() or member.request("GET", "/health"),
                       harness.READY_SECONDS, "an end or a member")
    if not member.alive():
        assert "size key not found" in member.log()
        member.start()
    assert_recovered([member], {})


def test_the_systemd_timeout_is_extended_during_discovery(start, seekers, tmp_path):
    url = v2_token(start(), 2)
    members = seekers(2, ["--discovery", url])
    with NotifySocket(tmp_path) as systemd:
        members[0].environment = {"NOTIFY_SOCKET": systemd.path}
        members[0].start()
        assert systemd.collect(harness.READY_SECONDS, until="STATUS=waiting for the other members")
        assert "EXTEND_TIMEOUT_USEC=60000000" in systemd.lines
        assert "READY=1" not in systemd.lines
        members[1].start()
        assert systemd.collect(harness.READY_SECONDS, until="READY=1")


@pytest.fixture
def ca(tmp_path):
    return CA(tmp_path, "ca")


def secure_service(closing, ca, binary=None, extra=()):
    pair = ca.leaf("service", san="IP:127.0.0.1,DNS:localhost",
                   usage="serverAuth,clientAuth")
    # With a trusted CA, the service would require client certificates.
    flags = ["--cert-file", pair.cert, "--key-file", pair.key, *extra]
    return closing(SecureMember("service", binary, client_flags=flags)).start().wait_ready()


@pytest.mark.parametrize("secure", [False, True], ids=["http", "https"])
def test_discovery_through_an_http_proxy(closing, seekers, ca, secure):
    service = secure_service(closing, ca)
    url = v2_token(service, 1)
    if secure:
        url = url.replace(service.client, service.secure)
    proxy = closing(Proxy())
    member = seekers(1, ["--discovery", url, "--discovery-proxy", proxy.url])[0]
    member.environment = {"SSL_CERT_FILE": ca.cert}
    bootstrap([member])
    if secure:
        assert set(proxy.seen) == {"CONNECT " + service.secure.removeprefix("https://")}
    else:
        assert f"GET {url}/_config/size" in [line.split("?")[0] for line in proxy.seen]


def test_a_rejection_by_the_http_proxy_is_reported(closing, seekers, ca):
    service = secure_service(closing, ca)
    url = v2_token(service, 1).replace(service.client, service.secure)
    proxy = closing(Proxy())
    member = seekers(1, ["--discovery", url, "--discovery-proxy",
                         f"http://127.0.0.1:{proxy.port}"])[0]
    member.environment = {"SSL_CERT_FILE": ca.cert}
    member.start()
    wait_for_line(member, f"proxy 127.0.0.1:{proxy.port} rejected CONNECT: 407")


@programs
def test_a_surplus_member_falls_back_to_a_proxy(start, seekers, program):
    url = v2_token(start(), 1)
    member, surplus = seekers(2, ["--discovery", url], program)
    member.start().wait_ready()
    # etcd 3.4 leaves a directory behind with which it does not start again.
    for _ in range(2 if program == "ours" else 1):
        surplus.start()
        harness.eventually(lambda: surplus.put("/through", "it").status in (200, 201), 30, "a proxy")
        assert member.value("/through") == "it"
        assert "falling back to proxy" in surplus.log()
        assert "proxy" in os.listdir(surplus.data_dir)
        # The second start finds the directory of a proxy and sends no request.
        surplus.terminate()


@programs
def test_a_proxy_finds_the_cluster_by_its_token(start, seekers, program):
    url = v2_token(start(), 1)
    member, proxy = seekers(2, ["--discovery", url], program)
    member.start().wait_ready()
    proxy.flags += ["--proxy", "on"]
    proxy.start()
    harness.eventually(lambda: proxy.put("/through", "it").status in (200, 201), 30, "a proxy")
    assert member.value("/through") == "it"


# MARK: v3

@pytest.mark.parametrize("service", PROGRAMS)
def test_three_members_find_each_other_by_a_v3_token(start, seekers, service):
    server = start(binary=PROGRAMS[service])
    flags = new_token("--size", "3", "--endpoints", server.client)
    assert flags[0] == "--discovery-token" and flags[2:] == ["--discovery-endpoints",
                                                             server.client]
    # The first endpoint has no server.
    flags[3] = f"127.0.0.1:{free_port()},{server.client}"
    bootstrap(seekers(3, flags))


V3_FAILURES = {
    "no size": (None, {}, "discovery: size key not found"),
    "bad size": ("abc", {}, "discovery: size key is bad"),
    "size zero": ("0", {}, "discovery: size key is bad"),
    "full": ("1", {"a1": "other=http://127.0.0.1:9"}, "discovery: cluster is full"),
    "peer URL": ("2", {"a1": "other=nowhere"}, "discovery: invalid peer URL"),
    "name": ("2", {"a1": "n0=http://127.0.0.1:9"}, "discovery: found duplicate name"),
}


@pytest.mark.parametrize("case", V3_FAILURES)
def test_an_unusable_v3_token_is_reported(directory, seekers, case):
    size, registrations, expected = V3_FAILURES[case]
    token = case.replace(" ", "-")

    def put(key, value):
        done = run(["etcdctl", "--endpoints", directory.client, "put",
                    f"/_etcd/registry/{token}/{key}", value], environment={"ETCDCTL_API": "3"})
        assert done.returncode == 0, done.stderr
    if size is not None:
        put("_config/size", size)
    for identity, value in registrations.items():
        put("members/" + identity, value)
    flags = ["--discovery-token", token, "--discovery-endpoints", directory.client]
    result, log = ended(seekers(1, flags)[0])
    assert result == 1
    assert f"failed to join discovery cluster ({expected})" in log


@pytest.mark.parametrize("service", ["ours", "3.4"])
@pytest.mark.long_except("ours")
def test_a_v3_service_with_tls_and_users(closing, seekers, ca, service):
    server = secure_service(closing, ca, PROGRAMS[service])
    environment = {"ETCDCTL_API": "3", "ETCDCTL_CACERT": ca.cert}
    for words in (["user", "add", "root:secret"], ["user", "grant-role", "root", "root"],
                  ["auth", "enable"]):
        done = run(["etcdctl", "--endpoints", server.secure, *words], environment=environment)
        assert done.returncode == 0, done.stderr
    access = ["--cacert", ca.cert, "--user", "root:secret"]
    token = new_token("--size", "2", "--endpoints", server.secure, *access)
    flags = token + ["--discovery-cacert", ca.cert, "--discovery-insecure-transport=false"]
    refused = seekers(1, flags + ["--discovery-user", "root", "--discovery-password", "wrong"])[0]
    result, log = ended(refused)
    assert result == 1
    assert "authentication failed, invalid user ID or password" in log
    assert "wrong" not in log.split("\n", 1)[1]
    bootstrap(seekers(2, flags + ["--discovery-user", "root:secret"]))


def test_a_v3_service_with_an_untrusted_certificate_is_rejected(closing, seekers,
                                                                         ca, tmp_path):
    server = secure_service(closing, ca)
    token = new_token("--size", "1", "--endpoints", server.secure, "--insecure-skip-tls-verify")
    member = seekers(1, token)[0].start()
    wait_for_line(member, "x509: certificate signed by unknown authority")
    member.kill()
    bootstrap(seekers(1, token + ["--discovery-insecure-skip-tls-verify"]))


def test_discovery_new_reports_errors():
    done = run([OURS, "discovery", "new", "--size", "3", "--endpoints",
                f"127.0.0.1:{free_port()}"])
    assert done.returncode == 1 and "onnection refused" in done.stderr and not done.stdout
    done = run([OURS, "discovery", "new"])
    assert done.returncode == 2 and "--size is required" in done.stderr


# MARK: DNS

def named_flags(*more):
    return ["--discovery-srv", "example.test", "--initial-cluster-token", "dns", *more]


@pytest.fixture
def names(closing, tmp_path):
    if os.geteuid() != 0:
        pytest.skip("needs root")

    def serve(records, members):
        server = closing(NameServer(str(tmp_path), records))
        for member in members:
            member.wrapper = server.wrapper()
        return server
    return serve


@pytest.mark.parametrize("mix", dns_mixes, ids="-".join)
@pytest.mark.parametrize("suffix", ["", "blue"])
@pytest.mark.long_except("blue-ours-ours-ours", "-ours-3.5-ours")
def test_three_members_find_each_other_by_dns(names, seekers, mix, suffix):
    more = ["--discovery-srv-name", suffix] if suffix else []
    members = seekers(3, named_flags(*more), mix)
    service = f"etcd-server-{suffix}" if suffix else "etcd-server"
    names(service_records(members, service=service), members)
    bootstrap(members, by_dns=True)


def test_three_members_find_each_other_by_dns_with_tls(names, seekers, ca):
    pair = ca.leaf("peer", usage="serverAuth,clientAuth",
                   san="IP:127.0.0.1,DNS:m0.example.test,DNS:m1.example.test,"
                              "DNS:m2.example.test")
    members = seekers(3, named_flags(*tls_flags(ca, pair, peer=True)))
    for member in members:
        member.peer = f"https://127.0.0.1:{free_port()}"
    names(service_records(members, service="etcd-server-ssl"), members)
    bootstrap(members, by_dns=True)


@dns_programs
def test_a_gateway_finds_members_by_dns(names, start, closing, tmp_path, program):
    member = start()
    gateway = closing(harness.Member("gateway", PROGRAMS[program]))
    port = member.address[1]
    names([f"--srv-host=_etcd-client._tcp.example.test,m.example.test,{port}",
           "--host-record=m.example.test,127.0.0.1"], [gateway])
    gateway.start(command=["gateway", "start", "--discovery-srv", "example.test",
                           "--insecure-discovery", "--listen-addr",
                           gateway.client.removeprefix("http://")])
    harness.eventually(lambda: gateway.put("/through", "it").status in (200, 201), 30, "a gateway")
    assert member.value("/through") == "it"
    nobody = closing(harness.Member("gateway", PROGRAMS[program]))
    nobody.wrapper = gateway.wrapper
    nobody.start(command=["gateway", "start", "--discovery-srv", "none.test"])
    assert nobody.wait_exit(20) == 1


@dns_programs
@pytest.mark.parametrize("case", ["nothing", "other port", "other scheme", "no address"])
def test_mismatched_srv_records_are_reported(names, seekers, program, case):
    member = seekers(1, named_flags(), program)[0]
    port = harness.address_of(member.peer)[1]
    host = "--host-record=m0.example.test,127.0.0.1"
    records = {
        "nothing": [host],
        "other port": [f"--srv-host=_etcd-server._tcp.example.test,m0.example.test,{port - 1}",
                       host],
        "other scheme": [f"--srv-host=_etcd-server-ssl._tcp.example.test,m0.example.test,{port}",
                         host],
        "no address": [f"--srv-host=_etcd-server._tcp.example.test,gone.example.test,{port}"],
    }[case]
    names(records, [member])
    code, log = ended(member)
    expected = {
        "nothing": "lookup _etcd-server-ssl._tcp.example.test",
        "other port": 'cannot find local etcd member \\"n0\\" in SRV records',
        "other scheme": "scheme mismatch",
        "no address": "no such host",
    }[case]
    assert code == 1
    assert expected in log
    assert program != "ours" or "error setting up initial cluster" in log


def test_a_long_dns_response_is_read_over_tcp(names, seekers):
    members = seekers(1, named_flags())
    many = [f"--srv-host=_etcd-server._tcp.example.test,m0.example.test,{port}"
            for port in range(1001, 1061)]
    names(many + ["--host-record=m0.example.test,127.0.0.1"], members)
    code, log = ended(members[0])
    assert code == 1
    assert all(f"http://m0.example.test:{port}" in log for port in range(1001, 1061))


# MARK: settings

@pytest.mark.parametrize("flags,expected", [
    (["--discovery", "http://h/t", "--discovery-srv", "d"],
     "multiple discovery or bootstrap flags are set"),
    (["--discovery-token", "t"],
     "both --discovery-token and --discovery-endpoints must be set"),
    (["--discovery-endpoints", "h:1"],
     "both --discovery-token and --discovery-endpoints must be set"),
    (["--discovery", "http://h/t", "--discovery-user", "u"], "both v2 discovery settings"),
    (["--discovery", "http://h/t", "--initial-cluster-state", "existing"],
     "discovery URL should not be set when joining existing initial cluster"),
])
def test_conflicting_settings_are_reported(tmp_path, flags, expected):
    done = run([OURS, "--name", "n", "--data-dir", str(tmp_path / "data"), *flags])
    assert done.returncode == 1
    assert expected in done.stdout + done.stderr
