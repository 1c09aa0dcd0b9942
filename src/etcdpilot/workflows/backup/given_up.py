"""Finds the members whose writes a recovery or a rebuild gives up."""

from dataclasses import replace

from etcdpilot.model.reports.copies import CopyKind, DataCopy, compare
from etcdpilot.model.reports.given_up import as_sides
from etcdpilot.model.reports.raft_logs import RaftLog, Relation
from etcdpilot.model.reports.survivors import Survivor
from etcdpilot.model.state.old_logs import LogEnd
from etcdpilot.model.state.restore_record import GivenUpCopy
from etcdpilot.planning.repair.source import SourceDecision, is_hidden_from
from etcdpilot.workflows.backup.survivor_evidence import compare_writes
from etcdpilot.workflows.backup.survivors import SurvivorCollector


def given_up_by(decision: SourceDecision, read: SurvivorCollector) -> list[GivenUpCopy]:
    """Data of which nothing could be salvaged leads nowhere, and is left out."""
    ahead = [each for each in read.usable if has_own_writes(each, decision)]
    copies = [replace(x.copy, name=x.name, is_damaged=not x.is_exact) for x in ahead]
    for name, log in read.logs_left_out.items():
        if decision.chosen and log.goes_beyond(decision.chosen):
            copies.append(DataCopy(name, read.old.id, log=RaftLog(log.term, log.index)))
    is_of_kubernetes = any(each.source.programs.kubernetes for each in ahead or read.usable)
    return as_sides(copies, is_of_kubernetes=is_of_kubernetes)


def has_own_writes(member: Survivor, decision: SourceDecision) -> bool:
    source, chosen = decision.source, decision.chosen
    if member.copy.has_no_write or source is None:
        return False
    if decision.takes_file or chosen is None:
        stored = DataCopy(source.name, "", kind=CopyKind.BACKUP)
        relation = compare_writes(Survivor(source.name, False, 0, 0, source, copy=stored), member)
        return member.source.revision > source.revision or relation is not Relation.CONTAINS
    if member.name == chosen.name:
        return False
    relation = compare(chosen.copy, member.copy)
    if member in decision.given_up:  # one that runs may accept writes until its stop
        return member.running or relation is not Relation.CONTAINS
    if decision.member and is_hidden_from(decision.member, member):
        return True
    is_further = member.source.revision > source.revision
    was_never_replaced = LogEnd(member.term, member.index).goes_beyond(chosen)
    has_lost_one = relation is Relation.DIFFERS and bool(decision.lost)
    return has_lost_one or (is_further and was_never_replaced)
