"""Everything that a plan can do. A new kind of step is a design decision.

Each kind has its properties, the membership after it, the sentence that plans show, a function in
`applying/` that carries it out, and a test.
"""

from collections.abc import Callable, Iterable
from copy import replace

from etcdpilot.model.member_refs import retired
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.host_files import FileSpec, LeafCertificate
from etcdpilot.model.spec.plan_phrases import FOR_HOSTS, Wording
from etcdpilot.model.spec.revocations import LIST_FILE
from etcdpilot.model.state.membership import Membership, MemberState
from etcdpilot.model.steps.adoption_steps import MoveInStep, MoveIntoService, NodeStep, TryServices
from etcdpilot.model.steps.certificate_steps import (
    CertificateStep,
)
from etcdpilot.model.steps.consumer_steps import (
    ConsumerStep,
)
from etcdpilot.model.steps.correction_steps import (
    CorrectMembers,
    EmptyMembers,
    RecordCorrections,
    RenewInPlace,
)
from etcdpilot.model.steps.member_steps import (
    MemberStep,
    RejoinStep,
)
from etcdpilot.model.steps.release_steps import (
    ReleaseStep,
)
from etcdpilot.model.steps.restore_steps import (
    RestoreStep,
)
from etcdpilot.model.steps.space_steps import SpaceStep
from etcdpilot.model.steps.step_facts import (
    FOR_TIMERS,
    HAS_FORMED,
    NO_EFFECT,
    DataEffect,
    Effects,
    HasReason,
    KeepsMembership,
    OfMember,
    OfMembers,
    Trait,
    stopped,
)
from etcdpilot.model.steps.timer_steps import StartTimers, StopTimers
from etcdpilot.model.steps.user_steps import UserStep

KEPT_COPY = "member.kept-"  # in a data directory: its files from before a start


class InstallBinaries(OfMembers, KeepsMembership, frozen=True):
    """Install a release of etcd on the hosts of these members. Nothing is restarted."""

    members: tuple[str, ...]
    version: str

    traits = Trait.INSTALLS | Trait.ONCE_IS_ENOUGH
    effects = NO_EFFECT

    def __str__(self) -> str:
        return f"install etcd {self.version} on {listed(self.members)}"


class WriteFiles(OfMembers, KeepsMembership, HasReason, frozen=True):
    """Replaces files of one or several members. Each is written under another name and then
    renamed. Starts and stops nothing."""

    files: tuple[tuple[str, tuple[FileSpec, ...]], ...]  # member, its files
    because: str

    traits = Trait.HARMLESS | Trait.INSTALLS | Trait.HOUSEKEEPING | Trait.PART_OF_ROTATION

    @property
    def effects(self) -> Effects:
        """Declare that the members with a new certificate may meet their peers again."""
        return {DataEffect.CONNECTS: tuple(sorted(self.certified))}

    @property
    def certified(self) -> set[str]:
        """Name the members that get a new certificate in this step."""
        names = set()
        for member, files in self.files:
            if any(isinstance(file.content, LeafCertificate) for file in files):
                names.add(member)
        return names

    @property
    def signs(self) -> bool:
        """Tell whether a member gets a new certificate, which needs the key of a CA."""
        return bool(self.certified)

    @property
    def members(self) -> tuple[str, ...]:
        """Name the members that get files."""
        return tuple(member for member, _ in self.files)

    @property
    def action(self) -> str:
        return f"write {listed(self.file_names())} on {listed(self.members)}"

    def file_names(self) -> tuple[str, ...]:
        """Return the names of the written files without their directories, each once."""
        names: list[str] = []
        for _, files in self.files:
            names += (file.path.rsplit("/", 1)[-1] for file in files)
        return tuple(dict.fromkeys(names))

    @property
    def is_for_timers(self) -> bool:
        """Tell whether only the members' backup timers read these files."""
        return self.because == FOR_TIMERS

    @property
    def only_records(self) -> bool:
        """Tell whether the files only record the ID of the cluster that the members belong to."""
        return self.because == HAS_FORMED or self.file_names() == ("etcdpilot.json",)

    @property
    def title(self) -> str:
        """Say in short what is written: certificates, the cluster ID, or the configuration."""
        names = set(self.file_names())
        if self.is_for_timers:
            return f"install the timer for snapshots on {listed(self.members)}"
        if all(name.endswith((".crt", ".key")) for name in names):
            return f"write the certificates of {listed(self.members)}"
        if names == {LIST_FILE}:
            return f"write the revocation list of {listed(self.members)}"
        if self.only_records:
            return f"record the ID of the cluster on {listed(self.members)}"
        return f"configure {listed(self.members)}"


