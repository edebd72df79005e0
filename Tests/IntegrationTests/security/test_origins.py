"""A web page of another origin gets nothing unless it is listed; all other clients are served."""

import contextlib
import json
import re
import shutil

import pytest

import harness
import rawhttp
import v3_wire
from headless import Browser, Page

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd serves every origin")
CHROME = ("User-Agent", "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 Chrome/120 Safari/537.36")
PUT = b'{"key":"aw==","value":"dg=="}'
SOCKET = [("Connection", "Upgrade"), ("Upgrade", "websocket"), ("Sec-WebSocket-Version", "13"),
          ("Sec-WebSocket-Key", "a")]
# What the standards add to the handshake of a browser.
PAGE_SOCKET = [*SOCKET, ("Pragma", "no-cache"), ("Sec-WebSocket-Extensions", "permessage-deflate")]
FORM = [("Content-Type", "application/x-www-form-urlencoded")]
REQUESTS = [
    ("POST", "/v3/kv/put", [("Content-Type", "text/plain")], PUT),
    ("POST", "/v2/keys/queue", FORM, b"value=1"),
    ("POST", "/v2/keys/queue?value=1", [], None),
    ("GET", "/v3/kv/put", PAGE_SOCKET, None),
    ("OPTIONS", "/v2/keys/a", [("Access-Control-Request-Method", "PUT")], None),
    *(("GET", path, [], None) for path in ("/v2/keys/", "/console/status", "/metrics", "/version")),
]
LISTED = "https://app.example"


def head(address, method, target, fields, body=None):
    with rawhttp.Wire(address) as wire:
        own = [] if "Host" in dict(fields) else [("Host", "%s:%d" % address)]
        wire.send(rawhttp.encode(method, target, own + fields, body))
        return wire.head()


def statuses(address, fields):
    return {head(address, method, target, fields + more, body).status
            for method, target, more, body in REQUESTS}


def changes(member):
    return (member.get("/").header("X-Etcd-Index"),
            member.gateway("kv/range", key="aw==").json()["header"]["revision"])


@pytest.fixture(scope="module")
def member():
    metrics = ("127.0.0.1", harness.free_port())
    flags = ["--listen-metrics-urls", "http://%s:%d" % metrics, "--console", "read-write"]
    with contextlib.closing(harness.single(flags=flags)) as made:
        made.metrics = metrics
        harness.eventually(lambda: made.cluster_version() != "not_decided", 20, "a version")
        yield made


@pytest.mark.parametrize("fields", [
    [("Origin", "http://evil.example")], [("Origin", "null")], [("Origin", "")],
    [("Origin", "http://127.0.0.1")], [("Origin", "http://127.0.0.1:1")],
    [("Origin", "http://127.0.0.1:{port}.evil.example")],
    [("Sec-Fetch-Site", "cross-site"), ("Sec-Fetch-Mode", "no-cors")],
    [("Sec-Fetch-Site", "same-site"), ("Sec-Fetch-Mode", "navigate"), ("Sec-Fetch-Dest", "iframe")],
    # DNS rebinding
    [("Host", "evil.example:{port}"), ("Origin", "http://evil.example:{port}")],
    [("Host", "evil.example:{port}"), ("Origin", "https://evil.example:{port}"), CHROME],
    [("Host", "evil.example:{port}"), ("Origin", "http://evil.example:{port}"),
     ("X-Forwarded-Host", "localhost"), ("X-Etcd-Console", "1")],
    # The same through a forwarded port, as that of a container
    [("Host", "evil.example:22379"), ("Origin", "http://evil.example:22379"), CHROME],
    # Another port of the host of a reverse proxy
    [("Host", "app.example"), ("Origin", "http://app.example:8080")],
], ids=lambda fields: " ".join(value[:30] for _, value in fields))
def test_cross_origin_pages(member, fields):
    def filled(address):
        return [(name, value.format(port=address[1])) for name, value in fields]
    before = changes(member)
    assert statuses(member.address, filled(member.address)) == {403}
    for address in (member.metrics, harness.address_of(member.peer)):
        assert statuses(address, filled(address)) == {403}
    assert changes(member) == before


@pytest.mark.parametrize("browser", [
    [CHROME], [("User-Agent", "curl/8"), ("Accept-Language", "*"), ("Connection", "keep-alive")]])
