"""`ctl export --v2` and `ctl import --v2`, also with etcd. ETCD_SWIFT_TRANSFER_KEYS=100000 runs the large copy in
its full size."""

import json
import os
import subprocess

import pytest

import harness
from v3_client import Client

pytestmark = [pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd has neither command"),
              pytest.mark.usefixtures("saved")]

BINARY = b"\xff\x00\x80"


def ctl(member, *words, code=0, data=""):
    result = harness.run([harness.OURS, "ctl", "--endpoints", member.client, *words], data=data, seconds=200)
    assert result.returncode == code, result
    return result


def file_of(values):
    return json.dumps({"keys": [{"key": key, "value": value} for key, value in values.items()]})


@pytest.mark.parametrize("source", ["ours", "etcd"])
def test_copy_to_both_apis(request, start, source):
    old = start(binary=request.getfixturevalue("reference") if source == "etcd" else None)
    new = start()
    texts = {"/app/a b/?%": "+&=\n你", "/app/empty": "", "/app/escape": "\\ufffd \ufffd"}
    for key, value in [*texts.items(), ("/app/binary", BINARY), ("/app/_hidden/key", "h"), ("/apple", "other")]:
        assert old.put(key, value).status == 201
    old.put("/app/folder/service", "x", ttl="600")
    old.put("/app/session", "", dir="true", ttl="600")
    old.put("/app/session/key", "x")

    exported = ctl(old, "export", "--v2", "/app", code=int(source == "etcd"))
    assert ('"/app/binary" is skipped' in exported.stderr) == (source == "etcd")
    for note in ("With a TTL, which import skips: 2", "only import --v2 creates: 1"):
        assert note in exported.stderr
    assert ("Hidden keys are skipped" in exported.stderr) == (source == "etcd")
    wanted = {key.encode(): value.encode() for key, value in texts.items()}
    wanted |= {b"/app/binary": BINARY, b"/app/_hidden/key": b"h"} if source == "ours" else {}

    imported = ctl(new, "import", "-", "--yes", data=exported.stdout)
    shown = imported.stdout + imported.stderr
    assert all(f'"/app/{name}" is skipped' in shown for name in ("folder/service", "session/key", "folder/"))
    with Client(new.client) as client:
        assert {each.key: each.value for each in client.prefix("/").kvs} == wanted

    assert f"{len(wanted) + 1} imported" in ctl(new, "import", "--v2", "-", "--yes", data=exported.stdout).stdout
    copy, original = (json.loads(text) for text in (ctl(new, "export", "--v2", "/").stdout, exported.stdout))
    assert copy["keys"] == [each for each in original["keys"] if "leased" not in each]
    assert copy["directories"] == [{"key": "/app/folder/"}]
    assert "0 imported" in ctl(new, "import", "--v2", "-", "--yes", data=exported.stdout).stdout

    if source == "etcd":
        binary = json.dumps({"keys": [{"key": "/apple", "value_base64": "//4="}]})
        assert "not UTF-8" in ctl(old, "import", "--v2", "-", "--yes", data=binary, code=1).stderr
        assert old.value("/apple") == "other"
    else:
        new.pause()
        both = ["--endpoints", f"{new.client},{old.client}"]
        assert "other" in harness.run([harness.OURS, "ctl", *both, "export", "--v2", "/apple"]).stdout
        new.resume()

    hidden = ctl(old, "export", "--v2", "/app/_hidden").stdout
    ctl(new, "import", "--v2", "-", "--yes", data=hidden)
    assert new.value("/app/_hidden/key") == "h"
    assert "there is no v2 key" in ctl(old, "export", "--v2", "/none", code=1).stderr


def test_hidden_keys(start, closing):
    member = start()
    keys = ["/_dir/_deep/key", "/_top", "/a/_only", "/b/_key", "/b/seen"]
    for key in keys:
        member.put(key, "v")
    proxy = closing(harness.Member("proxy"))
    proxy.start(command=["--proxy", "on", "--data-dir", proxy.data_dir, "--listen-client-urls", proxy.client,
                         "--initial-cluster", member.initial_cluster])
    harness.eventually(lambda: proxy.get("/_top").status == 200, 20, "the proxy")

    def exported(server, path, *flags):
        done = ctl(server, *flags, "export", "--v2", path)
        return [each["key"] for each in json.loads(done.stdout)["keys"]], "Hidden keys are skipped" in done.stderr
    assert exported(member, "/") == exported(proxy, "/") == (keys, False)
    assert exported(member, "/_dir") == (keys[:1], False)
    assert b"/_" not in member.get("/", "?recursive=true").body

    # As in etcd, a guest may list a directory without a permission for the keys in it.
    for path, body in [("users/root", {"user": "root", "password": "r"}),
                       ("roles/app", {"role": "app", "permissions": {"kv": {"read": ["/b/*"]}}}),
                       ("roles/guest", {"role": "guest", "permissions": {"kv": {"read": ["/b", "/a*"]}}}),
                       ("users/app", {"user": "app", "password": "p", "roles": ["app"]}), ("enable", {})]:
        assert member.request("PUT", "/v2/auth/" + path, json_body=body).status in (200, 201)
    assert exported(member, "/", "--user", "root:r") == (keys, False)
    assert exported(member, "/b", "--user", "app:p") == (keys[3:], False)
    assert exported(member, "/a") == (["/a/_only"], False)
    assert exported(member, "/b") == (["/b/seen"], True)


