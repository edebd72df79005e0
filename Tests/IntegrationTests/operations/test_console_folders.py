"""What the console does with a whole folder of v3 keys: its list, its recent changes, the
search in names, the export, and the commands for an undo and an import."""

import base64
import hashlib
import json
from urllib.parse import quote_from_bytes

import pytest

import harness
from console_tools import b64, enable_users, log_in, put

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd has no console")


def below(prefix):
    return {"key": b64(prefix), "range_end": b64(prefix[:-1] + chr(ord(prefix[-1]) + 1))}


def fill(member, keys, value="v", count=128):
    keys = list(keys)
    for start in range(0, len(keys), count):
        puts = [{"request_put": {"key": b64(key), "value": b64(value)}} for key in keys[start:start + count]]
        assert member.gateway("kv/txn", success=puts).status == 200


def put_leased(member, key, value):
    lease = member.gateway("lease/grant", TTL=3600).json()["ID"]
    assert member.gateway("kv/put", key=b64(key), value=b64(value), lease=lease).status == 200


def delete(member, prefix):
    return int(member.gateway("kv/deleterange", **below(prefix)).json()["header"]["revision"])


def stored(member, prefix):
    """Returns the keys below a prefix with their values, or with `None` if a key has a lease."""
    return {base64.b64decode(kv["key"]): None if "lease" in kv else base64.b64decode(kv.get("value", ""))
            for kv in member.gateway("kv/range", **below(prefix)).json().get("kvs", [])}


def texts(page, selector):
    return page.evaluate(f"[...document.querySelectorAll({json.dumps(selector)})].map(each => each.textContent)")


def confirm(page):
    page.wait("document.querySelector('dialog .primary')")
    page.evaluate("document.querySelector('dialog .primary').click()")


def close(page):
    page.evaluate("document.querySelector('dialog footer button').click()")
    page.wait("!document.querySelector('dialog')")


def command(page):
    page.wait("document.querySelector('dialog pre')")
    (line,) = texts(page, "dialog pre")
    close(page)
    return line


def run(line, *flags, code=0, directory="."):
    """Runs a command that the page has shown, and answers its question."""
    line = line.replace("etcd-swift ctl", " ".join([harness.OURS, "ctl", *flags]), 1)
    result = harness.run(["bash", "-c", f"cd {directory} && TMPDIR=. {line}"], data="y\n")
    assert result.returncode == code, result


def undo(page, index):
    """Returns the command that undoes an entry of the recent changes."""
    page.wait(f"document.querySelectorAll('.revisions header button')[{index}]")
    page.evaluate(f"document.querySelectorAll('.revisions header button')[{index}].click()")
    return command(page)


def restore(page, key):
    """Clicks the button of the newest change of a key that has one."""
    found = (f"[...document.querySelectorAll('.rows li')].find(each => each.firstChild.textContent == '{key}'"
             " && each.querySelector('button'))")
    page.wait(found)
    page.evaluate(f"{found}.querySelector('button').click()")


def intercept(page, part, action):
    """Runs a script after each response to a request whose body contains `part`, which `count` counts."""
    page.evaluate(f"""{{
        const real = fetch;
        let count = 0;
        window.fetch = async (url, options) => {{
            const response = await real(url, options);
            if (options.body?.includes?.({json.dumps(part)})) {{ count += 1; {action} }}
            return response;
        }};
    }}""")


@pytest.mark.parametrize("size, name", [
    (20, "service-{number:03}"),
    pytest.param(3, "{digest}", marks=pytest.mark.long),
    pytest.param(250, "service-{number}", marks=pytest.mark.long),
    pytest.param(251, "{digest}", marks=pytest.mark.long),
])
def test_many_folders(visit, member, size, name):
    """A hundred folders take a few requests, whatever their sizes and names."""
    prefix = f"/wide{size}/"
    names = [name.format(number=number, digest=hashlib.sha1(bytes([number])).hexdigest()) + "/"
             for number in range(100)]
    fill(member, (f"{prefix}{folder}{key or ''}" for folder in names for key in range(size)))
    page = visit(member, f"#v3:{prefix}")
    page.wait("document.querySelector('.entries li:nth-child(100) small').textContent")
    assert texts(page, ".entries span") == sorted(names)
    assert set(texts(page, ".entries small")) == {str(size)}
    assert sum("/v3/kv/" in url for url in page.requests) <= 12


