"""The settings of a cluster file by which backups are deleted, and how two versions compare."""

import re
from copy import replace
from datetime import timedelta

from msgspec import Struct
from msgspec.structs import asdict, astuple

from etcdpilot.libs.snapshot.snapshot_values import RetentionPolicy
from etcdpilot.model.spec.backup_settings import (
    UNITS,
    BackupSpec,
    OnMembers,
    StreamSpec,
    duration_of,
)
from etcdpilot.model.state.generations import Settings

KEEP, STREAM_KEEP, MEMBERS_KEEP = "backup.keep", "backup.stream.keep", "backup.on-members.keep"
RETENTION_KEYS = (KEEP, STREAM_KEEP, MEMBERS_KEEP)


class Retention(Struct, frozen=True):
    """Says what stays in the stores."""

    keep: RetentionPolicy | None  # None: all backups
    stream: timedelta  # of recorded changes

    @staticmethod
    def of(backup: BackupSpec | None) -> Retention:
        backup = backup or BackupSpec("")
        return Retention(backup.keep, (backup.stream or StreamSpec()).keep)

    @staticmethod
    def parse(settings: Settings) -> Retention:
        counts = [
            count_in(settings, f"{KEEP}.{rule}") for rule in RetentionPolicy.__struct_fields__
        ]
        stream = duration_of(settings.get(STREAM_KEEP, "")) or StreamSpec().keep
        return Retention(RetentionPolicy(*counts) if any(counts) else None, stream)

    @property
    def counts(self) -> dict[str, int]:
        counts = asdict(self.keep) if self.keep else {}
        return {rule: count for rule, count in counts.items() if count}

    @property
    def settings(self) -> Settings:
        settings = {f"{KEEP}.{rule}": str(count) for rule, count in self.counts.items()}
        if self.stream != StreamSpec().keep:
            settings[STREAM_KEEP] = self.stream_text
        return settings

    @property
    def keep_text(self) -> str:
        rules = ", ".join(f"{rule}: {count}" for rule, count in self.counts.items())
        return f"{{{rules}}}" if rules else "all backups"

    @property
    def stream_text(self) -> str:
        for letter in "dhm":
            if not self.stream % UNITS[letter]:
                return f"{self.stream // UNITS[letter]}{letter}"
        return f"{self.stream.total_seconds():.0f}s"

    def union(self, other: Retention) -> Retention:
        """Return the retention that keeps what either of the two keeps."""
        keep = None
        if self.keep and other.keep:
            keep = RetentionPolicy(*map(max, astuple(self.keep), astuple(other.keep), strict=False))
        return Retention(keep, max(self.stream, other.stream))

    def cuts(self, before: Retention) -> list[str]:
        """Describe each setting that may delete something which `before` keeps."""
        both, cuts = self.union(before), []
        if both.keep != self.keep:
            cuts.append(f"{KEEP}: {before.keep_text} → {self.keep_text}")
        if both.stream != self.stream:
            cuts.append(f"{STREAM_KEEP}: {before.stream_text} → {self.stream_text}")
        return cuts


def count_in(settings: Settings, key: str) -> int:
    """Return the number that a setting has, or 0."""
    text = settings.get(key, "")
    return int(text) if re.fullmatch(r"[0-9]{1,18}", text) else 0


def with_member_retention(
    on_members: OnMembers, own: int | None, keep: RetentionPolicy | None
) -> OnMembers:
    """Set which snapshots stay on a host: its `own` number, or else what `keep` says."""
    counts = asdict(keep) if keep else {}
    if exactly := own or counts.get("last"):
        return replace(on_members, keep=exactly, keeps_periods=False, months=0)
    usual = OnMembers()
    periods = counts.get(on_members.schedule) or usual.keep
    months = counts.get("monthly", usual.months)
    return replace(on_members, keep=periods, keeps_periods=True, months=months)


def with_retention_of(settings: Settings, source: Settings, keys: tuple[str, ...]) -> Settings:
    """Return the settings with all below these keys as `source` has them."""
    others = {key: value for key, value in settings.items() if not key.startswith(keys)}
    return others | {key: value for key, value in source.items() if key.startswith(keys)}
