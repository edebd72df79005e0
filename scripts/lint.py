"""The rules of the house as code; prints every violation and exits 1 if there is one."""

import pathlib
import re
import sys

MANIFEST = pathlib.Path("Package.swift").read_text()
# The targets in the order of the manifest. A module imports only those before it.
TARGETS = re.findall(r'(?:module|tests|[tT]arget|systemLibrary)\(\s*(?:name: )?"([\w-]+)"', MANIFEST)
# Folders of the code that the simulator runs.
DETERMINISTIC = ("Sources/Foundation/RuntimeCore/", "Sources/Protocols/", "Sources/Storage/",
                 "Sources/Replica/")
# What the deterministic modules may never touch.
BANNED = [
    (r"^\s*(package |public )?import (Foundation|Dispatch|NIO\w*)\b", "import of the outside world"),
    (r"\basync\b|\bawait\b|\bTask\b\s*[.{(]", "concurrency in a deterministic module"),
    (r"\bDate\(\)|\bContinuousClock\b|\bSystemRandomNumberGenerator\b", "time or chance not handed in"),
    (r"\.(shuffled|randomElement)\(\)", "chance not handed in"),
]
ANYWHERE = [
    (r"\b(TODO|FIXME|XXX)\b", "left open"),
    (r"\bfatalError\(", "use precondition for our bugs, errors for the world's"),
    (r"^\s*public\b", "nothing is public: we ship a program"),
    (r"\bMutex\b", "slow with many threads: use Locked"),
    (r"(^|\{|case .*:| in)\s*\([^()]*,[^()]*\) = \(", "assign each variable on a line of its own"),
    (r"\.(relaxed|acquiring|releasing|acquiringAndReleasing)\b",
     "no test shows a wrong weak ordering: use .sequentiallyConsistent"),
    (r"\btry!", "a failure that nobody sees"),
    (r"@Suite\b(?!.*\.oneAtATime)", "a suite needs the trait .oneAtATime"),
]
# Random input that a test cannot repeat, by the suffix of the file. .ruff.toml bans whole modules.
UNSEEDED = {
    ".py": r"urandom|\b(Random|seed)\(\)",
    ".swift": r"SystemRandomNumberGenerator|\b(UUID|shuffled?|random|randomElement)\(\)|\.random\(in:(?!.*using:)",
}
UNCHECKED_LIMIT = 5
LINES_MAX, LINES_WITHOUT_REASON = 1000, 500
COLUMNS = 100

problems = []


def code_lines(text):
    """Lines without comments and without string contents, numbered."""
    for number, line in enumerate(text.splitlines(), 1):
        bare = re.sub(r'"(\\.|[^"\\])*"', '""', line)
        yield number, line, bare.split("//")[0]


def check(path, module):
    text = path.read_text()
    lines = text.splitlines()
    if len(lines) > LINES_MAX:
        problems.append(f"{path}: {len(lines)} lines; split it by noun")
    elif len(lines) > LINES_WITHOUT_REASON and "lines because" not in "\n".join(lines[:12]):
        problems.append(f"{path}: {len(lines)} lines without a reason at its top")
    if not lines or not lines[0].startswith("//"):
        problems.append(f"{path}: does not say at its top what it is for")
    unchecked = 0
    for number, line, code in code_lines(text):
        if len(line) > COLUMNS:
            problems.append(f"{path}:{number}: {len(line)} columns")
        for pattern, why in ANYWHERE:
            if re.search(pattern, code):
                problems.append(f"{path}:{number}: {why}")
        if re.search(r"@unchecked Sendable|nonisolated\(unsafe\)", code):
            unchecked += 1
        if module not in TARGETS:
            continue
        imported = re.match(r"\s*(?:package |@preconcurrency |internal )*import (?:\w+ )?([\w-]+)", code)
        if imported and imported[1] in TARGETS[TARGETS.index(module):]:
            problems.append(f"{path}:{number}: {imported[1]} stands below {module} in Package.swift")
        if str(path).startswith(DETERMINISTIC):
            for pattern, why in BANNED:
                if re.search(pattern, code):
                    problems.append(f"{path}:{number}: {why}")
    return unchecked


def headings(path):
    """The section numbers, the rules and the anchors of a document."""
    lines = [line.lstrip("# ").lower() for line in path.read_text().splitlines() if line.startswith("#")]
    anchors = {re.sub(r"[^\w -]", "", line).replace(" ", "-") for line in lines}
    return {line.split()[0].rstrip(".") for line in lines if line} | set(lines) | anchors


