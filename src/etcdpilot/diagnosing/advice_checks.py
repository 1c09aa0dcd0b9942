"""Holds the steps of each finding against the cluster that was observed."""

import re
from collections.abc import Iterator, Sequence
from copy import replace

from etcdpilot.diagnosing.cluster_state import membership_of
from etcdpilot.diagnosing.faults.start_faults import failed_members
from etcdpilot.diagnosing.members.membership_rules import is_left_behind, unlisted_members
from etcdpilot.diagnosing.members.option_risks import with_files
from etcdpilot.diagnosing.members.version_rules import versions_of
from etcdpilot.diagnosing.pods.pod_rules import with_pod_volumes
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.code_names import (
    CONTRADICTING_OPTION,
    NEXT_START_FAILS,
    NEXT_START_LOSES_DATA,
)
from etcdpilot.model.findings import Finding
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.judged_advice import AdvisedCluster, judged_advice
from etcdpilot.model.state.membership import Membership

LEAVE_RUNNING = Remedy(
    "Leave it running, and keep its data. Compare the hosts of all members:",
    Command("doctor --host HOST…", selects=False),
)
CURE_THE_RISK = (NEXT_START_LOSES_DATA, CONTRADICTING_OPTION)
SAVE_DELETED = "First follow the finding DATA-021."


def with_judged_steps(findings: Sequence[Finding], evidence: ClusterEvidence) -> list[Finding]:
    cluster = advised_cluster(evidence)
    names = {*cluster.aliases, *cluster.aliases.values()}
    names.update(each.name for each in evidence.members)
    names.update(each.name for each in evidence.installed)
    guarded = replace(
        cluster, fragile={**waiting_for(NEXT_START_LOSES_DATA, findings), **cluster.fragile}
    )
    unstartable = waiting_for(NEXT_START_FAILS, findings)
    judged = []
    for finding in findings:
        about = [each for each in subjects(finding) if each in names]
        known = cluster if finding.severity.is_bad and finding.rule in CURE_THE_RISK else guarded
        if finding.rule != NEXT_START_FAILS:
            known = replace(known, unstartable=unstartable)
        judged.append(finding.reworded(judged_advice(finding.remedy, known, about)))
    return judged


def subjects(finding: Finding) -> list[str]:
    return re.split(", | and ", finding.where)


def waiting_for(rule: str, findings: Sequence[Finding]) -> dict[str, Advice]:
    """Return what to do first for each member with that finding. `repair` may not have shown it."""
    errors = (each for each in findings if each.rule == rule and each.severity.is_bad)
    names = (name for each in errors for name in subjects(each))
    return dict.fromkeys(names, f"First follow the finding {rule} of: " + Command("doctor"))


def advised_cluster(evidence: ClusterEvidence) -> AdvisedCluster:
    failed, members = failed_members(evidence), membership_of(evidence)
    if not members.quorum.holds and any(each.is_supported for each in failed):
        members = Membership()  # the others have a quorum, which this machine does not see
    aliases = evidence.names_by_id
    aliases |= {each.location.name: each.name for each in failed}
    aliases |= {
        x.name: each.name for each in failed for x in evidence.copies if x.place == each.location
    }
    apart = (x.name for x in unlisted_members(evidence) if not is_left_behind(x, evidence))
    unstarted = {x.name for x in evidence.members if x.entry and not x.entry.client_urls}
    cluster = AdvisedCluster(
        members,
        aliases,
        evidence.copies,
        unwritten=frozenset(unstarted | {each.name for each in failed if each.has_no_write}),
        only_copies=dict.fromkeys(apart, LEAVE_RUNNING),
        fragile=dict.fromkeys(fragile(evidence), SAVE_DELETED),
        unread=unread_members(evidence),
        releases={name: x for x, names in versions_of(evidence).items() for name in names},
        options=with_files(evidence),
    )
    return with_pod_volumes(cluster, evidence)


def unread_members(evidence: ClusterEvidence) -> frozenset[str]:
    """Return the members whose hosts `--host` did not name, or could not read."""
    if evidence.managed or not any(each.host for each in evidence.installed):
        return frozenset()
    if len(evidence.installed) >= len(evidence.members):
        return frozenset()  # a member may have another name in its files
    read = {each.name for each in evidence.installed}
    return frozenset(each.name for each in evidence.members if each.name not in read)


def fragile(evidence: ClusterEvidence) -> Iterator[str]:
    """Containers are left to `unkept_data`, which also knows when they have nothing to lose."""
    yield from (each.name for each in failed_members(evidence) if each.must_keep_running)
    working = {each.name for each in evidence.members if each.signs.reads}
    for name, host in evidence.reached_hosts.items():
        if host.runs_on_deleted_data and name in working:
            yield name
