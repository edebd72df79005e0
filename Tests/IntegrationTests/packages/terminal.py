"""A shell in which the blocks of a document are typed, and the comparison of what it shows."""

import os
import re
import subprocess

import harness

# What differs from run to run. Tables pad an ID that has fewer digits than the others.
VARYING = [(r"\b[0-9a-f]{10,20}\b", "ID"), (r"│ +ID │", "│ ID │"), (r"took = \S+", "took"),
           (r"\d{4}-\d\d-\d\dT[\d:.]+Z", "TIME"), (r"8080': \d+", "8080': COUNT"),
           # A member on a slow disk retries its own first writes, which use up indexes of the v2 store.
           (r'Index":\d+', 'Index":NUMBER')]


class Terminal:
    """A shell whose processes end with it."""

    def __init__(self, network, directory, name):
        self.output = directory / name
        with open(self.output, "wb") as output:
            self.shell = subprocess.Popen(
                [*network.inside, "unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "bash"],
                # curl shows its progress unless its output goes to a terminal.
                env=dict(os.environ, CURL_HOME=str(directory)), cwd=directory, text=True,
                stdin=subprocess.PIPE, stdout=output, stderr=output, preexec_fn=harness._die_with_parent)
        self.seen = 0

    def enter(self, text):
        self.shell.stdin.write(text)
        self.shell.stdin.flush()

    def run(self, text):
        """Returns what the commands print, when all have ended."""
        self.enter(text + "\necho; echo DONE\n")
        harness.eventually(lambda: self.new().endswith("\nDONE\n"), 120, f"the end of {text}")
        shown = self.new().removesuffix("\nDONE\n")
        self.seen = self.output.stat().st_size
        return shown

    def new(self):
        """Returns the output that no test has seen yet."""
        return self.output.read_bytes()[self.seen:].decode()

    def close(self):
        self.shell.kill()
        self.shell.wait()


def plain(text):
    """Returns the lines without their varying parts. They are sorted, because members are listed by their IDs."""
    for pattern, name in VARYING:
        text = re.sub(pattern, name, text)
    return sorted(text.strip().splitlines())
