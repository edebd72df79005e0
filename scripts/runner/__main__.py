"""Usage: scripts/test.sh [all] [STAGE]...

Without arguments, runs what a change must pass. No failure ends the run, and no test gets a second
attempt. What this machine cannot run is left out and named; with CI=true, that is a failure.

  all          adds the long integration tests; run it before a release
  lint         the rules of the sources, and their format
  swift        the Swift tests, in a debug build
  simulation   fixed seeds of the simulator
  integration  the shipped program with real clients and etcd, or the one that ETCD_SWIFT_BINARY names
  {folders}
               only that folder of the integration tests
  quick        the lint and most Swift tests; installs nothing
  threads      the thread sanitizer on the Swift tests of concurrent code and on members under load; only on request"""

import concurrent.futures
import contextlib
import os
import shutil
import signal
import sys
import tempfile

import commands
import integration
import machine
import simulation
import swift_tests
from report import Report

USAGE = __doc__.format(folders=", ".join(machine.FOLDERS))
DEFAULT = ["lint", "swift", "simulation", "integration"]
WORDS = ["all", *DEFAULT, *machine.FOLDERS, "quick", "threads"]


class Run:
    def __init__(self, words):
        self.report = Report()
        self.has_long_tests = "all" in words
        self.chosen = {*words} - {"all"} or {*DEFAULT}
        self.folders = [name for name in machine.FOLDERS if {name, "integration"} & self.chosen]
        # The program of the integration tests, if the caller has built it.
        self.program = os.environ.get("ETCD_SWIFT_BINARY")
        self.builds_program = bool(self.folders and not self.program)
        self.builds = self.builds_program or bool(self.chosen & {"swift", "simulation", "quick", "threads"})

    def run(self):
        with self.report.stage("installation") as stage:
            self.install(stage)
        if self.chosen & {"lint", "quick"}:
            with self.report.stage("lint") as stage:
                commands.step(stage, "scripts/lint.sh")
        if self.builds and machine.missing("--build"):
            self.report.fail("libraries are missing, so nothing can be built", "scripts/install.sh --build")
            return
        # A release build often has work for only one core, so tests run beside the next build. The
        # integration tests need the whole machine.
        with concurrent.futures.ThreadPoolExecutor(1) as background:
            tests = []
            if self.chosen & {"swift", "quick"} and self.build_for("the Swift tests", "debug build", "--build-tests"):
                tests.append(background.submit(self.test_swift))
            if "simulation" in self.chosen and self.build_for(
                    "the simulator's runs", "simulator build", "-c", "release", "--product", "etcd-sim"):
                tests.append(background.submit(self.simulate))
            if self.folders:
                self.build_program()
            # Python runs signal handlers only in the main thread, and a signal that another thread
            # receives does not wake it. A wait without a timeout would therefore miss an interruption.
            while concurrent.futures.wait(tests, timeout=0.2).not_done:
                pass
            for each in tests:
                each.result()
        if self.folders:
            self.test_program()
        if "threads" in self.chosen:
            with self.report.stage("threads") as stage:
                commands.step(stage, "scripts/threads.sh")

    def install(self, stage):
        """Says what the chosen tests lack, and then installs as much of it as we may."""
        wanted = ["--build"] if self.builds else []
        lints = "lint" in self.chosen
        if machine.IS_DEBIAN:
            wanted += ["python3-venv"] * ((lints or "threads" in self.chosen) and not self.folders)
            wanted += ["ccache"] * self.builds + machine.PORTABLE_PROGRAM * self.builds_program
            wanted += machine.packages_of(self.folders, self.has_long_tests)
        packages = machine.missing(*wanted) if wanted and self.chosen != {"quick"} else []
        tests_packages = "packages" in self.folders
        kubernetes = machine.missing_kubernetes(self.has_long_tests) if tests_packages else []
        makes_debian = tests_packages and machine.IS_DEBIAN and machine.IS_ROOT
        plan = [text for is_needed, text in [
            (packages, f"system packages, which takes root: {' '.join(packages)}"),
            (lints, "Deno of PyPI in .build/venv-lint, unless it is there"),
            (self.folders or "threads" in self.chosen,
             "the Python packages of scripts/venv.sh in .build/venv, unless they are there"),
            (kubernetes, f"{' '.join(kubernetes)} of conda-forge in .build/kubernetes"),
            (makes_debian, f"a small Debian system in {tempfile.gettempdir()}, unless it is there")] if is_needed]
        print("\n  - ".join(["This run will install:", *plan]) if plan else "This run installs nothing.")

        if packages and machine.may_install():
            commands.step(stage, "scripts/install.sh", *wanted)
        elif packages:
            self.report.omissions.append(f"the installation of {' '.join(packages)}, which takes root or sudo")
        # Without Deno, the lint says what it skips, or fails with CI=true.
        if lints and machine.has_python_for_tests():
            commands.step(stage, "scripts/venv.sh", "lint", captures=True)
        if self.folders and not machine.has_python_for_tests():
            self.omit_integration("they need Python 3.11 or later, with its module venv")
        elif self.folders and not commands.step(stage, "scripts/venv.sh", captures=True):
            self.omit_integration("their Python packages are missing")
        if self.folders and kubernetes:
            machine.install_kubernetes(stage, kubernetes)
        if self.folders and makes_debian:
            for script in ("debian_mirror.py", "debian_root.py"):
                commands.step(stage, ".build/venv/bin/python", f"{integration.FOLDER}/packages/{script}",
                              environment={"PYTHONPATH": f"{integration.FOLDER}/support"})

    def omit_integration(self, reason):
        self.report.omissions.append(f"the integration tests, because {reason}")
        self.folders = []

    def build(self, name, *words):
        """Runs a build as a stage, and returns whether it has succeeded."""
        with self.report.stage(name) as stage:
            return commands.step(stage, *words)

    def build_for(self, tests, name, *options):
        """Like `build`, with options of `swift build`. After a failure, notes that `tests` are left out."""
        is_built = self.build(name, "scripts/swift.sh", "build", *options)
        if not is_built:
            self.report.omissions.append(f"{tests}, because their build has failed")
        return is_built

    def test_swift(self):
        with self.report.stage("Swift tests") as stage:
            swift_tests.run(stage, [] if "swift" in self.chosen else ["SimulationTests", "Fuzzers"])
            swift_tests.run_programs(stage)

    def simulate(self):
        with self.report.stage("simulator") as stage:
            simulation.run(stage)

    def build_program(self):
        if self.program:
            self.report.omissions.append(f"the release build, because ETCD_SWIFT_BINARY names {self.program}")
            self.program, is_built = os.path.abspath(self.program), True
        elif machine.IS_DEBIAN and not machine.missing(*machine.PORTABLE_PROGRAM):
            is_built = self.build("release build", "scripts/build.sh")
        else:
            self.report.omissions.append(
                f"the portable program, which needs Debian with {' and '.join(machine.PORTABLE_PROGRAM)}; "
                "the ordinary one takes its place")
            self.program = os.path.abspath(".build/release/etcd-swift")
            is_built = self.build(
                "release build", "scripts/swift.sh", "build", "-c", "release", "--product", "etcd-swift")
        if not is_built:
            self.omit_integration("the build of the program has failed")

    def test_program(self):
        environment = {"ETCD_SWIFT_BINARY": self.program} if self.program else {}
        with self.report.stage("integration tests") as stage:
            markers = "not alone" if self.has_long_tests else "not long and not alone"
            if len(self.folders) > 1:
                integration.compile_tests(self.folders, environment)
            integration.run(stage, self.folders, markers, environment, integration.side_by_side())
        if self.has_long_tests:
            with self.report.stage("those run alone") as stage:
                integration.run(stage, self.folders, "alone", environment, may_be_empty=True)


def main(words):
    if {"-h", "--help"} & {*words}:
        print(USAGE)
        return 0
    for word in words:
        if word not in WORDS:
            print(f"unknown stage {word}\n\n{USAGE}", file=sys.stderr)
            return 2
    run = Run(words)
    if (run.builds or "lint" in run.chosen) and not shutil.which("swift"):
        print("swift is not on the PATH; install Swift 6.3 from https://www.swift.org/install", file=sys.stderr)
        return 1
    report, repetition = run.report, commands.shell_line(["scripts/test.sh", *words])
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: commands.interrupted.set())
    with contextlib.suppress(KeyboardInterrupt):
        run.run()
    if commands.interrupted.is_set():
        report.fail("the run was interrupted", repetition)
    if os.environ.get("CI") == "true" and report.omissions and not report.failures:
        report.fail("with CI=true, nothing may be left out", f"CI=true {repetition}")
    report.print_summary()
    return 1 if report.failures else 0


sys.exit(main(sys.argv[1:]))
