"""Prepares upgrades and downgrades: checks the data of members, and starts a downgrade in etcd."""

import asyncio
import posixpath
from pathlib import Path

from etcdpilot.applying.context import StepContext
from etcdpilot.applying.next_release import cluster_version_reached
from etcdpilot.applying.v2_data import require_no_v2_data
from etcdpilot.backups.keyring import Keyring
from etcdpilot.backups.saving import save_to_store
from etcdpilot.backups.second_store import with_copy
from etcdpilot.backups.source_member import choose_source
from etcdpilot.backups.v2_backups import v2_exporter
from etcdpilot.etcd.call_errors import Rejected
from etcdpilot.files.atomic_writes import writing
from etcdpilot.files.scratch import scratch_folder
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.table_values import StoredMember
from etcdpilot.libs.snapshot.tables import read_tables
from etcdpilot.model.advice import THEN_AGAIN, Command, Placeholder, Remedy
from etcdpilot.model.errors import ClusterFailed, HostFailed, SpecError
from etcdpilot.model.etcd.answers import MemberEntry, MemberStatus
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.knowledge import Known
from etcdpilot.model.member_refs import earlier
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.backup_settings import LastBackup, StoreSpec
from etcdpilot.model.spec.cluster_spec import Directory
from etcdpilot.model.steps.release_steps import (
    CheckStoredMembership,
    EnableDowngrade,
    SaveRaftSnapshots,
)
from etcdpilot.model.steps.steps import SaveSnapshot
from etcdpilot.observing.clock import until
from etcdpilot.observing.members.member_status import ask, ask_only
from etcdpilot.state.last_backup import note_backup
from etcdpilot.state.records import REHEARSAL
from etcdpilot.state.rotation_authorities import note_final_backup
from etcdpilot.state.store_patience import store_patience

PATIENCE = 60.0
SETTLED_SECONDS = 15.0  # etcd checks the releases of all members every five seconds


async def save_snapshot(step: SaveSnapshot, context: StepContext) -> None:
    """It is the first step of an upgrade, so the previous upgrade must be complete by then."""
    if step.names_new_cas:
        return await save_with_new_cas(step, context)
    await cluster_version_reached(context)
    with store_patience(waits=not step.is_urgent):
        await save_in_any_store(step, context)


async def save_with_new_cas(step: SaveSnapshot, context: StepContext) -> None:
    """Its manifest stops a restore that would bring the former CAs back. A rehearsal may write to
    no store, and its CAs are not those of production."""
    try:
        problems = await save_in_any_store(step, context)
    except (HostFailed, SpecError) as error:
        problems = [error.summary]
    if problems and not context.state.read(REHEARSAL):
        raise HostFailed(
            context.wanted.name,
            "The CAs are replaced, but not every backup store has a backup that names the new ones.",
            why=" ".join((*problems, "A restore from there could bring the former CAs back.")),
            remedy=Remedy(
                "On a machine where the backup store works, run:", Command("backup save")
            ),
        )
    note_final_backup(context.state)


async def save_in_any_store(step: SaveSnapshot, context: StepContext) -> list[str]:
    """Return why stores of the cluster file lack it."""
    name = await choose_source(context.connection)
    connection, wanted = context.connection, context.wanted
    v2 = v2_exporter(connection, wanted, context.hosts)
    stores = list(wanted.backup.stores if wanted.backup else ())
    # With a shared state, the local folder may end with a pod or a job of CI.
    may_stay_local = step.is_urgent or not context.state.places.is_shared or not stores
    fallback = [StoreSpec(str(context.state.backups))] if may_stay_local else []
    Keyring.of(wanted, context.state).sealing()  # only the holder of the lock can make missing keys
    problems: list[str] = []
    while True:
        try:
            store = context.open_store((stores or fallback).pop(0))
            saved = await save_to_store(connection, name, wanted.name, store, context.clock, v2=v2)
            break
        except (HostFailed, SpecError) as error:
            if not (stores or fallback):
                raise
            problems.append(error.summary)
            context.tell(f"! {error.summary}\n  Saving in {(stores or fallback)[0].store} instead.")
    if stores:
        saved = await with_copy(saved, wanted, context.state, store, context.open_store)
        if not saved.copy:
            problems.append(f"{stores[0].store} has no copy.")
    made = saved.manifest
    now, cluster_id = context.clock.now(), as_hex(made.cluster_id or 0)
    found = LastBackup(made.name, saved.where, made.revision, made.taken_at, now, cluster_id)
    if not (problems and step.names_new_cas):  # otherwise it would count as the final backup
        note_backup(context.state, found)
    context.snapshot = context.snapshot or saved.where
    for warning in saved.warnings:
        context.tell(warning)
    return problems


