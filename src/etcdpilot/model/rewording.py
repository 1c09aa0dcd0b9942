"""Fits advice to its reader, who may be running `repair` already, or have no cluster file.

Nothing here chooses a step.
"""

from collections.abc import Awaitable, Callable
from copy import replace

from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.next_step import REPAIR, first_repair
from etcdpilot.model.spec.managers import PLAIN, Manager

# What does the same for an external cluster.
INSTEAD = {
    Command("apply"): Command("member promote"),
    Command("recover quorum"): Command.shell(
        "etcdutl snapshot restore SNAPSHOT", remark="# on the hosts of a new cluster"
    ),
}


def after_lost_lock(advice: Remedy) -> Remedy:
    """Replace the advice to run `plan` after a lost lock by that to run `repair` again.

    Advice that does not name `plan` is returned unchanged.
    """
    if Command("plan") not in advice.commands:
        return advice
    return Remedy("Run the same command again: it continues from the current state.")


def while_repairing(error: EtcdpilotError) -> Advice:
    """Word an error after which the repair goes on.

    Return only its summary if it advises `repair`, and otherwise its whole text with the advice.
    """
    return error.summary if REPAIR in error.advice.commands else error.whole


def in_place_of_repair(advice: Advice, other: Advice) -> Advice:
    """Return the other advice if this names a plain `repair`, which the reader is running."""
    return other if REPAIR in Remedy(advice).commands else advice


def unless_circular(advice: Advice) -> Remedy:
    """Return the advice, or point to the logs if it is empty or only says to run `repair`."""
    if not advice or first_repair(advice) == REPAIR:
        return Remedy("Look for the cause: " + Command("logs MEMBER"))
    return Remedy(advice)


def only_prose(advice: Advice) -> Advice:
    """Return the advice if it has no commands, and otherwise nothing."""
    return "" if Remedy(advice).commands else advice


def for_external_cluster(remedy: Advice, manager: Manager = PLAIN, latest: str = "") -> Remedy:
    """The same advice, with commands for external clusters. `latest`: the URL of that backup."""

    def instead(command: Command) -> Command:
        if command == Command("up"):
            return replace(manager.start, remark="# on their hosts")
        if command.verb == "ctl":
            return Command.shell("etcdctl {}", command.arguments[1:])
        if latest and command.words[:3] == ("backup", "show", "latest"):
            path = latest.removeprefix("file://")
            return Command("backup show {}", path, selects=False).plus("{}", command.words[3:])
        return INSTEAD.get(command, command)

    if manager.serves_only_its_node and Command("member list") in Remedy(remedy).commands:
        return Remedy(
            f"Each member of {manager.name} serves only its own host. Pass the hosts of all members with --host, "
            "or with --via if the command has that."
        )
    return Remedy(manager.corrected(remedy)).replacing(instead)


async def with_other_words(
    advice: Remedy, old: tuple[str, ...], find: Callable[[], Awaitable[tuple[str, ...]]]
) -> Remedy:
    """Replace the words with which commands begin. `find` is called only if one begins so."""
    if all(each.words[: len(old)] != old for each in advice.commands):
        return advice
    new = await find()

    def corrected(command: Command) -> Command:
        if command.words[: len(old)] != old:
            return command
        return replace(command, words=(*new, *command.words[len(old) :]))

    return advice.replacing(corrected)
