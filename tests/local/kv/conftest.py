"""The cluster of these tests. They kill its members, so it must not run a release that is known to
lose writes then."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from etcdpilot.testing.local_cluster import LocalCluster
from lab.support.local.raw_etcd import found_binaries


@pytest.fixture(scope="module")
def etcd_cluster() -> Iterator[LocalCluster]:
    """Replaces the fixture of the pytest plugin, and uses the newest etcd on this machine. If a
    member is killed, etcd 3.5.0 to 3.5.2 can lose or repeat the writes that it was applying. Both
    happened here with the 3.5.1 of the wheel."""
    newest = found_binaries()[-1]
    with LocalCluster(etcd=str(newest.etcd)) as cluster:
        yield cluster
