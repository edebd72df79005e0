"""scripts/test.sh in a tree of its own, where stand-ins take the place of the builds and the installation."""

import functools
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile

import pytest

import harness

# A stand-in that prints the event stream of Swift Testing. The name of each test decides its result.
SWIFT_TESTS = f"""#!{sys.executable}
import json, os, re, sys
def values(option): return [value for name, value in zip(sys.argv, sys.argv[1:]) if name == option]
tests = [f"{{name}}()/File.swift:1:1" for name in os.environ["SWIFT_TESTS"].split()]
if "--list-tests" in sys.argv:
    print(*tests, sep="\\n")
    sys.exit()
stream, status = open(*values("--event-stream-output-path"), "w", buffering=1), 0
def write(**payload): print(json.dumps({{"payload": payload}}), file=stream)
for test in tests:
    if re.search(*values("--filter"), test) and not any(re.search(each, test) for each in values("--skip")):
        write(kind="function", id=test)
        write(kind="testStarted", testID=test)
        if "crashes" in test:
            sys.exit("File.swift:1: Fatal error: Index out of range")
        if "fails" in test:
            write(kind="issueRecorded", testID=test, messages=[{{"text": "Expectation failed"}}])
            status = 1
        write(kind="testEnded", testID=test)
sys.exit(status)
"""
STAND_INS = {
    "scripts/install.sh": '[ "$1" = --list ] || echo "installing $*" && [ "$1" = --list ] && shift; '
                          'for name; do case " $MISSING " in *" $name "*) echo "$name" ;; esac; done',
    **{f"scripts/{name}.sh": 'echo "$0 $*"' for name in ("lint", "swift", "build", "venv", "requirements")},
    ".build/debug/etcd-swift": "", ".build/debug/EmbeddedReplica": "echo start 2",
    ".build/release/etcd-sim": "echo '2 passed, 0 failed'", ".build/release/etcd-swift": "",
    ".build/portable/etcd-swift": "", ".build/venv/bin/pytest": f'exec {sys.executable} -m pytest "$@" -n 1',
    "bin/apt-get": "", "bin/sudo": "", "bin/python3": f'exec {sys.executable} "$@"'}
PASSING = """
import pytest
def test_passes(): pass
@pytest.mark.long_except("a")
@pytest.mark.parametrize("case", "ab")
def test_matrix(case): pass
@pytest.mark.alone
def test_alone(): pass
def test_skipped(): pytest.skip("needs etcd 3.7")
"""
FAILING = """
import os, threading, pytest
@pytest.fixture(scope="module")
def shared(): pass
@pytest.mark.parametrize("case", ["a b"])
def test_fails(shared, case): assert not "this", "it has failed"
@pytest.mark.timeout(1)
def test_hangs(): threading.Event().wait()
def test_passes(): pass
"""


@functools.cache
def compiler_output(*words):
    return subprocess.check_output(["swiftc", *words], stderr=subprocess.DEVNULL, text=True)


@functools.cache
def diagnostics(code):
    """Returns the file of diagnostics that the real compiler writes for this code."""
    with tempfile.TemporaryDirectory() as folder:
        pathlib.Path(folder, "A.swift").write_text(code)
        compiler_output("-frontend", "-typecheck", "-parse-stdlib", f"{folder}/A.swift",
                        "-serialize-diagnostics-path", f"{folder}/A.dia")
        return pathlib.Path(folder, "A.dia").read_bytes()


class Tree:
    def __init__(self, root):
        self.root = root
        shutil.copytree(harness.ROOT / "scripts", root / "scripts")
        for name, body in STAND_INS.items():
            self.program(name, body)
        self.program("bin/swift", f"echo '{compiler_output('-print-target-info')}'")
        for build in ("debug", "release"):
            for product in ("etcd-swift", "etcd-sim", "etcd-swiftPackageTests", "EmbeddedReplica"):
                self.write(f".build/{build}/{product}.product/Objects.LinkFileList", f"'{root}/M.build/A.swift.o'")
        for name in ("A", "M"):
            self.compile(name, "")
        self.write(".build/debug/etcd-swiftPackageTests.xctest", SWIFT_TESTS)
        for name in ("conftest.py", "pytest.ini", "support/harness.py", "support/rawhttp.py", "support/skips.py",
                     "support/small_disk.py"):
            self.write(f"Tests/IntegrationTests/{name}", (pathlib.Path(__file__).parents[1] / name).read_text())
        self.write("Tests/IntegrationTests/v2/test_passing.py", PASSING)

    def write(self, name, text):
        path = self.root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        path.chmod(0o755)

    def compile(self, name, code):
        """Records the diagnostics of the file "A", which a debug build has, or of its module "M"."""
        (self.root / "M.build").mkdir(exist_ok=True)
        (self.root / f"M.build/{name}.dia").write_bytes(diagnostics(code))

    def program(self, name, body):
        self.write(name, f"#!/bin/sh\n{body}\n")

    def run(self, line, wrapper=(), **variables):
        """Returns the exit code and the output of a line of the shell."""
        done = subprocess.run(
            [*wrapper, "sh", "-c", line], cwd=self.root, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT, text=True,
            env={"PATH": f"{self.root}/bin:{os.environ['PATH']}", "TMPDIR": str(self.root),
                 "SWIFT_TESTS": "A.Suite/passes", **variables})
        return done.returncode, done.stdout


