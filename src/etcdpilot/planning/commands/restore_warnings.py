"""Words what the user should know before agreeing to a restore or a recovery."""

from collections.abc import Iterator
from copy import replace

from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.etcd.database_files import DEADLINE
from etcdpilot.model.reports.unused_data import label_of, short_name, split_name
from etcdpilot.model.reports.way_back import way_to_cancel
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.state.member_ways import UPGRADE_FIRST
from etcdpilot.model.state.restore_record import V2_IS_MISSING, RestoreSource
from etcdpilot.planning.checks.certificate_needs import authority_steps
from etcdpilot.planning.checks.planned_ways import upgrade_first
from etcdpilot.planning.checks.scattered import moved_members
from etcdpilot.planning.checks.stops import with_deleted_data
from etcdpilot.planning.checks.version_checks import serving_v2
from etcdpilot.planning.commands.restore_refusals import RestoreInput
from etcdpilot.planning.converge.consumer_restart_order import restart_warnings
from etcdpilot.planning.converge.returned_member_stops import returned_warnings
from etcdpilot.platforms.platform_registry import platform_of


def restore_warnings(inputs: RestoreInput) -> Iterator[Advice]:
    """Yield all that the user should know before agreeing to a restore or a recovery."""
    source = inputs.restore.source
    if inputs.recorded.formed and not inputs.begun:
        yield from present_data_warnings(inputs)
    yield from inputs.data_verdict[1]
    yield from restart_warnings(inputs)
    yield from interruption_warnings(inputs)
    yield from lost_member_warnings(inputs)
    yield from source.accepted_loss
    if inputs.begun and source.old_logs is None:
        yield from returned_warnings(inputs)
        yield from old_cluster_warnings(inputs)
    if inputs.restore.started:  # only its check is left
        return
    yield from ca_warnings(inputs)
    yield from auth_warnings(inputs)
    if not any(moved_members(inputs)):  # these have brought their data along
        yield from earlier_host_warnings(inputs.wanted)
    yield from snapshot_warnings(inputs)


def present_data_warnings(inputs: RestoreInput) -> Iterator[Advice]:
    """Say what becomes of the cluster's present keys, and how to restore only a few instead."""
    source = inputs.restore.source
    kept = fate_of_present_data(inputs)
    is_recovery = source.old_logs is not None
    if is_recovery:
        yield f"The cluster continues with {source.name}. {kept}"
    else:
        yield replacement_warning(source, kept)
    if inputs.observed.membership.quorum.answering and not is_recovery:
        yield way_to_missing_keys(source)
    if serving_v2(inputs) or inputs.wanted.serves_v2:
        yield (
            f"{V2_IS_MISSING} So {inputs.wanted.name} starts without v2 keys. Its present ones are exported first, if "
            "a member still answers. The last lines say how to write them back."
        )


def replacement_warning(source: RestoreSource, fate: str) -> str:
    """Say that newer writes are lost, and the `fate` of the present data."""
    name = label_of(source.name)
    return f"The cluster will only have the keys in {name}: newer writes are lost. {fate}"


def way_to_missing_keys(source: RestoreSource) -> Remedy:
    """Offer to restore only some keys, which needs no outage."""
    option = ["--revision", str(source.revision)] if source.moment else ["--backup", source.name]
    undo = Command("kv undo PREFIX {} --only-missing", option)
    if split_name(source.name):
        undo = Command("undo {} --only-missing", short_name(source.name))
    return "If only some keys are missing, restore only these keys:\n      " + undo


def snapshot_warnings(inputs: RestoreInput) -> Iterator[str]:
    """Warn if the revision is not raised, or the snapshot has alarms."""
    source, restore = inputs.restore.source, inputs.restore
    if not restore.bump:
        yield (
            f"The revision is not raised: the cluster continues at revision {source.revision}. A client that has "
            "watched later revisions gets no events until the cluster reaches them again. "
            "Restart every client that watches, and is not listed under `consumers`"
        )
    if source.alarms:
        yield f"{source.name} contains the alarms {', '.join(source.alarms)}; they are disarmed at the end"


def fate_of_present_data(inputs: RestoreInput) -> str:
    """Return the sentences which say that the present data is kept, even deleted open files."""
    wording = platform_of(inputs.wanted).wording
    kept = f"The present data is {wording.data_is_kept}, not deleted."
    if holders := tuple(with_deleted_data(inputs)):
        kept += (
            f" Files of {listed(holders)} are already deleted or moved, but still open: they are copied first, "
            f"if etcd still runs then. {DEADLINE}"
        )
    return kept


