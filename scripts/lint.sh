#!/bin/bash
# Holds the tree against the rules of Sources/README.md: layering, forbidden code, sizes, links,
# patches, format; and checks all Python, shell, C and JavaScript code. Fast; needs no build.
# Usage: scripts/lint.sh [--no-format]
set -euo pipefail
cd "$(dirname "$0")/.."

# Runs the tool $1 with the option $2 on the files with the suffix $3, and on those whose shebang matches $4.
check_scripts() {
    local tool=.build/venv-lint/bin/$1 folders=(.ci .github config packaging scripts Sources Tests)
    if [ ! -x "$tool" ]; then
        echo "skipped the *.$3 scripts, because $1 is missing; install it by scripts/venv.sh lint" >&2
        [ "${CI:-}" != true ]
        return
    fi
    {
        find "${folders[@]}" -name "*.$3"
        grep -rInE -m1 "^#!.*[/ ]($4)( |$)" "${folders[@]}" | sed -n 's/:1:#!.*//p'
    } | sort -u | xargs -d '\n' "$tool" "$2"
}

python3 scripts/lint.py
RUFF_OUTPUT_FORMAT=concise check_scripts ruff check py 'python[0-9.]*'
# PyPI has ShellCheck only for amd64. Its findings are the same on every architecture.
if [ "$(uname -m)" = x86_64 ]; then check_scripts shellcheck --check-sourced sh '(ba|da)?sh'; fi
if [ -x .build/venv-lint/bin/mypy ]; then
    .build/venv-lint/bin/python scripts/check_new_files.py
else
    echo "skipped the types and the C files, because mypy is missing; install it by scripts/venv.sh lint" >&2
    [ "${CI:-}" != true ]
fi
python3 scripts/links.py .
for patch in Tests/Patches/*.patch; do
    git apply --check "$patch" || { echo "$patch no longer applies; see Tests/README.md" >&2; exit 1; }
done
if [ "${1:-}" = "--no-format" ]; then
    scripts/javascript.sh lint
else
    scripts/javascript.sh check
    scripts/markdown.sh check
    swift format lint --strict --parallel --recursive --configuration .swift-format \
        Package.swift Sources Tests
fi
echo "lint: clean"
