"""Says how each move is made for the members of a cluster file, and what it must ask."""

from collections.abc import Iterator, Mapping, Sequence
from copy import replace
from dataclasses import dataclass, field

from etcdpilot.model.addresses import MemberUrl
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import (
    APPLY_BLOCKED,
    DRIFTED,
    INTERRUPTED_CHANGE,
)
from etcdpilot.model.findings import Finding
from etcdpilot.model.member_refs import retired
from etcdpilot.model.next_step import (
    ACCEPT_GUESS,
    NEW_HOST,
    ON_NEW_MEMBERS,
    REPAIR,
    Deed,
    ManualTask,
    Means,
    NextStep,
    Question,
    Repair,
    RepairRequest,
    Topic,
    unless_circular,
)
from etcdpilot.model.repair_picture import Cure, HostState, Move, Picture, Seat
from etcdpilot.model.state.membership import Quorum
from etcdpilot.model.state.recorded_state import LostHost
from etcdpilot.model.state.unfinished_operations import OpenOperation, OperationKind
from etcdpilot.model.steps.steps import StopMembers
from etcdpilot.model.units import time_text
from etcdpilot.observing.starts.log_endings import log_report
from etcdpilot.planning.commands.rescue_plan import no_authority_to_sign, rescue_steps
from etcdpilot.planning.commands.space_plans import disarm_steps
from etcdpilot.planning.converge.encryption import needs_tls_migration
from etcdpilot.planning.converge.member_changes import voting
from etcdpilot.planning.converge.membership_refusals import is_added_by_others
from etcdpilot.planning.repair.classifier import Wishes
from etcdpilot.planning.repair.faults import denials_in, faults_in
from etcdpilot.planning.repair.member_verdicts import PlatformFacts
from etcdpilot.workflows.repair.moves import NEW_CA
from etcdpilot.workflows.repair.repair_interface import RepairPlatform
from etcdpilot.workflows.repair.restore_moves import finishing_restore, rebuild_questions

APPLY = RepairRequest(Deed.APPLY)
# What `apply` has left undone, or cannot do. A repair only names these.
OF_OTHER_COMMANDS = (INTERRUPTED_CHANGE, DRIFTED, APPLY_BLOCKED)


