"""Words the refusals of a recovery: no usable data, another choice, or lost writes."""

from collections.abc import Collection
from copy import replace

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import WOULD_LOSE_WRITES
from etcdpilot.model.errors import ClusterFailed, Refused, SpecError
from etcdpilot.model.lost_writes import LossKind
from etcdpilot.model.sentences import listed
from etcdpilot.planning.repair.source import SourceWish, choose
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import GIVEN_UP
from etcdpilot.state.restores import unfinished
from etcdpilot.workflows.backup.restore_losses import restore_command_for
from etcdpilot.workflows.backup.restore_plans import RestoreOptions
from etcdpilot.workflows.backup.source_choice import ChosenSource
from etcdpilot.workflows.backup.survivors import SalvagedCopies


def require_data(read: SalvagedCopies, wish: SourceWish, lost: tuple[str, ...]) -> None:
    """Raise ClusterFailed without usable data, and SpecError if the named member has none.

    A chosen backup counts as usable data if a member has a log. `lost` is for the advised
    `restore`.
    """
    survivors, named = read.members, wish.member
    if not (survivors or (read.logs and choose(read, wish).chosen)):
        restore = Command("restore latest").option("--lost", *lost)
        raise ClusterFailed(
            "None of the survivors' data can be used.",
            why="\n".join(read.failure_lines),
            remedy=Remedy(copy_failure_advice(read), "Restore the newest backup:", restore),
        ).with_facts(no_data=not read.logs)
    if named is not None and all(survivor.name != named for survivor in survivors):
        raise SpecError(
            f"No data could be read from {named}.",
            remedy=f"Survivors: {', '.join(survivor.name for survivor in survivors)}.",
        )


def loss_refusal(chosen: ChosenSource, options: RestoreOptions) -> Refused:
    """Return the refusal that names the lost writes, and how to avoid or accept their loss."""
    decision, wish = chosen.decision, chosen.wish
    remedy = advice_against_loss(chosen, options)
    recovery = replace(recovery_command(options, wish.member), again=True)
    what = "The recovery would lose writes that may have been acknowledged."
    consent = "To recover without these writes, which then remain only in the renamed data:"
    if decision.doubts and not (decision.lost or decision.v2_lost):
        what = "The recovery is not known to give the right data."
        consent = "To accept that, and recover all the same:"
    if not wish.newer:
        what += " Nothing was changed."
    refusal = Refused(
        what,
        why="\n".join(decision.loss.sentences),
        remedy=Remedy(remedy, consent, recovery.plus("--accept-data-loss")),
        code=WOULD_LOSE_WRITES,
    )
    refusal.recovery, refusal.lost = recovery, decision.loss.writes
    return refusal


def advice_against_loss(chosen: ChosenSource, options: RestoreOptions) -> Remedy:
    """Say how a recovery could lose less: with newer data, or with data that was not read.

    It advises to drop `--member`, or to drop `--lost` for members whose logs go further. If neither
    helps, it names the members' files and the backups that could not be read.
    """
    read, decision, wish = chosen.read, chosen.decision, chosen.wish
    source = decision.chosen
    assert source is not None
    if wish.member and (wish.newer or decision.lacks_stored):
        return Remedy("To use the newest data instead:", recovery_command(options, None))
    ahead = [name for name, log in read.logs_left_out.items() if log.goes_beyond(source.salvaged)]
    if ahead and not wish.member:
        others = tuple(name for name in options.lost if name not in ahead)
        return Remedy(
            f"To use the data of {listed(tuple(ahead))} too, even if it is damaged, do not leave it out:",
            recovery_command(replace(options, lost=others), None),
        )
    hint = ""
    if read.failures.keys() - read.damage.keys():
        hint = "If the cause above can be removed, such as a full disk on this machine, do that and run this again."
    elif read.copy_errors:
        hint = "Nothing is lost if its files can be copied. Fix the following, and run this again."
    remedy = Remedy(hint, copy_failure_advice(read))
    if read.stores.unexamined:
        unread = (f"  {name}: {why}" for name, why in read.stores.unexamined.items())
        remedy = Remedy(remedy, "These may have the writes, but could not be used:", *unread)
        remedy = Remedy(remedy, *dict.fromkeys(read.stores.remedies))
    for doubt in decision.doubts:
        if doubt.kind is LossKind.CONFLICT and doubt.copy in read.stores.copies:
            restoring = restore_command_for(options.lost)(doubt.copy)
            remedy = Remedy(remedy, f"To go on with only the data in {doubt.copy}:", restoring)
    return remedy


def require_same_choice(state: StateFolder, named: Collection[str]) -> None:
    """Raise Refused if finishing an interrupted rebuild gives up the data of a named member.

    Some members may have swapped their data already, so the choice cannot simply be made again.
    """
    restore, copies = unfinished(state), state.read(GIVEN_UP)
    logs = restore.source.old_logs if restore else None
    kept = (logs.member, *logs.history) if logs else ()
    for copy in copies:
        is_of_last_change = copy.noted_at == copies[-1].noted_at
        is_kept = copy.member in kept or copy.is_continued
        if is_of_last_change and copy.member in named and not is_kept:
            raise Refused(
                f"{copy.member} is named by --member, but an interrupted command has chosen other data.",
                why="It has begun to replace the members' data. The old data is renamed, not deleted.",
                remedy=Remedy(
                    "Keep the clients away, and finish it without --member. "
                    f"Its last lines show how to return to the data of {copy.member}:",
                    Command("repair"),
                ),
                code="REF-001",
            )


def copy_failure_advice(read: SalvagedCopies) -> Remedy:
    """Return the advice for members whose files could not be copied, each text once.

    It begins with the causes of those that still gave a snapshot. The others are shown elsewhere.
    """
    causes, advice = [], {}
    for name, error in read.copy_errors.items():
        if name not in read.failures:
            causes.append(f"{name}: {error.what} {error.why}")
        advice[str(error.advice)] = error.advice  # the same advice is given once
    return Remedy(*causes, *advice.values())


def recovery_command(options: RestoreOptions, named: str | None) -> Command:
    """Return the recovery command with these options, and with `--member` if one is named."""
    command = (
        Command.recorded(options.verb).option("--lost", *options.lost).option("--member", named)
    )
    if options.without_auth:
        command = command.plus("--without-auth")
    return command.plus("--keep-revisions") if options.keep_revisions else command
