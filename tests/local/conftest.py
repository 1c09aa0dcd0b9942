"""The fixture `folder`: a directory in which one test runs commands. After the test, the members
that run there are killed."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from etcdpilot.clusterfile import local_cluster_file
from lab.support.local.commands import Folder
from lab.support.local.ports import first_port_in_process


@pytest.fixture(scope="module", autouse=True)
def ports_of_this_process() -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(local_cluster_file, "FIRST_PORT", first_port_in_process())
        yield


@pytest.fixture
def folder(tmp_path: Path) -> Iterator[Folder]:
    here = Folder.at(tmp_path)
    yield here
    here.close()
