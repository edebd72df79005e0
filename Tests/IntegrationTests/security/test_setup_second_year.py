"""The later steps in the life of a cluster from `etcd-swift setup` keep its protection, and its files fit their users.
YearsOfOperationTests.swift combines these steps at random."""

import ctypes
import json
import os
import re
import shutil
import time

import pytest

import harness
from setup_site import DENIED, Site, snapshot

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd has no command setup")

NSS_CURL = "/usr/lib/x86_64-linux-gnu/libcurl-nss.so.4"


@pytest.fixture
def single(closing, tmp_path):
    site = closing(Site(tmp_path, 1, "prod")).bootstrap(1)
    site.team("pay", "--write", "/pay/")
    return site


@pytest.fixture
def three(closing, tmp_path):
    site = closing(Site(tmp_path, 3, "prod")).bootstrap()
    site.team("pay", "--write", "/pay/")
    return site


def openssl(site, words):
    return harness.run(["bash", "-ec", f"cd {site.top}; openssl {words}"], check=True).stdout


def sign(site, name, common_name, days=365, extensions="extendedKeyUsage=clientAuth"):
    """Signs a certificate by hand, and returns the variables with which a client uses it."""
    openssl(site, f"""req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={common_name} \\
        -keyout {name}.key | openssl x509 -req -CA prod/ca.crt -CAkey prod/ca.key -set_serial {time.time_ns()} \\
        -days {days} -extfile <(echo -e '{extensions}') -out {name}.crt""")
    return f"unset ETCDCTL_USER; ETCDCTL_CERT={site.top}/{name}.crt ETCDCTL_KEY={site.top}/{name}.key; "


def revoke_by_hand(site, certificate, numbers):
    (site.top / "index").write_text("")
    (site.top / "ca.cnf").write_text("[ca]\ndefault_ca=own\n[own]\ndatabase=index\ndefault_md=sha256\n")
    authority = "ca -config ca.cnf -cert prod/ca.crt -keyfile prod/ca.key"
    openssl(site, f"{authority} -revoke {certificate}; openssl {authority} -gencrl -crldays 30 -out own.crl")
    for number in numbers:
        os.rename(shutil.copy(site.top / "own.crl", site.top / "new.crl"), site.top / f"m{number}/tls/client.crl")


def assert_refused(site, holder, directory=None, first="", numbers=(0,)):
    for number in numbers:
        site.cannot(holder, f"{first}tls {site.members[number].client}/version", "curl: (", directory)


def restart(site, number):
    site.members[number].terminate()
    site.start(number)
    site.assert_serves({})


def on_machine(site, number, *words):
    """Runs a tool as in the container of a member."""
    return harness.run(["env", f"ETCD_CONFIG_FILE={site.top}/m{number}/etcd-swift.conf", harness.OURS, *words])


def findings(site):
    report = json.loads(site.shell("admin", f"{harness.OURS} diagnose -w json").stdout)
    return {each["name"]: each["evidence"] for each in report["findings"]}


def replace(site, number):
    """Replaces the machine of a member. Returns the variables with which a client uses the old disk's certificate."""
    site.members[number].kill()
    disk = (site.top / f"m{number}").rename(site.top / "disk")
    site.setup("member", site.directory, f"m{number}={site.address(number)}")
    warnings = site.warnings
    site.install(number)
    site.start(number)
    site.assert_serves({})
    return f"ETCDCTL_CERT={disk}/tls/member.crt ETCDCTL_KEY={disk}/tls/member.key; ", warnings


def test_lost_credentials(single):
    single.can("admin", "ctl role add extra; ctl user grant-role pay extra")
    old = single.copy("old")
    for name in ("pay", "admin", "m0"):
        single.setup("renew", single.directory, name)
    single.install(0)
    single.can("pay", "ctl put /pay/a 1; v2 /keys/pay/a -XPUT -d value=1", old)

    assert "pay~2" in single.setup("renew", single.directory, "pay", "--lost")
    single.cannot("pay", "ctl get /pay/a", "authentication failed", old)
    single.cannot("pay", "unset ETCDCTL_USER; ctl get /pay/a", DENIED, old)
    single.can("pay", "ctl get /pay/a; ETCDCTL_API=2 ctl get /pay/a; unset ETCDCTL_USER; ctl get /pay/a")
    assert "extra pay" in single.can("admin", "ctl user get pay~2")

    stray, keys = sign(single, "stray", "root"), shutil.copytree(single.top / "m0/tls", single.top / "keys")
    for name in ("admin", "m0", single.top / "stray.crt"):
        single.setup("renew", single.directory, name, "--lost")
    assert "in use, REVOKED" in single.setup("list", single.directory)
    single.install(0)
    for holder in ("pay", "admin"):
        assert_refused(single, holder, old)
    for first in (stray, f"ETCDCTL_CERT={keys}/member.crt ETCDCTL_KEY={keys}/member.key; "):
        assert_refused(single, "admin", first=first)
    done = on_machine(single, 0, "diagnose")
    assert done.returncode == 0 and "1 v3 key" in done.stdout, done
    single.setup("renew", single.directory, "--lost", error="one name")
    single.setup("renew", single.directory, "pai", "--lost", error="is not admin, a team")


