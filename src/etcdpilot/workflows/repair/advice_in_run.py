"""Fits advice to a reader who is already running `repair`. Nothing here chooses a step."""

from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.next_step import REPAIR, first_repair


def advises_with_cluster(error: EtcdpilotError) -> bool:
    """Tell whether the error advises a command that selects the cluster.

    Such a command is printed with the cluster file, which must then not be deleted.
    """
    return any(each.selects for each in error.advice.commands)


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
    return error.summary if leads_back(error.advice) else error.whole


def leads_back(advice: Advice) -> bool:
    """Tell whether advice names a plain `repair`, which the reader is running already."""
    return REPAIR in Remedy(advice).commands


def unless_circular(advice: Advice) -> Remedy:
    """Return the advice, or point to the logs if it is empty or only says to run `repair`."""
    if not advice or first_repair(advice) == REPAIR:
        return Remedy("Look for the cause: " + Command("logs MEMBER"))
    return Remedy(advice)


def only_prose(advice: Advice) -> Advice:
    """Return the advice if it has no commands, and otherwise nothing."""
    return "" if Remedy(advice).commands else advice
