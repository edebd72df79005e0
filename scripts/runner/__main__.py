"""Usage: scripts/test.sh [all] [STAGE]...

Without arguments, runs lint, swift and smoke, on one debug build. CI runs that, and then shipped. No
failure ends the run, and no test gets a second attempt. A warning of the compiler is a failure. What
this machine cannot run is left out and named; with CI=true, that is a failure.

  lint         the rules of the sources, and their format
  swift        the Swift tests, among them a few seeds of the simulator
  smoke        about a hundred integration tests, on the debug program
  shipped      simulation and integration, on release builds; as root, it installs many packages
  simulation   fixed seeds of the simulator
  integration  the shipped program with real clients and etcd, or the one that ETCD_SWIFT_BINARY names
  {folders}
               only that folder of the integration tests
  all          adds the long integration tests; alone, it runs all stages above, as a release requires
  threads      the thread sanitizer on the Swift tests of concurrent code and on members under load; only on request"""

import concurrent.futures
import contextlib
import os
import signal
import sys
import tempfile

import commands
import compiler_warnings
import integration
import machine
import simulation
import swift_tests
import threads
from report import Report

USAGE = __doc__.format(folders=", ".join(machine.FOLDERS))
DEFAULT = {"lint", "swift", "smoke"}
SHIPPED = {"simulation", "integration"}
WORDS = {"all", "shipped", *DEFAULT, *SHIPPED, *machine.FOLDERS, "threads"}
DEBUG_PRODUCTS = ["etcd-swiftPackageTests", "etcd-swift", "etcd-sim", "EmbeddedReplica"]


