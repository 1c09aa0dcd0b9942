"""Tests on a real kubeadm cluster. Those of one file share a cluster, and leave it healthy."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from lab.hosts.kubernetes.machine_settings import changed_since, machine_settings
from lab.hosts.kubernetes.node_image import why_no_nodes


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    own = [item for item in items if item.path.is_relative_to(Path(__file__).parent)]
    reason = _why_not() if own else None
    for item in own:
        item.add_marker(pytest.mark.hosts)
        if item.get_closest_marker("timeout") is None:
            item.add_marker(pytest.mark.timeout(1200))  # the first test builds the cluster
        if reason is not None:
            item.add_marker(pytest.mark.skip(reason=reason))


def _why_not() -> str | None:
    if os.environ.get("ETCDPILOT_LAB") == "no":
        return "needs test hosts, which ETCDPILOT_LAB=no disables"
    return why_no_nodes()


@pytest.fixture(scope="module")
def settings_before() -> Iterator[dict[str, str]]:
    """Those of this machine. A cluster's fixture uses this one, so they are also compared after the
    cluster is gone."""
    before = machine_settings()
    yield before
    assert changed_since(before) == {}
