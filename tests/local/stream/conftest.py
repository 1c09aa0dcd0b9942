from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from lab.support.local.raw_etcd import RawCluster, found_binaries
from tests.local.stream.helping import Recorded, recorded_cluster


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Recorded]:
    """One member of the newest release."""
    cluster = RawCluster(found_binaries()[-1], tmp_path / "etcd", members=1, tls=False)
    async with recorded_cluster(cluster, tmp_path) as recorded:
        yield recorded
