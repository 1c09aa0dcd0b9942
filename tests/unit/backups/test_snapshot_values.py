"""Manifests of backups are read back unchanged. An invalid one is refused with the reason."""

from __future__ import annotations

import json
from copy import replace
from datetime import UTC, datetime, timedelta

import pytest
from hypothesis import given
from hypothesis import strategies as some

from etcdpilot.backups.host_snapshots import HostSnapshot, not_collected
from etcdpilot.libs.snapshot.snapshot_values import (
    Fault,
    FaultKind,
    KeysHash,
    Manifest,
    RetentionPolicy,
    Verdict,
)
from tests.unit.backups.sample_manifest import MANIFEST, TAKEN


def test_a_manifest_is_named_by_time_revision_and_content() -> None:
    assert MANIFEST.snapshot_name == "prod/20260131T215958Z-1234-0a1b2c3d.db"
    assert MANIFEST.manifest_name == "prod/20260131T215958Z-1234-0a1b2c3d.json"


@given(
    keys=some.none()
    | some.builds(KeysHash, some.integers(0, 2**32 - 1), some.integers(0), some.integers(-1)),
    cluster_id=some.none() | some.integers(0, 2**64 - 1),
    proved=some.none() | some.datetimes(timezones=some.just(UTC)),
    seconds=some.integers(0, 10**6),
)
def test_a_manifest_is_read_back_unchanged(
    keys: KeysHash | None, cluster_id: int | None, proved: datetime | None, seconds: int
) -> None:
    manifest = replace(
        MANIFEST,
        hash_of_keys=keys,
        cluster_id=cluster_id,
        proved_at=proved,
        duration=timedelta(seconds=seconds),
        taken_at=TAKEN.astimezone(UTC),
    )
    assert Manifest.from_json(json.loads(json.dumps(manifest.to_json()))) == manifest


def test_unknown_fields_of_a_manifest_are_kept() -> None:
    document = {**MANIFEST.to_json(), "compression": "zstd"}
    assert Manifest.from_json(document).to_json()["compression"] == "zstd"


@pytest.mark.parametrize("field", ["cluster", "revision", "sha256", "taken_at", "format", "size"])
def test_a_missing_field_of_a_manifest_is_named(field: str) -> None:
    document = MANIFEST.to_json()
    del document[field]
    with pytest.raises(ValueError, match=field):
        Manifest.from_json(document)


@pytest.mark.parametrize(
    ("field", "value"),
    [
        ("revision", "12"),
        ("size", True),
        ("taken_at", "2026-01-31T00:00:00"),
        ("hash_of_keys", 3),
        ("cluster_id", 5),
    ],
)
def test_a_field_of_the_wrong_type_is_refused(field: str, value: object) -> None:
    with pytest.raises(ValueError):
        Manifest.from_json({**MANIFEST.to_json(), field: value})


@pytest.mark.parametrize("document", [None, [], "x", 3])
def test_a_manifest_that_is_not_an_object_is_refused(document: object) -> None:
    with pytest.raises(ValueError, match="object"):
        Manifest.from_json(document)


def test_a_snapshot_of_another_cluster_is_intact_but_not_usable() -> None:
    verdict = Verdict((Fault(FaultKind.WRONG_CLUSTER, "it is of x"),))
    assert verdict.intact and not verdict.sound


def test_a_policy_that_keeps_nothing_is_refused() -> None:
    with pytest.raises(ValueError, match="every backup"):
        RetentionPolicy()
    with pytest.raises(ValueError, match="from 0"):
        RetentionPolicy(last=-1)


def test_the_same_snapshot_from_two_members_is_fetched_once() -> None:
    taken = TAKEN.replace(microsecond=0)
    kept = (replace(MANIFEST, member="etcd-0", taken_at=taken, endpoint="/there/x.db"),)
    same = HostSnapshot(
        "etcd-1", "/there", "etcd-1-20260131T215958Z.db", MANIFEST.sha256, MANIFEST.size, taken
    )
    other = replace(same, sha256="f" * 64)
    later = replace(same, taken_at=taken + timedelta(seconds=1))
    assert not_collected((same,), kept, later.taken_at) == ()
    assert not_collected((other, later), kept, later.taken_at) == (other, later)
    assert not_collected(
        (replace(later, member="etcd-0"), replace(same, member="etcd-0")), kept, later.taken_at
    ) == (replace(later, member="etcd-0"),)
