"""Whether a member serves etcd's v2 API, which has keys of its own."""

from __future__ import annotations

from collections.abc import Mapping

from etcdpilot.model.etcd.versions import Version

ENABLE_V2 = "enable-v2"
OFF_BY_DEFAULT = (3, 4)
REMOVED = (3, 6)


def serves_v2(options: Mapping[str, str], release: Version | None) -> bool:
    """The option decides. Without it, the release does."""
    if ENABLE_V2 in options:
        return options[ENABLE_V2].lower() in ("true", "1", "t")
    return release is not None and release.line < OFF_BY_DEFAULT


def loses_v2(options: Mapping[str, str], release: Version, target: Version) -> bool:
    """Whether the API would go off only because its default changes."""
    return ENABLE_V2 not in options and release.line < OFF_BY_DEFAULT <= target.line
