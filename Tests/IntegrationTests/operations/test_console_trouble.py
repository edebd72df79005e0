"""The console during failures: what it shows is current or marked as stale. Authentication works with the certificates
of the manual, or the page says why it cannot."""

import json
import re
import shutil

import pytest

import harness
import own_ca
from console_tools import b64, enable_users, log_in, put, replace_text, save
from headless import Browser, Page
from tls_certs import Pair
from tls_member import SecureMember, curl

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd has no console")

HEALTHY = "The cluster is healthy"


def poll_until(page, text):
    """Makes the page poll at once, and waits for a text."""
    page.skip(3)
    page.wait_text(text)


def change_document(page, name, script):
    """Lets a script change the JSON `body` of each response for this path, or fail."""
    page.evaluate(f"""{{
        window.realFetch ??= fetch;
        window.fetch = async (url, options) => {{
            const response = await realFetch(url, options);
            if (!url.endsWith({json.dumps(name)})) return response;
            const body = await response.json();
            {script};
            return Response.json(body);
        }};
    }}""")


def test_frozen_member(visit, member):
    page = visit(member)
    page.wait_text(HEALTHY)
    member.pause()
    try:
        page.skip(45)
        page.wait_text("What you see is from")
        assert HEALTHY not in page.text() and "No problem was found" not in page.text()
        page.skip(45)
        page.wait_text("No connection")
    finally:
        member.resume()
    page.skip(3)
    page.wait("!document.body.innerText.includes('What you see is from')")
    poll_until(page, HEALTHY)


def test_killed_member(visit, member):
    """The watch resumes when the member restarts, and the page warns that changes may be missing."""
    page = visit(member, "#v3:/killed/")
    page.click("Watch")
    page.wait_text("Waiting for changes")
    poll_until(page, HEALTHY)
    page.expects_failed_requests = True
    member.kill()
    try:
        poll_until(page, "What you see is from")
        assert HEALTHY not in page.text()
    finally:
        member.start().wait_ready()
    put(member, "/killed/missed", "")
    poll_until(page, "Earlier changes may be missing.")
    page.wait_text("missed")
    put(member, "/killed/seen", "")
    page.wait_text("/killed/seen")


def test_healthy_only_if_known(visit, member):
    page = visit(member)
    page.wait_text("Members")
    change_document(page, "findings", "throw new TypeError()")
    page.skip(30)
    poll_until(page, "The findings cannot be read")
    assert HEALTHY not in page.text()
    # Peers that do not report their status may still vote.
    others = "body.members.push(...['a', 'b'].map(id => ({ member: { id, name: id }, status: null, %s })))"
    change_document(page, "status", others % "")
    poll_until(page, "infra0 cannot reach a, b")
    assert "cannot reach a quorum" not in page.text() and "No problem was found" not in page.text()
    change_document(page, "status", others % "waiting: { state: 'repairing', situation: 'no-login' }")
    poll_until(page, "waits to be repaired: no-login")
    assert "unreachable" not in page.text()


def test_healthy_status_needs_evidence(visit, member):
    page = visit(member)
    page.wait_text("Members")

    def shown(responding, leader="1", **found):
        status = {"member": "1", "alarms": [], "members": [
            {"member": {"id": str(n)}, "status": {"leader": leader} if n <= responding else None} for n in (1, 2, 3)]}
        found = {"time": 0, "fault": "", "list": [], "hasQuorum": True, **found}
        return page.evaluate(f"""import('./overview.js').then(({{ overview }}) => {{
            const view = overview();
            view.draw({json.dumps(status)}, {{ latest: {{ backups: {{}} }}, all: [] }}, {json.dumps(found)});
            return view.element.textContent;
        }})""")
    for text in (shown(3, hasQuorum=None), shown(3, fault="timeout"), shown(3, leader="0"), shown(2),
                 shown(3, fault=None, failure="HTTP 502"), shown(3, list=[{"severity": "unknown"}])):
        assert HEALTHY not in text and "No problem was found" not in text
    for text in (shown(1, fault="timeout"), shown(1, leader="0")):
        assert "1 cannot reach a quorum" in text and "may still have a quorum" in text
    assert "read succeeded" in shown(1) and "read succeeded" not in shown(1, fault=None)
    text = shown(3, checked=["No alarm is active."], list=[{"name": "new", "severity": "newer", "summary": "news"}])
    assert HEALTHY in text and "No alarm is active." in text and "news" in text


