"""A password reaches the member exactly as it was given, or the command fails with the cause. And a change of a user
names the user of the other API that remains."""

import contextlib
import os
import pty
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

import harness
from auth_tools import CHEAP, enable_v3
from harness import Member
from v3_client import Client, done
from v3_proxy import Proxy

Word = str | bytes
Ended = subprocess.CompletedProcess[bytes]
V2 = {"ETCDCTL_API": "2"}
ADD = ("user", "add", "new", "--interactive=false")


def run(*words: Word, data: bytes = b"", variables: dict[str, str] | None = None) -> Ended:
    return subprocess.run([harness.OURS, *words], input=data, capture_output=True, timeout=60,
                          env={**os.environ, **(variables or {})})


def ctl(member: Member, *words: Word, data: bytes = b"", variables: dict[str, str] | None = None) -> Ended:
    # By default, the v2 client waits less than a busy machine needs for several hashes.
    patience = ("--timeout", "30s", "--total-timeout", "30s") if variables is V2 else ()
    return run("ctl", "--endpoints", member.client, *patience, *words, data=data, variables=variables)


def succeeds(ended: Ended) -> Ended:
    assert ended.returncode == 0, ended
    return ended


def fails(ended: Ended, cause: str) -> None:
    assert ended.returncode != 0 and cause.encode() in ended.stderr, ended


@pytest.fixture(scope="module")
def shared() -> Iterator[Member]:
    """A member with v3 authentication. The password of root and of u is p."""
    with contextlib.closing(harness.single(flags=CHEAP)) as member:
        with Client(member.client) as client:
            enable_v3(client)
        yield member


@pytest.fixture
def member(shared: Member) -> Iterator[Member]:
    yield shared
    ctl(shared, "--user", "root:p", "user", "delete", "new")


def accepts(member: Member, name: str, password: str) -> bool:
    with Client(member.client) as client:
        return client.call("Authenticate", name=name, password=password).ok


# MARK: new passwords


@pytest.mark.parametrize("data, password", [
    (b"S3cret", "S3cret"), (b"two words\r\n", "two words"), (b" padded\t\n\n", " padded\t")])
def test_from_standard_input(member: Member, data: bytes, password: str) -> None:
    ended = succeeds(ctl(member, "--user", "root:p", *ADD, data=data))
    assert accepts(member, "new", password) and not accepts(member, "new", "")
    assert (b"only the first word" in ended.stderr) == (" " in password)
    succeeds(ctl(member, "--user", "root:p", "user", "passwd", "new", "--interactive=false", data=b"x" + data))
    assert accepts(member, "new", "x" + password)
    succeeds(ctl(member, "--user", "root:p", "user", "passwd", "new", data=f"{password}\r\n{password}".encode()))
    assert accepts(member, "new", password)
    succeeds(ctl(member, "--user", "new", "user", "get", "new", data=data))


@pytest.mark.parametrize("words, data, cause", [
    (("user", "add", "root", "--interactive=false"), b"\n", "empty password"),
    (ADD, b"one\ntwo\n", "more than one line"), (ADD, b"\xe4\n", "not UTF-8"),
    (ADD, b"\xef\xbb\xbfa\n", "byte order mark"), (("user", "add", "new"), b"\n\n", "--no-password"),
    (("user", "add", "new", "--new-user-password="), b"a\na\n", "--no-password"),
    (("user", "add", b"new:\xe4"), b"", "not UTF-8"),
    (("user", "add", "new", "--new-user-password", b"\xe4"), b"", "not UTF-8"),
    (("user", "add", "new", "--no-password", "--new-user-password=a"), b"", "exclude each other"),
    (("user", "add", "new"), "\u00e9\ne\u0301\n".encode(), "different"),
    (("user", "passwd", "u", "--interactive=false"), b"\n", "empty password")])
def test_rejected(member: Member, words: tuple[Word, ...], data: bytes, cause: str) -> None:
    fails(ctl(member, "--user", "root:p", *words, data=data), cause)
    assert succeeds(ctl(member, "--user", "root:p", "user", "list")).stdout == b"root\nu\n"
    assert accepts(member, "u", "p")


@pytest.mark.parametrize("words, data", [
    ((*ADD[:3], "--no-password"), b""), (ADD, b"\n"), (ADD, b""), (("user", "add", "new:"), b"")])
