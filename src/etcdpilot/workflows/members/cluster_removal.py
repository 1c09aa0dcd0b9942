"""Remove a cluster from its hosts, so that another one can use them.

Data is not deleted, but renamed on the hosts. When all hosts are free, the state directory with the
CA keys, the journal and the backups is renamed, too.
"""

import json
import shutil
from collections.abc import Mapping
from copy import replace
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from msgspec import Struct

from etcdpilot.files.user_files import read_text
from etcdpilot.libs.durable_files import rename_durably
from etcdpilot.libs.yaml_text import read_document
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import Busy, EtcdpilotError, HostFailed, Refused
from etcdpilot.model.etcd.releases import NEWEST
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.reports.clearance import Clearance
from etcdpilot.model.reports.given_up_histories import as_sides
from etcdpilot.model.reports.unused_data import kept_name
from etcdpilot.model.reports.way_back import best_of_each_side
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.pod_spec import DATA_LABEL, ClaimState
from etcdpilot.model.state.restore_record import Former, GivenUpCopy, token_hash
from etcdpilot.model.state.unfinished_operations import OpenOperation, OperationKind
from etcdpilot.model.steps.step_facts import DataEffect
from etcdpilot.observing.clock import SystemClock
from etcdpilot.observing.keys.kubernetes_keys import serves_kubernetes
from etcdpilot.observing.state_reading import remember_identity
from etcdpilot.planning.checks.copy_checks import AffectedMembers
from etcdpilot.planning.checks.stops import with_deleted_data
from etcdpilot.planning.converge.destroy_plan import destroy_plan
from etcdpilot.rendering.schedule import on_members
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.given_up import note_given_up
from etcdpilot.state.lock import locked
from etcdpilot.state.records import FORMER, GIVEN_UP, KEPT_DATA, OPERATIONS, SCHEDULES, KeptData
from etcdpilot.state.restores import has_switched, unfinished
from etcdpilot.state.schedules import JobKind, note_place_of_units, own_job
from etcdpilot.state.store import RecordDirectory, keep_here
from etcdpilot.state.upkeep_notes import only_run
from etcdpilot.workflows.backup.restore_plans import require_known
from etcdpilot.workflows.change import planning_input
from etcdpilot.workflows.change.change_interface import Agreement, Change, Dialog, Goal
from etcdpilot.workflows.change.execute import execute
from etcdpilot.workflows.change.gate import evidence_for_plan
from etcdpilot.workflows.change.operation_guard import forget_destruction
from etcdpilot.workflows.change.purposes import every_edit
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.cluster_context import ClusterContext, LockedContext
from etcdpilot.workflows.context.cluster_file import read_file
from etcdpilot.workflows.context.destroyed_clusters import ARCHIVE
from etcdpilot.workflows.context.machines import left_machines


class Destroyed(Struct, frozen=True):
    """Where the renamed files are. `contained`: the data is in the state directory. `known`: there
    was a state directory. Without one, these may be hosts that the cluster has left, and `state` is
    None. `still_installed`: hosts of former members that could not be reached."""

    cluster: str
    known: bool
    before: Path  # where the state directory was
    state: Path | None
    contained: bool
    data: tuple[KeptData, ...]
    still_installed: tuple[str, ...] = ()
    snapshots: str = ""  # the directory on the hosts with those that members took, if any
    timers: tuple[tuple[str, str], ...] = ()  # left on this machine: unit, and its command
    cron_line: str = ""
    secret: str = ""  # that has the records now, if they were in one
    way_back: tuple[
        Command, ...
    ] = ()  # what gives a shared state and the volumes their places again
    without_data: tuple[str, ...] = ()  # members that ran on deleted files
    given_up: tuple[GivenUpCopy, ...] = ()  # the best copy of each history


