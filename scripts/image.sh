#!/bin/bash
# Makes the image, without a container engine and without root; a step of scripts/package.sh.
# Usage: scripts/image.sh TREE VERSION ARCHIVE
# ARCHIVE is an OCI image layout, which also has the manifest that Docker before 25 loads. The same
# files and pins give the same archive.
# This script defines the files of the image, and packaging/image/Dockerfile defines its settings.
# Each takes the other part from the other, so that both make the same image.
set -euo pipefail
shopt -s inherit_errexit
umask 022
tree=$1 version=$2 archive=$3
cd "$(dirname "$0")/.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
dockerfile=packaging/image/Dockerfile
released=$(date -d "$(sed -n '0,/^ -- /s/^ -- .*>  //p' packaging/debian/changelog)" +%s)

# Prints the settings of the Dockerfile's last stage as JSON. It rejects every line that a builder
# might read differently, such as one with quotes or variables.
read_settings() {
    sed '1,/^FROM scratch$/d; /^#/d; /^$/d' "$dockerfile" | jq -Rn --arg file "$dockerfile" '
        reduce inputs as $line ({};
            ($line | sub("^\\w+ "; "")) as $value
            | def is($pattern): $line | test("^\($pattern)$");
            if is("COPY --from=files /files /") then .
            elif is("LABEL [\\w.-]+=[\\w./:~+-]+") then ($value / "=") as [$name, $text] | .Labels[$name] = $text
            elif is("ENV \\w+=[\\w./:-]+") then .Env += [$value]
            elif is("WORKDIR /[\\w./-]*") then .WorkingDir = $value
            elif is("EXPOSE \\d+/tcp") then .ExposedPorts[$value] = {}
            elif is("ENTRYPOINT \\[.*") then .Entrypoint = ($value | fromjson)
            elif is("CMD \\[.*") then .Cmd = ($value | fromjson)
            else "\($file): read_settings in scripts/image.sh has no pattern for: \($line)\n" | halt_error(1)
            end)'
}