@pytest.mark.long
def test_list_is_complete(visit, member):
    """No entry is lost or repeated where a range is divided."""
    names = [bytes([a, b]) for a in b"\0-.0a\xff" for b in b"\0.0\xff"] + [b"a", b"\0"]
    entries = sorted(names + [name + b"/" for name in names])
    fill(member, (b"/odd/" + entry + (b"%d" % key if entry.endswith(b"/") else b"")
                  for entry in entries for key in range(40 if entry.endswith(b"/") else 1)))
    page = visit(member, "#v3:/odd/")
    page.wait(f"document.querySelectorAll('.entries li').length >= {len(entries)}")
    links = page.evaluate("[...document.querySelectorAll('.entries a')].map(each => unescape(each.hash))")
    assert [link.removeprefix("#v3:/odd/").removeprefix(":").encode("latin-1") for link in links] == entries


def watch(page):
    page.click("Watch")
    page.wait_text("Waiting for changes")


@pytest.mark.long
def test_next_page_lacks_deleted_keys(visit, member):
    """The list has read these keys with its first page, but has not shown them."""
    fill(member, [*(f"/gone/a{number:03}" for number in range(150)), "/gone/z"])
    page = visit(member, "#v3:/gone/")
    page.wait_text("Show more")
    watch(page)
    delete(member, "/gone/a")
    page.wait_text("/gone/a149")
    page.click("Show more")
    page.wait("document.querySelector('.entries').textContent == 'zv'")
    assert "Only the last" not in page.text()


@pytest.mark.long
def test_live_list_loses_empty_folders(visit, member):
    fill(member, ["/emptied/a/1", "/emptied/b/", "/emptied/b/1"])
    page = visit(member, "#v3:/emptied/")
    page.wait("document.querySelector('.entries').textContent == 'a/1b/2'")
    watch(page)
    delete(member, "/emptied/a/")
    member.gateway("kv/deleterange", key=b64("/emptied/b/"))
    page.wait("document.querySelector('.entries').textContent == 'b/1'")
    delete(member, "/emptied/")
    page.wait_text("There are no keys here.")


@pytest.mark.long
def test_hidden_v2_keys(visit, member):
    member.put("/hiding/_a", "v")
    visit(member, "#v2:/hiding/").wait_text("The v2 API hides names that begin with _.")


@pytest.mark.long
def test_live_v2_directories(visit, member):
    member.put("/tree/old/a", "v")
    page = visit(member, "#v2:/tree/")
    page.wait_text("old/")
    watch(page)
    member.request("PUT", "/v2/keys/tree/new?dir=true")
    page.wait_text("/tree/new")
    assert "deleted" not in page.text()
    member.request("DELETE", "/v2/keys/tree/old?recursive=true")
    page.wait("document.querySelector('.entries').textContent == 'new/'")
    page.expects_failed_requests = True
    member.request("DELETE", "/v2/keys/tree?recursive=true")
    page.wait_text("Key not found")
    assert texts(page, ".entries li") == []


