"""scripts/run.sh, with stand-ins that print how they were called, and the cache of scripts/clang.sh."""

import json
import os
import pathlib
import shutil

import pytest

import harness


@pytest.fixture
def script(tmp_path):
    """script(name, *arguments, tool=body) runs a copy of a script in an empty tree."""
    (tmp_path / "scripts").mkdir()

    def run(name, *arguments, **bodies):
        for tool in ("scripts/install.sh", "scripts/swift.sh", "swift", "clang", "nproc"):
            body = bodies.get(pathlib.Path(tool).stem, f'echo "{tool} $*"')
            (tmp_path / tool).write_text(f"#!/bin/sh\n{body}\n")
            (tmp_path / tool).chmod(0o755)
        shutil.copy(harness.ROOT / "scripts" / name, tmp_path / "scripts")
        return harness.run([tmp_path / "scripts" / name, *arguments],
                           environment={"PATH": f"{tmp_path}:{os.environ['PATH']}", "CC": "clang"})
    return run


@pytest.mark.parametrize("cores, minutes", [(1, "20 to 50"), (2, "10 to 25"), (64, "5 to 13")])
def test_run_begins_with_its_duration(script, cores, minutes):
    done = script("run.sh", nproc=f"echo {cores}", swift="exit 1")
    assert done.stdout.startswith(f"The first build takes {minutes} minutes")


def test_run_after_a_build(script, tmp_path):
    (tmp_path / ".build/release").mkdir(parents=True)
    shutil.copy("/bin/echo", tmp_path / ".build/release/etcd-swift")
    lines = script("run.sh", "--name", "a").stdout.splitlines()
    assert "takes seconds" in lines[0] and lines[-1] == "--name a"


class Clone:
    """A checkout with one C file of a dependency, and a compiler that counts its compilations."""

    def __init__(self, directory, name):
        self.root, self.cache, self.calls = directory / name, directory / "cache", directory / "calls"
        self.sources = self.root / ".build/checkouts/library"
        self.sources.mkdir(parents=True)
        shutil.copytree(harness.ROOT / "scripts", self.root / "scripts")
        (self.sources / "value.c").write_text('#include "value.h"\nconst char value[] = VALUE;\n')
        self.define("first")
        self.compiler = directory / "clang"
        if not self.compiler.exists():
            paths = json.loads(harness.run(["swift", "-print-target-info"]).stdout)["paths"]
            self.compiler.write_text(f"""#!/bin/sh
                case " $* " in *" -E "*) ;; *) echo >>{self.calls} ;; esac
                exec {paths["runtimeResourcePath"]}/../../bin/clang "$@"
            """)
            self.compiler.chmod(0o755)

    def define(self, value):
        """Changes neither the size nor the time of the header."""
        (self.sources / "value.h").write_text(f'#define VALUE "{value:10}"\n')
        os.utime(self.sources / "value.h", (1, 1))

    def compile(self, *options):
        """Returns the object, and whether it has come from the cache."""
        self.calls.write_text("")
        done = harness.run(
            ["env", "-C", self.root, self.root / "scripts/clang.sh", "-g", *options, "-c", self.sources / "value.c",
             "-o", self.root / "value.o"],
            environment={"ETCD_SWIFT_CLANG": str(self.compiler), "ETCD_SWIFT_ROOT": str(self.root),
                         "XDG_CACHE_HOME": str(self.cache)})
        assert done.returncode == 0, done.stderr
        return (self.root / "value.o").read_bytes(), not self.calls.read_text()


@pytest.mark.skipif(not shutil.which("ccache"), reason="needs ccache")
def test_cache_serves_other_clones_and_is_never_stale(tmp_path):
    first, second = Clone(tmp_path, "first"), Clone(tmp_path, "second")
    built, is_cached = first.compile("-O2")
    assert not is_cached
    assert second.compile("-O0", "-DDEBUG=1") == (built, True)
    assert second.compile("-O2", "-fPIC")[1] is False
    second.define("changed")
    assert b"changed" in second.compile("-O2")[0]
    with first.compiler.open("a") as compiler:
        compiler.write("# Another release.\n")
    assert first.compile("-O2") == (built, False)
    shutil.rmtree(first.cache)
    assert first.compile("-O2") == (built, False)
    shutil.rmtree(first.cache)
    first.cache.write_text("no directory")
    assert b"first" in first.compile("-O2")[0]


def test_another_compiler_changes_the_commands_of_swiftpm(script, tmp_path):
    shutil.copy(harness.ROOT / "scripts/clang.sh", tmp_path / "scripts")

    def command(compiler):
        done = script("swift.sh", swift='echo "$CC"', clang=compiler)
        assert done.returncode == 0 and os.path.samefile(done.stdout.strip(), tmp_path / "scripts/clang.sh")
        return done.stdout
    assert command("first") != command("another one")
