#!/bin/bash
# Installs what the tests need, runs them, and ends with a summary. `scripts/test.sh --help` lists the
# stages; the code is in scripts/runner.
set -euo pipefail
cd "$(dirname "$0")/.."
command -v python3 >/dev/null || scripts/install.sh python3
exec python3 -u scripts/runner "$@"
