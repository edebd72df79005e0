"""scripts/run.sh with stand-ins for its machine, the tested versions, and the cache of scripts/clang.sh."""

import json
import os
import shutil

import pytest

import harness


def swift(version):
    return f"echo 'Swift version {version} (swift-{version}-RELEASE)'"


def df(megabytes):
    return f"echo Filesystem; echo /dev/vda 99999999 1 {megabytes * 1024} 1% /"


def cat(available=64000, swap=0, limit="max"):
    """Returns a stand-in for `cat` that reports the machine's memory in megabytes, and the limit of
    the parent cgroup."""
    return f"""case $1 in
        /proc/meminfo) printf 'MemAvailable: {available * 1024} kB\\nSwapFree: {swap * 1024} kB\\n' ;;
        /proc/self/cgroup) echo 0::/parent/own ;;
        /sys/fs/cgroup/parent/memory.max) echo {limit} ;;
        /sys/*) exit 1 ;;
        *) exec /bin/cat "$@" ;;
        esac"""


STAND_INS = {"install.sh": "echo installing >&2", "swift.sh": 'echo "swift $*"', "clang": "",
             "swift": swift("6.3"), "git": "", "nproc": "echo 2", "df": df(99999), "cat": cat(), "uname": "echo Linux"}


@pytest.fixture
def script(tmp_path):
    """script(name, *arguments, tool=body) runs a copy of a script in an empty tree. With the body None, the tool is
    missing. `swift_sh` stands for scripts/swift.sh."""
    shutil.copytree(harness.ROOT / "scripts", tmp_path / "scripts")
    (tmp_path / "bin").mkdir()
    for tool in "awk basename cut dirname du env grep head ln mkdir sed sha256sum sort stat tail".split():
        (tmp_path / "bin" / tool).symlink_to(shutil.which(tool))

    def run(name, *arguments, **bodies):
        for tool, body in STAND_INS.items():
            body = bodies.get(tool.replace(".", "_"), body)
            if body is not None and tool != name:
                path = tmp_path / ("scripts" if tool.endswith(".sh") else "bin") / tool
                path.write_text(f"#!/bin/sh\n{body}\n")
                path.chmod(0o755)
        return harness.run([tmp_path / "scripts" / name, *arguments], environment={
            "PATH": f"{tmp_path}/bin", "CC": "clang", "TESTED_VERSIONS": "tested.txt"})
    return run


@pytest.mark.parametrize("cores, minutes", [(1, "20 to 50"), (2, "10 to 25"), (64, "5 to 13")])
def test_run_begins_with_its_duration(script, cores, minutes):
    done = script("run.sh", nproc=f"echo {cores}", swift_sh="exit 1")
    assert done.stdout.startswith(f"The first build takes {minutes} minutes")


@pytest.mark.parametrize("build, options", [("release", []), ("debug", ["--unoptimised"])])
def test_run_after_a_build(script, tmp_path, build, options):
    (tmp_path / ".build" / build).mkdir(parents=True)
    shutil.copy("/bin/echo", tmp_path / ".build" / build / "etcd-swift")
    output = script("run.sh", "--name", "a", *options, df=df(500), cat=cat(500)).stdout
    lines = output.splitlines()
    assert "takes seconds" in lines[0] and lines[-1] == "--name a"
    assert f"swift build -c {build} " in output and ("SLOW" in output) == bool(options)


def test_run_names_only_the_data_directory_that_is_used(script, tmp_path):
    program = tmp_path / ".build/release/etcd-swift"
    program.parent.mkdir(parents=True)
    program.write_text('#!/bin/sh\necho "$(pwd -P) [$ETCD_DATA_DIR]"')
    program.chmod(0o755)
    assert script("run.sh").stdout.count(f"{tmp_path}/.run/default.etcd") == 2
    for flags in (["--data-dir", "d"], ["-data-dir=d"]):
        output = script("run.sh", *flags).stdout
        assert output.endswith(f"{os.getcwd()} []\n") and ".run" not in output, output
    assert "Data directory" not in script("run.sh", "--config-file", "etcd.yml").stdout
    assert "3 MB are free" in script("run.sh", df=df(3)).stderr


