# What a change must pass. See scripts/README.md#github-workflows.
name: Change
on:
  pull_request:
  push:
    branches: [main]
permissions:
  contents: read
jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    # The tests create namespaces, and mount overlays in /tmp.
    container: { image: "swift:6.3-bookworm", options: --privileged --init --volume /tmp }
    steps:
      - uses: actions/checkout@v5
        with:
          # The lint compares scripts/exempt.txt with its earlier versions.
          fetch-depth: 0
      - uses: actions/cache@v4
        with:
          path: ~/.cache/etcd-swift
          key: objects-${{ runner.arch }}-${{ hashFiles('Package.swift') }}
          restore-keys: objects-${{ runner.arch }}-
      - run: bash .ci/run
