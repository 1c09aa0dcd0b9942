"""What `doctor --deep` adds to the evidence: a test write, and a scan of all keys."""

from __future__ import annotations

import secrets
from dataclasses import replace

from etcdpilot.applying.health import PREFIX, write_proof
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.observing.keys.contents import look_at_contents


async def with_keys(evidence: ClusterEvidence, connection: ClusterConnection) -> ClusterEvidence:
    if not any(isinstance(member.read, Known) for member in evidence.members):
        return replace(evidence, contents=Unknown("no member answers reads"))
    write = await write_proof(connection, PREFIX + secrets.token_hex(8))
    contents = await look_at_contents(connection.client(), only_sizes=False)
    return replace(evidence, write=write, contents=contents)
