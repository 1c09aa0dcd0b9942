"""What etcd does with its files: when its database may lack writes, and what happens if they are
deleted while it runs."""

from collections.abc import Mapping

from etcdpilot.model.etcd.versions import Version

COMMIT_SECONDS = 0.1  # etcd saves its database so often, by default

# It lists both directories that often, to purge old files.
DEADLINE = "If the directory member/snap or member/wal is gone too, etcd exits within 30 s of that."
# These have bbolt 1.3.12 or 1.4.3, which reads a snapshot from the file that it has open.
SENDING = {(3, 4): Version(3, 4, 38), (3, 5): Version(3, 5, 23)}


def may_delay_commits(options: Mapping[str, str]) -> bool:
    """Tell whether it has its own interval for saving its database, in place of 100 ms.

    A kill would then leave its newest writes only in the WAL, whose damage does not always show.
    """
    return options.get("backend-batch-interval", "") not in ("", "0", "0s", "100ms")


def sends_deleted_database(release: Version) -> bool:
    """Tell whether a snapshot works. Older releases open the database by its path, and hang."""
    return release >= SENDING.get(release.line, Version(3, 6, 5))
