#!/bin/bash
# Builds a package of the program, its unit, settings, manual page and completions.
# Usage: scripts/package.sh deb|rpm|tarball|etcd-tarball|image
#   ETCD_SWIFT_BINARY    a program of scripts/build.sh or cross.sh, packed as it is; built without it
#   ETCD_SWIFT_PACKAGES  where packages go; .build/packages without it
#   PACKAGE_REVISION     the packaging's own number behind the version; 1 without it
#   PACKAGE_FAST=1       for tests: compresses quickly instead of tightly
# "etcd-tarball" is the tarball under the names of etcd's release, etcd-vX-linux-ARCH. For the base of
# the image, see scripts/debian_archive.py. Every kind also leaves symbols/BUILD-ID.debug.
# A package has the architecture of its program, whichever machine packs it.
[ -n "${BASH:-}" ] || exec bash "$0" "$@"
set -euo pipefail
cd "$(dirname "$0")/.."
kind=${1:-}
case $kind in
deb) tools=(dpkg-dev debhelper fakeroot binutils) ;;
rpm) tools=(rpm binutils) ;;
tarball | etcd-tarball) tools=(binutils) ;;
image) tools=(binutils debian-archive-keyring jq) ;;
*)
    echo "usage: scripts/package.sh deb|rpm|tarball|etcd-tarball|image" >&2
    exit 2
    ;;
esac
if ! command -v apt-get >/dev/null; then
    echo "scripts/package.sh needs Debian or Ubuntu; on this system, build with Docker or Podman:" \
        "see packaging/manual/install.md#get-a-package" >&2
    exit 1
fi
[ -n "${ETCD_SWIFT_BINARY:-}" ] || scripts/requirements.sh release
scripts/install.sh python3 "${tools[@]}"
output=${ETCD_SWIFT_PACKAGES:-.build/packages}
mkdir -p "$output"
output=$(realpath "$output")

ETCD_SWIFT_BINARY=${ETCD_SWIFT_BINARY:-$(scripts/build.sh)}
architecture=$(scripts/architecture.sh "$ETCD_SWIFT_BINARY")
# The name of the architecture for RPM and binutils.
case $architecture in
amd64) processor=x86_64 ;;
arm64) processor=aarch64 ;;
esac
objcopy=$processor-linux-gnu-objcopy
command -v "$objcopy" >/dev/null || scripts/install.sh "binutils-${processor/_/-}-linux-gnu"

version=$(sed -n 's/.*static let own = "\(.*\)"/\1/p' Sources/Foundation/EtcdConfig/*/ProgramVersion.swift)
revision=${PACKAGE_REVISION:-1}
newest=$(sed -n '1s/.*(\(.*\)-[^-]*).*/\1/p' packaging/debian/changelog)
if [ "$newest" != "$version" ]; then
    echo "packaging/debian/changelog ends at $newest, the program is $version:" \
        "add an entry at its top" >&2
    exit 1
fi
shown=$("$ETCD_SWIFT_BINARY" --version | sed -n 's/^etcd-swift Version: //p')
if [ "$shown" != "$version" ]; then
    echo "$ETCD_SWIFT_BINARY is version $shown, these sources are $version" >&2
    exit 1
fi
if [[ $(readelf -d "$ETCD_SWIFT_BINARY") == *"(NEEDED)"* ]]; then
    echo "$ETCD_SWIFT_BINARY needs libraries that other hosts lack; build it with scripts/build.sh" >&2
    exit 1
fi

# The packed program has no symbols. This file turns the addresses of its crashes into lines.
build_id=$(readelf -n "$ETCD_SWIFT_BINARY" | sed -n 's/.*Build ID: //p')
symbols=$output/symbols/$build_id.debug
if [ ! -e "$symbols" ]; then
    mkdir -p "$output/symbols"
    form=zlib
    [ -z "${PACKAGE_FAST:-}" ] || form=none
    "$objcopy" --compress-debug-sections=$form "$ETCD_SWIFT_BINARY.debug" "$symbols.$$"
    mv "$symbols.$$" "$symbols"
fi

# Everything that is packed, in one place and under its final names.
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
tree=$work/package/dist
mkdir -p "$tree"/{completions/{bash,zsh,fish},doc,examples}
cp "$ETCD_SWIFT_BINARY" "$tree/etcd-swift"
"$ETCD_SWIFT_BINARY" man >"$tree/etcd-swift.1"
"$ETCD_SWIFT_BINARY" completion bash >"$tree/completions/bash/etcd-swift"
"$ETCD_SWIFT_BINARY" completion zsh >"$tree/completions/zsh/_etcd-swift"
"$ETCD_SWIFT_BINARY" completion fish >"$tree/completions/fish/etcd-swift.fish"
cp config/etcd-swift.conf "$tree/"
cp packaging/systemd/{etcd-swift.{service,sysusers,tmpfiles},harden,migrate{,-finish,-guard}} \
    packaging/systemd/provide-directory "$tree/"
cp packaging/debian/copyright "$tree/copyright"
# The documents for operators keep their places, so that the links between them work. A link to a
# file that only the sources contain becomes text.
cp -R --parents README.md packaging/{README.md,README.zh.md,CHANGELOG.md,manual} config "$tree/doc/"
# shellcheck disable=SC2016 # The backticks are Markdown.
find "$tree/doc" -name '*.md' -exec sed -Ei \
    's@\[([^]]*)\]\((\.\./)*((Sources|Tests|scripts|\.github)/[^)#]*)[^)]*\)@\1 (`\3` in the sources)@g' {} +
cp packaging/systemd/etcd-swift.socket \
    packaging/{monitoring/grafana-dashboard.json,chart/prometheus-alerts.yml} "$tree/examples/"
cp "$ETCD_SWIFT_BINARY.notices" "$tree/doc/NOTICE"
scripts/sbom.py "$ETCD_SWIFT_BINARY" "$version" >"$tree/doc/sbom.cdx.json"
chmod -R u=rwX,go=rX "$tree"
chmod 755 "$tree"/{etcd-swift,harden,migrate{,-guard},provide-directory}

platform=linux-$architecture
name=etcd-swift-$version-$platform
case $kind in
image)
    scripts/image.sh "$tree" "$version" "$output/$name.oci.tar"
    echo "$output/$name.oci.tar"
    ;;
