"""A running discovery service of etcdpilot for each test."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from lab.support.local.raw_etcd import free_ports
from tests.local.discovery.service import Service


@pytest.fixture
def service(tmp_path: Path) -> Iterator[Service]:
    found = Service(tmp_path, free_ports(1)[0]).start()
    yield found
    found.end()
