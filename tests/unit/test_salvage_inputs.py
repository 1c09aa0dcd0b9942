"""What users name as the input of a salvage."""

from __future__ import annotations

from pathlib import Path

import pytest

from etcdpilot.workflows.salvaging import SalvageOrder, salvage_to_file
from tests.fuzzing.data_files import sample


@pytest.mark.parametrize("name", ["saved.db.partial", "saved.db.keys.jsonl.partial"])
def test_an_input_that_is_named_like_an_unfinished_result_stays(name: str, tmp_path: Path) -> None:
    (given := tmp_path / name).write_bytes(sample("db"))
    salvage_to_file(SalvageOrder(given, tmp_path / "saved.db"))
    assert given.read_bytes() == sample("db")
    assert {each.name for each in tmp_path.iterdir()} == {name, "saved.db"}