def test_leases_and_open_keys(visit, member):
    lease = member.gateway("lease/grant", TTL=600).json()["ID"]
    member.gateway("kv/put", key=b64("/leased/k"), value=b64("v"), lease=lease)
    pages = visit(member, "#leases"), visit(member, "#v3:/leased/:k")
    for page in pages:
        has_ttl = r"/\d min/.test(document.querySelector('.leases, .detail').innerText)"
        page.wait(has_ttl)
        # For the page, this is a lease that has been renewed all the time.
        page.evaluate(r"""for (const each of document.querySelectorAll('dd, span')) {
            if (/\d min/.test(each.textContent)) each.textContent = 'to be read again';
        }""")
        page.skip(700)
        page.wait(has_ttl + " && !document.querySelector('.old')")
        assert "expired" not in page.text() and "Read at" in page.text()
    change_document(pages[1], "timetolive", "throw new TypeError()")
    poll_until(pages[1], "Expires in\nnot known")
    member.gateway("lease/revoke", ID=lease)
    poll_until(pages[0], "expired or revoked")
    poll_until(pages[1], "The key has been deleted.")


def test_authentication_without_leader(visit):
    with harness.Cluster(size=2) as cluster:
        ours, other = cluster.members
        enable_users(ours)
        page = visit(ours)
        page.expects_failed_requests = True
        page.wait("document.querySelector('.login')")
        other.kill()
        harness.eventually(lambda: b"\netcd_server_has_leader 0" in ours.request("GET", "/metrics").body,
                           30, "no leader")
        poll_until(page, "This member has no leader")
        assert "etcd-swift diagnose" in page.text()
        log_in(page, "root", "r")
        page.skip(20)
        page.wait_text("Authentication failed")
        ours.kill()
        poll_until(page, "No connection")


@pytest.mark.long
def test_authentication_page_names_an_alarm(start, visit):
    member = start()
    member.gateway("maintenance/alarm", action="ACTIVATE", memberID=str(int(member.id(), 16)), alarm="NOSPACE")
    enable_users(member)
    page = visit(member)
    page.expects_failed_requests = True
    page.wait_text("The alarm NOSPACE is active.")


def commands(name, word):
    """Returns the blocks of a page of the manual that contain a word."""
    text = (harness.ROOT / "packaging/manual" / name).read_text()
    return "".join(block for block in re.findall(r"```sh\n(.*?)```", text, re.S) if word in block)


def test_certificates_of_the_manual(closing, tmp_path):
    """A user authenticates over mTLS, where the certificate itself gives no permissions. An unsaved
    edit survives the end of the session."""
    for program in ("chromium", "certutil"):
        if not shutil.which(program):
            pytest.skip(f"needs {program}")
    application = own_ca.COMMANDS["application"]
    script = (own_ca.COMMANDS["authority"] + own_ca.COMMANDS["certificates"]
              + application.replace("name=app", "name=root") + application.replace("name=app", "name=browser")
              + commands("console.md", ".p12"))
    done = harness.run(["bash", "-ec", script], environment={"HOME": str(tmp_path)}, data="")
    assert done.returncode == 0, done.stderr
    tls = tmp_path / "tls"
    member = closing(SecureMember("infra0", flags=["--console", "read-write"], client_flags=[
        "--cert-file", f"{tls}/infra0.crt", "--key-file", f"{tls}/infra0.key",
        "--trusted-ca-file", f"{tls}/ca.crt", "--client-cert-auth"]))
    member.start().wait_ready()
    put(member, "/k", "old")
    enable_users(member)
    root = Pair(tls, "root")
    root.cert = f"{tls}/root.crt"

    def read(*words):
        return curl(f"{member.secure}/v3/kv/range", "-d", json.dumps({"key": b64("/k")}), *words,
                    ca=f"{tls}/ca.crt", pair=root)
    page = Page(closing(Browser(home=tmp_path)), f"{member.secure}/console/#v3:/:k")
    log_in(page, "root", "r")
    page.click("Edit")
    replace_text(page, "old", "new")
    status, _, body = read()
    assert status == 400 and "CommonName" in body
    assert "user name is empty" in read("-H", "X-Etcd-Console: 1")[2]

    token = member.gateway("auth/authenticate", name="root", password="r").json()["token"]
    assert member.request("POST", "/v3/auth/user/changepw", headers=[("Authorization", token)],
                          json_body={"name": "root", "password": "s"}).status == 200
    poll_until(page, "The session has expired.")
    page.click("中文")
    page.click("English")
    log_in(page, "root", "s")
    page.wait("document.querySelector('textarea').value == 'new'")
    save(page)
    page.wait("document.querySelector('.detail pre').textContent == 'new'")
    assert page.evaluate("""import('./api.js').then(api => new Promise(resolve =>
        Object.assign(api.socket('watch'), { onopen: () => resolve(true), onerror: () => resolve(false) })))""")
