"""Certificates of clients that several machines of a team have issued."""

from __future__ import annotations

from pathlib import Path

import pytest

from etcdpilot.model.state.recorded_state import IssuedClient
from etcdpilot.state.issued_certificates import issued_clients, note_client
from tests.local.shared_state.machines import team_in

pytestmark = pytest.mark.local


def test_only_the_machine_that_wrote_the_files_forgets_a_client(tmp_path: Path) -> None:
    first, _ = team_in(tmp_path)

    def issue(machine: str, directory: str) -> list[str]:
        place = str(tmp_path / directory)
        dates = ("2030-01-01T00:00:00+00:00", "2031-01-01T00:00:00+00:00")
        note_client(state, IssuedClient("shop", "shop", "", "", *dates, place, machine=machine))
        return [Path(each.directory).name for each in issued_clients(state)]

    with first.locked() as state:
        issue("", "of-an-earlier-release")
        issue("admin-1", "a")
        assert issue("admin-2", "b") == ["of-an-earlier-release", "a", "b"]
        assert issue("admin-1", "moved") == ["of-an-earlier-release", "b", "moved"]
        assert issue("admin-1", "b") == ["of-an-earlier-release", "b"]