@pytest.mark.long
def test_password_changes_only_on_request(single):
    leaked = single.can("pay", "echo $ETCDCTL_USER").strip()
    stale = (single.directory / "pay.env").read_text()
    single.can("admin", "echo new | ctl user passwd pay --interactive=false")
    single.team("pay", "--write", "/pay/", "--read", "/config/")
    single.cannot("pay", f"ETCDCTL_USER={leaked} ctl get /pay/a", "authentication failed")
    single.can("pay", "ctl get /pay/a; ETCDCTL_USER=pay:new ctl get /config/a")
    # The operator follows the advice, and later a restore brings the leaked password back.
    with (single.directory / "pay.env").open("a") as file:
        file.write("export ETCDCTL_USER=pay:new\n")
    single.setup("renew", single.directory)
    single.team("pay", "--write", "/pay/")
    single.can("admin", f"echo {leaked[4:]} | ctl user passwd pay --interactive=false")
    single.team("pay", "--write", "/pay/")
    single.can("pay", 'test "$ETCDCTL_USER" = pay:new; v2 /keys/pay/a -XPUT -d value=1')
    # Neither an old copy of the file nor a typing error in it changes the password.
    for text in (stale, stale.replace(leaked, "pay:nwe")):
        (single.directory / "pay.env").write_text(text)
        single.team("pay", "--write", "/pay/")
        single.can("pay", 'test "$ETCDCTL_USER" = pay:new; ctl get /pay/a')


@pytest.mark.long
def test_client_certificate_that_ends_first(single):
    single.can("pay", sign(single, "soon", "pay", days=20) + "ctl get /pay/a")
    serial = openssl(single, "x509 -in soon.crt -noout -serial").strip().split("=")[1].lower()
    assert serial in single.can("admin", f"tls {single.members[0].client}/metrics | grep certificate_expiry")
    harness.eventually(lambda: re.search('expires soon.*"name":"pay"', single.members[0].log()), 20, "the warning")
    assert serial in findings(single)["client-certificate"]
    single.can("pay", "ctl get /pay/a")
    assert "client-certificate" not in findings(single)

    # A client that never connects is covered by the certificates of the members.
    record = json.loads((single.directory / "setup.json").read_text())
    end = int(time.time()) + 20 * 86_400
    next(each for each in record["issued"] if each["kind"] == "admin")["end"] = end
    (single.directory / "setup.json").write_text(json.dumps(record))
    single.team("pay", "--remove")
    assert "run setup renew" in single.warnings
    single.install(0)
    metrics = single.can("admin", f"tls {single.members[0].client}/metrics")
    assert float(re.search(r"certificate_expiry.*member\.crt.*} (.*)", metrics)[1]) == end


@pytest.mark.long
def test_list_by_hand_stays(three):
    old = three.copy("old")
    three.setup("renew", three.directory)
    revoke_by_hand(three, old / "admin.crt", [0, 1])
    assert "of m2 lack" in findings(three).get("revocations-differ", "")
    three.install(0)
    assert_refused(three, "admin", old)
    replace(three, 2)
    assert_refused(three, "admin", old, numbers=(0, 1, 2))


@pytest.mark.long
def test_current_administrator_revoked_by_hand(three):
    old = three.copy("old")
    revoke_by_hand(three, old / "admin.crt", [0, 1, 2])
    three.setup("member", three.directory, f"m2={three.address(2)}", error="admin --lost")
    three.setup("renew", three.directory)
    replace(three, 2)
    assert_refused(three, "admin", old, numbers=(0, 1, 2))


@pytest.mark.long
def test_old_copy_of_the_directory(single):
    old = single.copy("old")
    single.setup("renew", single.directory, "m0", "--lost")
    single.install(0)
    before = snapshot(old)
    for words in (["renew", old], ["settings", old], ["renew", old, "admin", "--lost"]):
        single.setup(*words, error="it is an old copy")
    assert snapshot(old) == before
    single.setup("renew", old, "--force")
    single.install(0, old / "m0.tar")
    assert "the cluster is healthy" in on_machine(single, 0, "diagnose").stdout


