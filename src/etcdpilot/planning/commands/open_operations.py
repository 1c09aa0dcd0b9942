"""What each command may do while an operation is open.

A cell only says whether the command may be planned. Its plan still passes all safety checks.
"""

from collections.abc import Iterable
from enum import Enum

from etcdpilot.model.advice import Act, Advice, Command, Remedy, mention
from etcdpilot.model.plans.plans import Refusal
from etcdpilot.model.reports.way_back import way_to_cancel
from etcdpilot.model.state.unfinished_operations import OpenOperation, OperationKind


class Admission(Enum):
    CONTINUE = "continue"  # the command finishes the operation
    ALLOW = "allow"  # the operation stays open, and can still be finished afterwards
    REFUSE = "refuse"


GO_ON, ALLOW, REFUSE = Admission.CONTINUE, Admission.ALLOW, Admission.REFUSE

# The columns are in the order of `OperationKind`.
#
# first start  Until it is complete, members may start without data, so nothing restarts them.
# replacement  The planners see the member list, and refuse what is not safe with it.
# restore,     Between the two clusters, a member may have old data, new data or none. Only the
# recovery     restore starts members then. `pki rescue` writes certificates, and starts none.
# rotation,    The phase decides which CA signs, whatever command writes the files. A rescue needs a
# rescue       majority of the hosts, so it must be possible to replace lost ones.
# destroy      Some members are gone, and the others must not go on alone.
# pause        Every plan that ends with a quorum resumes the failover.
# takeover     Other plans would remove the old members while their pods run, and have clients.
#
# `down` and `destroy` are never refused.
# fmt: off
TABLE: dict[str, tuple[Admission, ...]] = {
    #                     first   replace restore recover rotate  rescue  destroy pause   takeover
    "apply":              (GO_ON,  GO_ON,  REFUSE, REFUSE, ALLOW,  ALLOW,  REFUSE, GO_ON,  REFUSE),
    "member add":         (GO_ON,  GO_ON,  REFUSE, REFUSE, ALLOW,  ALLOW,  REFUSE, GO_ON,  REFUSE),
    "member remove":      (GO_ON,  GO_ON,  REFUSE, REFUSE, ALLOW,  ALLOW,  REFUSE, GO_ON,  REFUSE),
    "member replace":     (GO_ON,  GO_ON,  REFUSE, REFUSE, ALLOW,  ALLOW,  REFUSE, GO_ON,  REFUSE),
    "member update":      (GO_ON,  GO_ON,  REFUSE, REFUSE, ALLOW,  ALLOW,  REFUSE, GO_ON,  REFUSE),
    "member promote":     (GO_ON,  GO_ON,  REFUSE, REFUSE, ALLOW,  ALLOW,  REFUSE, GO_ON,  REFUSE),
    "migrate":            (GO_ON,  GO_ON,  REFUSE, REFUSE, ALLOW,  ALLOW,  REFUSE, GO_ON,  GO_ON),
    "upgrade":            (GO_ON,  GO_ON,  REFUSE, REFUSE, ALLOW,  ALLOW,  REFUSE, GO_ON,  REFUSE),
    "up":                 (GO_ON,  ALLOW,  REFUSE, REFUSE, ALLOW,  ALLOW,  REFUSE, GO_ON,  ALLOW),
    "upkeep run":         (REFUSE, GO_ON,  REFUSE, REFUSE, ALLOW,  ALLOW,  REFUSE, GO_ON,  REFUSE),
    "upkeep install":     (REFUSE, ALLOW,  REFUSE, REFUSE, ALLOW,  ALLOW,  REFUSE, ALLOW,  ALLOW),
    "restart":            (REFUSE, ALLOW,  REFUSE, REFUSE, ALLOW,  ALLOW,  REFUSE, GO_ON,  ALLOW),
    "repair":             (REFUSE, GO_ON,  REFUSE, REFUSE, ALLOW,  ALLOW,  REFUSE, GO_ON,  ALLOW),
    "member move-leader": (REFUSE, ALLOW,  REFUSE, REFUSE, ALLOW,  ALLOW,  REFUSE, GO_ON,  ALLOW),
    "member stop":        (REFUSE, REFUSE, REFUSE, REFUSE, ALLOW,  REFUSE, REFUSE, GO_ON,  REFUSE),
    "member start":       (REFUSE, ALLOW,  REFUSE, REFUSE, ALLOW,  ALLOW,  REFUSE, GO_ON,  ALLOW),
    "defrag":             (REFUSE, ALLOW,  REFUSE, REFUSE, ALLOW,  ALLOW,  REFUSE, GO_ON,  ALLOW),
    "recover nospace":    (ALLOW,  ALLOW,  REFUSE, REFUSE, ALLOW,  ALLOW,  REFUSE, GO_ON,  ALLOW),
    "recover password":   (REFUSE, ALLOW,  REFUSE, REFUSE, ALLOW,  ALLOW,  REFUSE, ALLOW,  REFUSE),
    "backup schedule":    (ALLOW,  ALLOW,  REFUSE, REFUSE, ALLOW,  ALLOW,  REFUSE, GO_ON,  ALLOW),
    "pki renew":          (REFUSE, ALLOW,  REFUSE, REFUSE, ALLOW,  ALLOW,  REFUSE, GO_ON,  REFUSE),
    "pki revoke":         (REFUSE, ALLOW,  REFUSE, REFUSE, ALLOW,  REFUSE, REFUSE, GO_ON,  REFUSE),
    "pki rotate-ca":      (REFUSE, ALLOW,  REFUSE, REFUSE, GO_ON,  REFUSE, REFUSE, GO_ON,  REFUSE),
    "pki rescue":         (ALLOW,  ALLOW,  ALLOW,  ALLOW,  ALLOW,  GO_ON,  REFUSE, GO_ON,  ALLOW),
    "restore":            (ALLOW,  ALLOW,  GO_ON,  GO_ON,  ALLOW,  ALLOW,  REFUSE, ALLOW,  ALLOW),
    "recover quorum":     (ALLOW,  ALLOW,  REFUSE, GO_ON,  ALLOW,  ALLOW,  REFUSE, ALLOW,  ALLOW),
    "recover data":       (ALLOW,  ALLOW,  REFUSE, GO_ON,  ALLOW,  ALLOW,  REFUSE, ALLOW,  ALLOW),
    "down":               (ALLOW,  ALLOW,  ALLOW,  ALLOW,  ALLOW,  ALLOW,  ALLOW,  ALLOW,  ALLOW),
    "destroy":            (ALLOW,  ALLOW,  ALLOW,  ALLOW,  ALLOW,  ALLOW,  GO_ON,  ALLOW,  ALLOW),
}
# fmt: on