class EnableServices(OfMembers, KeepsMembership, frozen=True):
    """Make the services of these members start at boot."""

    members: tuple[str, ...]

    traits = Trait.HARMLESS | Trait.ONCE_IS_ENOUGH | Trait.HOUSEKEEPING | Trait.PART_OF_ROTATION
    effects = NO_EFFECT

    def __str__(self) -> str:
        return f"enable {listed(self.members)} at boot"


class StartMembers(OfMembers, frozen=True):
    """Start members all at once, because the first one of a new cluster waits for a quorum.

    Those that are `running` are only waited for, but the `silent` ones among them restart if they
    hang.
    """

    members: tuple[str, ...]
    running: tuple[str, ...] = ()
    silent: tuple[str, ...] = ()

    explaining = ("running", "silent")
    traits = Trait.HARMLESS | Trait.STARTS | Trait.PART_OF_ROTATION

    @property
    def effects(self) -> Effects:
        """Declare which members are only awaited, which may be restarted, and which start."""
        starting = tuple(
            name for name in self.members if name not in self.running or name in self.silent
        )
        return {
            DataEffect.AWAITS: self.running,
            DataEffect.STOPS: self.silent,
            DataEffect.STARTS: starting,
        }

    def after(self, before: Membership) -> Membership:
        """Predict the membership with all these members up and voting."""
        for member in self.members:
            replaced = retired(member)
            # A member that is to be replaced on the same machine is started under the name of its
            # successor.
            is_replaced = replaced in before.names and member not in before.names
            before = before.with_state(replaced if is_replaced else member, MemberState.VOTING)
        return before

    def __str__(self) -> str:
        restart = f"; restart {listed(self.silent)} if etcd hangs" if self.silent else ""
        if stopped := tuple(name for name in self.members if name not in self.running):
            return f"start {listed(stopped)}{restart}"
        runs = "runs but does" if len(self.running) == 1 else "run but do"
        return f"wait for {listed(self.running)}, which {runs} not answer{restart}"


class RestartMember(OfMember, KeepsMembership, HasReason, frozen=True):
    """Restart one member, and wait until it answers again."""

    member: str
    because: str
    is_change: bool = True  # of its configuration or release

    explaining = ("is_change",)
    traits = (
        Trait.BLOCKED_BY_ALARM
        | Trait.PAUSES_MEMBER
        | Trait.MEETS_PEERS_AGAIN
        | Trait.HARMLESS
        | Trait.STARTS
        | Trait.RESTARTS
        | Trait.PART_OF_ROTATION
    )

    @property
    def effects(self) -> Effects:
        """Declare that the member stops, and starts again with its data."""
        return {DataEffect.STOPS: self.hosts, DataEffect.STARTS: self.hosts}

    @property
    def action(self) -> str:
        return f"restart {self.member}"


class StopMembers(OfMembers, HasReason, frozen=True):
    """Stop these members together, even if that costs the quorum."""

    members: tuple[str, ...]
    because: str
    is_change: bool = False  # they start with a new configuration

    explaining = ("is_change",)
    traits = Trait.MAY_COST_QUORUM | Trait.PART_OF_ROTATION

    @property
    def effects(self) -> Effects:
        """Declare that the members stop, and must find their data again later."""
        return {DataEffect.STOPS: self.hosts}

    def after(self, before: Membership) -> Membership:
        """Predict the membership with these members down."""
        return stopped(self.members, before)

    @property
    def action(self) -> str:
        return f"stop {listed(self.members)}"


