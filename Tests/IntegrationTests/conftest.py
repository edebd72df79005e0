"""What every test file shares: members are stopped after the test that forgot to, a failure shows
the end of every running member's log, tests that share servers run in one process, a quarter of the tests
run our servers with many threads, long tests run only on request, and a skip needs a listed reason."""

import collections
import gc
import math
import os
import random
import re
import signal
import subprocess
import zlib

import pytest

import harness
import skips
from small_disk import SmallDisk

# The failed assertions of these modules show their values, as those of tests do.
pytest.register_assert_rewrite("auth_tools", "backup_tools", "package_tools")

REPEATED_TIMEOUT_SECONDS = 60
# One in this many tests runs with harness.MANY_THREADS.
MANY_THREADS_SHARE = 4
# Of the tests that are not long, one in this many runs `diagnose` on the first cluster that has recovered.
DIAGNOSED_SHARE = 5


@pytest.hookimpl(tryfirst=True)
def pytest_sessionstart():
    advice = "run `swift build`, or name a program by ETCD_SWIFT_BINARY"
    if not os.access(harness.OURS, os.X_OK):
        raise pytest.UsageError(f"there is no program {harness.OURS}: {advice}")
    if not os.environ.get("ETCD_SWIFT_BINARY") and (source := source_changed_since_build()):
        raise pytest.UsageError(f"{source} has changed since {harness.OURS} was built: {advice}")


def source_changed_since_build():
    # If a change does not affect the program, the next build writes only SwiftPM's database.
    built = max(os.path.getmtime(path) for path in (harness.OURS, *harness.ROOT.glob(".build/build.db")))
    return next((path for path in harness.ROOT.glob("Sources/**/[!.]*.*")
                 if path.suffix != ".md" and path.stat().st_mtime > built), None)


def pytest_report_header(config):
    lines = [f"program under test: {harness.OURS}; reference: {harness.REFERENCE}"]
    if not markers_decide_on_long_tests(config):
        lines.append("long tests run only if you name them as FILE::TEST, or pass -m 'long or not long'")
    return lines


def markers_decide_on_long_tests(config):
    return re.search(r"\b(long|alone)\b", config.option.markexpr)


def deselect_long_tests(config, items):
    """Removes the long tests, except those that the command line names."""
    named = {((config.invocation_params.dir / path).resolve(), name)
             for path, _, name in (argument.partition("::") for argument in config.args)}
    omitted = {item for item in items if (item.get_closest_marker("long") or item.get_closest_marker("alone"))
               and named.isdisjoint((item.path.resolve(), name) for name in (item.name, item.originalname))}
    config.hook.pytest_deselected(items=[*omitted])
    items[:] = [item for item in items if item not in omitted]


