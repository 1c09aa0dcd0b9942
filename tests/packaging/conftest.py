"""These tests need the files in dist/ and a package index, so only `make release` runs them."""

import os

import pytest


def pytest_runtest_setup() -> None:
    if os.environ.get("ETCDPILOT_RELEASE") != "1":
        pytest.skip("`make release` runs these tests")
