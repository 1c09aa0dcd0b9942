"""Texts about failed connections to members. `doctor` recognizes them."""

from __future__ import annotations

HANGING = "no connection within"  # the beginning; a process that is paused, or a firewall
SILENT = "it does not accept connections"
WITHOUT_CERTIFICATE = "it cannot read its own certificate or key"
NO_LEADER = "it runs, but has no leader: there is no quorum"
OTHER_PROGRAM = "another program answers there, not etcd"