@dataclass
class Destruction:
    """`gone`: members whose machines are gone for good. `left`: hosts by former members that were
    removed while their hosts could not be reached."""

    gone: frozenset[str]
    only_host: str = ""  # free only this one, which belonged to a former member
    former: tuple[Former, ...] = ()  # identities of its cluster before restores
    left: dict[str, str] = field(default_factory=dict)
    not_reached: tuple[str, ...] = ()
    still_installed: tuple[str, ...] = ()
    contained: bool = False
    without_data: set[str] = field(default_factory=set)
    copies: list[GivenUpCopy] | None = None

    async def plan(self, context: ClusterContext) -> Plan:
        left = left_machines(context.wanted, context.state)
        self.left |= {member.name: member.host for member in left}
        former = (*context.wanted.former, *left)
        context = context.aimed_at(replace(context.wanted, former=former))
        require_known(context.wanted, tuple(self.gone))
        # A machine that missed a restore still has the identity from before it.
        identities = self.former or context.state.read(FORMER)
        recorded = replace(remember_identity(context.identity), former=identities)
        inputs = await planning_input.look(context, recorded)
        gone = self.gone | self.left.keys()
        self.not_reached = tuple(name for name in inputs.observed.unreachable if name not in gone)
        lost = {name: context.wanted.machine(name).host for name in self.gone}
        self.still_installed = tuple(
            host for name, host in (lost | self.left).items() if name in inputs.observed.unreachable
        )
        self.contained = is_contained(context)
        self.without_data.update(with_deleted_data(inputs))
        found = destroy_plan(
            inputs,
            gone,
            contained=self.contained,
            only_host=bool(self.only_host),
            has_begun=context.state.is_being_destroyed,
        )
        if not found.steps and not found.refusals:
            require_all_reached(
                self.not_reached, self.only_host
            )  # before a question that would come too early
        if self.copies is None and context.state.is_being_destroyed:
            self.copies = [each for each in context.state.read(GIVEN_UP) if not each.name]
        elif self.copies is None and not found.refusals:
            names = inputs.observed.reachable.keys() - self.without_data
            self.copies = await copies_with_writes(context, frozenset(names))
        return replace(found, clearance=Clearance(DataEffect.ABANDONS))

    def best_copies(self, names: Mapping[str, str]) -> tuple[GivenUpCopy, ...]:
        """`names`: of the kept copies, by member."""
        named = (
            replace(x, name=names.get(x.member, ""))
            for x in self.copies or ()
            if x.member not in self.without_data
        )
        return tuple(best_of_each_side(named))

    def begin(self, context: LockedContext) -> None:
        """A local cluster is one directory, so it can still be started after an interruption."""
        if context.state.identity() is not None and not is_contained(context):
            gone = (word for name in sorted(self.gone) for word in ("--lost", name))
            context.state.open_operation(OpenOperation(OperationKind.DESTROY, ("destroy", *gone)))
            note_given_up(context.state, self.copies or (), context.clock.now())


async def copies_with_writes(context: ClusterContext, names: frozenset[str]) -> list[GivenUpCopy]:
    """Compare these members. A cluster that cannot be read can still be destroyed."""
    if context.state.identity() is None:
        return []
    try:
        copies = (await evidence_for_plan(context, AffectedMembers(set_aside=names))).copies
    except EtcdpilotError:
        return []
    written = [x for x in copies if x.name in names and x.revision and not x.has_no_write]
    is_served = any(x.url for x in written) and await serves_kubernetes(context.connection)
    return as_sides(copies.only(written), is_of_kubernetes=is_served)


def kept_names(destroyed: Destroyed, wanted: ClusterSpec) -> dict[str, str]:
    """Name the data of each member, as a cluster of the same file will find it."""
    if destroyed.contained and destroyed.state:
        paths = {each.name: Path(each.paths.data).resolve() for each in wanted.members}
        before, now = destroyed.before.resolve(), destroyed.state
        inside = (each for each in paths.items() if each[1].is_relative_to(before))
        return {name: str(now / path.relative_to(before)) for name, path in inside}
    data = (each for each in destroyed.data if each.before != destroyed.snapshots)
    return {each.member: kept_name(each.member, each.path) for each in data}


