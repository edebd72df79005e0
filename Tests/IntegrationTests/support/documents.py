"""The commands and outputs that the README and the manual print, and the check that they are true.

A comment before a block of a page gives it a name:

    <!-- runbook NAME -->   commands for machines with the package; test_runbooks.py runs them
    <!-- example NAME -->   commands that need no special machine
    <!-- output NAME -->    output that a test brings about by its own means, such as that of a failure

A block of the language `text` that follows commands is their output. Prose may stand between the two."""

import re
import typing

import harness

MANUAL = harness.ROOT / "packaging/manual"
ENGLISH_PAGES = sorted(page for page in MANUAL.rglob("*.md") if not page.name.endswith(".zh.md"))
FENCED = re.compile(r"^(?:<!-- (runbook|example|output) ([\w-]+)[^>]*-->\n+)?```(\w*)\n(.*?)^```$", re.S | re.M)
# What differs from run to run: the architecture, IDs and hashes, durations and sizes, other numbers, and the
# padding of tables.
VARYING = [("linux/arm64", "linux/amd64"),
           (r"\b(?=[a-f]*\d)[0-9a-f]{6,}\b|\b[a-f]{6,16}\b", "0"), (r"\d+(\.\d+)? ?([nµm]?s|[kKMG]?i?B)\b", "0"),
           (r"\d+(\.\d+)*(e\+\d+)?", "0"), (r"([-─ \t])\1+", r"\1"), (r"\s+", " ")]


class Block(typing.NamedTuple):
    # runbook, example or output; empty for a block without a name.
    kind: str
    name: str
    commands: str
    # None if the page shows no output.
    output: str | None


def blocks(page):
    """Returns the blocks of a page in order, each with the output that follows it."""
    found = []
    for kind, name, language, text in FENCED.findall(page.read_text()):
        if language != "text":
            found.append(Block(kind, name, text, None))
        elif not kind and found and found[-1].name and found[-1].output is None:
            found[-1] = found[-1]._replace(output=text)
        else:
            found.append(Block(kind, name, "", text))
    return found


NAMED = {block.name: block for page in ENGLISH_PAGES for block in blocks(page) if block.name}


def _normalized(line):
    # A number alone on its line is a result, such as a value or an HTTP status.
    if not line.isdigit():
        for pattern, replacement in VARYING:
            line = re.sub(pattern, replacement, line)
    return line


def _lines(text):
    return [_normalized(line.strip()) for line in text.splitlines() if line.strip()]


def assert_shows(name, printed):
    """Fails unless the commands have printed what the manual shows for the block, if it shows anything.

    The order of lines does not count, because members are listed by their IDs. In the manual, `...` stands for
    any text within a line, and as a line of its own for any other lines."""
    documented = NAMED[name].output
    if documented is None:
        return
    expected, unexplained = _lines(documented), _lines(printed)
    # Lines with `...` come last, so that they do not take the line of a complete one.
    for line in sorted((line for line in expected if line != "..."), key=lambda line: "..." in line):
        pattern = ".*".join(re.escape(part.strip()) for part in line.split("..."))
        match = next((each for each in unexplained if re.fullmatch(pattern, each)), None)
        assert match, f"the manual shows {line!r} for the block {name}, but the output is:\n{printed}"
        unexplained.remove(match)
    assert "..." in expected or not unexplained, f"the manual omits output of the block {name}:\n{printed}"
