#!/bin/bash
# Runs a command of the compiler for scripts/clang.sh, and gives a C++ file the headers of
# scripts/precompiled.h in precompiled form. BoringSSL's 500 C++ files would otherwise spend over
# a third of their time in parsing these headers again. The machine code is the same.
# Usage: scripts/precompiled.sh COMPILER OPTION...
set -euo pipefail
[[ " $* " == *".cc "* ]] || exec "$@"

# All files that are compiled with the same options share one precompiled header.
shared=() previous= source=
for word; do
    case $previous/$word in
    -o/* | -MF/* | -MT/* | */-o | */-MF | */-MT | */-MD | */-c) ;;
    *.cc) source=$word ;;
    *) shared+=("$word") ;;
    esac
    previous=$word
done
# A macro such as _FILE_OFFSET_BITS must be defined before the first header of the C library.
if grep -Eq '^# *define _[A-Z_]+_(SOURCE|BITS)' "$source"; then exec "$@"; fi
key=$(sha256sum <<<"${shared[*]}")
header=$ETCD_SWIFT_ROOT/.build/precompiled/${key:0:16}.pch

# Compilers that start together may each make the header; it appears only when it is complete.
precompile() {
    mkdir -p "${header%/*}" && "${shared[@]}" -fpch-instantiate-templates -o "$header" \
        -x c++-header "$ETCD_SWIFT_ROOT/scripts/precompiled.h"
}
compile() { "$@" -include-pch "$header" -Xclang -fmodules-validate-system-headers; }

# The compiler rejects the header after an update of itself or of the C++ library. After any
# failure the original command has the last word, and the next file makes a new header.
if { [ -e "$header" ] || precompile; } 2>/dev/null && compile "$@" 2>/dev/null; then exit 0; fi
rm -f "$header"
exec "$@"