async def require_no_alarm(context: StepContext) -> None:
    """Needed in addition to the plan, which cannot see alarms of a stopped cluster."""
    alarms = await context.connection.client().maintenance.alarms()
    if raised := sorted({alarm.type.value for alarm in alarms}):
        repair = Command("repair") if "NOSPACE" in raised else Command("doctor --deep")
        raise ClusterFailed(
            "The members cannot be upgraded or downgraded while an alarm is raised.",
            why=f"{', '.join(raised)} is raised.",
            remedy=Remedy("Clear the alarm first. Start with:", repair, THEN_AGAIN),
        )


async def check_member_tables(step: CheckStoredMembership, context: StepContext) -> None:
    """ClusterFailed if the list of members on a disk differs from the cluster's, or if a member has
    data of the v2 API."""
    await require_no_alarm(context)
    listed = (await context.connection.client().cluster.list()).members
    for name in step.members:
        # /tmp is often too small for a database.
        with scratch_folder(context.state.root) as scratch:
            stored = await stored_members(name, scratch / "snapshot.db", context)
        if wrong := differences(listed, stored):
            raise ClusterFailed(
                f"The disk of {name} has a different list of members than the cluster.",
                why=f"{'; '.join(wrong)}. etcd 3.6 would use this wrong list.",
                remedy=Remedy(
                    "This etcd 3.5 corrects the entry of a member when that member starts. Restart all:",
                    Command("restart"),
                    THEN_AGAIN,
                ),
            )
        first = await way_back(name, context)
        await require_no_v2_data(name, context.wanted, context.hosts, context.clock, first)


async def way_back(name: str, context: StepContext) -> Remedy:
    """While the cluster file names the new release, every `apply` begins with the upgrade and its
    checks. So no option can be changed before it names the running release again."""
    status = (await ask_only(context.connection, (name,))).status(name)
    release = status.value.version if isinstance(status, Known) else Placeholder("VERSION")
    command = Command("upgrade {}", release)
    if isinstance(context.wanted.source, Directory):
        process = (await context.driver(name).inspect()).process
        if process and context.wanted.abilities.runs_binaries_in_place:
            command = command.option("--etcd-dir", posixpath.dirname(process.executable))
        else:
            command = command.plus("--etcd-dir DIRECTORY")
    return Remedy("First set the cluster file back to the release that runs:", command)


async def stored_members(name: str, file: Path, context: StepContext) -> tuple[StoredMember, ...]:
    connection = context.connection
    listening = await connection.listening(only=(name, earlier(name)))
    place = earlier(name) if listening == {earlier(name)} else name
    stream = connection.client_of(place).maintenance.snapshot()
    with writing(file), file.open("wb") as draft:
        async for chunk in stream:
            draft.write(chunk)
    with BoltFile.open(file) as database:
        return tuple(read_tables(database).members)


def differences(listed: tuple[MemberEntry, ...], stored: tuple[StoredMember, ...]) -> list[str]:
    """Members that are missing or removed in one list, or a learner in only one of them."""
    wanted, found = {each.id: each for each in listed}, {each.id: each for each in stored}
    wrong = [f"{as_hex(each)} is missing" for each in sorted(wanted.keys() - found.keys())]
    wrong += [
        f"{as_hex(each)} was removed, but is still in it"
        for each in sorted(found.keys() - wanted.keys())
    ]
    both = sorted(wanted.keys() & found.keys())
    wrong += [
        f"{wanted[each].name or as_hex(each)} is {'a learner' if found[each].is_learner else 'a voter'} in it"
        for each in both
        if wanted[each].is_learner != found[each].is_learner
    ]
    return wrong


