# Everything here is a make target, so that it runs the same way on your machine.
name: CI
on:
  push: {branches: [main]}
  pull_request:

permissions: {contents: read}
concurrency: {group: "ci-${{ github.ref }}", cancel-in-progress: true}

jobs:
  check:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-python@v5
        with: {python-version: "3.13"}
      - run: make check
      - run: make docs
      - uses: actions/upload-artifact@v4
        with: {name: documentation, path: build/site}

  test:
    strategy:
      fail-fast: false
      matrix: {python: ["3.11", "3.14"]}
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-python@v5
        with: {python-version: "${{ matrix.python }}"}
      - run: make test

  test-all:
    needs: [check, test]
    runs-on: ubuntu-latest
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with: {fetch-depth: 0}  # tests run the released commits
      - uses: actions/setup-python@v5
        with: {python-version: "3.13"}
      # Test hosts are booted with systemd-nspawn, which needs root.
      - run: sudo env "PATH=$PATH" make test-all
