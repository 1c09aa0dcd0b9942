"""Why a member does not answer."""

from enum import Enum

# etcd logs the server name of a TLS handshake that it refuses. These tell that it was ours.
PROBE_NAME = "probe.etcdpilot.invalid"
RELAY_NAME = "relay.etcdpilot.invalid"  # so were those of gRPC just before it


class NoAnswer(Enum):
    """The causes that `doctor` and the planner tell apart."""

    SILENT = "it does not accept connections"
    REFUSED = "Connection refused"  # its machine answers, and the port is closed
    CLOSED = "it closed the connection"
    NO_LEADER = "it runs, but has no leader: there is no quorum"
    HANGING = "no connection"  # a process that is paused, or a firewall
    WITHOUT_CERTIFICATE = "it cannot read its own certificate or key"
    TLS_FAILED = "the TLS handshake fails"
    OTHER_PROGRAM = "another program answers there, not etcd"
    PERMISSION_DENIED = "this user may not see its status"
