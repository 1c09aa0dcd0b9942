"""Plans for members that kubeadm manages. It decides who is a member, and their release and
options, so no plan changes those."""

from collections.abc import Iterator

from etcdpilot.model.advice import Act, Advice, Command, Remedy, mention
from etcdpilot.model.facts import LOCKED_OUT
from etcdpilot.model.member_refs import plain_name
from etcdpilot.model.plans.plans import Plan, PlanningInput, Refusal
from etcdpilot.model.spec import kubeadm
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.steps.adoption_steps import StartControlPlane, StopControlPlane
from etcdpilot.model.steps.step_facts import membership_after
from etcdpilot.model.steps.steps import StartMembers, Step, StopMembers
from etcdpilot.planning.checks import node_checks
from etcdpilot.planning.checks.data_checks import (
    data_refusals,
    lost_data,
    lost_warnings,
    once_others_run,
)
from etcdpilot.planning.checks.general_checks import OptOuts, plan_of
from etcdpilot.planning.checks.ownership_checks import unseen_warnings
from etcdpilot.planning.converge.returned_member_stops import (
    once_set_aside,
    returned_names,
    returned_warnings,
    set_aside_steps,
)
from etcdpilot.planning.converge.service_order import start_steps
from etcdpilot.planning.converge.snapshot_timers import with_member_schedules

RUNNING_OUT = "they have expired, or will soon"
WITHOUT: OptOuts = {"stopped majority": "Their CA has expired. They read it only when they start."}
NEW_ADMIN = Remedy(
    "/etc/kubernetes/admin.conf is renewed, too. Replace your copies of it, such as ~/.kube/config."
)


def upkeep_plan(inputs: PlanningInput) -> Plan:
    """What `apply` does here: old members that are back stop, certificates are renewed, and what is
    stopped starts."""
    due = leaves_only(running_out(inputs))
    steps = (
        *set_aside_steps(inputs),
        *node_checks.renewal_steps(due, RUNNING_OUT),
        *start_steps(once_set_aside(inputs)),
    )
    steps = (*steps, *control_plane_steps(inputs, steps))
    warnings = (*rejoin_warnings(inputs), *unseen_warnings(inputs), *lost_warnings(inputs))
    refusals = (*expired_authority_refusals(inputs), *data_refusals(inputs, formed=True))
    return plan_of(inputs, with_member_schedules(inputs, steps), refusals, warnings)


def renewal_on_nodes_plan(inputs: PlanningInput, *, everything: bool) -> Plan:
    """Without restarts: etcd and kube-apiserver read these files for each new connection."""
    due = node_checks.due_on_nodes(inputs, lambda _: True) if everything else running_out(inputs)
    steps = node_checks.renewal_steps(
        leaves_only(due), "it was requested" if everything else RUNNING_OUT
    )
    return plan_of(inputs, steps, expired_authority_refusals(inputs), unseen_warnings(inputs))


def rescue_on_nodes_plan(inputs: PlanningInput, *, new_authority: bool, goes_on: bool) -> Plan:
    """Members whose connections are still open go on serving, unless their CA has expired. Then
    they stop before it is renewed, so that the next run finds them stopped, not seemingly repaired.

    `goes_on`: this command has taken steps already, so it waits for the API servers in any case.
    """
    due = node_checks.expired_on_nodes(inputs)
    has_old_ca = [name for name, files in due.items() if kubeadm.AUTHORITY in files]
    if new_authority and not has_old_ca and not goes_on:
        return plan_of(inputs, refusals=[no_other_authority()])
    if due:  # what expires tomorrow would need a second rescue
        soon = running_out(inputs)
        due = {x: tuple(dict.fromkeys((*soon.get(x, ()), *due.get(x, ())))) for x in soon | due}
    steps: list[Step] = []
    stopping = tuple(name for name in has_old_ca if inputs.observed.reachable[name].is_up)
    if stopping:
        steps.append(StopMembers(stopping, because="their CA has expired"))
    if outdated := tuple(x for x in due if kubeadm.ALL in due[x] and x not in stopping):
        steps.append(StopControlPlane(outdated))
    steps += node_checks.renewal_steps(due, node_checks.EXPIRED)
    warnings: list[Advice] = [*unseen_warnings(inputs), *lost_warnings(inputs)]
    warnings += [NEW_ADMIN] if any(kubeadm.ALL in files for files in due.values()) else []
    if inputs.recorded.is_between_clusters:
        warnings.append(Remedy("A restore is not finished. Continue it:", Command("restore")))
    elif not once_others_run(lost_data(inputs), inputs.observed).holds:
        recover = Command("recover quorum").option("--lost", *inputs.observed.unreachable)
        warnings.append(Remedy("Too few nodes are left for a quorum. Afterwards, run:", recover))
    else:
        silent = (name for step in start_steps(inputs) for name in step.members)
        if starting := tuple(dict.fromkeys((*stopping, *silent))):
            steps.append(StartMembers(starting))
        steps += control_plane_steps(inputs, tuple(steps), always=bool(steps) or goes_on)
    return plan_of(inputs, steps, warnings=warnings, without=WITHOUT)


