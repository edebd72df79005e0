# Makes an unsigned draft of the release of a tag. This workflow has not run yet; see scripts/README.md.
name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    container: { image: "swift:6.3-bookworm", options: --privileged --init --volume /tmp }
    steps:
      - uses: actions/checkout@v5
      # scripts/release.sh refuses libraries of which Debian has an update.
      - run: apt-get update && apt-get upgrade --yes
      - run: scripts/versions.sh use
      - run: scripts/test.sh all
      - run: ETCD_SWIFT_BINARY=.build/portable/etcd-swift scripts/release.sh
      # The directory has the program's version, so another tag finds no files.
      - run: mv ".build/releases/${GITHUB_REF_NAME#v}" /tmp/release
      - uses: actions/upload-artifact@v4
        with: { name: release, path: /tmp/release }
  draft:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v5
        with: { name: release }
      - run: gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --draft --verify-tag --notes "" ./*
        env:
          GH_TOKEN: ${{ github.token }}
