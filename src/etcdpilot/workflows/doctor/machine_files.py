"""Adds the programs that use the cluster, as the files on a machine show them."""

from __future__ import annotations

from collections.abc import Mapping
from copy import replace
from typing import TYPE_CHECKING

from etcdpilot.model.reports.evidence import (
    ClusterEvidence,
    Consumer,
    LivenessProbe,
)
from etcdpilot.observing.installed.consumers import consumers_in, probes_in

if TYPE_CHECKING:
    pass


def with_consumers(
    evidence: ClusterEvidence, texts: Mapping[str, dict[str, str]]
) -> ClusterEvidence:
    """Add the clients of etcd, such as kube-apiserver, and the liveness probes that files show.

    `texts` has the text of each file by machine, and then by path.
    """
    consumers: list[Consumer] = []
    probes: list[LivenessProbe] = []
    for machine, files in texts.items():
        consumers += consumers_in(machine, files)
        probes += probes_in(machine, files)
    return replace(evidence, consumers=tuple(consumers), probes=tuple(probes))
