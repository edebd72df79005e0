"""Runs the integration tests by pytest, and reads their results from its log of reports."""

import json
import os
import pathlib
import re
import tempfile

import commands
import machine

FOLDER = "Tests/IntegrationTests"
PYTEST = ".build/venv/bin/pytest"
WORKERS_MAX = 16
# Each test has a limit of its own. On a slow and busy machine, all of them together take more than an hour.
LIMIT_SECONDS = 4 * commands.LIMIT_SECONDS
# The exit code of pytest if no test has the chosen markers.
NO_TESTS = "exit code 5"


def side_by_side():
    """Returns the options of pytest for as many tests at once as suit this machine now.

    Most tests wait much of their time, for elections, timeouts and ends of leases. So an idle core takes six, and
    a core with other work two. CI has its machine to itself, and a short disturbance must not slow its whole run."""
    if not (workers := os.environ.get("ETCD_SWIFT_WORKERS")):
        cores = machine.usable_cores()
        idle = cores if os.environ.get("CI") == "true" else min(cores, machine.idle_cores())
        workers = min(2 * cores + 4 * idle, WORKERS_MAX)
    print(f"{workers} tests run at once; ETCD_SWIFT_WORKERS sets another number.")
    return ["-n", str(workers), "--dist", "loadgroup", "--no-loadscope-reorder",
            # A new process would give a second attempt to the test that has killed the old one.
            "--max-worker-restart=0"]


def smoke_files():
    """Returns the files with smoke tests. The others may import packages that this run has not installed."""
    return sorted(path.relative_to(FOLDER) for path in pathlib.Path(FOLDER).glob("*/test_*.py")
                  if "mark.smoke" in path.read_text())


def compile_tests(paths, environment):
    """Fills `__pycache__`. Otherwise every process of pytest compiles all tests, which takes each three seconds.
    The run itself reports the errors."""
    commands.run([PYTEST, "--collect-only", "-qq", *(f"{FOLDER}/{path}" for path in paths)], captures=True,
                 environment={**environment, "PYTHONDONTWRITEBYTECODE": ""})


def run(stage, paths, markers, environment, options=(), may_be_empty=False):
    """Runs the tests of `paths`, which are below FOLDER, that the expression `markers` selects."""
    words = [PYTEST, "-q", "-rfE", "--continue-on-collection-errors", "-m", markers, *options,
             *(f"{FOLDER}/{path}" for path in paths)]
    with tempfile.NamedTemporaryFile("r") as log:
        error = commands.run([*words, f"--report-log={log.name}"], LIMIT_SECONDS, environment=environment).error
        reports = [json.loads(line) for line in log if line.endswith("\n")]
    # A test has a report for its setup, its call and its teardown. The worst one counts.
    results = {}
    for report in reports:
        outcome = report.get("outcome")
        if outcome in ("failed", "skipped") or outcome and report.get("when") == "call":
            test = without_group(report["nodeid"])
            if results.get(test, {}).get("outcome") != "failed":
                results[test] = report
    for test, report in results.items():
        if report["outcome"] == "passed":
            stage.passed += 1
        elif report["outcome"] == "skipped":
            stage.skips.append(report["longrepr"][2].removeprefix("Skipped: "))
        else:
            stage.fail(reason_of(report), commands.shell_line([PYTEST, f"{FOLDER}/{test}"], environment))
    is_explained = (error == NO_TESTS and may_be_empty) or (error == "exit code 1" and stage.failures)
    if error and not is_explained:
        stage.fail(f"pytest has failed: {error}", commands.shell_line(words, environment))
    elif not results and not may_be_empty:
        stage.fail("pytest has run no test", commands.shell_line(words, environment))
    elif any(report.get("when") == "???" for report in reports):
        stage.fail("a process of pytest has died, so that some tests have not run",
                   commands.shell_line(words, environment))


def without_group(test):
    """Removes the name of the group, which pytest-xdist appends to the name of a test."""
    return re.sub(r"@[^@\]]*$", "", test)


def reason_of(report):
    details = report["longrepr"]
    if isinstance(details, dict) and details.get("reprcrash"):
        return details["reprcrash"]["message"]
    return str(details).strip().rpartition("\n")[2]
