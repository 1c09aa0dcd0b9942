"""All errors. Their type says who has to act, and decides on the exit code.

SpecError: the user corrects the file or the command. Refused: the change is not safe. HostFailed: a
host. ClusterFailed: etcd. StalePlanError: run the command again. LockLost: another command may be
running. InternalError: a bug in etcdpilot. Each says what happened, why, and what to type next.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, ClassVar, Self

from msgspec import Struct

from etcdpilot.model.advice import Advice, Command, Remedy, cleaned
from etcdpilot.model.sentences import clean

if TYPE_CHECKING:
    from etcdpilot.model.facts import Ailment
    from etcdpilot.model.losses import LossReport
    from etcdpilot.model.lost_writes import Loss
    from etcdpilot.model.next_step import NextStep


class EtcdpilotError(Exception):
    """What happened, why, and what to do. Control characters are removed, because parts of the text
    come from hosts and etcd."""

    exit_code: ClassVar[int] = 1
    promise = ""  # the code of the promise that is at stake, such as I2
    ailment: Ailment | None = None  # of the cluster, if that is the reason
    next_step: NextStep | None = None  # if the cluster needs a repair
    loss: LossReport | None = None  # if it asks for the consent to one

    def __init__(self, what: str, *, why: str = "", remedy: Advice = "") -> None:
        self.what, self.why, self.advice = clean(what), clean(why), cleaned(remedy)
        self.edits = self.advice.edits  # that would end it, however it is reworded
        self.facts: dict[str, Any] = {}
        self.failed_logins: dict[tuple[str, int], str] = {}  # why, by host and port
        super().__init__(self.what)

    def with_facts(self, **facts: Any) -> Self:
        """Add values that the message names, so that readers of JSON need not parse it."""
        self.facts |= facts
        return self

    def with_loss(self, loss: LossReport | None) -> Self:
        self.loss = loss
        return self

    @property
    def remedy(self) -> str:
        """`advice` as text, for programs that use etcdpilot as a library."""
        return str(self.advice)

    @remedy.setter
    def remedy(self, text: Advice) -> None:
        self.advice = cleaned(text)

    @property
    def summary(self) -> str:
        """Say what happened and why, in one line."""
        return " ".join(f"{self.what} {self.why}".split())

    @property
    def whole(self) -> Remedy:
        """The whole message, with its commands as values."""
        return Remedy(self.what, self.why, self.advice)

    def __str__(self) -> str:
        return str(self.whole)

    def __reduce__(self) -> tuple[Any, ...]:
        """For `pickle` and `copy`. Without `__init__`, whose arguments differ between errors."""
        return BaseException.__new__, (type(self), *self.args), self.__dict__


class Problem(Struct, frozen=True):
    """One thing wrong with a cluster file: `cluster.yaml:6:5 members[2].host — what, and what to
    do`."""

    file: str
    line: int
    column: int
    path: str
    what: str

    def __str__(self) -> str:
        place = f"{self.file}:{self.line}:{self.column}" if self.line else self.file
        return f"{place} {self.path} — {self.what}" if self.path else f"{place} — {self.what}"


class SpecError(EtcdpilotError):
    """The file or the command line is wrong; every problem is listed."""

    exit_code = 2

    def __init__(
        self, what: str, *, why: str = "", remedy: Advice = "", problems: tuple[Problem, ...] = ()
    ) -> None:
        super().__init__(what, why=why, remedy=remedy)
        self.problems = problems

    @property
    def whole(self) -> Remedy:
        return Remedy(super().whole, *map(str, self.problems))


def install_command(package: str, remark: str = "") -> Command:
    """Return the command that adds a package to the environment of this etcdpilot.

    A bare `pip` belongs to another environment than that of pipx or uv, and uv installs no pip.
    """
    import sys
    from importlib.util import find_spec

    installer = "{} -m pip install {}" if find_spec("pip") else "uv pip install -p {} {}"
    return Command.shell(installer, sys.executable, package, remark=remark)


class MissingExtra(SpecError):
    """An optional part of etcdpilot that is not installed."""

    def __init__(self, what: str, extra: str) -> None:
        command = install_command(f"etcdpilot[{extra}]")
        super().__init__(what, remedy=Remedy("Install them with:", command))


class Refused(EtcdpilotError):
    """The change is not safe, or another command has the lock. `code` names the kind of
    refusal, and is explained in `model/codes/`."""

    exit_code = 3
    recovery: Command | None = None  # that was refused, if a choice or a consent would allow it
    lost: tuple[Loss, ...] = ()  # what that consent would cover

    def __init__(self, what: str, *, code: str, why: str = "", remedy: Advice = "") -> None:
        super().__init__(what, why=why, remedy=remedy)
        self.code = code


class NamedRefusal(Refused):
    """A kind of refusal with a class of its own, which must set `code`."""

    def __init__(self, what: str, *, why: str = "", remedy: Advice = "") -> None:
        super().__init__(what, code=self.code, why=why, remedy=remedy)


class Busy(NamedRefusal):
    """Another etcdpilot is changing the cluster."""

    code = "I16"


class NotInCharge(NamedRefusal):
    """Another machine has taken over the management of the cluster."""

    code = "REF-045"


class Outdated(NamedRefusal):
    """The state or the cluster file of this machine is older than the last change."""

    code = "TOOL-005"


class StalePlanError(EtcdpilotError):
    """The cluster has changed since the plan was made. Running the command again makes a new
    plan."""

    exit_code = 4


class VotersDiffer(StalePlanError):
    """A step has found different keys on the voters. Only a repair may plan again after that."""


PLAN_AGAIN = "Run the same command again. It makes a new plan from the current state."


class LockLost(EtcdpilotError):
    """Another command may have taken the lock, so this one must stop."""

    exit_code = 4


class HostFailed(EtcdpilotError):
    """A machine could not be reached, or a command on it failed."""

    exit_code = 5

    def __init__(self, host: str, what: str, *, why: str = "", remedy: Advice = "") -> None:
        super().__init__(what, why=why, remedy=remedy)
        self.host = host


class VolumeIsEmpty(HostFailed):
    """The volume of a member was read, and has neither a database nor a WAL."""


class InternalError(EtcdpilotError):
    """A bug in etcdpilot."""

    exit_code = 70


class ClusterFailed(EtcdpilotError):
    """etcd answered with an error, or did not answer."""

    exit_code = 6


class LeftUnhealthy(ClusterFailed):
    """A change has succeeded, but the cluster has a problem that the change was not to solve. The
    exit code is that of `status`."""

    exit_code = 1


def unknown_member(name: str, members: Iterable[str]) -> SpecError:
    return SpecError(f"There is no member {name}.", remedy=f"Members: {', '.join(members)}.")