async def destroy(
    cluster: Cluster,
    gone: frozenset[str],
    dialog: Dialog,
    *,
    only_host: str = "",
    former: tuple[Former, ...] = (),
) -> Destroyed | None:
    """Remove the cluster of a cluster file. None if nothing of it was left. `only_host` and
    `former`: see `free_host`.

    Raises Refused if the user declines, and HostFailed if a host cannot be reached; running it
    again continues.
    """
    destruction, root = Destruction(gone, only_host, former), cluster.state
    cron_line = StateFolder(root).read(SCHEDULES).cron_line
    known, existed = StateFolder(root).identity() is not None, root.exists()
    change = Change(
        "destroy",
        plan=destruction.plan,
        lost=gone,
        record=destruction.begin,
        goal=Goal.STOP,
        applies=every_edit,  # it configures nothing, and frees the hosts of the file and the state
        agreement=Agreement.GOAL_AND_SEQUEL if known else Agreement.GOAL,
    )
    outcome = await execute(cluster, change, dialog)
    require_all_reached(destruction.not_reached, only_host)
    if outcome.wanted.pods is not None:
        if not (known or outcome.steps):
            return None
        left = leave_namespace(outcome.wanted, root, known)
        return replace(left, given_up=destruction.best_copies(kept_names(left, outcome.wanted)))
    kept = StateFolder(root).read(KEPT_DATA) if root.exists() else ()
    name, place = outcome.wanted.name, None
    timers = timers_of(StateFolder(root)) if existed else ()
    way_back = leave_store(root) if StateFolder(root).places.is_shared and known else ()
    if not existed and not StateFolder(root).authorities():  # only the records of this run
        shutil.rmtree(root, ignore_errors=True)
    if not known and not outcome.steps:
        return None
    if existed:
        note_place_of_units(StateFolder(root))
        place = archive(root, name, SystemClock().now())
    contained, still_installed = destruction.contained, destruction.still_installed
    snapshots = "" if contained else on_members(outcome.wanted).directory
    destroyed = Destroyed(
        name, known, root, place, contained, kept, still_installed, snapshots, timers, cron_line
    )
    return replace(
        destroyed,
        way_back=way_back,
        without_data=tuple(sorted(destruction.without_data)),
        given_up=destruction.best_copies(kept_names(destroyed, outcome.wanted)),
    )


def leave_store(root: Path) -> tuple[Command, ...]:
    """Empty the shared state. Returns what brings its last version back, which stays in the store.
    From now on, `root` is a folder like any other."""
    from etcdpilot.state.shared_store import RecordVault

    state = StateFolder(root)
    assert isinstance(state.store, RecordVault)
    with locked(state, "destroy", SystemClock().now()) as held:
        forget_destruction(held)
        number = state.store.retire()
    keep_here(root)
    return (Command("state revert {}", number),)


def timers_of(state: StateFolder) -> tuple[tuple[str, str], ...]:
    jobs = (own_job(kind, state) for kind in (JobKind.BACKUP, JobKind.UPKEEP))
    return tuple((job.unit, job.kind.remover) for job in jobs if job)


def leave_namespace(wanted: ClusterSpec, root: Path, known: bool) -> Destroyed:
    """Rename the Secret with the records. The local folder goes first, if it has backups: a new
    cluster of this name would prune them."""
    from etcdpilot.state.secret_store import RecordSecret

    now, state, place = SystemClock().now(), StateFolder(root), None
    assert isinstance(state.store, RecordSecret)
    assert wanted.pods is not None
    timers = timers_of(state)
    with locked(state, "destroy", now) as held:
        data, cron_line = held.read(KEPT_DATA), held.read(SCHEDULES).cron_line
        if state.backups.exists():
            place = root.parent / ARCHIVE / f"{wanted.name}-{now:%Y%m%dT%H%M%SZ}"
            RecordDirectory(place).make()
            rename_durably(state.backups, place / state.backups.name)
        rest = tuple(each for each in held.operations() if each.kind is not OperationKind.DESTROY)
        forgotten = {
            KEPT_DATA.name: None,
            GIVEN_UP.name: None,
            OPERATIONS.name: OPERATIONS.content_of(rest),
        }
        secret = state.store.retire(f"destroyed-{now:%Y%m%dt%H%M%Sz}", forgotten)
    claims = sorted(each.path for each in data)
    current = f"{DATA_LABEL}={ClaimState.CURRENT.value}"
    labelling = [wanted.pods.kubectl("label {} {} --overwrite", claims, current)] if claims else []
    return replace(
        Destroyed(wanted.name, known, root, place, False, data),
        timers=timers,
        cron_line=cron_line,
        secret=str(secret),
        way_back=(secret.copying_to(state.store.secret.name), *labelling),
    )


