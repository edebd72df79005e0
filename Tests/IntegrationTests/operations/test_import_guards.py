"""What `ctl import`, `diff`, `export` and `history` refuse, or leave alone, in or outside of git."""

import json
import os
import re
import shlex
import time
import unicodedata

import pytest

import harness
from little_memory import limited
from transfer_tools import Place

pytestmark = [pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd has neither command"),
              pytest.mark.usefixtures("saved")]

IMPORT = ["import", "p", "--prefix", "/p/", "--yes"]
EXPORT = ["export", "--prefix", "/p/", "--dir", "p"]
BOTH = pytest.mark.parametrize("place", ["v3", "v2"], indirect=True)


@pytest.fixture
def place(request, start, tmp_path):
    return Place(start(), tmp_path, ["--v2"] if getattr(request, "param", "") == "v2" else [])


@pytest.mark.long_except("v3")
@BOTH
def test_prune_stays_within_the_export(place):
    for key in ("pay/a", "shop/a", "payroll"):
        place.put("/prod/" + key, "1")
    file = place.ctl("export", "--prefix", "/prod/pay/").stdout
    place.put("/prod/pay/new", "1")
    words = ["-", "--prefix", "/prod/"]
    assert b"shop" not in place.ctl("diff", *words, data=file, code=1).stdout
    assert b"has not selected stay: 2" in place.ctl("import", *words, "--prune", "--yes", data=file).stdout
    assert sorted(place.keys("/prod/")) == ["pay/a", "payroll", "shop/a"]
    # A file that does not tell its selection.
    bare = json.dumps({"keys": json.loads(file)["keys"]}).encode()
    assert b'"/prod/shop/a"' in place.ctl("import", *words, "--prune", "--yes", data=bare, code=1).stderr
    place.ctl("import", *words, "--prune", "--yes", "--force", data=bare)
    assert sorted(place.keys("/prod/")) == ["pay/a"]


@pytest.mark.long
@pytest.mark.parametrize("selection, left", [
    (["/p/b"], "a b c d"), (["/p/b", "--from-key"], "a b"), (["/p/b", "--range-end", "/p/d"], "a b d"),
    (["--prefix", ""], "b")])
def test_other_selections(place, selection, left):
    place.put("/p/b", "1")
    file = place.ctl("export", *selection).stdout
    for key in "acd":
        place.put("/p/" + key, "1")
    place.ctl("import", "-", "--prefix", "/p/", "--prune", "--yes", data=file)
    assert list(place.keys("/p/")) == left.split()


@pytest.mark.long
def test_prune_keeps_what_etcd_does_not_list(start, reference, tmp_path):
    old, new = (Place(start(binary=binary), tmp_path, ["--v2"]) for binary in (reference, None))
    for key in ("/p/a", "/p/_hidden"):
        old.put(key, "1")
        new.put(key, "1")
    new.ctl("import", "-", "--prefix", "/p/", "--prune", "--yes", data=old.ctl("export", "/p").stdout)
    assert new.member.value("/p/_hidden") == "1"


def test_broken_values_and_their_undo(place):
    good = {"app.json": b'{"beta": true}', "app.yml": b"a: [1]\n", "größe": b"1", "größen/a": b"1"}
    place.write("p", good)
    place.ctl(*IMPORT)
    decomposed = unicodedata.normalize("NFD", "größe")
    (place.directory / "p/größe").rename(place.directory / "p" / decomposed)
    place.write("p", {"app.json": b'{"beta": tru', "app.yml": b"a: [1\n", f"{decomposed}n/b": b"1"})
    for flag in ("--prune", "--dry-run"):
        message = place.ctl(*IMPORT, flag, code=1).stderr.decode()
        assert len(re.findall(r'^  "', message, re.M)) == 4 and "--force" in message
        assert all(cause in message for cause in ("JSON", "YAML", "macOS"))
    assert place.keys("/p/") == good
    history = ["history", "--prefix", "/p/", "--since", "10m ago"]
    imported = place.ctl(*IMPORT, "--prune", "--force")
    assert b" undo " in place.ctl(*history).stderr
    place.undo(imported)
    assert place.keys("/p/") == good
    assert b" undo " not in place.ctl(*history).stderr


