"""Errors of the places where several machines keep one state: Kubernetes, or a store."""

from etcdpilot.model.errors import HostFailed, NamedRefusal


class StoreSilent(HostFailed):
    """A write may or may not have happened. Trying again may help."""


class StoreBusy(StoreSilent):
    """The store is there, but cannot serve the request now."""


class WriteConflict(HostFailed):
    """The condition of a write was false: somebody else has written since it was read."""


class StateUnavailable(NamedRefusal):
    """The shared state cannot be used for a change."""

    code = "TOOL-006"