def test_user_that_takes_no_password(member: Member, words: tuple[Word, ...], data: bytes) -> None:
    added = succeeds(ctl(member, "--user", "root:p", *words, data=data))
    assert (b"only with a certificate" in added.stderr) == ("--no-password" not in words)
    with Client(member.client) as client:
        assert not client.call("Authenticate", name="new", password="").ok
    ended = ctl(member, "--user", "root:p", "user", "passwd", "new", "--interactive=false", data=b"a\n")
    fails(ended, "the password was not set")
    assert not ended.stdout


@pytest.mark.parametrize("kind", ["terminal", "open pipe"])
def test_input_that_stays_open(member: Member, kind: str) -> None:
    """The input arrives before the prompts. Its last line is the password of root."""
    theirs, ours = pty.openpty()[::-1] if kind == "terminal" else os.pipe()
    os.set_blocking(theirs, False)
    os.write(ours, b"a\na\np\n" if kind == "terminal" else b"a\np\n")
    try:
        subprocess.run([harness.OURS, "ctl", "--endpoints", member.client, "--user", "root", *ADD[:3],
                        f"--interactive={kind == 'terminal'}"], stdin=theirs, timeout=20, check=True)
    finally:
        os.close(theirs)
        os.close(ours)
    assert accepts(member, "new", "a")


def test_v2(start) -> None:
    member = start()
    for words, data, cause in [((b"root:\xe4",), b"", "not UTF-8"), (("root",), b"one\ntwo", "more than one line"),
                               (("root",), b"\n", "empty password")]:
        fails(ctl(member, "user", "add", *words, data=data, variables=V2), cause)
    succeeds(ctl(member, "user", "add", "root:\u0301a", variables=V2))
    succeeds(ctl(member, "auth", "enable", variables=V2))
    succeeds(ctl(member, "-u", "root:\u0301a", "user", "passwd", "root", data=b" b c ", variables=V2))
    succeeds(ctl(member, "-u", "root: b c ", "user", "list", variables=V2))
    succeeds(ctl(member, "-u", "root", "user", "list", data=b" b c \r\n", variables=V2))


# MARK: credentials


def test_arguments_and_variables(member: Member) -> None:
    password = "\u0301a=b:c"
    succeeds(ctl(member, "--user", "root:p", "user", "add", f"new:{password}"))
    for flags, variables in [(["--user", f"new:{password}"], {}), (["--user=new", f"--password={password}"], {}),
                             ([], {"ETCDCTL_USER": "new", "ETCDCTL_PASSWORD": password})]:
        assert not succeeds(ctl(member, *flags, "user", "get", "new", variables=variables)).stderr
    for command in (["ctl", "get", "k"], ["diagnose"]):
        words = [*command, "--endpoints", member.client]
        fails(run(*words, "--user", b"u:\xe4"), "not UTF-8")
        fails(run(*words, variables={"ETCDCTL_USER": "u", "ETCDCTL_PASSWORD": os.fsdecode(b"\xe4")}), "not UTF-8")


def test_empty_password_is_not_anonymous(member: Member) -> None:
    for user in ("u:", "u"):
        fails(ctl(member, "--user", user, "get", "k"), "authentication failed")


def test_password_that_etcd_has_cut(member: Member) -> None:
    fails(ctl(member, "--user", "u:p and more", "get", "k"), "only its first word")


def test_join_password_file(member: Member, tmp_path: Path, closing) -> None:
    (tmp_path / "password").write_bytes(b"\xef\xbb\xbfp\r\n")
    joining = closing(Member("joining"))
    joining.start(command=[
        f"--data-dir={tmp_path}/data", f"--listen-client-urls={joining.client}", f"--listen-peer-urls={joining.peer}",
        f"--advertise-client-urls={joining.client}", f"--initial-advertise-peer-urls={joining.peer}",
        f"--join={member.client}", "--join-user=root", f"--join-password-file={tmp_path}/password"])
    harness.eventually(lambda: "--join-password-file: it begins with a byte order mark" in joining.log(), 10, "why")


@pytest.mark.parametrize("name, text, cause", [
    ("conf", r"ETCD_DISCOVERY_PASSWORD=hu\sh", "would lose a backslash"),
    ("conf", 'ETCD_ROOT_PASSWORD="hush" # note', "after its closing quote"),
    ("conf", "ETCD_DISCOVERY_PASSWORD='hush'x'", "after its closing quote"),
    ("a.yml", "discovery-config: {client: {auth: {password: [hush]}}}", "single quotes"),
    ("a.yml", "discovery-config: {client: {auth: {password: {hush}}}}", "single quotes")])
