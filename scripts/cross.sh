#!/bin/bash
# Builds the portable program for arm64 on an amd64 host with Debian 12 or later, and prints its path.
# Usage: scripts/cross.sh [COMMAND [ARGUMENT]...]    (runs COMMAND instead of scripts/build.sh)
#   CROSS_MIRROR    a mirror or a snapshot of Debian; http://deb.debian.org/debian without it
# The compiler and the libraries come from Debian unstable, which has the same Swift for both
# architectures. They stay in .build/arm64/debian; delete .build/arm64 to get newer ones.
[ -n "${BASH:-}" ] || exec bash "$0" "$@"
set -euo pipefail
cd -P "$(dirname "$0")/.."
fail() { echo "$*" >&2 && exit 1; }
[[ ${1:-} != -* ]] || { echo "usage: scripts/cross.sh [COMMAND [ARGUMENT]...]" >&2 && exit 2; }
[ "$(uname -m)" = x86_64 ] || fail "this script needs an amd64 host; on arm64, run scripts/build.sh"
scripts/install.sh bubblewrap debian-archive-keyring mmdebstrap uidmap >&2
bwrap --dev-bind / / true || fail "this script needs namespaces; see scripts/README.md#build-for-arm64"
build=$PWD/.build/arm64
debian=$build/debian
mkdir -p "$build" && exec 9<"$build"
flock --nonblock 9 || fail "scripts/cross.sh is already running in this checkout"

# Swift's packages for two architectures conflict, so those for arm64 are only unpacked. Their modules
# and shared libraries are added to those for amd64, which Package.swift needs.
add_swift_for_arm64() {
    local folder=usr/libexec/swift/lib package
    apt-get install --yes "libstdc++-$(gcc -dumpversion)-dev:arm64"
    cd /tmp && apt-get download {lib,}swiftlang:arm64="$(dpkg-query -W -f '${Version}' swiftlang)"
    for package in *.deb; do dpkg-deb --fsys-tarfile "$package" | tar -x "./$folder"; done
    mv $folder/swift/linux/*.so /usr/lib/aarch64-linux-gnu/
    rm -r /$folder/swift_static
    cp -a --update=none $folder/{swift,swift_static} /$folder/
    # The system's objcopy knows only amd64.
    ln -sf /usr/libexec/swift/bin/llvm-objcopy /usr/bin/objcopy
}

if [ ! -d "$debian" ]; then
    rm -rf "$debian.new" && mkdir -p "$debian.new"
    # A snapshot's package lists have expired. Their signatures are still checked.
    # shellcheck disable=SC2016 # The shell of the hook expands its variables.
    HOOK="$(declare -f add_swift_for_arm64); add_swift_for_arm64" mmdebstrap --variant=apt \
        --architectures=amd64,arm64 --aptopt='Acquire::Check-Valid-Until "false"' \
        --include=binutils-aarch64-linux-gnu,ca-certificates,ccache,g++,git,pkgconf,python3,swiftlang \
        --include={lib{c6,crypt,jemalloc,nghttp2,systemd,yaml},zlib1g}-dev:arm64 \
        --customize-hook='chroot "$1" bash -eo pipefail -c "$HOOK" >&2' \
        unstable - "${CROSS_MIRROR:-http://deb.debian.org/debian}" |
        tar -x -C "$debian.new" --no-same-owner --no-same-permissions ./usr ./etc/alternatives ./var/lib/dpkg ||
        fail "Debian unstable could not be installed; see scripts/README.md#build-for-arm64"
    mv "$debian.new" "$debian"
fi

# The command sees that system's programs, but the host's settings, such as its proxy and its mirrors.
# Debian's compiler is built with assertions, and its verifier of intermediate code rejects some correct
# results of the optimiser. The compilers of swift.org do not run that verifier.
in_debian() {
    bwrap --die-with-parent --dev-bind / / --bind "$debian"/usr /usr \
        --bind "$debian"/etc/alternatives /etc/alternatives --bind "$debian"/var/lib/dpkg /var/lib/dpkg \
        --bind "$PWD" "$PWD" --bind "$build" "$PWD/.build" \
        env -u CC LC_ALL=C.UTF-8 PATH=/usr/bin ETCD_SWIFT_TARGET=aarch64-unknown-linux-gnu \
        PKG_CONFIG_PATH=/usr/lib/aarch64-linux-gnu/pkgconfig \
        ADDITIONAL_SWIFT_DRIVER_FLAGS="-Xfrontend -sil-verify-none" "$@"
}
if [ $# -gt 0 ]; then
    in_debian "$@"
else
    in_debian scripts/build.sh >/dev/null
    echo "$build/portable/etcd-swift"
fi
