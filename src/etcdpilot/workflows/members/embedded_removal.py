"""Keeps a server of k3s or RKE2 in the member list while systemd would restart it.

A removed server exits, and sets its data aside at its next start. The first server then begins an
empty cluster, and any other joins again. A controller of k0s keeps its data, and stays out.
"""

from collections.abc import Sequence
from copy import replace

from etcdpilot.model.advice import Act, Command, Remedy, instruct
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.plans.plans import Plan, PlanningInput, Refusal
from etcdpilot.model.spec.embedded_etcd import K3s, Rancher, node_of
from etcdpilot.model.state.installed import InstalledMember, manager_of
from etcdpilot.planning.checks.general_checks import with_safe_advice

SHOW_UNIT = 'systemctl show -p Restart -p ActiveState -- "$1"'
STAYS_DOWN = frozenset({"Restart=no", "ActiveState=inactive", "ActiveState=failed"})
DANGER = (
    "A removed server of k3s or RKE2 restarts without its data. It then begins a second, empty "
    "cluster that accepts writes, or joins again."
)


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
        return with_safe_advice(replace(plan, warnings=(*plan.warnings, warning)), inputs)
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
    return with_safe_advice(replace(plan, refusals=(refusal,)), inputs)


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
