"""Plans `recover password`.

If etcdpilot can log in, a request is enough. Otherwise one member restarts as a stand-in that takes
etcdpilot for root (`rendering/stand_in_options.py`). The change passes through Raft like any write.
So no data is replaced, and authentication stays enabled all the time.
"""

from collections.abc import Sequence
from copy import replace

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.plans.plans import Plan, PlanningInput, Refusal
from etcdpilot.model.sentences import listed
from etcdpilot.model.steps.user_steps import SetRootPassword, StartWithoutLogin
from etcdpilot.planning.checks.data_checks import crashing_members
from etcdpilot.planning.checks.general_checks import NOTHING_TO_DO, OptOuts, plan_of
from etcdpilot.planning.converge.service_order import start_steps
from etcdpilot.planning.converge.watch_restarts import watch_warnings, with_watches_ended

ANYWAY = "interruption"
WITHOUT_LOGIN: OptOuts = {
    "stopped members": "`member start` needs the login.",
    "login": "A member that refuses the login has a quorum.",
}


def root_password_plan(
    inputs: PlanningInput, waived: frozenset[str], *, is_enabled: bool, is_refused: bool
) -> Plan:
    """`is_enabled`: False only if etcd has said that authentication is disabled. `is_refused`: etcd
    does not take etcdpilot for root."""
    hosts, members = inputs.observed.reachable, inputs.observed.membership
    quorum, is_refused = members.quorum, is_refused or bool(inputs.observed.etcd.refusing)
    if quorum.holds and not is_refused:
        if not is_enabled:
            return plan_of(inputs, without=NOTHING_TO_DO)
        return password_plan(inputs, SetRootPassword(), NOTHING_TO_DO)
    silent = (name for step in start_steps(inputs) for name in step.members)
    in_vain = crashing_members(inputs) if quorum.holds else set()
    stopped = tuple(name for name in silent if not hosts[name].runs and name not in in_vain)
    if stopped and quorum.tolerance < 1 and not (quorum.holds and ANYWAY in waived):
        # An interrupted run may have stopped it.
        starting = plan_of(inputs, [StartWithoutLogin(stopped)], without=WITHOUT_LOGIN)
        return replace(starting, continues=True)
    working = members.voters - members.unusable.keys()
    running = sorted(name for name in working if name in hosts and hosts[name].runs)
    if not quorum.holds or not running:
        return plan_of(inputs, refusals=[no_member(inputs)], without=WITHOUT_LOGIN)
    step = SetRootPassword(running[-1])
    if quorum.tolerance > 0 or quorum.is_complete:
        return password_plan(inputs, step, WITHOUT_LOGIN)
    return password_plan(
        inputs,
        step,
        {**WITHOUT_LOGIN, "quorum": "The user accepts the interruption, or it is refused."},
        [] if ANYWAY in waived else [would_interrupt(inputs)],
    )


def password_plan(
    inputs: PlanningInput, step: SetRootPassword, without: OptOuts, refusals: Sequence[Refusal] = ()
) -> Plan:
    """Plan to set the password, and then to end the watches of whoever has the old one."""
    steps = with_watches_ended(inputs, [step], without=without)
    return plan_of(inputs, steps, refusals, watch_warnings(inputs, steps), without=without)


def no_member(inputs: PlanningInput) -> Refusal:
    if inputs.has_quorum:
        return Refusal(
            "The password of root can only be set on the host of a member.",
            "The hosts of the working members cannot be reached.",
            Remedy("To see the cause:", Command("check hosts")),
            "REF-010",
        )
    return Refusal(
        f"Cannot set the password of root: {inputs.wanted.name} has no quorum.",
        f"{inputs.observed.membership.quorum.counted}.",
        Remedy("To see the cause, and what to do:", Command("doctor")),
        "I2",
    )


def would_interrupt(inputs: PlanningInput) -> Refusal:
    down = listed(tuple(inputs.observed.membership.unusable))
    return Refusal(
        f"Cannot restart a member without {down}: the cluster would lose its quorum.",
        "No write would be lost, but clients would get errors for some seconds.",
        Remedy(
            f"Bring {down} back first. To accept the interruption instead:",
            Command("recover password --allow-interruption"),
        ),
        "I2",
    )
