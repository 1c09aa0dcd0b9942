"""Tests of etcd in ordinary pods. All share one Kubernetes, in which each has its own namespace.

It has one node, and three with ETCDPILOT_LONG=1. If `lab/bin/pods up` keeps one, that one is used.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from lab.hosts.kubernetes.machine_settings import changed_since, machine_settings
from lab.hosts.kubernetes.namespaces import Namespace
from lab.hosts.kubernetes.playground import Playground
from lab.support.extent import LONG


@pytest.fixture(scope="session")
def kubernetes() -> Iterator[Playground]:
    before = machine_settings()
    with Playground.up(nodes=3 if LONG else 1) as playground:
        yield playground
    assert changed_since(before) == {}


@pytest.fixture
def namespace(kubernetes: Playground, tmp_path: Path) -> Iterator[Namespace]:
    with kubernetes.namespace(tmp_path) as created:
        yield created


def pytest_runtest_setup(item: pytest.Item) -> None:
    kept = Playground.kept()
    nodes = len(kept.nodes) if kept else 3 if LONG else 1
    if item.get_closest_marker("three_nodes") and nodes < 3:
        pytest.skip("needs three nodes, as with ETCDPILOT_LONG=1")
    if item.get_closest_marker("disturbs_nodes") and kept:
        pytest.skip("would disturb other users of the Kubernetes that lab/bin/pods keeps")
