#!/bin/bash
# Checks or formats the JavaScript of the console with Deno, which `scripts/venv.sh lint` installs.
# Usage: scripts/javascript.sh check|lint|format
# `check` runs the lint and the type checker, and checks the format. `lint` leaves the format out.
set -euo pipefail
cd "$(dirname "$0")/.."
deno=.build/venv-lint/bin/deno
options=(--quiet --config scripts/deno.json)
files=(Sources/APIs/EtcdConsole/Page/*.js scripts/*.js)
export DENO_DIR=$PWD/.build/deno DENO_NO_UPDATE_CHECK=1

if [[ ! ${1:-} =~ ^(check|lint|format)$ ]]; then
    echo "Usage: scripts/javascript.sh check|lint|format" >&2
    exit 2
elif [ ! -x $deno ]; then
    echo "skipped the console's JavaScript, because Deno is missing; install it by scripts/venv.sh lint" >&2
    if [ "$1" = format ] || [ "${CI:-}" = true ]; then exit 1; fi
elif [ "$1" = format ]; then
    $deno fmt "${options[@]}" "${files[@]}"
else
    $deno lint "${options[@]}" "${files[@]}"
    $deno check "${options[@]}" "${files[@]}"
    if [ "$1" = check ] && ! $deno fmt --check "${options[@]}" "${files[@]}"; then
        echo "the console's JavaScript is not formatted; run scripts/javascript.sh format" >&2
        exit 1
    fi
fi
