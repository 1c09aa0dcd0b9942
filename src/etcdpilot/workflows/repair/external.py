"""Chooses the next step for a cluster without a cluster file.

The smallest change comes first: the edits that findings carry, then what etcd's API allows, and an
adoption only for faults that need it.
"""

from __future__ import annotations

import posixpath
from collections.abc import Collection, Iterable, Iterator, Sequence

from etcdpilot.diagnosing.pod_faults import chart_advice, is_under_repair, needs_volumes
from etcdpilot.diagnosing.start_faults import failed_members
from etcdpilot.etcd.cluster_connection import ClientConfig
from etcdpilot.model.advice import REPAIR_ON_HOSTS, Advice, AdvisedEdit, Command, Remedy
from etcdpilot.model.edits import AccessEdit, Rejoin, ServiceEdit, member_edits, spec_edits
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.next_step import ManualTask, NextStep, Question, Repair, Topic
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.reports.certificate_rows import is_blocking
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.spec.managers import Kubeadm
from etcdpilot.workflows.change.plan_loop import plan_if_allowed, require_no_refusals
from etcdpilot.workflows.commands.table import open_change
from etcdpilot.workflows.context.cluster_context import open_external
from etcdpilot.workflows.members.in_place import preview_correction, unfinished_edits
from etcdpilot.workflows.repair.candidates import (
    FULL,
    question_about_history,
    unmounted_under_member,
)
from etcdpilot.workflows.repair.containers import SEPARATE, larger_quota, rebuild_of
from etcdpilot.workflows.repair.lost_hosts import probed_external

REPAIR = Command("repair")  # as the command of a step: an adoption, or work on volumes
BY_API = ("recover nospace", "defrag", "member update", "member promote")
WITH_FILE = ("repair", "adopt", "recover quorum", "recover data", "restore", "pki rescue")
NO_LOGIN = "AUTH-004"
STUCK_LEARNER = "CLU-007"
ABSENT = ("CLU-004", "CLU-006")
OF_WHOLE_CLUSTER = ("CLU-001", "CLU-002", "DATA-019")  # separate histories, another release
INTERRUPTED = Finding("TOOL-001", Severity.ERROR, "cluster", "A repair was interrupted.")
OWN_FILE = Remedy("If etcdpilot manages it, name its cluster file:", Command("repair -f FILE"))
MORE_ACCESS = Remedy(
    "To start and correct members, etcdpilot needs SSH access to the hosts of all of them:",
    REPAIR_ON_HOSTS,
)


async def next_external_step(
    config: ClientConfig, diagnosis: Diagnosis, tried: Collection[Repair] = ()
) -> NextStep | None:
    """Return None if nothing needs a repair. The repairs in `tried` have not helped."""
    rebuild = rebuild_of(config.installed)
    if is_under_repair(diagnosis.evidence) or (rebuild and await rebuild.unfinished()):
        return Repair(INTERRUPTED, Remedy("Finish it:", REPAIR), REPAIR)
    if unmounted := unmounted_under_member(diagnosis):
        return ManualTask(unmounted, Remedy(f"Follow the finding {unmounted.rule}."))
    faults = [x for x in diagnosis.findings if x.severity.is_bad or x.rule == STUCK_LEARNER]
    if not faults and not unfinished_edits(config):
        return None
    faults = sorted(faults, key=lambda each: each.rule != NO_LOGIN) or [INTERRUPTED]
    in_vain = [(each.command, each.remedy.edits) for each in tried]
    obstacle = Remedy()
    for step in candidates(config, diagnosis, faults):
        repair = step.answers[-1] if isinstance(step, Question) else step
        assert isinstance(repair, Repair)
        if (repair.command, repair.remedy.edits) in in_vain:
            continue
        if repair.command == REPAIR:
            return step
        try:
            plan = await plan_of_repair(config, repair)
            require_no_refusals(plan)
            if plan.steps and isinstance(step, Question) and step.topic is Topic.LOST_HOST:
                return await probed_external(step, diagnosis.evidence)
            if plan.steps:
                return step
        except EtcdpilotError as error:
            obstacle = obstacle or Remedy(f"{error.what} {error.why}", error.advice)
    if rebuild and faults[0].rule in FULL:
        obstacle = Remedy(obstacle, larger_quota(diagnosis.evidence))
    obstacle = Remedy(obstacle, chart_advice(diagnosis.evidence, is_full=faults[0].rule in FULL))
    lacks_hosts = len(config.installed) < max(diagnosis.quorum.voters, 1)
    access = MORE_ACCESS if lacks_hosts and diagnosis.evidence.manager.allows_repair else None
    follow = f"Follow the finding {faults[0].rule} of {faults[0].where}."
    return ManualTask(faults[0], Remedy(follow, obstacle, OWN_FILE if is_ours(config) else access))


async def plan_of_repair(config: ClientConfig, repair: Repair) -> Plan:
    if repair.command is None:
        return await preview_correction(config, member_edits(repair.remedy))
    async with open_change(repair.command, None) as change, open_external(config) as context:
        return await plan_if_allowed(context, change)


