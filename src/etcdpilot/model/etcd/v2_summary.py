"""What the v2 store holds, and what a copy of it may lack, in words."""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING

from etcdpilot.model.etcd.v2_api import V2Content, V2Logins
from etcdpilot.model.sentences import listed
from etcdpilot.model.units import plural

if TYPE_CHECKING:
    from etcdpilot.libs.snapshot.snapshot_values import V2Copy

NO_HIDDEN_KEYS = (
    "Any v2 keys that begin with _ are missing: only the files of a member show their names."
)
NOT_CURRENT = "The v2 keys may be outdated: they were read from a member without a quorum."


def gaps_of(content: V2Content | V2Copy) -> tuple[str, ...]:
    """What may be missing, as sentences."""
    gaps = ((NO_HIDDEN_KEYS, content.has_hidden), (NOT_CURRENT, content.is_current))
    return tuple(sentence for sentence, is_closed in gaps if not is_closed)


def summary(content: V2Content) -> str:
    """Such as `2 keys and 1 user`. Empty if the store is."""
    logins, directories = content.logins or V2Logins(), len(content.nodes) - len(content.keys)
    parts = [plural(len(content.keys), "key")] if content.keys else []
    parts += [plural(directories, "directory", "directories")] if directories else []
    parts += [plural(len(logins.users), "user")] if logins.users else []
    parts += [plural(len(logins.roles), "role")] if logins.roles else []
    return listed(tuple(parts)) if parts else ""


def digest_of(content: V2Content) -> str:
    """Of what is stored, but not of how long it has left."""
    stored = [(node.key, node.value) for node in content.nodes], content.logins
    return hashlib.sha256(repr(stored).encode()).hexdigest()
