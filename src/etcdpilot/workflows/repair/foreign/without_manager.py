"""Words the rebuild of members that only a person can stop and start, as under nohup."""

import sys
from collections.abc import Sequence

from etcdpilot.diagnosing.advice_checks import advised_cluster
from etcdpilot.diagnosing.cluster_state import statuses_of
from etcdpilot.model.advice import Act, Command, Placeholder, Remedy, instruct
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.judged_advice import judged_advice
from etcdpilot.model.reports.member_view import MemberView
from etcdpilot.model.spec.managers import setting_aside


def steps_around_data_dir(members: Sequence[MemberView], evidence: ClusterEvidence) -> Remedy:
    """Return the steps of a rebuild by hand, for members that only a person starts.

    They stop all members, run `repair --data-dir` on the one with the newest log, and let the rest
    rejoin. Return nothing unless the data directory of a member is known.
    """
    read = [
        member for member in members if member.installed and not member.installed.is_data_guessed
    ]
    if not read:
        return Remedy()
    best = max(read, key=lambda member: progress_of(member, evidence)).installed
    assert best is not None
    installed = [member.installed for member in members if member.installed]
    stops = (
        Remedy(
            f"On {member.machine.name}, stop {member.name}:",
            member.manager.stop.doing(Act.STOP_ALL),
        )
        for member in installed
    )
    repair = Command("repair --data-dir {} --rebuild", best.data, selects=False)
    steps = Remedy(
        *stops,
        f"On {best.machine.name}, which has the newest data that was seen, run as root:",
        repair.option("--wal-dir", best.path("wal-dir")),
        f"Start {best.name}:",
        best.manager.start,
        *(joining_again(member, evidence) for member in members if member.installed is not best),
    )
    return Remedy(
        "Start the members that still have their data: that loses nothing. If too few have it, rebuild the cluster.",
        judged_advice(steps, advised_cluster(evidence)),
    )


def joining_again(member: MemberView, evidence: ClusterEvidence) -> Remedy:
    """Return the steps by which a person renames a member's data, and adds it to the new cluster.

    With its old data, it would continue the old cluster.
    """
    installed, renames = member.installed, []
    if installed and not installed.is_data_guessed:
        for folder in filter(None, (f"{installed.data}/member", installed.path("wal-dir"))):
            rename = setting_aside(folder, evidence.now)
            renames.append(Command.shell("test ! -e {} || {}", folder, rename.words))
    urls = list(member.entry.peer_urls if member.entry else ())
    if installed:
        urls += installed.urls("initial-advertise-peer-urls")
    there = installed.machine.name if installed else "its host"
    return Remedy(
        instruct(
            f"On {there}, rename any data of {member.name}{':' if renames else '.'}",
            Act.SET_ASIDE,
            on=[member.name],
        ),
        *renames,
        f"From here, add {member.name}, and start it as this says:",
        Command("member add {} {}", member.name, urls[0] if urls else Placeholder("HOST")),
    )


def progress_of(member: MemberView, evidence: ClusterEvidence) -> tuple[int, int]:
    """Return the term and the index at which a member's log ends, for finding the newest data.

    The files of a running member are not read, so one that runs and does not answer counts as the
    newest. Return (0, 0) for a stopped member whose data was not read.
    """
    if status := statuses_of(evidence).get(member.name):
        return status.raft_term, status.raft_index
    if member.installed and member.installed.process:
        return sys.maxsize, 0
    return member.data.log.term, max(member.data.logged, member.data.applied)