async def enable_downgrade(step: EnableDowngrade, context: StepContext) -> None:
    """Start the downgrade, unless an earlier run has done so. Then wait until all members have
    converted their data, because the older release could not read it before."""
    await require_no_alarm(context)
    line, clock = Version.parse(step.version).line, context.clock

    async def another() -> str:
        """Why another downgrade is still active: etcd ends it some seconds after the last member
        has changed its release."""
        if set((await downgrades(context)).values()) - {line}:
            return "waiting until the cluster has finished its last downgrade"
        return ""

    async def enabled() -> str:
        if not await downgrades(context):
            maintenance = context.connection.client().maintenance
            await maintenance.validate_downgrade(step.version)
            await maintenance.enable_downgrade(step.version)
        return ""

    async def newer() -> str:
        statuses = (await ask(context.connection)).answers
        return ", ".join(name for name, status in statuses.items() if stores_newer(status, line))

    def too_late(names: str) -> ClusterFailed:
        return ClusterFailed(
            f"{names} did not convert the data to the format of {step.version}.",
            why=f"The downgrade was started {PATIENCE:.0f} s ago.",
            remedy="Check their logs, then run this again.",
        )

    await until(another, clock, PATIENCE, pause=0.25, show=context.show_wait)
    # For some seconds after an upgrade, the cluster still has its previous version.
    show = context.showing("waiting until the cluster has finished its last upgrade")
    await until(enabled, clock, SETTLED_SECONDS, passing=(Rejected,), pause=0.5, show=show)
    show = context.showing(
        f"waiting until {{}} have converted the data to the format of {step.version}"
    )
    await until(newer, clock, PATIENCE, late=too_late, pause=0.25, show=show)


async def cancel_downgrade(context: StepContext) -> None:
    """Ask a member that reports the downgrade, because 3.5 cannot cancel one."""

    async def cancelled() -> str:
        for name in await downgrades(context):
            await context.connection.client_of(name).maintenance.cancel_downgrade()
            return "the request was sent a moment ago"
        return ""

    show = context.showing("waiting until the cluster has cancelled its downgrade")
    await until(cancelled, context.clock, PATIENCE, passing=(ClusterFailed,), pause=0.25, show=show)


SNAPSHOT_COUNT = 100_000  # the default of snapshot-count from 3.2 to 3.5; later it is lower
KEPT_ENTRIES = 5_000  # entries that the leader keeps in memory for members that are behind
ENTRIES_AT_ONCE, CALLS_AT_ONCE = 1000, 100


async def save_raft_snapshots(step: SaveRaftSnapshots, context: StepContext) -> None:
    """Wait until each member has saved a raft snapshot that is newer than its present log.

    etcd saves one only after a number of log entries. Listing the alarms writes a log entry without
    changing a key or a revision, so it is repeated until all have saved theirs.
    """
    await require_no_alarm(context)
    observed = await ask(context.connection)
    newest = max((status.raft_index for status in observed.answers.values()), default=0)
    counts = [
        dict(context.wanted.machine(name).options).get("snapshot-count", "")
        for name in step.members
    ]
    enough = KEPT_ENTRIES + 2 * max(
        int(count) if count.isdigit() else SNAPSHOT_COUNT for count in counts
    )
    written, began = 0, context.clock.monotonic()
    while True:
        late = [
            name for name in step.members if await context.driver(name).snapshot_index() < newest
        ]
        if not late and written > KEPT_ENTRIES:
            return
        if written < enough:
            await write_empty_entries(ENTRIES_AT_ONCE, context)
            written += ENTRIES_AT_ONCE
            began = context.clock.monotonic()
        elif context.clock.monotonic() - began > PATIENCE:
            raise ClusterFailed(
                f"{listed(tuple(late))} did not save a raft snapshot.",
                why=f"etcd saves one after snapshot-count entries. {written} were written since the last one.",
                remedy=Remedy(
                    await way_back(step.members[0], context),
                    "Lower snapshot-count in etcd.options, and run:",
                    Command("apply"),
                    "Then upgrade again.",
                ),
            )
        else:
            await context.clock.sleep(0.25)
        context.show_wait(
            f"waiting until {listed(tuple(late) or step.members)} save a raft snapshot ({written} empty log entries written)"
        )


async def write_empty_entries(number: int, context: StepContext) -> None:
    left = iter(range(number))

    async def write() -> None:
        for _ in left:
            await context.connection.client().maintenance.alarms()

    await asyncio.gather(*(write() for _ in range(CALLS_AT_ONCE)))


async def downgrades(context: StepContext) -> dict[str, tuple[int, int]]:
    """The target of the downgrade, by member. Only etcd 3.6 and newer report it."""
    observed = await ask(context.connection)
    return {
        name: Version.parse(status.downgrade_target).line
        for name, status in observed.answers.items()
        if status.downgrade_target
    }


def stores_newer(status: MemberStatus, line: tuple[int, int]) -> bool:
    stored = status.storage_version
    return bool(stored) and Version.parse(stored or "").line > line
