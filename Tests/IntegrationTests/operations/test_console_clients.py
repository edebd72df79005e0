"""The console says who has changed a key, who uses the cluster, and who holds a lease."""

import json
import resource

import pytest

import harness
import rawhttp
from console_tools import b64, enable_users, log_in, put

pytestmark = [pytest.mark.long, pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd has no console")]

HOSTILE = "<img src=x onerror=alert(1)>"
ROWS = ".all tbody tr"


class Caller:
    """A client of the gateway and the v2 API that keeps its connection."""

    def __init__(self, member, agent="test", user=None):
        self.wire = rawhttp.Wire(member.address)
        self.headers = [("User-Agent", agent.encode().decode("latin-1"))]
        if user:
            self.headers.append(("Authorization", self.call("auth/authenticate", name=user, password="p")["token"]))

    def close(self):
        self.wire.close()

    def send(self, method, target, body=None):
        self.wire.send(rawhttp.encode(method, target, self.headers, body))

    def call(self, path, **fields):
        self.send("POST", f"/v3/{path}", json.dumps(fields).encode())
        response = self.wire.response()
        assert response.status == 200, response
        return response.json()

    def v2(self, method, target):
        self.send(method, f"/v2/keys{target}")
        assert self.wire.response().status in (200, 201)

    def put(self, key, value="v", **fields):
        self.call("kv/put", key=b64(key), value=b64(value), **fields)

    def hold(self, key, lease, ttl=600):
        self.call("lease/grant", ID=str(lease), TTL=ttl)
        self.put(key, lease=str(lease))

    def watch(self, prefix):
        """Begins a watch, after which the connection takes no other request."""
        request = {"create_request": {"key": b64(prefix), "range_end": b64(prefix[:-1] + "0")}}
        self.send("POST", "/v3/watch", json.dumps(request).encode())
        assert self.wire.head().status == 200


def enable_teams(member, **prefixes):
    """Enables authentication, with a user for each prefix. Their password is `p`."""
    for name, prefix in prefixes.items():
        permission = {"permType": "READWRITE", "key": b64(prefix), "range_end": b64(prefix[:-1] + "0")}
        for path, fields in [("role/add", {"name": name}), ("role/grant", {"name": name, "perm": permission}),
                             ("user/add", {"name": name, "password": "p"}),
                             ("user/grant", {"user": name, "role": name})]:
            assert member.gateway("auth/" + path, **fields).status == 200
    enable_users(member)


def texts(selector):
    return f"[...document.querySelectorAll({json.dumps(selector)})].map(each => each.textContent)"


def wait_texts(page, selector, *patterns):
    """Waits until there is one element for each regular expression, with a text that matches it."""
    page.wait(f"""(all => all.length == {len(patterns)} &&
        {json.dumps(patterns)}.every((pattern, index) => new RegExp(pattern).test(all[index])))({texts(selector)})""")


def type_into(page, label, text):
    page.evaluate(f"""{{
        const field = document.querySelector('input[aria-label^={json.dumps(label)}]');
        field.focus();
        field.select();
    }}""")
    if text:
        page.call("Input.insertText", text=text)
    else:
        page.evaluate("document.execCommand('delete')")


def links(page, selector):
    return page.evaluate(f"[...document.querySelectorAll('{selector} a')].map(each => each.getAttribute('href'))")


def test_authors_without_authentication(start, visit, closing):
    member = start()
    page = visit(member, "#v3:/app/")
    page.click("Watch")
    page.wait_text("Waiting for changes")
    closing(Caller(member)).hold("/app/lock", 1, ttl=2)
    authors = "^lease expired$", r"^127\.0\.0\.1"
    wait_texts(page, ".feed .author", *authors)
    page.click("Recent changes")
    wait_texts(page, ".revisions .author", *authors)


def test_authors_for_root_and_a_team(start, visit, closing):
    """Only root sees addresses. A run of revisions names all of its authors."""
    member = start()
    enable_teams(member, **{"ann": "/app/", HOSTILE: "/app/"})
    ann, other = (closing(Caller(member, user=name)) for name in ("ann", HOSTILE))
    for number in range(60):
        (ann if number < 59 else other).put(f"/app/many/{number}")
    other.put("/app/k", "old")
    ann.put("/app/k", "new")
    hostile = r"<img src=x onerror=alert\(1\)>"
    for user, password, address in [("root", "r", r" \(127\.0\.0\.1[:\d]*\)"), ("ann", "p", "")]:
        page = visit(member, "#v3:/app/:k")
        page.expects_failed_requests = True
        log_in(page, user, password)
        wait_texts(page, ".detail .author", f"^ann{address}$", f"^{hostile}{address}$")
        page.evaluate("location.hash = '#v3:/app/many/'")
        page.wait_text("59")
        page.click("Recent changes")
        wait_texts(page, ".revisions .author", f"^{hostile}{address}, ann{address}$")
        page.evaluate("document.querySelector('.revisions summary').click()")
        wait_texts(page, ".revisions details .author", f"^{hostile}{address}$", *[f"^ann{address}$"] * 59)
        assert not page.evaluate("document.querySelector('main img')")


def test_clients_of_three_members(closing, visit):
    cluster = closing(harness.Cluster()).start()
    first, second, third = cluster.members
    put(first, "/big/one", "secret" * 20_000)
    poller, watcher, old = (closing(Caller(*each)) for each in [
        (first, "poller"), (second, HOSTILE + "\u202e"), (third, "old-client")])
    for _ in range(50):
        poller.call("kv/range", key=b64("/big/one"))
    poller.hold("/locks/a", 0xabc)
    watcher.watch("/<script>/")
    old.v2("PUT", "/services/a?value=secret&ttl=600")
    old.v2("GET", "/services?recursive=true")
    page = visit(first, "#clients")
    page.expects_failed_requests = True
    wait_texts(page, f"{ROWS}:first-child", "infra0gatewaypoller.*0000000000000abc/locks/a")
    for text in (HOSTILE, "old-client", "approximate"):
        page.wait_text(text)
    page.wait("document.querySelector('.largest a') && document.querySelector('.busiest a')")
    assert links(page, ".busiest")[0] == links(page, ".largest")[0] == "#v3:/big/:one"
    assert "#v3:/big/" in links(page, ".largest") and "#v2:/services/" in links(page, ".busiest")
    assert {"#v3:/%3cscript%3e/", "#v2:/services/:a", "#leases:0000000000000abc"} <= set(links(page, ".all"))
    assert "secret" not in page.text() and "\u202e" not in page.text()
    assert not page.evaluate("document.querySelector('main img, main script')")

    type_into(page, "Filter", "ONERROR")
    wait_texts(page, ROWS, "infra1.*/<script>/prefix")
    type_into(page, "Filter", "")
    type_into(page, "Prefix", "/locks/")
    wait_texts(page, ROWS, "poller")
    type_into(page, "Prefix", "")
    page.evaluate("document.querySelector('[type=checkbox]').click()")
    page.wait(f"{texts(ROWS + ' td:nth-child(4)')}.every(each => each == 'v2')")
    old.close()
    type_into(page, "Filter", "old-client")
    wait_texts(page, ROWS, r"^127\.0\.0\.1closedinfra2v2old-client")

    third.kill()
    page.wait(r"/^The clients of infra2 are missing: \S/.test(document.querySelector('.warnings .warn').textContent)")
    page.click("Leases")
    page.wait_text("The owners that use infra2 are missing")


def test_incomplete_reports(visit, member):
    """The page says what a report lacks, and continues to measure sizes. The reports are made up."""
    page = visit(member)
    page.wait_text("Members")
    watches = [{"key": b64("/long"), "cut": True}, {"key": b64("a"), "range_end": b64("z")},
               {"key": b64("\0"), "range_end": b64("\0")}]
    report = {"clients": [{"name": {"address": "a"}, "connected": True, "watch_count": "3", "watches": watches,
                           "slow_watch": watches[1]}], "client_count": "9000", "forgotten": True}
    page.evaluate(f"""{{
        const real = fetch;
        window.sizes = {{ partial: true, measured: '1000' }};
        window.fetch = async (url, options) => {{
            if (!url.includes('/usage/')) return real(url, options);
            if (!sizes) throw new TypeError();
            return Response.json({{ ...{json.dumps(report)}, sizes }});
        }};
    }}""")
    page.click("Clients")
    for text in ("Keys measured so far: 1,000", "Some clients may be missing", "cover only the 1 busiest"):
        page.wait_text(text)
    wait_texts(page, ".examples .used", r"^\[a, z\)slow$", "^/long…$", "^All keys$")
    assert links(page, ".all") == ["#v3:"]
    page.evaluate("sizes = {}")
    page.wait_text("Without older values.")
    page.evaluate("sizes = undefined")
    page.click("Refresh")
    page.wait_text("This may be out of date: The member does not respond.")


def test_only_root_sees_the_clients(start, visit):
    member = start()
    enable_teams(member, ann="/app/")
    page = visit(member, "#clients")
    page.expects_failed_requests = True
    log_in(page, "ann", "p")
    page.wait_text("Only root sees the clients.")
    page.click("Log out")
    log_in(page, "root", "r")
    page.wait(f"{texts(ROWS)}.some(each => each.includes('rootconsole'))")


def test_root_of_the_v2_api(start, visit):
    """The page gets a token for a v2 root, and a new one before that expires."""
    member = start()
    for path, body in [("users/root", {"user": "root", "password": "r"}),
                       ("users/ann", {"user": "ann", "password": "a"}), ("enable", {})]:
        assert member.request("PUT", "/v2/auth/" + path, json_body=body).status in (200, 201)
    page = visit(member, "#clients")
    page.expects_failed_requests = True
    log_in(page, "ann", "a")
    page.wait_text("Only root sees the clients.")
    page.click("Leases")
    page.wait_text("There are no leases.")
    page.click("Clients")
    page.click("Log out")
    log_in(page, "root", "r")
    page.wait(f"document.querySelector('{ROWS}')")

    def authentications():
        page.text()
        return sum(url.endswith("/authenticate") for url in page.requests)
    assert authentications() == 2
    page.skip(301)
    harness.eventually(lambda: authentications() == 3, 30, "a new token")


def test_leases_of_teams(start, visit, closing):
    member = start()
    enable_teams(member, ann="/ann/", bob="/bob/")
    ann, bob = closing(Caller(member, "anns-app", "ann")), closing(Caller(member, HOSTILE, "bob"))
    for number in range(1, 61):
        ann.hold(f"/ann/{number}", number)
    bob.hold("/bob/锁", 0xb0b)
    bob.call("lease/keepalive", ID=str(0xb0b))
    rows = ".leases tbody tr"
    page = visit(member, "#leases")
    page.expects_failed_requests = True
    log_in(page, "ann", "p")
    page.wait_text("Leases: 60")
    page.click("Show more")
    wait_texts(page, rows, *(f"^{number:016x}.*min.*/ann/{number}$" for number in range(1, 61)))
    assert not any(text in page.text() for text in ("Owner", "Show more", "denied"))
    type_into(page, "Filter", "bob")
    page.wait_text("No lease matches.")

    page.click("Log out")
    log_in(page, "root", "r")
    page.wait_text("Leases: 61")
    for text, pattern in [("锁", r"^0000000000000b0b.*127\.0\.0\.1:\d+bob<img.*last keep-alive"),
                          ("000000000000003c", "/ann/60.*annanns-appgranted .* no keep-alive yet"),
                          ("onerror", "/bob/锁")]:
        type_into(page, "Filter", text)
        wait_texts(page, rows, pattern)
    assert not page.evaluate("document.querySelector('main img')")
    # The key of a lock leads to its holder.
    page.evaluate("location.hash = '#v3:/ann/:7'")
    page.click("0000000000000007")
    wait_texts(page, rows, "/ann/7.*anns-app")


def connect_many(member, closing, count):
    """Opens connections of registered services, each with a lease, and every second one with a watch."""
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    for number in range(count):
        caller = closing(Caller(member, f"service-{number:04}/1.0 " + "long " * (number % 30)))
        caller.hold(f"/services/shop-{number % 20}/10.0.{number // 250}.{number % 250}:8080", number + 1)
        if number % 2:
            caller.watch(f"/config/shop-{number % 20}/")


def test_two_thousand_clients(start, visit, closing):
    member = start()
    connect_many(member, closing, 2000)
    page = visit(member, "#clients", size=(1280, 600))
    page.wait(r"/^Clients: 2,0\d\d$/.test(document.querySelector('h1').textContent)")
    type_into(page, "Filter", "service-1")
    page.wait_text("1 to 25 of 1,000")
    page.click("Next")
    page.wait_text("26 to 50 of 1,000")
    # From here on, each response takes longer than the time between two refreshes.
    page.evaluate("""{
        const real = fetch;
        Object.assign(window, { pending: 0, most: 0, done: 0, scans: 0 });
        window.fetch = async (url, options) => {
            if (options.body?.includes('"sizes":true')) scans += 1;
            if (!url.endsWith('usage/clients')) return real(url, options);
            most = Math.max(most, pending += 1);
            const response = await real(url, options);
            await new Promise(resolve => setTimeout(resolve, 7000));
            [pending, done] = [pending - 1, done + 1];
            return response;
        };
        document.querySelector('.all').scrollIntoView();
    }""")
    state = """[Math.round(document.querySelector('.all').getBoundingClientRect().top / 5),
        document.activeElement.value, document.querySelector('.pager span').textContent]"""
    before = page.evaluate(state)
    page.wait("done == 2")
    assert page.evaluate(state) == before and page.evaluate("[most, scans]") == [1, 0]
    page.click("Refresh")
    page.wait("scans == 1")

    narrow = visit(member, "#clients", language="zh", size=(360, 740), scheme="dark")
    narrow.wait(f"document.querySelectorAll('{ROWS}').length == 25 && document.querySelector('.largest a')")
    assert narrow.evaluate("document.documentElement.scrollWidth") == 360
    narrow.click("租约")
    narrow.wait_text("租约：2,000")
    assert narrow.evaluate("document.documentElement.scrollWidth") == 360
