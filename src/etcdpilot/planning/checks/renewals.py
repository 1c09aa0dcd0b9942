"""Refuses new certificates for members that only their old ones keep from overwriting better data.

A renewal starts nobody. But members that run without a leader may never have met, and with valid
certificates they hold an election at once. So they are judged as if the plan started them.
"""

from collections.abc import Sequence
from copy import replace

from etcdpilot.model.advice import Act, Remedy, instruct
from etcdpilot.model.plans.plans import Refusal
from etcdpilot.model.reports.copies import Copies, DataCopy, judged
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.member_state import majority
from etcdpilot.planning.checks.copy_checks import AffectedMembers, endangered


def renewal_refusal(
    affected: AffectedMembers, voters: int, copies: Copies, earlier: Copies
) -> Refusal | None:
    """Refuse if the members that wait for a leader would serve an empty cluster, or lose a write.

    A quorum that refuses us shows no leader either, and the member that is read last may seem to
    be ahead of it. So a copy counts only if it has committed nothing since the `earlier` reading.
    """
    waiting = [x for x in copies if x.runs and not x.leader and not affected.gives_up(x)]
    has_leader = any(each.leader for each in copies)
    empty = [each for each in waiting if each.has_no_write]
    with_data = [each for each in copies if not each.has_no_write]
    if with_data and not has_leader and len(empty) >= majority(max(voters, len(copies))):
        return stop_first(empty, "without data", with_data)

    at_rest = judged(copies.only(each.with_process(runs=False) for each in copies))
    commits = {each.key: each.log.committed for each in earlier}
    at_stake = endangered(replace(affected, starting=affected.connected), at_rest)
    at_stake = [each for each in at_stake if commits.get(each.key) == each.log.committed]
    if has_leader:
        ahead = [x for x in waiting if any(x.key == each.key for each in at_stake)]
        return stop_first(ahead, "with writes that the quorum lacks", ahead) if ahead else None
    lacking = {name for each in at_stake for name in at_rest.of(each).missing_in}
    behind = [each for each in waiting if each.name in lacking]
    return stop_first(behind, "without some writes", at_stake) if behind else None


def stop_first(running: Sequence[DataCopy], how: str, at_stake: Sequence[DataCopy]) -> Refusal:
    """Once they are stopped, the gate judges their start, and `repair` asks which data to keep."""
    names, runs = listed(tuple(x.name for x in running)), "run" if len(running) > 1 else "runs"
    return Refusal(
        f"{names} {runs} {how}, and only the certificates keep the members apart.",
        f"After a renewal, a leader could overwrite the data of {listed(tuple(x.name for x in at_stake))}.",
        Remedy(
            f"{names} must be stopped first.", *map(way_to_stop, running), "Then run this again."
        ),
        "I7",
    )


def way_to_stop(copy: DataCopy) -> Remedy:
    if copy.place is None or copy.stop_command is None:
        return Remedy(instruct(f"Stop {copy.name} on its host.", Act.STOP)).on(copy.name)
    return Remedy(f"On {copy.place.host or 'this machine'}:", copy.stop_command).on(copy.name)
