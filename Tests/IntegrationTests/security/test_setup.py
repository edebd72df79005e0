"""`etcd-swift setup` with members as processes, on loopback addresses of their own. packages/test_setup_runbook.py
has the same with the package and systemd."""

import base64
import json
import os
import shutil
import ssl
import stat
import threading
import urllib.request

import pytest

import documents
import harness
import v3_reference
from setup_site import DENIED, Site, snapshot

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd has no command setup")


@pytest.fixture
def site(closing, tmp_path):
    return closing(Site(tmp_path))


@pytest.fixture
def single(closing, tmp_path):
    return closing(Site(tmp_path, 1))


def test_teams_get_only_their_keys(site):
    site.bootstrap()
    site.team("pay", "--write", "/services/pay", "--read", "/config/")
    site.team("web", "--write", "/services/web/")
    site.can("admin", "ctl put /config/a 1; ctl put /services/payroll/a secret")
    assert site.can("pay", """ctl put /services/pay/a 2; v2 /keys/services/pay/a -XPUT -d value=3 >/dev/null
        unset ETCDCTL_USER; ctl get /config/a --print-value-only""") == "OK\n1\n"
    for holder, commands in [("web", "ctl get /services/pay/a"), ("web", "ctl get /config/a"),
                             ("pay", "ctl put /config/a 2"), ("pay", "ctl get /services/payroll/a"),
                             ("pay", "ctl user list"), ("pay", "unset ETCDCTL_USER; ctl auth disable")]:
        site.cannot(holder, commands, DENIED)
    site.cannot("web", "v2 /keys/services/pay/a", "401")
    site.cannot("pay", "unset ETCDCTL_USER; v2 /keys/services/pay/a", "401")
    client, peer = site.members[0].client, site.members[0].peer
    for target in (f"{client}/v2/keys/", f"{client}/v3/kv/range -d {{}}"):
        site.cannot("pay", f'curl -sS --cacert "$ETCDCTL_CACERT" -u $ETCDCTL_USER {target}', "curl: (")
    for holder in ("pay", "admin"):
        site.cannot(holder, f"tls -k {peer}/members", "curl: (")
    report = json.loads(site.shell("admin", f"{harness.OURS} diagnose -w json").stdout)
    assert not {"peer-port", "certificate", "repair-login-missing"} & {each["name"] for each in report["findings"]}

    # Another run replaces the permissions, also those from etcdctl, and keeps the credentials.
    site.can("admin", "ctl user grant-role pay web; ctl role grant-permission pay read /a /z")
    before = snapshot(site.directory)
    site.team("pay", "--read", "/services/pay/")
    assert snapshot(site.directory) == before
    site.can("pay", "ctl get /services/pay/a")
    for commands in ("ctl put /services/pay/a 1", "ctl get /config/a", "ctl get /services/web/a"):
        site.cannot("pay", commands, DENIED)
    site.assert_serves({"/services/pay/a": "2"})


@pytest.mark.long
def test_removed_team_stays_locked_out(single, tmp_path):
    single.bootstrap(1).team("pay", "--write", "/pay/")
    old, stale = single.copy("old"), single.copy("stale")

    def assert_locked_out():
        single.cannot("pay", "ctl get /pay/a", "authentication failed", old)
        single.cannot("pay", "v2 /keys/pay/", "401", old)
        for commands in ("get /pay/a", "lease grant 60", "lease list", "member list"):
            single.cannot("pay", f"unset ETCDCTL_USER; ctl {commands}", DENIED, old)
    for _ in range(2):
        single.team("pay", "--remove")
    assert not list(single.directory.glob("pay.*"))
    assert_locked_out()
    assert "the user pay~2" in single.team("pay", "--write", "/pay/")
    single.can("pay", "ctl put /pay/a 1; v2 /keys/pay/a -XPUT -d value=1; unset ETCDCTL_USER; ctl get /pay/a")
    assert_locked_out()
    assert "removed" in single.setup("list", single.directory)
    for words in (["--write", "/pay/"], ["--remove"]):
        single.setup("team", stale, "pay", *words, error="it is an old copy")

    # A restore brings the user back, and a run for any team deletes it. Other roles stay.
    single.team("pay", "--remove")
    single.can("admin", "ctl user add --no-password pay; ctl role add pay; ctl user grant-role pay pay")
    assert "REMOVE AGAIN" in single.setup("list", single.directory)
    assert "deleted the user pay" in single.team("web", "--read", "/web/")
    assert_locked_out()
    single.can("admin", "ctl role add pay")
    single.team("pay", "--remove")
    single.team("pay", "--write", "/pay/", error="has a role pay that is not from")

    # With the file that the removal has written, no restore brings the certificate back.
    single.install(0)
    single.cannot("pay", f"tls {single.members[0].client}/version", "curl: (", old)


