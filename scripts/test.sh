#!/bin/bash
# Installs what the tests need, runs them, and ends with a summary. `scripts/test.sh --help` lists the
# stages; the code is in scripts/runner.
[ -n "${BASH:-}" ] || exec bash "$0" "$@"
set -euo pipefail
cd "$(dirname "$0")/.."
# The runner does all other checks. With Python 3.9 and 3.10, it leaves out the integration tests.
if ! command -v python3 >/dev/null; then
    [[ " $*" != *" -"* ]] || { echo "usage: scripts/test.sh [all] [STAGE]...; see scripts/README.md#test" && exit 2; }
    scripts/requirements.sh debug
    scripts/install.sh --build python3 python3-venv age curl openssl
elif python3 -c 'import sys; sys.exit(sys.version_info >= (3, 9))'; then
    echo "python3 is $(python3 --version), and the tests need 3.11. Install that, and put it on the PATH." >&2
    exit 1
fi
exec python3 -u scripts/runner "$@"