@pytest.mark.long
@pytest.mark.parametrize("kind", ["corrected", "earlier mistake", "two mistakes", "pruned", "large", "single key"])
def test_no_advice_to_undo_a_repair(place, kind):
    good = {"app.json": b"1"} | {f"{number % 9}/{number}": b"1" for number in range(300 if kind == "large" else 2)}
    place.write("p", good)
    place.ctl(*IMPORT)
    before, since = place.revision(), []
    if kind == "pruned":
        (place.directory / "p/app.json").rename(place.directory / "p/other")
    else:
        place.write("p", dict.fromkeys(good, b"{") | {f"new/{number}": b"1" for number in range(len(good) - 3)})
    place.ctl(*IMPORT, "--prune", "--force")
    if kind == "two mistakes":
        place.put("/p/app.json", "[")
    if kind == "earlier mistake":
        since = ["--since", place.revision() + 1]
    if kind == "corrected":
        place.write("p", good | {"app.json": b"2"})
        place.ctl(*IMPORT)
    else:
        place.ctl("undo", "--prefix", "/p/", "--to", before, "--yes")
    keys = ["/p/app.json"] if kind == "single key" else ["--prefix", "/p/"]
    assert b" undo " not in place.ctl("history", *keys, *since).stderr
    place.put("/p/app.json", "3")
    assert f"--revision {place.revision()} ".encode() in place.ctl("history", *keys, *since).stderr


@pytest.mark.long
def test_advice_for_deletions(place):
    """The undo of a broken new file is a repair. A stale checkout is none, although it resets a value."""
    history = ["history", "--prefix", "/p/"]
    place.write("p", {"app.json": b"{", "other": b"1"})
    place.undo(place.ctl(*IMPORT))
    assert b" undo " not in place.ctl(*history).stderr
    place.write("p", {"app.json": b"1"})
    place.ctl(*IMPORT)
    place.put("/p/app.json", "2")
    (place.directory / "p/other").unlink()
    place.ctl(*IMPORT, "--prune")
    assert f"--revision {place.revision()} ".encode() in place.ctl(*history).stderr


@pytest.mark.long
@pytest.mark.parametrize("exported, imported", [("/prod/pay/", "/prod/"), ("/prod/", "/prod/pay/")])
def test_directory_with_the_prefix_of_another_level(place, exported, imported):
    keys = dict.fromkeys(["pay/app", "shop/other"], b"1")
    for key, value in keys.items():
        place.put("/prod/" + key, value)
    place.ctl("export", "--prefix", exported, "--dir", "p")
    words = ["import", "p", "--prefix", imported, "--prune", "--yes"]
    assert b"check --prefix" in place.ctl(*words, code=1).stderr
    assert place.keys("/prod/") == keys
    place.ctl(*words, "--force")
    assert place.keys(imported) == place.files("p")


@pytest.mark.long
@pytest.mark.parametrize("place", ["v2"], indirect=True)
def test_import_that_is_killed_at_its_end(place, saved):
    """The plain file is deleted only after the password of the encrypted one is printed."""
    place.put("/p/key", "old")
    place.write("p", {"key": b"new"})
    killer = ["strace", "-fo", "/dev/null", "-e", "inject=?unlink,unlinkat:signal=KILL"]
    place.undo(place.run(killer + place.command(*IMPORT, "--v2"), code=-9))
    assert place.keys("/p/") == {"key": b"old"}


@pytest.mark.long
def test_dump_of_one_key(place):
    for key in "ab":
        place.put("/p/" + key, "1")
    dump = place.ctl("get", "/p/a", "-w", "json").stdout
    assert b'"/p/b"' in place.ctl("import", "-", "--prefix", "/p/", "--prune", "--yes", data=dump, code=1).stderr


@pytest.mark.long
def test_edit_during_the_question(place, closing):
    for key in "ab":
        place.put("/p/" + key, "1")
    place.ctl(*EXPORT)
    place.put("/p/b", "2")
    place.write("p", {"a": b"mine"})
    process = place.asking(closing, *EXPORT)
    place.write("p", {"b": b"mine"})
    assert b'"b"' in process.communicate(b"y\n")[1] and process.returncode == 1
    assert place.files("p") == {"a": b"mine", "b": b"mine"}


@pytest.mark.long_except("v3")
@BOTH
def test_export_asks_before_it_overwrites_an_edit(place):
    for key in ("edited", "other"):
        place.put("/p/" + key, "1")
    place.ctl(*EXPORT)
    place.put("/p/other", "2")
    for answer, flags in [(b"y\n", []), (b"", ["--yes"])]:
        before = place.files("p") | {"edited": b"mine"}
        place.write("p", {"edited": b"mine"})
        message = place.ctl(*EXPORT, code=1).stderr
        assert b'"edited"' in message and b'"other"' not in message and b"[y/N]" in message
        assert place.files("p") == before
        assert b'"edited"' in place.ctl(*EXPORT, *flags, data=answer).stderr
        assert place.files("p") == {"edited": b"1", "other": b"2"}