def check_citations():
    """Every document, section, rule and file that a comment or a document names exists."""
    documents = {path.name: headings(path) for folder in ("Sources/Documentation", "packaging/manual")
                 for path in pathlib.Path(folder).rglob("*.md")}
    swift = [path for folder in ("Sources", "Tests") for path in pathlib.Path(folder).rglob("*.swift")]
    files = {path.name for path in swift} | {f"{path.parts[2]}/{path.name}" for path in swift} | {"Package.swift"}
    modules = {path.parts[2] for path in swift}
    number = r"\d+(?:\.\d+)*"
    cited = re.compile(rf"([\w.-]+\.md)((?: {number}(?:(?:,| and| to) {number})*)?)")
    for path in swift + list(pathlib.Path("Sources").rglob("*.md")):
        # A citation may continue on the next line of a comment.
        text = re.sub(r"\n[ \t]*(//[/ ]*)?", " ", path.read_text())
        missing = []
        for name, sections in cited.findall(text):
            if not name.startswith("README."):
                missing += [f"{name} {each}" for each in re.findall(number, sections) or [""]
                            if name not in documents or each and each not in documents[name]]
        # Messages name sections of the manual, as in "see troubleshooting.md#no-login".
        for name, anchor in re.findall(r"(?<![\w/.-])([\w.-]+\.md)#([\w-]+)", text):
            if name in documents and anchor not in documents[name]:
                missing.append(f"{name}#{anchor}")
        for rules in re.findall(r"Ordering\.md,((?: \*[^*]+\*,?)+)", text):
            missing += [f"Ordering.md, {rule}" for rule in re.findall(r"\*([^*]+)\*", rules)
                        if rule.lower() not in documents["Ordering.md"]]
        if path.suffix == ".md":
            for module, name in re.findall(r"`(?:(\w+)/)?(?:\w+/)*([\w+]+\.swift)`", text):
                name = f"{module}/{name}" if module in modules else name
                if name not in files:
                    missing.append(name)
        problems.extend(f"{path}: cites {each.strip()}, which does not exist" for each in missing)


def check_seeds():
    """Tests have no unseeded random input. A Swift string may be random, such as the name of a temporary file."""
    for suffix, pattern in UNSEEDED.items():
        for path in sorted(pathlib.Path("Tests").rglob(f"*{suffix}")):
            for number, line, code in code_lines(path.read_text()):
                if path.parts[1] != "Benchmarks" and re.search(pattern, code if suffix == ".swift" else line):
                    problems.append(f"{path}:{number}: random input without a seed; see Tests/README.md")


def check_test_imports():
    """No Python file imports a test file. Ruff can ban modules only by their whole names."""
    for path in sorted(pathlib.Path("Tests").rglob("*.py")):
        for number, line in enumerate(path.read_text().splitlines(), 1):
            if re.match(r"\s*(from|import) (\w+\.)*(test_\w+|conftest)\b", line):
                problems.append(f"{path}:{number}: imports a test file; see Tests/README.md for shared code")


def main():
    unchecked = 0
    for path in sorted(pathlib.Path("Sources").rglob("*.swift")):
        unchecked += check(path, path.parts[2])
        if not (path.parts[2] in TARGETS and f'"Sources/{path.parts[1]}"' in MANIFEST):
            problems.append(f"{path}: not part of Package.swift")
    for path in sorted(pathlib.Path("Tests").rglob("*.swift")):
        check(path, None)
        # `swift build -c release` builds all targets but the tests, and without support for testing.
        if not path.parts[2].endswith(("Tests", "Fuzzers")) and "@testable" in path.read_text():
            problems.append(f"{path}: only test targets may have @testable imports")
        if path.parts[2] not in TARGETS and "/".join(path.parts[:3]) not in MANIFEST:
            problems.append(f"{path}: not part of Package.swift")
    for path in pathlib.Path("Tests/Simulation/Simulator").rglob("*.swift"):
        if re.search(r"^(package )?import (RuntimePosix|EtcdNet|EtcdTLS|EtcdHTTP|NIO)", path.read_text(), re.M):
            problems.append(f"{path}: the simulator may not touch the real world")
    check_citations()
    check_seeds()
    check_test_imports()
    if unchecked > UNCHECKED_LIMIT:
        problems.append(f"{unchecked} unchecked Sendable claims; {UNCHECKED_LIMIT} are allowed")
    allowed = {"Package.swift", "Sources", "Tests", "config", "packaging", "scripts", "README.md"}
    for child in pathlib.Path(".").iterdir():
        if child.name not in allowed and not child.name.startswith(".") and child.name != "Package.resolved":
            problems.append(f"{child}: does not belong at the top level")
    for problem in problems:
        print(problem)
    sys.exit(1 if problems else 0)


main()