def test_password_in_a_configuration_file(tmp_path: Path, name: str, text: str, cause: str) -> None:
    (tmp_path / name).write_text(text)
    ended = run("config", "check", f"--config-file={tmp_path / name}")
    assert ended.returncode == 1 and cause.encode() in ended.stdout and b"hush" not in ended.stdout, ended


def test_discovery_password(start) -> None:
    fails(run("config", "check", b"--discovery-password=\xe4"), "not UTF-8")
    member = start()
    succeeds(ctl(member, "user", "add", "root:a%41", variables=V2))
    succeeds(ctl(member, "auth", "enable", variables=V2))
    succeeds(run("discovery", "new", "--size=1", "--protocol=v2", f"--endpoints={member.client}", "--user=root:a%41"))


# MARK: users of the other API


def follow(ended: Ended, directory: Path, data: bytes) -> None:
    """Runs the command in the last line of the message."""
    if not (directory / "etcd-swift").exists():
        (directory / "etcd-swift").symlink_to(harness.OURS)
    command = ended.stderr.splitlines()[-1].replace(os.path.basename(harness.OURS).encode(), b"etcd-swift", 1)
    succeeds(subprocess.run(["bash", "-c", command], input=data, capture_output=True, timeout=60, cwd=directory,
                            env={**os.environ, "PATH": f"{directory}:{os.environ['PATH']}"}))


@pytest.mark.parametrize("v2_is_enabled, proxied", [(True, True), (False, False)])
def test_v2_user_remains(start, closing, tmp_path: Path, v2_is_enabled: bool, proxied: bool) -> None:
    member = start(flags=CHEAP)
    name = "-it'\u0301s $(a)"
    for words in (["add", "root:v2"], ["add", "--", f"{name}:v2"]):
        succeeds(ctl(member, "user", *words, variables=V2))
    succeeds(ctl(member, "user", "add", "--", f"{name}:p"))
    client = closing(Client(member.client))
    enable_v3(client)
    if v2_is_enabled:
        succeeds(ctl(member, "-u", "root:p", "auth", "enable", variables=V2))
    target = closing(Proxy(harness.OURS, [member.client])).start() if proxied else member
    admin = "v2" if v2_is_enabled else "p"

    assert not succeeds(ctl(target, "--user", "root:p", "user", "delete", "u")).stderr
    changed = succeeds(ctl(target, "--user", "root:p", "user", "passwd", "--interactive=false", "--", name, data=b"q"))
    deleted = succeeds(ctl(target, "--user", "root:p", "user", "delete", "--", name))
    assert (changed.stdout, deleted.stdout) == (b"Password updated\n", f"User {name} deleted\n".encode())
    assert b"The v2 user" in deleted.stderr and changed.stderr == deleted.stderr
    harness.eventually(lambda: "a user of the other API has this name" in member.log(), 10, "the log message")
    follow(deleted, tmp_path, admin.encode())
    assert succeeds(ctl(member, "-u", f"root:{admin}", "user", "list", variables=V2)).stdout == b"root\n"

    # Other clients get etcd's response.
    token = [("token", done(client.call("Authenticate", name="root", password="p")).token)]
    response = done(client.call("UserChangePassword", name="root", password="p", metadata=token))
    assert response.SerializeToString() == type(response)(header=response.header).SerializeToString()
    if v2_is_enabled:
        root = succeeds(ctl(target, "--user", "root:p", "user", "passwd", "root", "--interactive=false", data=b"p"))
        follow(root, tmp_path, b"v2\nnew\n")
        succeeds(ctl(member, "-u", "root:new", "user", "list", variables=V2))


def test_v3_user_remains(member: Member, tmp_path: Path) -> None:
    succeeds(ctl(member, "--user", "root:p", "user", "add", "new:a"))
    assert not succeeds(ctl(member, "-u", "root:p", "user", "add", "new:b", variables=V2)).stderr
    changed = succeeds(ctl(member, "-u", "root:p", "user", "passwd", "new", data=b"c", variables=V2))
    removed = succeeds(ctl(member, "-u", "root:p", "user", "remove", "new", variables=V2))
    assert b"The v3 user new remains" in removed.stderr
    assert changed.stderr == removed.stderr.replace(b"delete it", b"change that password").replace(b"delete", b"passwd")
    assert removed.stdout == b"User new removed\n"
    follow(removed, tmp_path, b"p")
    assert not accepts(member, "new", "a")


def test_variable_that_begins_with_a_combining_mark() -> None:
    assert b"hush" not in run("config", "check", variables={"ETCD_DISCOVERY_PASSWORD": "\u0301hush"}).stdout