def control_plane_steps(
    inputs: PlanningInput, before: tuple[Step, ...], *, always: bool = False
) -> Iterator[StartControlPlane]:
    """For nodes whose members vote after the steps `before`, and whose manifests were moved."""
    members = membership_after(before, inputs.observed.membership)
    names = tuple(
        name
        for name, node in node_checks.control_planes(inputs).items()
        if (always or node.parked) and members.is_voting(name)
    )
    if names and members.quorum.holds:
        yield StartControlPlane(names)


def running_out(inputs: PlanningInput) -> node_checks.Due:
    return node_checks.due_on_nodes(inputs, lambda facts: facts.is_running_out(inputs.now))


def leaves_only(due: node_checks.Due) -> node_checks.Due:
    return {name: files for name, files in due.items() if kubeadm.AUTHORITY not in files}


def expired_authority_refusals(inputs: PlanningInput) -> Iterator[Refusal]:
    if any(kubeadm.AUTHORITY in files for files in node_checks.expired_on_nodes(inputs).values()):
        yield Refusal(
            f"The CA of {inputs.wanted.name} has expired.",
            "Certificates that it signs are rejected.",
            LOCKED_OUT.steps("Renew it, and restart the members"),
            "I12",
            ailment=LOCKED_OUT,
        )


def rejoin_warnings(inputs: PlanningInput) -> Iterator[Advice]:
    yield from returned_warnings(inputs)
    if names := tuple(map(plain_name, returned_names(inputs))):
        yield inputs.wanted.manager.rejoining(names)


def no_other_authority() -> Refusal:
    return Refusal(
        "etcdpilot does not replace the CA of kubeadm.",
        "kubeadm gives it to every node that joins. An expired one is renewed with the same key.",
        Remedy("To renew all that has expired:", Command("repair")),
        "REF-009",
    )


def left_to_manager(command: str, wanted: ClusterSpec) -> Refusal | None:
    """`command`: as typed, without options. None if etcdpilot carries it out itself."""
    if not wanted.abilities.follows_manager:
        return None
    manager, asked = wanted.manager, Command.recorded(command)
    if asked.verb == "pki rotate-ca":
        return no_other_authority()
    if asked.verb == "recover password":
        return Refusal(
            "etcdpilot does not set passwords in the static pods of kubeadm.",
            "That needs a temporary etcd in place of a member.",
            "Sign a client certificate with the CN root with etcd's CA. It logs in as root without a password.",
            "REF-009",
        )
    hosts = [word for each in wanted.members for word in ("--from", each.host)]
    moving = Command(
        "migrate --to HOST -f moved.yaml --name {}", f"{wanted.name}-moved", selects=False
    )
    instead = {
        "member update": Remedy(
            "kubeadm cannot give a node another address. Join a new one, then remove the old one.",
            manager.joining,
        ),
        "member promote": manager.joining,
        "destroy": Remedy(
            "On each node. It deletes the data:",
            Command.shell("kubeadm reset").doing(Act.STOP, Act.SET_ASIDE),
        ),
        "migrate": Remedy(
            "To move etcd out of kubeadm, let `migrate` write a cluster file of its own. Repeat --to for each new host:",
            moving.plus("{}", hosts),
        ),
    }
    steps = manager.steps_for(asked) or instead.get(asked.verb)
    if not steps:
        return None
    return Refusal(
        f"{mention(asked.verb)} is not available for {wanted.name}: {manager.name} manages its members and their release.",
        f"Nothing was changed. etcdpilot notices what {manager.name} changes.",
        steps,
        "REF-009",
    )
