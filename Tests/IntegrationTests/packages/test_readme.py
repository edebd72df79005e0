"""The README and the tutorial as a new user follows them, in two terminals and with the output that they show, and
the examples of the manual that need only one member."""

import os
import re
import shutil

import pytest

import compose
import documents
import harness
import own_ca
import image_engine
from recovery import assert_recovered
from remote import Remote
from terminal import Terminal, plain

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="the README is about our program only")

TUTORIAL = documents.MANUAL / "tutorial.md"
BLOCKS = documents.blocks(harness.ROOT / "README.md") + documents.blocks(TUTORIAL)
COMMANDS = {block.name: block.commands for block in BLOCKS}
OUTPUT = {block.name: block.output for block in BLOCKS}
SESSION = ["tutorial-v2", "tutorial-undo", "tutorial-three", "tutorial-failure"]
# A stand-in for the compiler, whose build result is the program under test.
SWIFT = f"""#!/bin/sh
mkdir -p .build/release
ln -sf '{harness.OURS}' .build/release/etcd-swift
"""
# A stand-in for the engine, whose image has the program under test.
DOCKER = f"""#!/bin/sh
[ "$*" = "run --rm --log-driver none etcd-swift cat /usr/local/bin/etcd-swift" ] && exec cat '{harness.OURS}'
"""


@pytest.fixture
def terminal(closing, tmp_path):
    """terminal(name) opens a shell in tmp_path, with tmp_path/bin in its PATH. All share a loopback of their own."""
    if os.geteuid() != 0:
        pytest.skip("needs root")
    (tmp_path / ".curlrc").write_text("silent\n")
    (tmp_path / "bin").mkdir()
    network = closing(image_engine.Network())

    def open_terminal(name):
        opened = closing(Terminal(network, tmp_path, name))
        opened.run("export HOME=$PWD PATH=$PWD/bin:$PATH")
        return opened
    open_terminal.network = network
    return open_terminal


def wait_for_member(terminal):
    harness.eventually(lambda: '"true"' in terminal.run("curl http://127.0.0.1:2379/health"), 40, "a member")


def test_every_block_is_known():
    assert list(COMMANDS) == ["run", "v3", "test", "compose", "path-docker", *SESSION]


def test_ci_runs_the_command_for_the_tests():
    assert f"\n{COMMANDS['test']}" in (harness.ROOT / ".ci/run").read_text()


def test_first_five_minutes(terminal, tmp_path):
    """Serves both ways to start: the first member has the ports that Compose publishes, on all addresses."""
    shutil.copytree(harness.ROOT / "scripts", tmp_path / "scripts")
    (tmp_path / "scripts/swift.sh").write_text(SWIFT)
    # The stand-in needs neither Swift nor its memory and disk space.
    (tmp_path / "scripts/requirements.sh").write_text("#!/bin/sh\n")
    (tmp_path / "bin/docker").write_text(DOCKER)
    (tmp_path / "bin/docker").chmod(0o755)
    first, second = terminal("first"), terminal("second")
    ports = compose.Compose(harness.ROOT / "packaging/image/compose.yaml", {}, tmp_path).published
    urls = ",".join(f"http://0.0.0.0:{port}" for port in ports)
    first.run(f"export ETCD_LISTEN_CLIENT_URLS={urls} ETCD_ADVERTISE_CLIENT_URLS=http://localhost:2379")
    first.enter(COMMANDS["run"])
    wait_for_member(second)
    assert second.run(COMMANDS["v3"]).split() == ["OK", "OK", "/config/color", "blue", "/config/size", "10"]
    assert second.run("command -v etcd-swift") == f"{tmp_path}/.build/release/etcd-swift\n"
    assert second.run(COMMANDS["path-docker"] + "command -v etcd-swift") == f"{tmp_path}/.run/etcd-swift\n"
    for name in SESSION:
        assert plain(second.run(COMMANDS[name])) == plain(OUTPUT[name]), name
    for url in re.findall(r"<(http://[^>]+)>", TUTORIAL.read_text()):
        assert "<!doctype html>" in second.run(f"curl {url}").lower(), url
    # A busy machine adds warnings after the first finding.
    documents.assert_shows("diagnose-member-down", second.run("etcd-swift diagnose").split("\n\n")[0])
    *running, stopped = (
        Remote(terminal.network.holder.pid, f"infra{n}", f"http://127.0.0.1{n}:2479", f"http://127.0.0.1{n}:2480")
        for n in (1, 2, 3))
    assert_recovered(running, {"message": "Hello cluster"}, down=[stopped])
    assert_recovered([Remote(terminal.network.holder.pid)], {})