@pytest.mark.long
def test_keys_that_cannot_be_files(place):
    keys = {"": b"init_dir", "routes/": b"init_dir", "routes/1": b"{}", "plugins/": b"init_dir"}
    for key, value in keys.items():
        place.put("/p/" + key, value)
    assert b'"/p/routes/" is skipped' in place.ctl(*EXPORT).stderr
    keys |= {"a//b": b"1", "../up": b"1"}
    for key, value in keys.items():
        place.put("/p/" + key, value)
    assert b"--force" in place.ctl(*EXPORT, code=1).stderr
    assert b'"/p/a//b" is skipped' in place.ctl(*EXPORT, "--force").stderr
    assert place.files("p") == {"routes/1": b"{}"}
    place.ctl("diff", "p", "--prefix", "/p/")
    place.ctl(*IMPORT, "--prune")
    assert place.keys("/p/") == keys


@pytest.mark.long
@pytest.mark.parametrize("place", ["v2"], indirect=True)
def test_finished_import_leaves_no_readable_value(place, saved):
    place.put("/p/password", "old-secret")
    place.write("p", {"password": b"new-secret"})
    imported = place.ctl(*IMPORT)
    (file,) = saved.iterdir()
    assert b"secret" not in file.read_bytes()
    assert b"whole" in place.ctl("undo", "--resume", file, "--yes", code=128).stderr
    place.undo(imported)
    assert place.keys("/p/") == {"password": b"old-secret"} and os.listdir(saved) == []
    for days in (8, 6):
        place.write("p", {"password": b"%d" % days})
        place.ctl(*IMPORT)
        (file,) = saved.iterdir()
        os.utime(file, (time.time() - days * 86400,) * 2)
    killed = saved / "etcd-import-1-1.json.part"
    killed.write_text("secret")
    os.utime(killed, (0, 0))
    place.write("p", {"password": b"last"})
    place.ctl(*IMPORT)
    assert file.exists() and len(os.listdir(saved)) == 2


@pytest.mark.long
def test_advice_for_an_export_of_consul(place):
    entries = [{"key": "app/a", "flags": 0, "value": "MQ=="}, {"key": "app/", "flags": 0, "value": ""}]
    for content in (entries, {"keys": entries}):
        message = place.ctl("import", "-", "--yes", data=json.dumps(content).encode(), code=1).stderr.decode()
        converted = place.run(shlex.split(re.search("jq '.*'", message)[0]), data=json.dumps(content).encode())
        place.ctl("import", "-", "--yes", data=converted.stdout)
        assert place.keys("app/") == {"a": b"1", "": b""}


def stored_memory(member):
    page = member.request("GET", "/metrics").body.decode()
    return sum(map(float, re.findall(r"^etcd_swift_stored_memory_bytes\S* (\S+)", page, re.M)))


@pytest.mark.long
@pytest.mark.parametrize("flags, count, key_bytes, value", [
    (["--v2"], 800, 8, "x" * 100_000), (["--v2"], 300, 8, "<" * 50_000), ([], 70_000, 1000, "1")],
    ids=["v2", "v2 with escapes", "v3 keys"])
