"""Describes a host of which a person has said that it is gone for good."""

from msgspec import Struct

from etcdpilot.model.json_values import AwareTime


class LostHost(Struct, frozen=True):
    """`member_id` is that of the member which was lost with it, and empty if it had none."""

    host: str
    member: str
    member_id: str
    since: AwareTime
