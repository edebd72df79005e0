"""What a new user sees: the help, the advice after mistakes, the last messages of the startup, and the HTTP pages."""

import gzip
import os
import pty
import subprocess

import pytest

import documents
import harness

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="etcd's server has no client")
NAME = os.path.basename(harness.OURS)
TOKENS = "simple token is not cryptographically signed"


def run(line, **environment):
    return harness.run([harness.OURS, *line.split(" ")], seconds=20, environment=environment)


def messages(member):
    return harness.json_lines("\n".join(
        line for line in member.log().splitlines() if line.startswith("{") and line.endswith("}")))


@pytest.mark.parametrize("line, same", [
    ("help", "--help"), ("version", "--version"), ("help put", "ctl put --help"),
    ("help ctl", "ctl --help"), ("help snapshot restore", "snapshot restore --help"),
    ("help gateway start", "gateway start --help"), ("help diagnose", "diagnose --help")])
@pytest.mark.smoke
def test_help_and_version(line, same):
    done = run(line)
    assert (done.returncode, done.stderr) == (0, "")
    assert done.stdout == run(same).stdout != ""


def test_commands_that_print_texts():
    for line, code, text in [
            *((f"{name} --help", 0, f"\n  etcd-swift {name}") for name in ("version", "completion", "man", "help")),
            ("config check --help", 0, "--name 'default'"), ("config", 2, "no command"),
            ("config chek", 2, '"chek" is not a config command'), ("help x", 2, 'there is no command "x"'),
            ("completion", 2, "bash, zsh, fish"), ("completion csh", 2, '"csh"'), ("completion bash x", 2, '"bash x"'),
            ("man x", 2, 'man takes no "x"')]:
        done = harness.run([harness.OURS, *line.split()])
        assert done.returncode == code and text in (done.stderr if code else done.stdout), done
        assert code or "Examples:" in done.stdout, done


@pytest.mark.parametrize("line, wanted", [
    ("--nosuch", "flag provided but not defined: -nosuch"),
    ("config", "use config check"),
    ("put a b", "etcd-swift ctl put a b"),
    ("--listen-client-urls 0.0.0.0:2379", "add http://"),
    ("ctl get --nosuch", f"Run '{NAME} ctl get --help'"),
    ("ctl –endpoints x get a", "ctl --endpoints x get a"),
    ("ctl get a --command-timeout １s", "--command-timeout 1s"),
    ("diagnose --nosuch", "unknown flag: --nosuch"),
    ("defrag --cluster", "ctl defrag --cluster"),
    ("check perf", "ctl check perf"),
    ("discovery new —size 3", "discovery new --size 3"),
    ("healthcheck –serializable", "healthcheck --serializable"),
    ("gateway start –endpoints a:1", "gateway start --endpoints a:1"),
    ("grpc-proxy start --metrics-addr 127.0.0.1:1", "--metrics-addr http://127.0.0.1:1"),
    ("snapshot restore f --initial-advertise-peer-urls 127.0.0.1:1", "add http://"),
])
def test_error_stays_on_the_screen(line, wanted):
    done = run(line)
    assert done.returncode != 0
    assert wanted in done.stderr and len(done.stderr.splitlines()) <= 8, done.stderr


@pytest.mark.parametrize("name", [name for name in documents.NAMED if name.startswith("config-")])
@pytest.mark.smoke
def test_configuration_error_in_the_manual(name, tmp_path):
    (tmp_path / "etcd-swift").symlink_to(harness.OURS)
    script = f"cd '{tmp_path}'; unset ${{!ETCD_*}}; PATH=$PWD:$PATH; exec 2>&1\n{documents.NAMED[name].commands}"
    done = harness.run(["bash", "-c", script])
    assert done.returncode == 1
    documents.assert_shows(name, done.stdout)


def test_copied_variable():
    done = run("ctl get a --nosuch", ETCDCTL_ENDPOINTS="“127.0.0.1：1”")
    assert "correct: ETCDCTL_ENDPOINTS=127.0.0.1:1\n" in done.stderr


