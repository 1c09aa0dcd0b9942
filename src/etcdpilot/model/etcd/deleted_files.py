"""What etcd does if its files are deleted while it runs."""

from etcdpilot.model.etcd.versions import Version

# It lists both directories that often, to purge old files.
DEADLINE = "If the directory member/snap or member/wal is gone too, etcd exits within 30 s of that."
# These have bbolt 1.3.12 or 1.4.3, which reads a snapshot from the file that it has open.
SENDING = {(3, 4): Version(3, 4, 38), (3, 5): Version(3, 5, 23)}


def sends_deleted_database(release: Version) -> bool:
    """Tell whether a snapshot works. Older releases open the database by its path, and hang."""
    return release >= SENDING.get(release.line, Version(3, 6, 5))
