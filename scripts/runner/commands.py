"""Runs the programs of a stage, each within a time limit."""

import os
import shlex
import signal
import subprocess
import sys
import tempfile
from typing import NamedTuple

CORES = len(os.sched_getaffinity(0))
# For builds and whole runs of tests. A single test has a much shorter limit of its own.
LIMIT_SECONDS = 3600


class Result(NamedTuple):
    # How the program has ended if it has failed, such as "exit code 1"; otherwise None.
    error: object
    # Empty unless the output was captured.
    output: str


def run(words, seconds=LIMIT_SECONDS, captures=False, environment=None):
    """Runs a program to its end. Its output and its errors go to ours, unless they are captured."""
    # A file, because a pipe stays open as long as any process lives that the program has started.
    with tempfile.TemporaryFile("w+", errors="replace") as file:
        try:
            code = subprocess.run(
                words, timeout=seconds, stdin=subprocess.DEVNULL, stdout=file if captures else sys.stdout,
                stderr=subprocess.STDOUT, env={**os.environ, **(environment or {})}).returncode
            error = f"exit code {code}" if code > 0 else signal.strsignal(-code) if code else None
        except subprocess.TimeoutExpired:
            error = f"no end within {seconds} s"
        except OSError as reason:
            error = str(reason)
        file.seek(0)
        return Result(error, file.read())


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
