"""Backup stores for tests: a directory, a real S3 server, and mocks of Google and Azure. The long
tests add MinIO and Azurite."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from etcdpilot.backups.directory_store import DirectoryStore
from etcdpilot.backups.store_interface import SnapshotStore
from lab.support.local.real_stores import Azurite, azurite, minio
from lab.support.local.s3_server import S3Server, s3_server
from tests.local.backup_stores.saving import BIG, needs_azurite, needs_minio, needs_s3, store_on
from tests.local.cloud_mocks import cloud_mock

MINIO = pytest.param("minio_server", marks=needs_minio)
AZURITE = pytest.param("azurite_server", marks=needs_azurite)
SEAWEED = pytest.param("seaweed_server", marks=needs_s3)


def with_bucket(start, tmp_path_factory: pytest.TempPathFactory):
    with start(tmp_path_factory.mktemp("server")) as server:
        server.make_bucket("backups")
        yield server


@pytest.fixture(scope="module")
def seaweed_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[S3Server]:
    yield from with_bucket(s3_server, tmp_path_factory)


@pytest.fixture(scope="module")
def minio_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[S3Server]:
    yield from with_bucket(minio, tmp_path_factory)


@pytest.fixture(scope="module")
def azurite_server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Azurite]:
    yield from with_bucket(azurite, tmp_path_factory)


@pytest.fixture(params=[SEAWEED, MINIO])
def s3(request: pytest.FixtureRequest) -> S3Server:
    return request.getfixturevalue(request.param)


@pytest.fixture(params=["directory", SEAWEED, MINIO, AZURITE, "gs", "az"])
def store(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[SnapshotStore]:
    if request.param == "directory":
        yield DirectoryStore(tmp_path / "store")
    elif request.param.endswith("_server"):
        yield request.getfixturevalue(request.param).store("backups", tmp_path.name)
    else:
        with cloud_mock(request.param) as mock:
            yield store_on(mock, tmp_path)


@pytest.fixture
def big(tmp_path: Path) -> Path:
    path = tmp_path / "big"
    path.write_bytes(os.urandom(1 << 20) * (BIG >> 20))
    return path