def test_no_certificate_without_authentication(single):
    single.bootstrap(1).assert_serves({})
    single.can("admin", "ctl user add --no-password alice; ctl role add ops; ctl auth disable")
    before = snapshot(single.directory)
    for name, error in [("alice", "not from"), ("ops", "not from"), ("root", "reserved"), ("ca", "reserved")]:
        single.team(name, "--read", "/a/", error=error)
    single.team("pay", error="give either")
    single.team("pai", "--remove", error="has no team")
    assert snapshot(single.directory) == before
    single.can("admin", "ctl auth disable")
    single.team("pay", "--read", "/a/")
    single.cannot("pay", "ctl put /a/b 1", DENIED)

    # A cluster that has lost all data is not open to the teams.
    single.members[0].kill()
    shutil.rmtree(single.top / "m0/data")
    single.start(0, flags=["--enable-v2"])
    single.assert_serves({})
    single.cannot("pay", "unset ETCDCTL_USER; ctl get /a/b", DENIED)
    single.team("web", "--read", "/a/", error="ETCD_ENABLE_V2")
    assert not list(single.directory.glob("web.*"))


def test_renewal_under_load(site):
    site.bootstrap().team("pay", "--write", "/pay/")
    site.assert_serves({})
    settings = site.top / "m0/etcd-swift.conf"
    settings.write_text(settings.read_text().replace("10m", "1h") + '# mine\nETCD_LOG_LEVEL="warn"\n')
    edited, old_file = settings.read_text(), shutil.copy(site.directory / "m0.tar", site.top)
    context = ssl.create_default_context(cafile=site.directory / "ca.crt")
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    context.load_cert_chain(site.directory / "pay.crt", site.directory / "pay.key")
    name, password = site.can("pay", "echo $ETCDCTL_USER").strip().split(":")
    header = {"Authorization": "Basic " + base64.b64encode(f"{name}:{password}".encode()).decode()}
    results, done = [], threading.Event()

    def write():
        while not done.is_set():
            for member in site.members.values():
                request = urllib.request.Request(f"{member.client}/v2/keys/pay/a", b"value=1", header, method="PUT")
                try:
                    results.append(urllib.request.urlopen(request, timeout=60, context=context).status)
                except OSError as error:
                    results.append(error)
    writer = threading.Thread(target=write)
    writer.start()
    try:
        site.setup("renew", site.directory)
        assert site.setup("list", site.directory).count("NOT INSTALLED") == 6
        for number in range(3):
            site.install(number)
            count = len(results)
            harness.eventually(lambda: len(results) > count + 3, 30, "more writes")
    finally:
        done.set()
        writer.join()
    assert set(results) <= {200, 201}
    listed = site.setup("list", site.directory)
    assert listed.count("in use") == 6 and "NOT INSTALLED" not in listed
    assert settings.read_text() == edited
    site.install(0, old_file, error="is older than")
    site.can("pay", "ctl put /pay/b 1")
    site.assert_serves({"/pay/b": "1"})


