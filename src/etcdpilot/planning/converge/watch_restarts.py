"""Ends the watches of clients that lose their access, by a rolling restart.

etcd checks permissions only when a watch begins, and has no request that ends the watches of
others. Taking the access never waits for that restart: if it is not safe now, the plan leaves it
out, and the members stay in the record of open watches.
"""

from collections.abc import Iterator, Sequence
from copy import replace

from etcdpilot.model.advice import Advice, Remedy
from etcdpilot.model.plans.plans import PlanningInput
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.membership import Membership
from etcdpilot.model.state.recorded_state import OpenWatches, how_to_end
from etcdpilot.model.steps.certificate_steps import RevokeCertificates
from etcdpilot.model.steps.member_steps import MoveLeader
from etcdpilot.model.steps.step_facts import Trait, has_step, hosts_with_trait, membership_after
from etcdpilot.model.steps.steps import InstallBinaries, RestartMember, Step
from etcdpilot.model.steps.user_steps import DisableAuthentication, takes_access
from etcdpilot.planning.checks.general_checks import OptOuts, plan_of
from etcdpilot.planning.converge.member_changes import hand_over, leader_last
from etcdpilot.planning.converge.service_order import files_when_restarted, restarts_alone
from etcdpilot.platforms.platform_registry import platform_of

ENDS_WATCHES = "that ends the watches of clients which have lost their access"


def open_watches(inputs: PlanningInput) -> OpenWatches | None:
    """Return the recorded open watches, without the members that are seen to have ended theirs."""
    recorded = inputs.recorded.open_watches
    if recorded is None:
        return None
    return recorded.without([name for name in recorded.members if has_ended(name, inputs)])


def has_ended(name: str, inputs: PlanningInput) -> bool:
    """Tell whether the process that this member had when access was taken is known to be gone.

    If that process could not be read then, the age of the present one decides. It does not depend
    on a difference between the clocks.
    """
    watches, host = inputs.recorded.open_watches, inputs.observed.reachable.get(name)
    assert watches is not None
    if name not in inputs.wanted.names | inputs.wanted.former_names:
        return True  # etcd exits when its member is removed
    if host is None or host.silent_node:
        return False
    if not host.runs:
        return not inputs.observed.membership.is_voting(name)
    if mark := dict(watches.processes)[name]:
        return platform_of(inputs.wanted).process_mark(host) != mark
    age = host.machine.clock - host.started
    return bool(host.started) and age < (inputs.now - watches.since).total_seconds()


def with_watches_ended(
    inputs: PlanningInput,
    steps: Sequence[Step],
    *,
    resumes: bool = False,
    without: OptOuts | None = None,
) -> tuple[Step, ...]:
    """Append a rolling restart if these steps take access away, unless that restart is not safe.

    Members that start after the last such step anyway do not restart twice. With `resumes`, a
    restart that an earlier command has left open is appended too. `without` are the opt-outs of
    the plan.
    """
    after = membership_after(steps, inputs.observed.membership)
    names = [
        name
        for name in members_with_watches(inputs, steps, resumes=resumes)
        if after.is_voting(name)
        and name in inputs.wanted.names.intersection(inputs.observed.reachable)
    ]
    if not names or after.quorum.tolerance < 1:
        return tuple(steps)
    with_restarts = (*steps, *restart_steps(inputs, steps, names))
    if plan_of(inputs, with_restarts, without=without).refusals:
        return tuple(steps)
    return with_restarts


def members_with_watches(
    inputs: PlanningInput, steps: Sequence[Step], *, resumes: bool
) -> list[str]:
    """Name the members that may serve a watch without access after these steps."""
    if not inputs.has_formed:
        return []
    earlier = open_watches(inputs) if resumes else None
    names = set(earlier.members if earlier else ())
    membership = inputs.observed.membership
    for step in steps:
        if isinstance(step, DisableAuthentication) and not is_revoking(inputs, steps):
            return []
        membership = step.after(membership)
        if isinstance(step, RevokeCertificates):
            names.update(step.members)
        if takes_access(step, inputs.wanted.auth):
            names = {name for name in membership.voters if may_run(name, membership, inputs)}
        if step.traits & (Trait.RESTARTS | Trait.STARTS):
            names -= {name for name in step.hosts if starts_anew(name, step, inputs)}
    return sorted(names & membership.voters)


def is_revoking(inputs: PlanningInput, steps: Sequence[Step]) -> bool:
    """Tell whether connections with revoked certificates are among those to end."""
    earlier = inputs.recorded.open_watches
    is_open = earlier is not None and earlier.has_revoked
    return is_open or has_step(steps, RevokeCertificates)


def may_run(name: str, membership: Membership, inputs: PlanningInput) -> bool:
    """Tell whether a member answers, or is not known to be stopped."""
    host = inputs.observed.reachable.get(name)
    return membership.is_voting(name) or host is None or host.runs


def starts_anew(name: str, step: Step, inputs: PlanningInput) -> bool:
    """Tell whether the member has a new process after this step. A start leaves a running one."""
    host = inputs.observed.reachable.get(name)
    return Trait.RESTARTS in step.traits or (host is not None and not host.runs)


def restart_steps(
    inputs: PlanningInput, before: Sequence[Step], names: list[str]
) -> Iterator[Step]:
    """Yield the restarts of these members after the steps `before`, the leader last."""
    for step in before:
        if isinstance(step, MoveLeader):
            inputs = replace(inputs, handed_to=step.to)
    started, files = hosts_with_trait(before, Trait.STARTS), files_when_restarted(inputs)
    for name in leader_last(names, inputs):
        if name in started:  # what its host showed is out of date, and it has its files
            yield from hand_over(name, inputs, names)
            yield RestartMember(name, because=ENDS_WATCHES, is_change=False)
        else:
            yield from restarts_alone(inputs, {name: ENDS_WATCHES}, files)


def without_watch_restarts(steps: Sequence[Step]) -> list[Step]:
    """Return the steps without those that `with_watches_ended` has appended."""
    kept: list[Step] = []
    for step in steps:
        if step.reason != ENDS_WATCHES:
            kept.append(step)
            continue
        while kept and prepares(kept[-1], step):
            kept.pop()
    return kept


def prepares(earlier: Step, step: Step) -> bool:
    """Tell whether a step without a reason of its own serves only this part of a restart."""
    installs = isinstance(earlier, InstallBinaries) and earlier.hosts == step.hosts
    return installs or isinstance(earlier, MoveLeader)


def watch_warnings(
    inputs: PlanningInput, steps: Sequence[Step], *, resumes: bool = False
) -> Iterator[Advice]:
    """Name the members that the plan cannot restart, although their watches stay open."""
    if names := tuple(members_with_watches(inputs, steps, resumes=resumes)):
        risk = "clients that have lost their access still receive the keys that they watch there"
        if is_revoking(inputs, steps):
            risk = (
                "connections that revoked certificates have opened there can still read and write"
            )
        yield Remedy(
            f"{listed(names)} cannot be restarted now without a risk for the service. Until then, {risk}. "
            "This stays an open problem.",
            how_to_end(len(inputs.wanted.members)),
        )
