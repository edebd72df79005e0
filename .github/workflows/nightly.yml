# The long tests, and the search for rare bugs. This workflow has not run yet; see scripts/README.md.
name: Nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        command: [scripts/test.sh all, scripts/soak.sh 120]
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 300
    container: { image: "swift:6.3-bookworm", options: --privileged --init --volume /tmp }
    steps:
      - uses: actions/checkout@v5
      - run: ${{ matrix.command }}
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: findings-${{ runner.arch }}-${{ strategy.job-index }}
          include-hidden-files: true
          if-no-files-found: ignore
          path: |
            .build/soak
            .build/fuzz-findings
