"""Runs the programs of a stage, each within a time limit."""

import contextlib
import os
import shlex
import signal
import subprocess
import sys
import tempfile
import threading
import time
from typing import NamedTuple

CORES = len(os.sched_getaffinity(0))
# For builds and whole runs of tests. A single test has a much shorter limit of its own.
LIMIT_SECONDS = 3600
GRACE_SECONDS = 15

# Set by SIGINT and SIGTERM. Programs are then ended, and their results so far reach the summary.
interrupted = threading.Event()


class Result(NamedTuple):
    # How the program has ended if it has failed, such as "exit code 1"; otherwise None.
    error: object
    # Empty unless the output was captured.
    output: str


def run(words, seconds=LIMIT_SECONDS, captures=False, environment=None):
    """Runs a program to its end. Its output and its errors go to ours, unless they are captured."""
    if interrupted.is_set():
        raise KeyboardInterrupt
    # A file, because a pipe stays open as long as any process lives that the program has started.
    with tempfile.TemporaryFile("w+", errors="replace") as file:
        try:
            process = subprocess.Popen(
                words, stdin=subprocess.DEVNULL, stdout=file if captures else sys.stdout,
                stderr=subprocess.STDOUT, env={**os.environ, **(environment or {})})
        except OSError as reason:
            return Result(str(reason), "")
        error = _wait(process, seconds)
        file.seek(0)
        return Result(error, file.read())


def _wait(process, seconds):
    """Returns the error of a process, which is ended at its limit or when the run is interrupted."""
    deadline = time.monotonic() + seconds
    while not interrupted.is_set() and time.monotonic() < deadline:
        with contextlib.suppress(subprocess.TimeoutExpired):
            code = process.wait(0.2)
            return f"exit code {code}" if code > 0 else signal.strsignal(-code) if code else None
    # SIGINT lets pytest and SwiftPM stop what they have started.
    process.send_signal(signal.SIGINT)
    with contextlib.suppress(subprocess.TimeoutExpired):
        process.wait(GRACE_SECONDS)
    process.kill()
    process.wait()
    return "interrupted" if interrupted.is_set() else f"no end within {seconds} s"


def step(stage, *words, seconds=LIMIT_SECONDS, captures=False, environment=None):
    """Runs a program that must succeed, and returns whether it has."""
    result = run(words, seconds, captures, environment)
    if result.error:
        print(result.output, end="")
        stage.fail(f"{stage.name}: {result.error}", shell_line(words, environment))
    return not result.error


def shell_line(words, environment=None):
    settings = [f"{name}={shlex.quote(value)}" for name, value in (environment or {}).items()]
    return " ".join([*settings, shlex.join(map(str, words))])
