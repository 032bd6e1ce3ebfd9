# The checks that need no root. .ci/run adds the system tests, on a Debian machine that can be spared.
name: CI
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod
      - uses: mamba-org/setup-micromamba@v2 # make lint fetches ruff and actionlint with it.
      - run: sudo tools/setup.sh linters
      - run: make lint
      - run: make test
        if: ${{ !cancelled() }}
