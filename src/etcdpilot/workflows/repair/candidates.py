"""Lists the repairs that could help a cluster, least loss first, and says which need a decision."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from etcdpilot.diagnosing.start_faults import failed_members
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.edits import SpecEdit
from etcdpilot.model.etcd.answers import AlarmType
from etcdpilot.model.findings import Finding
from etcdpilot.model.member_refs import retired
from etcdpilot.model.next_step import (
    DISCARDING,
    PURPOSES,
    RESTORES,
    ManualTask,
    Question,
    Repair,
    Topic,
    first_repair,
)
from etcdpilot.model.plans.plans import Plan, PlanningInput
from etcdpilot.model.reports.certificate_rows import is_blocking
from etcdpilot.model.reports.copies import CopyKind, DataCopy
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.room import COMPACT_ALL, DELETE_HISTORY
from etcdpilot.model.reports.starts import StartFault
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.membership import MemberState
from etcdpilot.model.state.observation import HostObservation
from etcdpilot.model.state.operations import OpenOperation, OperationKind
from etcdpilot.model.state.returned import BEFORE
from etcdpilot.model.state.rollout import ChangedMember
from etcdpilot.model.steps.certificate_steps import CreateAuthorities
from etcdpilot.model.steps.member_steps import AddLearner
from etcdpilot.model.steps.steps import RestartMember, StartMembers, StopMembers, WriteFiles
from etcdpilot.observing.starts.log_endings import log_report
from etcdpilot.planning.checks import data
from etcdpilot.planning.checks.scattered import moved_members, new_address_refusals
from etcdpilot.planning.commands.space import disarm_steps
from etcdpilot.planning.commands.up import is_housekeeping
from etcdpilot.planning.converge.returned import returned_names
from etcdpilot.platforms.registry import platform_of
from etcdpilot.rendering.pods import STATEFUL_SET_FILE, placement

LOSSES = {
    "recover quorum": "Writes that no remaining member has are lost.",
    "recover data": "Writes that cannot be read any more are lost.",
    "restore": "Writes since the backup are lost.",
}
PASSING = (StartFault.KILLED, StartFault.UNKNOWN)  # another start may succeed
DISK_FAULT = "DATA-021"
FULL = ("DATA-005", "DATA-006")
RESTARTED = "HOST-003"
NEW_CA = "Every client needs a new certificate."


class Situation:
    """Holds what the choice of a repair depends on."""

    def __init__(
        self, diagnosis: Diagnosis, inputs: PlanningInput, operations: Sequence[OpenOperation]
    ) -> None:
        self.inputs = inputs
        self.operations = operations
        self.returned = diagnosis.evidence.returned
        self.old_copies = [x for x in diagnosis.evidence.copies if x.kind is CopyKind.RETURNED]
        self.faults = [each for each in diagnosis.findings if each.severity.is_bad]
        self.failed = [x for x in failed_members(diagnosis.evidence) if x.faults]
        self.members = inputs.observed.membership
        self.stopped = {name for name, _ in diagnosis.evidence.stops}
        self.is_full = any(x.type is AlarmType.NOSPACE for x in inputs.observed.etcd.alarms)
        # The alarm forbids moving data, and cannot be cleared while a member is down.
        unmovable = data.data_elsewhere(inputs.wanted, inputs.observed) if self.is_full else {}
        self.stuck = data.crashing_members(inputs).intersection(unmovable)
        self.empty = data.lost_data(inputs).keys()
        self.damaged = {each.name for each in self.failed if each.is_spoiled} - self.empty
        self.damaged |= set(damaged_leaving(inputs)) - self.empty
        self.moved = set(moved_members(inputs)) if any(new_address_refusals(inputs)) else set()
        self.damaged -= self.moved  # at the address of another member, its data seems foreign
        self.spoiled = self.damaged | self.empty
        unreachable = inputs.observed.without_silent_nodes().unreachable
        self.gone = tuple(x for x in (*unreachable, *self.stranded()) if not self.votes(x))

    def stranded(self) -> list[str]:
        """Name the pods that no node takes, unless a change may be at fault."""
        hosts = self.inputs.observed.reachable
        may_be_change = self.members.quorum.holds or not any(x.runs for x in hosts.values())
        names = [name for name, x in hosts.items() if x.is_stranded]
        if (rollout := self.inputs.recorded.rollout) and may_be_change:
            return [x for x in names if keeps_placement(rollout.changed.get(x), hosts[x])]
        return names

    def votes(self, name: str) -> bool:
        return self.members.state_of(name) is MemberState.VOTING

    def way_back(self, name: str) -> Command | None:
        """Return the command that takes back the move of a member, while the old one works."""
        wanted, old = self.inputs.wanted, retired(name)
        if old not in wanted.former_names or not self.votes(old):
            return None
        return Command("member replace {} {}", name, wanted.machine(old).host)

    def first_choices(self) -> Iterator[Command]:
        """Yield what finishes an operation, and then the repairs that keep the cluster."""
        can_end_rescue = not self.damaged if self.members.quorum.holds else self.can_have_quorum
        for operation in self.operations:
            if operation.restore is not None:
                more = (x for x in self.gone if x not in operation.restore.lost)
                yield operation.command.option("--lost", *more)
            elif operation.kind is OperationKind.RESCUE and can_end_rescue:
                yield operation.command
        if self.moved:
            return
        if any(disarm_steps(self.inputs)):
            yield Command("apply")  # with a larger quota, before freeing space hides the alarm
        commands = [x for each in self.faults for x in Remedy(each.remedy).commands[:1]]
        if not all(map(self.votes, self.inputs.wanted.names | self.members.voters)):
            commands += [Command("apply"), Command("up")]
        if self.members.quorum.holds:
            spoiled = sorted(self.spoiled & self.inputs.wanted.names)
            commands += [Command("member replace {}", name) for name in spoiled]
        yield from sorted(filter(keeps_cluster, commands), key=lambda each: each.verb in DISCARDING)

    def last_resorts(self) -> Iterator[Command]:
        """Yield the repairs that give up old revisions, a member, or the cluster."""
        abilities = self.inputs.wanted.abilities
        if self.members.quorum.holds:
            if self.inputs.observed.etcd.alarms or any(each.rule in FULL for each in self.faults):
                yield COMPACT_ALL
            if all(each.rule == RESTARTED for each in self.faults):
                yield Command("restart --member {}", self.faults[0].where)
            lost = {*self.gone, *self.spoiled, *self.stuck} & self.inputs.wanted.names
            for name in sorted(lost & self.members.voters or lost):
                if way_back := self.way_back(name):
                    yield way_back
                    continue
                if not abilities.needs_host:
                    yield Command("member replace {}", name)
                elif name in self.gone and not abilities.follows_manager:
                    yield Command("member replace {} HOST", name)
                if len(self.inputs.wanted.members) > 1:
                    yield Command("member remove {}", name)
        elif not self.can_have_quorum:
            recover = Command("recover data") if self.damaged else Command("recover quorum")
            yield recover.option("--lost", *self.gone)
            yield Command("restore latest").option("--lost", *self.gone)

    @property
    def can_have_quorum(self) -> bool:
        if self.members.quorum.holds or not self.inputs.has_formed:
            return True
        observed = self.inputs.observed
        places = {*self.spoiled, *self.gone, *self.moved}
        lost = {x for x in self.members.voters if data.host_name(x, observed) in places}
        return data.once_others_run(lost, observed).holds

    def is_helped_by(self, command: Command, plan: Plan) -> bool:
        """Tell whether a plan does more than to start members that are known to fail."""
        if command.verb == "member replace" and self.is_full:
            return False  # it would remove the old member, and then refuse to add the new one
        if command.verb == "member replace" and not command.placeholders and only_restarts(plan):
            return False  # a member that is out of reach does not join
        if command.verb == "restart" and any(map(is_blocking, self.faults)):
            return False  # with expired certificates, a member only seems to hang
        if command.verb in DISCARDING:
            return self.can_have_quorum
        if command.verb not in ("apply", "up"):
            return bool(plan.steps)
        brings_none_back = is_housekeeping(plan) or only_restarts(plan)
        if self.inputs.wanted.names.intersection(self.gone) and brings_none_back:
            return False
        steps = [each.step for each in plan.steps]
        rewritten = {name for x in steps if isinstance(x, WriteFiles) for name in x.hosts}
        failing = {x.name for x in self.failed if x.faults[0].fault not in PASSING} - rewritten
        failing |= {*self.damaged, *self.gone, *self.stuck}
        joins = (each for each in plan.steps if isinstance(each.step, AddLearner))
        if any(each.relies_on.voters & {*self.gone, *self.spoiled} for each in joins):
            return False  # etcd adds no member while a voter is down
        renews_login = any(isinstance(each, CreateAuthorities) for each in steps)
        if command.verb == "up" and not renews_login:  # it would only wait for these
            failing |= {name for name, host in self.inputs.observed.reachable.items() if host.runs}
        start = next((each for each in steps if isinstance(each, StartMembers)), None)
        is_in_vain = start is not None and set(start.members) <= failing & self.members.voters
        return bool(steps) and self.can_have_quorum and not is_in_vain

    def stops_of_returned(self) -> Remedy:
        """Say how to stop the members from before a restore, which may accept writes."""
        wanted = self.inputs.wanted
        lines: list[str | Command] = []
        for name in returned_names(self.inputs):
            machine = wanted.machine(name)
            if (host := self.inputs.observed.reachable[name]).runs:
                lines.append(f"{name} runs with the data {BEFORE}. Stop it on {machine.host}:")
                lines.append(platform_of(wanted).stop_command(machine, host))
        return Remedy(*lines)

    def mount_before(self, step: Repair | Question | ManualTask) -> ManualTask | None:
        """Give up no data while a disk that may have it is only not mounted."""
        command = first_repair(step.remedy)
        is_lossy = command is not None and command.verb in (*DISCARDING, *RESTORES)
        if not is_lossy or not any(x.seen.unmounted for x in self.failed):
            return None
        causes = (each for each in self.faults if each.rule == DISK_FAULT)
        return next((ManualTask(each, Remedy(each.remedy)) for each in causes), None)

    def cause_of(self, command: Command) -> Finding:
        advising = (x for x in self.faults if command in Remedy(x.remedy).commands)
        about = (x for x in self.faults if x.where in command.arguments)
        return next(advising, None) or next(about, self.faults[0])

    def step_for(self, command: Command, edits: Sequence[SpecEdit]) -> Repair | Question:
        """Return an accepted command as a repair, or as the answer to a question."""
        cause = self.cause_of(command)
        if not edits and any(command == each.command for each in self.operations):
            return self.finishing(cause, command)
        loses = NEW_CA if "--new-ca" in command.words else LOSSES.get(command.verb, "")
        if self.moved >= self.members.voters and command.verb == "recover quorum":
            loses = ""  # it has the logs of all members
        purpose = f"{PURPOSES[command.verb]}. {loses}".rstrip(". ")
        is_way_back = command in map(self.way_back, self.inputs.wanted.names)
        if is_way_back:
            purpose = f"Take the move back. The member still works on {command.arguments[1]}"
        repair = Repair(cause, Remedy(*edits, f"{purpose}:", command), command, loses)
        if gone := tuple(name for name in self.gone if name in command.arguments):
            return self.question_about_hosts(gone, repair)
        if command.verb == "recover password":
            denials = self.inputs.observed.etcd.refusing.values()
            ways = Remedy(next((each.remedy for each in denials), cause.remedy))
            text = "Is the password of root lost? A new one locks out whoever uses the old one."
            wording = ways if command in ways.commands else ""
            return Question(cause, Topic.STATE, text, (ManualTask(cause, ways), repair), wording)
        if command.verb == "restart" and cause.rule == RESTARTED:
            text = f"{cause.where} runs now. Is the cause of its crashes gone?"
            reset = replace(repair, remedy=Remedy("If so, a restart resets the count:", command))
            search = ManualTask(cause, Remedy(cause.remedy))
            return Question(cause, Topic.CONSENT, text, (search, reset))
        if loses == NEW_CA:
            copy = ManualTask(cause, Remedy("If so, import it:", Command("state import FILE")))
            text = "Is there a copy of the state, with the key of a valid CA?"
            return Question(cause, Topic.STATE, text, (copy, repair))
        if loses:
            text = "Too few members have sound data for a quorum. Do you accept a loss of writes?"
            return Question(cause, Topic.DATA_LOSS, text, (repair,))
        is_waiver = any(str(word).startswith("--allow-") for word in command.words)
        if "--keep-history" in command.words:
            return question_about_history(cause)
        is_large = command.verb in ("member remove", "pki rotate-ca", *RESTORES)
        if edits or is_waiver or is_way_back or is_large:
            text = "No smaller repair is possible now. Do you accept this one?"
            return Question(cause, Topic.CONSENT, text, (repair,))
        return repair

    def finishing(self, cause: Finding, command: Command) -> Repair | Question:
        """A restore has no consent for what the old cluster has accepted after its interruption.
        A recovery compares the logs by itself, but only after it has stopped their members."""
        restore = next(each.restore for each in self.operations if each.command == command)
        later = []
        if restore is not None and not restore.started:
            logs = restore.source.old_logs
            up = {name for name, host in self.inputs.observed.reachable.items() if host.is_up}
            up &= dict(logs.given_up).keys() if logs else up
            ran = [x for x in self.old_copies if restore.may_have_run_again(x.name, x.log.term)]
            later = [x for x in self.old_copies if x.name in up or (x in ran and not logs)]
            if not (logs or self.inputs.wanted.abilities.has_shell):  # no volume was read
                later = [DataCopy(each.name, each.cluster_id) for each in self.returned]
        if not later:
            return Repair(cause, Remedy("Finish what was interrupted:", command), command)
        newest = max(later, key=lambda each: each.revision or 0)
        keeping = Remedy(
            f"To keep them, stop the members, save the data of {newest.name} on its host or volume, and restore that:",
            Command("recover data {} --out later.db", newest.place.data if newest.place else "DIR"),
            Command("restore later.db"),
        )
        finish = Repair(cause, Remedy("To give them up:", command), command, LOSSES["restore"])
        text = (
            "The old cluster may have accepted writes after the restore began. Do you give them up?"
        )
        return Question(cause, Topic.DATA_LOSS, text, (ManualTask(cause, keeping), finish))

    def question_about_hosts(self, gone: tuple[str, ...], step: Repair | ManualTask) -> Question:
        machine = self.inputs.wanted.abilities.machine
        subject = f"Is the {machine}" if len(gone) == 1 else f"Are the {machine}s"
        text = f"{subject} of {listed(gone)} gone for good?"
        waiting = ManualTask(step.cause, Remedy("No: Start what is down. That loses nothing."))
        answers = [waiting, replace(step, remedy="Yes: " + step.remedy)]
        # After a recovery, the lock would wait for the other lost hosts of the cluster file.
        locked = (self.inputs.wanted.names - {gone[0]}) | self.members.voters
        can_leave = 2 * len(locked.intersection(self.gone)) < len(locked)
        if can_leave and isinstance(step, Repair) and step.command and step.command.placeholders:
            remove = Command("member remove {}", gone[0])
            remedy = Remedy("Yes, and there is no other host:", *step.remedy.edits, remove)
            answers.append(Repair(step.cause, remedy, remove))
        return Question(step.cause, Topic.LOST_HOST, text, tuple(answers))


def question_about_history(cause: Finding) -> Question:
    text = "May the history of the keys be deleted? Their present values stay."
    return Question(cause, Topic.CONSENT, text, (Repair(cause, DELETE_HISTORY, COMPACT_ALL),))


def damaged_leaving(inputs: PlanningInput) -> Iterator[str]:
    """Name the damaged voters that the cluster file lacks. A diagnosis does not read their logs."""
    for name in inputs.observed.membership.unusable.keys() - inputs.wanted.names:
        host = inputs.observed.reachable.get(name)
        crash = log_report(host.service.log_tail).crash if host else None
        if crash and crash.fault.spoils_data:
            yield name


def keeps_placement(change: ChangedMember | None, host: HostObservation) -> bool:
    """Tell whether a pod is known to ask the same of a node as before the change."""
    for old in change.files if change and host.pod and not host.pod.is_outdated else ():
        if old.path.endswith(STATEFUL_SET_FILE) and (new := host.file(old.path)):
            return placement(old.text) == placement(new.text)
    return False


def only_restarts(plan: Plan) -> bool:
    restarts = any(isinstance(each.step, RestartMember) for each in plan.steps)
    return restarts and dict(plan.steps[-1].leaves.states) == dict(plan.start.states)


def stops_majority(plan: Plan) -> bool:
    stops = (each.step for each in plan.steps if isinstance(each.step, StopMembers))
    return any(len(each.members) >= plan.start.quorum.needed for each in stops)


def unmounted_under_member(diagnosis: Diagnosis) -> Finding | None:
    """No repair may trust what a member serves from below a mount point."""
    is_any = any(x.works and x.seen.unmounted for x in failed_members(diagnosis.evidence))
    return next((x for x in diagnosis.findings if is_any and x.rule == DISK_FAULT), None)


def keeps_cluster(command: Command) -> bool:
    return command.verb in PURPOSES and command.verb not in RESTORES and not command.placeholders
