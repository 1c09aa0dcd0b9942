"""Tells a member from the one that it replaces, and from its other addresses and hosts.

Only this module knows how they are written. Other code asks for `name` and `role`.
"""

from abc import ABC
from enum import Enum
from typing import TYPE_CHECKING, Self


class MemberRole(Enum):
    """The values are what users see, and what is stored."""

    CURRENT = "{name}"
    RETIRED = "{name} (old)"  # is replaced by a member of this name, and may still be in the list
    EARLIER = "{name} (before)"  # the address that the member uses until its next start
    LEFT = "former {name} on {host}"  # a host that was out of reach when the member left


RETIRED_SUFFIX = MemberRole.RETIRED.value.format(name="")


class MemberRef(str):
    """A member's name, and a role. It equals its text, so that it is a key next to plain names,
    which have the role CURRENT."""

    name: str
    role: MemberRole
    host: str

    def __new__(cls, name: str, role: MemberRole, host: str = "") -> Self:
        made = super().__new__(cls, role.value.format(name=name, host=host))
        made.name, made.role, made.host = name, role, host
        return made

    def __getnewargs__(self) -> tuple[str, MemberRole, str]:  # type: ignore[override]
        return self.name, self.role, self.host


if TYPE_CHECKING:
    MemberName = str
else:

    class MemberName(ABC):  # noqa: B024
        """The type of a stored name that may have a role. msgspec reads it with `read_member`."""

    MemberName.register(str)


def retired(name: str) -> MemberRef:
    return MemberRef(name, MemberRole.RETIRED)


def earlier(name: str) -> MemberRef:
    return MemberRef(name, MemberRole.EARLIER)


def role_of(member: str) -> MemberRole:
    return member.role if isinstance(member, MemberRef) else MemberRole.CURRENT


def plain_name(member: str) -> str:
    """The name in the cluster file and in commands."""
    return member.name if isinstance(member, MemberRef) else member


def read_member(text: str) -> str:
    """For stored data and saved plans, which have only the text. They contain no other role."""
    name = text.removesuffix(RETIRED_SUFFIX)
    return text if name == text else retired(name)
