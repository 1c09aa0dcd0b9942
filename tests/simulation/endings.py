"""How a sequence may end without a healthy cluster."""

import re
from collections.abc import Callable
from typing import NamedTuple


class Ending(NamedTuple):
    """`applies` gets the user, and the text of the failure."""

    code: str
    why: str
    applies: Callable


def printed(user, pattern):
    """Since nothing fails any more."""
    end = user.transcript[user.transcript.index("# nothing fails any more") :]
    return any(re.search(pattern, each) for each in end)


def lost_hosts(user):
    return [each for each in user.members if not user.world.machines[each["host"]].is_on]


def is_blocked_by_an_edit(user, _):
    needs_repair = lost_hosts(user) or printed(user, r"The data of \S+ in \S+ is missing")
    is_refused = printed(user, r"✗ (Cannot (restart|remove|add) |.* would leave the cluster)")
    return user.world.leader and needs_repair and is_refused


# Only a person can answer these, and the output asks them.
QUESTIONS = (
    Ending(
        "all-hosts-gone",
        "Which machines shall the backup be restored on?",
        lambda user, _: lost_hosts(user) == user.members,
    ),
    Ending(
        "new-cluster-without-hosts",
        "The cluster was destroyed, and a host is gone. Where shall the next one run?",
        lambda user, _: lost_hosts(user) and printed(user, "The cluster does not exist"),
    ),
    Ending(
        "move-before-restart",
        "Shall the data of an adopted member move? Then the cluster file must be set back first.",
        lambda user, _: printed(
            user, "cannot be moved before etcdpilot has installed its own files"
        ),
    ),
    Ending(
        "incomplete-file",
        "Which cluster file contains all members that `destroy` shall stop?",
        lambda user, _: printed(user, "has members that the cluster file lacks"),
    ),
    Ending(
        "adopted-and-destroyed",
        "The cluster that the file has adopted was destroyed. Shall it return, or a new one be built?",
        lambda user, problem: (
            user.world.promises.is_destroyed and "its certificates cannot be found" in problem
        ),
    ),
    Ending(
        "backups-or-auth",
        "Shall the members get a certificate of root, or stop taking backups?",
        lambda user, _: printed(user, "the members could not take their backups"),
    ),
    Ending(
        "external-without-quorum",
        "Only the owner of the hosts can start or rebuild an external cluster.",
        lambda user, _: user.site.variant.origin == "external" and not user.world.leader,
    ),
)

# Dead ends that are known defects. Whoever repairs one deletes it here.
EXCLUSIONS = (
    Ending(
        "outdated-state",
        "A copy of the state directory from before a restore, a recovery or a CA rotation is not "
        "recognized as outdated.",
        lambda user, _: "state lost" in user.notes and printed(user, "another state directory"),
    ),
    Ending(
        "adopted-without-state",
        "Without its state directory, an adopted cluster is adopted again, which fails once its "
        "members have moved. No message names `state take-over`.",
        lambda user, problem: (
            "state lost" in user.notes and "its certificates cannot be found" in problem
        ),
    ),
    Ending(
        "edit-blocks-repair",
        "While a member is lost, a change that waits in the cluster file is refused, and with it "
        "each repair. No message says to take the change back.",
        is_blocked_by_an_edit,
    ),
    Ending(
        "expired-on-the-way-to-http",
        "Once the cluster file says `mode: off`, nothing renews the certificates of members that "
        "still use them.",
        lambda user, _: (
            user.site.read().get("tls", {}).get("mode") == "off"
            and printed(user, "certificate has expired")
        ),
    ),
    Ending(
        "pause-forgotten",
        "Only the lost state directory knew that etcdpilot has paused Patroni.",
        lambda user, problem: "state lost while paused" in user.notes and "still paused" in problem,
    ),
)

# The only ending with a broken promise.
LOST_HOSTS_RETURN = Ending(
    "lost-hosts-return-too-early",
    "Hosts that the user has declared lost return before the new cluster runs. The old cluster "
    "accepts writes again, and the recovery goes on without them.",
    lambda user, problem: (
        "returned too early" in user.notes
        and problem.startswith(("Two clusters", "A recovery has lost"))
    ),
)
