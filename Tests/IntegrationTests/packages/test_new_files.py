"""scripts/check_new_files.py in a small repository: types, C, and the list of exempt files."""

import subprocess

import pytest

import harness

pytestmark = [pytest.mark.long, pytest.mark.skipif(harness.TESTING_REFERENCE, reason="about our scripts only")]
UNTYPED = "def twice(number):\n    return 2 * number\n"
UNUSED = "int one(void) {\n    int unused;\n    return 1;\n}\n"
EXEMPT = "scripts/old.py\nSources/old.c\n"


@pytest.mark.parametrize("files, finding", [
    ({"scripts/new.py": "import old\n\nprint(old.twice(2))\n", "Tests/test_new.py": UNTYPED,
      "Sources/new.c": '#include "new.h"\n\nint two(void) { return 2 * one(); }\n',
      "Sources/include/new.h": "static inline int one(void) { return 1; }\n"}, None),
    ({"scripts/runner/new.py": UNTYPED}, "missing a type annotation"),
    ({"scripts/new": f"#!/usr/bin/env python3\n{UNTYPED}"}, "missing a type annotation"),
    ({"scripts/new.py": 'count: int = "one"\n'}, "Incompatible types"),
    ({"Sources/new.c": UNUSED}, "unused variable"),
    ({"Tests/new.h": "int  one(void);\n"}, "clang-formatted"),
    ({"scripts/new.py": UNTYPED, "scripts/exempt.txt": EXEMPT + "scripts/new.py\n"}, "may only shrink"),
    ({"scripts/exempt.txt": "scripts/old.py\n"}, "unused variable"),
    ({"scripts/old.py": None}, "does not exist"),
], ids=["clean", "no types", "shebang", "wrong type", "warning", "format", "longer list", "shorter list",
        "deleted file"])
def test_change(tmp_path, files, finding):
    def commit(texts):
        for name, text in texts.items():
            path = tmp_path / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.unlink() if text is None else path.write_text(text)
        for words in (["init"], ["add", "."], ["-c", "user.name=test", "-c", "user.email=", "commit", "-m", "change"]):
            subprocess.run(["git", *words], cwd=tmp_path, check=True, capture_output=True)

    commit({"scripts/old.py": UNTYPED, "Sources/old.c": UNUSED, "scripts/exempt.txt": EXEMPT})
    commit(files)
    with harness.locked("venv-lint"):
        tools = harness.run([str(harness.ROOT / "scripts/venv.sh"), "lint"], seconds=300, check=True).stdout.strip()
    done = subprocess.run([f"{tools}/bin/python", harness.ROOT / "scripts/check_new_files.py"], cwd=tmp_path,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    assert done.returncode == (1 if finding else 0) and (finding or "") in done.stdout, done.stdout
