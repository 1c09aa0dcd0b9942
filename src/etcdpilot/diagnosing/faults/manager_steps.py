"""Words the start of members that do not work, in the commands of whatever manages them.

A rule states what must change, as edits. How a member then runs with them is worded here, so that
no rule asks which manager it has, and no later pass has to translate its advice.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from etcdpilot.diagnosing.cluster_state import is_on
from etcdpilot.diagnosing.wording.option_edits import with_edits
from etcdpilot.model.advice import Act, Command, Remedy
from etcdpilot.model.edits import FileEdit, MemberEdit
from etcdpilot.model.facts import DOWN, OBSTRUCTED, Fix
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.spec.embedded_etcd import K3s, Rancher
from etcdpilot.model.spec.managers import Kubeadm

if TYPE_CHECKING:
    from etcdpilot.model.reports.member_view import MemberView


def on_host(member: MemberView) -> str:
    return f"On {member.location.host}" if member.location.host else "On this machine"


def start_steps(
    member: MemberView,
    evidence: ClusterEvidence,
    edits: Sequence[MemberEdit] = (),
    *,
    is_edited: bool = False,
) -> Fix:
    """Word the start of a member that does not work, after these edits.

    `is_edited`: a person changes its files first, in a way that no edit states.
    """
    from etcdpilot.model.spec.other_managers import Supervisord  # `status` has to be quick

    manager = evidence.manager_of(member.location.name)
    is_edited |= any(isinstance(each, FileEdit) for each in edits)
    is_forced = is_on(member.location.options, "force-new-cluster")
    if member.location.log.container and (is_edited or is_forced):
        return Fix(with_edits(manager, edits))
    examination = member.examination
    if isinstance(manager, Supervisord) and examination.idle_manager:
        if unit := examination.supervisor_unit:
            return Fix(Command.shell("systemctl restart {}", unit).doing(Act.START))
        return Fix(Command.shell("supervisord -c {}", manager.config).doing(Act.START))
    if isinstance(manager, Supervisord) and (is_edited or examination.has_pending_edit):
        return Fix(manager.with_changes)
    if isinstance(manager, Kubeadm) and not (manager.parked or evidence.managed):
        # It probably runs, and waits for its back-off or for an API server.
        return Fix(Command.shell("systemctl restart {}", manager.unit).doing(Act.START))
    steps = unit_start(member, evidence, is_edited=is_edited)
    return Fix(steps, ailment=OBSTRUCTED if evidence.managed else None)


def unit_start(member: MemberView, evidence: ClusterEvidence, *, is_edited: bool) -> Remedy:
    """Word a start under systemd, which may have given up on the unit, or have its old files."""
    unit = member.examination.unit
    reload = Command.shell("systemctl daemon-reload") if unit.properties else reloading(member)
    has_given_up = unit.restarts > 1 or unit.properties.get("Result") == "start-limit-hit"
    reset = Command.shell("systemctl reset-failed {}", member.location.log.unit)
    return Remedy(
        reload if is_edited or unit.needs_reload else None,
        reset if has_given_up and not evidence.managed else None,
        start(member, evidence),
    )


def start(member: MemberView, evidence: ClusterEvidence) -> Command:
    """Return the command that starts a member. Without a quorum, a plain start would not return."""
    if evidence.managed:
        return DOWN.command
    if member.examination.unit.properties and (member.examination.runs or not member.is_supported):
        unit, names = member.location.log.unit, [member.name]
        return Command.shell("systemctl restart --no-block {}", unit).doing(Act.RESTART, on=names)
    manager = evidence.manager_of(member.location.name)
    if isinstance(manager, K3s | Rancher) and not member.is_supported:
        return manager.start_without_waiting
    return manager.start


def reloading(member: MemberView) -> Command | None:
    is_unit = member.location.where.endswith(".service")
    return Command.shell("systemctl daemon-reload") if is_unit else None
