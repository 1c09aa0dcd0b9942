"""Leads to a diagnosis although the cluster file has a mistake."""

from contextlib import suppress
from pathlib import Path

from etcdpilot.files.user_files import folder_of
from etcdpilot.model.addresses import bracketed, is_own_machine
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.spec.cluster_spec import MemberSpec
from etcdpilot.state.directory import StateFolder, state_root
from etcdpilot.state.records import CLIENT_CA, MACHINES, OPERATOR_CERTIFICATE, OPERATOR_KEY
from etcdpilot.workflows.context.machines import machines_in


def doctor_without(file: Path, state: str | None) -> Remedy:
    """Name the members as they were last applied. The file may not even tell its cluster's name."""
    folder = folder_of(file)
    beside = sorted(state_root(folder, "name").parent.glob("*"))
    commands = []
    for root in [Path(state)] if state else [folder, *beside]:
        with suppress(EtcdpilotError, OSError):
            if members := machines_in(MACHINES, StateFolder(root)):
                commands.append(doctor_for(members, root))
    unknown = [
        Command("doctor --host HOST…", selects=False),
        Command("doctor --pods NAME", selects=False),
    ]
    return Remedy("To examine the cluster before you correct the file:", *(commands or unknown))


def doctor_for(members: tuple[MemberSpec, ...], root: Path) -> Command:
    doctor = Command("doctor", selects=False)
    urls = [each.advertise_client_urls[0] for each in members]
    if not is_own_machine(members[0].host):
        login = doctor.plus("--host {}", list(map(ssh_address, members)))
        return login.option("--identity", members[0].ssh.identity)
    doctor = doctor.option("--endpoints", ",".join(urls))
    if not urls[0].startswith("https:"):
        return doctor
    ca, certificate, key = (
        root / each.name for each in (CLIENT_CA, OPERATOR_CERTIFICATE, OPERATOR_KEY)
    )
    return doctor.plus("--cacert {} --cert {} --key {}", ca, certificate, key)


def ssh_address(member: MemberSpec) -> str:
    user, port = member.ssh.user, member.ssh.port
    return (
        (f"{user}@" if user else "")
        + bracketed(member.host)
        + (f":{port}" if port and port != 22 else "")
    )