async def free_host(
    chosen: Cluster | None, cluster: str, host: str, dialog: Dialog
) -> Destroyed | None:
    """Remove from `host` what a former member of `cluster` has left there. None if that is nothing.

    The `chosen` cluster file only tells how to log in, and where files are on hosts. No record of
    the cluster is needed, except to recognize a running member from before a restore.
    """
    former: tuple[Former, ...] = ()
    if chosen and chosen.wanted.name == cluster and StateFolder(chosen.state).identity():
        refuse_member(chosen.wanted, host)
        former = replaced_identities(StateFolder(chosen.state))
    with TemporaryDirectory(prefix="etcdpilot-") as scratch:
        file = Path(scratch) / "cluster.yaml"
        text = {
            "name": cluster,
            "etcd": {"version": str(NEWEST[0])},  # any: nothing is installed
            "hosts": host_settings(chosen.file if chosen else None),
            "members": [{"name": "former-member", "host": host}],
        }
        file.write_text(json.dumps(text))
        stand_in = Cluster(file, read_file(file)[0], Path(scratch) / "state")
        return await destroy(stand_in, frozenset(), dialog, only_host=host, former=former)


def replaced_identities(state: StateFolder) -> tuple[Former, ...]:
    """Return the identities from before restores, also that which an open one waits to replace."""
    identity, restore = state.identity(), unfinished(state)
    if identity is None or restore is None or has_switched(state, restore):
        return state.read(FORMER)
    return (*state.read(FORMER), Former(identity.cluster_id, token_hash(identity.token), until=""))


def host_settings(path: Path | None) -> dict[str, Any]:
    """The section `hosts` of a cluster file, for a file in another directory."""
    if path is None:
        return {}
    settings: dict[str, Any] = read_document(read_text(path)).get("hosts") or {}
    settings.pop("kind", None)
    ssh = settings.get("ssh") or {}
    if "identity" in ssh:
        ssh["identity"] = str(path.absolute().parent / Path(ssh["identity"]).expanduser())
    return settings


def is_contained(context: ClusterContext) -> bool:
    """Whether all files of the members are in the state directory, as `up` makes it."""
    root = context.state.root.absolute()
    return all(Path(member.paths.data).is_relative_to(root) for member in context.wanted.members)


def require_all_reached(names: tuple[str, ...], only_host: str) -> None:
    if names and only_host:
        raise HostFailed(
            only_host,
            f"{only_host} could not be reached. Nothing was changed.",
            remedy="When the host is back, run the same command again.",
        )
    if names:
        raise HostFailed(
            names[0],
            f"{listed(names)} could not be reached, so etcd is still installed there.",
            why="etcd was removed from all other hosts.",
            remedy=Remedy(
                "When the host is back:",
                Command("destroy", again=True),
                "If the machine is gone for good:",
                Command("destroy", again=True).option("--lost", *names),
            ),
        )


def archive(root: Path, cluster: str, now: datetime) -> Path:
    """Rename the state directory; returns where it is. Busy during a run of the maintenance, which
    would create the directory again, and may be testing a backup in it."""
    place = root.parent / ARCHIVE / f"{cluster}-{now:%Y%m%dT%H%M%SZ}"
    with only_run(StateFolder(root)) as alone, locked(StateFolder(root), "destroy", now):
        if not alone:
            raise Busy(
                f"{root} cannot be renamed yet, because `upkeep run` is still using it.",
                why="Everything else is done.",
                remedy=Remedy("Wait until it has finished. Then:", Command("destroy")),
            )
        RecordDirectory(place.parent).make()
        rename_durably(root, place)
    with locked(StateFolder(place), "destroy", now) as archived:
        forget_destruction(archived)
    return place


def refuse_member(wanted: ClusterSpec, host: str) -> None:
    for member in wanted.members:
        if member.host == host:
            raise Refused(
                f"{host} is the host of {member.name}, which belongs to {wanted.name}.",
                remedy=Remedy(
                    "Remove the member, which also frees its host:",
                    Command("member remove {}", member.name),
                ),
                code="REF-011",
            )
