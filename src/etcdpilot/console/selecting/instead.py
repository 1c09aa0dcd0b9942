"""What to do instead of a command that needs hosts, if etcdpilot does not manage them."""

from copy import replace
from pathlib import Path

from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.model.advice import Act, Command, Remedy, mention
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.spec.cluster_spec import ClientAccess
from etcdpilot.model.spec.managers import BEFORE_REBOOT, Manager
from etcdpilot.model.state.adoptable import with_hosts
from etcdpilot.model.state.installed import manager_of
from etcdpilot.observing.installed.own_machine import find_own_etcds, members_at

REPAIRS = ("restore", "recover quorum", "recover data", "pki rescue")


def instead_of(command: str, manager: Manager, *, has_file: bool) -> Remedy:
    members = Remedy("To change the members:", Command("member --help"))
    save = Command("backup save") if has_file else Command("backup save FILE")
    new_authority = (
        "Replace the CA with the tool that created it, and issue all certificates again."
    )
    # The keys are beginnings of commands.
    table = {
        "plan": members,
        "apply": members,
        "up": Remedy("Start etcd on its hosts, for example with:", manager.start),
        "down": manager.with_caveat(
            Remedy("Stop etcd on its hosts, for example with:", manager.stop.doing(Act.STOP_ALL))
        ),
        "member stop": manager.with_caveat(
            Remedy(BEFORE_REBOOT, "To stop only etcd, on its host:", manager.stop)
        ),
        "member start": Remedy("Start etcd on its host, for example with:", manager.resume),
        "restart": Remedy("To restart etcd:", manager.rolling_restart),
        "upgrade": manager.upgrade,
        "restore": manager.restoring,
        "recover quorum": Remedy(
            "Start the members that are down on their hosts. That loses nothing:",
            manager.start,
            "Only if most machines are gone for good, do the following.",
            manager.recovery,
        ),
        "recover data": Remedy(
            "To see which members are damaged, and what loses least:",
            Command("doctor --host HOST…"),
            "To save the keys of one member as a snapshot, on its host:",
            Command("recover data DATA-DIR --out FILE", selects=False),
        ),
        "pki rotate-ca": Remedy(new_authority),
        "pki": Remedy(
            manager.renewal or "Renew certificates with the tool that created them.",
            Remedy("Or for all nodes at once, also if the CA has expired.", manager.rescue)
            if manager.rescue
            else f"That does not help if the CA has expired or is lost. {new_authority}"
            if manager.renewal
            else "",
            "To see when they expire:",
            Command("pki status"),
        ),
        "backup schedule": Remedy("Take the backups from this machine:", Command("upkeep install"))
        if has_file
        else Remedy("Let cron or a timer run this:", Command("backup save --store URL")),
        "backup": Remedy("Take a backup from here:", save),
        "ctl": Remedy("To set the variables for etcdctl:", Command("env")),
    }
    found = (text for start, text in table.items() if f"{command} ".startswith(f"{start} "))
    return next(found, Remedy("To look at this cluster:", Command("status")))


def refuse_external(file: Path, access: ClientAccess | None, command_path: str) -> Refused:
    """`command_path` as click has it: "etcdpilot pki renew"."""
    command = command_path.rpartition(" -m ")[2].partition(" ")[2]
    endpoints = [Endpoint.parse(each) for each in access.endpoints] if access else []
    manager = manager_of(members_at(endpoints, find_own_etcds()))
    return Refused(
        f"{mention(command)} needs the hosts of the members, and etcdpilot does not manage them.",
        why=f"{file} says `hosts: {{kind: external}}`, so only etcd itself can be reached.",
        remedy=instead_of(command, manager, has_file=True),
        code="REF-010",
    )


def refuse_in_pods(command_path: str) -> None:
    """Refused for the commands that look at machines, or at names outside of Kubernetes."""
    no_shell = "Their image has no shell, and Kubernetes chooses their nodes."
    table = {
        "check hosts": (no_shell, Remedy("To measure the cluster:", Command("check perf"))),
        "backup collect": (
            "They take no backups of their own.",
            Remedy("To take one:", Command("backup save")),
        ),
        "dns": (
            "They find each other through a Service, and need no SRV records.",
            Remedy("To see their names:", Command("member list")),
        ),
    }
    for start, (why, remedy) in table.items():
        if f" {start} " in f"{command_path} ":
            raise Refused(
                f"{mention(start)} is not for members in pods.",
                why=why,
                remedy=remedy,
                code="REF-010",
            )


def name_own_etcd(missing: SpecError, command_path: str) -> None:
    """If there is no cluster file, but something else runs an etcd here, the user means that one.
    A new cluster would not help."""
    found, command = find_own_etcds(), command_path.rpartition(" -m ")[2].partition(" ")[2]
    again = replace(Command.recorded(command), again=True)
    by_adoption = Remedy(Command("adopt HOST… > cluster.yaml"), again)
    restore = replace(again.plus("--host HOST…"), selects=False)
    if not found:
        if command in REPAIRS:
            missing.advice = Remedy(
                "If etcdpilot manages the cluster, name its file with -f. For any other cluster, also a broken one:",
                restore if command == "restore" else by_adoption,
                "For a single stopped member, also one in a container:",
                Command("repair --data-dir DIR --backup FILE", selects=False),
            )
        return
    manager = found[0].manager
    missing.why = (
        f"{manager.name} manages the etcd of this machine ({found[0].where}). "
        f"{mention(command)} is for clusters that etcdpilot manages."
    )
    adoption = Remedy(
        "Or let etcdpilot manage it:",
        Command("adopt HOST… > cluster.yaml"),
        "To create another cluster on this machine:",
        Command("up"),
    )
    steps = Remedy(
        instead_of(command, manager, has_file=False), adoption if manager.can_be_adopted else ""
    )
    if manager.can_be_adopted and command in REPAIRS:
        is_alone = "," not in found[0].options.get("initial-cluster", "")
        by_hand = Remedy("Or by hand.", instead_of(command, manager, has_file=False))
        on_hosts = Remedy("On a machine that reaches the hosts with SSH:", restore)
        by_us = on_hosts if command == "restore" else manager.through_adoption(again)
        steps = Remedy(by_us, by_hand if is_alone else "")
    missing.advice = Remedy(with_hosts(steps, found), "For another cluster, name its file with -f.")
