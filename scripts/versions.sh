#!/bin/bash
# Package.swift allows ranges of versions, and packaging/tested-versions.txt has the tested ones.
# Usage: scripts/versions.sh use|compare|record
#   use      makes all later builds of this checkout use the tested versions; `swift package update` ends that
#   compare  lists the packages of which this checkout uses an untested version, and fails if there is one
#   record   writes the versions of this checkout into the file; run it after the tests have passed
set -euo pipefail
shopt -s inherit_errexit
cd "$(dirname "$0")/.."
file=packaging/tested-versions.txt
fail() { echo "$*" >&2 && exit 1; }

# Both print a line with the URL and the version of each package.
tested() { sed '/^\(#\|$\)/d' $file; }
resolved() {
    [ -e Package.resolved ] || fail "this checkout has not chosen its versions yet; run swift package resolve"
    awk -F'"' '$2 == "location" { url = $4 } ($2 == "version" || $2 == "branch") && $4 { print url, $4 }' \
        Package.resolved
}

# Prints the entry of Package.resolved for the package at the URL $1 in the version $2.
pin() {
    local tags commit
    tags=$(git ls-remote --tags "$1" "$2" "$2^{}") || fail "cannot reach $1; see scripts/README.md#dependencies"
    # An annotated tag has a second line, with its commit.
    commit=$(tail -1 <<<"$tags" | cut -f1)
    [ -n "$commit" ] || fail "$1 has no version $2, which $file names"
    printf '{\n"identity": "%s",\n"kind": "remoteSourceControl",\n"location": "%s",\n' "$(basename "$1" .git)" "$1"
    printf '"state": {\n"revision": "%s",\n"version": "%s"\n}}' "$commit" "$2"
}

compare() {
    local versions untested
    versions=$(resolved)
    untested=$(grep -vxFf <(tested) <<<"$versions") || return 0
    fail "These versions are not in $file:"$'\n'"$untested"
}

case $* in
use)
    # `swift package resolve NAME --version` would first load the newest versions, which may be the broken ones.
    pins=
    while read -ru 3 url version; do pins+=${pins:+,}$(pin "$url" "$version"); done 3<<<"$(tested)"
    printf '{"pins": [%s],\n"version": 2}\n' "$pins" >Package.resolved
    swift package resolve
    # SwiftPM silently replaces a version that Package.swift does not allow.
    compare
    ;;
compare) compare ;;
record)
    text=$(grep '^#' $file && resolved)
    echo "$text" >$file
    ;;
*) echo "usage: scripts/versions.sh use|compare|record" >&2 && exit 2 ;;
esac
