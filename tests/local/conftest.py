"""The fixture `folder`: a directory in which one test runs commands. After the test, the members
that run there are killed."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from lab.support.local.commands import Folder


@pytest.fixture
def folder(tmp_path: Path) -> Iterator[Folder]:
    here = Folder.at(tmp_path)
    yield here
    here.close()
