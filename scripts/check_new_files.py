"""Type-checks the Python files outside Tests, and lints all C files, except those in scripts/exempt.txt.
Usage: check_new_files.py, at the top of the repository, with the Python that has mypy and clang-format."""

import re
import subprocess
import sys
from pathlib import Path

EXEMPT = Path("scripts/exempt.txt")
FOLDERS = (".ci", ".github", "config", "packaging", "scripts", "Sources", "Tests")
TOOLS = Path(sys.executable).parent
# A new file may import and call the exempt ones, which have no types.
MYPY = ["--strict", "--follow-imports=silent", "--allow-untyped-calls", "--no-error-summary", "--cache-dir=.build/mypy"]
C_STYLE = "{BasedOnStyle: LLVM, IndentWidth: 4, ColumnLimit: 100, AllowShortIfStatementsOnASingleLine: WithoutElse}"
C_WARNINGS = ["-Wall", "-Wextra", "-Wshadow", "-Wconversion", "-Wformat=2", "-Werror"]


def entries(text: str) -> set[Path]:
    return {Path(line) for line in text.splitlines() if line and not line.startswith("#")}


def git(*words: str) -> str:
    return subprocess.run(["git", *words], capture_output=True, text=True).stdout


def list_problems(exempt: set[Path]) -> list[str]:
    """Each entry must be a file, and must be in every committed version of the list."""
    problems = [f"{EXEMPT}: {path} does not exist; delete the line" for path in sorted(exempt) if not path.exists()]
    if git("rev-parse", "--is-shallow-repository").strip() != "false":
        print(f"the history is incomplete, so additions to {EXEMPT} may go unnoticed", flush=True)
    added: set[Path] = set()
    for commit in git("log", "--format=%H", "--", str(EXEMPT)).split():
        added |= exempt - entries(git("show", f"{commit}:./{EXEMPT}"))
    return problems + [f"{EXEMPT}: {path} was added, but the list may only shrink" for path in sorted(added)]


def is_python(path: Path) -> bool:
    if path.suffix or not path.is_file():
        return path.suffix == ".py"
    return re.match(rb"#!.*python", path.read_bytes()) is not None


def commands(path: Path) -> list[list[str | Path]]:
    """Returns the commands that check a file."""
    if path.parts[0] != "Tests" and is_python(path):
        return [[TOOLS / "mypy", *MYPY, path]]
    if path.suffix in (".c", ".h"):
        language = "c" if path.suffix == ".c" else "c-header"
        return [[TOOLS / "clang-format", "--dry-run", "--Werror", f"--style={C_STYLE}", path],
                ["clang", "-fsyntax-only", *C_WARNINGS, "-I", path.parent / "include", "-x", language, path]]
    return []


def main() -> int:
    exempt = entries(EXEMPT.read_text())
    problems = list_problems(exempt)
    for problem in problems:
        print(problem, flush=True)
    files = {path for folder in FOLDERS for path in Path(folder).rglob("*")} - exempt
    codes = [subprocess.run(command).returncode for path in sorted(files) for command in commands(path)]
    return 1 if problems or any(codes) else 0


if __name__ == "__main__":
    sys.exit(main())
