"""Finds what a plan does besides a repair: it may apply edits, upgrade, or change users."""

from collections.abc import Iterable
from copy import replace

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.next_step import REPAIR, Topic
from etcdpilot.model.plans.plans import Plan, PlanningInput, Refusal
from etcdpilot.model.repair_picture import Cure, Move
from etcdpilot.model.state.generations import SettingChange
from etcdpilot.model.steps.consumer_steps import UpdateConsumer
from etcdpilot.model.steps.member_steps import RemoveMember
from etcdpilot.model.steps.step_facts import Trait
from etcdpilot.model.steps.steps import InstallBinaries, Step, WriteFiles, changes_running_member
from etcdpilot.planning.checks.file_differences import setting_lines
from etcdpilot.planning.checks.general_checks import plan_of
from etcdpilot.planning.checks.outdated import edit_lines
from etcdpilot.planning.checks.running_releases import running_releases
from etcdpilot.planning.converge.member_changes import voting
from etcdpilot.planning.converge.user_changes import user_warnings
from etcdpilot.planning.converge.watch_restarts import watch_warnings, without_watch_restarts

ACCESS = "`repair` changes no users or roles."


def configures(plan: Plan) -> bool:
    """Tell whether the plan writes etcd settings, or changes a running member."""
    steps = plan.bare_steps
    for step in steps:
        if not isinstance(step, WriteFiles) or step.is_for_timers:
            continue
        for _, files in step.files:
            if any(setting_lines(file) for file in files):
                return True
    return any(map(changes_running_member, steps))


def unfinished_change(plan: Plan, inputs: PlanningInput, move: Move) -> Refusal | None:
    """Refuse a repair whose plan would also finish an upgrade, or remove a member that works.

    Only members outside the `move` count, and a rebuild is never refused.
    """
    running = {name: str(release) for name, release in running_releases(inputs.observed).items()}
    others = set(voting(inputs.observed)) - set(move.members)
    staying = {as_hex(entry.id) for name, entry in inputs.entries.items() if name in others}
    if move.cure is Cure.REBUILD:
        return None
    for step in plan.bare_steps:
        upgrades = isinstance(step, InstallBinaries) and any(
            running.get(name, step.version) != step.version
            for name in step.members
            if name not in move.members
        )
        if upgrades or (isinstance(step, RemoveMember) and step.member_id in staying):
            what = "This repair would also finish another change."
            remedy = Remedy("To do both:", Command("apply"))
            facts = {"topic": Topic.CONSENT.value}
            return Refusal(what, f"It would {step.title}.", remedy, "REF-001", facts=facts)
    return None


def edit_refusal(edits: Iterable[SettingChange], by_hand: Remedy) -> Refusal:
    """Build the refusal of a repair that would also apply pending edits of the cluster file."""
    lines = list(edit_lines(edits))
    return Refusal(
        "This repair would also apply edits of the cluster file that were never applied.",
        "\n".join(lines),
        Remedy(
            "To repair without them, revert them in the cluster file, and run:",
            replace(REPAIR, again=True),
            "To repair and apply them:",
            by_hand,
        ),
        "REF-001",
        facts={"topic": Topic.CONSENT.value, "edits": lines},
    )


def changes_access(step: Step) -> bool:
    """Tell whether a step changes etcd's users, roles or authentication."""
    return Trait.FOLLOWS_AUTH in step.traits


def without_user_changes(plan: Plan, inputs: PlanningInput, by_hand: Remedy) -> Plan:
    """Remove the steps for users and roles from a repair's plan.

    The plan is refused instead if no other step is left, or if a restart or a consumer's update
    follows them, which may need them. `by_hand` is the advice in that refusal.
    """
    steps = plan.bare_steps
    changes = list(filter(changes_access, steps))
    if not changes:
        return plan
    obsolete = [*user_warnings(inputs, steps), *watch_warnings(inputs, steps)]
    steps = without_watch_restarts(steps)
    kept = [each for each in steps if not changes_access(each)]
    later = steps[steps.index(changes[0]) :]
    is_needed = any(
        isinstance(step, UpdateConsumer) or Trait.PAUSES_MEMBER in step.traits for step in later
    )
    if is_needed or all(Trait.SWITCHES_FAILOVER in each.traits for each in kept):
        refusal = Refusal(
            f"Users or roles differ from the cluster file. {ACCESS}",
            "\n".join(f"The cluster file asks to {each}." for each in changes),
            Remedy("Write what should stay into `auth` in the cluster file. Then run:", by_hand),
            "REF-001",
            facts={"topic": Topic.CONSENT.value},
        )
        return plan.refused(refusal)
    warnings = (each for each in plan.warnings if each not in obsolete)
    as_planned = replace(inputs, observed=replace(inputs.observed, membership=plan.start))
    return replace(
        plan_of(as_planned, kept),
        warnings=(*warnings, f"{ACCESS} They stay as they are."),
        changes=plan.changes,
        new_client_urls=plan.new_client_urls,
        continues=plan.continues,
    )
