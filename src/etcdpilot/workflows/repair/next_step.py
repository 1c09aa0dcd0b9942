"""Chooses the next step for a cluster with a cluster file.

It is the first candidate that the planner accepts and that needs no decision. The advice of each
refusal adds candidates. If all need a decision, the first is asked for. If none is accepted, a
person must remove the obstacle. There is no search over several steps: each begins with a new look.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from contextlib import suppress
from dataclasses import dataclass, field, replace

from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.edits import SpecEdit, spec_edits
from etcdpilot.model.errors import EtcdpilotError, Refused
from etcdpilot.model.knowledge import Unknown
from etcdpilot.model.next_step import (
    DISCARDING,
    ON_NEW_MEMBERS,
    REPAIR,
    RESTORES,
    ManualTask,
    NextStep,
    Question,
    Repair,
    Topic,
    agrees,
    cautions_in,
    first_repair,
)
from etcdpilot.model.plans.plans import PlanningInput
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.evidence import DesiredState
from etcdpilot.planning.commands.apply import voters_given_up
from etcdpilot.planning.commands.space import Worth, is_worth_it
from etcdpilot.state.runs import runs
from etcdpilot.state.shared_problems import not_shared_yet
from etcdpilot.workflows.change.open_operations import binding_operations
from etcdpilot.workflows.change.plan_loop import require_no_refusals
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.context.selected_cluster import SelectedCluster
from etcdpilot.workflows.repair.backups import recovery_on_old_host, with_best_backup
from etcdpilot.workflows.repair.candidates import (
    Situation,
    keeps_cluster,
    stops_majority,
    unmounted_under_member,
)
from etcdpilot.workflows.repair.histories import question_about_histories
from etcdpilot.workflows.repair.lost_hosts import probed
from etcdpilot.workflows.repair.trials import Trials, input_for_trials

MOST_TRIALS = 8  # for the first choices, and again for the last resorts
Candidate = tuple[Command, tuple[SpecEdit, ...]]


async def next_step(
    cluster: SelectedCluster,
    context: ClusterContext,
    diagnosis: Diagnosis,
    tried: Collection[Command] = (),
    *,
    has_backup: bool = False,
) -> NextStep | None:
    """Return None if nothing needs a repair. The commands in `tried` have not helped.

    `has_backup`: the user has named a file to restore.
    """
    if not diagnosis.is_bad:
        return None
    unmounted = unmounted_under_member(diagnosis)
    cause = unmounted or diagnosis.findings[0]
    inputs = diagnosis.inputs
    desired = diagnosis.evidence.desired
    if inputs is None or desired is None or desired.outdated or unmounted:
        return ManualTask(cause, Remedy(cause.remedy))
    if obstacle := obstacle_in_state(context, desired):
        return ManualTask(cause, obstacle)
    if not desired.restoring and (question := question_about_histories(diagnosis, tried)):
        return question
    operations = tuple(binding_operations(context.state, inputs.observed.membership))
    if not desired.exists and not operations:
        return ManualTask(cause, Remedy(cause.remedy))  # to build a cluster is no repair
    inputs = await input_for_trials(context, inputs)
    situation = Situation(diagnosis, inputs, operations)
    if obstacle := obstacle_in_api(situation):
        return ManualTask(cause, obstacle)
    are_all_gone = inputs.wanted.names <= set(situation.gone) and not situation.members.quorum.holds
    if are_all_gone and desired.exists:
        remedy = await recovery_on_old_host(context, inputs) or Remedy(ON_NEW_MEMBERS)
        return question_about_all_hosts(situation, ManualTask(cause, remedy))
    tried = (*tried, *failed_for_good(context, inputs))
    choice = Choice(situation, Trials(cluster, context, inputs, situation.damaged), tried)
    if waiting := await choice.about_stopped():
        return waiting
    step = await choice.best_of(situation.first_choices())
    if step is None or (isinstance(step, Question) and situation.gone and diagnosis.quorum.holds):
        step = await choice.best_of(situation.last_resorts(), asks_at_once=True) or step
    chosen = in_words_of_cause(step) if step else choice.blocked_recovery() or choice.task()
    chosen = await probed(situation.mount_before(chosen) or chosen, situation.gone, context)
    chosen = chosen if has_backup else await with_best_backup(chosen, context, inputs)
    stops = situation.stops_of_returned()
    if not stops or isinstance(chosen, Repair):
        return chosen
    if isinstance(chosen, Question):  # they must not run on while a person decides
        return replace(chosen, answers=(ManualTask(cause, stops), *chosen.answers), wording="")
    return ManualTask(cause, Remedy(stops, chosen.remedy))


def obstacle_in_state(context: ClusterContext, desired: DesiredState) -> Remedy | None:
    if desired.being_destroyed:
        refusal = desired.plan.refusals[0]
        return Remedy(refusal.what, refusal.remedy)
    if desired.state_problem:
        what, _, advice = desired.state_problem
        return Remedy(what, advice)
    if (shared := context.wanted.state) and not shared.signed_by:
        problem = not_shared_yet(shared.place.store)
        return Remedy(problem.what, problem.advice)
    return None


def obstacle_in_api(situation: Situation) -> Remedy | None:
    """Give up no member that only seems gone because Kubernetes could not be asked."""
    for name in situation.gone:
        host = situation.inputs.observed.host(name)
        if isinstance(host, Unknown) and host.is_api_failure:
            what = f"The pod of {name} could not be read: {host.why.rstrip('.')}."
            return Remedy(what, host.remedy, "When Kubernetes answers:", Command("doctor"))
    return None


def failed_for_good(context: ClusterContext, inputs: PlanningInput) -> list[Command]:
    """Return `recover nospace` if it has just failed, and has left no space to free."""
    last = next(runs(context.state.root, 1), None)
    if last is None or not last.error or last.command != "recover nospace":
        return []
    has_room = any(is_worth_it(each, Worth()) for each in inputs.observed.etcd.answers.values())
    return [] if has_room else [Command.recorded(last.command)]


def in_words_of_cause(step: Repair | Question) -> Repair | Question:
    """Prefer the remedy of the finding if it says the same, because it has more details."""
    remedy = Remedy(step.cause.remedy)
    if cautions := cautions_in(remedy):
        ways = step.answers if isinstance(step, Question) else (step,)
        remedy = Remedy(*(each.remedy for each in ways), cautions)
    elif not agrees(remedy, step) or remedy.edits:
        return step
    if isinstance(step, Question):
        return replace(step, wording=remedy)
    return replace(step, remedy=remedy)


def question_about_all_hosts(situation: Situation, task: ManualTask) -> Question:
    question = situation.question_about_hosts(situation.gone, task)
    if len(situation.gone) > 1 or situation.operations:
        return question
    wording = situation.inputs.wanted.manager.for_silent_only_member(*situation.gone)
    return replace(question, wording=wording)


@dataclass
class Choice:
    """Tries candidates, and remembers why they were refused."""

    situation: Situation
    trials: Trials
    tried: Collection[Command]
    seen: dict[Candidate, Repair | Question | None] = field(default_factory=dict)
    refused: dict[Command, EtcdpilotError] = field(default_factory=dict)

    async def best_of(
        self, commands: Iterable[Command], *, asks_at_once: bool = False
    ) -> Repair | Question | None:
        waiting: list[Candidate] = [(Command(words=each.words), ()) for each in commands]
        for fault in self.situation.faults:
            if edits := spec_edits(fault.remedy):
                waiting.append((Command("apply"), edits))
        question = None
        limit = len(self.seen) + MOST_TRIALS
        while waiting and len(self.seen) < limit:
            command, edits = waiting.pop(0)
            if command in self.tried and not edits:
                continue
            try:
                if (command, edits) not in self.seen:
                    self.seen[command, edits] = None
                    self.seen[command, edits] = await self.accepted(command, edits)
            except EtcdpilotError as error:
                self.refused.setdefault(command, error)
                advised = filter(keeps_cluster, error.advice.commands)
                waiting += [(Command(words=each.words), edits) for each in advised]
                if more := spec_edits(error.advice):
                    waiting.append((command, (*edits, *more)))
            step = self.seen[command, edits]
            is_cure = isinstance(step, Repair) and command.verb not in self.trials.beyond_cure
            if is_cure or (step and asks_at_once):
                return step
            question = question or step
        return question

    async def accepted(
        self, command: Command, edits: tuple[SpecEdit, ...]
    ) -> Repair | Question | None:
        """Return None if the command would not help. Raises its refusal."""
        if command.verb in DISCARDING and self.situation.stopped.intersection(command.arguments):
            return None
        plan = await self.trials.plan(command, edits)
        require_no_refusals(plan)
        is_cured_by_edit = bool(edits) and self.situation.can_have_quorum
        if not (is_cured_by_edit or self.situation.is_helped_by(command, plan)):
            return None
        leaving = voters_given_up(plan)
        if command.verb == "member remove" and set(leaving) - set(command.arguments):
            edits = (*edits, SpecEdit("", None, str(command.arguments[0]), is_guess=True))
            command = Command("apply")  # only this can confirm several removals
        if command.verb == "apply":
            command = command.option("--allow-removal", *leaving)
        step = self.situation.step_for(command, edits)
        if isinstance(step, Repair) and "--new-ca" in command.words and stops_majority(plan):
            text = "The members may work again with the old CA. May the rescue stop them?"
            return Question(step.cause, Topic.CONSENT, text, (step,))
        return step

    async def about_stopped(self) -> ManualTask | None:
        """Let a person end a maintenance, if only that is left or the quorum needs it."""
        situation = self.situation
        cause = situation.faults[0]
        if situation.members.quorum.holds:
            is_all = all(each.where in situation.stopped for each in situation.faults)
            return ManualTask(cause, Remedy(cause.remedy)) if is_all else None
        ready = sorted(situation.stopped - {*situation.gone, *situation.spoiled})
        if ready and isinstance(await self.best_of(situation.first_choices()), Repair):
            return None  # the other members are enough for a quorum
        start = Command("member start {}", ready)
        with suppress(EtcdpilotError):
            if ready and situation.can_have_quorum and not (await self.trials.plan(start)).refusals:
                return ManualTask(cause, Remedy("To get the quorum back, without a loss:", start))
        return None

    def blocked_recovery(self) -> Question | None:
        """If missing hosts block all else, ask about them, and say what a recovery needs first."""
        recoveries = [each for each in self.refused if each.verb in RESTORES]
        others = (error for each, error in self.refused.items() if each not in recoveries)
        codes = {each.code for each in others if isinstance(each, Refused)}
        recovery = next((x for x in recoveries if self.is_open(self.refused[x].advice)), None)
        if recovery is None or codes != {"I18"} or not self.situation.gone:
            return None
        error = self.refused[recovery]
        advice = error.advice.replacing(lambda x: recovery if x.verb == "apply" else x)
        task = ManualTask(self.situation.cause_of(recovery), Remedy(error.what, advice))
        return self.situation.question_about_hosts(self.situation.gone, task)

    def task(self) -> ManualTask:
        """Return the first advice that does not begin with a refused command."""
        faults = self.situation.faults
        for command, error in self.refused.items():
            if "resource" in error.facts:
                continue  # that the trial may not edit a resource says nothing about the fault
            cause = self.situation.cause_of(command)
            if "setting" in error.facts and not error.advice.edits:  # only a person has its value
                ways = (line for line in error.advice.lines() if self.is_open(Remedy(line)))
                return ManualTask(cause, Remedy(error.what, *ways), error.facts)
            if self.is_open(error.advice) or first_repair(error.advice) == command:
                return ManualTask(cause, Remedy(error.what, error.advice))
        cause = next((each for each in faults if self.is_open(each.remedy)), faults[0])
        if first_repair(cause.remedy) == REPAIR:
            obstacles = dict.fromkeys(each.what for each in self.refused.values())
            search = "Look for the cause: " + Command("logs MEMBER")
            return ManualTask(cause, Remedy(*obstacles, search))
        return ManualTask(cause, Remedy(cause.remedy))

    def is_open(self, advice: Advice) -> bool:
        first = Remedy(advice).commands[:1]
        return not any(
            Command(words=x.words) in self.refused or x.verb in (*RESTORES, "repair") for x in first
        )
