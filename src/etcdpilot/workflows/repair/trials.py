"""Asks the planner whether it accepts a command now. Nothing is written, and no lock is taken.

All trials share the connections and the observation of one diagnosis. Only a command that edits the
cluster file needs a new look.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, field, replace

from etcdpilot.applying.ca_signer import require_signers
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.edits import SpecEdit
from etcdpilot.model.errors import Refused
from etcdpilot.model.knowledge import Known
from etcdpilot.model.plans.plans import Plan, PlanningInput
from etcdpilot.model.reports.survivors import RECOVERIES
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.abilities import LockPlace
from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.model.state.restore_record import Restore, RestoreSource, identity_of
from etcdpilot.planning.checks.ownership import is_of_another_state, of_another_state
from etcdpilot.planning.commands.recover_quorum import majority_refusal, quorum_refusals
from etcdpilot.planning.commands.restore import restore_plan
from etcdpilot.workflows.backup.restore_plans import staying
from etcdpilot.workflows.change.edited_file import read_and_edit
from etcdpilot.workflows.change.interface import Change, CurrentFile
from etcdpilot.workflows.change.open_operations import require_allowed
from etcdpilot.workflows.change.plan_loop import plan_if_allowed
from etcdpilot.workflows.change.planning_input import look
from etcdpilot.workflows.commands.table import open_change
from etcdpilot.workflows.context.cluster_context import ClusterContext, open_cluster, open_through
from etcdpilot.workflows.context.cluster_file import interpret
from etcdpilot.workflows.context.selected_cluster import SelectedCluster
from etcdpilot.workflows.repair.only_cure import OnlyCure

WITHOUT_NEW_HOST = ("I2", "I8", "I18")  # refusals that end when the successor can join
ANY_TOKEN = "trial"
ANY_DATA = RestoreSource("", "the data", size=0, sha256="", revision=0, keys_hash=None)


@dataclass(frozen=True)
class Trials:
    cluster: SelectedCluster
    context: ClusterContext
    inputs: PlanningInput
    damaged: Collection[str]  # members that cannot start with their data
    beyond_cure: set[str] = field(default_factory=set)  # verbs whose plans `repair` would refuse

    async def plan(self, command: Command, edits: Sequence[SpecEdit] = ()) -> Plan:
        """Return the first plan of a command. Raises what the command would raise before that."""
        state = self.context.state.draft()
        context = replace(self.context, state=state, shared_look=self.inputs.observed)
        if command.verb in RECOVERIES or command.words[:2] == ("restore", "latest"):
            return await self.plan_without_data(command, context)
        moving = str(command.arguments[0]) if command.placeholders else ""
        if (entry := self.inputs.entries.get(moving)) and not entry.is_learner:
            edits = (*edits, SpecEdit("retire", as_hex(entry.id), moving))
        if moving:  # its new host is not known yet, so it is planned with the one that is gone
            command = Command("member promote")
        async with AsyncExitStack() as stack:
            stack.callback(setattr, context.hosts, "wanted", context.hosts.wanted)
            change = await stack.enter_async_context(open_change(command, self.cluster))
            change = after_edits(change, edits)
            file = await read_and_edit(self.cluster.file, state, change)
            hosts = {each.name: each.host for each in file.wanted_before.members}
            moved = {x.name for x in file.wanted.members if x.host != hosts.get(x.name, x.host)}
            if moved:  # the shared connections would lead to their present hosts
                context = await stack.enter_async_context(open_cluster(file.wanted, state))
            elif change.edit is not None:
                edited = open_through(context.hosts, file.wanted, state, ())
                context = await stack.enter_async_context(edited)
            self.require_lock(context.wanted, change.lost, {moving, *moved})
            context.waived = change.waived
            plan = await plan_if_allowed(context, change, is_trial=True)
            require_signers(plan, context.wanted, state, has_new_host=bool(moving))
            if (await OnlyCure(Remedy(command))(context, plan)).refusals:
                self.beyond_cure.add(command.verb)
        refusals = (x for x in plan.refusals if not (moving and x.code in WITHOUT_NEW_HOST))
        return replace(plan, refusals=tuple(refusals))

    def require_lock(self, wanted: ClusterSpec, lost: frozenset[str], moved: set[str]) -> None:
        """Raise Refused if too few hosts answer for a lock on most of them."""
        voters = dict(self.inputs.recorded.member_ids).keys()
        names = (wanted.names | (voters & wanted.former_names)) - lost
        missing = (self.inputs.observed.unreachable.keys() & names) - moved
        if wanted.abilities.lock is LockPlace.HOSTS and 2 * len(missing) >= len(names):
            if strangers := tuple(x for x in sorted(names) if is_of_another_state(x, self.inputs)):
                raise of_another_state(self.inputs, strangers).error  # a recovery needs the state
            edits = [SpecEdit("", None, name, is_guess=True) for name in sorted(missing - voters)]
            remedy = Remedy(f"Start those of {listed(tuple(sorted(missing)))}.", edits=edits)
            raise Refused("Too few hosts can be reached.", remedy=remedy, code="I18")

    async def plan_without_data(self, command: Command, context: ClusterContext) -> Plan:
        """Plan a recovery or a restore, but neither copy the members' data nor fetch a backup."""
        await require_allowed(context, command.verb)
        inputs = replace(self.inputs, observed=self.inputs.observed.without_silent_nodes())
        lost = command.values_of("--lost")
        if command.verb in RECOVERIES and not inputs.recorded.is_between_clusters:
            refusal = next(quorum_refusals(inputs, command.verb, lost), None)
            refusal = refusal or majority_refusal(inputs, command.verb, lost, self.damaged)
            if refusal is not None:
                raise refusal.error
        ids = identity_of(staying(inputs.wanted, lost), ANY_TOKEN)
        plan = restore_plan(inputs, Restore(command.verb, ANY_DATA, ANY_TOKEN, *ids, 0, lost))
        require_signers(plan, context.wanted, context.state)
        return plan


async def input_for_trials(context: ClusterContext, diagnosed: PlanningInput) -> PlanningInput:
    """Look once more if members are leaving: plans need their hosts, and give them other names."""
    statuses = diagnosed.observed.etcd.statuses
    answering = {name for name, status in statuses if isinstance(status, Known)}
    if context.wanted.former or not answering <= context.connection.endpoints.keys():
        return await look(context, diagnosed.recorded)
    return diagnosed


def after_edits(change: Change, edits: Sequence[SpecEdit]) -> Change:
    """Return a change that makes these edits of the cluster file before its own."""

    async def edit(file: CurrentFile) -> str:
        from etcdpilot.clusterfile.edit import with_edit

        text = file.text
        for each in edits:
            text = with_edit(text, each, file.place)
        if change.edit is None:
            return text
        wanted, _ = interpret(text, file.path)
        return await change.edit(replace(file, text=text, wanted=wanted))

    return replace(change, edit=edit) if edits else change
