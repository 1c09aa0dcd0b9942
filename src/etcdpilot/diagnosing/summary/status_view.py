"""Sums a diagnosis up as `status` shows it: a row for each member, and what needs attention."""

__lazy_modules__ = ["etcdpilot.diagnosing.members.running_change_findings"]

from collections.abc import Sequence
from copy import replace

from etcdpilot.diagnosing.cluster_state import (
    counted_members,
    nothing_listens,
    standing,
    statuses_of,
)
from etcdpilot.diagnosing.database.data_rules import alarmed_member
from etcdpilot.diagnosing.members.membership_rules import listed_ids_of
from etcdpilot.diagnosing.members.running_change_findings import during
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model import code_names
from etcdpilot.model.etcd.space import DEFAULT_QUOTA
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.findings import Finding
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.depth import Depth
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.evidence import ClusterEvidence, MemberEvidence
from etcdpilot.model.reports.status import MemberRow, Status
from etcdpilot.model.state.locks import RunningChange
from etcdpilot.model.state.member_state import Signs, Standing
from etcdpilot.model.state.membership import member_word
from etcdpilot.model.state.observation import NOT_LISTED
from etcdpilot.model.unreachable import NoAnswer

# The warnings that a glance shows. Standing advice, such as to upgrade, is left to `doctor`.
WORTH_A_GLANCE = (
    code_names.DATABASE_NEARLY_FULL,
    code_names.DATABASE_FRAGMENTED,
    code_names.DEAD_CLIENT_ADDRESS,
    code_names.PEERS_BLOCKED,
    code_names.POOR_VOTER_COUNT,
    code_names.UNREACHABLE_FROM_HERE,
)


def status_of(diagnosis: Diagnosis) -> Status:
    evidence, wanted = diagnosis.evidence, diagnosis.evidence.wanted
    members, answers = shown_members(evidence), statuses_of(evidence).values()
    rows = [row_of(member, diagnosis) for member in members]
    leader = leader_among(members, rows)
    rows = with_lag([replace(x, is_leader=True) if x.name == leader else x for x in rows], leader)
    versions = [Version.parse(row.version) for row in rows if row.version]
    status = Status(
        name=evidence.name,
        id=next((as_hex(answer.cluster_id) for answer in answers), None),
        revision=max((answer.revision for answer in answers), default=None),
        leader=leader,
        quorum=diagnosis.quorum,
        version=str(min(versions)) if versions else None,
        members=tuple(rows),
        alarms=alarms_of(evidence),
        backups=evidence.backups,
        is_missing=nothing_listens(evidence) and not diagnosis.quorum.voters,
        returned=evidence.returned,
        entrances=evidence.entrances,
        has_unseen_consumers=evidence.has_unseen_consumers,
    )
    if not status.healthy:
        status = replace(status, stopped=tuple(dict(evidence.stops)))
    if evidence.outdated and evidence.outdated.misleads:
        status = as_misled(status)
    if diagnosis.depth is Depth.GLANCE and wanted and wanted.abilities.uses_ssh:
        status = replace(status, has_unread_hosts=True)
    return with_findings_of(diagnosis, status)


def with_findings_of(diagnosis: Diagnosis, status: Status) -> Status:
    """Give the status the verdict of this diagnosis, and keep its rows."""
    if not diagnosis.depth.is_brief:
        status = replace(status, has_unread_hosts=False, has_unseen_consumers=False)
        status = replace(status, diagnosis=diagnosis, change=status.change or diagnosis.change)
        return replace(status.judged_by(diagnosis.findings), next_step=diagnosis.next_step)
    if status.is_missing:
        return replace(status, change=diagnosis.change)
    status = status.judged_by(filter(is_worth_a_glance, diagnosis.findings))
    return with_change(status, diagnosis.change)


def is_worth_a_glance(finding: Finding) -> bool:
    return finding.severity.is_bad or finding.rule in WORTH_A_GLANCE


def with_change(status: Status, change: RunningChange | None) -> Status:
    """Tell of a running change, in place of the symptoms of the members that it has stopped."""
    if change is None:
        return status
    return replace(status, change=change, findings=during(change, status.findings, status.failed))


def as_misled(status: Status) -> Status:
    """Show members as unreachable that seem to fail: an outdated machine cannot tell."""
    rows = []
    for row in status.members:
        rows.append(row if row.works else replace(row, state=Standing.UNSEEN.word, works=None))
    return replace(status, members=tuple(rows), is_misled=True)


def shown_members(evidence: ClusterEvidence) -> list[MemberEvidence]:
    """Return those of the cluster file in its order, and then the other listed ones.

    Without a file, each endpoint that leads to no member is shown too.
    """
    if evidence.wanted is not None:
        names = list(evidence.wanted.roster.names)
        members = (each for each in evidence.members if each.entry or each.name in names)
        return sorted(members, key=lambda x: names.index(x.name) if x.name in names else len(names))
    ids = listed_ids_of(evidence)
    aliases = {name for name, status in statuses_of(evidence).items() if status.member_id in ids}
    return [each for each in evidence.members if each.entry or each.name not in aliases]


def leader_among(members: Sequence[MemberEvidence], rows: Sequence[MemberRow]) -> str | None:
    """Name the member that leads by its own word, or else by that of the members that read."""
    reading = {x.name: x.signs.answer for x in members if x.signs.answer and x.signs.reads}
    names = [name for name, answer in reading.items() if answer.is_leader]
    ids = {as_hex(answer.leader) for answer in reading.values()}
    names += [row.name for row in rows if row.id in ids and row.works]
    return next(iter(names), None)