@pytest.fixture
def tree(tmp_path):
    return Tree(tmp_path)


def test_one_run_shows_all_failures(tree):
    tree.program("scripts/lint.sh", "exit 1")
    tree.program(".build/release/etcd-sim", """case $* in
        *--corruption*) echo 'etcd-sim --corruption --seed 7: a write is lost'; echo '1 passed, 1 failed'; exit 1 ;;
        *--mutations*) kill -ILL $$ ;;
        esac""")
    tree.write("Tests/IntegrationTests/v2/test_failing.py", FAILING)
    tree.write("Tests/IntegrationTests/v2/test_typo.py", PASSING.replace('"a"', '"c"'))
    code, output = tree.run("scripts/test.sh lint swift simulation v2",
                            SWIFT_TESTS="A.Suite/fails A.Suite/crashes A.Suite/passes B.Suite/passes")
    summary = output.partition("=== summary")[2]
    failures = {command: reason for reason, command in re.findall(r"FAILED: (.*)\n +(.*)", summary)}
    pytest_line = ".build/venv/bin/pytest 'Tests/IntegrationTests/v2/test_failing.py::test_fails[a b]'"
    for command, reason in [
            ("scripts/lint.sh", "exit code 1"), (r"test --filter '^A\.Suite/fails\(\)'", "Expectation failed"),
            (r"test --filter '^A\.Suite/crashes\(\)'", "Index out of range"),
            ("etcd-sim --corruption --seed 7 --verbose", "a write is lost"),
            ("--mutations --seeds 150", "Illegal instruction"), (pytest_line, "it has failed"),
            ("test_failing.py::test_hangs", "Timeout"), ("test_typo.py", "test_matrix has no cases ['c']")]:
        assert any(line.endswith(command) and reason in text for line, text in failures.items()), summary
    assert re.search(r"(?m)^Swift tests +\d+:\d\d  \(4 passed, 2 failed, 0 skipped\)$", summary)
    assert code == 1 and summary.endswith("\n8 passed, 8 failed, 1 skipped\n"), summary
    assert "1 failed in" in tree.run(pytest_line)[1]


def test_failed_build_hides_only_its_own_tests(tree):
    tree.program("scripts/swift.sh", '[ "$2" != --build-tests ]')
    code, output = tree.run("scripts/test.sh swift simulation")
    assert "Left out: the tests of the debug build, because the debug build has failed" in output
    assert "packaging/tested-versions.txt" in output.partition("=== summary")[2]
    assert code == 1 and output.endswith("\n14 passed, 1 failed, 0 skipped\n"), output


def test_all_adds_the_long_tests_and_their_packages(tree):
    tree.write("Tests/IntegrationTests/operations/test_other.py", PASSING)
    for words, installed, passed in [("", "chromium", 2), ("all", "chromium fish", 4)]:
        code, output = tree.run(f"scripts/test.sh {words} operations", MISSING="chromium fish nginx")
        assert 0 < output.index(f"system packages, which takes root: {installed}\n") < output.index("installing")
        assert code == 0 and output.endswith(f"\n{passed} passed, 0 failed, 1 skipped\n"), output


def test_without_root(tree):
    tree.program("bin/sudo", "exit 1")
    # In a user namespace without a mapping, the process is not root, but keeps its access to files.
    wrapper = ["unshare", "--user"] if os.geteuid() == 0 else []
    if harness.run([*wrapper, "true"]).returncode:
        pytest.skip("needs user namespaces")
    code, output = tree.run("scripts/test.sh v2", wrapper, MISSING="libjemalloc-dev")
    assert code == 0 and "installing" not in output, output
    assert "Left out: the installation of libjemalloc-dev" in output and "Left out: the portable program" in output
    assert output.endswith("\n2 passed, 0 failed, 1 skipped\n")
    code, output = tree.run("scripts/test.sh simulation", wrapper, MISSING="ccache", CI="true")
    assert code == 1 and "nothing may be left out" in output


def test_default_run_installs_little_and_needs_no_release_build(tree):
    # The marker is split in two, because the runner searches the test files for it.
    tree.write("Tests/IntegrationTests/v2/test_chosen.py", "import os, pytest\n@pytest.mark." + """smoke
def test_chosen(): assert os.environ["ETCD_SWIFT_BINARY"].endswith("/debug/etcd-swift")
def test_other(): assert False""")
    tree.write("Tests/IntegrationTests/v2/test_other.py", "import a_package_that_is_not_installed")
    code, output = tree.run("scripts/test.sh", MISSING="age ccache chromium nginx etcd-server libjemalloc-dev")
    assert "which takes root: age ccache\n" in output and "lint.sh" in output and "release" not in output, output
    assert code == 0 and output.endswith("\n4 passed, 0 failed, 0 skipped\n"), output


