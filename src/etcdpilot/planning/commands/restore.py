"""Plans a restore of the whole cluster from a snapshot, or the rest of an interrupted one.

The new data is prepared next to the old data while the old cluster runs, because this can fail: the
disk may be full, or a connection may end. Then all members stop together, since old and restored
members must not mix. The new identity is written to every host, so that old data cannot start any
more. Then the old data is renamed, and the new members start together.

Members that were declared lost may return at any time, and give the old cluster a quorum. The
invariant: when the new cluster starts, no old member that can be reached runs, and the data of a
recovery has all writes in their logs, unless the user has accepted the loss.

- The old members are disabled as they stop, and the new ones are enabled after their start. So no
  reboot starts one in between, and the logs of the stopped members are final.
- All hosts, also the lost ones, are looked at after the stop, and again right before the start. An
  old member that runs, or a log that goes beyond the data, leads to a new plan.
- Until the switch, that plan calls a recovery off if the old cluster can go on. Otherwise it stops
  all old members, and takes the newest data again.

The start is the point of no return, because both clusters may have acknowledged writes afterwards.
Nothing can be known of a majority that returns later, or that this machine cannot reach.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace

from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.edits import SpecEdit
from etcdpilot.model.etcd.deleted_files import DEADLINE
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.knowledge import Absent, Known, Unknown
from etcdpilot.model.plans.plans import Plan, PlanningInput, Refusal
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.model.spec.consumers import Program
from etcdpilot.model.spec.files import Files
from etcdpilot.model.state.observation import HostObservation, Observation
from etcdpilot.model.state.restore_record import (
    DEFAULT_QUOTA,
    V2_IS_MISSING,
    MiB,
    Programs,
    Restore,
)
from etcdpilot.model.state.upgrade_first import UPGRADE_FIRST
from etcdpilot.model.steps.restore_steps import (
    ActivateRestoredData,
    PrepareData,
    ProveRestored,
    SwitchToRestoredCluster,
)
from etcdpilot.model.steps.steps import (
    DisableService,
    EnableServices,
    InstallBinaries,
    StartMembers,
    Step,
    WriteFiles,
)
from etcdpilot.planning.checks import nodes
from etcdpilot.planning.checks.certificates import authority_steps
from etcdpilot.planning.checks.data import foreign, of_somebody, set_aside
from etcdpilot.planning.checks.deleted_data import keeping_steps, with_deleted_data
from etcdpilot.planning.checks.files import all_changes
from etcdpilot.planning.checks.general_checks import OptOuts, plan_of
from etcdpilot.planning.checks.given import given_refusals
from etcdpilot.planning.checks.learners import upgrade_first
from etcdpilot.planning.checks.ownership import shared_reason, unreachable_by_cause
from etcdpilot.planning.checks.scattered import moved_members
from etcdpilot.planning.checks.suspects import suspect_restore_refusals
from etcdpilot.planning.checks.v2_api import serving_v2
from etcdpilot.planning.commands.open_operations import way_to_cancel
from etcdpilot.planning.commands.recover_quorum import nothing_to_recover
from etcdpilot.planning.converge.members import is_used_again, needs_binary, voting
from etcdpilot.planning.converge.returned import returned_warnings, set_aside_steps
from etcdpilot.platforms.member_files import wanted_files
from etcdpilot.platforms.registry import platform_of
from etcdpilot.rendering.options import InitialCluster


@dataclass(frozen=True, slots=True, kw_only=True)
class RestoreInput(PlanningInput):
    restore: Restore

    @property
    def begun(self) -> bool:
        return self.recorded.token == self.restore.token

    @property
    def because(self) -> str:
        return f"the cluster is restored from {self.restore.source.name}"

    def has_restored_data(self, name: str) -> bool:
        """Whether its data directory contains the restored data."""
        host = self.observed.reachable.get(name)
        own = dict(self.restore.member_ids).get(name)
        return (
            host is not None
            and own is not None
            and (host.data.cluster_id, host.data.member_id) == (self.restore.cluster_id, own)
        )


def restore_plan(before: PlanningInput, restore: Restore) -> Plan:
    """The state directory contains the old identity, or after an interruption the new one."""
    observed = without_others(before)
    inputs = RestoreInput(
        before.wanted, observed, before.recorded, before.now, before.files, restore=restore
    )
    # Markers with the old and the new identity both belong to this cluster.
    formed = replace(inputs, recorded=replace(inputs.recorded, formed=True))
    without: OptOuts = {
        "stopped majority": "The user has asked to replace the running cluster.",
        "one cluster": "The user has chosen the data that all members get.",
    }
    if refusals := tuple(refused(inputs)):
        return plan_of(formed, refusals=refusals, without=without)
    if not inputs.begun:
        without = {**without, "login": "The users of the old cluster are replaced, too."}
    return plan_of(formed, restore_steps(inputs), warnings=warnings(inputs), without=without)


def without_others(inputs: PlanningInput) -> Observation:
    """Without former hosts of members where another etcd runs now, which must not be stopped."""

    def is_others(name: str, host: Known[HostObservation] | Unknown) -> bool:
        return (
            name not in inputs.wanted.names
            and isinstance(host, Known)
            and is_used_again(name, host.value, inputs.wanted, inputs.recorded)
        )

    hosts = tuple(each for each in inputs.observed.hosts if not is_others(*each))
    return replace(inputs.observed, hosts=hosts)


def restore_steps(inputs: RestoreInput) -> Iterator[Step]:
    restore, observed = inputs.restore, inputs.observed
    if restore.started and inputs.begun:
        # The cluster is in use again. `apply` may have added members, and all have newer data.
        yield from set_aside_steps(inputs)
        yield from starting(inputs, ())
        return
    unplaced = tuple(name for name in restore.members if not inputs.has_restored_data(name))
    stopping = tuple(
        name
        for name, host in observed.reachable.items()
        if not inputs.has_restored_data(name) and host.is_up
    )
    # First, because such a member may exit at any moment.
    first_copies = tuple(keeping_steps(inputs, stopping))
    yield from first_copies
    yield from authority_steps(inputs)
    yield from nodes.renewal_steps(expired_for_restore(inputs), nodes.EXPIRED)
    lacking = tuple(
        name for name in unplaced if needs_binary(inputs.wanted, observed.reachable[name])
    )
    if lacking:
        yield InstallBinaries(lacking, str(inputs.wanted.version))
    unprepared = tuple(
        name for name in unplaced if observed.reachable[name].data.prepared != restore.mark
    )
    if unprepared:
        yield PrepareData(unprepared, restore.source.name)
    leaving = [name for name in observed.reachable if name not in restore.members]
    # The switch compares the logs of lost members that are back, before their data is renamed.
    has_unread_logs = restore.source.old_logs is not None and any(
        observed.reachable[name].data.has_member for name in leaving
    )
    if not inputs.begun or stopping or has_unread_logs:
        if unprepared:  # which takes long
            yield from (each.repeated() for each in first_copies)
        yield SwitchToRestoredCluster(stopping, restore.members, restore.cluster_id, inputs.because)
    for name in leaving:
        if inputs.wanted.abilities.starts_at_boot and observed.reachable[name].is_enabled:
            yield DisableService(name, because=f"{name} is not part of the restored cluster")
    # Written before the data is moved. From now on the guard lets no member start with old data.
    if changes := changed_files(unplaced, inputs):
        yield WriteFiles(tuple(changes.items()), because=inputs.because)
    for name in (*unplaced, *leaving):
        if observed.reachable[name].data.has_files:
            yield set_aside(inputs.wanted, name, inputs.because)
    if unplaced:
        yield ActivateRestoredData(unplaced)
    yield from starting(inputs, unplaced)


def expired_for_restore(inputs: RestoreInput) -> nodes.Due:
    """With them, the restored members or their API servers would not work."""
    due = nodes.expired_on_nodes(inputs).items()
    return {name: files for name, files in due if name in inputs.restore.members}


def starting(inputs: RestoreInput, unplaced: tuple[str, ...]) -> Iterator[Step]:
    restore, observed = inputs.restore, inputs.observed
    silent = tuple(
        name
        for name in restore.members
        if not (inputs.has_restored_data(name) and name in voting(observed))
        and (inputs.has_restored_data(name) or not restore.started)
    )
    if silent:
        yield StartMembers(silent)
    disabled = tuple(
        name
        for name in restore.members
        if name in unplaced or not observed.reachable[name].is_enabled
    )
    abilities = inputs.wanted.abilities
    if disabled and abilities.starts_at_boot and not abilities.stays_stopped:
        yield EnableServices(disabled)
    yield ProveRestored(restore.members, restore.source.name)


def changed_files(unplaced: tuple[str, ...], inputs: RestoreInput) -> Files:
    """The files for the new identity, with `existing`, because the data is there before the
    start."""
    wanted, restore = inputs.wanted, inputs.restore
    members = [wanted.member(name) for name in restore.members]
    # In the order of the cluster file, or the next `apply` would write the files again.
    peers = tuple(
        (member.name, member.advertise_peer_urls) for member in wanted.members if member in members
    )
    recorded = inputs.recorded.restored_as(restore)
    initial = InitialCluster("existing", restore.token, peers)
    files = {
        member.name: wanted_files(wanted, member, recorded, initial=initial)
        for member in members
        if member.name in unplaced or member.name not in voting(inputs.observed)
    }
    return all_changes(replace(inputs, recorded=recorded), files)


# What must be clear before


def refused(inputs: RestoreInput) -> Iterator[Refusal]:
    yield from outdated_recovery_refusals(inputs)
    yield from running_member_refusals(inputs)
    yield from data_of_others(inputs)
    yield from changed_place_refusals(inputs)
    yield from snapshot_refusals(inputs)
    yield from given_refusals(inputs)
    if not inputs.begun:
        yield from suspect_restore_refusals(inputs)


def outdated_recovery_refusals(inputs: RestoreInput) -> Iterator[Refusal]:
    """The old cluster has gone on since a recovery took its data."""
    restore, logs = inputs.restore, inputs.restore.source.old_logs
    if logs is None:
        return
    if (
        logs.ends_with_quorum_of(inputs.recorded.cluster_id)
        and inputs.observed.membership.quorum.holds
    ):
        yield nothing_to_recover(inputs)
    elif logs.ahead:
        yield Refusal(
            f"There are newer writes on {listed(tuple(dict(logs.ahead)))} than in {restore.source.name}.",
            "The interrupted recovery would lose them.",
            Remedy(
                "Recover from the newest data:",
                Command.recorded(restore.verb).option("--lost", *restore.lost),
            ),
            "I2",
        )


def running_member_refusals(inputs: RestoreInput) -> Iterator[Refusal]:
    """Members on hosts that cannot be reached may still run, and continue the old cluster."""
    silent = [name for name in inputs.observed.unreachable if name not in inputs.restore.lost]
    gone = "its machine is" if len(silent) == 1 else f"the machines of {listed(tuple(silent))} are"
    machine = inputs.wanted.abilities.machine
    for hosts in unreachable_by_cause(inputs.observed, silent):
        whose = f"their {machine}s" if len(hosts) > 1 else f"its {machine}"
        yield Refusal(
            f"{listed(tuple(hosts))} cannot be stopped, because {whose} cannot be reached.",
            f"{shared_reason(hosts)}\nIf it still runs, the old cluster could continue next to the restored one.",
            Remedy(
                f"Start the {inputs.wanted.abilities.machine}. If {gone} gone for good, leave each lost "
                "member out and replace it later:",
                replace(Command.recorded(inputs.restore.verb), again=True).option(
                    "--lost", *silent
                ),
            ),
            "I18",
        )


def data_of_others(inputs: RestoreInput) -> Iterator[Refusal]:
    known = {
        inputs.recorded.cluster_id,
        inputs.restore.cluster_id,
        *(each.cluster_id for each in inputs.recorded.former),
    }
    if inputs.wanted.adopted:  # no marker yet, and a damaged WAL does not tell its cluster
        known |= {"", *inputs.wanted.adopted.separate}
    for name in inputs.restore.members:
        host = inputs.observed.reachable.get(name)
        if host is None:
            continue
        if host.data.foreign:
            yield foreign(inputs.wanted, inputs.wanted.member(name))
        elif (
            host.data.has_member
            and isinstance(host.marker, Absent)
            and host.data.cluster_id not in known
        ):
            yield of_somebody(inputs.wanted, inputs.wanted.member(name), host)


def changed_place_refusals(inputs: RestoreInput) -> Iterator[Refusal]:
    """Refuse another data directory for a member that may have started with the restored data."""
    platform = platform_of(inputs.wanted)
    for member, host in inputs.observed.with_hosts(inputs.wanted.members):
        if isinstance(host.marker, Known) and not inputs.restore.started:
            is_configured = host.marker.value.cluster_id == inputs.restore.cluster_id
            place = platform.present_data_place(member, host)
            if is_configured and place not in ("", platform.data_place(member)):
                yield Refusal(
                    f"The unfinished restore has given {member.name} the data directory {place}.",
                    "Restoring into another one would lose what was written since then.",
                    Remedy(
                        f"Set paths.data back to {place}, and change it after this:",
                        Command.recorded(inputs.restore.verb).option(
                            "--lost", *inputs.restore.lost
                        ),
                        edits=[SpecEdit("hosts.paths.data", place, is_guess=True)],
                    ),
                    "I7",
                    facts={"present": {"paths.data": place}},
                )


def snapshot_refusals(inputs: RestoreInput) -> Iterator[Refusal]:
    """Snapshots that this etcd cannot read, or that lead to a cluster without access."""
    source, version = inputs.restore.source, inputs.wanted.version
    if source.etcd and version is not None and Version.parse(source.etcd).line > version.line:
        yield Refusal(
            f"{source.name} was written by etcd {'.'.join(source.etcd.split('.')[:2])}, but this cluster runs {version}.",
            "An older etcd cannot start with data of a newer one, or it reads the data wrongly.",
            f"Set etcd.version to a release of etcd {'.'.join(source.etcd.split('.')[:2])}, or restore an older "
            "snapshot.",
            "I19",
        )
    may_log_in = inputs.wanted.encrypted or inputs.recorded.has_root_password
    if source.auth_enabled and not may_log_in:
        yield Refusal(
            f"{source.name} was taken with etcd's auth enabled, but {inputs.wanted.name} has no TLS.",
            "The restored cluster could not be checked: etcdpilot has no certificate or password of root.",
            "Write the password that root had then into passwords/root in the state directory, with mode 0600. "
            "Or restore it into a cluster with TLS.",
            "REF-028",
        )


def warnings(inputs: RestoreInput) -> Iterator[Advice]:
    source, restore = inputs.restore.source, inputs.restore
    if inputs.recorded.formed and not inputs.begun:
        kept = fate_of_present_data(inputs)
        yield (
            f"The cluster will only have the keys in {source.name}: newer writes are lost. {kept}"
            if source.old_logs is None
            else f"The cluster continues with {source.name}. {kept}"
        )
        if inputs.observed.membership.quorum.answering and source.old_logs is None:
            place = ["--revision", source.revision] if source.moment else ["--backup", source.name]
            yield "If only some keys are missing, restore only these keys:\n      " + Command(
                "kv undo PREFIX {} --only-missing", [str(each) for each in place]
            )
        if serving_v2(inputs) or inputs.wanted.serves_v2:
            yield (
                f"{V2_IS_MISSING} So {inputs.wanted.name} starts without v2 keys. Its present ones are exported first, if "
                "a member still answers. The last lines say how to write them back."
            )
        programs = programs_of(inputs.wanted, source.programs)
        if nodes.control_planes(inputs):  # the plan stops and starts them
            programs = replace(programs, kubernetes=False)
        if lines := programs.before_restore:
            yield Remedy(
                "These clients keep their state in this cluster. Prepare them before you go on.",
                Remedy(*lines).indented("    "),
            )
    yield from last_reminder(inputs)
    yield from lost_member_warnings(inputs)
    yield from source.accepted_loss
    if inputs.begun and source.old_logs is None:
        yield from returned_warnings(inputs)
        yield from old_cluster_warnings(inputs)
    yield from auth_warnings(inputs)
    if not any(moved_members(inputs)):  # these have brought their data along
        yield from earlier_host_warnings(inputs.wanted)
    if not restore.bump:
        yield (
            f"The revision is not raised: the cluster continues at revision {source.revision}. A client that has "
            "watched later revisions gets no events until the cluster reaches them again. "
            "Restart every client that watches: kube-apiserver, controllers, Patroni, APISIX"
        )
    if source.alarms:
        yield f"{source.name} contains the alarms {', '.join(source.alarms)}; they are disarmed at the end"
    for name in restore.members:
        quota = inputs.wanted.member(name).quota or DEFAULT_QUOTA
        if 0 < quota < source.size * 1.25:
            yield (
                f"{source.name} has {source.size // MiB} MiB, and the quota of {name} is {quota // MiB} MiB: raise "
                "quota-backend-bytes if the members raise NOSPACE"
            )
            return


def fate_of_present_data(inputs: RestoreInput) -> str:
    wording = platform_of(inputs.wanted).wording
    kept = f"The present data is {wording.data_is_kept}, not deleted."
    if holders := tuple(with_deleted_data(inputs)):
        kept += (
            f" Files of {listed(holders)} are already deleted or moved, but still open: they are copied first, "
            f"if etcd still runs then. {DEADLINE}"
        )
    return kept


def last_reminder(inputs: RestoreInput) -> Iterator[Advice]:
    """Repeat the loss of an interrupted restore, and say how to cancel it."""
    source = inputs.restore.source
    if not inputs.begun or inputs.restore.replaced is None:
        return
    if source.old_logs is None:
        yield f"The cluster will only have the keys in {source.name}: newer writes are lost."
    if way := way_to_cancel(inputs.restore):
        yield way


def old_cluster_warnings(inputs: RestoreInput) -> Iterator[str]:
    restore = inputs.restore
    running = (name for name, host in inputs.observed.reachable.items() if host.is_up)
    old = tuple(x for x in running if x in restore.members and not inputs.has_restored_data(x))
    if old and not restore.started:
        yield f"The old cluster runs again on {listed(old)}: its newer writes are lost."


def lost_member_warnings(inputs: RestoreInput) -> Iterator[Advice]:
    restore = inputs.restore
    if restore.lost and not restore.started and (first := upgrade_first(inputs)):
        yield (
            f"The cluster continues without {listed(restore.lost)}. To get all members back, take the lost ones out of "
            f"the cluster file, and follow these steps:\n"
            + Remedy(replace(first, down=()).steps(restore.lost), UPGRADE_FIRST)
        )
    elif restore.lost and not restore.started and inputs.wanted.abilities.follows_manager:
        yield (
            f"The cluster continues without {listed(restore.lost)}. A lost node must not boot again with its data: "
            "a quorum of them forms the old cluster, and their API servers serve it."
        )
    elif not restore.started and (
        lost := tuple(x for x in restore.lost if x in inputs.wanted.names)
    ):
        yield (
            f"The cluster continues without {listed(lost)}. When you have a new machine:\n      "
            + Command("member replace {} HOST", lost[0])
        )


def auth_warnings(inputs: RestoreInput) -> Iterator[Advice]:
    """A snapshot brings its own users, and whether authentication is enabled, but no CAs."""
    source = inputs.restore.source
    has_copies = inputs.wanted.backup and inputs.wanted.backup.recovery_key
    if has_copies and not inputs.recorded.formed and any(authority_steps(inputs)):
        yield (
            "The cluster gets new CAs, so every client needs a new certificate. To keep the old CAs, restore from "
            "the store, with the recovery key in --decrypt-with FILE or $ETCDPILOT_PASSPHRASE."
        )
    if differences := source.differences_from(inputs.wanted.auth):
        yield Remedy(
            "After the restore, authentication is as in the backup, not as in the cluster file:",
            *(f"  {each}" for each in differences.sentences),
            "You can correct this when the restore is complete. " + differences.remedy,
        )
    if source.auth_enabled and inputs.restore.verb == "restore":
        yield "All users get the passwords back that they had when the backup was taken."


def earlier_host_warnings(wanted: ClusterSpec) -> Iterator[Advice]:
    """Members that got other hosts in the cluster file. Nobody has declared the old ones lost: they
    may run the original, of which this is a copy. So no later plan touches them."""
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


def programs_of(wanted: ClusterSpec, found: Programs) -> Programs:
    """Those with keys in the snapshot, and those that the cluster file lists: they may have begun
    to use the cluster after the backup."""
    hosts = {
        program: tuple(each.host for each in wanted.consumers if each.program is program)
        for program in (Program.PATRONI, Program.KUBE_APISERVER)
    }
    patroni = found.patroni or (("/service/SCOPE",) if hosts[Program.PATRONI] else ())
    return replace(
        found,
        patroni=patroni,
        kubernetes=found.kubernetes or bool(hosts[Program.KUBE_APISERVER]),
        patroni_hosts=tuple(filter(None, hosts[Program.PATRONI])),
        kubernetes_hosts=tuple(filter(None, hosts[Program.KUBE_APISERVER])),
    )
