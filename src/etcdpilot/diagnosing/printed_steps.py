"""Holds the steps of each finding against the cluster that was observed."""

import re
from collections.abc import Iterable, Iterator
from dataclasses import replace
from urllib.parse import urlsplit

from etcdpilot.diagnosing.cluster_state import members_of, membership_of, quorum_of, standing
from etcdpilot.diagnosing.membership import is_left_behind, unlisted_members
from etcdpilot.diagnosing.options import with_files
from etcdpilot.diagnosing.start_faults import failed_members
from etcdpilot.diagnosing.versions import versions_of
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.findings import Finding
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.judged_advice import AdvisedCluster, judged_advice
from etcdpilot.model.spec.pod_manager import InPods
from etcdpilot.model.state.membership import Membership

LEAVE_RUNNING = Remedy(
    "Leave it running, and keep its data. Compare the hosts of all members:",
    Command("doctor --host HOST…", selects=False),
)
SAVE_DELETED = "First follow the finding DATA-021."
SAVE_VOLUME = "First follow the finding POD-009."


def with_judged_steps(findings: Iterable[Finding], evidence: ClusterEvidence) -> list[Finding]:
    cluster = advised_cluster(evidence)
    names = {*cluster.aliases, *cluster.aliases.values()}
    names.update(each.name for each in evidence.members)
    names.update(each.name for each in evidence.installed)
    judged = []
    for finding in findings:
        about = [each for each in re.split(", | and ", finding.where) if each in names]
        judged.append(replace(finding, remedy=judged_advice(finding.remedy, cluster, about)))
    return judged


def advised_cluster(evidence: ClusterEvidence) -> AdvisedCluster:
    failed, members = failed_members(evidence), membership_of(evidence)
    if not members.quorum.holds and any(each.is_supported for each in failed):
        members = Membership()  # the others have a quorum, which this machine does not see
    aliases = {as_hex(x.entry.id): x.name for x in evidence.members if x.entry}
    aliases |= {each.asked.name: each.name for each in failed}
    aliases |= {
        x.name: each.name for each in failed for x in evidence.copies if x.place == each.asked
    }
    if evidence.pods:
        aliases |= {pod.name: pod.member for pod in evidence.pods.pods}
    unstarted = {x.name for x in evidence.members if x.entry and not x.entry.client_urls}
    return AdvisedCluster(
        members,
        aliases,
        evidence.copies,
        unwritten=frozenset(unstarted | {each.name for each in failed if each.has_no_write}),
        only_copies=dict(only_copies(evidence)),
        fragile={x.name: SAVE_DELETED for x in failed if x.must_keep_running}
        | dict(fragile(evidence)),
        releases={name: x for x, names in versions_of(evidence).items() for name in names},
        options=with_files(evidence),
    )


def only_copies(evidence: ClusterEvidence) -> Iterator[tuple[str, Advice]]:
    """Name the members without whose data the others may have begun again.

    In the list of such a new cluster, the pod with the old volume has never started, and so has
    no name. Only its peer URL shows which it is.
    """
    for member in unlisted_members(evidence):
        if not is_left_behind(member, evidence):
            yield member.name, LEAVE_RUNNING
    manager = evidence.manager
    if not isinstance(manager, InPods) or not quorum_of(evidence).holds:
        return
    for member in members_of(evidence):
        if not (member.entry and member.is_voter and standing(member, evidence).has_failed):
            continue
        pods = ((urlsplit(url).hostname or "").partition(".")[0] for url in member.entry.peer_urls)
        for volume in filter(None, map(manager.volume_of, (member.name, *pods))):
            if volume.is_older or not member.entry.client_urls:
                doubt = f"The claim {volume.claim} may hold the only copy of your keys."
                yield member.name, Remedy(doubt, manager.replacement(volume.member))


def fragile(evidence: ClusterEvidence) -> Iterator[tuple[str, Advice]]:
    """Containers are left to `unkept_data`, which also knows when they have nothing to lose."""
    working = {each.name for each in evidence.members if each.signs.reads}
    for host in evidence.hosts:
        is_deleted = isinstance(host.observed, Known) and host.observed.value.runs_on_deleted_data
        if is_deleted and host.name in working:
            yield host.name, SAVE_DELETED
    for pod in evidence.pods.pods if evidence.pods else ():
        if pod.data_volume and pod.member in working:
            yield pod.member, SAVE_VOLUME
    manager = evidence.manager
    for volume in manager.volumes if isinstance(manager, InPods) else ():
        if volume.doomed:
            yield volume.member, SAVE_VOLUME
