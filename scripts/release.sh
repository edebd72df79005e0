#!/bin/bash
# Makes all files of a release for the program's architecture in a new directory, and prints its path.
# The directory appears only when it is complete. Fails if the program's libraries are not those of
# Debian 12, if Debian has an update of one of them or of a package in the image, or if the program has
# other Swift packages than those of packaging/tested-versions.txt. At the end, it reports newer
# releases of these packages.
# Usage: scripts/release.sh [DIRECTORY]    (.build/releases/VERSION without it)
#   RELEASE_KEY    a secret key of GnuPG, which signs SHA256SUMS and the RPM; no signatures without it
# The variables of scripts/package.sh apply, too.
set -euo pipefail
fail() { echo "$*" >&2 && exit 1; }
[[ $# -le 1 && ${1:-} != -* ]] || { echo "usage: scripts/release.sh [DIRECTORY]" >&2 && exit 2; }
release=${1:+$(realpath -m "$1")}
ETCD_SWIFT_BINARY=${ETCD_SWIFT_BINARY:+$(realpath -e "$ETCD_SWIFT_BINARY")}
cd "$(dirname "$0")/.."
# scripts/package.sh checks that this is the program's version.
version=$(sed -n '1s/.*(\(.*\)-[^-]*).*/\1/p' packaging/debian/changelog)
release=${release:-$PWD/.build/releases/$version}
[ ! -e "$release" ] || fail "$release exists already; remove it, or name another directory"
key=${RELEASE_KEY:-}
scripts/install.sh debian-archive-keyring python3 ${key:+gnupg} >&2
[ -z "$key" ] || gpg --list-secret-keys "$key" >/dev/null || fail "RELEASE_KEY: GnuPG has no secret key $key"

if [ -z "$ETCD_SWIFT_BINARY" ]; then
    scripts/versions.sh use >&2
    ETCD_SWIFT_BINARY=$(scripts/build.sh)
fi
export ETCD_SWIFT_BINARY
architecture=$(scripts/architecture.sh "$ETCD_SWIFT_BINARY")
scripts/versions.sh check "$ETCD_SWIFT_BINARY"
scripts/debian_archive.py check "$ETCD_SWIFT_BINARY" "$architecture"

mkdir -p "$(dirname "$release")"
work=$(mktemp -d "$release.XXXXXX")
trap 'rm -rf "$work"' EXIT
files=$work/files
for kind in image deb rpm tarball etcd-tarball; do
    echo "packing the $kind" >&2
    ETCD_SWIFT_PACKAGES=$files scripts/package.sh "$kind" >/dev/null
done
scripts/sbom.py "$ETCD_SWIFT_BINARY" "$version" >"$files/etcd-swift-$version-linux-$architecture.cdx.json"
tar -cz -C packaging --owner=0 --group=0 --sort=name --transform 's/^chart/etcd-swift/' \
    -f "$files/etcd-swift-$version.tgz" chart

cd "$files"
# A page of downloads has no folders.
mv symbols/* .
rmdir symbols
[ -z "$key" ] || rpmsign --define "__gpg $(command -v gpg)" --define "_gpg_name $key" --addsign ./*.rpm >&2
sha256sum -- * >../SHA256SUMS
mv ../SHA256SUMS .
[ -z "$key" ] || gpg --local-user "$key" --armor --detach-sign SHA256SUMS
mv -T "$files" "$release"
cd "$OLDPWD"
# This is only a report, because Package.swift may not allow the newest release.
scripts/versions.sh newer >&2 || true
echo "$release"
