"""The manifest of a backup."""

from __future__ import annotations

from datetime import datetime, timedelta, timezone

from etcdpilot.libs.snapshot.snapshot_values import KeysHash, Manifest

TAKEN = datetime(2026, 1, 31, 23, 59, 58, 700_000, tzinfo=timezone(timedelta(hours=2)))
MANIFEST = Manifest(
    cluster="prod",
    member="etcd-1",
    revision=1234,
    hash=0xFFFFFFFF,
    keys=100_000,
    size=84_000_032,
    sha256="0a1b2c3d" + "0" * 56,
    taken_at=TAKEN,
    cluster_id=0xCDF818194E3A8C32,
    hash_of_keys=KeysHash(1090736239, 1234, -1),
    etcd_version="3.5.30",
    duration=timedelta(seconds=1.5),
    endpoint="https://10.0.1.11:2379",
)
