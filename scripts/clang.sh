#!/bin/bash
# The C compiler of scripts/swift.sh. If ccache is installed, the C and C++ files of the dependencies,
# above all two copies of BoringSSL, are compiled once for all builds and all clones.
#
# The key of an object is the compiler, its options, the commit of the dependency, and the contents of
# the source and of its headers. The cache may be missing, read-only or deleted at any time.
set -euo pipefail
root=$ETCD_SWIFT_ROOT
# Our own files are not cached: they embed others by `.incbin`, which the preprocessor does not see.
if [[ ! " $* " =~ " -c "("$root/.build/checkouts/"[^/]+)/ ]] || ! command -v ccache >/dev/null; then
    exec "$ETCD_SWIFT_CLANG" "$@"
fi
checkout=${BASH_REMATCH[1]}

# A debug build uses the objects of the release build, so its tests run the code that is shipped.
options=()
for option; do
    case $option in
    -O0) options+=(-O2) ;;
    -DDEBUG=1) ;;
    *) options+=("$option") ;;
    esac
done

# The user's settings of ccache might weaken the key. Relative paths make it the same in each clone.
unset "${!CCACHE_@}"
export CCACHE_DIR=${XDG_CACHE_HOME:-${HOME:-}/.cache}/etcd-swift/ccache CCACHE_CONFIGPATH=/dev/null
export CCACHE_MAXSIZE=1G CCACHE_BASEDIR=$root
# The compiler lists the headers anyway, which saves ccache a run of the preprocessor. That list would
# miss a new header that hides an old one, but the commit does not.
export CCACHE_DEPEND=1 CCACHE_EXTRAFILES=$checkout/.git/HEAD
# If the cache or the compiler fails, the compiler alone has the last word and prints the errors.
ccache "$ETCD_SWIFT_CLANG" "-ffile-prefix-map=$root=." "${options[@]}" 2>/dev/null ||
    exec "$ETCD_SWIFT_CLANG" "${options[@]}"