def test_restoration(visit, member, tmp_path):
    """A deleted folder is found from its parent. One key is restored by the page, and all by the command."""
    fill(member, (f"/site/shop/{number:03}" for number in range(300)))
    put_leased(member, "/site/shop/lock", "held")
    page = visit(member, "#v3:/site/shop/")
    page.wait_text("Show more")
    watch(page)
    mistake = delete(member, "/site/shop/")
    put(member, "/site/shop/000", "newer")
    # The live list follows, although these are more changes than the page shows.
    page.wait("document.querySelector('.entries').textContent == '000newer'")
    page.wait_text("Only the last 200 changes are shown.")
    page.click("Watch")
    page.click("/site/")
    page.wait("document.querySelector('.entries span').textContent == 'shop/'")
    page.click("Recent changes")
    page.wait_text("These are the changes of the revisions 1 to")
    assert texts(page, ".revisions summary") == [
        "301 keys deleted", "44 keys written", "128 keys written", "128 keys written"]
    page.wait(r"/, 20\d\d|time unknown/.test(document.querySelector('.revisions time').textContent)")
    line = undo(page, 1)
    assert line == f"etcd-swift ctl --endpoints {member.client} undo --revision {mistake} --prefix /site/"
    page.evaluate("document.querySelector('summary.lost').click()")
    restore(page, "/site/shop/001")
    confirm(page)
    page.wait("!document.querySelector('dialog') && document.querySelectorAll('.revisions > li').length == 7")
    assert stored(member, "/site/") == {b"/site/shop/000": b"newer", b"/site/shop/001": b"v"}
    run(line, code=1, directory=tmp_path)
    assert stored(member, "/site/") == {
        b"/site/shop/%03d" % number: b"v" if number else b"newer" for number in range(300)}


@pytest.mark.long
def test_restoration_of_one_key(visit, member):
    """It overwrites only the value that it has shown, and no lease ends or returns."""
    put_leased(member, "/one/had", "held")
    fill(member, ["/one/has", "/one/raced"], "old")
    delete(member, "/one/had")
    put_leased(member, "/one/has", "held")
    put(member, "/one/raced", "wrong")
    page = visit(member, "#v3:/one/")
    page.click("Recent changes")
    for key in ("/one/had", "/one/has"):
        restore(page, key)
        page.wait_text("The key had or has a lease.")
        close(page)
    restore(page, "/one/raced")
    page.wait_text("- wrong")
    put(member, "/one/raced", "meanwhile")
    confirm(page)
    page.wait_text("The key has changed in the meantime.")
    assert stored(member, "/one/") == {b"/one/has": None, b"/one/raced": b"meanwhile"}


@pytest.mark.long
def test_names_stay_text_in_commands(start, visit, tmp_path):
    member = start(flags=["--console", "read-write"])
    prefixes = [b"it's $(touch x) `y`!/", b"-a/", b"\xff\n'\\/", "值/".encode(), b""]
    for prefix in prefixes:
        put(member, prefix + b"key", "old")
        put(member, prefix + b"key", "wrong")
    enable_users(member)
    page = visit(member, "#v3:")
    page.expects_failed_requests = True
    log_in(page, "root", "r")
    for prefix in reversed(prefixes):
        page.wait("document.querySelector('.tools')")
        page.evaluate(f"location.hash = '#v3:{quote_from_bytes(prefix)}'")
        page.wait("document.querySelector('.tool').hidden")
        page.click("Recent changes")
        run(undo(page, 0), "--password", "r", directory=tmp_path)
    values = harness.run([harness.OURS, "ctl", "--endpoints", member.client, "--user", "root:r", "get", "--prefix", "",
                          "--print-value-only"])
    assert values.stdout.split() == ["old"] * len(prefixes) and not list(tmp_path.glob("x"))


def test_later_changes_are_not_part_of_a_script(visit, member):
    routes = [f"/later/routes/{number:02}" for number in range(52)]
    fill(member, [*routes, "/later/db/password"])
    written = [put(member, key, "wrong") for key in routes]
    rotation = put(member, "/later/db/password", "new")
    deleted = [delete(member, key) for key in routes]
    page = visit(member, "#v3:/later/")
    # All revisions have the same time, except that the last one is a minute later.
    intercept(page, '"entries"', f"""return Response.json({{ entries: JSON.parse(options.body).entries.map(
        (each) => ({{ time: each.revision == {deleted[-1]} ? 61000 : 1000 }})) }});""")
    page.click("Recent changes")
    page.wait("document.querySelectorAll('.revisions b').length >= 4")
    assert texts(page, ".revisions b")[:4] == [
        f"Revision: {deleted[-1]:,}", f"Revisions: {deleted[0]:,} to {deleted[-2]:,}",
        f"Revision: {rotation:,}", f"Revisions: {written[0]:,} to {written[-1]:,}"]


