"""Tells whether a member's database may lack writes until it stops cleanly."""

from collections.abc import Mapping

COMMIT_SECONDS = 0.1  # etcd saves its database so often, by default


def may_delay_commits(options: Mapping[str, str]) -> bool:
    """Tell whether it has its own interval for saving its database, in place of 100 ms.

    A kill would then leave its newest writes only in the WAL, whose damage does not always show.
    """
    return options.get("backend-batch-interval", "") not in ("", "0", "0s", "100ms")
