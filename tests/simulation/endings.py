"""How a sequence may end without a healthy cluster."""

import re
from collections.abc import Callable
from typing import NamedTuple


class Ending(NamedTuple):
    """`applies` gets the user and the text of the failure."""

    code: str
    why: str
    applies: Callable


def printed(user, pattern):
    """In the last outputs."""
    return any(re.search(pattern, each.text) for each in user.results[-6:])


def has_lost_hosts(user):
    return not all(machine.is_on for machine in user.world.machines.values())


# Only a person can answer these, and the output says so.
QUESTIONS = (
    Ending(
        "all-hosts-gone",
        "Which machines shall the backup be restored on?",
        lambda user, _: not any(user.world.machines[each["host"]].is_on for each in user.members),
    ),
    Ending(
        "backups-or-auth",
        "Shall the members get a certificate of root, or stop taking backups?",
        lambda _, problem: "the members could not take their backups" in problem,
    ),
    Ending(
        "external-without-quorum",
        "Only the owner of the hosts can start or rebuild an external cluster.",
        lambda user, _: user.site.variant.origin == "external" and not user.world.leader,
    ),
)

# Known defects.
EXCLUSIONS = (
    Ending(
        "adopted-certificates-expire",
        "The certificates with which a cluster was adopted are neither watched nor renewed.",
        lambda user, _: (
            user.site.variant.origin == "adopted" and printed(user, "certificate has expired")
        ),
    ),
    Ending(
        "outdated-state",
        "A copy of the state directory from before a restore, a recovery or a CA rotation is not recognized as outdated.",
        lambda user, _: "state lost" in user.notes and printed(user, "another state directory"),
    ),
    Ending(
        "edit-blocks-repair",
        "While a host is gone, a change that waits in the cluster file is refused, and with it each repair. "
        "No message says to take the change back.",
        lambda user, problem: (
            has_lost_hosts(user) and re.search(r"Cannot (restart|remove) .* while", problem)
        ),
    ),
    Ending(
        "pause-forgotten",
        "Only the lost state directory knew that etcdpilot has paused Patroni.",
        lambda user, problem: "state lost while paused" in user.notes and "still paused" in problem,
    ),
)
