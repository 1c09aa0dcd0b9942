"""Test hosts with systemd and SSH. They are created once for all tests, and are clean at the
beginning of each test.

The fixtures `three_hosts`, `five_hosts` and `seven_hosts` return the `Lab` with this number of
booted hosts. The controller is the machine on which etcdpilot runs. `lab.controller([...])` runs a
command there, as a subprocess. If the test itself has to connect to a host, it must do this inside
`with lab.inside_controller():`.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from lab.hosts import Lab, why_not


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    here = Path(__file__).parent
    reason = why_not()
    for item in items:
        if item.path.is_relative_to(here):
            item.add_marker(pytest.mark.hosts)
            if reason is not None:
                item.add_marker(pytest.mark.skip(reason=reason))


@pytest.fixture(scope="session")
def lab() -> Iterator[Lab]:
    """The test hosts, as the previous test left them. Most tests use `three_hosts` instead."""
    with Lab.up(3) as booted:
        yield booted


@pytest.fixture
def three_hosts(lab: Lab) -> Lab:
    lab.clean(3)
    return lab


@pytest.fixture
def five_hosts(lab: Lab) -> Lab:
    lab.clean(5)
    return lab


@pytest.fixture
def seven_hosts(lab: Lab) -> Lab:
    lab.clean(7)
    return lab


@pytest.fixture
def at_controller(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> Iterator[Lab]:
    """Two clean hosts. The test itself runs as the controller, in its network and with its home
    directory."""
    lab.clean(2)
    monkeypatch.setenv("HOME", str(lab.home))
    monkeypatch.delenv("SSH_AUTH_SOCK", raising=False)
    with lab.inside_controller():
        yield lab
