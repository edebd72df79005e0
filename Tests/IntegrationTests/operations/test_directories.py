"""Configuration in git: `ctl export --dir`, `diff`, and `import` of directories and dumps."""

import json
import os
import pty
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

import harness
from little_memory import limited
from transfer_tools import Place
from v3_client import Client

pytestmark = [pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd has neither command"),
              pytest.mark.usefixtures("saved")]

DOCUMENT = b"port: 80\n" + b"".join(b"setting%d: some value\n" % number for number in range(60)) + b"route: prod\n"
TEXTS = {"app.yaml": DOCUMENT, "windows/app.ini": b"a=1\r\nb=2\r\n", "bom.json": b'\xef\xbb\xbf{"a": 1}',
         "empty": b"", "with blank/名字": "值\n".encode(), "_hidden": b"h"}
BYTES = {"gbk.properties": "名字=支付\n镕=1\n".encode("gbk"), "logo.png": b"\x89PNG\r\n\x1a\n" + bytes(range(256)) * 40}


@pytest.fixture
def place(request, start, tmp_path):
    """A parameter may have the words `etcd` and `v2`."""
    kind = getattr(request, "param", "")
    member = start(binary=request.getfixturevalue("reference") if "etcd" in kind else None)
    return Place(member, tmp_path, ["--v2"] if "v2" in kind else [])


def everywhere(*kinds):
    return pytest.mark.parametrize("place", kinds or ["ours", "etcd", "ours-v2", "etcd-v2"], indirect=True)


@pytest.mark.long_except("ours")
@everywhere()
def test_recipe_with_git(place):
    files = TEXTS | BYTES
    if place.flags and place.member.binary != harness.OURS:
        files = {name: value for name, value in TEXTS.items() if name != "_hidden"}
    for name, value in (files | {"retired/old": b"old\n"}).items():
        place.put("/staging/pay/" + name, value)
    export = ["export", "--prefix", "/staging/pay/", "--dir", "pay"]
    staging, prod = (["pay", "--prefix", f"/{stage}/pay/"] for stage in ("staging", "prod"))
    place.git("init", "-q")
    place.ctl(*export)
    assert place.files("pay") == files | {"retired/old": b"old\n"}
    place.write("pay", {".gitattributes": b"* -text\n"})
    place.git("add", "pay")
    place.git("commit", "-qm", "Export")
    place.put("/unrelated", "1")
    place.ctl(*export)
    assert place.git("status", "--porcelain", "pay") == b""
    assert place.ctl("diff", *staging).stdout == b""
    place.ctl("import", *prod, "--yes")

    # An edit of each file, as a patch that git takes back and applies again.
    edited = {name: value[:6] + b"new" + value[6:] for name, value in files.items()} | {"added": b"", "_new": b"n"}
    place.write("pay", edited)
    place.git("rm", "-rq", "pay/retired")
    patch = place.ctl("diff", *staging, code=1).stdout
    place.git("apply", "-R", data=patch, cwd="pay")
    assert place.git("status", "--porcelain", "--untracked-files=no", "pay") == b"D  pay/retired/old\n"
    assert place.files("pay") == files | {"retired/old": b"old\n", ".gitattributes": b"* -text\n"}
    place.git("apply", data=patch)
    assert place.files("pay") == edited | {".gitattributes": b"* -text\n"}
    kept = place.ctl("import", *staging, "--dry-run").stdout
    assert b'unless you give --prune: 1, such as "/staging/pay/retired/old"' in kept
    assert place.ctl("import", *staging, "--prune", data=b"y\n").stdout.startswith(patch)
    place.git("add", "pay")
    place.git("commit", "-qm", "Edit")
    place.ctl(*export)
    assert place.git("status", "--porcelain", "pay") == b""

    # Production has drifted, and has a running service.
    place.put("/prod/pay/hotfix", "by hand")
    place.put("/prod/pay/instance", "alive", expires=True)
    place.put("/prod/payroll/key", "other")
    place.ctl("diff", *prod, code=1)
    before = place.ctl("export", "--prefix", "/prod/").stdout
    promoted = place.ctl("import", *prod, "--prune", "--yes")
    assert place.ctl("diff", *prod).stdout == b""
    place.write("copy", {"_new": b"etcd lists it only by its name"})
    place.ctl("export", "--prefix", "/prod/pay/", "--dir", "copy", "--yes")
    assert place.files("copy") == edited
    assert (place.keys("/prod/")["pay/instance"], place.keys("/prod/")["payroll/key"]) == (b"alive", b"other")
    place.undo(promoted)
    assert json.loads(place.ctl("export", "--prefix", "/prod/").stdout)["keys"] == json.loads(before)["keys"]


