"""Finds what a plan does besides a repair: it may apply edits of the cluster file, or change users.

An edit counts if it was never applied, if the steps would carry it out, and if it is not the cure.
What an interrupted command had begun is recorded as applied, so a repair may finish it.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from etcdpilot.model.advice import Remedy
from etcdpilot.model.etcd.answers import AlarmType
from etcdpilot.model.member_refs import plain_name
from etcdpilot.model.next_step import REPAIR, Topic
from etcdpilot.model.plans.plans import Plan, PlanningInput, Refusal
from etcdpilot.model.spec.files import Text
from etcdpilot.model.state.generations import AppliedFile, SettingChange
from etcdpilot.model.steps.consumer_steps import UpdateConsumer
from etcdpilot.model.steps.step_facts import Trait
from etcdpilot.model.steps.steps import InstallBinaries, Step, WriteFiles, changes_running_member
from etcdpilot.model.steps.timer_steps import StopTimers
from etcdpilot.planning.checks.applied_files import edit_lines, essential
from etcdpilot.planning.checks.data import crashing_members
from etcdpilot.planning.checks.files import lasting_lines, setting_lines
from etcdpilot.planning.checks.general_checks import plan_of
from etcdpilot.planning.checks.last_runs import releases
from etcdpilot.planning.converge.services import differing_options
from etcdpilot.planning.converge.users import user_warnings

VERSION = "etcd.version"
ENTRY = re.compile(r"members(\[[^]]*\])?")
ADDRESS = re.compile(r"members\[([^]]*)\]\.(host|.*(address|urls|port)(\[.*)?)")
WITHOUT_STEPS = re.compile(r"(upkeep|state|backup(?!\.on-members))\b")
OF_CERTIFICATES = re.compile(r"tls\.|.*extra-names")
ACCESS = "`repair` changes no users or roles."


def edits_without_record(inputs: PlanningInput) -> Iterator[SettingChange]:
    """Yield the settings that no member has, for a cluster file that was never applied."""
    present = set(releases(inputs).values())
    if present and inputs.wanted.version and inputs.wanted.version not in present:
        yield SettingChange(VERSION, str(min(present)), str(inputs.wanted.version))
    running = (x for x, host in inputs.observed.with_hosts(inputs.wanted.members) if host.runs)
    differing = [set(differing_options(inputs, each.name)) for each in running]
    for option in sorted(set.intersection(*differing) if differing else ()):
        yield SettingChange(f"the option {option}", None, "")


def needless_edits(
    edits: Sequence[SettingChange], applied: AppliedFile | None, inputs: PlanningInput
) -> list[SettingChange]:
    """Leave out the edits that cure a fault, and those that never lead to a step."""
    last_change = {each.key for x in applied.changes[-1:] for each in x} if applied else set()
    has_failed = inputs.recorded.rollout is not None or bool(crashing_members(inputs))
    is_full = any(each.type is AlarmType.NOSPACE for each in inputs.observed.etcd.alarms)
    members = inputs.observed.membership
    working = set(map(plain_name, members.voters - members.unusable.keys()))

    def is_cure(key: str) -> bool:
        if address := ADDRESS.fullmatch(key):
            return address[1] not in working
        return (has_failed and key in last_change) or (is_full and "quota" in key)

    return [x for x in essential(edits) if not (WITHOUT_STEPS.match(x.key) or is_cure(x.key))]


def applies_any(plan: Plan, edits: Sequence[SettingChange], inputs: PlanningInput) -> bool:
    """Tell whether the steps would carry out one of these edits."""
    steps = [each.step for each in plan.steps]
    files = [
        x for step in steps if isinstance(step, WriteFiles) for _, on in step.files for x in on
    ]
    configures = any(map(setting_lines, files)) or any(map(changes_running_member, steps))
    configures = configures and has_other_settings(inputs)
    installs = {step.version for step in steps if isinstance(step, InstallBinaries)}
    entries = tuple(each.key for each in edits if ENTRY.fullmatch(each.key))

    def is_applied(key: str) -> bool:
        if key == VERSION:
            has_other = bool(set(releases(inputs).values()) - {inputs.wanted.version})
            return has_other and (configures or str(inputs.wanted.version) in installs)
        if key.startswith(entries):
            return changes_members(plan)
        if key.startswith("consumers"):
            return any(isinstance(step, UpdateConsumer) for step in steps)
        if key.startswith("backup"):
            stops_timers = any(isinstance(step, StopTimers) for step in steps)
            return stops_timers or any(map(setting_lines, files))
        if key.startswith("auth"):  # users are judged by their steps, but this may be an option
            return configures and key == "auth.enabled"
        certifies = any(not isinstance(file.content, Text) for file in files)
        return configures or (certifies and bool(OF_CERTIFICATES.match(key)))

    return any(is_applied(each.key) for each in edits)


def changes_members(plan: Plan) -> bool:
    """Tell whether a new name joins, or a member leaves that works."""
    before = set(map(plain_name, plan.start.names))
    after = set(map(plain_name, plan.steps[-1].leaves.names)) if plan.steps else before
    return bool(after - before or before - after - set(map(plain_name, plan.start.unusable)))


def has_other_settings(inputs: PlanningInput) -> bool:
    """Tell whether the hosts differ from the cluster file. A restore applies edits unrecorded."""
    configured = [
        (file, there.text)
        for member, host in inputs.observed.with_hosts(inputs.wanted.members)
        for file in inputs.files[member.name]
        if setting_lines(file) and (there := host.file(file.path))
    ]
    has_other_release = set(releases(inputs).values()) - {inputs.wanted.version}
    has_other_files = any(setting_lines(file) != lasting_lines(text) for file, text in configured)
    return has_other_files or bool(has_other_release) or not configured


def edit_refusal(edits: Iterable[SettingChange], by_hand: Remedy) -> Refusal:
    lines = list(edit_lines(edits))
    return Refusal(
        "This repair would also apply edits of the cluster file that were never applied.",
        "\n".join(lines),
        Remedy(
            "To repair without them, take them back in the cluster file, and run:",
            replace(REPAIR, again=True),
            "To repair and apply them:",
            by_hand,
        ),
        "REF-001",
        facts={"topic": Topic.CONSENT.value, "edits": lines},
    )


def changes_access(step: Step) -> bool:
    return Trait.FOLLOWS_AUTH in step.traits


def without_user_changes(plan: Plan, inputs: PlanningInput, by_hand: Remedy) -> Plan:
    """Leave out the steps for users and roles. Refuse if no other is left, or one needs them."""
    steps = [each.step for each in plan.steps]
    changes = list(filter(changes_access, steps))
    if not changes:
        return plan
    kept = [each for each in steps if not changes_access(each)]
    later = steps[steps.index(changes[0]) :]
    is_needed = any(isinstance(x, UpdateConsumer) or Trait.PAUSES_MEMBER in x.traits for x in later)
    if is_needed or all(Trait.SWITCHES_FAILOVER in each.traits for each in kept):
        refusal = Refusal(
            f"Users or roles differ from the cluster file. {ACCESS}",
            "\n".join(f"The cluster file asks to {each}." for each in changes),
            Remedy("Write what should stay into `auth` in the cluster file. Then run:", by_hand),
            "REF-001",
            facts={"topic": Topic.CONSENT.value},
        )
        return replace(plan, refusals=(refusal,))
    obsolete = list(user_warnings(inputs, steps))
    warnings = (each for each in plan.warnings if each not in obsolete)
    as_planned = replace(inputs, observed=replace(inputs.observed, membership=plan.start))
    return replace(
        plan_of(as_planned, kept),
        warnings=(*warnings, f"{ACCESS} They stay as they are."),
        changes=plan.changes,
        new_client_urls=plan.new_client_urls,
        continues=plan.continues,
    )
