"""Words the rebuild of members that only a person can stop and start, as under nohup."""

import sys
from collections.abc import Sequence

from etcdpilot.diagnosing.cluster_state import statuses_of
from etcdpilot.diagnosing.member_pictures import SeenMember
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.reports.evidence import ClusterEvidence


def steps_around_data_dir(members: Sequence[SeenMember], evidence: ClusterEvidence) -> Remedy:
    """Return nothing unless the data of a member is known."""
    read = [each for each in members if each.installed and not each.installed.is_data_guessed]
    best = max(read, key=lambda each: progress_of(each, evidence)).installed if read else None
    if best is None:
        return Remedy()
    installed = (each.installed for each in members if each.installed)
    stops = (Remedy(f"On {x.machine.name}, stop {x.name}:", x.manager.stop) for x in installed)
    repair = Command("repair --data-dir {} --rebuild", best.data, selects=False)
    has_others = len(members) > 1
    return Remedy(
        "Start the members that still have their data: that loses nothing. If too few have it, rebuild the cluster.",
        *stops,
        f"On {best.machine.name}, which has the newest data that was seen, run as root:",
        repair.option("--wal-dir", best.path("wal-dir")),
        f"Start {best.name}:",
        best.manager.start,
        Remedy(
            "Then add each other member, with an empty data directory:",
            Command("member add NAME HOST"),
        )
        if has_others
        else None,
    )


def progress_of(member: SeenMember, evidence: ClusterEvidence) -> tuple[int, int]:
    """Return the term and the index at which its log ends. The files of a running member are not
    read, so one that does not answer counts as the newest."""
    if status := statuses_of(evidence).get(member.name):
        return status.raft_term, status.raft_index
    if member.installed and member.installed.process:
        return sys.maxsize, 0
    data = member.failed.data if member.failed else None
    return (data.log.term, max(data.logged, data.applied)) if data else (0, 0)