@pytest.fixture
def example(terminal, tmp_path):
    """Starts one member. example(name) runs a block of the manual, checks its output, and returns it. The shell in
    which it runs is example.shell."""
    for name in ("etcd-swift", "etcdctl"):
        (tmp_path / "bin" / name).symlink_to(harness.OURS)
    shell = terminal("shell")
    shell.run("etcd-swift >log 2>&1 &")
    wait_for_member(shell)

    def run(name):
        shown = shell.run(f"(set -e\n{documents.NAMED[name].commands})\necho status $?")
        assert shown.endswith("status 0\n"), shown
        documents.assert_shows(name, shown.removesuffix("status 0\n"))
        return shown
    run.shell = shell
    return run


def test_examples_about_monitoring(example):
    assert "etcd_server_has_leader 1" in example("monitor")
    example("fsync-latency")
    example("diagnose")
    documents.assert_shows("log-line", example.shell.run("grep 'ready to serve client requests' log"))
    example("log-level")


def test_examples_about_clients(example):
    """The etcdctl commands of the recipes, and the errors that clients get."""
    for name in ("coredns-records", "coredns-user", "traefik-route", "client-deadline", "client-lease", "client-v2"):
        example(name)


def test_examples_about_security(example):
    example("security-origin")
    for name in ("users-root", "users-app", "users"):
        example(name)
    assert "permission denied" in example("users-check")
    assert "authentication failed" in example("revoke")


@pytest.mark.long
def test_example_of_the_grpc_proxy(example):
    example.shell.run(documents.NAMED["grpc-proxy-start"].commands.rstrip() + " >proxy.log 2>&1 &")
    harness.eventually(lambda: '"true"' in example.shell.run("curl http://127.0.0.1:23790/health"), 40, "the proxy")
    example("grpc-proxy-check")


def test_example_of_a_mirror(example):
    shell, destination = example.shell, "http://10.0.1.1:2379"

    def wait_for_copy(*words):
        harness.eventually(lambda: shell.run(f"etcdctl --endpoints {destination} get --prefix /").split() == [*words],
                           40, f"a copy with {words}")
    shell.run(f"""ip address add 10.0.1.1 dev lo
        etcd-swift --name copy --listen-peer-urls http://10.0.1.1:2380 \\
            --listen-client-urls {destination} --advertise-client-urls {destination} >copy.log 2>&1 &
        etcdctl put /app/old 1; etcdctl put /other 2""")
    wait_for_copy()
    shell.run(documents.NAMED["make-mirror"].commands.rstrip() + " >mirror.log 2>&1 &")
    wait_for_copy("/app/old", "1")
    shell.run("etcdctl del /app/old; etcdctl put /app/new 3")
    wait_for_copy("/app/new", "3")


def test_example_of_ipv6(terminal, tmp_path):
    """Two of the three members have the manual's settings and certificates. They share a host, so the second one
    has another client port."""
    if not os.path.exists("/proc/net/if_inet6"):
        pytest.skip("no IPv6 loopback here")
    shell = terminal("shell")
    shell.run(own_ca.COMMANDS["authority"])
    shell.run(own_ca.COMMANDS["certificates"].replace("10.0.0.", "fd00::"))
    page = (documents.MANUAL / "network.md").read_text()
    first = re.search(r"## IPv6.*?```ini\n(.*?)```", page, re.DOTALL)[1]
    second = first.replace('"https://[fd00::1]', '"https://[fd00::2]').replace(":2379", ":2479")
    for number, settings in enumerate([first, second]):
        name = f"infra{number}"
        (tmp_path / name).write_text(settings)
        # All connections between the addresses of one host come from the address that they go to.
        shell.run(f"""ip address add fd00::{number + 1} dev lo nodad
            {harness.OURS} --config-file ~/{name} --name {name} --cert-file {name}.crt --key-file {name}.key \\
                --peer-cert-file peer-{name}.crt --peer-key-file peer-{name}.key --peer-trusted-ca-file peer-ca.crt \\
                --peer-skip-client-san-verification >{name}.log 2>&1 &""")
    client = f"{harness.OURS} ctl --cacert ca.crt --endpoints"
    harness.eventually(lambda: shell.run(f"{client} 'https://[fd00::2]:2479' put a b") == "OK\n", 40, "a write")
    for host in ("[fd00::1]", "127.0.0.1"):
        assert shell.run(f"{client} 'https://{host}:2379' get a") == "a\nb\n"
