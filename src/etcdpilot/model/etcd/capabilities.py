"""What older releases of etcd cannot do. Which options they have is in `etcd_option_table.py`.

Source: etcd's changelogs. tests/local/releases/test_old_releases.py asks the real releases.
"""

from __future__ import annotations

from enum import Enum

from etcdpilot.model.etcd.versions import PATTERN, Version


class Capability(Enum):
    """The first minor release that has it, and the end of "etcd before that …"."""

    RELOAD_CERTIFICATES = (3, 2), "reads its certificates only when it starts"
    TELL_AUTH_AT_LOGIN = (3, 2), "checks passwords even if authentication is disabled"
    MOVE_LEADER = (3, 3), "hands over the leadership only when the leader stops"
    HASH_KEYS = (3, 3), "cannot hash its keys"
    LIST_LEASES = (3, 3), "cannot list its leases"
    LEARNERS = (3, 4), "has no learners"
    REPORT_PROGRESS = (3, 4), "reports neither its free space nor its applied index"

    def __init__(self, since: tuple[int, int], lack: str) -> None:
        self.since = since
        self.lack = f"etcd before {since[0]}.{since[1]} {lack}"

    def is_missing_in(self, release: Version | str) -> bool:
        """False for a release that is not known: etcd then refuses what it cannot do."""
        if isinstance(release, str):
            return bool(PATTERN.fullmatch(release)) and self.is_missing_in(Version.parse(release))
        return release.line < self.since
