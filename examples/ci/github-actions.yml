# Plans each pull request, and applies the plan of main after an approval. See docs/deploy/state.md.
# Copy it to .github/workflows/etcd.yml in the repository that has cluster.yaml.
name: etcd

on:
  pull_request:
  push:
    branches: [main]

concurrency: etcd-${{ github.ref }}

permissions:
  contents: read

env:
  ETCDPILOT_ACTOR: ${{ github.actor }} (CI run ${{ github.run_id }})
  ETCDPILOT_DECRYPT_WITH: .ci-keys/state.key

jobs:
  plan:
    runs-on: self-hosted  # it reaches the hosts, and has etcdpilot with the extra s3
    permissions:
      contents: read
      pull-requests: write
    env:
      AWS_ACCESS_KEY_ID: ${{ secrets.STORE_KEY_ID }}
      AWS_SECRET_ACCESS_KEY: ${{ secrets.STORE_SECRET }}
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0  # the history tells a revert from an outdated file
      - name: Write the key
        env:
          STATE_KEY: ${{ secrets.STATE_KEY }}
        run: |
          umask 077
          mkdir -p .ci-keys
          printf '%s\n' "$STATE_KEY" > .ci-keys/state.key
      - name: Plan
        run: etcdpilot plan -o markdown --out plan.json > plan.md
      - name: Show the plan
        if: always()
        run: cat plan.md >> "$GITHUB_STEP_SUMMARY"
      - name: Comment on the pull request
        if: always() && github.event_name == 'pull_request'
        env:
          GH_TOKEN: ${{ github.token }}
          NUMBER: ${{ github.event.number }}
        run: gh pr comment "$NUMBER" --body-file plan.md
      - uses: actions/upload-artifact@v4
        if: github.event_name == 'push'
        with:
          name: plan
          path: plan.json
      - name: Remove the keys
        if: always()
        run: rm -rf .ci-keys .etcdpilot

  apply:
    if: github.event_name == 'push'
    needs: plan
    runs-on: self-hosted
    environment: production  # give it required reviewers: they approve the plan above
    env:
      AWS_ACCESS_KEY_ID: ${{ secrets.STORE_KEY_ID }}
      AWS_SECRET_ACCESS_KEY: ${{ secrets.STORE_SECRET }}
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: actions/download-artifact@v4
        with:
          name: plan
      - name: Write the key
        env:
          STATE_KEY: ${{ secrets.STATE_KEY }}
        run: |
          umask 077
          mkdir -p .ci-keys
          printf '%s\n' "$STATE_KEY" > .ci-keys/state.key
      - name: Apply
        run: etcdpilot apply plan.json --yes
      - name: Check
        run: etcdpilot status
      - name: Remove the keys
        if: always()
        run: rm -rf .ci-keys .etcdpilot
