# The long tests, the search for rare bugs, and the report of newer releases of the Swift packages.
# See scripts/README.md#github-workflows.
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
  newer-releases:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: read
      issues: write
    steps:
      - uses: actions/checkout@v5
      - run: scripts/versions.sh newer >newer.txt
      # Each line is reported once. A job that fails every night would hide the next release.
      - if: ${{ !cancelled() }}
        run: |
          gh issue list --state all --author app/github-actions --limit 1000 --json title --jq '.[].title' >known.txt
          while read -r line; do
            echo "::warning::$line"
            grep -qxF "$line" known.txt || gh issue create --title "$line" \
              --body "Check whether these releases contain security fixes. See scripts/README.md#newer-releases."
          done <newer.txt
        env:
          GH_TOKEN: ${{ github.token }}
