#!/bin/bash
# Installs what the tests need, runs them, and ends with a summary. `scripts/test.sh --help` lists the
# stages; the code is in scripts/runner.
set -euo pipefail
cd "$(dirname "$0")/.."
if ! command -v python3 >/dev/null; then
    echo "The tests need python3." >&2
    [ "$*" != quick ] && scripts/install.sh python3 || exit 1
fi
exec python3 -u scripts/runner "$@"