@pytest.mark.long
@pytest.mark.parametrize("count, others", [(300, 0), (600, 1)])
def test_undo_of_a_script(visit, member, tmp_path, count, others):
    """Single deletions in a row are one entry, also across windows of revisions and between writes elsewhere."""
    prefix = f"/script{count}/"
    keys = [f"{prefix}{number:04}" for number in range(count)]
    fill(member, keys)
    revisions = []
    for key in keys:
        revisions.append(delete(member, key))
        fill(member, ["/elsewhere"] * others)
    put(member, prefix + "password", "new")
    page = visit(member, "#v3:" + prefix)
    page.click("Recent changes")
    page.wait_text(f"{count:,} keys deleted")
    assert texts(page, ".revisions b")[1] == f"Revisions: {revisions[0]:,} to {revisions[-1]:,}"
    run(undo(page, 1), directory=tmp_path)
    assert stored(member, prefix) == {**{key.encode(): b"v" for key in keys}, f"{prefix}password".encode(): b"new"}


def test_older_changes(visit, member):
    """Pages of changes follow each other without a gap, down to a compaction."""
    revisions = [put(member, "/past/a", str(number)) for number in range(60)]
    assert member.gateway("kv/compaction", revision=revisions[2]).status == 200
    page = visit(member, "#v3:/past/")
    page.click("Recent changes")
    page.wait_text("Show older changes")
    assert len(texts(page, ".revisions b")) == 50
    page.click("Show older changes")
    page.wait_text(f"The history before revision {revisions[2]:,} has been compacted.")
    assert texts(page, ".revisions b") == [f"Revision: {each:,}" for each in reversed(revisions[2:])]
    assert "may be missing" not in page.text()
    page.expects_failed_requests = True
    page.evaluate("[...document.querySelectorAll('.rows button')].at(-1).click()")
    page.wait_text("etcd-swift ctl undo --from-backup can restore them from a backup.")


@pytest.mark.long
def test_without_websocket(visit, member):
    """Behind a proxy that passes no WebSocket, the page says that it cannot know the end."""
    put(member, "/proxied/a", "one")
    delete(member, "/proxied/")
    page = visit(member, "#v3:/proxied/:a")
    page.wait_text("This key does not exist.")
    page.evaluate("window.WebSocket = class { constructor() { setTimeout(() => this.onclose()); } close() {} }")
    page.click("Recent changes")
    page.wait("document.querySelectorAll('.revisions > li').length == 2")
    assert "may be missing" not in page.text()
    page.evaluate("location.hash = '#v3:/unused/'")
    page.wait("document.querySelector('.tool').hidden")
    page.evaluate("document.querySelector('.tools button').click()")
    page.wait("skip(1000) || document.body.innerText.includes('Changes may be missing')")
    assert "It is not known whether the revisions" in page.text() and "No changes" not in page.text()


@pytest.mark.long
def test_proxy_that_holds_back_streams(visit, member):
    """Neither the WebSocket nor the request of a watch gets a response."""
    put(member, "/held/a", "one")
    page = visit(member, "#v3:/held/")
    page.wait("document.querySelector('.entries li')")
    page.evaluate("""{
        const real = fetch;
        window.WebSocket = class { constructor() { window.isHeld = true; } close() {} };
        window.fetch = (url, options) => {
            if (!url.endsWith('watch')) return real(url, options);
            return new Promise((_, reject) => options.signal.addEventListener('abort', reject));
        };
    }""")
    page.click("Recent changes")
    page.wait("window.isHeld && skip(13000) || document.body.innerText.includes('It is not known whether')")
    assert "No changes" not in page.text()


