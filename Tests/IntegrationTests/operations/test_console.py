"""The console in a browser: what it shows and changes, who sees it, and that nothing comes from
other servers."""

import contextlib
import json
import re

import pytest

import harness
from console_tools import b64, log_in, put, replace_text, save
from diagnosis import OF_LOAD
from headless import Page

PAGE = harness.ROOT / "Sources/APIs/EtcdConsole/Page"
pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd has no console")


def test_texts():
    """Every text of the page has a Chinese translation, and no translation is unused."""
    used, table = set(), (PAGE / "texts.js").read_text()
    for path in PAGE.glob("*.js"):
        text = path.read_text()
        used |= set(re.findall(r"\bt\(\s*'((?:[^'\\]|\\.)+)'", text))
        # Lists of headings.
        for words in re.findall(r"\[((?:'[\w ]+', )+'[\w ]+')\]\s*\.map\(\(text\) =>", text):
            used |= set(re.findall(r"'([\w ]+)'", words))
    assert used == set(re.findall(r"^    '(.+?)':\s+'", table, re.M))


@pytest.mark.parametrize("language, texts", [
    ("en-GB,en", ["The cluster is healthy", "infra0", "leader", "Entries behind"]),
    ("zh-TW,zh", ["集群运行正常", "infra0", "领导者", "落后条目"]),
])
def test_overview(visit, member, language, texts):
    page = visit(member, language=language, size=(360, 740), scheme="dark")
    for text in [*texts, member.client, member.peer]:
        page.wait_text(text)
    page.skip(3)
    page.wait("document.querySelector('.line').getAttribute('d')")
    assert page.evaluate("document.documentElement.scrollWidth") == 360


def test_overview_counts_v2_keys(start, visit):
    member = start()
    for name in ("a/b", "c"):
        member.put(f"/{name}", "x" * 1_000_000)
    visit(member).wait_text("v2 keys: 2 (1.9 MB) · v3 keys: 0")


def test_browser_is_led_to_the_console(browser, member):
    with contextlib.closing(Page(browser, member.client + "/")) as page:
        page.wait_text("The cluster is healthy")
        assert page.evaluate("location.pathname") == "/console/"


def wait_for_no_findings(page):
    """On a busy machine, the disk and the requests may really be slow, which are findings."""
    page.wait("""document.body.innerText.includes('No problem was found.') || (
        document.querySelector('.findings li') && [...document.querySelectorAll('.findings li p:first-child')]
            .every(each => / (is slow|slowly)$/.test(each.textContent)))""")


def test_findings_and_backups(start, visit, member, tmp_path):
    page = visit(member)
    wait_for_no_findings(page)
    page.wait_text("This member makes no scheduled backups")
    store = tmp_path / "store"
    store.mkdir()
    own = start(flags=["--backup-url", store.as_uri(), "--backup-interval", "1s", "--backup-archive-interval", "1s"])
    page = visit(own)
    page.wait(r"/Newest backup\s+\w+ \d+, 20/.test(document.querySelector('.backups').innerText)")
    page.wait(r"/Archive lag\s+\d/.test(document.querySelector('.backups').innerText)")
    # A backup between the two steps would create the directory again.
    own.pause()
    store.rename(tmp_path / "gone")
    store.write_text("no directory")
    own.resume()
    page.wait_text("the backups of infra0 fail")
    page.wait_text("The cluster needs attention")
    page.wait("document.querySelector('.backups .bad')")


def test_findings_of_a_mixed_cluster(reference):
    """An etcd member reports little to its peers, which is not a finding. Its failure is a finding,
    as in `diagnose`."""
    def names(report):
        return {finding["name"] for finding in report["findings"]} - OF_LOAD

    with harness.Cluster(binaries=[harness.OURS, harness.OURS, reference]) as cluster:
        ours, _, theirs = cluster.members
        def shown():
            return names(ours.request("GET", "/console/findings").json())
        harness.eventually(lambda: shown() <= {"versions-differ", "version-held"}, 30, "no problem")
        theirs.kill()
        harness.eventually(lambda: "member-down" in shown(), 30, "the finding")