class DisableService(OfMember, HasReason, frozen=True):
    """Stop a member for good, and keep its service from starting at boot."""

    member: str
    because: str

    traits = Trait.NONE

    @property
    def effects(self) -> Effects:
        """Declare that the member stops for good."""
        return {DataEffect.DISMISSES: self.hosts}

    def after(self, before: Membership) -> Membership:
        """Predict the membership with this member down."""
        return stopped((self.member,), before)

    @property
    def action(self) -> str:
        return f"stop and disable {self.member}"


class StopForMaintenance(DisableService, frozen=True):
    """Stop a member, and keep it down until the user starts it again."""

    traits = Trait.INTERRUPTS_CLIENTS

    @property
    def effects(self) -> Effects:
        """Declare that the member stops, and must find its data again later."""
        return {DataEffect.STOPS: self.hosts}

    @property
    def action(self) -> str:
        return f"stop {self.member} and keep it down"


class StopAndDisable(OfMembers, HasReason, frozen=True):
    """Stop members all at once, with their backup timers. They stay stopped after a reboot."""

    members: tuple[str, ...]
    because: str

    traits = Trait.MAY_COST_QUORUM | Trait.NEEDS_NO_MEMBERS

    @property
    def effects(self) -> Effects:
        """Declare that the members stop, and that their data must outlast that."""
        return {DataEffect.STOPS: self.hosts}

    def after(self, before: Membership) -> Membership:
        """Predict the membership with these members down."""
        return stopped(self.members, before)

    @property
    def action(self) -> str:
        return f"stop and disable {listed(self.members)}"


class RenameData(OfMembers, KeepsMembership, frozen=True):
    """Rename the data of a cluster that ends.

    `data` has the members and their directories, whose names get the ending `suffix`.
    """

    data: tuple[tuple[str, str], ...]
    suffix: str
    wording: Wording = FOR_HOSTS

    explaining = ("wording",)
    traits = Trait.NEEDS_NO_MEMBERS | Trait.ENDS_CLUSTER

    @property
    def effects(self) -> Effects:
        """Declare that the members' data is abandoned: it is kept, but no longer served."""
        return {DataEffect.ABANDONS: self.hosts}

    @property
    def members(self) -> tuple[str, ...]:
        """Name the members whose data is renamed, each once."""
        return tuple(dict.fromkeys(member for member, _ in self.data))

    def __str__(self) -> str:
        return self.wording.set_all_aside.format(members=listed(self.members), suffix=self.suffix)


class FreeHosts(OfMembers, KeepsMembership, frozen=True):
    """Removes what etcdpilot has installed on the hosts: `files` by member, and programs that are
    not used any more."""

    files: tuple[tuple[str, tuple[str, ...]], ...]
    wording: Wording = FOR_HOSTS

    explaining = ("wording",)
    traits = Trait.NEEDS_NO_MEMBERS

    @property
    def effects(self) -> Effects:
        """Declare that the members stop for good. Their data is not deleted."""
        return {DataEffect.DISMISSES: self.hosts}

    @property
    def members(self) -> tuple[str, ...]:
        """Name the members whose files are removed."""
        return tuple(member for member, _ in self.files)

    def __str__(self) -> str:
        hosts = "its host" if len(self.files) == 1 else "their hosts"
        return self.wording.uninstall.format(members=listed(self.members), hosts=hosts)


class MoveDataAside(OfMember, KeepsMembership, HasReason, frozen=True):
    """Renames the data directory, with the time in its new name. Data is never deleted."""

    member: str
    path: str
    because: str
    wording: Wording = FOR_HOSTS

    explaining = ("wording",)
    traits = Trait.NONE

    @property
    def effects(self) -> Effects:
        """Declare that the member's data is set aside."""
        return {DataEffect.SETS_ASIDE: self.hosts}

    @property
    def action(self) -> str:
        return self.wording.set_aside.format(member=self.member, path=self.path)

    @property
    def title(self) -> str:
        return self.wording.set_aside_title.format(member=self.member)


