"""Plans that change the members of a cluster that somebody else runs. A member is called by its
name, or by its ID as etcdctl shows it."""

from collections.abc import Iterator, Sequence
from copy import replace

from etcdpilot.diagnosing.members.peer_url_rules import outdated_peer_urls, real_peer_url
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.model.addresses import MemberUrl
from etcdpilot.model.advice import Act, Advice, Command, Remedy, instruct
from etcdpilot.model.errors import HostFailed, Refused, SpecError, unknown_member
from etcdpilot.model.etcd.comparison import Effort
from etcdpilot.model.etcd.peer_urls import may_lead_to, urls_in
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.plans.plans import Plan, PlanningInput, Refusal
from etcdpilot.model.reports.judged_advice import judged_advice
from etcdpilot.model.spec.cluster_spec import MemberSpec
from etcdpilot.model.spec.embedded_etcd import Embedded, K3s, Rancher, node_of
from etcdpilot.model.spec.managers import Manager
from etcdpilot.model.spec.pod_manager import InPods
from etcdpilot.model.state.installed import InstalledMember, manager_of
from etcdpilot.model.state.unfinished_operations import OpenOperation, OperationKind, ReplacedMember
from etcdpilot.model.steps.member_steps import AddLearner
from etcdpilot.observing.installed.host_views import with_host_view
from etcdpilot.planning.checks.general_checks import with_safe_advice
from etcdpilot.planning.checks.manual_step_checks import cluster_of
from etcdpilot.planning.commands import external_member_plans
from etcdpilot.workflows.change.peer_reach import has_own_network, try_connection
from etcdpilot.workflows.change.planning_input import look
from etcdpilot.workflows.context.cluster_context import ClusterContext, LockedContext

SHOW_UNIT = 'systemctl show -p Restart -p ActiveState -- "$1"'
STAYS_DOWN = frozenset({"Restart=no", "ActiveState=inactive", "ActiveState=failed"})
DANGER = (
    "A removed server of k3s or RKE2 restarts without its data. It then begins a second, empty "
    "cluster that accepts writes, or joins again."
)


async def join(context: ClusterContext, name: str, host: str | None) -> Plan:
    """A new member, or the next step of one that was added before."""
    known = find(context, name)
    if known is None:
        await require_own_way(context, Command("member add {}", name))
    if host is None and known is None:
        raise SpecError(
            f"{name} needs a host.",
            remedy=Remedy("Add it to the command:", Command("member add {} HOST", name)),
        )
    urls = (
        known.advertise_peer_urls
        if known and host is None
        else peer_urls(context.wanted.members[0], host or "")
    )
    there = at_urls(context, urls)
    if known is not None and known != there:
        raise SpecError(
            f"There is a member {name} already, at {known.advertise_peer_urls[0]}.",
            remedy="Choose another name for the new member.",
        )
    if known is not None:
        return external_member_plans.join_plan(await look(context), known.name, urls)
    if there is not None and there.advertise_client_urls:
        raise SpecError(
            f"The member at {urls[0]} was started with the name {there.name}.",
            remedy=Remedy("To go on with it:", Command("member add {}", there.name)),
        )
    context = context.aimed_at(external_member_plans.with_newcomer(context.wanted, name, urls))
    return await joinable(external_member_plans.join_plan(await look(context), name, urls), context)


async def require_own_way(context: ClusterContext, command: Command) -> None:
    """Refused if members must join through their manager."""
    manager = manager_of(context.installed)
    if (steps := manager.steps_for(command)) is not None:
        remedy: Advice = Remedy("Do this instead:", steps)
        if steps.actions and command.verb == "member replace":
            remedy = judged_advice(remedy, cluster_of(await look(context)))
        raise Refused(
            f"{manager.name} manages the members of this cluster.",
            why=f"It would not start a member that was added from here, and no node could join through {manager.name} "
            "until that member is removed.",
            remedy=remedy,
            code="REF-009",
        )