# They write records, but change no member, and an import may be the way out of a damaged record.
ALWAYS_ALLOWED = (
    *("pki client", "pki request", "pki import", "state import", "state take-over"),
    *("state share", "state revert", "state remove", "pki delivered", "pki forget"),
)
TABLE |= dict.fromkeys(ALWAYS_ALLOWED, (ALLOW,) * len(TABLE["down"]))

# The last two columns. Until an import and its take-over end, the records are mixed or outdated.
WHILE_IMPORTING = dict.fromkeys(("down", "destroy", *ALWAYS_ALLOWED), (ALLOW, ALLOW))
WHILE_IMPORTING |= dict.fromkeys(("state import", "state take-over"), (GO_ON, GO_ON))
TABLE = {name: row + WHILE_IMPORTING.get(name, (REFUSE, REFUSE)) for name, row in TABLE.items()}

# What to do if an operation cannot be finished. No exit merely deletes its record. A restore or a
# recovery also stops refusing other repairs once it starts its members.
SECOND_EXITS = {
    OperationKind.FIRST_START: "abandon it, which renames all data: " + Command("destroy"),
    OperationKind.REPLACEMENT: "begin again: " + Command("member replace NAME HOST"),
    OperationKind.RESTORE: "begin again with a backup: " + Command("restore FILE"),
    OperationKind.RECOVERY: "begin again with a backup: " + Command("restore FILE"),
    OperationKind.ROTATION: Remedy(
        "replace the CAs with downtime:", Command("down"), Command("pki rescue --new-ca")
    ),
    OperationKind.RESCUE: "rebuild the cluster with the new CA: " + Command("recover quorum"),
    OperationKind.DESTROY: "give up the hosts that are gone: " + Command("destroy --lost NAME"),
    OperationKind.PAUSE: "take that Patroni out of `consumers`, and run: " + Command("apply"),
    OperationKind.MOVE_IN: "let a broken new member rejoin: "
    + Command("ctl -- member remove ID").doing(Act.REMOVE),
    OperationKind.IMPORT: "begin again with any copy: " + Command("state import FILE"),
    OperationKind.TAKE_OVER: "begin again with another copy: " + Command("state import FILE"),
}


def second_exit(operation: OpenOperation) -> Advice:
    return "If it cannot be finished, " + SECOND_EXITS[operation.kind]


def admissions(command: str) -> dict[OperationKind, Admission]:
    """The row of a command such as `member remove etcd-2`. KeyError if it has none."""
    words = command.split()
    row = TABLE.get(" ".join(words[:2])) or TABLE[words[0]]
    return dict(zip(OperationKind, row, strict=True))


def operation_refusals(
    command: str, cluster: str, binding: Iterable[OpenOperation]
) -> tuple[Refusal, ...]:
    """One for each operation that `command` must wait for. That of `destroy` is first, because it
    refuses to finish the others."""
    row = admissions(command)
    refusing = (each for each in binding if row[each.kind] is REFUSE)
    ordered = sorted(refusing, key=lambda each: each.kind is not OperationKind.DESTROY)
    return tuple(refusal_by(each, cluster) for each in ordered)


def refusal_by(operation: OpenOperation, cluster: str) -> Refusal:
    if operation.restore is not None:
        return Refusal(
            f"The restore from {operation.restore.source.name} is not finished.",
            "It has begun to stop the old cluster, and has not started the new one yet.",
            Remedy(
                "Continue it:",
                operation.command,
                way_to_cancel(operation.restore),
                second_exit(operation),
            ),
            "REF-007",
        )
    if operation.kind is OperationKind.DESTROY:
        return Refusal(
            f"{cluster} is being destroyed.",
            f"{mention('destroy')} was interrupted, or could not reach all hosts.",
            Remedy(
                "Finish it. It renames all data, and then prints how to bring the cluster back:",
                operation.command,
            ),
            "REF-007",
        )
    return Refusal(
        f"The {operation.kind.value} of {cluster} is not finished.",
        f"It began at {operation.rotation.began}." if operation.rotation else "It was interrupted.",
        Remedy("Finish it first:", operation.command, second_exit(operation)),
        "REF-007",
    )
