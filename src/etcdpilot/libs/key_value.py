"""A key as etcd returns it and as its database stores it."""

from __future__ import annotations

from typing import Any

from msgspec import Struct


class KeyValue(Struct, frozen=True):
    """A key as stored. `version` counts its changes since it was created; `lease` is 0 without
    one."""

    key: bytes
    value: bytes
    create_revision: int
    mod_revision: int
    version: int
    lease: int

    @property
    def text(self) -> str:
        """The value as text. Raises UnicodeDecodeError if it is not UTF-8."""
        return self.value.decode()

    def json(self) -> Any:
        """Parse the value. Raises ValueError if it is not JSON."""
        import json

        return json.loads(self.value)
