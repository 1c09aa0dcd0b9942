"""Finds the reasons why a restore or a recovery must not go on."""

from collections.abc import Iterator
from copy import replace

from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.code_names import (
    NEEDED_HOST_UNREACHABLE,
    START_WITHOUT_OWN_DATA,
    WOULD_LOSE_QUORUM,
)
from etcdpilot.model.edits import SpecEdit
from etcdpilot.model.etcd.space import DEFAULT_QUOTA, QUOTA_OPTION
from etcdpilot.model.knowledge import Absent, Known
from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.reports.database_room import quota_edits, roomy_quota
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.restore_record import Programs, Restore
from etcdpilot.planning.checks import node_checks
from etcdpilot.planning.checks.data_checks import foreign, of_somebody
from etcdpilot.planning.checks.given import given_refusals
from etcdpilot.planning.checks.new_data import NewData, NewMember, check_new_data, option_for
from etcdpilot.planning.checks.ownership_checks import shared_reason, unreachable_by_cause
from etcdpilot.planning.checks.suspects import suspect_restore_refusals
from etcdpilot.planning.commands.recover_quorum import nothing_to_recover
from etcdpilot.planning.converge.consumer_changes import reachable
from etcdpilot.platforms.platform_registry import platform_of
from etcdpilot.rendering.consumer_settings import patroni_identity


class RestoreInput(PlanningInput, frozen=True, kw_only=True):
    """Adds the restore that is planned to the planner's usual input."""

    restore: Restore
    is_part_of_repair: bool = False

    @property
    def begun(self) -> bool:
        """Tell whether the restore has stopped the old cluster, and recorded the new identity."""
        return self.recorded.token == self.restore.token

    @property
    def because(self) -> str:
        """Return the reason that the steps of this restore show in the plan."""
        return f"the cluster is restored from {self.restore.source.name}"

    @property
    def data_verdict(self) -> tuple[list[Refusal], list[Advice]]:
        """Return the refusals and warnings of the checks that a rebuild in place shares."""
        wanted, source = self.wanted, self.restore.source
        members = tuple(
            NewMember(each.name, each.host, each.advertise_peer_urls, each.quota or DEFAULT_QUOTA)
            for each in map(wanted.member, self.restore.members)
        )
        clients = unlisted_programs(self)
        if node_checks.control_planes(self):  # the plan stops and starts them
            clients = replace(clients, kubernetes=False)
        without = {"peer URLs": "The cluster file is checked when it is read."}
        if self.begun or not self.recorded.formed:
            without["clients"] = "No old member serves them."
        release = wanted.version.line if wanted.version else None
        other_release = "Or set etcd.version to a release of etcd {}."
        if self.restore.auth is not None:
            without["authentication"] = "The restored cluster gets that of the cluster file."
        new = NewData(source, members, release, other_release, clients, source.auth_was_enabled)
        if not self.begun:  # afterwards some members may have their options already
            new = replace(new, larger_quota=self.larger_quota)
        return check_new_data(new, without)

    @property
    def larger_quota(self) -> Remedy:
        """Say how the members get a quota that the snapshot fits into."""
        wanted, source = self.wanted, self.restore.source
        if wanted.abilities.follows_manager:
            return Remedy(f"Each member needs {option_for(source)}.", wanted.manager.options_place)
        quota = f"{roomy_quota(source.needed_quota)}MiB"
        if patch := platform_of(wanted).option_patch(QUOTA_OPTION, quota):
            return Remedy("Raise the quota where the spec comes from, or here:", patch)
        return Remedy(*quota_edits(source.needed_quota, wanted))

    def has_restored_data(self, name: str) -> bool:
        """Tell whether this member's host is reachable, and has the restored data in place."""
        host = self.observed.reachable.get(name)
        own = dict(self.restore.member_ids).get(name)
        return (
            host is not None
            and own is not None
            and (host.data.cluster_id, host.data.member_id) == (self.restore.cluster_id, own)
        )


