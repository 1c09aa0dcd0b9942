# A tag builds and tests the archives. Publishing them is a decision of a maintainer.
name: Release
on:
  push: {tags: ["v*"]}

permissions: {contents: read}

jobs:
  release:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-python@v5
        with: {python-version: "3.15"}
      - uses: mamba-org/setup-micromamba@v2
      - run: make release
      - uses: actions/upload-artifact@v4
        with: {name: dist, path: dist}