def test_folders(visit, member):
    """A folder costs few requests, however many keys it has."""
    for start in range(0, 1000, 100):
        keys = [{"request_put": {"key": b64(f"/many/a/{number}")}}
                for number in range(start, start + 100)]
        assert member.gateway("kv/txn", success=keys).status == 200
    put(member, "/many/b", "last")
    page = visit(member, "#v3:/many/")
    page.wait_text("1,000")
    assert page.evaluate("[...document.querySelectorAll('.entries span')].map(each => each.innerText)"
                         ) == ["a/", "b"]
    # Three requests read the names and the count, and one reads the value.
    assert sum("/v3/kv/" in url for url in page.requests) <= 4
    # The keyboard moves the focus to the address and then to the first folder, and opens that folder.
    for key in ("/", "ArrowDown", "ArrowRight"):
        page.press(key)
    page.wait("document.querySelectorAll('.entries li').length == 100")
    page.click("Show more")
    page.wait("document.querySelectorAll('.entries li').length == 200")


def test_hostile_keys(visit, member):
    """The page shows keys and values as plain text, whatever they contain."""
    cases = [
        (b"", b"<img src=x onerror=alert(1)>", "<img src=x onerror=alert(1)>",
         "<script>alert(2)</script>", "<script>alert(2)</script>"),
        (b"evil/", "\u202egpj.exe\n".encode(), r"\u{202e}gpj.exe\n",
         '{"a":[1e400,"\\u4f60"],"a":{}}', '{\n  "a": [\n    1e400,\n    "你"\n  ],\n  "a": {}\n}'),
        (b"evil/", b"\xff:%2f#?", r"\xff:%2f#?",
         b"\0\xffA", "000000  00 ff 41" + " " * 40 + " ..A"),
        (b"evil//", b"__proto__", "__proto__", "\u202ea\tb\r\nc\r", "\\u{202e}a\tb\nc\\r"),
    ]
    for folder, key, _, value, _ in cases:
        put(member, folder + key, value)
    page = visit(member)
    for folder, _, shown, _, form in cases:
        page.evaluate(f"location.hash = '#v3:{folder.decode()}'")
        page.click(shown)
        page.wait(f"document.querySelector('.detail pre').textContent === {json.dumps(form)}")
    assert page.evaluate("document.querySelectorAll('main img, main script').length") == 0


def test_changes(visit, member):
    """Keys appear as they change, can be changed, and have a history until that is compacted."""
    put(member, "/live/a", "one")
    page = visit(member, "#v3:/live/")
    page.click("Watch")
    page.wait_text("Waiting for changes")
    put(member, "/live/b", "a\nb\r\n" + "长" * 100)
    page.wait_text("a↵b↵" + "长" * 65 + "…")
    member.gateway("kv/deleterange", key=b64("/live/b"))
    revision = put(member, "/live/b", "two")
    page.wait_text("two")
    page.click("b")
    page.wait_text(f"The key was created in revision {revision:,}. If it was deleted before that,")
    page.click("Edit")
    replace_text(page, "two", "three")
    save(page)
    page.wait("document.querySelector('.detail pre').textContent == 'three'")
    page.wait(f"document.querySelector('.history li').textContent.startsWith('{revision:,}')")
    latest = put(member, "/live/b", "four")
    page.wait_text("There is a newer value.")
    page.click("Show the latest")
    page.wait("document.querySelector('.detail pre').textContent == 'four'")
    # This page reads all older values first, so only the reloaded one can show the compaction.
    page.wait_text("The key was created in revision")
    page.expects_failed_requests = True
    assert member.gateway("kv/compaction", revision=latest).status == 200
    page.call("Page.reload")
    page.wait_text("Older values have been compacted.")
    page.click("Delete")
    # This click confirms the dialog.
    page.click("Delete")
    page.wait("!document.querySelector('.detail:not([hidden])')")
    assert "kvs" not in member.gateway("kv/range", key=b64("/live/b")).json()