@dataclass(eq=False)
class ManagedMoves(RepairPlatform):
    """Turns the moves of the rule table into repairs and questions, for a cluster file."""

    operations: Sequence[OpenOperation] = ()
    new_hosts: Sequence[str] = ()
    hosts_in_file: Mapping[str, str] = field(default_factory=dict)
    # By member: the hosts that an earlier command has recorded as lost.
    gone: Mapping[str, LostHost] = field(default_factory=dict)
    named: tuple[str, ...] = ()  # by --member

    def __post_init__(self) -> None:
        """Note for the picture the open operations, and the last lines of leaving members.

        A diagnosis does not read those logs. An interrupted restore has had its word about lost
        hosts.
        """
        super().__post_init__()
        assert self.diagnosis.inputs is not None
        self.inputs = self.diagnosis.inputs
        observed, crashed = self.inputs.observed, []
        for member in self.diagnosis.members:
            host = observed.reachable.get(observed.host_name(member.name))
            crash = log_report(host.service.log_tail).crash if host and not member.stays else None
            if crash and crash.fault.spoils_data:
                crashed.append(member.name)
        restore = self.restore = next((x.restore for x in self.operations if x.restore), None)
        is_rescuing = any(each.kind is OperationKind.RESCUE for each in self.operations)
        self.wishes = Wishes(self.named, (*(restore.lost if restore else ()), *self.gone))
        self.facts = PlatformFacts(
            unusable=crashed, is_rebuilding=bool(restore), is_rescuing=is_rescuing
        )

    def starts(self, cause: Finding, names: tuple[str, ...]) -> Iterator[Repair]:
        """Yield the two commands that can start or restart these members: `apply` and `up`."""
        requests = [APPLY, RepairRequest(Deed.UP)]
        if self.inputs.wanted.is_from_resource:  # it has no record of how it last ran
            requests.reverse()
        hosts = self.inputs.observed.reachable
        all_run = all(name in hosts and hosts[name].runs for name in names)
        purpose = "Restart what hangs" if all_run else "Start what is down"
        for request in requests:
            yield Repair.asking(cause, request, purpose)

    def endings(self, cause: Finding, names: tuple[str, ...]) -> Iterator[Repair]:
        yield Repair.asking(cause, APPLY, "Stop the old members, and rename their data")

    def larger_quotas(self, cause: Finding) -> Iterator[Repair]:
        if any(disarm_steps(self.inputs)):
            yield Repair.asking(cause, APPLY, "Raise the quota, and clear the alarm")

    def promotions(self, cause: Finding, move: Move, picture: Picture) -> Iterator[NextStep]:
        return self.rejoins(cause, move, picture)  # its plan does what is left of a join

    def rejoins(self, cause: Finding, move: Move, picture: Picture) -> Iterator[NextStep]:
        """Yield the repair that removes this member or lets it rejoin, or a question before it.

        It asks before it removes a working learner that somebody else has added, and before a join
        during a change of `tls.mode`.
        """
        cure, name = move.cure, move.members[0]
        member = picture.member(name)
        if cure is Cure.REMOVE and member.is_well and is_added_by_others(name, self.inputs):
            yield self.question_about_learner(cause, name)
        elif cure is Cure.REMOVE:
            later = ", and let it rejoin later" if member.stays else ""
            yield Repair.by(cause, REPAIR, f"Remove {name}{later}. The others keep the data")
        elif needs_tls_migration(self.inputs):
            yield self.question_about_tls_change(cause, name)
        elif member.seat is Seat.VOTER:
            yield Repair.asking(cause, RepairRequest(Deed.REPLACE_MEMBER, name))
        else:
            yield Repair.asking(cause, APPLY, f"Let {name} join")

    def question_about_learner(self, cause: Finding, name: str) -> Question:
        """Ask whether a working learner that somebody else has added may be removed.

        It may be a standby, or the first step of a migration.
        """
        text = f"{name} is a working learner that etcdpilot did not add. May it be removed?"
        keep = Remedy(
            "No: Ask whoever added it. No member can join until it is promoted or removed.",
        )
        remove = Repair.by(cause, REPAIR, f"Yes: Remove {name}. Its etcd exits")
        answers = (ManualTask(cause, keep), replace(remove, options=(ACCEPT_GUESS,)))
        return Question(
            cause, Topic.CONSENT, text, (*answers, *self.task_to_make_voter(cause, name))
        )

    def task_to_make_voter(self, cause: Finding, name: str) -> Iterator[ManualTask]:
        """Yield the manual steps that turn somebody else's learner into our voter.

        Its service and its data are not taken over. Yield nothing for members that follow a
        manager, or whose platform has no shell.
        """
        abilities = self.inputs.wanted.abilities
        if abilities.follows_manager or not abilities.has_shell:
            return
        host = MemberUrl.parse(self.inputs.entries[name].peer_urls[0]).host
        add = Command("member add {}", name).plus(host if abilities.needs_host else "")
        first = f"To make it a voter, remove it, stop and disable its service on {host}, and run:"
        yield ManualTask(cause, Remedy(first, APPLY.command if name in self.hosts_in_file else add))

    def question_about_tls_change(self, cause: Finding, name: str) -> NextStep:
        """Ask whether the others may finish a change of `tls.mode`, so that this one can join."""
        text = f"{name} cannot join during the change of tls.mode. May the others finish it first?"
        purpose = "The others restart with the new tls.mode. If only two are left, writes pause"
        answer = Repair.through(Means.TLS_CHANGE, cause, purpose)
        answer = replace(answer, options=(("--finish-change",),))
        return Question(cause, Topic.CONSENT, text, (answer,))

    def host_replacements(self, cause: Finding, name: str, picture: Picture) -> Iterator[NextStep]:
        """Yield the repair for a member whose host is lost: move it to another host, or remove it.

        A move is taken back if the member still works on its old host. Otherwise it gets a free
        host from --new-host or the cluster file, unless its platform needs none. Without one, yield
        the question for a host.
        """
        wanted, old = self.inputs.wanted, retired(name)
        offered = (*self.new_hosts, self.hosts_in_file.get(name))
        taken = {member.host for member in wanted.members}
        if not wanted.abilities.needs_host and needs_tls_migration(self.inputs):
            yield self.question_about_tls_change(cause, name)
        elif not wanted.abilities.needs_host:
            yield Repair.asking(cause, RepairRequest(Deed.REPLACE_MEMBER, name))
        elif old in wanted.former_names and old in voting(self.inputs.observed):
            host = wanted.machine(old).host
            purpose = f"Take the move back. The member still works on {host}"
            yield Repair.asking(cause, RepairRequest(Deed.REPLACE_MEMBER, name, host), purpose)
        elif free := [each for each in offered if each and each not in taken]:
            purpose = f"Replace it on {free[0]}. It copies the data from the others"
            yield Repair.asking(cause, RepairRequest(Deed.REPLACE_MEMBER, name, free[0]), purpose)
        else:
            move = Repair.asking(cause, RepairRequest(Deed.REPLACE_MEMBER, name, awaits_host=True))
            move = replace(move, options=(NEW_HOST,))
            # After a rebuild, `--lost` must not shrink the cluster to its survivors.
            others = picture.names(lambda member: member.name != name or member.seat is Seat.VOTER)
            reached = [each for each in others if picture.member(each).host is HostState.UP]
            can_leave = len(wanted.members) > 1 and Quorum(len(others), len(reached)).holds
            can_leave &= not self.new_hosts  # each lost member is to get one
            remove = Repair.asking(cause, RepairRequest(Deed.REMOVE_MEMBER, name))
            remove = replace(remove, options=(("--lost", name),))
            answers = (move, remove) if can_leave else (move,)
            yield Question(cause, Topic.LOST_HOST, self.question_for_new_host(name), answers)

    def question_for_new_host(self, name: str) -> str:
        """Word the question for a new host. It is empty as a part of that whether one is lost."""
        if name not in self.gone:
            return ""
        record = self.gone[name]
        return (
            f"The host of {name} ({record.host}) was declared lost at {time_text(record.since)}. "
            "Which one takes its place?"
        )

    def renewals(self, cause: Finding, *, is_after_start: bool = False) -> Iterator[NextStep]:
        """Yield the repairs that give members valid certificates, the gentlest first.

        A new CA comes last, as a question, and only if no CA can sign. If a rescue was interrupted,
        only finishing it is offered. `is_after_start` says that a start has installed the
        certificates of the cluster file already.
        """
        rescue = RepairRequest(Deed.RESCUE_WITH_NEW_CA)
        answer = replace(Repair.asking(cause, rescue, loses=NEW_CA), options=(("--new-ca",),))
        if self.facts.is_rescuing:
            if self.inputs.observed.membership.quorum.holds or not self.would_stop_majority():
                yield Repair.asking(cause, rescue, "Finish what was interrupted")
            text = "The members may work again with the old CA. May the rescue stop them?"
            yield Question(cause, Topic.CONSENT, text, (answer,))
            return
        if self.inputs.wanted.abilities.follows_manager:  # this also restarts its control plane
            yield Repair.asking(cause, RepairRequest(Deed.RESCUE))
        if not (self.inputs.wanted.issues_certificates or is_after_start):
            yield Repair.asking(cause, APPLY, "Install the new certificates")
        if self.inputs.observed.membership.quorum.holds:
            yield Repair.asking(cause, RepairRequest(Deed.RENEW))
        yield Repair.asking(cause, RepairRequest(Deed.RESCUE))
        if any(no_authority_to_sign(self.inputs)):
            copy = ManualTask(cause, Remedy("If so, import it:", Command("state import FILE")))
            text = "Is there a copy of the state, with the key of a valid CA?"
            yield Question(cause, Topic.STATE, text, (copy, answer))

    def would_stop_majority(self) -> bool:
        """Tell whether a rescue with a new CA would stop a majority of the members at once."""
        steps = rescue_steps(self.inputs, new_authority=True)
        needed = self.inputs.observed.membership.quorum.needed
        return any(isinstance(each, StopMembers) and len(each.members) >= needed for each in steps)

    def rebuilds(
        self, cause: Finding, lost: tuple[str, ...], picture: Picture
    ) -> Iterator[NextStep]:
        """Yield a task if all members are `lost`, and then the questions that lead to a rebuild.

        These name only the lost members that a restore does not leave out by itself: it does that
        to those that were added by hand, and to former voters with a record.
        """
        if self.inputs.wanted.names <= set(lost):
            yield ManualTask(cause, Remedy(ON_NEW_MEMBERS))
        lost = tuple(name for name in lost if name in dict(self.inputs.observed.hosts))
        lost = tuple(x for x in lost if x not in self.gone or picture.member(x).seat is Seat.VOTER)
        yield from rebuild_questions(cause, lost, picture, self.inputs)

    def rebuild_completions(self, cause: Finding, lost: tuple[str, ...]) -> Iterator[NextStep]:
        assert self.restore is not None
        yield finishing_restore(cause, lost, self.restore, self.diagnosis.evidence, self.inputs)

    def unfinished(self) -> Iterator[Remedy]:
        """Yield advice on finishing what other commands have left undone, such as an upgrade."""
        desired = self.diagnosis.evidence.desired
        for operation in self.operations:
            if operation.restore is None:
                yield Remedy(f"The {operation.kind.value} is not finished:", operation.command)
        if desired and not self.operations and not desired.plan.changes_nothing:
            what = "A change is not finished, or the hosts have drifted from it. To finish it:"
            yield Remedy(what, APPLY.command)

    def tasks(
        self, cause: Finding, idle: tuple[str, ...], picture: Picture
    ) -> Iterator[ManualTask]:
        """Yield what a person must do when no repair is left: end a maintenance, or follow a
        finding.

        Yield nothing if only a harmless maintenance is left, or the work of other commands.
        """
        faults = [
            finding
            for finding in faults_in(self.diagnosis)
            if finding.rule not in OF_OTHER_COMMANDS
        ]
        desired = self.diagnosis.evidence.desired
        if desired and self.operations:
            refused = {refusal.code for refusal in desired.plan.refusals}
            faults = [each for each in faults if each.rule not in refused]
        faults += denials_in(self.diagnosis)
        held = sorted(dict(self.diagnosis.evidence.stops).keys() & set(idle))
        members = self.inputs.observed.membership
        is_blocked = set(idle) - set(held) or members.learners or self.inputs.observed.etcd.alarms
        if held and (is_blocked or not members.quorum.holds):
            ready = [name for name in held if picture.member(name).may_have_data]
            if ready:
                start = Remedy(Command("member start {}", ready))
            else:
                start = self.inputs.wanted.manager.way_to(Command("member replace {}", held[0]))
            yield ManualTask(cause, Remedy("End the maintenance first:", start))
        elif faults or is_blocked:
            cause = cause if is_blocked else faults[0]
            look = "Look for the cause: " + Command("logs MEMBER")
            yield ManualTask(cause, unless_circular(cause.remedy, look))