@pytest.mark.long
@everywhere("ours", "etcd", "ours-v2")
def test_export_deletes_only_copies_of_keys(place):
    export = ["export", "--prefix", "/p/", "--dir"]
    for key in ("stays", "a/gone", "b"):
        place.put("/p/" + key, "1")
    place.ctl(*export, "first")
    place.write("clone", place.files("first"))
    place.delete("/p/a/gone")
    place.put("/p/stays", "2")
    place.write("first", {"notes.txt": b"mine"})
    assert b'"notes.txt"' in place.ctl(*export, "first", code=1).stderr
    assert place.files("first") == {"stays": b"1", "a/gone": b"1", "b": b"1", "notes.txt": b"mine"}
    (place.directory / "first/notes.txt").unlink()
    # A clone has no marks, and v2 keys have no history.
    place.ctl(*export, "clone", code=len(place.flags))
    assert ("a/gone" in place.files("clone")) == bool(place.flags)
    place.put("/q/stays", "other")
    place.ctl("compaction", place.revision())
    place.ctl("export", "--prefix", "/q/", "--dir", "first", code=1)
    assert b"no key" in place.ctl("export", "--prefix", "/typo/", "--dir", "first", code=1).stderr
    place.ctl(*export, "first")
    assert sorted(os.listdir(place.directory / "first")) == ["b", "stays"]
    assert place.files("first") == {"stays": b"2", "b": b"1"}


@pytest.mark.long
@everywhere("ours")
def test_mistakes(place):
    place.put("/prod/pay/key", "1")
    place.put("/prod/payroll/key", "1")
    place.write("pay", {"key": b"2"})
    place.put("/live/key", "1", expires=True)
    place.write("none", {".gitkeep": b""})
    (place.directory / "leased.json").write_text('{"keys":[{"key":"/prod/pay/a","value":"","leased":true}]}')
    revision = place.revision()
    for words, code, reason in [
            ("import pay", 128, "--prefix"), ("import pay --prefix /prod/pay", 128, "as in /prod/pay/"),
            ("import pay --prefix= --prune", 128, "--prefix"), ("import pay --prefix / --prune", 128, "--prefix"),
            ("import pay --prefix /prod//", 128, "variable"), ("import pay --prefix --prune", 128, "needs a value"),
            ("import pay --prefix /live/", 1, "it has a lease"), ("import leased.json --prune", 128, "--prefix"),
            ("import none --prefix /prod/pay/ --prune", 1, "has no keys"),
            ("import leased.json --prefix /prod/pay/ --prune", 1, "has no keys"),
            ("import leased.json --prefix /test/ --prune", 1, "keep their names")]:
        assert reason in place.ctl(*words.split(), "--yes", code=code).stderr.decode()
    assert place.revision() == revision
    place.put("/ci/.gitlab-ci.yml", "1")
    place.write("ci", {".gitlab-ci.yml": b"1", "key": b"1"})
    assert b"cannot have stay: 1" in place.ctl("import", "ci", "--prefix", "/ci/", "--prune", "--yes").stdout
    assert place.keys("/ci/") == place.files("ci")
    for words, code in [("diff", 2), ("diff pay --prefix", 2), ("diff pay --prefx /prod/", 2), ("diff pay", 128),
                        ("--prefx diff pay", 2),
                        ("diff missing --prefix /prod/pay/", 2), ("diff none --prefix /prod/pay/", 1),
                        ("export /prod/pay/key --dir out", 128), ("export --prefix /prod/pay --dir out", 128)]:
        place.ctl(*words.split(), code=code)
    with open("/dev/full", "w") as full:
        words = place.command("diff", "pay", "--prefix", "/prod/pay/")
        assert subprocess.run(words, stdout=full, cwd=place.directory).returncode == 2
    place.member.kill()
    place.ctl("diff", "pay", "--prefix", "/prod/pay/", "--command-timeout", "1s", code=2)