def test_history(start, visit, member):
    """A key shows when it changed, and how. Only a console that may write restores an older value."""
    def open_older(own):
        def has_time(value):
            entries = [{"revision": str(put(own, "/undo/k", value))}]
            return int(own.gateway("history/times", entries=entries).json()["entries"][0].get("time", 0))
        # A member that was stalled does not know when the writes of that moment happened.
        harness.eventually(lambda: has_time('{"color":"blue","size":1,"tax":7}')
                           and has_time('{"color":"red","size":1,"tax":9}'), 30, "the times of two writes")
        page = visit(own, "#v3:/undo/:k")
        for place in (".facts", ".history"):
            page.wait(rf"/, 20\d\d/.test(document.querySelector('{place} time')?.textContent)")
        page.evaluate("document.querySelector('.history li button').click()")
        page.wait_text("Changes since this value")
        assert page.evaluate("document.querySelector('.difference').textContent").splitlines() == [
            '  {', '-   "color": "blue",', '+   "color": "red",', '    "size": 1,', '-   "tax": 7',
            '+   "tax": 9', '  }']
        return page
    assert "Restore" not in open_older(start()).evaluate("document.body.innerText")
    page = open_older(member)
    page.click("Restore")
    put(member, "/undo/k", "meanwhile")
    # This click confirms the dialog.
    page.click("Restore")
    page.wait_text("The key has changed in the meantime.")
    page = open_older(member)
    page.click("Restore")
    page.click("Restore")
    page.wait("!document.querySelector('.difference')")
    (stored,) = member.gateway("kv/range", key=b64("/undo/k")).json()["kvs"]
    assert stored["value"] == b64('{"color":"blue","size":1,"tax":7}')
    member.gateway("kv/deleterange", key=b64("/undo/k"))
    page.call("Page.reload")
    page.wait_text("etcd-swift ctl history lists its values, and etcd-swift ctl undo")


def test_v2_keys(visit, member):
    member.put("/dir/a", "一", ttl=864000)
    page = visit(member, "#v2:")
    page.wait_text("dir/")
    page.click("dir/")
    page.click("a")
    page.wait("/10 days.*一/s.test(document.querySelector('.detail').innerText)")
    page.click("Edit")
    replace_text(page, "一", "二")
    save(page)
    page.wait("document.querySelector('.detail pre')?.textContent == '二'")
    assert member.get("/dir/a").json()["node"]["value"] == "二"
    # The name of a new key needs no slash at its start.
    page.expects_failed_requests = True
    for outcome in ("document.querySelector('.detail h2').textContent == '/fresh'",
                    "document.querySelector('dialog').innerText.includes('The key already exists.')"):
        page.click("New key")
        page.evaluate("document.querySelector('dialog input').select()")
        page.call("Input.insertText", text="fresh")
        page.click("Save")
        page.wait(outcome)


def test_authentication(start, visit):
    """A visitor sees only the form for credentials. An authenticated user sees what the API permits."""
    member = start()
    put(member, "/public/a", "one")
    put(member, "/secret", "two")
    member.put("/older", "three")
    member.put("/public/b", "four")
    for path, fields in [
            ("role/add", {"name": "public"}),
            ("role/grant", {"name": "public", "perm": {
                "permType": "READ", "key": b64("/public/"), "range_end": b64("/public0")}}),
            ("user/add", {"name": "ann", "password": "a:b"}),
            ("user/grant", {"user": "ann", "role": "public"}),
            ("user/add", {"name": "root", "password": "r"}),
            ("user/grant", {"user": "root", "role": "root"}),
            ("enable", {})]:
        assert member.gateway("auth/" + path, **fields).status == 200
    assert member.request("GET", "/console/findings").json() == {"login": "v3"}
    page = visit(member, "#v3:")
    page.expects_failed_requests = True
    log_in(page, "ann", "wrong")
    page.wait_text("authentication failed")
    assert not [url for url in page.requests if re.search("/(metrics|findings$|v2|v3/(?!auth))", url)]
    log_in(page, "ann", "a:b")
    page.wait_text("etcdserver: permission denied")
    page.click("/public/")
    page.wait("document.querySelector('.entries samp').textContent == 'one'")
    page.click("a")
    page.wait("document.querySelector('.detail pre').textContent == 'one'")
    # Read-only is the default.
    assert "New key" not in page.evaluate("document.body.innerText")
    page.click("v2 keys")
    page.wait_text("Insufficient credentials")
    page.click("/public/")
    page.wait_text("four")
    page.click("Log out")
    log_in(page, "root", "r")
    page.click("Keys")
    page.click("All keys")
    page.wait_text("/secret")
    page.evaluate("location.hash = '#v2:/'")
    page.wait_text("three")
    page.click("Overview")
    wait_for_no_findings(page)