def test_import_that_would_fill_the_memory(closing, tmp_path, flags, count, key_bytes, value):
    place = Place(limited(closing(harness.Member("small")), 128).start().wait_ready(), tmp_path, flags)

    def file(count, value=value):
        keys = [f"/p/{number:06}".ljust(key_bytes, "k") for number in range(count)]
        return json.dumps({"keys": [{"key": key, "value": value} for key in keys]}).encode()
    for flag in ("--dry-run", "--yes"):
        message = place.ctl("import", "-", flag, data=file(count), code=1).stderr
        assert b"memory" in message and b"quota" not in message
    assert place.keys("/p/") == {}
    # What fits is accepted, and also replaced by values of the same size.
    place.ctl("import", "-", "--yes", data=file(count * 2 // 5))
    assert stored_memory(place.member) > 28 << 20
    if flags:
        place.ctl("import", "-", "--yes", data=file(count * 2 // 5, "2" + value[1:]))
    place.put("/other", "1")


@pytest.mark.long
def test_undo_that_would_fill_the_memory(start, closing, tmp_path):
    large = Place(start(), tmp_path, ["--v2"])
    large.write("p", {str(number): b"x" * 100_000 for number in range(800)})
    large.ctl(*IMPORT)
    large.ctl("snapshot", "save", "large.db")
    small = Place(limited(closing(harness.Member("small")), 128).start().wait_ready(), tmp_path, ["--v2"])
    for flag in ("--dry-run", "--yes"):
        words = ["undo", "--v2", "/p", "--from-backup", "large.db", "--other-history", flag]
        assert b"memory" in small.ctl(*words, code=1).stderr
    assert small.keys("/p/") == {}


@pytest.mark.long
def test_undo_of_deleted_keys_needs_little_memory(closing, tmp_path):
    """The member still has their names."""
    place = Place(limited(closing(harness.Member("small")), 128).start().wait_ready(), tmp_path)
    keys = [{"key": f"/p/{number:06}".ljust(1000, "k"), "value": "1"} for number in range(28_000)]
    place.ctl("import", "-", "--yes", data=json.dumps({"keys": keys}).encode())
    place.ctl("del", "--prefix", "/p/")
    assert b"28000 restored" in place.ctl("undo", "--prefix", "/p/", "--revision", place.revision(), "--yes").stdout
    place.put("/other", "1")


OVERSIZED = {
    **{f"{command} of {size}": (f"truncate -s {size} f; $ctl {command} f", 1, "too large") for command, size in [
        ("import", "5G"), ("import", "3G"), ("import --resume", "3G"), ("undo --resume", "3G")]},
    "device": ("$ctl import /dev/zero", 1, "neither an export"),
    "endless text": ("yes | $ctl import - --yes", 1, "neither an export"),
    "endless JSON": ("(echo '{\"keys\":['; yes '{\"key\":\"a\",\"value\":\"1\"},') | $ctl diff -", 2, "too large"),
    "many values": ("(echo '{\"keys\":['; yes 1, | head -c 90M; echo 1]}) > f; $ctl import f", 1, "too large"),
    "many lines": ("(echo '\"keys\"'; yes | head -c 90M) > f; $ctl import f", 1, "neither an export"),
    "directory": ("mkdir p; truncate -s 60M $(seq -f p/%g 50); $ctl import p --prefix /p/", 1, "too large"),
    "value": ("$ctl put key < /dev/zero", 1, "too large"),
    "diff of line ends": ("mkdir p; yes '' | head -c 60M > p/f; $ctl diff p --prefix /p/ >&2", 1, "not shown"),
    "diff of many files": (
        "mkdir p; for n in $(seq 9); do seq 900000 > p/$n; done; $ctl diff p --prefix /p/ >&2", 1, "+900000"),
    "import of line ends": ("mkdir p; yes '' | head -c 60M > p/f; $ctl import p --prefix /p/", 1, "max-request-bytes"),
}


def capped(place, line, code):
    """Runs a line with 1.5 GB of address space and 30 seconds of CPU time, and returns its messages."""
    start = f"ulimit -v 1500000; ulimit -t 30; ctl='{' '.join(place.command())}'; "
    return place.run(["sh", "-c", start + line], code).stderr.decode()


@pytest.mark.long_except("device")
@pytest.mark.parametrize("kind", OVERSIZED)
def test_oversized_input(place, kind):
    line, code, cause = OVERSIZED[kind]
    assert cause in capped(place, line, code)


@pytest.mark.long
def test_largest_import_can_be_undone(place):
    for letter in b"ab":
        place.write("p", {str(number): bytes([letter]) * 100_000 for number in range(1000)})
        printed = capped(place, "$ctl import p --prefix /p/ --v2 --yes", 0)
    capped(place, f"$ctl {re.search(r'undo --resume [^ ]+', printed)[0]} --yes", 0)
    assert place.member.value("/p/999") == "a" * 100_000


@pytest.mark.long
def test_oversized_keys_of_the_cluster(place):
    place.write("p", {str(number): b"x" * 1_000_000 for number in range(400)})
    place.ctl(*IMPORT)
    place.write("small", {"a": b"1"})
    for line, code in [("diff small --prefix /p/", 2), ("export --prefix /p/", 1)]:
        assert "too large" in capped(place, "$ctl " + line, code)
    place.ctl("del", "--prefix", "/p/")
    assert "too large" in capped(place, f"$ctl undo --prefix /p/ --revision {place.revision()} --dry-run", 1)
