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
        with: {python-version: "3.15"}
      - run: make check
      - run: make docs
      - uses: actions/upload-artifact@v4
        with: {name: documentation, path: build/site}

  test:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-python@v5
        with: {python-version: "3.15"}
      - run: make test

  # The parts of `make test-all`, each on its own machine.
  test-all:
    strategy:
      fail-fast: false
      matrix: {part: [test-without-etcd, test-local, test-hosts]}
    runs-on: ubuntu-24.04
    env: {ETCDPILOT_LAB_WITHOUT: kubernetes}
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
        with: {fetch-depth: 0}  # tests run the released commits
      - uses: ./.github/actions/lab
      - run: .github/actions/lab/make ${{ matrix.part }}
      - if: ${{ !cancelled() }}
        uses: actions/upload-artifact@v4
        with: {name: "durations-${{ matrix.part }}", path: /srv/etcdpilot/build/durations.tsv}

  # The lab protects its machine from a kubelet only with cgroups v1, and hosted runners have v2. This job is shown as skipped,
  # unless the repository's variable KUBERNETES_RUNNER is the label of disposable runners with v1.
  kubernetes:
    name: test-kubernetes (needs a runner with cgroups v1)
    if: vars.KUBERNETES_RUNNER != '' && !github.event.pull_request.head.repo.fork
    runs-on: ${{ vars.KUBERNETES_RUNNER }}
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
        with: {fetch-depth: 0}
      - uses: ./.github/actions/lab
      - run: .github/actions/lab/make test-kubernetes
