"""What can be planned from a page. Each action is a command of etcdpilot, with its main options."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from copy import replace
from typing import TYPE_CHECKING
from urllib.parse import urlencode

from msgspec import Struct
from msgspec.structs import asdict, fields

from etcdpilot.features.dashboard.ways_back import undoing
from etcdpilot.model.advice import Advice, Command, Remedy, is_option
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.plans.run_records import RecordedRun
from etcdpilot.model.reports.way_back import can_be_cancelled
from etcdpilot.model.state.restore_record import Restore
from etcdpilot.model.state.rotation import RotationPhase
from etcdpilot.model.steps.space_steps import DefragmentMember
from etcdpilot.model.steps.steps import RestartMember
from etcdpilot.workflows.change.change_interface import Change, Goal
from etcdpilot.workflows.commands.command_table import open_change

if TYPE_CHECKING:
    from etcdpilot.features.dashboard.clusters import WatchedCluster
    from etcdpilot.workflows.context.cluster import Cluster

WITHOUT_HOSTS = ("move-leader", "defrag")  # what can be done through etcd alone


class DashboardAction(Struct, frozen=True):
    """`do` is one of TITLES. The others are the fields of its form, or empty."""

    do: str
    member: str = ""  # names, separated by commas, for restart and defrag
    host: str = ""
    version: str = ""
    directory: str = ""  # that contains etcd, for clusters on this machine
    backup: str = ""  # for undo, the name of the event
    phase: str = ""  # of a rotation: trusted, issued, done

    @property
    def names(self) -> tuple[str, ...]:
        return tuple(name for name in self.member.split(",") if name)

    @property
    def removes(self) -> tuple[str, ...]:
        """Members that the user wants to remove by this action."""
        return self.names if self.do == "remove" else ()

    @property
    def is_dangerous(self) -> bool:
        """Whether data leaves the cluster."""
        return self.restores or self.do in ("remove", "replace")

    @property
    def restores(self) -> bool:
        """Whether it replaces all data, so that the user types the name of the cluster."""
        return self.do in ("restore", "undo")

    @property
    def has_sequel(self) -> bool:
        """Whether its approval covers a second plan, as the command's one question does."""
        return self.do == "cancel-restore"

    @property
    def query(self) -> str:
        return urlencode({name: value for name, value in asdict(self).items() if value})

    @property
    def title(self) -> str:
        if self.do not in TITLES:
            raise SpecError(f"There is no action {self.do!r}.")
        title, about = TITLES[self.do]
        return f"{title} {getattr(self, about) or 'all members'}" if about else title

    @property
    def command(self) -> Command:
        """The command that does the same."""
        match self.do:
            case "add":
                return Command("member add {} {}", self.member, [self.host] if self.host else [])
            case "replace":
                return Command(
                    "member replace {} {}", self.member, [self.host] if self.host else []
                )
            case "remove":
                return Command("member remove {}", self.member)
            case "move-leader":
                return Command("member move-leader {}", [self.member] if self.member else [])
            case "restart":
                return Command("restart").option("--member", *self.names)
            case "defrag":
                defrag = Command("defrag").option("--member", *self.names)
                return defrag.plus("--all") if self.names else defrag
            case "upgrade":
                return Command("upgrade {}", self.version).option("--etcd-dir", self.directory)
            case "rotate-ca":
                return Command("pki rotate-ca --until {}", self.phase)
            case "restore":
                return Command("restore {}", [self.backup] if self.backup else [])
            case "undo":
                return Command("undo {}", self.backup)
            case _:
                return Command.recorded(WITHOUT_FIELDS.get(self.do, "apply"))


WITHOUT_FIELDS = {"start": "up", "renew": "pki renew", "cancel-restore": "restore --cancel"}
# Words for people, and the field that completes them.
TITLES = {
    "apply": ("Make the cluster match its file", ""),
    "start": ("Start the stopped members", ""),
    "add": ("Add", "member"),
    "replace": ("Replace", "member"),
    "remove": ("Remove", "member"),
    "move-leader": ("Move the leadership to", "member"),
    "restart": ("Restart", "member"),
    "defrag": ("Defragment", "member"),
    "upgrade": ("Upgrade to", "version"),
    "restore": ("Restore", "backup"),
    "undo": ("Undo", "backup"),
    "cancel-restore": ("Cancel the restore, and start the old members", ""),
    "renew": ("Renew the certificates", ""),
    "rotate-ca": ("Rotate the CAs, up to and including phase", "phase"),
}


CANCEL_RESTORE = DashboardAction("cancel-restore")


def read_action(given: Mapping[str, object]) -> DashboardAction:
    """Of a form or the query of an address. SpecError for an unknown action."""
    found = DashboardAction(
        **{each.name: str(given.get(each.name, "")).strip() for each in fields(DashboardAction)}
    )
    assert found.title
    if found.do in ("add", "remove", "replace") and not found.member:
        raise SpecError("The name of the member is missing.")
    if found.do == "undo" and not found.backup:
        raise SpecError("The name of the event is missing.")
    return found


