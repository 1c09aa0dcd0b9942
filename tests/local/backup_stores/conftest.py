"""Backup stores for tests: a directory, a real S3 server, and mocks of Google and Azure."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from etcdpilot.backups.directory import DirectoryStore
from etcdpilot.backups.interface import SnapshotStore
from lab.support.local.s3_server import S3Server, s3_server
from tests.local.backup_stores.saving import BIG, needs_s3, store_on
from tests.local.cloud_mocks import cloud_mock


@pytest.fixture(scope="module")
def s3(tmp_path_factory: pytest.TempPathFactory) -> Iterator[S3Server]:
    with s3_server(tmp_path_factory.mktemp("s3")) as server:
        server.make_bucket("backups")
        yield server


@pytest.fixture(params=["directory", pytest.param("s3", marks=needs_s3), "gs", "az"])
def store(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[SnapshotStore]:
    if request.param == "directory":
        yield DirectoryStore(tmp_path / "store")
    elif request.param == "s3":
        yield request.getfixturevalue("s3").store("backups", tmp_path.name)
    else:
        with cloud_mock(request.param) as mock:
            yield store_on(mock, tmp_path)


@pytest.fixture
def big(tmp_path: Path) -> Path:
    path = tmp_path / "big"
    path.write_bytes(os.urandom(1 << 20) * (BIG >> 20))
    return path
