"""Takes backups on a schedule, and collects those that members have taken."""

from collections.abc import AsyncIterator, Callable, Mapping
from copy import replace
from functools import partial
from pathlib import Path

from etcdpilot.backups.catalogue import backups
from etcdpilot.backups.host_snapshots import (
    NotKept,
    collect_one,
    find,
    former_at,
    not_collected,
    why_overdue,
)
from etcdpilot.backups.saving import Saved
from etcdpilot.backups.store_interface import SnapshotStore
from etcdpilot.clusterfile.edit import remove_schedule, set_backup, set_value
from etcdpilot.files.user_files import read_text
from etcdpilot.libs.yaml_text import read_document
from etcdpilot.libs.yaml_words import Setting
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import ClusterFailed, HostFailed, SpecError
from etcdpilot.model.knowledge import Known
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.spec.backup_settings import DAILY, interval_of, plain_schedule
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.state.retention_settings import RETENTION_KEYS
from etcdpilot.observing.state_reading import remember
from etcdpilot.planning.converge.snapshot_timers import schedule_plan, unschedule_plan
from etcdpilot.rendering.schedule import on_members, timer_unit
from etcdpilot.state.directory import LockedState
from etcdpilot.state.records import FORMER, SCHEDULES
from etcdpilot.state.schedules import has_timer, note_members
from etcdpilot.workflows.backup.backups import (
    completed,
    note_verified,
    outdated_settings,
    with_signer,
    with_warnings,
)
from etcdpilot.workflows.backup.retention_cuts import with_retention_cut
from etcdpilot.workflows.change import planning_input
from etcdpilot.workflows.change.applied_file import apply_retention
from etcdpilot.workflows.change.change_interface import (
    Change,
    ChangeOutcome,
    CurrentFile,
    Edit,
    Goal,
)
from etcdpilot.workflows.change.edited_file import replace_text
from etcdpilot.workflows.change.purposes import edits_of_backups
from etcdpilot.workflows.context import cluster_file
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.cluster_context import ClusterContext, LockedContext


async def schedule_on_members(context: ClusterContext, *, remove: bool = False) -> Plan:
    """The plan that installs timers for backups on the hosts, or removes them."""
    recorded = replace(remember(context.state, context.identity), members_back_up=True)
    inputs = await planning_input.look(context, recorded)
    if remove:
        return unschedule_plan(inputs)
    return schedule_plan(inputs, access_control=await has_access_control(context))


def set_schedule(schedule: str, keep: Mapping[str, int]) -> Edit:
    """Write into the cluster file how often the members take snapshots, and which ones stay. What
    is empty stays as it is."""

    async def edit(file: CurrentFile) -> str:
        text, before = file.text, file.wanted.backup
        of_members = (read_document(text).get("backup") or {}).get("on-members")
        named = plain_schedule(schedule or (before.schedule if before else DAILY))
        settings: dict[str, Setting] = {}
        if not isinstance(of_members, dict):  # also `true` or `false`
            settings["on-members"] = {"schedule": named}
        elif "schedule" not in of_members:
            settings["schedule"] = named
        elif schedule:
            text = set_value(text, ("backup", "on-members", "schedule"), named, file.place)
        if keep:
            settings["keep"] = keep
        return set_backup(text, settings, file.place)

    return edit


def end_schedule(*, here: bool, on_members: bool) -> Edit:
    """Ask for no regular backups any more, on this machine or on the members. `here`: nothing on
    this machine takes any.

    `backup.schedule` is also that of the members if `on-members` has none of its own.
    """

    async def edit(file: CurrentFile) -> str:
        text = file.text
        backup = read_document(text).get("backup") or {}
        own, settings = backup.get("on-members"), file.wanted.backup
        is_written = settings is not None and settings.on_members.scheduled
        has_own_schedule = isinstance(own, dict) and "schedule" in own
        is_shared = "schedule" in backup and is_written and not has_own_schedule
        if on_members and file.wanted.has_snapshots_by_default:
            text = set_backup(text, {"on-members": False}, file.place)
        elif on_members:
            text = remove_schedule(text, "on-members", place=file.place)
        elif here and is_shared and isinstance(own, dict):
            path = ("backup", "on-members", "schedule")
            text = set_value(text, path, backup["schedule"], file.place)
        elif here and is_shared:
            text = set_backup(text, {"on-members": {"schedule": backup["schedule"]}}, file.place)
        if here and (is_shared or not on_members):
            text = remove_schedule(text, place=file.place)
        return text

    return edit


async def has_access_control(context: ClusterContext) -> bool:
    """Tell whether etcd knows its clients by name.

    The cluster file decides where etcd does not answer, or is older than 3.5.
    """
    try:
        return (await context.connection.client().auth.status()).enabled
    except ClusterFailed:
        return context.wanted.auth is not None and context.wanted.auth.enabled