@pytest.mark.long
def test_further_names_and_a_replaced_list(single):
    place = f"m0={single.address(0)}"
    assert "stay valid" in single.setup("member", single.directory, f"{place},lb.example")
    assert "are refused" in single.setup("member", single.directory, place)
    single.install(0)
    sign(single, "stray", "stray")
    revoke_by_hand(single, "stray.crt", [0])
    single.setup("list", single.directory)
    assert "m0 accepts revoked certificates" in single.warnings
    single.can("admin", "ctl auth disable")
    assert "auth-disabled" in findings(single)


@pytest.mark.long
def test_replaced_machine_is_refused(three):
    disk, _ = replace(three, 2)
    three.cannot("admin", disk + "ctl get /pay/a", DENIED)
    for number in (0, 1):
        three.install(number)
    assert_refused(three, "admin", first=disk, numbers=(0, 1, 2))
    three.cannot("admin", f"cd {three.top}/disk/tls; curl -sS --cacert peer-ca.crt --cert peer.crt --key peer.key "
                 f"{three.members[0].peer}/members", "curl: (")
    three.assert_serves({})
    assert not {"repair-login-missing", "revocations-differ", "settings-differ"} & set(findings(three))


@pytest.mark.long
def test_settings_of_the_cluster(three):
    settings = f'ETCD_BACKUP_URL="file://{three.top}/backups"\nETCD_QUOTA_BACKEND_BYTES=100000000\n'
    for number in range(3):
        with (three.top / f"m{number}/etcd-swift.conf").open("a") as file:
            file.write(settings)
        restart(three, number)
    _, warnings = replace(three, 2)
    assert re.search("ETCD_BACKUP_URL.*ETCD_QUOTA_BACKEND_BYTES", findings(three).get("settings-differ", ""))
    assert "ETCD_BACKUP_URL, ETCD_QUOTA_BACKEND_BYTES" in warnings

    # The file comes from an editor on Windows.
    (three.directory / "cluster.conf").write_bytes(("\ufeff" + settings).replace("\n", "\r\n").encode())
    three.setup("settings", three.directory)
    assert ["RESTART" in three.install(number) for number in range(3)] == [False, False, True]
    restart(three, 2)
    assert "settings-differ" not in findings(three)
    three.setup("list", three.directory)
    assert three.warnings == ""

    # A mistake in the file stops no revocation, and its loss deletes no setting.
    (three.directory / "cluster.conf").write_text("ETCD_BACKUP_ULR=x\n")
    three.setup("settings", three.directory, error="did you mean ETCD_BACKUP_URL")
    three.team("pay", "--remove")
    assert "RESTART" not in three.install(0)
    (three.directory / "cluster.conf").unlink()
    three.setup("renew", three.directory)
    assert "RESTART" not in three.install(0) and "100000000" in (three.directory / "cluster.conf").read_text()


@pytest.mark.long
def test_setting_requires_authentication(single):
    stranger, settings = sign(single, "stranger", "nobody"), single.top / "m0/etcd-swift.conf"
    single.can("admin", "ctl user revoke-role etcd-member~m0 root")
    restart(single, 0)
    single.team("web", "--read", "/web/")
    assert "root" not in single.can("admin", "ctl user get etcd-member~m0")

    # Without the setting, the protection is implied.
    settings.write_text(re.sub("ETCD_REQUIRE_AUTH.*\n", "", settings.read_text()))
    restart(single, 0)
    single.cannot("pay", stranger + "ctl lease grant 60", DENIED)
    assert "ETCD_REQUIRE_AUTH" in single.members[0].log()
    assert "ETCD_REQUIRE_AUTH" in on_machine(single, 0, "config", "check").stdout

    def renew_by_hand():
        sign(single, "m0/tls/member", "m0", extensions=f"subjectAltName=IP:{single.address(0)}")
    renew_by_hand()
    restart(single, 0)
    single.cannot("pay", stranger + "ctl lease grant 60", DENIED)
    assert "require-auth-missing" in findings(single)
    single.install(0)
    single.can("admin", "ctl user delete etcd-member~m0")
    restart(single, 0)
    single.team("web", "--read", "/web/")

    renew_by_hand()
    single.can("admin", "ctl auth disable")
    restart(single, 0)
    single.cannot("pay", stranger + "ctl lease grant 60", DENIED)
    assert single.can("admin", "ctl user list").split() == ["pay", "root", "web"]

    # A member with data starts, as etcd does, if its users are to log in only with passwords.
    single.members[0].terminate()
    single.start(0, flags=["--client-cert-auth=false"])
    harness.eventually(lambda: single.shell("pay", "ctl put /pay/a 1").returncode == 0, 30, "a write")