def test_nothing_is_built_on_a_machine_that_cannot_build(tree):
    tree.program("scripts/install.sh", '[ "$1" = --list ] && echo libyaml-dev')
    code, output = tree.run("scripts/test.sh")
    assert code == 1 and "scripts/install.sh --build" in output and "swift.sh" not in output, output
    tree.program("scripts/requirements.sh", "exit 1")
    code, output = tree.run("scripts/test.sh")
    assert code == 1 and "install" not in output and "swift.sh" not in output, output


@pytest.mark.parametrize("stage, name, passed", [("swift", "A", 3), ("simulation", "M", 14)])
def test_warning_of_an_earlier_build_is_a_failure(tree, stage, name, passed):
    tree.compile("Deleted", '#warning("long gone")')
    tree.compile(name, "@available(*, deprecated) func old() {}\nold()")
    code, output = tree.run(f"scripts/test.sh {stage}")
    assert "A.swift:2: warning: 'old()' is deprecated" in output and "tested-versions.txt" in output, output
    assert code == 1 and output.endswith(f"\n{passed} passed, 1 failed, 0 skipped\n"), output
    (tree.root / f"M.build/{name}.dia").unlink()
    assert "FAILED: cannot read the compiler's warnings" in tree.run(f"scripts/test.sh {stage}")[1]


def test_run_that_leaves_out_all_its_tests_fails(tree):
    tree.program("bin/python3", f'[ "$1" != -c ] && exec {sys.executable} "$@"')
    code, output = tree.run("scripts/test.sh smoke")
    assert output.index("python3-venv or pip") < output.index("=== debug build")
    assert code == 1 and "no test has run" in output, output


def test_lint_of_javascript_is_skipped_only_outside_ci(tree):
    tree.program("scripts/lint.sh", "exec scripts/javascript.sh check")
    tree.program("scripts/venv.sh", 'mkdir -p ".build/venv-$1/bin" && ln -s /bin/echo ".build/venv-$1/bin/deno"')
    code, output = tree.run("scripts/lint.sh")
    assert code == 0 and "skipped the console's JavaScript" in output, output
    assert tree.run("scripts/lint.sh", CI="true")[0] == 1
    code, output = tree.run("scripts/test.sh lint", CI="true")
    assert code == 0 and "fmt --check" in output, output


@pytest.mark.parametrize("tool, name, interpreter", [("ruff", "a.py", "/usr/bin/env python3"),
                                                     ("shellcheck", "a.sh", "/bin/sh -e")], ids=["ruff", "shellcheck"])
def test_lint_finds_new_scripts(tree, tool, name, interpreter):
    shutil.copy(harness.ROOT / "scripts/lint.sh", tree.root / "scripts")
    for program in ("bin/python3", "bin/git", "scripts/javascript.sh", ".build/venv-lint/bin/ruff",
                    ".build/venv-lint/bin/shellcheck"):
        tree.program(program, "")
    tree.program("bin/uname", "echo x86_64")
    for path in (".ci/run", f"config/{name}", "packaging/notes", "Sources/A.swift", ".github/a.yml"):
        tree.write(path, f"\n#!{interpreter}\n")
    tree.write("packaging/new", f"#!{interpreter}\n")
    tree.program(f".build/venv-lint/bin/{tool}", 'echo "$@"; exit 1')
    code, output = tree.run("scripts/lint.sh --no-format")
    assert code != 0 and {f"config/{name}", "packaging/new"} <= {*output.split()} and "notes" not in output, output
    (tree.root / f".build/venv-lint/bin/{tool}").unlink()
    code, output = tree.run("scripts/lint.sh --no-format")
    assert code == 0 and f"{tool} is missing" in output, output
    assert tree.run("scripts/lint.sh --no-format", CI="true")[0] == 1


def test_run_without_results_or_with_lost_ones_fails(tree):
    code, output = tree.run("scripts/test.sh v2", PYTEST_ADDOPTS="--collect-only")
    assert code == 1 and "pytest has run no test" in output, output
    tree.write("Tests/IntegrationTests/v2/test_dying.py",
               "import os\ndef test_dies(): os.system('echo >>attempts'); os.kill(os.getpid(), 9)")
    code, output = tree.run("scripts/test.sh v2")
    assert code == 1 and "some tests have not run" in output and "test_dying.py::test_dies\n" in output, output
    assert (tree.root / "attempts").read_text() == "\n"


def test_signal_ends_the_run_with_its_results(tree):
    # Any thread may receive the signal of a process. Given the ID of a thread, Linux prefers that one, so the signal
    # goes to the thread that runs the simulator, which is the harder case.
    tree.program(".build/release/etcd-sim", """case $* in
        --workers*--mutations*) echo 'etcd-sim --seed 7: a write is lost'; exit 1 ;;
        *) kill $(ls /proc/$PPID/task | grep -vx $PPID); exec sleep 3000 ;;
        esac""")
    code, output = tree.run("scripts/test.sh simulation")
    assert code == 1 and "a write is lost\n    .build" in output and "the run was interrupted" in output, output
