#!/bin/bash
# Puts bugs into the production code, one at a time, and checks that the tests find each of them.
# Usage: scripts/patches.sh [NAME]...     (all of Tests/Patches/NAME.patch without arguments)
# The line "Rejected by:" of a patch names a part of scripts/test.sh, which runs here in a debug build:
#   swift FILTER       Swift tests
#   pytest FILE [-k …] integration tests
#   etcd-sim OPTIONS   seeds of the simulator, up to the first violation
# That part must pass without the patch and fail with it. Takes some minutes for each patch.
set -euo pipefail
cd "$(dirname "$0")/.."
mapfile -t all < <(basename -s .patch Tests/Patches/*.patch)
[ $# -gt 0 ] || set -- "${all[@]}"
mkdir -p .build
log=.build/patches.log
applied=
trap '[ -z "$applied" ] || git apply --reverse "$applied"' EXIT

# Reads the kind of the tests, and their arguments, from a patch.
select_tests() {
    patch=Tests/Patches/$1.patch
    [ -f "$patch" ] || { echo "there is no $patch" >&2; exit 2; }
    read -r kind arguments < <(sed -n 's/^Rejected by: //p' "$patch")
}

# A patch that does not compile proves nothing, so that ends the script.
build() {
    case $kind in
    swift) scripts/swift.sh build --build-tests ;;
    pytest) scripts/swift.sh build --product etcd-swift ;;
    etcd-sim) scripts/swift.sh build --product etcd-sim ;;
    esac >"$log" 2>&1 || { tail -30 "$log"; exit 2; }
}

run_tests() {
    # shellcheck disable=SC2086 # The arguments are several words.
    case $kind in
    swift) scripts/swift.sh test --skip-build --filter "$arguments" ;;
    pytest)
        ETCD_SWIFT_BINARY=$PWD/.build/debug/etcd-swift "$(scripts/venv.sh)/bin/pytest" -qx \
            -m "not long and not alone" Tests/IntegrationTests/$arguments
        ;;
    etcd-sim) .build/debug/etcd-sim --until-violation $arguments ;;
    esac >"$log" 2>&1
}

scripts/install.sh --build strace
# The simulator's seeds would take hours in a debug build; CI runs them without patches.
declare -A has_passed
for name; do
    select_tests "$name"
    [[ $kind != etcd-sim && -z ${has_passed[$arguments]:-} ]] || continue
    build
    run_tests || { tail -30 "$log"; echo "$kind $arguments fails without a patch" >&2; exit 2; }
    has_passed[$arguments]=1
done

survivors=0
for name; do
    select_tests "$name"
    git apply "$patch"
    applied=$patch
    build
    if run_tests; then
        echo "$name: SURVIVES $kind $arguments"
        survivors=$((survivors + 1))
    else
        failure='^(✘ Test .* recorded|FAILED|ERROR|etcd-sim .*--seed)|Precondition failed|Fatal error'
        reason=$(grep -am1 -E "$failure" "$log" || tail -1 "$log")
        echo "$name: rejected by $kind $arguments: ${reason:0:200}"
    fi
    git apply --reverse "$patch"
    applied=
done
echo "$(($# - survivors)) passed, $survivors failed"
[ $survivors -eq 0 ]