@pytest.mark.long
@pytest.mark.parametrize("place, path, response, click, shown", [
    ("#v2:/:a", "/v2/keys/a", "new Response('no route', { status: 404 })", None, "no route"),
    ("#v3:/a", "/v3/kv/txn", "new Response('no route', { status: 404 })", "Export", "or a proxy does not pass it"),
    ("#v3:/a", "/v3/watch", r"""new Response(new ReadableStream({ start: stream => stream.enqueue(
        new TextEncoder().encode('{"result":{"created":true}}\n{"result":{"canceled":true}}\n')) }))""",
     "Watch", "The watch is interrupted"),
], ids=["v2", "tool", "watch"])
def test_failure_is_not_shown_as_an_empty_result(visit, member, place, path, response, click, shown):
    page = visit(member)
    page.wait_text("Members")
    page.evaluate(f"""{{
        const real = fetch;
        window.fetch = async (url, options) => url.includes('{path}') ? {response} : real(url, options);
        location.hash = '{place}';
    }}""")
    if click:
        page.click(click)
    page.wait(f"document.querySelector('.side').innerText.includes('{shown}')")
    page.wait("!/Loading|does not exist|Waiting for changes/.test(document.querySelector('.side').innerText)")


def test_search(visit, member):
    fill(member, (f"/names/{each:04}/{'hay' if each % 10 else 'Needle'}" for each in range(2100)))
    page = visit(member, "#v3:/names/")
    page.click("Search names")
    intercept(page, '"limit":2000', "if (count == 2) document.querySelector('.tool footer button').click();")
    page.call("Input.insertText", text="needle")
    page.click("Search")
    # The search pauses after every 100 matches, and once because it was stopped.
    for matches, names in [(100, 991), (100, 991), (200, 1991)]:
        page.wait_text("Continue")
        assert f"Matches: {matches}. Names searched: {names:,} of 2,100." in page.text()
        page.click("Continue")
    page.wait_text("Matches: 210. Names searched: 2,100 of 2,100.")
    assert texts(page, ".found a") == [f"/names/{each:04}/Needle" for each in range(0, 2100, 10)]


def test_export_and_import(visit, member, tmp_path):
    fill(member, (f"/file/{number:03}" for number in range(200)))
    put(member, b"/file/\xff", "\ufeff一\r\n")
    put(member, "/file/binary", b"\0\xff")
    put_leased(member, "/file/lock", "")
    revision = put(member, "/file/z", "old")
    before = stored(member, "/file/")
    page = visit(member, "#v3:/file/")
    page.wait_text("Show more")
    page.evaluate("{ const real = URL.createObjectURL; URL.createObjectURL = blob => real(window.file = blob); }")
    # A write between two pages is not part of the file.
    change = json.dumps({"key": b64("/file/z"), "value": b64("new")})
    intercept(page, '"limit":16', f"await real('../v3/kv/put', {{ method: 'POST', body: '{change}' }});")
    page.click("Export")
    page.wait_text("Save the file")
    text = page.evaluate("file.text()")
    lines = text.split("\n")
    assert lines[:2] == [f'{{"revision":{revision},"selected":{{"key":"/file/","range_end":"/file0"}},"keys":[',
                         '{"key":"/file/000","value":"v"},']
    assert lines[-6:] == [
        '{"key":"/file/binary","value_base64":"AP8="},', '{"key":"/file/lock","value":"","leased":true},',
        '{"key":"/file/z","value":"old"},', '{"key_base64":"L2ZpbGUv/w==","value":"\ufeff一\\r\\n"}', "]}", ""]

    delete(member, "/file/1")
    delete(member, "/file/lock")
    put(member, b"/file/\xff", "other")
    put(member, "/file/extra", "stays")
    (tmp_path / "FILE.json").write_text(text)
    page.click("Import")
    run(command(page), directory=tmp_path)
    del before[b"/file/lock"]
    assert stored(member, "/file/") == {**before, b"/file/extra": b"stays"}


@pytest.mark.long
def test_read_only(start, visit):
    member = start()
    put(member, "/a/b", "one")
    delete(member, "/a/")
    page = visit(member, "#v3:")
    page.click("Recent changes")
    page.wait_text("These are the changes")
    assert texts(page, ".tools button, .revisions button") == ["Recent changes", "Search names", "Export"]
