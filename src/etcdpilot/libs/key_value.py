"""A key as etcd returns it and as its database stores it."""

from __future__ import annotations

from etcdpilot.libs.values import dataclass


@dataclass(frozen=True, slots=True)
class KeyValue:
    """A key as stored. `version` counts its changes since it was created; `lease` is 0 without
    one."""

    key: bytes
    value: bytes
    create_revision: int
    mod_revision: int
    version: int
    lease: int
