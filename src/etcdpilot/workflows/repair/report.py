"""Collects what a repair has found and changed."""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field

from etcdpilot.diagnosing.cluster_state import statuses_of
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.corrections import MemberCorrection
from etcdpilot.model.edits import AccessEdit, ServiceEdit
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.findings import Finding
from etcdpilot.model.losses import LossReport
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.repair_picture import Move, Picture
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.unused_data import kept_name
from etcdpilot.model.reports.way_back import WayBack, by_repair, sides_to_go_back_to
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.generations import SettingChange
from etcdpilot.model.state.rebuild_record import WrittenCluster
from etcdpilot.model.state.restore_record import GivenUpCopy
from etcdpilot.model.steps.correction_steps import CorrectMembers, RecordCorrections, RenewInPlace
from etcdpilot.model.steps.member_steps import EmptyVolume
from etcdpilot.model.steps.restore_steps import KeepDeletedFiles
from etcdpilot.model.steps.steps import InstallBinaries, KeepCopy, MoveDataAside, Step, WriteFiles
from etcdpilot.workflows.repair.unshown_copies import UnshownCopies


@dataclass
class MadeMove:
    """Holds a move that a repair has made, with the cluster's picture before and after it."""

    move: Move
    before: Picture
    after: Picture | None = None  # at the last diagnosis before the next attempt


@dataclass
class RepairReport:
    """Collects the causes, plans, changes and kept files of a repair, for its summary and JSON."""

    causes: dict[tuple[str, str], Finding] = field(default_factory=dict)
    shown_causes: set[tuple[str, str]] = field(default_factory=set)  # by rule and place
    has_quorum: bool = False  # at the last diagnosis
    plans: list[Plan] = field(default_factory=list)
    moves: list[MadeMove] = field(default_factory=list)
    changes: list[str] = field(default_factory=list)
    steps: list[str] = field(default_factory=list)  # those changes that were shown as progress
    starts: int = 0  # steps that have started members, or have tried to
    kept: list[tuple[str, str]] = field(default_factory=list)  # a host or a member, and a path
    unverified: dict[str, WrittenCluster] = field(default_factory=dict)  # by rebuilt member
    edits: tuple[SettingChange, ...] = ()  # of the cluster file, which it has not applied
    unfinished: list[Remedy] = field(default_factory=list)  # the work of other commands
    backup: str | None = None
    backup_failure: str = ""  # why the last attempt to take it has failed
    cluster_file: str | None = None  # that an earlier release has written for an adoption
    uncompared: str = ""  # what the last diagnosis, or the proof of a restore, could not compare
    is_rebuilt_in_place: bool = False
    has_finished_other_rebuild: bool = False  # an interrupted one, from other data than --backup
    has_called_off_rebuild: bool = False  # an interrupted one
    afterwards: list[Remedy] = field(default_factory=list)  # what the user must do now
    loss: LossReport | None = None  # of its last question or rebuild
    error: EtcdpilotError | None = None  # why it has ended before the cluster was healthy
    given_up: list[GivenUpCopy] = field(default_factory=list)
    way_to: Callable[[GivenUpCopy], WayBack] = by_repair  # for the cluster as it was seen last
    unshown: UnshownCopies | None = None
    # Of the cluster that this run, or a killed one before it, has restored. For a restore in place,
    # its `DataOrigin` follows.
    restored_id: str = ""
    awaits_proof: bool = False  # that restore does, so its note outlasts the summary

    def continue_earlier(self, selection: str) -> None:
        """Take over the copies and the restore of a repair that was killed before its summary."""
        self.unshown = UnshownCopies(selection)
        self.given_up += self.unshown.read()
        self.kept += self.unshown.old_files()
        self.restored_id = self.unshown.restored_id()

    def note_restore(self, cluster_id: str) -> None:
        """Record a finished restore, also on disk for a run that follows a kill."""
        self.restored_id = cluster_id
        if self.unshown is not None:
            self.unshown.note_restore(cluster_id)

    def note_given_up(self, copies: Iterable[GivenUpCopy]) -> None:
        """Record copies whose writes were given up, also on disk for a run that follows a kill."""
        self.given_up += copies
        if self.unshown is not None:
            self.unshown.note(self.given_up)

    def note_shown(self) -> None:
        """Forget the given-up copies and the restore on disk: the summary has printed them."""
        has_notes = self.given_up or self.kept or self.restored_id
        if self.unshown is not None and has_notes and not self.awaits_proof:
            self.unshown.forget()

    @property
    def has_regained_quorum(self) -> bool:
        """Tell whether the cluster had no quorum before the first change, and has one now."""
        return bool(self.moves) and not self.moves[0].before.has_quorum and self.has_quorum

    @property
    def has_given_up_writes(self) -> bool:
        """Tell whether the repair has chosen a history, or is known to have lost keys."""
        counts = (each.counts for each in self.loss.keys) if self.loss else ()
        has_loss = any(each is None or each.lost or each.changed for each in counts)
        return bool(self.given_up) and (has_loss or any(x.before.histories for x in self.moves))

    @property
    def ways_back(self) -> list[WayBack]:
        """Return the commands that lead back to the best copy of each given-up history."""
        return [self.way_to(each) for each in sides_to_go_back_to(self.given_up)]

    def note_step(self, step: Step, kept_at: str = "") -> None:
        """Record a finished step among the changes, and where it has kept old files."""
        self.changes.append(step.title)
        self.steps.append(step.title)
        self.kept += [each for each in self.files_kept_by(step, kept_at) if each not in self.kept]
        if isinstance(step, EmptyVolume) and kept_at and self.unshown is not None:
            self.unshown.note_old_files(step.member, kept_at)
        if isinstance(step, KeepCopy) and kept_at:
            self.afterwards.append(comparison_task(step.member, kept_at))
        if isinstance(step, RenewInPlace):
            self.afterwards += tasks_for_clients(step)
        match step:
            case CorrectMembers() | RenewInPlace():
                for correction in step.corrections:
                    self.changes += describe_changes(correction)

    def files_kept_by(self, step: Step, kept_at: str) -> Iterator[tuple[str, str]]:
        """Yield the member or host, and the path, of each old file that a step has kept."""
        match step:
            case MoveDataAside():
                usual_place = step.wording.aside_place.format(path=step.path)
                yield step.member, kept_at or usual_place
            case KeepCopy() | EmptyVolume() if kept_at:
                yield step.member, kept_at
            case KeepDeletedFiles(is_repeated=False):
                yield step.member, step.place
            case InstallBinaries() if self.cluster_file:
                for member in step.members:
                    yield member, "/usr/local/bin/*.before-etcdpilot"
            case WriteFiles() if self.cluster_file:
                yield from replaced_units(step)
            case RecordCorrections():
                for correction in step.corrections:
                    yield from ((correction.target.host, path) for path in correction.old_files)
            case CorrectMembers():
                for correction in step.corrections:
                    if correction.rejoins and correction.had_data:
                        yield correction.target.host, f"{correction.data}/member.{correction.stamp}"

    def note_correction(self, correction: MemberCorrection) -> None:
        """Record the edits and old files of a correction that was part of another step."""
        self.changes += describe_changes(correction)
        self.kept += [(correction.target.host, path) for path in correction.old_files]

    def verify(self, evidence: ClusterEvidence, *, is_last: bool) -> None:
        """Check that the rebuilt members serve the new data, and raise ClusterFailed if not.

        A member that does not answer yet fails only at the last diagnosis.
        """
        statuses = statuses_of(evidence)
        for name in [each for each in self.unverified if is_last or each in statuses]:
            self.unverified[name].require_shown(name, statuses.get(name))
            del self.unverified[name]


