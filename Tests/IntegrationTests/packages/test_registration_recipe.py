"""The recipe for service registration, on a secure cluster that `setup` has made and on a single plain member."""

import json
import os
import sys

import pytest

import documents
import harness
import image_engine
from terminal import Terminal

pytestmark = pytest.mark.skipif(harness.TESTING_REFERENCE, reason="the manual is about our program only")

HOSTS = ["127.0.0.2", "127.0.0.3", "127.0.0.4"]
FIRST, SECOND = "/services/web/10.0.0.11:8080", "/services/web/10.0.0.12:8080"


class Recipe:
    """A shell that follows the recipe. The Python program writes to the file `instances`, and the v2 watcher to
    `events`. Their errors are in `python.errors` and `v2.errors`."""

    def __init__(self, shell, directory):
        self.shell, self.directory = shell, directory
        # The member that the test's own requests go to, and the options of curl for them.
        self.url, self.credentials = "http://127.0.0.1:2379", ""

    def start_member(self):
        self.shell.run("etcd-swift >log 2>&1 &")
        harness.eventually(lambda: '"true"' in self.shell.run(f"curl -s {self.url}/health"), 40, "a member")

    def start_cluster(self, setting=""):
        """Starts three members, whose process IDs are in the shell's array `pids`, and gets the credentials."""
        self.run("etcd-swift setup init prod " + " ".join(f"infra{n}={host}" for n, host in enumerate(HOSTS)))
        for n in range(3):
            self.run(f"etcd-swift setup install prod/infra{n}.tar --to m{n}; echo '{setting}' >>m{n}/etcd-swift.conf")
            self.shell.run(f"etcd-swift --config-file m{n}/etcd-swift.conf >m{n}.log 2>&1 & pids[{n}]=$!; disown")
        harness.eventually(lambda: self.shell.run(
            "(. prod/admin.env; etcdctl endpoint health)").count("is healthy") == 3, 60, "three members")
        shown = self.shell.run(documents.NAMED["register-team"].commands)
        assert self.shell.run("echo ${ETCDCTL_USER%%:*}") == "web\n", shown
        self.url = f"https://{HOSTS[0]}:2379"
        self.credentials = ('--cacert "$ETCDCTL_CACERT" --cert "$ETCDCTL_CERT" --key "$ETCDCTL_KEY" '
                            '-K <(echo "user = \\"$ETCDCTL_USER\\"")')

    def run(self, commands):
        """Runs commands that must succeed, and returns their output."""
        shown = self.shell.run(f"(set -e\n{commands}\n)\necho status $?")
        assert shown.endswith("status 0\n"), shown
        return shown.removesuffix("status 0\n")

    def example(self, name, errors=None):
        """Runs a block, and checks its output. `errors` is a file for what its background processes report."""
        redirection = f"2>>{errors}" if errors else ""
        documents.assert_shows(name, self.run(f"{{\n{documents.NAMED[name].commands}}} {redirection}"))

    def curl(self, path, options=""):
        return self.run(f"curl -sS {self.credentials} '{self.url}/v2/keys{path}' {options}")

    def lines(self, file):
        return (self.directory / file).read_text().splitlines()

    def wait_for(self, file, text, last=True):
        harness.eventually(lambda: text in "".join(self.lines(file)[-1 if last else 0:]), 60, f"{text} in {file}")

    def start_python(self):
        (self.directory / "follow.py").write_text(documents.NAMED["register-follow"].commands)
        self.shell.run(f"{sys.executable} follow.py >instances 2>python.errors & python=$!")

    def follow(self):
        """Runs all blocks after the first."""
        self.example("register-instances", "v3.errors")
        self.example("register-list")
        self.start_python()
        self.wait_for("instances", f"'{SECOND}': 1")
        # The program chooses an instance at random.
        weights, chosen = self.lines("instances")[0].rsplit(" ", 1)
        assert chosen in (FIRST, SECOND)
        assert f"{weights} {FIRST}\n" == documents.NAMED["register-follow"].output
        self.example("register-drain")
        self.wait_for("instances", f"'{SECOND}': 0}} {FIRST}")
        self.example("register-v2", "v2.errors")

    def lose(self, number, signal):
        """Sends the signal to a member, and waits until the other two take writes."""
        self.shell.run(f"kill -{signal} ${{pids[{number}]}}")
        self.url = f"https://{HOSTS[number - 1]}:2379"
        harness.eventually(lambda: "is healthy" in self.shell.run(
            f"(. prod/admin.env; ETCDCTL_ENDPOINTS={self.url} etcdctl endpoint health)"), 60, "a leader")

    def assert_changes_arrive(self, name):
        """Both watchers see a key come and go. The v2 watcher prints every change once, and in order."""
        key = f"/services/web/{name}"
        for value in "123":
            self.curl(key, f"-XPUT -d value={value}")
        self.curl(key, "-XDELETE")
        self.run(f"""etcdctl put {key} '{{"weight": 5}}'""")
        self.wait_for("instances", f"'{key}': 5")
        self.run(f"etcdctl del {key}")
        harness.eventually(lambda: key not in self.lines("instances")[-1], 60, "the deletion")
        self.wait_for("events", f'"action":"delete","node":{{"key":"{key}"', last=False)
        nodes = [json.loads(line).get("node", {}) for line in self.lines("events")]
        assert [node.get("value") for node in nodes if node.get("key") == key] == ["1", "2", "3", None]

    def assert_registers_again(self):
        self.curl(FIRST, "-XDELETE")
        harness.eventually(lambda: [json.loads(line).get("action") for line in self.lines("events")[-2:]]
                           == ["delete", "set"], 60, "a new registration")
        self.wait_for("events", f'"action":"set","node":{{"key":"{FIRST}"')

    def assert_lists_again(self):
        """The v2 watcher falls behind the member's history."""
        self.shell.run("watcher=$(pgrep -of follow-v2.sh); kill -STOP $watcher")
        self.curl("/services/web/missed", "-XPUT -d value=1")
        # The team may write only below its path. A watcher is not told of keys that begin with an underscore.
        self.curl("/services/web/_other/[1-1001]", "-XPUT -d value=1 --parallel --no-progress-meter >/dev/null")
        self.curl("/services/web/listed", "-XPUT -d value=1")
        self.shell.run("kill -CONT $watcher")
        self.wait_for("events", '"action":"get"')
        self.wait_for("events", "/services/web/listed")


