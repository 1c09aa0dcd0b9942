"""Members that are back with the data from before a restore or a recovery."""

from collections.abc import Iterator
from urllib.parse import urlsplit

from etcdpilot.diagnosing.cluster_state import BY_REPAIR, CLUSTER, members_of
from etcdpilot.model.advice import Command
from etcdpilot.model.code_names import OLD_MEMBERS_RETURNED
from etcdpilot.model.facts import DRIFT, Fix
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.member_refs import MemberRole, role_of
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.observation import BEFORE_RESTORE


def returned_members(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Stopped ones count too: they start at the next boot."""
    if not evidence.returned:
        return
    names = tuple(each.name for each in evidence.returned)
    ids = ", ".join(sorted({each.cluster_id for each in evidence.returned}))
    accepts_writes = any(each.has_leader for each in evidence.returned)
    why = "If a quorum of the old members runs, it accepts writes that this cluster never gets."
    if accepts_writes:
        why = "The old cluster has a quorum. It accepts writes that this cluster never gets."
    yield Finding(
        OLD_MEMBERS_RETURNED,
        Severity.CRITICAL if accepts_writes else Severity.ERROR,
        CLUSTER,
        f"{listed(names)} {'is' if len(names) == 1 else 'are'} back with the data {BEFORE_RESTORE} (old cluster ID {ids}).",
        why,
    ).with_fix(remedy(names, evidence))


def remedy(names: tuple[str, ...], evidence: ClusterEvidence) -> Fix:
    """A voter of this cluster whose host has gone back to the old data has lost its own."""
    if evidence.rebuilt:
        unread = "If etcdpilot cannot log in to their hosts, stop and disable etcd there."
        are_read = all(each.place for each in evidence.returned)
        return Fix(
            "Stop the old members, and compare their data:",
            Command("repair"),
            "" if are_read else unread,
        )
    if earlier := [name for name in names if role_of(name) is MemberRole.EARLIER]:
        hosts = {each.name: urlsplit(each.url).hostname for each in evidence.members}
        return Fix(
            "The cluster file has given members other hosts, and `apply` does not touch the old ones. Free each:",
            *(Command("destroy --only-host {}", hosts.get(name) or "HOST") for name in earlier),
        )
    voters = [each.name for each in members_of(evidence) if each.is_voter and each.name in names]
    if not voters:
        return DRIFT.fix_in_steps("Stop the old members and rename their data")
    return BY_REPAIR


RULES = (returned_members,)
