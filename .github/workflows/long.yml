# `make faults`, once a week. A hosted job may last six hours, so each part has a job of its own.
name: Long tests
on:
  schedule: [{cron: "17 2 * * 6"}]
  workflow_dispatch:

permissions: {contents: read}
concurrency: {group: long-tests}

jobs:
  faults:
    strategy:
      fail-fast: false
      matrix:
        part:
          - faults-tests
          - faults-tests-hosts
          - faults-changes SHARE=1/3
          - faults-changes SHARE=2/3
          - faults-changes SHARE=3/3
          - faults-locks
          - faults-salvage
          - faults-defects
          - faults-mutants
          - faults-installations
          - faults-parsers
          - faults-power
          - faults-release
          - faults-stores
          - faults-years
          - faults-simulation
          - faults-table
          - faults-sequences
          - faults-sequences-hosts
    runs-on: ubuntu-24.04
    env: {ETCDPILOT_LAB_WITHOUT: kubernetes}
    timeout-minutes: 355
    steps:
      - uses: actions/checkout@v4
        with: {fetch-depth: 0}
      - uses: ./.github/actions/lab
      # Each run has other seeds; a part uses up to 100 in a row.
      # The step ends before the job must, so that the records are also saved after a timeout.
      - run: .github/actions/lab/make ${{ matrix.part }} SEED=${{ github.run_number }}00
        timeout-minutes: 340
      - if: ${{ !cancelled() }}
        uses: actions/upload-artifact@v4
        with: {name: "records-${{ strategy.job-index }}", path: /srv/etcdpilot/build, if-no-files-found: ignore}

  # The lab protects its machine from a kubelet only with cgroups v1, and hosted runners have v2. This job is shown as skipped,
  # unless the repository's variable KUBERNETES_RUNNER is the label of disposable runners with v1.
  kubernetes:
    name: faults-kubernetes (needs a runner with cgroups v1)
    if: vars.KUBERNETES_RUNNER != ''
    runs-on: ${{ vars.KUBERNETES_RUNNER }}
    timeout-minutes: 355
    steps:
      - uses: actions/checkout@v4
        with: {fetch-depth: 0}
      - uses: ./.github/actions/lab
      - run: .github/actions/lab/make faults-kubernetes