@pytest.mark.long
@everywhere("ours")
def test_question_shows_every_change_of_a_document(place):
    place.put("/app", DOCUMENT)
    changed = DOCUMENT.replace(b"80", b"81").replace(b"prod", b"staging")
    (place.directory / "app.json").write_text(json.dumps({"keys": [{"key": "/app", "value": changed.decode()}]}))
    shown = place.ctl("import", "app.json", code=1).stdout
    assert b"route: staging" in shown and b"port: 81" in shown
    place.put("/app", changed)
    shown = place.ctl("undo", "/app", "--revision", place.revision(), code=1).stdout
    assert b"\n-route: staging\n+route: prod\n" in shown and b"\n-port: 81\n+port: 80\n" in shown


@pytest.mark.long
@everywhere("ours", "etcd")
@pytest.mark.parametrize("count", [1, 300])
def test_forbidden_key_stops_the_import(place, count):
    for line in ("user add root:r", "user grant-role root root", "user add ann:a", "role add app",
                 "role grant-permission app readwrite /own/ --prefix", "user grant-role ann app",
                 "role grant-permission app readwrite /single", "role grant-permission app read /read/ --prefix",
                 "auth enable"):
        place.ctl(*line.split())

    def run(keys, *flags, code):
        entries = [{"key": key, "value": "1"} for key in [*keys, *(f"/own/{number}" for number in range(count))]]
        file = json.dumps({"keys": entries}).encode()
        return place.ctl("import", "-", "--user", "ann:a", *flags, code=code, data=file)

    def stored():
        return place.ctl("get", "/", "--prefix", "--keys-only", "--user", "root:r").stdout.split()
    for flag in ("--dry-run", "--yes"):
        refused = run(["/read/key"], flag, code=1)
        assert stored() == []
        assert re.findall(rb'"(.*)": permission denied', refused.stderr) == [b"/read/key"]
    imported = run(["/single"], "--yes", code=0)
    assert len(stored()) == count + 1
    place.undo(imported, "--password", "a")
    assert stored() == []


@pytest.mark.long
@everywhere("ours-v2", "etcd-v2")
def test_forbidden_v2_key_stops_the_import(place):
    both = ["/a/x/*", "/a/y/*"]
    rights = {"kv": {"read": ["/p/*", *both], "write": ["/p/own/*", "/p/single", *both]}}
    for path, body in [("users/root", {"user": "root", "password": "r"}), ("roles/guest", {"role": "guest"}),
                       ("roles/app", {"role": "app", "permissions": rights}),
                       ("users/app", {"user": "app", "password": "p", "roles": ["app"]}), ("enable", {})]:
        assert place.member.request("PUT", "/v2/auth/" + path, json_body=body).status in (200, 201)
    place.write("p", dict.fromkeys(["own/a", "own/b", "single", "zone"], b"1"))
    words = ["p", "--prefix", "/p/", "--user", "app:p"]
    refused = place.ctl("import", *words, "--yes", code=1).stderr
    assert re.findall(rb'"(.*)": permission denied', refused) == [b"/p/zone"]
    assert place.ctl("diff", *words, code=1).stdout.count(b"new file") == 4
    (place.directory / "p/zone").unlink()
    place.ctl("import", *words, "--yes")
    place.ctl("diff", *words)
    # Without the whole listing, nobody knows whether there are other keys.
    place.write("top/p", place.files("p"))
    place.ctl("diff", "top", "--prefix", "/", "--user", "app:p", code=2)
    apart = json.dumps({"keys": [{"key": f"/a/{name}/key", "value": "1"} for name in "xy"]}).encode()
    place.undo(place.ctl("import", "-", "--user", "app:p", "--yes", data=apart), "--password", "p")
    assert place.ctl("diff", "-", "--user", "app:p", data=apart, code=1).stdout.count(b"new file") == 2


@pytest.mark.long
@everywhere("ours", "etcd")
def test_one_transaction_if_it_fits(place, saved):
    words = ["import", "p", "--prefix", "/p/", "--prune", "--yes"]
    place.put("/p/old", "1")
    files = {str(number): b"x" * 10_000 for number in range(127)}
    place.write("p", files)
    revision = place.revision()
    imported = place.ctl(*words)
    assert place.revision() == revision + 1 and f"--revision {revision + 1} ".encode() in imported.stderr
    for size in (1_600_000, 3_000_000):
        place.write("p", {"0": b"small", "large": b"x" * size})
        assert re.findall(rb'"(.*)": .*max-request-bytes', place.ctl(*words, code=1).stderr) == [b"/p/large"]
        assert place.revision() == revision + 1
    place.write("p", {"large": b"x" * 1_500_000, "other": b"y" * 1_500_000})
    place.undo(place.ctl(*words))
    assert place.keys("/p/") == files
    assert os.listdir(saved) == []