def test_names_that_do_not_fit(start):
    member = start()
    member.put("/file", "kept")
    member.put("/folder/key", "kept")
    fitting = {"plain": "1", "/x/_h/y": "2"}
    for name, reason in [("/a//b", "no empty name"), ("/file/below", "/file is a key"),
                         ("/folder", "a directory has its name"), ("/deep" * 200, "too deep")]:
        assert reason in ctl(member, "import", "--v2", "-", "--yes", data=file_of(fitting | {name: ""}), code=1).stderr
        assert member.get("/plain").status == 404
    ctl(member, "import", "--v2", "-", "--yes", data=file_of(fitting))
    assert [member.value(key) for key in ("/plain", "/x/_h/y", "/file", "/folder/key")] == ["1", "2", "kept", "kept"]


@pytest.mark.parametrize("program", ["ours", "etcd"])
def test_v2_authentication(request, start, program):
    member = start(binary=request.getfixturevalue("reference") if program == "etcd" else None)
    paths = ["/a/*", "/b/*"]
    for path, body in [("users/root", {"user": "root", "password": "r"}),
                       ("roles/app", {"role": "app", "permissions": {"kv": {"read": paths, "write": paths}}}),
                       ("roles/guest", {"role": "guest"}),
                       ("users/app", {"user": "app", "password": "p", "roles": ["app"]}), ("enable", {})]:
        assert member.request("PUT", "/v2/auth/" + path, json_body=body).status in (200, 201)
    file = file_of({"/a/k": "1", "/b/k": "2"})
    assert "permission denied" in ctl(member, "import", "--v2", "-", "--yes", data=file, code=1).stderr
    assert "2 imported" in ctl(member, "--user", "app:p", "import", "--v2", "-", "--yes", data=file).stdout
    assert json.loads(ctl(member, "--user", "app:p", "export", "--v2", "/a").stdout)["keys"] == [
        {"key": "/a/k", "value": "1"}]
    for user, path in [("app:p", "/"), ("app:wrong", "/a")]:
        assert "permission denied" in ctl(member, "--user", user, "export", "--v2", path, code=1).stderr


def test_many_keys(start):
    member, count = start(), int(os.environ.get("ETCD_SWIFT_TRANSFER_KEYS", 500))
    values = {f"/many/{number % 10}/{number}": str(number) for number in range(count)}
    ctl(member, "import", "--v2", "-", "--yes", data=file_of(values))
    ctl(member, "import", "-", "--yes", data=ctl(member, "export", "--v2", "/many").stdout)
    copied = json.loads(ctl(member, "export", "--prefix", "/many/").stdout)["keys"]
    assert {each["key"]: each["value"] for each in copied} == values


@pytest.mark.parametrize("api", [[], ["--v2"]], ids=["v3", "v2"])
def test_import_from_a_pipe_under_a_rate_limit(start, api):
    member, count = start(flags=["--rate-limit-per-user", "20"]), 40 if api else 4000
    values = {f"/limited/{number}": str(number) for number in range(count)}
    assert f"{count} imported" in ctl(member, "import", *api, "/dev/stdin", "--yes", data=file_of(values)).stdout


def test_mirror_under_a_rate_limit(start):
    source, target = start(), start(flags=["--rate-limit-per-prefix", "/copy/=200"])
    ctl(source, "import", "-", "--yes", data=file_of({f"/keys/{number}": "v" for number in range(400)}))
    command = [harness.OURS, "ctl", "--endpoints", source.client, "make-mirror", "--prefix=/keys/",
               "--dest-prefix=/copy/", target.client]
    with subprocess.Popen(command) as mirror, Client(target.client) as client:
        try:
            harness.eventually(lambda: mirror.poll() is not None or client.get("other").header.revision == 401, 30,
                               "each key is copied with a revision of its own")
            assert mirror.poll() is None
        finally:
            mirror.kill()