def test_install_keeps_the_identity_of_data(single, tmp_path):
    single.bootstrap(1).assert_serves({})
    single.setup("init", tmp_path / "other", f"m0={single.address(0)}", "m1=10.0.0.2")
    before = snapshot(tmp_path / "m0")
    single.install(0, tmp_path / "other/m0.tar", error="is for another cluster")
    single.install(0, tmp_path / "other/m1.tar", error="is for m1")
    single.install(0, single.directory / "admin.env", error="not a tar archive")
    assert snapshot(tmp_path / "m0") == before
    # Without the configuration, the data tells whose it is.
    single.can("admin", "ctl put kept 1")
    single.members[0].terminate()
    shutil.rmtree(tmp_path / "m0/tls")
    single.install(0, tmp_path / "other/m0.tar", error="is for another cluster")
    (tmp_path / "m0/etcd-swift.conf").unlink()
    single.install(0, tmp_path / "other/m1.tar", error="has the data of m0")
    single.install(0)
    single.start(0)
    single.assert_serves({"kept": "1"})


def test_files_without_a_cluster(site, tmp_path):
    before = snapshot(tmp_path)
    site.setup("init", site.directory, "a=10.0.0.1", error="has the CAs of a cluster already")
    site.setup("init", tmp_path, "a=10.0.0.1", error="is not empty")
    site.setup("init", tmp_path / "new", "a=10.0.0.1", "b=10.0.0.1:2379", error="not an IP address")
    site.setup("member", site.directory, f"m7={site.address(0)}", error="is the address of m0")
    site.setup("install", site.directory / "m0.tar", "--to", site.directory, error="keys of the CAs")
    site.setup("renew", tmp_path, error="not a directory that setup init has made")
    assert snapshot(tmp_path) == before

    # A failed check leaves the directory as it was.
    (tmp_path / "m0").mkdir()
    (tmp_path / "m0/etcd-swift.conf").write_text("ETCD_ELECTION_TIMEOUT=soon\n")
    before = snapshot(tmp_path)
    site.install(0, error="nothing was installed")
    assert snapshot(tmp_path) == before

    site.setup("member", site.directory, "m1=fd00::2,etcd.example.com")
    site.install(1)
    assert "m1=https://[fd00::2]:2380" in (tmp_path / "m1/etcd-swift.conf").read_text()
    for option, value in [("-verify_hostname", "etcd.example.com"), ("-verify_ip", "fd00::2")]:
        harness.run(["openssl", "verify", "-x509_strict", "-purpose", "sslserver", option, value,
                     "-CAfile", site.directory / "ca.crt", tmp_path / "m1/tls/member.crt"], check=True)
    harness.run(["openssl", "crl", "-inform", "DER", "-in", tmp_path / "m1/tls/peer.crl"], check=True)
    secrets = [path for path, content in snapshot(tmp_path).items() if b"PRIVATE KEY" in content]
    assert len(secrets) == 8 and {stat.S_IMODE(path.stat().st_mode) for path in secrets} == {0o600}
    for name in ("ca.key", "peer-ca.key"):
        key = (site.directory / name).read_bytes()
        assert [path.name for path, content in snapshot(tmp_path).items() if key in content] == [name]


@pytest.mark.long
def test_certificate_of_a_proxy(single, closing):
    single.bootstrap(1).team("pay", "--write", "/pay/")
    (single.top / "prod").symlink_to(single.directory)
    single.can("admin", f"cd {single.top}; " + documents.NAMED["proxy-certificate"].commands)
    address = f"127.0.0.1:{harness.free_port()}"
    closing(harness.Member("proxy", directory=str(single.top))).start(command=[
        "grpc-proxy", "start", "--listen-addr", address, "--endpoints", single.members[0].client,
        "--cacert", "prod/ca.crt", "--cert", "proxy.crt", "--key", "proxy.key"])
    through = f"unset ETCDCTL_CACERT ETCDCTL_CERT ETCDCTL_KEY; ETCDCTL_ENDPOINTS={address}; ctl put /pay/a 1"
    harness.eventually(lambda: single.shell("pay", through).returncode == 0, 30, "a write through the proxy")
    single.cannot("admin", through, DENIED)