tarball | etcd-tarball)
    # Laid out as etcd's releases are, for instructions that unpack one to /usr/local/bin.
    [ "$kind" = tarball ] ||
        name=etcd-v$("$ETCD_SWIFT_BINARY" --version | sed -n 's/^etcd Version: //p')-$platform
    place=$work/$name
    mkdir -p "$place/service"
    # Copies, because neither a symbolic link nor a hard link can be extracted alone.
    for program in etcd etcdctl etcdutl; do cp "$tree/etcd-swift" "$place/$program"; done
    cp -R "$tree"/{doc/*,examples,copyright} "$place/"
    cp "$tree"/{etcd-swift.conf,harden,migrate{,-finish,-guard},provide-directory} "$place/service/"
    sed 's|^ExecStart=.*|ExecStart=/usr/local/bin/etcd|' "$tree/etcd-swift.service" \
        >"$place/service/etcd-swift.service"
    tar -C "$work" --owner=0 --group=0 --sort=name -I "gzip -${PACKAGE_FAST:-9}" \
        -cf "$output/$name.tar.gz" "$name"
    echo "$output/$name.tar.gz"
    ;;
deb)
    cp -R packaging/debian "$work/package/debian"
    cp packaging/systemd/etcd-swift.{service,sysusers,tmpfiles} "$work/package/debian/"
    chmod 755 "$work/package/debian/rules"
    if [ "$revision" != 1 ]; then
        {
            echo "etcd-swift ($version-$revision) bookworm; urgency=medium"
            printf '\n  * Packed again.\n\n'
            sed -n '0,/^ -- /s/^ -- / -- /p' packaging/debian/changelog
            echo
            cat packaging/debian/changelog
        } >"$work/package/debian/changelog"
    fi
    compression=-Zxz
    [ -z "${PACKAGE_FAST:-}" ] || compression="-Zgzip -z1"
    log=$work/log
    if ! (cd "$work/package" && DEB_COMPRESSION=$compression \
        DEB_BUILD_OPTIONS="nocheck noautodbgsym" \
        dpkg-buildpackage -b -us -uc -d --host-arch "$architecture") >"$log" 2>&1; then
        cat "$log" >&2
        exit 1
    fi
    for file in "$work/etcd-swift_$version-$revision"_*.deb; do
        mv "$file" "$output/"
        echo "$output/$(basename "$file")"
    done
    ;;
rpm)
    compression=w6.xzdio
    [ -z "${PACKAGE_FAST:-}" ] || compression=w1.gzdio
    log=$work/log
    if ! rpmbuild -bb --define "_topdir $work/rpmbuild" --define "_sourcedir $tree" \
        --define "_rpmdir $work/out" --define "package_version $version" \
        --define "package_revision $revision" --define "_binary_payload $compression" \
        --target "$processor-linux" packaging/rpm/etcd-swift.spec >"$log" 2>&1; then
        cat "$log" >&2
        exit 1
    fi
    for file in "$work"/out/*/etcd-swift-*.rpm; do
        mv "$file" "$output/"
        echo "$output/$(basename "$file")"
    done
    ;;
esac