LACKS = {
    "no Swift": ({"swift": None}, "Swift is not on the PATH", "swift.org/install", "Docker"),
    "old Swift": ({"swift": swift("5.10.1")}, "5.10, which is too old", "6.3 or later"),
    "previous Swift": ({"swift": swift("6.2.4")}, "6.2, which is too old"),
    "broken Swift": ({"swift": "echo libncurses.so.6: not found >&2; exit 127"}, "not a working", "libncurses"),
    "OpenStack": ({"swift": "echo python-swiftclient 4.1.0"}, "not a working"),
    "macOS": ({"uname": "echo Darwin"}, "only on Linux", "Docker"),
    "memory": ({"cat": cat(900)}, "900 MB are available"),
    "container": ({"cat": cat(limit=512 << 20)}, "512 MB are available"),
    "disk and git": ({"df": df(300), "git": None}, "300 MB are free", "git is missing")}


@pytest.mark.parametrize("lack", LACKS)
def test_run_checks_before_it_installs_or_promises(script, lack):
    tools, *texts = LACKS[lack]
    done = script("run.sh", **tools)
    assert (done.returncode, done.stdout) == (1, "") and "installing" not in done.stderr, done
    assert all(text in done.stderr for text in texts), done.stderr


def test_machines_that_can_build_are_not_refused(script):
    for tools in ({"swift": swift("6.10")}, {"swift": swift("7.0-dev")}, {"cat": cat(900, swap=4000)}):
        done = script("requirements.sh", "release", **tools)
        assert (done.returncode, done.stderr) == (0, ""), tools
    done = script("requirements.sh", "release", cat=cat(4000), nproc="echo 64")
    assert done.returncode == 0 and "taskset -c 0-" in done.stderr


@pytest.mark.skipif(not shutil.which("swift"), reason="needs swift")
def test_broken_upstream_release(script, tmp_path):
    """With the real SwiftPM, and a dependency whose newest release does not even have a valid manifest."""
    manifest = "// swift-tools-version: 6.2\nimport PackageDescription\nlet package = Package(name: {})\n"
    url, upstream = "https://localhost/library", tmp_path / "upstream/library"
    upstream.mkdir(parents=True)
    for version, name in [("1.0.0", '"library"'), ("1.1.0", "broken")]:
        (upstream / "Package.swift").write_text(manifest.format(name))
        for words in ("init", "add .", "commit -m change", f"tag -m release {version}"):
            harness.run(["git", "-C", upstream, "-c", "user.name=a", "-c", "user.email=a@localhost", *words.split()],
                        check=True)
    (tmp_path / "Package.swift").write_text(
        manifest.format(f'"ours", dependencies: [.package(url: "{url}", from: "1.0.0")]'))
    (tmp_path / ".gitconfig").write_text(f'[url "{upstream}"]\ninsteadOf = {url}\n')
    real = f"env GIT_CONFIG_GLOBAL={tmp_path}/.gitconfig PATH='{os.environ['PATH']}'"
    tools = {"git": f'exec {real} git "$@"',
             "swift": f'[ $1 = --version ] && {swift("6.3")} && exit; unset CC\n'
                      f'exec {real} swift "$@" --cache-path $PWD/cache --security-path $PWD/security'}
    tested = tmp_path / "tested.txt"
    tested.write_text(f"# A comment.\n{url} 1.0.0\n")

    def advice():
        done = script("run.sh", swift_sh="exit 1")
        assert done.returncode == 1 and "tested.txt" in done.stderr
        return done.stderr
    assert "versions.sh use" in advice()
    done = script("versions.sh", "use", **tools)
    assert done.returncode == 0 and "broken" not in (tmp_path / ".build/checkouts/library/Package.swift").read_text()
    assert "have the tested versions" in advice()
    tested.write_text(f"# A comment.\n{url} 0.9.0\n")
    assert f"{url} 1.0.0\n" in advice()
    assert "has no version 0.9.0" in script("versions.sh", "use", **tools).stderr
    script("versions.sh", "record")
    assert tested.read_text() == f"# A comment.\n{url} 1.0.0\n"


