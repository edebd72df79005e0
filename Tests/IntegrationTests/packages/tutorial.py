"""The Chinese tutorial, packaging/README.zh.md: its blocks and what they show."""

import re
import typing

import harness

TEXT = (harness.ROOT / "packaging/README.zh.md").read_text()


class Block(typing.NamedTuple):
    # The comment before it: a name for commands, and the terminal if it is not the first one.
    mark: str
    # sh, text for output, or the language of a file.
    kind: str
    text: str


BLOCKS = [Block(*match) for match in
          re.findall(r"(?:<!-- (?:runbook )?([^>]*?) -->\n+)?```(\w+)\n(.*?)```", TEXT, re.S)]
NAMED = {block.mark: block.text for block in BLOCKS if block.kind != "text"}
# The first column of the table of errors.
ERRORS = re.findall(r"(?m)^\| `([^`]+)` \|", TEXT)
# The command that a user of the tarball repeats in each terminal.
PATH = re.search(r"(?m)^export PATH=.*\n", NAMED["tarball"])[0]
