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


def has_data_left(user):
    return any(any(each.data.values()) for each in user.world.machines.values() if each.is_on)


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
        lambda user, _: (
            lost_hosts(user)
            and printed(user, "The cluster does not exist|listens at the addresses of members")
        ),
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
        "ca-key-of-adopted-cluster",
        "The state directory is lost, and the host with the CA key has left. Where is that key?",
        lambda user, problem: "state lost" in user.notes and "ca-key.pem was not found" in problem,
    ),
    Ending(
        "nothing-left",
        "No host has data, and the backups were lost with the state directory. Is there a copy?",
        lambda user, _: "state lost" in user.notes and not has_data_left(user),
    ),
    Ending(
        "certificate-of-replaced-member",
        "The quorum needs a replaced member whose given certificate has expired. Who signs another?",
        lambda user, problem: (
            user.site.variant.tls == "given"
            and "(old) did not start" in problem
            and printed(user, r"\(old\): its peer certificate expired")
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
EXCLUSIONS = ()
