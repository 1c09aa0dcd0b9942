"""Builds the description of a kept copy."""

from etcdpilot.model.reports.unused_data import KeptPlace
from tests.unit.data_copies import changed, data_copy


def kept_copy(member, path, host="", reason="", **facts):
    return changed(data_copy("", "").kept_at(KeptPlace(member, path, host, reason)), **facts)
