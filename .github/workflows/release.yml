# Makes an unsigned draft of the release of a tag. See scripts/README.md#github-workflows.
name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  build:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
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
        with: { name: "release-${{ runner.arch }}", path: /tmp/release }
  draft:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v5
        with: { pattern: release-* }
      # Each architecture brings its own checksums, and its own archive of the same chart.
      - run: |
          mkdir files
          for part in release-X64 release-ARM64; do
            (cd "$part" && sha256sum --check SHA256SUMS && rm SHA256SUMS && mv -- * ../files/)
          done
          (cd files && sha256sum -- *) >SHA256SUMS
      - run: >-
          gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --draft --verify-tag --notes ""
          files/* SHA256SUMS
        env:
          GH_TOKEN: ${{ github.token }}
