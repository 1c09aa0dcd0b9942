"""Divides the tests between `make test` and the rest of `make test-all`, so none runs twice.

`make test` takes each file of unit tests that needs little processor time by `durations.tsv`. Of
the simulation and the tests with real etcd, it takes the samples that are marked `quick`.
"""

from __future__ import annotations

from functools import cache
from pathlib import Path

import pytest

from lab.support.etcd_versions import quick_versions
from lab.support.extent import QUICK
from tests.support.durations import RECORD, file_name, parse_processor_times
from tests.support.rotation import is_release, parameters_of

QUICK_FOLDERS = ("tests/unit/", "tests/scenarios/")
MOST_SECONDS = 2


@cache
def recorded_seconds() -> dict[str, float]:
    return parse_processor_times(RECORD.read_text())


def is_quick_file(file: str) -> bool:
    """A file without a recorded time is quick, so that its author sees it run."""
    return file.startswith(QUICK_FOLDERS) and recorded_seconds().get(file, 0) <= MOST_SECONDS


def is_timed_by_this_run(file: str) -> bool:
    """`make test` times its own files, and `make test-all` the others."""
    return is_quick_file(file) == QUICK


def may_have_quick_tests(path: Path, root: Path) -> bool:
    return is_quick_file(path.relative_to(root).as_posix()) or b"mark.quick" in path.read_bytes()


def mark(item: pytest.Item) -> None:
    """Add the marks by which the Makefile selects. `make test` runs "quick and not lab"."""
    if is_quick_file(file_name(item.nodeid)):
        item.add_marker(pytest.mark.quick)
    for value in parameters_of(item).values():
        if is_release(value) and value.version not in map(str, quick_versions()):
            item.add_marker(pytest.mark.lab)
