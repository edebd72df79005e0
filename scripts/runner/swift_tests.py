"""Runs the Swift tests of a debug build: each test target in a process of its own, and several processes
at once. A test that crashes or hangs ends only its process; a new one runs the tests after it."""

import concurrent.futures
import json
import re
import tempfile
import time

import commands

# A test that hangs ends its process sooner (TestSupport/OneAtATime.swift).
TARGET_SECONDS = 1800
PROGRAM_SECONDS = 300


def program(folder=".build"):
    return [f"{folder}/debug/etcd-swiftPackageTests.xctest", "--testing-library", "swift-testing"]


def run(stage):
    listing = commands.run([*program(), "--list-tests"], TARGET_SECONDS, captures=True)
    # The longest target begins first, so that it does not run alone at the end.
    targets = sorted({*re.findall(r"(?m)^(\w+)\.", listing.output)}, key=lambda name: (name != "SimulationTests", name))
    if listing.error or not targets:
        print(listing.output)
        stage.fail(f"cannot list the Swift tests: {listing.error or 'there are none'}", "scripts/swift.sh test list")
        return
    # One more than the cores, because some tests wait for the disk or for a timeout.
    with concurrent.futures.ThreadPoolExecutor(commands.CORES + 1) as pool:
        for number, target in enumerate(pool.map(lambda name: Selection(name, f"^{name}\\.").run(), targets), 1):
            target.add_to(stage, f"[{number}/{len(targets)}] ")


def run_programs(stage):
    """Starts the programs of the debug build. The second start of the example of Sources/README.md must
    find what the first one has written."""
    example = ".build/debug/EmbeddedReplica"
    for line in [".build/debug/etcd-swift --version",
                 f'd=$(mktemp -d) && trap "rm -r $d" EXIT && {example} $d && {example} $d | grep -x "start 2"']:
        stage.passed += commands.step(stage, "sh", "-c", line, seconds=PROGRAM_SECONDS)


def pattern(test):
    """Returns the filter for a test, whose identifier is like `Target.Suite/name()/File.swift:9:5`."""
    return "^" + re.escape(test.rsplit("/", 1)[0])


class Selection:
    """The tests that match a filter, such as those of one target, in the debug build below `folder`."""

    def __init__(self, name, expression, folder=".build", environment=None):
        self.name, self.expression = name, expression
        self.words, self.environment = [*program(folder), "--no-parallel"], environment
        # By the identifier of a test.
        self.started, self.problems, self.skips = set(), {}, {}
        # What the processes with a failure have printed, except the lines about progress.
        self.output = ""
        self.seconds = 0

    def run(self):
        began = time.monotonic()
        while self._run_remaining_tests() and not commands.interrupted.is_set():
            pass
        self.seconds = time.monotonic() - began
        return self

    def add_to(self, stage, progress=""):
        passed = len(self.started - self.problems.keys())
        print(f"{self.output}{progress}{self.name}: {passed} of {len(self.started)} tests have passed "
              f"in {self.seconds:.0f} s")
        stage.passed += passed
        stage.skips += self.skips.values()
        for test, problem in self.problems.items():
            stage.fail(problem, self._command(pattern(test) if test else self.expression))

    def _command(self, expression):
        words = self.words if self.environment else ["scripts/swift.sh", "test"]
        return commands.shell_line([*words, "--filter", expression], self.environment)

    def _run_remaining_tests(self):
        """Runs one process. Returns whether it has ended in a test, so that others may be left."""
        earlier = {*self.started, *self.skips}
        done = [word for test in earlier for word in ("--skip", pattern(test))]
        with tempfile.NamedTemporaryFile("r") as events:
            result = commands.run(
                [*self.words, "--filter", self.expression, *done,
                 "--event-stream-output-path", events.name, "--event-stream-version", "0"],
                TARGET_SECONDS, captures=True, environment=self.environment)
            running, has_issues = self._read([json.loads(line) for line in events if line.endswith("\n")])
        if result.error or running or has_issues:
            self.output += re.sub(r"(?m)^[◇✔] .*\n", "", result.output)
        fatal = re.search(r"(?m)^.*(Fatal error|Precondition failed).*$", result.output)
        reason = fatal[0] if fatal else result.error or "exit code 0"
        if running:
            self.problems[running] = f"the process has ended in a test: {reason}"
        elif result.error and not has_issues:
            self.problems[None] = f"{self.name} has failed outside its tests: {reason}"
        return running is not None and running not in earlier

    def _read(self, records):
        """Takes in the event stream of Swift Testing. Returns the test that has not ended, if there is
        one, and whether an issue was recorded."""
        payloads = [record["payload"] for record in records]
        functions = {payload["id"] for payload in payloads if payload["kind"] == "function"}
        running, has_issues = None, False
        for event in payloads:
            kind, test = event["kind"], event.get("testID")
            text = " ".join(message["text"] for message in event.get("messages", []))
            if kind == "issueRecorded":
                has_issues = True
                self.problems.setdefault(test, text)
            elif test not in functions:
                continue
            elif kind == "testStarted":
                running = test
                self.started.add(test)
            elif kind == "testEnded":
                running = None
            elif kind == "testSkipped":
                self.skips[test] = text.rpartition(" skipped: ")[2].strip('"')
        return running, has_issues
