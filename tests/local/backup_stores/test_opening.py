"""Opens backup stores by their URL and credentials."""

from __future__ import annotations

from pathlib import Path

import pytest

from etcdpilot.backups.object_store import ObjectStore
from etcdpilot.backups.store_urls import open_store
from etcdpilot.model.errors import SpecError


def test_a_url_names_a_directory_or_a_bucket() -> None:
    assert open_store("/var/backups/etcd").url == "file:///var/backups/etcd"
    assert open_store("file:///var/backups/with%20space").url == "file:///var/backups/with%20space"
    assert open_store("backups").url == Path("backups").absolute().as_uri()
    store = open_store(
        "s3://backups/some/prefix/", {"access-key-id": "x", "secret-access-key": "y", "region": "r"}
    )
    assert isinstance(store, ObjectStore) and store.url == "s3://backups/some/prefix"


@pytest.mark.parametrize(
    "url",
    [
        "ftp://x/y",
        "s3://",
        "s3:///prefix",
        "s3://key:secret@bucket/x",
        "s3://bucket/?secret=x",
        "file://host/x",
    ],
)
def test_a_url_that_is_no_place_is_refused_without_repeating_a_secret(url: str) -> None:
    with pytest.raises(SpecError) as refused:
        open_store(url)
    assert "key:secret" not in str(refused.value)


def test_credentials_that_others_may_read_are_refused(tmp_path: Path) -> None:
    file = tmp_path / "credentials"
    file.write_text("[default]\naws_access_key_id = a\naws_secret_access_key = b\n")
    file.chmod(0o640)
    with pytest.raises(SpecError, match="chmod 600"):
        open_store("s3://backups", {"credentials-file": str(file)})
    file.chmod(0o600)
    assert (
        open_store("s3://backups", {"credentials-file": str(file), "region": "r"}).url
        == "s3://backups"
    )
    file.write_text("aws_secret_access_key = topsecret")
    with pytest.raises(SpecError) as refused:
        open_store("s3://backups", {"credentials-file": str(file)})
    assert "topsecret" not in str(refused.value)