@pytest.mark.long
def test_team_before_the_cluster(site):
    before = snapshot(site.directory)
    site.team("pay", "--write", "/pay/", error="when setup install has run on all its machines")
    assert snapshot(site.directory) == before
    site.bootstrap().team("pay", "--write", "/pay/")
    site.can("pay", "ctl put /pay/a 1")


@pytest.mark.long
def test_members_join_and_leave(site):
    site.bootstrap().team("pay", "--write", "/pay/")
    site.can("pay", "ctl put /pay/a 1")
    site.setup("member", site.directory, f"m3={site.address(3)}")
    site.install(3)
    site.start(3)
    site.assert_serves({"/pay/a": "1"})
    assert site.address(3) in site.can("pay", "echo $ETCDCTL_ENDPOINTS")
    site.setup("member", site.directory, "m3", "--remove", error="etcdctl member remove")
    remove = "ctl member remove $(ctl member list | grep ', m3,' | cut -d, -f1)"
    harness.eventually(lambda: site.shell("admin", remove).returncode == 0, 30, "the removal", pause=1)
    site.members.pop(3).kill()
    site.setup("member", site.directory, "m3", "--remove")
    curl = f"cd {site.top}/m3/tls; curl -sS "
    calls = [curl + f"--cacert peer-ca.crt --cert peer.crt --key peer.key {site.members[0].peer}/members",
             curl + f"--cacert ca.crt --cert member.crt --key member.key {site.members[0].client}/version"]
    site.cannot("admin", f"cd {site.top}/m3/tls; ETCDCTL_CERT=member.crt ETCDCTL_KEY=member.key ctl get /pay/a", DENIED)
    site.can("admin", "; ".join(calls))
    site.install(0)
    for call in calls:
        site.cannot("admin", call, "curl: (")
    site.assert_serves({"/pay/a": "1"})


@pytest.mark.long
@pytest.mark.parametrize("etcd", [v3_reference.ETCD34, v3_reference.ETCD35], ids=["3.4", "3.5"])
def test_files_work_with_etcd(site, etcd):
    if not os.path.exists(etcd):
        pytest.skip(f"needs {etcd}")
    for number in range(3):
        site.install(number)
        site.start(number, etcd)
    harness.eventually(lambda: site.shell("admin", f"{etcd}ctl endpoint health").returncode == 0, 60, "etcd")
    site.team("pay", "--write", "/pay/")
    site.setup("renew", site.directory)
    for number in range(3):
        site.install(number)
    assert site.setup("list", site.directory).count("in use") == 6
    site.can("pay", f"{etcd}ctl put /pay/a 1; unset ETCDCTL_USER; {etcd}ctl get /pay/a")
    site.cannot("pay", f"{etcd}ctl put /other 1", DENIED)
    site.members[0].terminate()
    site.start(0, etcd, ["--enable-v2"])
    harness.eventually(lambda: site.shell("admin", "v2 /keys/").returncode == 0, 60, "the v2 API of etcd")
    site.team("web", "--write", "/web/", error="serves all v2 keys")
    site.members[0].terminate()
    site.start(0)
    site.assert_serves({"/pay/a": "1"})


@pytest.mark.long
@pytest.mark.skipif(not os.path.exists(v3_reference.ETCD35), reason="needs etcd 3.5")
def test_member_that_began_as_etcd_has_its_user(site):
    for number in range(3):
        site.install(number)
        site.start(number, v3_reference.ETCD35 if number == 2 else None,
                   [] if number == 2 else ["--initial-cluster-state=new", "--emulated-version=3.5"])
    harness.eventually(lambda: "root" in site.shell("admin", "ctl user list").stdout, 60, "authentication")
    site.team("pay", "--write", "/pay/")
    assert "root" in site.can("admin", "ctl user get etcd-member~m2")