@pytest.fixture
def recipe(closing, tmp_path):
    if os.geteuid() != 0:
        pytest.skip("needs root")
    (tmp_path / "bin").mkdir()
    for name in ("etcd-swift", "etcdctl"):
        (tmp_path / "bin" / name).symlink_to(harness.OURS)
    shell = closing(Terminal(closing(image_engine.Network()), tmp_path, "shell"))
    shell.run("export HOME=$PWD PATH=$PWD/bin:$PATH")
    return Recipe(shell, tmp_path)


def test_secure_cluster_loses_its_first_endpoint(recipe, tmp_path):
    recipe.start_cluster()
    recipe.follow()
    # The v2 watcher nearly always has a curl running.
    processes = harness.eventually(
        lambda: "waitIndex" in (shown := recipe.run("cat /proc/[0-9]*/cmdline 2>/dev/null || true")) and shown,
        60, "a watch")
    assert recipe.run("echo ${ETCDCTL_USER#*:}").strip() not in processes
    recipe.lose(0, "KILL")
    recipe.assert_changes_arrive("new")
    recipe.assert_lists_again()
    recipe.assert_registers_again()


@pytest.mark.long
def test_single_plain_member(recipe):
    recipe.start_member()
    recipe.follow()
    recipe.assert_changes_arrive("new")
    recipe.assert_lists_again()
    recipe.assert_registers_again()


@pytest.mark.long
@pytest.mark.parametrize("signal", ["KILL", "STOP"])
def test_first_endpoint_is_lost_before_the_clients_start(recipe, signal):
    recipe.start_cluster()
    recipe.lose(0, signal)
    recipe.follow()
    recipe.assert_changes_arrive("new")


@pytest.mark.long
@pytest.mark.parametrize("number", range(3))
def test_instances_outlive_a_frozen_member(recipe, number):
    recipe.start_cluster()
    recipe.follow()
    recipe.lose(number, "STOP")
    # These keys have no keep-alives, and twice the TTL of the instances, whose keys would therefore expire first.
    recipe.curl("/services/web/dead", "-XPUT -d value=1 -d ttl=20")
    recipe.run("""etcdctl put --lease $(etcdctl lease grant 20 | cut -d ' ' -f 2) /services/web/dead '{"weight": 1}'""")
    recipe.assert_changes_arrive("new")
    recipe.wait_for("events", '"action":"expire","node":{"key":"/services/web/dead"')
    recipe.wait_for("instances", f"{{'{FIRST}': 3, '{SECOND}': 0}}")
    assert sum(f'"key":"{FIRST}"' in line for line in recipe.lines("events")) == 1


@pytest.mark.long
def test_python_lists_again_after_a_compaction(recipe):
    recipe.start_cluster()
    recipe.follow()
    recipe.run(""". prod/admin.env; etcdctl put other 1; etcdctl put other 2
        etcdctl compact $(etcdctl put other 3 -w json | grep -o '"revision":[0-9]*' | tr -dc 0-9)""")
    recipe.wait_for("python.errors", "compact_revision", last=False)
    recipe.assert_changes_arrive("new")


@pytest.mark.long
def test_python_replaces_an_expired_token(recipe):
    recipe.start_cluster("ETCD_AUTH_TOKEN_TTL=3")
    recipe.follow()
    recipe.wait_for("python.errors", "invalid auth token", last=False)
    recipe.assert_changes_arrive("new")


@pytest.mark.long
def test_wrong_password_is_reported(recipe):
    recipe.start_cluster()
    recipe.example("register-v2", "v2.errors")
    recipe.shell.run("""ETCDCTL_USER=web:wrong
        bash follow-v2.sh >wrong 2>follow.errors &
        bash register-v2.sh 10.0.0.13:8080 1 2>register.errors &""")
    recipe.start_python()
    for host in HOSTS:
        recipe.wait_for("python.errors", f"{host}:2379: ", last=False)
        for file in ("follow.errors", "register.errors"):
            recipe.wait_for(file, f'{host}:2379: {{"errorCode":110,', last=False)
    recipe.wait_for("python.errors", "authentication failed", last=False)
    assert recipe.lines("wrong") == recipe.lines("instances") == []
