#!/bin/bash
# Package.swift allows ranges of versions, and packaging/tested-versions.txt has the tested ones.
# Usage: scripts/versions.sh use|record|newer|advise|check PROGRAM
#   use     makes all later builds of this checkout use the tested versions; `swift package update` ends that
#   record  writes the versions of this checkout into the file; run it after the tests have passed
#   newer   prints a line for each package that has newer releases; fails only if it cannot check a package
#   advise  after a failed build, says whether untested versions may be the reason
#   check   fails if a program of scripts/build.sh contains an untested version
# TESTED_VERSIONS names another file.
set -euo pipefail
shopt -s inherit_errexit
cd "$(dirname "$0")/.."
file=${TESTED_VERSIONS:-packaging/tested-versions.txt}
fail() { echo "$*" >&2 && exit 1; }

# Each of these prints lines like "https://github.com/apple/swift-nio 2.101.2".
tested() { sed '/^\(#\|$\)/d' "$file"; }
resolved() {
    awk -F'"' '$2 == "location" { url = $4; sub(/\.git$/, "", url) }
        $2 ~ /^(version|branch)$/ && $4 { print url, $4 }' Package.resolved
}
linked() { "$1" --version --verbose | sed -n 's|^Library: .* pkg:swift/\(.*\)@|https://\1 |p'; }

# Fails with the advice $2 unless the file has all lines of $1.
require_tested() {
    local untested
    untested=$(grep -vxFf <(tested) <<<"$1") || return 0
    fail "These versions are not the tested ones of $file:"$'\n'"$untested"$'\n'"$2"
}

# Prints the entry of Package.resolved for the package at the URL $1 in the version $2.
pin() {
    local tags commit
    echo "Looking up $1 $2" >&2
    tags=$(git -c http.lowSpeedLimit=1 -c http.lowSpeedTime=60 ls-remote --tags "$1" "$2" "$2^{}") ||
        fail "cannot reach $1; for a mirror (GITHUB_MIRROR with Docker), see scripts/README.md#dependencies"
    # An annotated tag has a second line, with its commit.
    commit=$(tail -1 <<<"$tags" | cut -f1)
    [ -n "$commit" ] || fail "$1 has no version $2, which $file names"
    printf '{\n"identity": "%s",\n"kind": "remoteSourceControl",\n"location": "%s",\n' "$(basename "$1")" "$1"
    printf '"state": {\n"revision": "%s",\n"version": "%s"\n}}' "$commit" "$2"
}

# Prints the newest release of each minor version after the version $2, in the repository at the URL $1.
# Fails if the tags do not include $2, because then they may be incomplete.
newer_releases() {
    GIT_TERMINAL_PROMPT=0 timeout 60 git ls-remote --tags --refs "$1" |
        sed -nE 's|.*\srefs/tags/v?([0-9]+(\.[0-9]+){1,2})$|\1|p' | sort -ruV |
        awk -F. -v tested="$2" '$0 == tested "" { found = 1 }
            !found && !seen[$1, $2]++ { list = " " $0 list }
            END { print list; exit !found }'
}

case ${1:-}/$# in
use/1)
    scripts/requirements.sh
    # `swift package resolve NAME --version` would first load the newest versions, which may be the broken ones.
    pins=
    while read -ru 3 url version; do pins+=${pins:+,}$(pin "$url" "$version"); done 3<<<"$(tested)"
    printf '{"pins": [%s],\n"version": 2}\n' "$pins" >Package.resolved
    swift package resolve
    # SwiftPM silently replaces a version that Package.swift does not allow.
    require_tested "$(resolved)" "Package.swift needs them. Test them, and run scripts/versions.sh record."
    ;;
record/1)
    [ -e Package.resolved ] || fail "this checkout has not been built yet; run the tests first"
    text=$(grep '^#' "$file" && resolved)
    echo "$text" >"$file"
    ;;
newer/1)
    outdated=0 unknown=0
    while read -ru 3 url version; do
        name=${url##*/}
        [[ $name != swift-nio-ssl && $name != swift-crypto ]] || name+=" (with BoringSSL)"
        if ! releases=$(newer_releases "$url" "$version"); then
            echo "cannot check $name: $url is unreachable, or lacks the version $version" >&2
            unknown=$((unknown + 1))
        elif [ -n "$releases" ]; then
            echo "$name has newer releases than $version:$releases"
            outdated=$((outdated + 1))
        fi
    done 3<<<"$(tested)"
    [ "$outdated" = 0 ] ||
        echo "WARNING: Newer releases may contain security fixes; see scripts/README.md#newer-releases." >&2
    [ "$unknown" = 0 ] || fail "WARNING: $unknown of the Swift packages could not be checked for newer releases."
    [ "$outdated" != 0 ] || echo "No Swift package has a newer release than that of $file." >&2
    ;;
advise/1)
    advice="To return to the tested versions, run scripts/versions.sh use, and then this command again."
    if [ ! -e Package.resolved ]; then
        echo "SwiftPM has not chosen its packages. Perhaps it cannot reach github.com" \
            "(scripts/README.md#dependencies), or a release is broken that is newer than those of $file. $advice" >&2
    elif (require_tested "$(resolved)" "$advice"); then
        echo "The packages have the tested versions of $file, so they are not the reason. If you have moved" \
            "the checkout or changed Swift, delete the folder .build. If the sources are unchanged, try the" \
            "tested compiler, which the build with Docker uses (packaging/manual/install.md)." >&2
    fi
    ;;
check/2)
    versions=$(linked "$2")
    [ -n "$versions" ] || fail "$2 does not list its libraries; build it with scripts/build.sh"
    require_tested "$versions" "Run scripts/versions.sh use, and build $2 again."
    ;;
*) echo "usage: scripts/versions.sh use|record|newer|advise|check PROGRAM" >&2 && exit 2 ;;
esac
