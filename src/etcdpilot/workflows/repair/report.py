"""Collects what a repair has found and changed."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from etcdpilot.diagnosing.cluster_state import statuses_of
from etcdpilot.model.advice import Remedy
from etcdpilot.model.corrections import MemberCorrection
from etcdpilot.model.edits import AccessEdit, ServiceEdit
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.findings import Finding
from etcdpilot.model.losses import LossReport
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.repair_picture import Move, Picture
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.way_back import WayBack, best_of_each_side, by_repair
from etcdpilot.model.state.generations import SettingChange
from etcdpilot.model.state.restore_record import GivenUpCopy
from etcdpilot.model.state.written_cluster import WrittenCluster
from etcdpilot.model.steps.correction_steps import CorrectMembers, RecordCorrections
from etcdpilot.model.steps.restore_steps import KeepDeletedFiles
from etcdpilot.model.steps.steps import InstallBinaries, KeepCopy, MoveDataAside, Step, WriteFiles
from etcdpilot.workflows.repair.unshown_copies import UnshownCopies


@dataclass
class MadeMove:
    move: Move
    before: Picture
    after: Picture | None = None  # at the last look before the next attempt


@dataclass
class RepairReport:
    causes: dict[tuple[str, str], Finding] = field(default_factory=dict)
    plans: list[Plan] = field(default_factory=list)
    moves: list[MadeMove] = field(default_factory=list)
    changes: list[str] = field(default_factory=list)
    steps: list[str] = field(default_factory=list)  # those changes that were shown as progress
    kept: list[tuple[str, str]] = field(default_factory=list)  # a host or a member, and a path
    kept_at: dict[str, str] = field(default_factory=dict)  # as the present change fills it
    unverified: dict[str, WrittenCluster] = field(default_factory=dict)  # by rebuilt member
    edits: tuple[SettingChange, ...] = ()  # of the cluster file, which it has not applied
    unfinished: list[Remedy] = field(default_factory=list)  # the work of other commands
    backup: str | None = None
    cluster_file: str | None = None  # of an adoption, or of a cluster that was rebuilt in place
    is_rebuilt_in_place: bool = False
    afterwards: list[Remedy] = field(default_factory=list)  # what the user must do now
    loss: LossReport | None = None  # of its last question or rebuild
    error: EtcdpilotError | None = None  # why it has ended before the cluster was healthy
    given_up: list[GivenUpCopy] = field(default_factory=list)
    way_to: Callable[[GivenUpCopy], WayBack] = by_repair  # for the cluster as it was seen last
    unshown: UnshownCopies | None = None

    def continue_earlier(self, selection: str) -> None:
        """Take over the copies of a repair that was killed before its summary, once."""
        if self.unshown is None:
            self.unshown = UnshownCopies(selection)
            self.given_up += self.unshown.read()

    def note_given_up(self, copies: Iterable[GivenUpCopy]) -> None:
        self.given_up += copies
        if self.unshown is not None:
            self.unshown.note(self.given_up)

    def note_shown(self) -> None:
        if self.unshown is not None and self.given_up:
            self.unshown.forget()

    @property
    def ways_back(self) -> list[WayBack]:
        return [self.way_to(each) for each in best_of_each_side(self.given_up)]

    def note_step(self, step: Step) -> None:
        self.changes.append(step.title)
        self.steps.append(step.title)
        match step:
            case MoveDataAside() if self.kept_at.get(step.member):
                self.kept.append((step.member, self.kept_at[step.member]))
            case MoveDataAside():
                self.kept.append((step.member, step.wording.aside_place.format(path=step.path)))
            case KeepCopy() | KeepDeletedFiles(is_repeated=False):
                self.kept.append((step.member, step.place))
            case InstallBinaries() if self.cluster_file:
                self.kept += [(name, "/usr/local/bin/*.before-etcdpilot") for name in step.members]
            case WriteFiles() if self.cluster_file:
                paths = ((name, file.path) for name, files in step.files for file in files)
                units = (each for each in paths if each[1].endswith(".service"))
                self.kept += [(x, f"{path}{{,.d/*}}.before-etcdpilot") for x, path in units]
            case RecordCorrections():
                for each in step.corrections:
                    self.kept += [(each.target.host, path) for path in each.old_files]
            case CorrectMembers():
                for each in step.corrections:
                    self.changes += changes_of(each)
                    if each.rejoins and each.had_data:
                        self.kept.append((each.target.host, f"{each.data}/member.{each.stamp}"))

    def note_correction(self, correction: MemberCorrection) -> None:
        """Note edits that were part of another step."""
        self.changes += changes_of(correction)
        self.kept += [(correction.target.host, path) for path in correction.old_files]

    def verify(self, evidence: ClusterEvidence, *, is_last: bool) -> None:
        """Raise ClusterFailed if a rebuilt member serves other data, or none at the last look."""
        statuses = statuses_of(evidence)
        for name in [each for each in self.unverified if is_last or each in statuses]:
            self.unverified[name].require_shown(name, statuses.get(name))
            del self.unverified[name]


def changes_of(correction: MemberCorrection) -> list[str]:
    changes = [f"write {each.path}" for each in correction.files]
    changes += (f"replace {x} (any old one: {correction.copy_of(x)})" for x in correction.replaced)
    for edit in correction.edits:
        if isinstance(edit, AccessEdit):
            changes += map(str, edit.commands)
        elif isinstance(edit, ServiceEdit) and edit.unmasks:
            changes.append(f"unmask {edit.unit}")
    return [each + correction.target.on_host for each in changes]
