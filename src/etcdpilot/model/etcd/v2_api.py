"""Whether a member serves etcd's v2 API, which has keys of its own."""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum

from etcdpilot.model.etcd.versions import Version

ENABLE_V2 = "enable-v2"
OFF_BY_DEFAULT = (3, 4)
REMOVED = (3, 6)


class V2Store(Enum):
    """What a member answers, the most telling first. No listing shows keys that begin with `_`."""

    HAS_KEYS = "has-keys"
    NOT_LISTED = "not-listed"  # it is served, but wants a login
    EMPTY = "empty"
    OFF = "off"


def serves_v2(options: Mapping[str, str], release: Version | None) -> bool:
    """The option decides. Without it, the release does."""
    if ENABLE_V2 in options:
        return options[ENABLE_V2].lower() in ("true", "1", "t")
    return release is not None and release.line < OFF_BY_DEFAULT


def loses_v2(options: Mapping[str, str], release: Version, target: Version) -> bool:
    """Whether the API would go off only because its default changes."""
    return ENABLE_V2 not in options and release.line < OFF_BY_DEFAULT <= target.line