@pytest.mark.long
@everywhere("ours", "ours-v2")
@pytest.mark.parametrize("count", [2, 200])
def test_change_during_the_question(place, closing, count):
    place.put("/p/surplus", "1")
    place.write("p", {str(number): b"new" for number in range(count)})
    for key in ("1", "surplus"):
        process = place.asking(closing, "import", "p", "--prefix", "/p/", "--prune")
        place.put("/p/" + key, "meanwhile")
        assert f'"/p/{key}": it has changed meanwhile'.encode() in process.communicate(b"y\n")[1]
        assert process.returncode == 1
    assert place.keys("/p/") == {"1": b"meanwhile", "surplus": b"meanwhile"}


@pytest.mark.long
@pytest.mark.parametrize("flags", [[], ["--v2"]], ids=["v3", "v2"])
@pytest.mark.parametrize("resumes", [True, False], ids=["resumed", "taken back"])
def test_killed_import(start, tmp_path, closing, flags, resumes):
    """The rate limit keeps the import from finishing."""
    place = Place(start(flags=["--rate-limit-per-user", "15"]), tmp_path, flags)
    files = {f"d/{number:05}": b"new" for number in range(80 if flags else 8000)}
    place.write("p", files)
    place.put("/p/surplus", "old")
    place.put("/p/d/00000", "old")
    words = ["import", "p", "--prefix", "/p/", "--prune", "--yes"]
    process = closing(subprocess.Popen(place.command(*words, *flags), cwd=tmp_path, stdout=subprocess.DEVNULL,
                                       stderr=subprocess.PIPE))
    resume = process.stderr.readline().decode().split("repeat it with ")[1].split()
    harness.eventually(lambda: len(json.loads(place.ctl("export", "--prefix", "/p/").stdout)["keys"]) > 3, 30, "keys")
    process.kill()
    process.wait()
    place.member.terminate()
    place.member.start(extra=["--rate-limit-per-user", "0"]).wait_ready()
    last = max(files)
    assert last not in place.keys("/p/")
    others = dict.fromkeys(["other", last] if resumes else ["other"], b"meanwhile")
    for key, value in others.items():
        place.put("/p/" + key, value)
    place.ctl("compaction", place.revision())
    if resumes:
        place.write("p", {last: b"corrected"})
        assert b"with which this import began" in place.ctl(*words, *resume, code=128).stderr
        place.write("p", {last: b"new"})
        assert f'"/p/{last}" has changed meanwhile'.encode() in place.ctl(*words, *resume, code=1).stdout
        assert place.keys("/p/") == files | others
    place.ctl("undo", *resume, "--yes", code=int(resumes))
    assert place.keys("/p/") == others | {"surplus": b"old", "d/00000": b"old"}


@pytest.mark.long
@everywhere("ours", "etcd")
@pytest.mark.parametrize("other", ["/elsewhere/", "/p/other/"])
def test_undo_beside_another_writer(place, saved, other):
    """The import keeps its file only if its revisions would also select a key of the other writer."""
    place.write("p", {str(number): b"new" for number in range(4000)})
    with ThreadPoolExecutor() as pool, Client(place.member.client) as client:
        importing = pool.submit(place.ctl, "import", "p", "--prefix", "/p/", "--yes")
        count = 0
        while not importing.done():
            client.put(f"{other}{count}", "stays")
            count += 1
    assert other == "/p/other/" or os.listdir(saved) == []
    place.undo(importing.result())
    assert list(place.keys("/").values()) == [b"stays"] * count
    assert os.listdir(saved) == []


@pytest.mark.long
def test_large_documents_with_little_memory(closing, tmp_path):
    place = Place(limited(closing(harness.Member("small")), 128).start().wait_ready(), tmp_path)
    files = {str(number): bytes([65 + number % 26]) * 1_000_000 for number in range(100)}
    place.write("p", files)
    place.ctl("import", "p", "--prefix", "/p/", "--yes")
    place.ctl("export", "--prefix", "/p/", "--dir", "copy")
    assert place.files("copy") == files
    place.ctl("diff", "-", data=place.ctl("export", "--prefix", "/p/").stdout)