@pytest.hookimpl(wrapper=True)
def pytest_collection():
    """Modules and tests live as long as the process, so Python's garbage collector need not look at them."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.enable()


@pytest.hookimpl(wrapper=True)
def pytest_pycollect_makeitem():
    """Marks the long cases of a test with `long_except`. A wrong ID would make all of them long."""
    cases = yield
    if cases and isinstance(cases, list) and (marker := cases[0].get_closest_marker("long_except")):
        ids = [case.callspec.id for case in cases]
        if unknown := {*marker.args} - {*ids}:
            pytest.fail(f"{cases[0].originalname} has no cases {sorted(unknown)}, only {ids}", pytrace=False)
        for case in cases:
            if case.callspec.id not in marker.args:
                case.add_marker(pytest.mark.long)
    return cases


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config, items):
    if not markers_decide_on_long_tests(config):
        deselect_long_tests(config, items)
    # The longest tests and the groups run first, so that no worker is left alone with them at the end. Files with many
    # tests run last, because they are mostly tables of quick cases.
    sizes = collections.Counter(item.path for item in items)
    items.sort(key=lambda item: (item.path.name != "test_runbooks.py",
                                 item.path.parent.name not in ("clients", "consistency", "packages"),
                                 not shared_by(item), sizes[item.path]))
    for item in items:
        if (group := shared_by(item)) and item.get_closest_marker("xdist_group") is None:
            item.add_marker(pytest.mark.xdist_group(group))


def shared_by(item):
    """Returns the module and its fixtures that this test shares with others; empty if it shares none."""
    parameters = getattr(item, "callspec", None)
    names = [f"{name}={parameters.params[name]}" if parameters and name in parameters.params else name
             for name, definitions in sorted(item._fixtureinfo.name2fixturedefs.items())
             if definitions[-1].scope == "module"]
    return " ".join([item.path.name, *names]) if names else ""


def threads_of(item):
    """Returns GOMAXPROCS for our servers in this test, or None. The name of the test decides, so the number is
    the same in every run. The tests that share servers go by the name of their file, since any may start them."""
    if chosen := os.environ.get("ETCD_SWIFT_THREADS"):
        return int(chosen)
    name = item.path.name if shared_by(item) else f"{item.path.name}::{item.name}"
    if item.get_closest_marker("many_threads") or zlib.crc32(name.encode()) % MANY_THREADS_SHARE == 0:
        return harness.MANY_THREADS
    return None


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item):
    # Tests that share a cluster draw different keys. The node ID is no seed, because xdist changes it.
    random.seed(f"{harness.SEED} {item.path.name} {item.name}")
    is_thorough = item.get_closest_marker("long") or os.environ.get("ETCD_SWIFT_DIAGNOSE")
    is_chosen = zlib.crc32(item.name.encode()) % DIAGNOSED_SHARE == 0
    harness.diagnoses = 0 if harness.TESTING_REFERENCE else math.inf if is_thorough else int(is_chosen)
    marker = item.get_closest_marker("release")
    harness.release = marker.args[0] if marker else None
    harness.threads = threads_of(item)
    # pytest-timeout interrupts a test once, which may then hang again while it waits for its threads.
    signal.setitimer(signal.ITIMER_REAL, signal.getitimer(signal.ITIMER_REAL)[0], REPEATED_TIMEOUT_SECONDS)


def without_unlisted_skip(report):
    """Turns the report of an expected failure, or of a skip that is not allowed, into a failure."""
    if not report.skipped:
        return report
    if hasattr(report, "wasxfail"):
        del report.wasxfail
    elif skips.is_allowed(reason := report.longrepr[2].removeprefix("Skipped: ")):
        return report
    else:
        report.longrepr = f"skipped for a reason that support/skips.py does not allow here: {reason}"
    report.outcome = "failed"
    return report


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector):
    report = yield
    # pytest wraps the error of an import.
    if report.failed and (module := skips.missing_module(report.call.excinfo.value.__cause__)):
        report.outcome, report.longrepr = "skipped", (str(collector.path), 0, f"Skipped: needs {module}")
    return without_unlisted_skip(report)


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport(item, call):
    report = yield
    if call.excinfo and (missing := skips.missing_program(call.excinfo) or skips.missing_module(call.excinfo.value)):
        report.outcome, report.longrepr = "skipped", (str(item.path), 0, f"Skipped: needs {missing}")
    if without_unlisted_skip(report).failed:
        if harness.threads:
            report.sections.append(("threads", f"our members and proxies had GOMAXPROCS={harness.threads}"))
        for member in harness.running:
            if os.path.exists(member.log_path):
                report.sections.append((f"log of {member.name} ({member.log_path})",
                                        member.log_tail()))
    return report


@pytest.fixture
def start():
    """Yields a function (name=, binary=, flags=) that returns a serving member, which is closed after the test."""
    members = []

    def begin(**arguments):
        member = harness.single(**arguments)
        members.append(member)
        return member
    yield begin
    for member in members:
        member.close()


@pytest.fixture
def saved(tmp_path, monkeypatch):
    """The directory in which an undo or an import saves its keys."""
    (tmp_path / "saved-keys").mkdir()
    monkeypatch.setenv("TMPDIR", str(tmp_path / "saved-keys"))
    return tmp_path / "saved-keys"


@pytest.fixture
def closing():
    """Yields a function that registers an object to be closed after the test, even if the test fails."""
    things = []

    def keep(thing):
        things.append(thing)
        return thing
    yield keep
    for thing in reversed(things):
        if isinstance(thing, subprocess.Popen):
            if thing.poll() is None:
                thing.kill()
            thing.wait()
        else:
            thing.close()


@pytest.fixture
def disk(tmp_path):
    small = SmallDisk(str(tmp_path))
    try:
        if not small.usable:
            pytest.skip("needs mount namespaces (root, or user namespaces)")
        yield small
    finally:
        small.close()


@pytest.fixture(scope="session")
def reference():
    """Returns the path of the reference etcd; tests that compare are skipped without one."""
    if not os.access(harness.REFERENCE, os.X_OK):
        pytest.skip("needs etcd 3.4 (Debian 12's etcd-server and etcd-client)")
    return harness.REFERENCE