class KeepCopy(OfMember, KeepsMembership, HasReason, frozen=True):
    """Copies the files of a member that is down, because its start may overwrite them."""

    member: str
    host: str  # empty for this machine
    data: str
    wal: str
    because: str
    may_skip: bool = False  # if there is no room

    traits = Trait.HARMLESS | Trait.HOUSEKEEPING | Trait.PART_OF_ROTATION

    @property
    def effects(self) -> Effects:
        """Declare that the member's data is only copied."""
        return {DataEffect.COPIES: self.hosts}

    @property
    def place(self) -> str:
        """Return the copy's path inside the data directory, as a shell pattern."""
        return f"{self.data}/{KEPT_COPY}*"

    @property
    def action(self) -> str:
        return f"keep a copy of the data of {self.member} in {self.place}"


class MoveData(OfMember, HasReason, frozen=True):
    """Stops the member and moves its data to another path on its host. A later step starts it."""

    member: str
    before: str
    path: str
    because: str

    traits = Trait.BLOCKED_BY_ALARM | Trait.PAUSES_MEMBER | Trait.MEETS_PEERS_AGAIN

    @property
    def effects(self) -> Effects:
        """Declare that the member stops, and that its data moves to another path."""
        return {DataEffect.STOPS: self.hosts, DataEffect.MOVES: self.hosts}

    def after(self, before: Membership) -> Membership:
        """Predict the membership with this member down."""
        return stopped((self.member,), before)

    @property
    def action(self) -> str:
        return f"stop {self.member} and move its data from {self.before} to {self.path}"


class SaveSnapshot(KeepsMembership, HasReason, frozen=True):
    """Saves a verified snapshot in the stores, before a step that cannot be undone, or after the
    CAs were replaced."""

    because: str
    is_urgent: bool = False  # the plan goes on even if no store takes it
    names_new_cas: bool = False  # every store must take it, since any may be the one that is left

    traits = Trait.HARMLESS | Trait.RESHAPES
    hosts = ()
    effects = NO_EFFECT

    @property
    def action(self) -> str:
        return "save a snapshot"


Step = (
    CertificateStep
    | InstallBinaries
    | WriteFiles
    | EnableServices
    | StartMembers
    | RestartMember
    | MoveIntoService
    | TryServices
    | RecordCorrections
    | EmptyMembers
    | CorrectMembers
    | RenewInPlace
    | RejoinStep
    | StopMembers
    | DisableService
    | StopForMaintenance
    | StopAndDisable
    | RenameData
    | FreeHosts
    | MoveDataAside
    | KeepCopy
    | MoveData
    | MemberStep
    | SaveSnapshot
    | ReleaseStep
    | RestoreStep
    | ConsumerStep
    | NodeStep
    | MoveInStep
    | SpaceStep
    | StartTimers
    | StopTimers
    | UserStep
)


def with_each_file(step: Step, change: Callable[[FileSpec], FileSpec]) -> Step:
    """Apply `change` to each file that the step writes on members."""
    if not isinstance(step, WriteFiles):
        return step
    return replace(step, files=tuple((name, tuple(map(change, own))) for name, own in step.files))


def certified_members(steps: Iterable[Step]) -> set[str]:
    """Name the members that get a new certificate in one of these steps."""
    names: set[str] = set()
    for step in steps:
        if isinstance(step, WriteFiles):
            names |= step.certified
    return names


def changes_running_member(step: Step) -> bool:
    """Tell whether the step stops a member to give it a new configuration or release."""
    if isinstance(step, RestartMember | StopMembers):
        return step.is_change
    return isinstance(step, MoveIntoService | MoveData)
