"""Plans the return to the old cluster, after a restore or recovery was interrupted.

The invariant: the old members start again only if no restored member can have served a client.
Restored data is activated after all old data was renamed, so data that is in place proves that.

The hosts get the old identity first, and the state last. If that is interrupted, they are as in
the middle of the restore, which can then be finished or cancelled.
"""

from collections.abc import Iterator
from copy import replace

from etcdpilot.model.advice import Remedy
from etcdpilot.model.knowledge import Known
from etcdpilot.model.plans.plans import Plan, PlanningInput, Refusal
from etcdpilot.model.reports.way_back import can_be_cancelled, way_to_cancel
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.host_files import Files
from etcdpilot.model.state.restore_record import ReplacedCluster, Restore
from etcdpilot.model.state.unfinished_operations import OpenOperation
from etcdpilot.model.steps.restore_steps import CancelRestore
from etcdpilot.model.steps.steps import Step, WriteFiles
from etcdpilot.planning.checks.file_differences import all_changes
from etcdpilot.planning.checks.general_checks import OptOuts, plan_of
from etcdpilot.planning.checks.running_releases import behind, files_as_they_were
from etcdpilot.planning.commands.up_plan import with_old_peer_urls
from etcdpilot.platforms.member_files import wanted_files

WITHOUT: OptOuts = {
    "one cluster": "No member starts or stops. The plan that starts them checks it.",
    "login": "No step asks etcd.",
}


def cancel_plan(inputs: PlanningInput, restore: Restore) -> Plan:
    """Plan everything but the start of the old members, which `up` does."""
    if why := why_too_late(inputs, restore):
        remedy = Remedy(
            "Finish it. If that gives up writes, it ends with the commands that bring them back:",
            OpenOperation.of_restore(restore).command,
            None if can_be_cancelled(restore) else way_to_cancel(restore),
        )
        what = f"The restore from {restore.source.name} cannot be cancelled."
        return plan_of(inputs, refusals=(Refusal(what, why, remedy, "REF-007"),), without=WITHOUT)
    return plan_of(inputs, cancel_steps(inputs, restore), without=WITHOUT)


def why_too_late(inputs: PlanningInput, restore: Restore) -> str:
    """Say why the old cluster cannot go on as it was, or return an empty text."""
    hosts, old = inputs.observed.reachable, restore.replaced
    if restore.started or any(x.data.cluster_id == restore.cluster_id for x in hosts.values()):
        return "The members have the restored data already."
    if old is None:
        has_switched = inputs.recorded.token == restore.token
        return "It has recorded no old cluster on these hosts." if has_switched else ""
    if inputs.recorded.cluster_id == old.cluster_id:
        return ""
    if silent := tuple(name for name in restore.members if name not in hosts):
        return f"{listed(silent)} cannot be reached, and may have the new cluster ID."
    holders = (name for name in old.holders if name in hosts)
    if emptied := tuple(x for x in holders if hosts[x].data.cluster_id != old.cluster_id):
        return f"The old data of {listed(emptied)} is no longer in place."
    moving = {each.name for each in with_old_peer_urls(inputs.wanted)}
    if moved := tuple(name for name in with_new_identity(inputs, old) if name in moving):
        return f"It has given {listed(moved)} peer URLs that the old data does not know."
    return ""


def with_new_identity(inputs: PlanningInput, old: ReplacedCluster) -> Iterator[str]:
    """Name the members whose guard would refuse the old data."""
    for member, host in inputs.observed.with_hosts(inputs.wanted.members):
        if isinstance(host.marker, Known) and host.marker.value.cluster_id != old.cluster_id:
            yield member.name


def cancel_steps(inputs: PlanningInput, restore: Restore) -> Iterator[Step]:
    old = restore.replaced
    has_switched = old is not None and inputs.recorded.cluster_id != old.cluster_id
    if old and has_switched and (files := files_for(old, inputs)):
        yield WriteFiles(tuple(files.items()), because="the old cluster goes on")
    reachable = tuple(name for name in restore.members if name in inputs.observed.reachable)
    yield CancelRestore(reachable, restore.source.name)


def files_for(old: ReplacedCluster, inputs: PlanningInput) -> Files:
    """Render the old identity, with the release that each member last ran."""
    as_before = replace(inputs, recorded=inputs.recorded.restored_as(old))
    last_runs = behind(inputs)
    files: Files = {}
    for name in with_new_identity(inputs, old):
        if name in last_runs:
            files[name] = files_as_they_were(name, last_runs[name], as_before)
        else:
            member = inputs.wanted.member(name)
            files[name] = wanted_files(inputs.wanted, member, as_before.recorded)
    return all_changes(as_before, files)
