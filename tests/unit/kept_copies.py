"""Builds the description of a kept copy."""

from copy import replace

from etcdpilot.model.reports.copies import UNREAD
from etcdpilot.model.reports.kept_copies import KeptPlace


def kept_copy(member, path, host="", reason="", **facts):
    return replace(UNREAD.kept_at(KeptPlace(member, path, host, reason)), **facts)
