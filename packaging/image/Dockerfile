# Builds the image from a checkout. Run this in the checkout's top directory:
#   docker build -t etcd-swift -f packaging/image/Dockerfile .
# See packaging/manual/containers.md for the arguments, and install.md for the packages.
# This file uses only instructions that Docker's classic builder, BuildKit and Podman all know.

# An empty argument means the default, because docker-compose 1.x passes unset variables as empty.
ARG SWIFT_IMAGE=""
FROM ${SWIFT_IMAGE:-docker.io/library/swift:6.3.1-bookworm} AS program

# Old engines deny the system call clone3, and apt and Swift would fail with misleading errors.
RUN perl -Mthreads -e 'threads->create(sub {})->join' || { \
    echo "this engine does not let Debian 12 start threads; use Docker 20.10.10 or later," \
        "or see packaging/manual/containers.md#old-engines" >&2; exit 1; }

# The program contains the C library of this stage, so the stage needs Debian's security updates.
ARG DEBIAN_MIRROR=""
ENV DEBIAN_SOURCES=/etc/apt/image.list
COPY packaging/image/sources.list ${DEBIAN_SOURCES}
RUN mirror=${DEBIAN_MIRROR:-http://deb.debian.org} && mirror=${mirror%/} \
    && find /etc/apt -type f \( -name '*.list' -o -name '*.sources' \) \
        -exec sed -i "s|http://deb.debian.org|${mirror%/debian}|" {} + \
    && apt-get update --error-on=any \
    && DEBIAN_FRONTEND=noninteractive apt-get upgrade --yes

ARG GITHUB_MIRROR=""
RUN [ -z "$GITHUB_MIRROR" ] || git config --global "url.${GITHUB_MIRROR%/}/.insteadOf" https://github.com/

# A change to these files repeats the compilation. SwiftPM requires the sources of the tests, too.
WORKDIR /etcd-swift
COPY Package.swift ./
COPY packaging/tested-versions.txt packaging/
COPY scripts scripts
COPY Sources Sources
COPY Tests Tests
RUN scripts/versions.sh use && scripts/build.sh && mv .build/portable /portable && rm -rf .build
ENV ETCD_SWIFT_BINARY=/portable/etcd-swift

COPY README.md ./
COPY config config
COPY packaging packaging

# A container of this stage writes the program and its packages to standard output. Unlike a mounted
# directory, that gives the files to the user, and needs no label for SELinux.
FROM program AS packages
RUN for kind in tarball deb rpm; do scripts/package.sh $kind || exit; done \
    && cp "$ETCD_SWIFT_BINARY" .build/packages/
CMD ["tar", "-c", ".build/packages"]

# Makes the image as a release does, and unpacks its layers. Mirrors drop a pinned version when it
# has an update, so the pins are renewed first. A release requires the newest versions, too.
FROM program AS files
RUN scripts/debian_archive.py pin && PACKAGE_FAST=1 scripts/package.sh image \
    && mkdir /files && tar -xf .build/packages/*.oci.tar -C .build \
    && jq -r '.[0].Layers[]' .build/manifest.json | xargs -I LAYER tar -xpf .build/LAYER -C /files \
    && rm -rf .build

# scripts/image.sh reads the settings of a release's image from this stage. Write one on each line.
FROM scratch
COPY --from=files /files /
LABEL org.opencontainers.image.title=etcd-swift
LABEL org.opencontainers.image.version=0.1.0
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
ENV ETCD_SWIFT_IMAGE=true
WORKDIR /
EXPOSE 2379/tcp
EXPOSE 2380/tcp
ENTRYPOINT ["/usr/local/bin/entrypoint"]
CMD ["/usr/local/bin/etcd"]
