"""Describes a host of which a person has said that it is gone for good."""

from datetime import datetime

from etcdpilot.libs.values import dataclass


@dataclass(frozen=True, slots=True)
class LostHost:
    """`member_id` is that of the member which was lost with it, and empty if it had none."""

    host: str
    member: str
    member_id: str
    since: datetime
