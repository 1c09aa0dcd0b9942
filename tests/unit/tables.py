"""Runs a test for each row of a table."""

from collections.abc import Mapping
from contextlib import AbstractContextManager, nullcontext

import pytest

from etcdpilot.model.errors import Refused


def cases(columns: str, rows: Mapping[str, object]) -> pytest.MarkDecorator:
    """Parametrize a test with rows whose keys say what each case is."""
    return pytest.mark.parametrize(columns, list(rows.values()), ids=list(rows))


def refused_if(condition: bool) -> AbstractContextManager[object]:
    """Expect `Refused` from the block if the condition holds, and otherwise no error."""
    return pytest.raises(Refused) if condition else nullcontext()