def newer_releases(directory, **packages):
    """Runs `versions.sh newer`. Each package has its tested version, and then the tags of its repository, if any."""
    lines = ["# A comment.\n"]
    for name, text in packages.items():
        version, *tags = text.split()
        repository = directory / name.replace("_", "-")
        lines.append(f"{repository} {version}\n")
        if tags:
            repository.mkdir()
            for words in ("init", "commit --allow-empty -m change", f"tag -m annotated {tags[0]}",
                          *(f"tag {tag}" for tag in tags[1:])):
                harness.run(["git", "-C", repository, "-c", "user.name=a", "-c", "user.email=a@localhost",
                             *words.split()], check=True)
    (directory / "tested.txt").write_text("".join(lines))
    return harness.run([harness.ROOT / "scripts/versions.sh", "newer"],
                       environment={"TESTED_VERSIONS": str(directory / "tested.txt")})


def test_newest_release_of_each_minor_version_is_reported(tmp_path):
    done = newer_releases(tmp_path, swift_nio="2.99.0 2.101.0 2.99.0 2.9.0", swift_log="1.0.0 1.0.0",
                          swift_nio_ssl="2.37.6 2.37.6 2.37.9 2.37.10 2.38.0 v2.38.1 3.0.0 3.1.0-beta.1")
    assert done.returncode == 0 and "security fixes" in done.stderr and "No Swift" not in done.stderr, done
    assert done.stdout == ("swift-nio has newer releases than 2.99.0: 2.101.0\n"
                           "swift-nio-ssl (with BoringSSL) has newer releases than 2.37.6: 2.37.10 2.38.1 3.0.0\n")


def test_older_releases_and_other_tags_are_not_reported(tmp_path):
    done = newer_releases(tmp_path, swift_nio="2.101.2 v2.101.2 2.99.0 2.101.2-rc.1 3.0.0-alpha.1 docs/4.0.0")
    assert (done.returncode, done.stdout) == (0, "") and done.stderr.startswith("No Swift package has a newer"), done


def test_package_without_evidence_is_not_called_current(tmp_path):
    done = newer_releases(tmp_path, unreachable="1.0.0", incomplete="2.0.0 1.0.0", outdated="1.0.0 1.0.0 1.0.1")
    assert (done.returncode, done.stdout) == (1, "outdated has newer releases than 1.0.0: 1.0.1\n")
    assert "cannot check unreachable" in done.stderr and "cannot check incomplete" in done.stderr
    assert "No Swift" not in done.stderr


class Clone:
    """A checkout with one C file of a dependency, and a compiler that counts its compilations."""

    def __init__(self, directory, name):
        self.root, self.cache, self.calls = directory / name, directory / "cache", directory / "calls"
        self.sources = self.root / ".build/checkouts/library"
        (self.sources / ".git").mkdir(parents=True)
        (self.sources / ".git/HEAD").write_text("a commit")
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
             "-MD", "-MT", "dependencies", "-MF", self.root / "value.d", "-o", self.root / "value.o"],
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
    # SwiftPM decides by this list whether an object is out of date.
    assert str(first.root) not in (second.root / "value.d").read_text()
    assert second.compile("-O2", "-fPIC")[1] is False
    (second.sources / ".git/HEAD").write_text("another commit")
    assert second.compile("-O2")[1] is False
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
    def command(compiler):
        done = script("swift.sh", swift='echo "$CC"', clang=compiler)
        assert done.returncode == 0 and os.path.samefile(done.stdout.strip(), tmp_path / "scripts/clang.sh")
        return done.stdout
    assert command("first") != command("another one")
