"""Finds the readable part of a file with errors, so that all its problems can be reported at once.

Wrong values are removed, and missing ones get a placeholder. Members with such values are not
compared with others.
"""

import copy
from collections.abc import Iterable, Mapping
from typing import Any

from pydantic import ValidationError

from etcdpilot.clusterfile.report import Path
from etcdpilot.clusterfile.schema import ClusterFile

ROUNDS = 4
PLACEHOLDER_URL = "https://127.0.0.1:1"  # so that the other URLs of the list can be checked


def parse_readable_part(
    value: Any, errors: Iterable[Mapping[str, Any]]
) -> tuple[ClusterFile, frozenset[int]] | None:
    """The readable part, and the positions of members that were changed. None if too little is
    left."""
    value = copy.deepcopy(value)
    damaged: set[int] = set()
    for _ in range(ROUNDS):
        for error in errors:
            path: Path = error["loc"]
            if path[0] == "members" and len(path) > 1 and isinstance(path[1], int):
                damaged.add(path[1])
            remove_at(value, path)
        damaged |= add_placeholders(value)
        try:
            return ClusterFile.model_validate(value), frozenset(damaged)
        except ValidationError as again:
            errors = again.errors(include_url=False)
    return None


def remove_at(value: Any, path: Path) -> None:
    """Remove the value at this path, or the nearest one around it. A member stays in the list, so
    that the others keep their positions."""
    holder, key = value, path[0]
    for place, part in enumerate(path):
        if isinstance(value, dict) and part in value:
            holder, key, value = value, part, value[part]
        elif isinstance(value, list) and isinstance(part, int) and part < len(value):
            if path[:place] == ("members",):
                value[part] = value[part] if isinstance(value[part], dict) else {}
                holder = value
            elif place == len(path) - 1 and str(key).endswith("urls"):
                value[part] = PLACEHOLDER_URL
                return
            value = value[part]
        else:
            break
    if isinstance(holder, dict):
        holder.pop(key, None)


def add_placeholders(value: Any) -> set[int]:
    """Add missing names. Returns the positions of the members that got one."""
    value.setdefault("name", "unnamed")
    if not isinstance(value.get("members"), list) or not value["members"]:
        value["members"] = [{}]
    touched = set()
    for place, member in enumerate(value["members"]):
        if not isinstance(member, dict):
            member = value["members"][place] = {}
        if "name" not in member:
            touched.add(place)
            member["name"] = f"unnamed-{place}"
    return touched
