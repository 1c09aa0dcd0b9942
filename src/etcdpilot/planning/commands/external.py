"""Plans for external clusters. Their refusals contain commands that work without access to
hosts."""

from __future__ import annotations

from dataclasses import replace

from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.spec.managers import PLAIN, Manager

# What does the same for an external cluster.
INSTEAD = {
    Command("apply"): Command("member promote"),
    Command("recover quorum"): Command.shell(
        "etcdutl snapshot restore SNAPSHOT", remark="# on the hosts of a new cluster"
    ),
}


def without_hosts(plan: Plan, manager: Manager = PLAIN) -> Plan:
    refusals = (
        replace(each, remedy=for_external_cluster(each.remedy, manager)) for each in plan.refusals
    )
    return replace(plan, refusals=tuple(refusals))


def for_external_cluster(remedy: Advice, manager: Manager = PLAIN, latest: str = "") -> Remedy:
    """The same advice, with commands for external clusters. `latest`: the URL of that backup."""

    def instead(command: Command) -> Command:
        if command == Command("up"):
            return replace(manager.start, remark="# on their hosts")
        if command.verb == "ctl":
            return Command.shell("etcdctl {}", command.arguments[1:])
        if latest and command.words[:3] == ("backup", "show", "latest"):
            path = latest.removeprefix("file://")
            return Command("backup show {}", path, selects=False).plus("{}", command.words[3:])
        return INSTEAD.get(command, command)

    if manager.serves_only_its_node and Command("member list") in Remedy(remedy).commands:
        return Remedy(
            f"Each member of {manager.name} serves only its own host. Pass the hosts of all members with --host, "
            "or with --via if the command has that."
        )
    return Remedy(manager.corrected(remedy)).replacing(instead)
