"""Operations that were begun and are not finished."""

from collections.abc import Iterable
from enum import Enum

from msgspec import Struct

from etcdpilot.model.advice import Command
from etcdpilot.model.state.restore_record import Restore
from etcdpilot.model.state.rotation import Rotation, RotationPhase


class OperationKind(Enum):
    """The values are stored, so they never change."""

    FIRST_START = "first start"
    REPLACEMENT = "replacement"
    RESTORE = "restore"
    RECOVERY = "recovery"  # of the quorum
    ROTATION = "rotation"  # of the CAs
    RESCUE = "rescue"  # with new CAs
    DESTROY = "destroy"
    PAUSE = "pause"  # of Patroni's automatic failover
    MOVE_IN = "takeover"  # of the StatefulSet of a chart
    IMPORT = "import"  # of a copy of the state
    TAKE_OVER = "take-over"  # by this machine, after that import

    @property
    def subject(self) -> OperationKind:
        """Only one operation with this subject is open. A new one takes the place of the other."""
        same = {
            OperationKind.RECOVERY: OperationKind.RESTORE,
            OperationKind.RESCUE: OperationKind.ROTATION,
        }
        return same.get(self, self)


class ReplacedMember(Struct, frozen=True):
    """`peer_url`: of its successor. An external cluster has no file that says so."""

    name: str
    id: str = ""  # hex
    peer_url: str = ""


class OpenOperation(Struct, frozen=True):
    """`arguments`: of the command that finishes it, as typed, without those that select the cluster
    or skip a question. `restore` and `rotation` have the phase; a restore also has the IDs."""

    kind: OperationKind
    arguments: tuple[str, ...]
    restore: Restore | None = None
    rotation: Rotation | None = None
    members: tuple[ReplacedMember, ...] = ()
    to_resume: tuple[str, ...] = ()  # consumers whose failover is paused

    @classmethod
    def of_restore(cls, restore: Restore) -> OpenOperation:
        """Without its snapshot: `latest` may be another one by now, and the record names it."""
        lost = (word for name in restore.lost for word in ("--lost", name))
        kind = OperationKind.RESTORE if restore.verb == "restore" else OperationKind.RECOVERY
        return cls(kind, (*restore.verb.split(), *lost), restore=restore)

    @classmethod
    def of_rotation(cls, rotation: Rotation) -> OpenOperation:
        """Without `--until`, which would stop it again."""
        if rotation.phase is RotationPhase.RESCUING:
            return cls(OperationKind.RESCUE, ("pki", "rescue", "--new-ca"), rotation=rotation)
        return cls(OperationKind.ROTATION, ("pki", "rotate-ca"), rotation=rotation)

    @property
    def command(self) -> Command:
        return Command(words=self.arguments)


def operation_about(
    subject: OperationKind, operations: Iterable[OpenOperation]
) -> OpenOperation | None:
    return next((each for each in operations if each.kind.subject is subject.subject), None)