@pytest.mark.long
@everywhere("ours-v2", "etcd-v2")
def test_v2_key_and_directory_change_places(place):
    before = {"a": b"1", "b/c/d": b"2"}
    for key, value in before.items():
        place.put("/p/" + key, value)
    place.write("p", {"a/x/y": b"3", "b": b"4"})
    words = ["import", "p", "--prefix", "p", "--yes"]
    refused = place.ctl(*words, code=1).stderr
    assert b"/p/a is a key" in refused and b"a directory has its name" in refused
    assert b"/p/a is a key" in place.ctl("import", "p", "--prefix", "/p/a/deeper", "--yes", code=1).stderr
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TMPDIR", str(place.directory / "missing"))
        assert b"TMPDIR" in place.ctl(*words, "--prune", code=1).stderr
    place.put("/p/b/service", "alive", expires=True)
    assert b"TTL" in place.ctl(*words, "--prune", code=1).stderr
    place.delete("/p/b/service")
    assert place.keys("/p/") == before
    place.member.put("/session", "", dir="true", ttl="600")
    for prefix in ("/session", "/session/deeper"):
        assert b"would expire" in place.ctl("import", "p", "--prefix", prefix, "--yes", code=1).stderr
    imported = place.ctl(*words, "--prune")
    assert place.keys("/p/") == place.files("p")
    place.undo(imported)
    assert place.keys("/p/") == before


@pytest.mark.long
@everywhere("etcd")
def test_dumps_of_etcd(place, start):
    values = {"text": DOCUMENT, "empty": b"", "binary": b"\xff\0"}
    for key, value in values.items():
        place.put("/p/" + key, value)
    place.put("/p/service", "alive", expires=True)
    place.member.put("/p/folder/key", "v2")
    place.member.put("/p/service", "alive", ttl="600")
    printed = place.run(["etcdctl", "--endpoints", place.member.client, "get", "--prefix", "/p/", "-w", "json"]).stdout
    response = place.member.gateway("kv/range", key="L3Av", range_end="L3Aw").body
    listing = place.member.get("/p", "?recursive=true").body
    for dump, flags, wanted in [(printed, [], values), (response, [], values),
                                (listing, ["--v2"], {"folder/key": b"v2"})]:
        target = Place(start(), place.directory, flags)
        target.ctl("diff", "-", data=dump, code=1)
        target.ctl("import", "-", "--yes", data=dump)
        assert target.keys("/p/") == wanted
        target.ctl("diff", "-", "--prefix", "/p/", data=dump)


@pytest.mark.long
@everywhere("ours")
def test_renamed_dump(place):
    place.put("/p/key", "value")
    dump = place.ctl("get", "--prefix", "/p/", "-w", "json").stdout.replace(b'"kvs"', b'"keys"')
    assert b'"kvs"' in place.ctl("import", "-", "--yes", data=dump, code=1).stderr
    with Client(place.member.client) as client:
        assert client.get("\0", range_end="\0").count == 1


@pytest.mark.long
@everywhere("ours", "ours-v2")
def test_export_through_a_terminal(place):
    """`docker exec -t` gives both output streams one terminal."""
    place.put("/p/key", "a\nb")
    screen, inside = pty.openpty()
    subprocess.run(place.command("export", "--prefix", "/p/", *place.flags), stdout=inside, stderr=inside, check=True,
                   env=os.environ | {"ETCDCTL_UNKNOWN": "1"})
    saved = os.read(screen, 1 << 16)
    os.close(inside)
    os.close(screen)
    assert "1 exported" in json.loads(saved)["notes"] and b"\r\n" in saved
    place.delete("/p/key")
    place.ctl("import", "-", "--yes", data=saved)
    assert place.keys("/p/") == {"key": b"a\nb"}


@pytest.mark.long
@everywhere("ours")
def test_password_prompt_is_not_exported(place):
    for line in ("put /p/key 1", "user add root:r", "user grant-role root root", "auth enable"):
        place.ctl(*line.split())
    exported = place.ctl("export", "--prefix", "/p/", "--user", "root", data=b"r\n")
    assert json.loads(exported.stdout)["keys"] == [{"key": "/p/key", "value": "1"}]
    assert b"Password" in exported.stderr