# Unpacks the pinned packages into $1, and does what is needed of their installation scripts.
make_base() {
    local root=$1 folder package
    mkdir -p "$work/packages" "$root/var/lib/dpkg"
    scripts/debian_archive.py download "$work/packages" "$architecture"
    for folder in bin lib lib64 sbin; do
        mkdir -p "$root/usr/$folder"
        ln -s "usr/$folder" "$root/$folder"
    done
    for package in "$work"/packages/*.deb; do
        dpkg-deb --fsys-tarfile "$package" | tar -xp -C "$root" --keep-directory-symlink --no-same-owner \
            --exclude=./usr/share/{bash-completion,info,lintian,locale,man} --exclude=gconv
        # Scanners for vulnerabilities read this list.
        printf '%s\nStatus: install ok installed\n\n' "$(dpkg-deb --field "$package")" \
            >>"$root/var/lib/dpkg/status"
    done
    find "$root/usr/share/doc" -mindepth 2 ! -type d ! -name copyright -delete
    find "$root" -type f -perm /6000 -exec chmod ug-s {} +
    cp "$root/usr/share/base-passwd/passwd.master" "$root/etc/passwd"
    cp "$root/usr/share/base-passwd/group.master" "$root/etc/group"
    cp "$root/usr/share/libc-bin/nsswitch.conf" "$root/etc/"
    ln -s mawk "$root/usr/bin/awk"
    awk 1 "$root"/usr/share/ca-certificates/mozilla/*.crt >"$root/etc/ssl/certs/ca-certificates.crt"
}

# Puts our files into $1, under their names in etcd's images, 3.x and 2.3, and in bitnami/etcd.
make_program() {
    local root=$1 bin=$1/usr/local/bin name
    install -D -t "$bin" packaging/image/{entrypoint,healthcheck}
    install -D -m 644 -t "$root/usr/share/doc/etcd-swift" "$tree"/{copyright,doc/NOTICE,doc/sbom.cdx.json}
    # Copies, because scripts take single files out of etcd's image.
    for name in etcd etcdctl etcdutl; do install "$tree/etcd-swift" "$bin/$name"; done
    ln "$bin/etcd" "$bin/etcd-swift"
    # There is no /etcd, because compose files mount a volume there.
    ln "$bin/etcdctl" "$root/"
    mkdir -p "$root"/opt/bitnami/{etcd/conf,scripts/etcd}
    ln -s /usr/local/bin "$root/opt/bitnami/etcd/bin"
    ln -s /usr/local/bin/entrypoint "$root/opt/bitnami/scripts/etcd/entrypoint.sh"
    ln -s /usr/local/bin/entrypoint "$root/opt/bitnami/scripts/etcd/run.sh"
    ln -s /usr/bin/true "$root/opt/bitnami/scripts/etcd/setup.sh"
    ln -s /usr/local/bin/healthcheck "$root/opt/bitnami/scripts/etcd/healthcheck.sh"
    # An empty volume gets the mode of the directory in its place: any user may write there.
    install -d -m 1777 "$root"/{var/etcd,var/lib/etcd,bitnami/etcd,bitnami/etcd/data}
}

# Writes the directory $1 as an archive. Of the names of a file, only the first one can be extracted
# alone; by the reverse order, that is the one below /usr.
pack() {
    # shellcheck disable=SC2012 # The names are those of Debian's top directories.
    ls -r "$1" | tar -c -C "$1" --sort=name --owner=0 --group=0 --numeric-owner --mtime="@$released" -T -
}

digest() { sha256sum | sed 's/^/sha256:/; s/ .*//'; }

# Moves the file $1 into the layout, and prints its descriptor with the media type $2.
add_blob() {
    local sum
    sum=$(digest <"$1")
    jq -n --arg type "application/vnd.oci.image.$2" --arg sum "$sum" --argjson size "$(stat -c %s "$1")" \
        '{mediaType: $type, digest: $sum, size: $size}'
    mv "$1" "$layout/blobs/${sum/://}"
}

export LC_ALL=C
read_settings >"$work/settings"
labelled=$(jq -r '.Labels["org.opencontainers.image.version"]' "$work/settings")
if [ "$labelled" != "$version" ]; then
    echo "$dockerfile has the version $labelled, the program is $version: change its LABEL" >&2
    exit 1
fi

architecture=$(scripts/architecture.sh "$tree/etcd-swift")
layout=$work/layout
mkdir -p "$layout/blobs/sha256"
contents=() layers=()
for layer in base program; do
    "make_$layer" "$work/$layer"
    pack "$work/$layer" >"$work/layer"
    contents+=("$(digest <"$work/layer")")
    gzip -n "-${PACKAGE_FAST:-9}" "$work/layer"
    layers+=("$(add_blob "$work/layer.gz" layer.v1.tar+gzip)")
done

jq --arg architecture "$architecture" --argjson released "$released" '
    ($released | todate) as $created
    | {$created, $architecture, os: "linux", config: .,
       rootfs: {type: "layers", diff_ids: $ARGS.positional},
       history: $ARGS.positional | map({$created, created_by: "scripts/image.sh"})}' \
    "$work/settings" --args "${contents[@]}" >"$work/config"
config=$(add_blob "$work/config" config.v1+json)
jq -s --argjson config "$config" \
    '{schemaVersion: 2, mediaType: "application/vnd.oci.image.manifest.v1+json", $config, layers: .}' \
    <<<"${layers[*]}" >"$work/manifest"
jq --arg version "$version" '
    def file: "blobs/" + (.digest | sub(":"; "/"));
    [{Config: .config | file, Layers: .layers | map(file), RepoTags: ["etcd-swift:" + ($version, "latest")]}]' \
    "$work/manifest" >"$layout/manifest.json"
add_blob "$work/manifest" manifest.v1+json | jq --arg version "$version" '
    {schemaVersion: 2, manifests: [($version, "latest") as $tag | .annotations = {
        "org.opencontainers.image.ref.name": $tag,
        "io.containerd.image.name": "docker.io/library/etcd-swift:\($tag)"}]}' >"$layout/index.json"
echo '{"imageLayoutVersion": "1.0.0"}' >"$layout/oci-layout"
pack "$layout" >"$archive"