def test_etcdctl_is_brief_on_a_terminal(tmp_path):
    """Without a terminal, etcdctl shows the usage, like etcd's (test_etcdctl_commands.py)."""
    (tmp_path / "etcdctl").symlink_to(harness.OURS)
    screen, terminal = pty.openpty()
    with open(screen, "rb", buffering=0) as screen, open(terminal, "wb") as terminal:
        subprocess.run([tmp_path / "etcdctl", "get", "--nosuch"], stderr=terminal, timeout=60)
        shown = b""
        while b"--help" not in shown:
            shown += screen.read(4096)
    assert shown.startswith(b"Error: unknown flag: --nosuch\r\nRun 'etcdctl get --help'")


def test_flag_with_a_typographic_dash_is_not_a_key(start):
    """etcd's etcdctl takes such a flag for the end of a range, and deletes all keys from the first one on."""
    member = start()
    ctl = f"ctl --endpoints {member.client}"
    assert run(f"{ctl} put z 1").returncode == 0
    done = run(f"{ctl} del a –prefix")
    assert done.returncode == 1 and "an en dash" in done.stderr and "del a --prefix" in done.stderr
    assert run(f"{ctl} get z").stdout == "z\n1\n"
    assert "set /a b --ttl 5" in run(f"{ctl} set /a b –ttl 5", ETCDCTL_API="2").stderr
    assert member.get("/a").status == 404
    # A value may be any text.
    assert run(f"{ctl} put a –debug").stdout == "OK\n" and run(f"{ctl} get a").stdout == "a\n–debug\n"
    assert run(f"{ctl} set /a –ttl", ETCDCTL_API="2").stdout == "–ttl\n"
    for words in ("-- –debug “a”", "—anonymous “a”"):
        done = run(f"{ctl} put {words}")
        assert (done.stdout, done.stderr) == ("OK\n", "")
    assert harness.run([harness.OURS, *ctl.split(), "put", "a", "—debug is a flag"]).stdout == "OK\n"


@pytest.mark.parametrize("console", ["read-only", "off"])
def test_end_of_startup(start, console):
    member = start(flags=["--console", console])
    harness.eventually(lambda: "member has started" in member.log(), 20, "the last line")
    found = messages(member)
    said = [line["msg"] for line in found]
    place = said.index("member has started")
    assert {"ready to serve client requests", "set initial cluster version"} <= set(said[:place])
    assert found[place]["client-urls"] == [member.client]
    assert found[place].get("console-url") == (
        None if console == "off" else member.client + "/console/")


def test_warning_about_tokens_needs_users(start):
    member = start()
    assert TOKENS not in member.log()
    for path, fields in [("user/add", {"name": "root", "options": {"no_password": True}}),
                         ("user/grant", {"user": "root", "role": "root"}), ("enable", {})]:
        assert member.gateway("auth/" + path, **fields).status == 200
    harness.eventually(lambda: member.log().count(TOKENS) == 1, 20, "the warning")
    member.terminate()
    member.start()
    harness.eventually(lambda: member.log().count(TOKENS) == 2, 20, "the warning at startup")


@pytest.mark.parametrize("kind", ["member", "proxy", "grpc-proxy"])
def test_compressed_metrics(start, closing, kind):
    server = member = start()
    if kind != "member":
        server = closing(harness.Member(kind))
        server.start(command={
            "proxy": ["--proxy=on", "--listen-client-urls", server.client, "--data-dir",
                      server.data_dir, "--initial-cluster", member.initial_cluster],
            "grpc-proxy": ["grpc-proxy", "start", "--endpoints", member.client, "--listen-addr",
                           server.client.removeprefix("http://")]}[kind])

    def page(encoding):
        return server.request("GET", "/metrics", headers=[("Accept-Encoding", encoding)])
    harness.eventually(lambda: page("identity").status == 200, 20, "the page")
    for encoding in ("gzip", "br, GZIP;q=0.5"):
        answer = page(encoding)
        assert answer.header("Content-Encoding") == "gzip"
        assert gzip.decompress(answer.body).startswith(b"# HELP")
    for encoding in ("identity", "gzip;q=0", "br"):
        answer = page(encoding)
        assert answer.header("Content-Encoding") is None and answer.body.startswith(b"# HELP")
