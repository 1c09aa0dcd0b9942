"""The probes that read the records of this machine, and compare them with the answers."""

from __future__ import annotations

__lazy_modules__ = [
    "etcdpilot.state.restores",
    "etcdpilot.model.reports.past_data_signs",
    "etcdpilot.observing.members.own_backups",
    "etcdpilot.planning.commands.open_operations",
    "etcdpilot.workflows.change.outdated_copies",
]

from copy import replace
from pathlib import Path
from typing import TYPE_CHECKING

from etcdpilot.diagnosing.cluster_state import quorum_of
from etcdpilot.model.code_names import FORMER_HOST_RETURNED, NO_SHARED_CA, PEERS_BLOCKED
from etcdpilot.model.errors import SpecError
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.depth import Depth
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.past_data_signs import PastData
from etcdpilot.model.state.rotation import Rotation
from etcdpilot.model.state.unfinished_operations import OperationKind
from etcdpilot.observing.members.own_backups import compare_with_backups
from etcdpilot.planning.commands.open_operations import refusal_by
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.last_backup import marks_of
from etcdpilot.state.records import IMPORTING
from etcdpilot.state.restores import begun
from etcdpilot.workflows.change.first_answers import with_records
from etcdpilot.workflows.change.other_identity import outdated_identity
from etcdpilot.workflows.change.outdated_copies import HINT_SECONDS, find_outdatedness

if TYPE_CHECKING:
    from etcdpilot.workflows.context.cluster_context import ClusterContext
    from etcdpilot.workflows.doctor.look import Look

# Their probes run each time.
NEVER_CARRIED_OVER = (FORMER_HOST_RETURNED, NO_SHARED_CA, PEERS_BLOCKED)


async def state_and_file(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Add the cluster file, the stopped members and the backups.

    Half an imported state cannot be compared with the hosts, so that raises Refused.
    """
    context = look.context
    if look.depth >= Depth.HOSTS and (importing := context.state.read(IMPORTING)):
        raise refusal_by(importing, context.wanted.name).error
    return with_records(evidence, context)


async def carried_over(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Copy the results of the slow probes from recent evidence, if there is any."""
    recent = look.recent
    if recent is None:
        return evidence
    return replace(
        evidence,
        findings=tuple(each for each in recent.findings if each.rule not in NEVER_CARRIED_OVER),
        certificates_at=recent.certificates_at,
        unseen_places=recent.unseen_places,
        admission=recent.admission,
        client_names=recent.client_names,
        elections=recent.elections,
    )


async def outdated_machine(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Find out whether this machine is outdated, if the answers do not fit its records."""
    outdated = evidence.outdated or await outdated_identity(look.context)
    if outdated is None and look.depth.is_brief and may_be_misled(evidence, look.context):
        answer = await find_outdatedness(look.context, HINT_SECONDS)
        if isinstance(answer, Known) and answer.value.misleads:
            outdated = answer.value
    return replace(evidence, outdated=outdated)


def may_be_misled(evidence: ClusterEvidence, context: ClusterContext) -> bool:
    """Tell whether the members differ from the file, or listen and give this machine no list."""
    if not isinstance(evidence.entries, Known):
        return any(each.entry and each.signs.client_port.accepts for each in evidence.members)
    listed = {url for entry in evidence.entries.value for url in entry.peer_urls}
    wanted = {url for member in context.wanted.members for url in member.advertise_peer_urls}
    return listed != wanted and not all(each.answers and each.entry for each in evidence.members)


async def backup_marks(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Ask a cluster that has a quorum whether it has the writes of its backups."""
    state = look.state_of(evidence)
    if state is None or not quorum_of(evidence).holds:
        return evidence
    has_file = bool(look.own or look.access.state)
    marks = marks_of(state, None if has_file else look.access.addresses)
    if not marks:
        return evidence
    backups = await compare_with_backups(marks, look.connection)
    return replace(evidence, past=PastData(backups, has_file=has_file))


def is_being_replaced(state: StateFolder) -> bool:
    """Tell whether a `destroy` is open, or a restore between its first stop and its last check."""
    operation = state.operation(OperationKind.RESTORE)
    if operation is None:
        return state.is_being_destroyed
    return bool((operation.restore and operation.restore.started) or begun(state))


def rotation_to_finish(root: Path) -> Rotation | None:
    """Return the open CA rotation, unless a restore or a `destroy` comes first."""
    state = StateFolder(root)
    try:
        return None if is_being_replaced(state) else state.rotation()
    except SpecError:  # a damaged record: `pki status` and `doctor` report it
        return None
