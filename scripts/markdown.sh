#!/bin/bash
# Checks or formats the documents with mdformat, which `scripts/venv.sh lint` installs. It wraps prose at 100 columns.
# Usage: scripts/markdown.sh check|format [FILE...]
set -euo pipefail
cd "$(dirname "$0")/.."
mdformat=.build/venv-lint/bin/mdformat
options=(--wrap 100 --number --compact-tables)
paths=("${@:2}")
[ ${#paths[@]} -gt 0 ] || paths=(README.md .github config packaging scripts Sources Tests)
# Chinese is not wrapped, because a browser shows a line break as a space.
mapfile -t files < <(find "${paths[@]}" -name '*.md' ! -name '*.zh.md' ! -path '*/.pytest_cache/*')

if [[ ! ${1:-} =~ ^(check|format)$ ]]; then
    echo "Usage: scripts/markdown.sh check|format [FILE...]" >&2
    exit 2
elif [ ! -x $mdformat ]; then
    echo "skipped the format of the documents, because mdformat is missing; install it by scripts/venv.sh lint" >&2
    if [ "$1" = format ] || [ "${CI:-}" = true ]; then exit 1; fi
elif [ "$1" = format ]; then
    $mdformat "${options[@]}" "${files[@]}"
elif ! $mdformat --check "${options[@]}" "${files[@]}"; then
    echo "the documents are not formatted; run scripts/markdown.sh format" >&2
    exit 1
fi