async def substitute(context: ClusterContext, name: str, host: str | None) -> Plan:
    """An empty member in place of one that is down."""
    manager = manager_of(context.installed)
    if isinstance(manager, Embedded):
        if find(context, name) is None:
            error = unknown(context, name)
            error.advice += Remedy(
                f"\nGo on only if you have removed {name} yourself, and it is no member under another name.",
                manager.after_removal(name),
            )
            raise error
        name = require(context, name).name
    await require_own_way(context, Command("member replace {}", name))
    old = find(context, name)
    if old is None:  # an interrupted run has removed it already
        waiting = [each for each in context.wanted.members if not each.advertise_client_urls]
        if host is None and len(waiting) == 1:
            host = waiting[0].advertise_peer_urls[0]
        host = host or next(
            (each.peer_url for each in replaced(context) if each.name == name), None
        )
        if host is None:
            error = unknown(context, name)
            error.advice += Remedy(
                f"\nIf {name} was removed already, add it again:",
                Command("member add {} HOST", name),
            )
            raise error
        return await join(context, name, host)
    if old.name != name:  # the next run could not find it by its ID
        raise SpecError(
            f"{name} is the ID of {old.name}. `member replace` needs the name, because the new member gets it too.",
            remedy=Remedy(
                "Use the name:",
                Command("member replace {} {}", old.name, [host] if host else []),
            ),
        )
    urls = peer_urls(old, host) if host else old.advertise_peer_urls
    both = tuple(dict.fromkeys((*old.advertise_peer_urls, *urls)))
    context = context.aimed_at(external_member_plans.with_urls(context.wanted, old.name, both))
    plan = external_member_plans.replace_plan(await look(context), old.name, urls)
    return await joinable(with_comparison(plan, manager_of(context.installed), name), context)


def with_comparison(plan: Plan, manager: Manager, name: str) -> Plan:
    """Warn before the user agrees, because the volume of somebody else's pod was not read."""
    if not isinstance(manager, InPods) or not plan.steps:
        return plan
    choice = (
        "Continue only if you want to keep the history of the other members. Keep the old data."
    )
    return plan.with_warnings(Remedy(manager.replacement(name), choice))


async def joinable(plan: Plan, context: ClusterContext) -> Plan:
    """Refused if the member list has an outdated peer URL: the new member would look there."""
    from etcdpilot.observing.members.member_evidence import look_at_members

    if plan.refusals or not plan.has(AddLearner):
        return plan
    evidence = await look_at_members(context.connection, effort=Effort.NONE)
    refusals = (
        Refusal(
            f"No member can be added while the peer URL of {each.where} is outdated.",
            f"{each.what} The new member would look for it at the old one.",
            each.remedy,
            each.rule,
        )
        for each in outdated_peer_urls(evidence)
    )
    return replace(plan, refusals=tuple(refusals))


def note_replaced(context: LockedContext, name: str) -> None:
    """Record its peer URL, which the next run needs if this one is interrupted."""
    member = find(context, name)
    if member is not None:
        old_id = dict(context.identity.member_ids).get(member.name, "")
        own = ReplacedMember(member.name, old_id, member.advertise_peer_urls[-1])
        members = (*(each for each in replaced(context) if each.name != own.name), own)
        arguments = ("member", "replace", own.name)
        operation = OpenOperation(OperationKind.REPLACEMENT, arguments, members=members)
        context.state.open_operation(operation)


def replaced(context: ClusterContext) -> tuple[ReplacedMember, ...]:
    operation = context.state.operation(OperationKind.REPLACEMENT)
    return operation.members if operation else ()


async def leave(context: ClusterContext, name: str) -> Plan:
    inputs, name = await look(context), require(context, name).name
    plan = external_member_plans.leave_plan(inputs, name)
    plan = plan.with_warnings(*last_endpoint_warnings(name, inputs))
    return await with_restart_check(plan, name, inputs, context.installed)


def last_endpoint_warnings(name: str, inputs: PlanningInput) -> Iterator[str]:
    """Name the endpoints that stay, if the user has given only those of the member that leaves.

    The plan says it, because no command can find them once that member is gone.
    """
    entry, access = inputs.entries.get(name), inputs.wanted.access
    if entry is None or access is None or not access.endpoints:
        return
    own = {Endpoint.parse(url).address for url in entry.client_urls}
    others = [url for each in inputs.entries.values() if each != entry for url in each.client_urls]
    if others and all(Endpoint.parse(each).address in own for each in access.endpoints):
        yield (
            f"Your endpoints lead only to {name}. From now on, put these into --endpoints, or into "
            f"access.endpoints of the cluster file: {','.join(others)}"
        )


async def promote(context: ClusterContext) -> Plan:
    return external_member_plans.promote_plan(await look(context))


async def move(context: ClusterContext, name: str, host: str) -> Plan:
    member = require(context, name)
    inputs, urls = await look(context), peer_urls(member, host)
    plan = external_member_plans.move_plan(inputs, member.name, urls)
    if plan.refusals and await listens_at(urls, member.name, context):
        return external_member_plans.move_plan(inputs, member.name, urls, listens_there=True)
    return plan


async def listens_at(urls: tuple[str, ...], name: str, context: ClusterContext) -> bool:
    """Whether these URLs only correct an outdated entry of the member list."""
    from etcdpilot.observing.members.member_evidence import look_at_members

    evidence = await look_at_members(context.connection, effort=Effort.NONE)
    real = (real_peer_url(each, evidence) for each in evidence.members if each.name == name)
    return any(str(url) in urls for url in real) or await host_serves(urls, name, context)


