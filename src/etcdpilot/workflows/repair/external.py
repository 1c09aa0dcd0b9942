"""Is the platform of a repair for members that somebody else runs."""

from __future__ import annotations

import posixpath
from collections.abc import Iterable, Iterator, Sequence

from etcdpilot.diagnosing.start_faults import failed_members
from etcdpilot.etcd.cluster_connection import ClientConfig
from etcdpilot.model.advice import REPAIR_ON_HOSTS, Advice, AdvisedEdit, Command, Remedy
from etcdpilot.model.edits import AccessEdit, Rejoin, ServiceEdit, member_edits, spec_edits
from etcdpilot.model.findings import Finding
from etcdpilot.model.next_step import (
    ACCEPT_GUESS,
    ACCEPT_LOSS,
    REPAIR,
    ManualTask,
    NextStep,
    Question,
    Repair,
    Topic,
)
from etcdpilot.model.repair_picture import Move, Picture
from etcdpilot.model.reports.certificate_rows import is_blocking
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.spec.managers import Kubeadm
from etcdpilot.workflows.members.in_place import unfinished_edits
from etcdpilot.workflows.repair.interface import Attempts, ForeignCluster, RepairPlatform, RepairRun
from etcdpilot.workflows.repair.lost_hosts import probed_external
from etcdpilot.workflows.repair.next_step import next_step
from etcdpilot.workflows.repair.symptoms import picture_with, unmounted_under_member

BY_API = ("recover nospace", "defrag", "member update", "member promote")
WITH_FILE = ("repair", "adopt", "recover quorum", "recover data", "restore", "pki rescue")
NO_LOGIN = "AUTH-004"
STUCK_LEARNER = "CLU-007"
ABSENT = ("CLU-004", "CLU-006")
OF_WHOLE_CLUSTER = ("CLU-001", "CLU-002", "DATA-019")  # separate histories, another release
ADOPTION = (
    "This repair needs an adoption. Under systemd, members that get new files run etcdpilot's unit "
    "and binaries from then on, with the same options. Replaced files are kept as "
    "*.before-etcdpilot. Manifests of kubeadm are not edited. It may stop, change and start "
    "the members on all these hosts, also on those that you have not named: {}."
)
OWN_FILE = Remedy("If etcdpilot manages it, name its cluster file:", Command("repair -f FILE"))
MORE_ACCESS = Remedy(
    "To start and correct members, etcdpilot needs SSH access to the hosts of all of them:",
    REPAIR_ON_HOSTS,
)


async def foreign_step(
    cluster: ForeignCluster, diagnosis: Diagnosis, attempts: Attempts
) -> tuple[RepairPlatform, NextStep | None]:
    platform = ForeignMembers(cluster, diagnosis, attempts)
    if unmounted := unmounted_under_member(diagnosis):
        return platform, ManualTask(unmounted, Remedy(f"Follow the finding {unmounted.rule}."))
    if not platform.faults and not unfinished_edits(cluster.config):
        return platform, None
    step = await next_step(platform, attempts)
    if isinstance(step, Question) and step.topic is Topic.LOST_HOST:
        step = await probed_external(step, diagnosis.evidence)
    return platform, step


class ForeignMembers:
    machine = "host"

    def __init__(self, cluster: ForeignCluster, diagnosis: Diagnosis, attempts: Attempts) -> None:
        self.cluster, self.diagnosis = cluster, diagnosis
        self.faults = [
            x for x in diagnosis.findings if x.severity.is_bad or x.rule == STUCK_LEARNER
        ]
        self.picture = picture_with(diagnosis, ())

    def ways(self, move: Move, picture: Picture) -> Iterator[NextStep]:
        raise NotImplementedError

    async def would_help(self, repair: Repair) -> bool:
        raise NotImplementedError

    async def carry_out(self, repair: Repair, run: RepairRun) -> None:
        raise NotImplementedError


def is_ours(config: ClientConfig) -> bool:
    for member in config.installed:
        folders = {"/etc/etcd", *(posixpath.dirname(each.path) for each in member.files)}
        if any("etcdpilot.json" in member.machine.names(each) for each in folders):
            return True
    return False


def keeps_options(fault: Finding) -> bool:
    return all(isinstance(each, AccessEdit | ServiceEdit) for each in member_edits(fault.remedy))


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
    may_lose = any(isinstance(each, Rejoin) and each.is_guess for each in edits)
    remedy = Remedy(wording_of(edits), command, edits=edits)
    answers = (
        Repair(fault, remedy, command, options=(ACCEPT_LOSS if may_lose else ACCEPT_GUESS,)),
    )
    wording = Remedy(answers[0].remedy, "To answer, run:", REPAIR)
    if may_lose:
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