def interruption_warnings(inputs: RestoreInput) -> Iterator[Advice]:
    """Repeat what an interrupted restore loses, and say how to cancel it if no data has moved yet.

    There is no warning before the old cluster has stopped, or if the restore replaces no cluster.
    """
    source = inputs.restore.source
    if not inputs.begun or inputs.restore.replaced is None:
        return
    if source.old_logs is None and not inputs.restore.started:
        yield f"The cluster will only have the keys in {source.name}: newer writes are lost."
    if how_to_cancel := way_to_cancel(inputs.restore):
        yield how_to_cancel


def old_cluster_warnings(inputs: RestoreInput) -> Iterator[str]:
    """Warn if old members run again during an interrupted restore: their newer writes are lost."""
    restore = inputs.restore
    running = (name for name, host in inputs.observed.reachable.items() if host.is_up)
    old = tuple(
        member
        for member in running
        if member in restore.members and not inputs.has_restored_data(member)
    )
    if old and not restore.started:
        yield f"The old cluster runs again on {listed(old)}: its newer writes are lost."


def lost_member_warnings(inputs: RestoreInput) -> Iterator[Advice]:
    """Say that the cluster continues without its lost members, and what to do about them."""
    restore = inputs.restore
    if not restore.lost or restore.started:
        return
    lost = tuple(name for name in restore.lost if name in inputs.wanted.names)
    if first := upgrade_first(inputs):
        yield (
            f"The cluster continues without {listed(restore.lost)}. To get all members back, take the lost ones out of "
            f"the cluster file, and follow these steps:\n"
            + Remedy(replace(first, down=()).steps(restore.lost), UPGRADE_FIRST)
        )
    elif inputs.wanted.abilities.follows_manager:
        yield (
            f"The cluster continues without {listed(restore.lost)}. A lost node must not boot again with its data: "
            "a quorum of them forms the old cluster, and their API servers serve it."
        )
    elif lost and inputs.is_part_of_repair:  # its next round replaces or removes them, or asks
        yield f"The cluster continues without {listed(lost)}."
    elif lost:
        yield (
            f"The cluster continues without {listed(lost)}. When you have a new machine:\n      "
            + inputs.wanted.manager.as_typed(Command("member replace {} HOST", lost[0]))
        )


def ca_warnings(inputs: RestoreInput) -> Iterator[Advice]:
    """Warn that a cluster which is restored without its state gets new CAs."""
    has_copies = inputs.wanted.backup and inputs.wanted.backup.recovery_key
    if has_copies and not inputs.recorded.formed and any(authority_steps(inputs)):
        yield (
            "The cluster gets new CAs, so every client needs a new certificate. To keep the old CAs, restore from "
            "the backup store, with the recovery key in --decrypt-with FILE or $ETCDPILOT_PASSPHRASE."
        )


def auth_warnings(inputs: RestoreInput) -> Iterator[Advice]:
    """Say how the snapshot's users differ from the cluster file, whose own the cluster gets.

    If that file has no `auth`, etcdpilot does not know the users, and those of the snapshot stay.
    """
    restore, source = inputs.restore, inputs.restore.source
    if restore.auth is not None:
        if restore.auth.changes:
            yield Remedy(
                f"The cluster starts with `auth` as the cluster file has it, and not as in {label_of(source.name)}:",
                *(f"  {each}" for each in restore.auth.changes),
            )
        if restore.auth.unset:
            yield restore.auth.about_unset
    elif source.auth_enabled and not source.auth_was_enabled:
        yield f"Authentication is enabled in {label_of(source.name)}, so clients without one of its users are refused."
    elif source.auth_enabled and restore.verb == "restore":
        yield "The cluster file has no `auth`, so users, roles and passwords are those of the backup again."


def earlier_host_warnings(wanted: ClusterSpec) -> Iterator[Advice]:
    """Warn of each host that a member has left in the cluster file: its old etcd is not stopped.

    Nobody has declared that host lost. It may run the original, of which this cluster is a copy, so
    no later plan touches it.
    """
    hosts = {member.host for member in wanted.members}
    for old in wanted.before:
        if old.host not in hosts:
            yield (
                f"{old.name} was on {old.host}. etcdpilot does not stop its old etcd there, also not later. If a "
                "quorum of the old members runs, it accepts writes that this cluster never gets. For a rehearsal, "
                "leave that host alone, and use --rehearse in a new directory. Only if this cluster replaces the old one, "
                "and that is another machine, free it when it is back:\n      "
                + Command("destroy --only-host {}", old.host)
            )