def comparison_task(member: str, path: str) -> Remedy:
    """Ask the user to look for lost keys in the copy of data that could not be compared."""
    copy = kept_name(member, path)
    return Remedy(
        f"It is not known whether the others had all writes of {member}. Check for missing keys:",
        Command("backup diff {}", copy),
        "To bring back those below a prefix, unless they are objects of Kubernetes:",
        Command("kv undo PREFIX --backup {} --only-missing", copy),
    )


def tasks_for_clients(step: RenewInPlace) -> list[Remedy]:
    """Say that the clients need the CA certificate, if the step has signed that again."""
    for correction in step.corrections:
        if paths := correction.renewed_authorities:
            place = f"{listed(paths)}{correction.target.on_host}"
            return [Remedy(f"Each client still needs the new ca.crt. Copy it from {place}.")]
    return []


def replaced_units(step: WriteFiles) -> Iterator[tuple[str, str]]:
    """Yield each member whose unit an adoption replaces, and a pattern for its old files."""
    for member, files in step.files:
        for file in files:
            if file.path.endswith(".service"):
                yield member, f"{file.path}{{,.d/*}}.before-etcdpilot"


def describe_changes(correction: MemberCorrection) -> list[str]:
    """List the files that a correction writes and the commands that it runs, with their host."""
    changes = [f"write {each.path}" for each in correction.files]
    for path in correction.replaced:
        changes.append(f"replace {path} (any old one: {correction.copy_of(path)})")
    for edit in correction.edits:
        if isinstance(edit, AccessEdit):
            changes += map(str, edit.commands)
        elif isinstance(edit, ServiceEdit) and edit.unmasks:
            changes.append(f"unmask {edit.unit}")
    return [each + correction.target.on_host for each in changes]
