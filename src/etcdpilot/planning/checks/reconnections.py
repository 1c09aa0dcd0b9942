"""Refuses to connect running members that are only kept apart from overwriting better data.

Members that run without a leader may never have met. With valid certificates, or after a restart
with corrected files, they hold an election at once. So they are judged as if they were stopped, and
the plan started them.
"""

from collections.abc import Sequence
from copy import replace

from etcdpilot.model.advice import THEN_AGAIN, Act, Command, Remedy, instruct
from etcdpilot.model.code_names import WOULD_LOSE_WRITES
from etcdpilot.model.next_step import Topic
from etcdpilot.model.plans.plans import Refusal
from etcdpilot.model.reports.copies import Copies, DataCopy, judged
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.member_state import majority
from etcdpilot.planning.checks.copy_checks import AffectedMembers, endangered, is_among


def reconnection_refusal(
    affected: AffectedMembers, voters: int, copies: Copies, earlier: Copies
) -> Refusal | None:
    """Refuse if the members that wait for a leader would serve an empty cluster, or lose a write.

    A quorum that refuses us shows no leader either, and the member that is read last may seem to
    be ahead of it. So a copy counts only if it has committed nothing since the `earlier` reading.
    """
    waiting = waiting_members(affected, copies)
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


def unread_refusal(affected: AffectedMembers, copies: Copies) -> Refusal | None:
    """Refuse if a leader could overwrite data whose reading has failed. It may be the newest.

    Beside a quorum, that is only the data of members that wait for a leader.
    """
    waiting = waiting_members(affected, copies)
    exposed = waiting if any(each.leader for each in copies) else copies
    unread = [each for each in exposed if each.storage.problem]
    if not (waiting and unread) or len(copies) == 1:
        return None
    names = listed(tuple(each.name for each in unread))
    problems = (f"{each.name}: {each.storage.problem}." for each in unread)
    return Refusal(
        f"The data of {names} could not be read, so it may have writes that the others lack.",
        "\n".join((*problems, "Once the members are connected, a leader could overwrite them.")),
        Remedy(
            "Run this again when it can be read.",
            "To go on without that check:",
            Command("repair --accept-data-loss"),
        ),
        WOULD_LOSE_WRITES,
        facts={"topic": Topic.DATA_LOSS.value},
    )


def restarts_only(affected: AffectedMembers, copies: Copies) -> bool:
    """Tell whether there is no leader, and each member that the plan starts is running already."""
    starting = [each for each in copies if is_among(each, affected.starting)]
    has_leader = any(each.leader for each in copies)
    return bool(starting) and not has_leader and all(each.runs for each in starting)


def waiting_members(affected: AffectedMembers, copies: Copies) -> list[DataCopy]:
    """Return the members that run without a leader, and keep their data."""
    return [each for each in copies if each.runs and not (each.leader or affected.gives_up(each))]


def stop_first(running: Sequence[DataCopy], how: str, at_stake: Sequence[DataCopy]) -> Refusal:
    """Once they are stopped, the gate judges their start, and `repair` asks which data to keep."""
    names, runs = listed(tuple(x.name for x in running)), "run" if len(running) > 1 else "runs"
    return Refusal(
        f"{names} {runs} {how}, and this change could connect the members.",
        f"Then a leader could overwrite the data of {listed(tuple(x.name for x in at_stake))}.",
        Remedy(f"{names} must be stopped first.", *map(way_to_stop, running), THEN_AGAIN),
        "I7",
    )


def way_to_stop(copy: DataCopy) -> Remedy:
    if copy.place is None or copy.stop_command is None:
        return Remedy(instruct(f"Stop {copy.name} on its host.", Act.STOP)).on(copy.name)
    return Remedy(f"On {copy.place.host or 'this machine'}:", copy.stop_command).on(copy.name)