async def host_serves(urls: tuple[str, ...], name: str, context: ClusterContext) -> bool:
    """Tell whether the member listens at these URLs of its host too, as with 0.0.0.0.

    That is no proof for https, because its certificate may lack the address.
    """
    members = [each for each in context.installed if each.name == name]
    if len(members) != 1 or has_own_network(members[0]):
        return False
    member = await with_host_view(members[0])
    listeners = urls_in(*member.urls("listen-peer-urls"))
    for url in urls_in(*urls):
        is_own = url.scheme == "http" and url.host in (member.host, *member.seen.addresses)
        if is_own and any(may_lead_to(url, each) for each in listeners):
            barriers = [await try_connection(each, url) for each in context.installed]
            return not any(barriers)
    return False


def find(context: ClusterContext, name: str) -> MemberSpec | None:
    name = context.identity.name_of(name)
    return next((each for each in context.wanted.members if each.name == name), None)


def require(context: ClusterContext, name: str) -> MemberSpec:
    found = find(context, name)
    if found is None:
        raise unknown(context, name)
    return found


def unknown(context: ClusterContext, name: str) -> SpecError:
    return unknown_member(name, sorted(context.wanted.names))


def at_urls(context: ClusterContext, urls: tuple[str, ...]) -> MemberSpec | None:
    members = context.wanted.members
    return next((each for each in members if set(each.advertise_peer_urls) & set(urls)), None)


def peer_urls(like: MemberSpec, host: str) -> tuple[str, ...]:
    """Of a URL, or of a name or address: then with the scheme and port of a member."""
    if "://" in host:
        return (str(parse_peer_url(host)),)
    other = MemberUrl.parse(like.advertise_peer_urls[0])
    return (str(replace(other, host=host.strip("[]"))),)


def parse_peer_url(text: str) -> MemberUrl:
    try:
        return MemberUrl.parse(text)
    except ValueError as error:
        raise SpecError(f"{text} is not a peer URL.", why=f"{error}.") from error


# Keeps a server of k3s or RKE2 in the member list while systemd would restart it.
#
# A removed server exits, and sets its data aside at its next start. The first server then begins an
# empty cluster, and any other joins again. A controller of k0s keeps its data, and stays out.


async def with_restart_check(
    plan: Plan, name: str, inputs: PlanningInput, installed: Sequence[InstalledMember]
) -> Plan:
    """Refuse the plan that removes this member, unless its server will stay down."""
    if plan.refusals or not plan.steps or not is_server(name, inputs, installed):
        return plan
    server = next((each for each in installed if each.name == name), None)
    restarts = await would_restart(server)
    if isinstance(restarts, Known):
        if not restarts.value:
            return plan
        what = f"{name} cannot be removed yet: systemd would restart its server."
        remedy = Remedy("Do this instead:", manager_of(installed, name).leaving(name))
    elif name not in (*inputs.observed.etcd.answers, *inputs.observed.membership.out_of_reach):
        warning = instruct(
            f"Keep the machine of {name} off, or stop and disable its service. {DANGER}",
            Act.STOP,
            on=[name],
        )
        return with_safe_advice(plan.with_warnings(warning), inputs)
    else:
        what = f"{name} cannot be removed yet: it may run, and {restarts.why}."
        remedy = Remedy(
            "Name the hosts of all members, so that its service can be checked:",
            Command("member remove {} --host HOST…", name, selects=False),
            instruct(
                "Without SSH or systemd, stop its service first, but only if the others have a quorum without it.",
                Act.STOP,
                on=[name],
            ),
        )
    refusal = Refusal(what, DANGER, remedy, "REF-009")
    return with_safe_advice(plan.refused(refusal), inputs)


def is_server(name: str, inputs: PlanningInput, installed: Sequence[InstalledMember]) -> bool:
    """Tell whether k3s or RKE2 has started this member. Without hosts, only the names show it."""
    if not inputs.entries[name].client_urls:
        return False
    if installed:
        return isinstance(manager_of(installed, name), K3s | Rancher)
    return all(node_of(each.name) != each.name for each in inputs.entries.values() if each.name)


async def would_restart(server: InstalledMember | None) -> Known[bool] | Unknown:
    """Ask systemd, not its files: a drop-in counts only after a reload."""
    if server is None:
        return Unknown("its host was not examined")
    try:
        shown = await server.machine.run("asking systemd", SHOW_UNIT, server.manager.unit)
    except HostFailed:
        return Unknown("systemd does not answer on its host")
    return Known(STAYS_DOWN.isdisjoint(shown.decode(errors="replace").split()))