def test_reads_of_a_rebound_page(member, browser):
    """A browser sends no Origin with these. A page can choose its User-Agent and its Accept-Language."""
    for address in (member.address, member.metrics, harness.address_of(member.peer)):
        for host in (f"evil.example:{address[1]}", f"EVIL.example.:{address[1]}", "evil.example:22379"):
            for method, target in (("GET", "/v2/keys/?recursive=true"), ("HEAD", "/v2/keys/"), ("GET", "/metrics")):
                assert head(address, method, target, [("Host", host), *browser]).status == 403, (host, target)
    assert head(member.address, "GET", "/health", [("Host", "evil.example:2379"), *browser]).status == 200
    node = [("Accept-Language", "*"), ("Sec-Fetch-Mode", "cors"), ("Connection", "keep-alive")]
    assert head(member.address, "GET", "/v2/keys/", [("Host", "any.example:2379"), *node]).status == 200
    for host in ("localhost:22379", "10.0.0.1:2379", "etcd:2379", "etcd.example"):
        assert head(member.address, "GET", "/v2/keys/", [("Host", host), *browser]).status == 200, host


def test_http2(member):
    for path, kind in (("/v3/kv/put", "text/plain"), ("/etcdserverpb.KV/Put", "application/grpc")):
        body = PUT if kind == "text/plain" else v3_wire.message(b"\x0a\x01k")
        for origin, status in (("http://evil.example", "403"), ("http://localhost", "200")):
            fields = v3_wire.grpc_headers(path, content_type=kind, origin=origin)
            with v3_wire.Connection(member.address) as wire:
                wire.headers(1, fields)
                wire.data(1, body)
                assert wire.finish(1).field(":status") == status, (path, origin)


@pytest.mark.parametrize("fields", [
    [], [("Host", "any.example:{port}")],
    [("Host", "any.example:{port}"), ("User-Agent", "Mozilla/5.0 (Windows NT 10.0) WindowsPowerShell/5.1")],
    [("Host", "any.example:{port}"), ("Accept-Language", "*"), ("User-Agent", "Deno/2")],
    [("Host", "etcd.example:8443"), ("Origin", "https://etcd.example:8443"), CHROME],
    [("Origin", "http://127.0.0.1:{port}"), CHROME],
    [("Host", "etcd:{port}"), ("Origin", "http://etcd:{port}"), CHROME],
    # Behind reverse proxies
    [("Host", "etcd.example"), ("Origin", "http://etcd.example"), CHROME],
    [("Host", "etcd.example:443"), ("Origin", "https://etcd.example"), CHROME],
    [("Origin", "https://etcd.example"), ("Sec-Fetch-Site", "same-origin"), CHROME],
    [("Origin", "http://etcd.example"), ("X-Forwarded-Host", "etcd.example"), CHROME],
    [("Origin", "http://etcd.example"), ("X-Etcd-Console", "1"), CHROME],
], ids=lambda fields: " ".join(value[:30] for _, value in fields))
def test_other_clients(member, fields):
    fields = [(name, value.format(port=member.address[1])) for name, value in fields]
    assert statuses(member.address, fields) == {101, 200, 201}
    assert head(member.address, "GET", "/version", fields).header("Access-Control-Allow-Origin") is None


def test_links_and_websocket_libraries(member):
    link = [("Sec-Fetch-Site", "cross-site"), ("Sec-Fetch-Mode", "navigate"),
            ("Sec-Fetch-Dest", "document"), CHROME]
    assert head(member.address, "GET", "/console/", link).status == 200
    host = f"etcd.example:{member.address[1]}"
    for origin in (f"http://{host}", f"ws://{host}/", host.upper()):
        fields = [("Host", host), ("Origin", origin), *SOCKET]
        assert head(member.address, "GET", "/v3/watch", fields).status == 101, origin


def test_reverse_proxy_that_drops_the_port(member):
    """nginx drops the port with `Host $host`. No page of another port can send these requests."""
    for origin, status in (("http://app.example:8080", {200, 201, 101}), ("http://evil.example:8080", {403})):
        fields = [("Host", "app.example"), ("Origin", origin)]
        assert {head(member.address, method, target, fields + more, body).status
                for method, target, more, body in (
                    ("POST", "/v3/kv/put", [("Content-Type", "application/json")], PUT),
                    ("PUT", "/v2/keys/proxied?value=1", [], None),
                    ("GET", "/v3/watch", SOCKET, None))} == status


@pytest.mark.parametrize("host, origin", [
    ("127.0.0.1:{port}", "http://app.example"), ("app.example", "http://app.example:8080"),
    ("app.example:{port}", "http://app.example:{port}")])
