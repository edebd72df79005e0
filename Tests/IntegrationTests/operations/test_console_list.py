"""The console as a view of a service registry: the start of each value and its TTL, and what they cost."""

import json

import pytest

import harness
from console_tools import b64, log_in, put

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd has no console")

DAY = 86400
LARGE = "长" * 100_000


def register(member, api, key, value, days=0):
    if api == "v2":
        assert member.put(key, value, **({"ttl": days * DAY} if days else {})).status in (200, 201)
    else:
        lease = member.gateway("lease/grant", TTL=days * DAY).json()["ID"] if days else "0"
        assert member.gateway("kv/put", key=b64(key), value=b64(value), lease=lease).status == 200


def wait_row(page, *cells):
    page.wait(f"""[...document.querySelectorAll('.entries a')].some(link =>
        {json.dumps(cells)}.every((text, index) => link.children[index].textContent === text))""")


def traffic(page):
    """Returns the number of requests for keys and leases since the last call, and the bytes of
    their response bodies."""
    sizes = page.evaluate(r"""performance.getEntriesByType('resource')
        .filter(each => /\/v[23]\//.test(each.name)).map(each => each.decodedBodySize)""")
    page.evaluate("performance.clearResourceTimings()")
    return len(sizes), sum(sizes)


@pytest.mark.parametrize("api, language, days, deleted, unknown", [
    ("v3", "en", "{} days", "deleted", "not known"), ("v2", "zh", "{}天", "已删除", "未知")])
def test_values_and_ttls(visit, member, api, language, days, deleted, unknown):
    register(member, api, "/registry/a", "10.0.0.1:80", days=3)
    register(member, api, "/registry/hostile", "<img src=x>\u202e\n\0")
    register(member, api, "/registry/large", LARGE, days=4)
    page = visit(member, f"#{api}:/registry/", language=language, size=(360, 740))
    page.expects_failed_requests = True
    wait_row(page, "a", "10.0.0.1:80", days.format(3))
    wait_row(page, "hostile", r"<img src=x>\u{202e}↵\u{0}", "")
    wait_row(page, "large", "长" * 66 + "…", days.format(4))
    assert 0 < traffic(page)[1] < 30_000
    assert page.evaluate("document.documentElement.scrollWidth") == 360
    # One instance registers again, and one leaves.
    register(member, api, "/registry/a", "10.0.0.2:80", days=5)
    if api == "v2":
        member.request("DELETE", "/v2/keys/registry/large")
    else:
        member.gateway("kv/deleterange", key=b64("/registry/large"))
    # For the page, this is a TTL that keep-alives have renewed all the time.
    page.skip(9 * DAY)
    wait_row(page, "a", "10.0.0.2:80", days.format(5))
    wait_row(page, "large", "", deleted)
    page.press("w")
    page.wait("/Waiting|等待/.test(document.querySelector('.feed').textContent)")
    register(member, api, "/registry/hostile", "tame")
    wait_row(page, "hostile", "tame", "")
    page.evaluate(r"""{
        const real = fetch;
        window.fetch = (url, options) => /\/v[23]\//.test(url) ? Promise.reject(new TypeError()) : real(url, options);
    }""")
    page.skip(3)
    wait_row(page, "a", "", unknown)


def test_kubernetes_values(visit, member):
    pod = "k8s\0\n\x09\n\x02v1\x12\x03Pod\x12\x01\xff"
    group = "g" * 127 + "/v1"
    cases = {
        pod: ["Pod", "v1"],
        f"k8s\0\n\x88\x01\n\x82\x01{group}\x12\x01K": ["K", group],
        '{"spec":{"kind":"Inner"},"kind":"Certificate","apiVersion":"cert-manager.io/v1"}\n':
            ["Certificate", "cert-manager.io/v1"],
        **{other: [] for other in [
            *(pod[:end] for end in range(15)), "k8s\0\n\xff\xff\xff\xff\x0f", "k8s:enc:aescbc:v1:key:", "null",
            '{"kind":"dog"}', '{"kind":["Pod"],"apiVersion":"v1"}', r'{"kind":"\u202ePod","apiVersion":"v1"}']}}
    put(member, "/pods/web", pod.encode("latin-1"))
    page = visit(member, "#v3:/pods/:web")
    page.wait_text("Kubernetes kind\nPod\nAPI version\nv1")
    assert page.evaluate(f"""import('./kubernetes.js').then(({{ kubernetesType }}) =>
        {json.dumps(list(cases))}.map(value => Object.values(kubernetesType(value) ?? {{}})))""") == [*cases.values()]


@pytest.mark.long
def test_v2_key_without_permission(start, visit):
    """The permission for a directory does not include its keys."""
    member = start()
    for name in ("open", "secret"):
        member.put(f"/dir/{name}", name)
    for path, body in [
            ("users/root", {"user": "root", "password": "r"}),
            ("roles/guest", {"role": "guest", "permissions": {"kv": {"read": [], "write": []}}}),
            ("roles/few", {"role": "few",
                           "permissions": {"kv": {"read": ["/dir", "/dir/", "/dir/open"], "write": []}}}),
            ("users/ann", {"user": "ann", "password": "a", "roles": ["few"]}), ("enable", {})]:
        assert member.request("PUT", "/v2/auth/" + path, json_body=body).status in (200, 201)
    page = visit(member, "#v2:/dir/")
    page.expects_failed_requests = True
    log_in(page, "ann", "a")
    wait_row(page, "open", "open", "")
    wait_row(page, "secret", "", "no permission")


@pytest.mark.long
@pytest.mark.parametrize("api, bytes_max", [("v3", 150_000), ("v2", 600_000)])
def test_3000_keys(start, visit, api, bytes_max):
    """Each key has its own lease or TTL, and 30 have 900 KB. `pytest -s` prints the traffic."""
    member = start()
    for number in range(3000):
        binary = b"\xff\0" * 500 if api == "v3" else "\1\0" * 500
        value = {1: "x" * 900_000, 2: binary}.get(number % 100, f"host-{number}:80")
        register(member, api, f"/fleet/{number:04}", value, days=3)
    page = visit(member, f"#{api}:/fleet/")
    wait_row(page, "0001", "x" * 200 + "…", "3 days")
    wait_row(page, "0020", "host-20:80", "3 days")
    requests, size = traffic(page)
    print(f"{api}, first page: {requests} requests, {size} bytes")
    assert size < bytes_max
    for count in range(200, 3001, 100):
        page.click("Show more")
        page.wait(f"document.querySelectorAll('.entries li').length == {count}")
    print(f"{api}, 29 more pages: %d requests, %d bytes" % traffic(page))
    page.evaluate("document.querySelector('.entries li:last-child').scrollIntoView()")
    wait_row(page, "2999", "host-2999:80", "3 days")
    print(f"{api}, last rows: %d requests, %d bytes" % traffic(page))
    assert page.evaluate("document.querySelectorAll('.entries samp:not(:empty)').length") < 100