def action_of(command: Command) -> DashboardAction | None:
    """The action that finishes what a command does; None if it needs the command line."""
    match command.verb, command.arguments:
        case ("apply" | "member add" | "member update" | "member promote", _):
            return DashboardAction("apply")
        case ("member replace" | "member remove" | "member move-leader", (str(name), *_)):
            return DashboardAction(command.verb.removeprefix("member "), name)
        case ("up", ()):
            return DashboardAction("start")
        case ("restore", ("--cancel", *_)):
            return CANCEL_RESTORE
        case ("restart" | "defrag" | "restore", _):
            return DashboardAction(command.verb)
        case ("upgrade", (str(version), *_)):
            return DashboardAction("upgrade", version=version)
        case ("pki renew", _):
            return DashboardAction("renew")
        case ("pki rotate-ca", ("--until", str(phase), *_)):
            return DashboardAction("rotate-ca", phase=phase)
    return None


def suggested_actions(remedy: Advice) -> list[DashboardAction]:
    """That of the first command in a remedy that has one, and the cancellation of a restore if it
    offers that too. Commands that the user must complete, such as `member add NAME HOST`, have
    none."""
    complete = (each for each in Remedy(remedy).commands if not each.placeholders)
    found = list(filter(None, map(action_of, complete)))
    return [each for each in dict.fromkeys(found) if each in (found[0], CANCEL_RESTORE)]


def ways_on(
    action: DashboardAction | None, restore: Restore | None
) -> Iterator[tuple[str, DashboardAction]]:
    """Yield the action that continues a change, and the cancellation of its open restore.

    Each comes with the words of its button."""
    if restore is not None and can_be_cancelled(restore) and action != CANCEL_RESTORE:
        yield "Cancel the restore: show the plan", CANCEL_RESTORE
    if action is not None:
        yield "Continue: show the plan", action


def continuation(run: RecordedRun) -> DashboardAction | None:
    """What finishes a run that was interrupted, without doing again what is done."""
    action = action_of(Command.recorded(run.command))
    if action is not None and action.do == "upgrade":
        return DashboardAction("apply")  # the cluster file has the new release already
    if action is None or action.do not in ("restart", "defrag"):
        return action
    kind = {"restart": RestartMember, "defrag": DefragmentMember}[action.do].__name__
    left: dict[str, None] = {}
    for plan in run.plans:
        for number, step in enumerate(plan.outline.steps):
            if step.kind != kind:
                continue
            (member,) = step.hosts
            if number < len(plan.progress) and plan.progress[number].state == "done":
                left.pop(member, None)
            else:
                left[member] = None
    return DashboardAction(action.do, ",".join(left)) if left else DashboardAction("apply")


@asynccontextmanager
async def change_for(action: DashboardAction, cluster: WatchedCluster) -> AsyncIterator[Change]:
    """The change that an action stands for. Refused if this cluster does not allow it."""
    if cluster.chosen and not cluster.chosen.owns_configuration and action.do not in WITHOUT_HOSTS:
        raise Refused(
            f"etcdpilot does not reach the hosts of {cluster.name}.",
            why="It only has the endpoints of this cluster.",
            remedy=Remedy("The command line helps with the steps on the hosts:", action.command),
            code="REF-010",
        )
    for name in (*action.names, action.host, action.backup):
        if is_option(name):  # the command would take it for an option
            raise SpecError(f"{name!r} is not a name: it begins with a hyphen.")
    if stage := single_stage(action, cluster):
        yield as_one_plan(stage, action)
        return
    chosen = cluster.choose()
    if action.do == "remove" and chosen.owns_configuration:
        require_removable(action, chosen)
    if action.do == "undo":
        opening: AbstractAsyncContextManager[Change] = undoing(action.backup, chosen)
    else:
        opening = open_change(action.command, chosen)
    async with opening as change:
        yield as_one_plan(change, action)


def require_removable(action: DashboardAction, cluster: Cluster) -> None:
    """Leave a removal to the command line if a page cannot confirm or complete it."""
    from etcdpilot.workflows.members.member_edits import name_of

    wanted = cluster.wanted
    if wanted.abilities.follows_manager:
        raise Refused(
            f"{wanted.manager.name} manages the members of {wanted.name}.",
            why="A removal needs further steps on the nodes.",
            remedy=Remedy("The command line removes the member, and prints them:", action.command),
            code="REF-009",
        )
    name = name_of(action.member, cluster)
    if name != action.member:
        raise SpecError(f"{action.member} is the ID of {name}.", remedy="Remove it by its name.")


def single_stage(action: DashboardAction, cluster: WatchedCluster) -> Change | None:
    """Return the stage that an action means, if its command may begin with another one."""
    from etcdpilot.workflows.members.release_change import upgrade_to
    from etcdpilot.workflows.pki.ca_rotation import CaRotation, phase_of

    if action.do == "upgrade":
        return upgrade_to(action.version, action.directory or None)
    if action.do == "rotate-ca" and action.phase == "done" and cluster.root is not None:
        reached = phase_of(cluster.root)
        if reached is not None and reached.signs_new:
            rotation = CaRotation(RotationPhase.DONE)
            return rotation.stage(rotation.phases.index(RotationPhase.DONE))
    return None


def as_one_plan(change: Change, action: DashboardAction) -> Change:
    """Limit a change to its first plan, because a page approves only that one."""
    if action.has_sequel:
        return change
    if action.do == "start":
        return replace(change, goal=Goal.KEEP_HEALTHY)
    if action.do in ("restart", "defrag", "move-leader", "rotate-ca"):
        # An interrupted run is continued by these words.
        change = replace(change, command=" ".join(map(str, action.command.words)))
    return replace(change, then=None)