def unlisted_programs(inputs: RestoreInput) -> Programs:
    """Return the programs with keys in the snapshot that no step looks after."""
    prefixes = []
    for consumer, observed in reachable(inputs):
        if consumer.is_patroni_on_host:
            _, prefix = patroni_identity(observed.text(consumer.file))
            prefixes += [(consumer.name, prefix)] if prefix else []
    return inputs.restore.source.programs.unlisted(inputs.wanted.known_consumers, prefixes)


def restore_refusals(inputs: RestoreInput) -> Iterator[Refusal]:
    """Yield every reason why this restore must not go on."""
    yield from outdated_recovery_refusals(inputs)
    yield from unreachable_host_refusals(inputs)
    yield from foreign_data_refusals(inputs)
    yield from changed_place_refusals(inputs)
    yield from inputs.data_verdict[0]
    yield from login_refusals(inputs)
    yield from given_refusals(inputs)
    if not inputs.begun:
        yield from suspect_restore_refusals(inputs)


def outdated_recovery_refusals(inputs: RestoreInput) -> Iterator[Refusal]:
    """Refuse a recovery if the old cluster has its quorum back, or has newer writes."""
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
            logs.newer_writes_text,
            "The interrupted recovery would lose them.",
            Remedy(
                "Recover from the newest data:",
                Command.recorded(restore.verb).option("--lost", *restore.lost),
            ),
            WOULD_LOSE_QUORUM,
        )


def unreachable_host_refusals(inputs: RestoreInput) -> Iterator[Refusal]:
    """Refuse if hosts that are not declared lost are unreachable, once for each cause.

    Their members may still run, and continue the old cluster.
    """
    unreachable = [name for name in inputs.observed.unreachable if name not in inputs.restore.lost]
    if len(unreachable) == 1:
        gone = "its machine is"
    else:
        gone = f"the machines of {listed(tuple(unreachable))} are"
    machine = inputs.wanted.abilities.machine
    again = replace(Command.recorded(inputs.restore.verb), again=True)
    for hosts in unreachable_by_cause(inputs.observed, unreachable):
        whose = f"their {machine}s" if len(hosts) > 1 else f"its {machine}"
        causes = [line for host in hosts.values() for line in Remedy(host.remedy).lines()]
        yield Refusal(
            f"{listed(tuple(hosts))} cannot be stopped, because {whose} cannot be reached.",
            f"{shared_reason(hosts)}\nIf it still runs, the old cluster could continue next to the restored one.",
            Remedy(
                *dict.fromkeys(map(Remedy, causes)),
                ("" if causes else f"Start the {machine}. ")
                + f"If {gone} gone for good, leave each lost member out and replace it later:",
                again.option("--lost", *unreachable),
            ),
            NEEDED_HOST_UNREACHABLE,
        )


def foreign_data_refusals(inputs: RestoreInput) -> Iterator[Refusal]:
    """Refuse for each data directory that holds files or a cluster that we do not know as ours."""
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
                    START_WITHOUT_OWN_DATA,
                    facts={"present": {"paths.data": place}},
                )


def login_refusals(inputs: RestoreInput) -> Iterator[Refusal]:
    """Refuse a snapshot whose authentication would lock us out.

    It would if the cluster has no TLS, and the state has no password of root.
    """
    source = inputs.restore.source
    may_log_in = inputs.wanted.encrypted or inputs.recorded.has_root_password
    if inputs.restore.ends_with_auth and not may_log_in:
        yield Refusal(
            f"{source.name} was taken with etcd's auth enabled, but {inputs.wanted.name} has no TLS.",
            "The restored cluster could not be checked: etcdpilot has no certificate or password of root.",
            "Write the password that root had then into passwords/root in the state directory, with mode 0600. "
            "Or restore it into a cluster with TLS.",
            "REF-028",
        )