def with_lag(rows: Sequence[MemberRow], leader: str | None) -> list[MemberRow]:
    """They answer at slightly different times, so a follower can seem to be ahead."""
    foremost = next((each.applied_index for each in rows if each.name == leader), None)
    if not foremost:  # etcd 3.3 and older report none
        return list(rows)
    return [
        replace(each, lag=max(0, foremost - each.applied_index)) if each.applied_index else each
        for each in rows
    ]


def alarms_of(evidence: ClusterEvidence) -> tuple[str, ...]:
    """Word each alarm, such as `NOSPACE of etcd-0`."""

    alarms = evidence.alarms.value if isinstance(evidence.alarms, Known) else ()
    texts = (f"{x.type.value} of {alarmed_member(x, evidence)}" for x in alarms)
    return tuple(sorted(texts))


def row_of(member: MemberEvidence, diagnosis: Diagnosis) -> MemberRow:
    evidence, entry, signs = diagnosis.evidence, member.entry, member.signs
    named = evidence.wanted.roster.entry(member.name) if evidence.wanted else None
    is_counted = any(member is each for each in counted_members(evidence))
    state = standing(member, evidence) if is_counted else Standing.DOWN
    client_urls = named.client_urls if named else tuple(filter(None, [member.url]))
    row = MemberRow(
        name=member.name,
        id=as_hex(entry.id) if entry else None,
        state=member_word(state, is_voter=signs.is_voter) if is_counted else "absent",
        peer_urls=entry.peer_urls if entry else named.peer_urls if named else (),
        client_urls=entry.client_urls if entry and entry.client_urls else client_urls,
        version=signs.version,
        raft_index=signs.raft_index,
        is_learner=is_counted and not signs.is_voter,
        works=state.works,
    )
    if isinstance(member.certificate_end, Known):
        row = replace(row, certificate_expires=member.certificate_end.value)
    if not (counted_members(evidence) or member.answers or member.no_answer is NoAnswer.SILENT):
        row = replace(row, state=Standing.UNSEEN.word, works=None)  # it may well be a member
    row = with_answer(row, member, evidence)
    if state is Standing.INDIRECT:
        return row
    if signs.answer is not None and not state.runs_in_vain:
        return replace(row, errors=(*row.errors, *oddities(member, evidence)))
    why = why_silent(member, evidence)
    why = in_words(state, member.signs, why, has_quorum=diagnosis.quorum.holds)
    # A cluster file says that this machine should reach every member.
    is_expected = state.is_out_of_reach and diagnosis.quorum.holds and not evidence.managed
    return replace(row, note=why) if is_expected else replace(row, errors=(why,))


def with_answer(row: MemberRow, member: MemberEvidence, evidence: ClusterEvidence) -> MemberRow:
    """Add what it says of itself. A member without a majority may still call itself the leader."""
    answer = member.signs.answer
    if answer is None:
        return row
    errors = answer.errors
    if alarms_of(evidence):  # each member repeats those of all members as its own errors
        errors = tuple(error for error in errors if "alarm:" not in error)
    return replace(
        row,
        id=as_hex(answer.member_id),
        version=answer.version,
        db_size=answer.db_size,
        db_size_in_use=answer.db_size_in_use,
        db_size_quota=answer.db_size_quota or quota_in_file(member.name, evidence),
        is_leader=answer.is_leader and member.signs.reads,
        raft_term=answer.raft_term,
        raft_index=answer.raft_index,
        applied_index=answer.raft_applied_index,
        errors=errors,
    )


def quota_in_file(name: str, evidence: ClusterEvidence) -> int | None:
    """Before etcd 3.6, only the metrics have the quota, and they take too long for `status`."""
    wanted = evidence.wanted
    if wanted is None or wanted.abilities.follows_manager or name not in wanted.names:
        return None
    return wanted.member(name).quota or DEFAULT_QUOTA


def oddities(member: MemberEvidence, evidence: ClusterEvidence) -> list[str]:
    """Say what is wrong with a member that answers."""
    errors = []
    if isinstance(evidence.entries, Unknown):
        errors.append(f"it answers, but the member list could not be read: {evidence.entries.why}")
    elif member.entry is None:
        errors.append("it answers, but the cluster does not list it as a member")
    if isinstance(member.certificate_end, Unknown):
        errors.append(f"its certificate could not be read: {member.certificate_end.why}")
    return errors


def why_silent(member: MemberEvidence, evidence: ClusterEvidence) -> str:
    """Say why a member does not work. The member list may explain it better than a connection."""
    if member.entry and isinstance(evidence.entries, Known):
        if not member.entry.name:
            return "it was added to the cluster and has never started"
        if evidence.wanted and evidence.wanted.roster.entry(member.name) is None:
            return "it is a member of the cluster, but the cluster file does not name it"
    if isinstance(member.status, Unknown):
        return "it has no address of its own" if member.status == NOT_LISTED else member.status.why
    if isinstance(member.read, Unknown) and not member.is_foreign:
        return member.read.why
    return f"another etcd answers at its address (ID {as_hex(member.status.value.member_id)})"


def in_words(standing: Standing, signs: Signs, why: str, *, has_quorum: bool) -> str:
    """`why`: what the request from this machine has met."""
    if standing is Standing.HIDDEN:
        return f"the other members are connected to it, but from here: {why}"
    if standing is Standing.UNSEEN:
        return f"it is not known whether it works; from here: {why}"
    if standing is Standing.SILENT and signs.is_connected is False:
        return f"{why}, and no other member is connected to it"
    if standing is not Standing.NO_LEADER:
        return why
    index = signs.answer.raft_index if signs.answer else signs.raft_index
    state = (
        "it runs, but has no leader, unlike the others" if has_quorum else NoAnswer.NO_LEADER.value
    )
    return f"{state} (Raft index {index})" if index else state