def test_rejection_names_its_remedy(start, host, origin):
    member = start(flags=["--cors", LISTED])
    host, origin = (text.format(port=member.address[1]) for text in (host, origin))
    fields = [("Host", host), ("Origin", origin)]
    with rawhttp.Wire(member.address) as wire:
        wire.send(rawhttp.encode("POST", "/v3/kv/put", fields, PUT))
        text = wire.response().body.decode().strip()
    assert f'Origin is "{origin}", Host is "{host}"' in text
    assert ("proxy_set_header Host $http_host;" in text) == (f"http://{host}" != origin)
    member.terminate()
    assert text in [json.loads(line).get("error") for line in member.log().splitlines()[1:]]
    member.start(extra=[re.search(r"--cors=\S*\w", text)[0]]).wait_ready()
    for allowed in (fields, [("Origin", LISTED)]):
        assert statuses(member.address, allowed) == {101, 200, 201}


def test_listed_origins(start):
    member = start(flags=["--cors", LISTED, "--host-whitelist", "127.0.0.1,etcd.example"])
    fields = [("Origin", LISTED), ("Sec-Fetch-Site", "cross-site")]
    assert statuses(member.address, fields) == {101, 200, 201}
    assert head(member.address, "GET", "/version", fields).header("Access-Control-Allow-Origin") == LISTED
    assert statuses(member.address, [("Origin", "http://app.example")]) == {403}
    assert statuses(harness.address_of(member.peer), fields) == {403}
    named = [(field, f"{scheme}etcd.example:{member.address[1]}")
             for field, scheme in (("Host", ""), ("Origin", "http://"))]
    assert statuses(member.address, named) == {101, 200, 201}
    everything = start(flags=["--cors", "*"])
    assert statuses(everything.address, [("Origin", "null")]) == {101, 200, 201}
    assert "any web page" in everything.log()


def test_proxies(member, closing):
    v2, grpc = closing(harness.Member("v2")), closing(harness.Member("grpc"))
    v2.start(command=["--proxy=on", "--data-dir", v2.data_dir, "--listen-client-urls", v2.client,
                      f"--initial-cluster=a={member.peer}", "--cors", LISTED])
    grpc.start(command=["grpc-proxy", "start", "--listen-addr=%s:%d" % grpc.address,
                        f"--endpoints={member.client}"])
    for proxy in (v2, grpc):
        harness.eventually(lambda: proxy.request("GET", "/health").status == 200, 40, "the proxy")
        assert statuses(proxy.address, [("Origin", "http://evil.example")]) == {403}
    # The proxy decides, not the member.
    for fields in ([("Origin", LISTED), ("Sec-Fetch-Site", "cross-site"), CHROME],
                   [("Host", f"proxy.example:{member.address[1]}"), CHROME]):
        assert head(v2.address, "POST", "/v2/keys/queue", fields + FORM, b"value=1").status == 201
    assert head(v2.address, "GET", "/v2/keys/", [("Host", f"evil.example:{v2.address[1]}"), CHROME]).status == 403
    assert head(v2.address, "GET", "/v2/keys/", [("Host", "localhost"), CHROME]).status == 200


@pytest.mark.skipif(not shutil.which("chromium"), reason="needs Debian's package chromium")
def test_a_real_browser(member):
    """The page of the metrics port has another origin than the client port."""
    before = changes(member)
    with contextlib.closing(Browser()) as browser:
        page = Page(browser, "http://%s:%d/health" % member.metrics)
        page.wait("document.body?.innerText.includes('health')")
        results = page.evaluate("""(async () => {
            const [url, body] = ['%s', '%s'];
            await fetch(url + '/v3/kv/put', { method: 'POST', mode: 'no-cors', body });
            await fetch(url + '/v2/keys/queue', {
                method: 'POST', mode: 'no-cors', body: new URLSearchParams({ value: 1 }) });
            const sent = options => fetch(url + '/v3/kv/put', { method: 'POST', body, ...options })
                .then(() => 'served', () => 'failed');
            const socket = new WebSocket(url.replace('http', 'ws') + '/v3/watch');
            const opened = new Promise(done => {
                socket.onopen = () => done('served'); socket.onerror = () => done('failed'); });
            return [await sent({}), await sent({ headers: { 'X-Etcd-Console': '1' } }), await opened];
        })()""" % (member.client, PUT.decode()))
    assert results == ["failed"] * 3
    assert changes(member) == before


def test_packaged_settings_list_no_origin():
    for folder in ("config", "packaging"):
        for path in (harness.ROOT / folder).rglob("*"):
            if path.is_file() and path.suffix not in (".md", ".txt"):
                text = path.read_text(errors="replace")
                assert not re.search(r"(?im)(cors|host.whitelist)[:= ]+['\"]?\*", text), path


@pytest.mark.parametrize("origin", ["null", "http://a,*", "http://a;reboot"])
def test_no_remedy_for_a_strange_origin(member, origin):
    answer = member.request("GET", "/version", headers=[("Origin", origin)])
    assert answer.status == 403 and b"--cors" not in answer.body