def candidates(
    config: ClientConfig, diagnosis: Diagnosis, faults: Sequence[Finding]
) -> Iterator[Repair | Question]:
    is_allowed = diagnosis.evidence.manager.allows_repair
    has_hosts = is_allowed and bool(config.installed) and not is_ours(config)
    editable = [each for each in faults if has_hosts and member_edits(each.remedy)]
    in_containers = any(each.engine for each in config.installed)
    # In containers, the user changes the options.
    editable = [each for each in editable if not in_containers or keeps_options(each)]
    certain = [x for x in editable if not any(edit.is_guess for edit in member_edits(x.remedy))]
    if begun := unfinished_edits(config):  # a member gets no other edit until these are made
        yield Repair(INTERRUPTED, Remedy("Finish the corrections:", REPAIR, edits=begun))
    if edits := [edit for each in certain for edit in member_edits(each.remedy)]:
        remedy = Remedy("Correct and start the members in place:", REPAIR, edits=edits)
        yield Repair(certain[0], remedy)
    for fault in faults:
        if fault in editable and fault not in certain:
            yield question_about_guess(fault)
        for command in Remedy(fault.remedy).commands[:1]:
            if command.verb in BY_API and not command.placeholders:
                yield Repair(fault, Remedy("Repair it through etcd's API:", command), command)
        if fault.rule in FULL:
            yield question_about_history(fault)
    if rebuild_of(config.installed) and needs_rebuild(diagnosis, faults):
        yield Repair(faults[0], Remedy("Rebuild it from the data that is left:", REPAIR), REPAIR)
    is_split = any(each.rule in SEPARATE for each in faults)
    if faults[0].rule != NO_LOGIN and needs_volumes(diagnosis.evidence, is_split=is_split):
        yield Repair(faults[0], Remedy("Compare the volumes, and repair them:", REPAIR), REPAIR)
    if has_hosts and not in_containers and needs_adoption(diagnosis, faults):
        yield Repair(faults[0], Remedy("Adopt the cluster, and repair it:", REPAIR), REPAIR)
    if diagnosis.quorum.holds and is_allowed:
        reached = {each.name for each in config.installed}
        reached |= {each.name for each in failed_members(diagnosis.evidence)}
        unseen = {each.name for each in diagnosis.evidence.members} - reached
        absent = (each for each in faults if each.rule in ABSENT and each.where in unseen)
        yield from map(question_about_host, absent)


def is_ours(config: ClientConfig) -> bool:
    for member in config.installed:
        folders = {"/etc/etcd", *(posixpath.dirname(each.path) for each in member.files)}
        if any("etcdpilot.json" in member.machine.names(each) for each in folders):
            return True
    return False


def keeps_options(fault: Finding) -> bool:
    return all(isinstance(each, AccessEdit | ServiceEdit) for each in member_edits(fault.remedy))


def needs_rebuild(diagnosis: Diagnosis, faults: Sequence[Finding]) -> bool:
    """Tell whether the containers have separate histories, or too few have data for a quorum."""
    failed, installed = failed_members(diagnosis.evidence), diagnosis.evidence.installed
    if diagnosis.quorum.holds or faults[0].rule == NO_LOGIN:
        return len(installed) > 1 and any(each.rule in SEPARATE for each in faults)
    has_data = not all(each.is_empty for each in failed)
    lacking = sum(each.is_spoiled or (each.is_empty and has_data) for each in failed)
    voters = max([len(installed), *(each.data.voters for each in failed)])
    return len(installed) - lacking <= voters // 2


def needs_adoption(diagnosis: Diagnosis, faults: Sequence[Finding]) -> bool:
    if faults[0].rule == NO_LOGIN:  # the members may have a quorum, and only hide it
        return False
    verbs = {command.verb for each in faults for command in Remedy(each.remedy).commands}
    is_large = any(each.rule in OF_WHOLE_CLUSTER or is_blocking(each) for each in faults)
    managers = (each.manager for each in diagnosis.evidence.installed)
    is_parked = any(isinstance(each, Kubeadm) and each.parked for each in managers)
    if is_large or is_parked or verbs.intersection(WITH_FILE):
        return True
    lacks_data = any(each.is_spoiled for each in failed_members(diagnosis.evidence))
    return lacks_data and not diagnosis.quorum.holds


def question_about_guess(fault: Finding) -> Question:
    edits = Remedy(fault.remedy).edits
    command = Command("apply") if spec_edits(fault.remedy) else None
    answers = (Repair(fault, Remedy(wording_of(edits), command, edits=edits), command),)
    wording = Remedy(answers[0].remedy, "To answer, run:", REPAIR)
    if any(isinstance(each, Rejoin) and each.is_guess for each in edits):
        text = f"{fault.where} may have writes that the others lack. Do you accept their loss?"
        return Question(fault, Topic.DATA_LOSS, text, answers, wording)
    text = "This correction is a guess. Is it right?"
    return Question(fault, Topic.CONSENT, text, answers, wording)


def wording_of(edits: Iterable[AdvisedEdit]) -> Remedy:
    """Word edits that `repair` makes itself, so without commands to copy. Plans show the starts."""
    lines: list[Advice] = []
    for edit in dict.fromkeys(edits):
        if isinstance(edit, AccessEdit):
            lines += [f"Runs `{each}`{edit.target.on_host}." for each in map(str, edit.commands)]
        elif not isinstance(edit, ServiceEdit):
            lines.append(edit.wording)
        elif edit.is_guess:
            verb = "Unmasks and starts" if edit.unmasks else "Starts"
            lines.append(f"{verb} {edit.target.name}{edit.target.on_host}.")
    return Remedy(*lines)


def question_about_host(fault: Finding) -> Question:
    remove = Command("member remove {}", fault.where)
    start = ManualTask(fault, Remedy("If not, start the member. That loses nothing.", MORE_ACCESS))
    give_up = Repair(fault, Remedy("If so, remove it. The others keep the data:", remove), remove)
    text = f"Is the host of {fault.where} gone for good?"
    return Question(fault, Topic.LOST_HOST, text, (start, give_up))
