"""The editor of the console changes only what the user changed, shows that first, and loses no text."""

import base64
import json

import pytest

import harness
from console_tools import b64, put, replace_text, save

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd has no console")


def stored(member, key):
    (record,) = member.gateway("kv/range", key=b64(key)).json()["kvs"]
    return base64.b64decode(record["value"]).decode()


def edit(page, place, *replacements):
    page.evaluate(f"location.hash = {json.dumps(place)}")
    page.wait(f"document.querySelector('.detail h2').textContent.endsWith('/{place.split(':')[2]}')")
    page.click("Edit")
    for old, new in replacements:
        replace_text(page, old, new)


def wait_closed(page):
    page.wait("!document.querySelector('dialog')")


def review(page):
    """Returns the lines that the editor shows as deleted and added."""
    page.click("Review")
    return page.evaluate("[...document.querySelectorAll('dialog :is(del, ins)')].map(each => each.textContent.trim())")


def test_untouched_bytes_stay(visit, member):
    many = "".join(f"{number}{end}" for number in range(1500) for end in ("\r\n", "\n"))
    page = visit(member)
    for number, (before, after) in enumerate([
            ("a\r\nold\r\n", "a\r\nnew\r\nline\r\n"),
            ("a\rold", "a\rnew\rline"),
            ("\n\ufeffa\0\r\nb\rold\nc\r\n\r\n", "\n\ufeffa\0\r\nb\rnew\nline\nc\r\n\r\n"),
            ('\ufeff{"n": 12345678901234567890,  "old":1.0}', '\ufeff{"n": 12345678901234567890,  "new\nline":1.0}'),
            (f"old\n{many}old\r\n", f"new\nline\n{many}new\r\nline\r\n")]):
        put(member, f"/bytes/{number}", before)
        edit(page, f"#v3:/bytes/:{number}", *[("old", "new\nline")] * before.count("old"))
        save(page)
        wait_closed(page)
        assert stored(member, f"/bytes/{number}") == after


@pytest.mark.long
def test_v2_bytes_and_expiry_stay(visit, member):
    member.put("/bytes/text", "a\r\nold\n+%", ttl=5000)
    member.request("PUT", "/v2/keys/bytes/binary?value=%ff")
    page = visit(member)
    edit(page, "#v2:/bytes/:text", ("old", "new"))
    save(page)
    wait_closed(page)
    node = member.get("/bytes/text").json()["node"]
    assert node["value"] == "a\r\nnew\n+%" and node["ttl"] <= 5000
    # The v2 API does not tell which bytes these are.
    page.click("binary")
    page.wait_text("\ufffd")
    assert "Edit" not in page.text()


def test_difference_and_conflict(visit, member):
    put(member, "/conflict/k", '{"a":1,"b":2}')
    page = visit(member)
    edit(page, "#v3:/conflict/:k", ("2", "3,"))
    assert review(page) == ['- {"a":1,"b":2}', '+ {"a":1,"b":3,}']
    page.wait_text("The value was JSON, and no longer is.")
    page.click("Back")
    replace_text(page, "3,", "3")
    # Neither a key that is pressed by habit nor the browser's history discards the text.
    page.call("Input.dispatchKeyEvent", type="keyDown", key="Escape", windowsVirtualKeyCode=27)
    page.evaluate("location.hash = '#leases'")
    page.wait("document.querySelector('.leases') && document.querySelector('dialog[open]')")
    assert review(page) == ['-   "b": 2', '+   "b": 3']
    assert "no longer" not in page.text()
    lease = member.gateway("lease/grant", TTL=600).json()["ID"]
    member.gateway("kv/put", key=b64("/conflict/k"), value=b64('{"a":7,"b":2}'), lease=lease)
    page.click("Save")
    page.wait_text('-   "a": 7')
    assert stored(member, "/conflict/k") == '{"a":7,"b":2}'
    page.click("Save")
    wait_closed(page)
    (record,) = member.gateway("kv/range", key=b64("/conflict/k")).json()["kvs"]
    assert (record["value"], record["lease"]) == (b64('{"a":1,"b":3}'), lease)


def test_edit_opens_the_latest_value(visit, member):
    put(member, "/latest/k", "first")
    page = visit(member, "#v3:/latest/:k")
    page.wait_text("first")
    put(member, "/latest/k", "second")
    page.click("Edit")
    page.wait("document.querySelector('textarea').value == 'second'")


@pytest.mark.long
def test_lost_response(visit, member):
    put(member, "/lost/k", "old")
    page = visit(member)
    edit(page, "#v3:/lost/:k", ("old", "new"))
    page.evaluate("""{
        const real = fetch;
        window.fetch = async (url, options) => {
            const response = await real(url, options);
            if (!options.body?.includes?.('request_put')) return response;
            window.fetch = real;
            throw new TypeError('Failed to fetch');
        };
    }""")
    save(page)
    page.wait_text("It is not known whether the change was made.")
    page.click("Save")
    wait_closed(page)
    assert member.gateway("kv/range", key=b64("/lost/k")).json()["kvs"][0]["version"] == "2"


@pytest.mark.long_except("wide")
@pytest.mark.parametrize("value", [
    pytest.param("[" + "1," * 70_000 + '"old"]', id="wide"),
    pytest.param("[" * 50_000 + '"old"' + "]" * 50_000, id="deep"),
    pytest.param('"' + "x y " * 100_000 + 'old"', id="line"),
])
def test_large_values(visit, member, value):
    """The editor can show large values, and their diff shows the part that has changed."""
    put(member, "/large/k", value)
    page = visit(member)
    edit(page, "#v3:/large/:k", ("old", "new"))
    removed, added = review(page)
    assert 'old"' in removed and 'new"' in added and len(added) < 1000
    page.click("Save")
    wait_closed(page)
    assert stored(member, "/large/k") == value.replace("old", "new")