class Run:
    def __init__(self, words):
        self.report = Report()
        self.has_long_tests = "all" in words
        self.chosen = {*words} - {"all"} or {*DEFAULT, *(SHIPPED if self.has_long_tests else ())}
        if "shipped" in words:
            self.chosen |= SHIPPED
        self.folders = [name for name in machine.FOLDERS if {name, "integration"} & self.chosen]
        # The program of the integration tests, if the caller has built it.
        self.program = os.environ.get("ETCD_SWIFT_BINARY")
        self.builds_program = bool(self.folders and not self.program)
        self.builds = ["debug"] * bool(self.chosen & {"swift", "smoke", "threads"})
        self.builds += ["release"] * (self.builds_program or "simulation" in self.chosen)
        tests_packages = "packages" in self.folders
        self.kubernetes = machine.missing_kubernetes(self.has_long_tests) if tests_packages else []
        self.makes_debian = tests_packages and machine.IS_DEBIAN and machine.IS_ROOT
        self.needs_pytest = bool(self.folders) or bool(self.chosen & {"smoke", "threads"})
        self.has_pytest = False

    def run(self):
        with self.report.stage("system packages") as stage:
            if not self.prepare_machine(stage):
                return
        has_python = machine.has_python_for_tests()
        if self.needs_pytest and not has_python:
            self.report.omit("the integration tests, because they need Python 3.11 or later, with python3-venv or pip")
        # A build often has work for only one core, so other stages run beside it. The integration tests
        # need the whole machine.
        with concurrent.futures.ThreadPoolExecutor(1) as background:
            # Without these tools, the lint says what it skips, or fails with CI=true.
            tasks = [background.submit(self.install_tools)] if has_python else []
            if "lint" in self.chosen:
                tasks.append(background.submit(self.lint))
            has_debug_build = self.chosen & {"swift", "smoke"} and self.build(
                "debug build", "the tests of the debug build", "debug", DEBUG_PRODUCTS,
                "scripts/swift.sh", "build", "--build-tests")
            if has_debug_build and "swift" in self.chosen:
                tasks.append(background.submit(self.test_swift))
            if "simulation" in self.chosen and self.build_release(
                    "simulator build", "the simulator's runs", "etcd-sim"):
                tasks.append(background.submit(self.simulate))
            has_program = self.folders and self.build_program()
            # Python runs signal handlers only in the main thread, and a signal that another thread
            # receives does not wake it. A wait without a timeout would therefore miss an interruption.
            while concurrent.futures.wait(tasks, timeout=0.2).not_done:
                pass
            for each in tasks:
                each.result()
        if self.has_pytest and has_debug_build and "smoke" in self.chosen:
            self.test_debug_program()
        if self.has_pytest and has_program:
            self.test_program()
        if self.has_pytest and "threads" in self.chosen:
            with self.report.stage("threads") as stage:
                threads.run(stage)

    def prepare_machine(self, stage):
        """Checks the machine, says what the run will install, and installs the system's packages if we may.
        Returns whether the run can go on."""
        lints = "lint" in self.chosen
        if (self.builds or lints) and not commands.step(stage, "scripts/requirements.sh", *self.builds):
            return False
        wanted = []
        if machine.IS_DEBIAN:
            wanted += [package for name in self.chosen for package in machine.STAGES.get(name, "").split()]
            wanted += ["ccache"] * bool(self.builds) + machine.PORTABLE_PROGRAM * self.builds_program
            wanted += machine.packages_of(self.folders, self.has_long_tests)
        wanted = ["--build"] * bool(self.builds) + sorted({*wanted})
        packages = machine.missing(*wanted) if wanted else []
        plan = [text for is_needed, text in [
            (packages, f"system packages, which takes root: {' '.join(packages)}"),
            (lints, "the linters and formatters of PyPI in .build/venv-lint, unless they are there"),
            (self.needs_pytest, "pytest, clients and etcd of PyPI in .build/venv, unless they are there"),
            (self.kubernetes, f"{' '.join(self.kubernetes)} of conda-forge in .build/kubernetes"),
            (self.makes_debian, f"a small Debian system in {tempfile.gettempdir()}, unless it is there")] if is_needed]
        print("\n  - ".join(["This run will install:", *plan]) if plan else "This run installs nothing.")

        # Nothing can be built without the libraries. If we may not install them, the script says what to do.
        needs_libraries = self.builds and machine.missing("--build")
        if needs_libraries or packages and machine.may_install():
            return commands.step(stage, "scripts/install.sh", *wanted) or not needs_libraries
        if packages:
            self.report.omit(f"the installation of {' '.join(packages)}, which takes root or sudo")
        return True

    def install_tools(self):
        """Installs what only the tests need, and no build."""
        with self.report.stage("test tools") as stage:
            if "lint" in self.chosen:
                commands.step(stage, "scripts/venv.sh", "lint", captures=True)
            if not self.needs_pytest:
                return
            needs_few = not self.folders and "threads" not in self.chosen
            self.has_pytest = commands.step(stage, "scripts/venv.sh", *["smoke"] * needs_few, captures=True)
            if not self.has_pytest:
                self.report.omit("the integration tests, because their Python packages are missing")
                return
            if self.kubernetes:
                machine.install_kubernetes(stage, self.kubernetes)
            if self.makes_debian:
                for script in ("debian_mirror.py", "debian_root.py"):
                    commands.step(stage, ".build/venv/bin/python", f"{integration.FOLDER}/packages/{script}",
                                  environment={"PYTHONPATH": f"{integration.FOLDER}/support"})

    def lint(self):
        with self.report.stage("lint") as stage:
            commands.step(stage, "scripts/lint.sh")

    def build(self, name, tests, configuration, products, *words):
        """Runs a build as a stage, and returns whether it has succeeded. If not, notes that `tests` are left out."""
        with self.report.stage(name) as stage:
            if is_built := commands.step(stage, *words):
                compiler_warnings.check(stage, configuration, products)
            else:
                self.report.omit(f"{tests}, because the {name} has failed")
        if stage.failures:
            self.report.advice = commands.run(["scripts/versions.sh", "advise"], captures=True).output
        return is_built

    def build_release(self, name, tests, product):
        return self.build(name, tests, "release", [product],
                          "scripts/swift.sh", "build", "-c", "release", "--product", product)

    def test_swift(self):
        with self.report.stage("Swift tests") as stage:
            swift_tests.run(stage)
            swift_tests.run_programs(stage)

    def simulate(self):
        with self.report.stage("simulator") as stage:
            simulation.run(stage)

    def build_program(self):
        """Sets `program`, and returns whether it exists."""
        if self.program:
            self.report.omit(f"the release build, because ETCD_SWIFT_BINARY names {self.program}")
            return True
        if machine.IS_DEBIAN and not machine.missing(*machine.PORTABLE_PROGRAM):
            self.program = ".build/portable/etcd-swift"
            return self.build("release build", "the integration tests", "release", ["etcd-swift"], "scripts/build.sh")
        self.report.omit(
            f"the portable program, which needs Debian with {' and '.join(machine.PORTABLE_PROGRAM)}; "
            "the ordinary one takes its place")
        self.program = ".build/release/etcd-swift"
        return self.build_release("release build", "the integration tests", "etcd-swift")

    def test_debug_program(self):
        environment = {"ETCD_SWIFT_BINARY": os.path.abspath(".build/debug/etcd-swift")}
        with self.report.stage("smoke tests") as stage:
            files = integration.smoke_files()
            integration.compile_tests(files, environment)
            integration.run(stage, files, "smoke and not long and not alone", environment, integration.side_by_side())

    def test_program(self):
        environment = {"ETCD_SWIFT_BINARY": os.path.abspath(self.program)}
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
            hint = "; a run without arguments has replaced it" * (word == "quick")
            print(f"unknown stage {word}{hint}\n\n{USAGE}", file=sys.stderr)
            return 2
    run = Run(words)
    if not words:
        print("This run has a debug build with the lint beside it, the Swift tests, and the smoke tests. In a fresh\n"
              "clone on two cores, it takes 15 to 30 minutes. `scripts/test.sh shipped` runs the rest of CI.")
    report, repetition = run.report, commands.shell_line(["scripts/test.sh", *words])
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: commands.interrupted.set())
    with contextlib.suppress(KeyboardInterrupt):
        run.run()
    if commands.interrupted.is_set():
        report.fail("the run was interrupted", repetition)
    if os.environ.get("CI") == "true" and report.omissions and not report.failures:
        report.fail("with CI=true, nothing may be left out", f"CI=true {repetition}")
    if run.needs_pytest and not report.failures and not any(stage.passed for stage in report.stages):
        report.fail("no test has run", repetition)
    report.print_summary()
    return 1 if report.failures else 0


sys.exit(main(sys.argv[1:]))