@pytest.mark.long
def test_hand_made_users(single):
    single.team("web", "--read", "/web/")
    single.can("admin", """for name in pay~1 pay~2; do ctl user add --no-password $name
        ctl user grant-role $name pay; done""")
    single.team("web", "--remove")
    assert single.warnings == ""
    assert "pay~3" in single.setup("renew", single.directory, "pay", "--lost")
    single.team("pay", "--write", "/pay/")
    assert single.can("admin", "ctl user list").split() == ["etcd-member~m0", "pay~1", "pay~2", "pay~3", "root"]


@pytest.mark.long_except("prod")
@pytest.mark.parametrize("name", ["prod", "生产 (it's)"], ids=["prod", "quoted"])
def test_variables_of_a_team(closing, tmp_path, name):
    site = closing(Site(tmp_path, 1, name)).bootstrap(1)
    site.team("pay", "--write", "/pay/")
    file = site.directory / "pay.env"
    assert (site.directory / "pay.key").read_text().startswith("-----BEGIN PRIVATE KEY"), "Java needs PKCS #8"
    # Docker and kubectl take each line as it is.
    lines = [line for line in file.read_text().splitlines() if not line.startswith("#")]
    assert all(re.match(r"[A-Z_]+=", line) for line in lines)
    harness.run(["env", *lines, harness.OURS, "ctl", "put", "/pay/a", "1"], check=True)
    script = 'ETCDCTL_PASSWORD=other; export ETCDCTL_PASSWORD; . "$1"; ETCDCTL_API=2 "$2" ctl set /pay/a 2'
    assert harness.run(["sh", "-ec", script, "-", file, harness.OURS], check=True).stdout == "2\n"
    assert site.can("pay", f'. "{site.directory}/admin.env"; ctl user list').count("\n") == 3


@pytest.mark.long
@pytest.mark.skipif(not os.path.exists(NSS_CURL), reason="needs libcurl3-nss and nss-plugin-pem")
def test_curl_on_nss(single):
    curl = ctypes.CDLL(NSS_CURL)
    curl.curl_easy_init.restype = ctypes.c_void_p
    handle = ctypes.c_void_p(curl.curl_easy_init())
    url, authority, certificate, key = 10002, 10065, 10025, 10087
    for option, value in [(url, f"{single.members[0].client}/version"), (authority, single.directory / "ca.crt"),
                          (certificate, single.directory / "pay.crt"), (key, single.directory / "pay.key")]:
        curl.curl_easy_setopt(handle, option, str(value).encode())
    # CentOS 7 ends at TLS 1.2. For 1.3, nss-pem lacks the signatures, whatever the server.
    versions, up_to_tls_12 = 32, 6 << 16
    curl.curl_easy_setopt(handle, versions, up_to_tls_12)
    assert curl.curl_easy_perform(handle) == 0
    curl.curl_easy_cleanup(handle)


JAVA = """
import java.io.*; import java.security.cert.*; import java.util.*;
public class Check {
    public static void main(String[] files) throws Exception {
        var reader = CertificateFactory.getInstance("X.509");
        var authority = (X509Certificate) reader.generateCertificate(new FileInputStream(files[0]));
        var rules = new PKIXParameters(Set.of(new TrustAnchor(authority, null)));
        var lists = reader.generateCRLs(new FileInputStream(files[1]));
        rules.addCertStore(CertStore.getInstance("Collection", new CollectionCertStoreParameters(lists)));
        for (var file : Arrays.copyOfRange(files, 2, files.length)) {
            var path = reader.generateCertPath(List.of(reader.generateCertificate(new FileInputStream(file))));
            try { CertPathValidator.getInstance("PKIX").validate(path, rules); System.out.println("VALID"); }
            catch (CertPathValidatorException error) { System.out.println(error.getReason()); }
        }
    }
}"""


@pytest.mark.long
@pytest.mark.skipif(not shutil.which("javac"), reason="needs a JDK")
def test_java_uses_the_list(single):
    old = single.copy("old")
    single.team("pay", "--remove")
    single.install(0)
    (single.top / "Check.java").write_text(JAVA)
    files = [single.top / name for name in ("Check.java", "prod/ca.crt", "m0/tls/client.crl", "m0/tls/member.crt")]
    assert harness.run(["java", *files, old / "pay.crt"], check=True).stdout.split() == ["VALID", "REVOKED"]
