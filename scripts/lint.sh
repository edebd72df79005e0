#!/bin/bash
# Holds the tree against the rules of Sources/README.md: layering, forbidden code, sizes, links,
# patches, format; and checks the console's JavaScript. Fast; needs no build.
# Usage: scripts/lint.sh [--no-format]
set -euo pipefail
cd "$(dirname "$0")/.."
python3 scripts/lint.py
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
