"""Moves a running cluster to other machines: first all new members join, then the others leave.

Each stage edits the cluster file and carries it out, so the same command continues after an
interruption.
"""

import re
from collections.abc import Awaitable, Callable, Collection, Sequence
from pathlib import Path

from etcdpilot.clusterfile.adopted_cluster_file import login_of
from etcdpilot.clusterfile.edit import add_member, remove_member
from etcdpilot.clusterfile.write import read_hosts
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec
from etcdpilot.model.spec.consumers import Program
from etcdpilot.model.spec.logins import HostArgument
from etcdpilot.planning.converge.consumer_needs import no_restart_refusal
from etcdpilot.state.directory import StateFolder
from etcdpilot.workflows.change.change_interface import Change, ChangeOutcome, CurrentFile
from etcdpilot.workflows.change.purposes import new_members_on, with_new_consumers
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.context.machines import former_machines

COMMAND = "migrate"
NUMBERED = re.compile(r"(.*?)(\d+)")


def migration(to: Sequence[str], wait_for_clients: Callable[[], Awaitable[None]] | None) -> Change:
    """`wait_for_clients` returns when the user has switched the clients to the new members. It is
    not needed for consumers, which the first stage switches."""
    hosts = read_hosts(to)
    kept = {host.host for host in hosts}

    async def add_new(file: CurrentFile) -> str:
        require_hosts(file.wanted)
        require_restarts(file.wanted)
        text, names = file.text, list(file.wanted.names)
        for host in hosts:
            if any(member.host == host.host for member in file.wanted.members):
                continue
            name = next_name(names) if is_unnamed(host, to) else host.name
            names.append(name)
            text = add_member(text, login_of(name, host), file.place)
        return text

    async def remove_old(file: CurrentFile) -> str:
        text = file.text
        for member in others(file.wanted, kept):
            text = remove_member(text, member.name, file.place)
        return text

    async def leave(context: ClusterContext, joined: ChangeOutcome) -> Change:
        if wait_for_clients and not joined.wanted.consumers and others(joined.wanted, kept):
            await wait_for_clients()
        return Change(COMMAND, edit=remove_old)

    applies = with_new_consumers(new_members_on(kept))
    return Change(COMMAND, edit=add_new, then=leave, applies=applies)


def leaves_kubeadm(wanted: ClusterSpec, root: Path, to: Sequence[str]) -> bool:
    """Whether a static pod leaves. An interrupted run may have removed it from the file already."""
    gone, _ = former_machines(wanted, StateFolder(root))
    leaving = others(wanted, {host.host for host in read_hosts(to)})
    return any(member.is_static_pod for member in (*gone, *leaving))


def others(wanted: ClusterSpec, kept: Collection[str]) -> tuple[MemberSpec, ...]:
    """The members that are not on these hosts."""
    return tuple(member for member in wanted.members if member.host not in kept)


def require_hosts(wanted: ClusterSpec) -> None:
    if wanted.abilities.has_separate_machines and wanted.pods is None:
        return
    where = "in pods" if wanted.abilities.has_separate_machines else "on this machine"
    raise SpecError(
        f"{wanted.name} runs {where}, so it cannot be moved to other hosts.",
        remedy=Remedy(
            "Build a cluster on the hosts, and restore a backup there:",
            Command("init HOST… > cluster.yaml"),
            Command("restore FILE --of-another-cluster"),
        ),
    )


def require_restarts(wanted: ClusterSpec) -> None:
    """After the first stage, the settings of Patroni no longer tell which members it knows."""
    for consumer in wanted.consumers:
        if consumer.program is Program.PATRONI and not consumer.may_restart:
            raise no_restart_refusal(consumer).error


def is_unnamed(host: HostArgument, arguments: Sequence[str]) -> bool:
    """Whether only the host was given, not NAME=HOST."""
    return not any(argument.startswith(f"{host.name}=") for argument in arguments)


def next_name(names: Collection[str]) -> str:
    """Continues the names of a cluster: etcd-3 after etcd-2, node04 after node03."""
    found = [match for name in names if (match := NUMBERED.fullmatch(name))]
    if not found:
        return next(name for number in range(100) if (name := f"etcd-{number}") not in names)
    newest = max(found, key=lambda match: int(match[2]))
    number = str(int(newest[2]) + 1).zfill(len(newest[2]))
    return f"{newest[1]}{number}"
