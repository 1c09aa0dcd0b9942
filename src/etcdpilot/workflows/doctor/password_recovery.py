"""`recover password`: gives root the password in the state directory."""

from pathlib import Path

from etcdpilot.diagnosing.members.by_hand import OneStart, new_root_password
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import ClusterFailed, EtcdpilotError, Refused, SpecError
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.reports.depth import Depth
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.spec.users import ROOT
from etcdpilot.model.steps.user_steps import SetRootPassword
from etcdpilot.observing.members.etcd_users import ask_whether_enabled, is_refused_as_root
from etcdpilot.observing.state_reading import remember
from etcdpilot.planning.commands.root_password_plan import ANYWAY, root_password_plan
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.user_passwords import password_record
from etcdpilot.workflows.change.change_interface import Change, ChangeOutcome, Goal
from etcdpilot.workflows.change.planning_input import look
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.doctor.diagnose import diagnose


def password_recovery(*, may_interrupt: bool) -> Change:
    """Return the change of `recover password`, which sets root's password in a managed cluster.

    `may_interrupt` waives the check that refuses an interruption of the service.
    """

    async def plan(context: ClusterContext) -> Plan:
        """Ask whether authentication is enabled and refuses our login as root, and plan by that."""
        inputs = await look(context, remember(context.state, context.identity))
        is_enabled = await ask_whether_enabled(context.connection) is not False
        is_refused = is_enabled and await is_refused_as_root(context.connection)
        return root_password_plan(
            inputs, context.waived, is_enabled=is_enabled, is_refused=is_refused
        )

    waived = frozenset({ANYWAY} if may_interrupt else ())
    return Change("recover password", plan=plan, waived=waived, goal=Goal.KEEP_HEALTHY)


async def steps_by_hand(cluster: Cluster) -> EtcdpilotError:
    """Diagnose an external cluster, and return the error that says how to set root's password.

    etcdpilot cannot set it there. See `password_refusal` for the cases.
    """
    async with cluster.open(needs_members=False) as context:
        diagnosis = await diagnose(context, Depth.HOSTS)
    return password_refusal(diagnosis.evidence)


def password_refusal(evidence: ClusterEvidence) -> EtcdpilotError:
    """Return the error with which `recover password` ends for an external cluster.

    It says so if no member answers, authentication is off, or the members run in pods. Otherwise it
    has the manual steps for one running member, preferably one whose host was read.
    """
    running = [each for each in evidence.members if each.answers or each.denied]
    if not running:
        return ClusterFailed(
            "No member answers, and a password can only be set with a quorum.",
            remedy=Remedy("To see the cause, and what to do:", Command("doctor")),
        )
    if evidence.auth_enabled is False:
        return SpecError("Authentication is not enabled, so root needs no password.")
    if evidence.pods is not None:
        return Refused(
            "etcdpilot cannot set the password of root in pods that it does not manage.",
            why="A chart may have put a new random password into the Secret, while etcd has kept the first one.",
            remedy="Look for the first one in earlier revisions of the release, and in the settings of the clients.",
            code="REF-009",
        )
    member = max(running, key=lambda each: bool(OneStart.of(each, evidence).directory))
    return Refused(
        "The password of root can only be set on the host of a member, and etcdpilot does not manage the hosts.",
        remedy=new_root_password(member, evidence),
        code="REF-010",
    )


def place_of_new_password(outcome: ChangeOutcome, state: Path) -> str | None:
    """Return where the state keeps root's new password, or None if the change has set none."""
    is_set = any(isinstance(each.step, SetRootPassword) for each in outcome.last.steps)
    return StateFolder(state).places.of(password_record(ROOT).name) if is_set else None
