"""Defines the input from which the steps, refusals and warnings of a restore are planned."""

from __future__ import annotations

from copy import replace

from etcdpilot.model.advice import Advice, Remedy
from etcdpilot.model.etcd.space import DEFAULT_QUOTA, QUOTA_OPTION
from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.reports.room import quota_edits, roomy_quota
from etcdpilot.model.state.restore_record import Programs, Restore
from etcdpilot.planning.checks import nodes
from etcdpilot.planning.checks.new_data import NewData, NewMember, check_new_data, option_for
from etcdpilot.planning.converge.consumers import reachable
from etcdpilot.platforms.registry import platform_of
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
        if nodes.control_planes(self):  # the plan stops and starts them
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