async def collect(context: ClusterContext, store: SnapshotStore) -> AsyncIterator[Saved | NotKept]:
    """Verify and store all snapshots of the timers on the hosts that are not in the store yet."""
    wanted = on_members(context.wanted)
    stored = await backups(store, context.wanted.name)
    foreign = {(each.taken_at, each.sha256) for each in stored.foreign}
    identity, former = context.state.identity(), context.state.read(FORMER)
    present = int(identity.cluster_id, 16) if identity is not None and identity.formed else None
    outdated = await outdated_settings(context)
    for member in context.wanted.members:
        try:
            host = await context.hosts.host(member.name)
            found_there = await find(member, host, wanted.directory)
        except HostFailed as error:
            yield NotKept(member.name, "", " ".join((error.what, error.why)).strip())
            continue
        every = interval_of(wanted.schedule)
        why = why_overdue(found_there, every, context.clock.now())
        if why and (wanted.scheduled or context.wanted.takes_snapshots):
            log = f"journalctl -u {timer_unit(member)}"
            yield NotKept(member.name, "", f"{why}. On the host, this shows the reason: {log}")
        for found in not_collected(found_there, stored.backups, context.clock.now()):
            if (found.taken_at, found.sha256) in foreign:
                continue  # an earlier cluster on this host has left it
            before = former_at(found.taken_at, former)
            result = await collect_one(
                found,
                host,
                context.connection,
                context.wanted.name,
                present if before is None else before,
                store,
                is_present=before is None,
                outdated=outdated.value if isinstance(outdated, Known) else None,
            )
            if isinstance(result, Saved):
                result = await completed(result, context, store, outdated)
                result = with_signer(result, context.wanted)
                result = await with_warnings(result, context)
                note_verified(context.state.root, result.manifest, result.where)
            yield result
            is_recent = context.clock.now() - found.taken_at <= 2 * every
            if isinstance(result, NotKept) and not result.name and is_recent:
                break  # after a newer one, this one would never be fetched


async def edit_file(path: Path, state: LockedState, edit: Edit) -> bool:
    """Change only the cluster file, without looking at the cluster. Returns whether it changed."""
    text = read_text(path)
    edited = await edit(CurrentFile(path, text, cluster_file.interpret(text, path)[0], state))
    replace_text(path, text, edited)
    return edited != text


async def end_schedule_in(path: Path, state: LockedState, *, on_members: bool) -> bool:
    """What does not take backups any more must not be in the cluster file, or `status` and `plan`
    would remind of it. Returns whether the file changed."""
    here = not state.read(SCHEDULES).cron_line and not has_timer(state)
    return await edit_file(path, state, end_schedule(here=here, on_members=on_members))


def require_schedule(schedule: str) -> None:
    try:
        interval_of(schedule)
    except ValueError as error:
        raise SpecError(f"{error}.") from None


def schedule_edit(wanted: ClusterSpec, schedule: str, keep: Mapping[str, int]) -> Edit | None:
    """What to write into the cluster file, if it does not say it yet."""
    settings = wanted.backup
    is_known = settings is not None and settings.on_members.scheduled
    if is_known and not schedule and not keep:
        return None
    require_schedule(schedule or DAILY)
    return set_schedule(schedule, keep)


def scheduling_members(wanted: ClusterSpec, schedule: str, keep: Mapping[str, int]) -> Change:
    """Install timers for backups on the hosts."""
    edit = schedule_edit(wanted, schedule, keep)
    require_timers(wanted)

    async def note(context: LockedContext, outcome: ChangeOutcome) -> None:
        note_members(context.state, scheduled=True)
        assert context.wanted.file is not None
        apply_retention(context.state, Path(context.wanted.file.path), RETENTION_KEYS)

    return Change(
        "backup schedule",
        schedule_on_members,
        edit,
        goal=Goal.KEEP_HEALTHY,
        then=note,
        show_retention=with_retention_cut,
        applies=edits_of_backups,
    )


def unscheduling_members(chosen: Cluster, on_edit: Callable[[], None]) -> Change:
    """The cluster file is edited last, because it says where the timers save snapshots."""
    require_timers(chosen.wanted)

    async def note(context: LockedContext, outcome: ChangeOutcome) -> None:
        note_members(context.state, scheduled=False)
        is_edited = await end_schedule_in(chosen.file, context.state, on_members=True)
        apply_retention(context.state, chosen.file, ("backup.on-members",))
        if is_edited:
            on_edit()

    plan = partial(schedule_on_members, remove=True)
    return Change("backup schedule", plan, goal=Goal.KEEP_HEALTHY, then=note)


def require_timers(wanted: ClusterSpec) -> None:
    if not wanted.abilities.has_timers:
        raise SpecError(
            "Members in pods cannot take backups of their own."
            if wanted.pods
            else "Local clusters cannot take backups on their members' hosts.",
            remedy=Remedy("Install the schedule on this machine:", Command("upkeep install")),
        )
