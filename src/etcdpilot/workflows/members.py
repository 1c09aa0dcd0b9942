"""Add, remove, replace and move members, by editing the cluster file and applying it."""

from __future__ import annotations

from etcdpilot.clusterfile.edit import add_member, move_member, remove_member, set_host, set_member
from etcdpilot.model.errors import HostFailed, SpecError
from etcdpilot.planning.membership import ABSENT
from etcdpilot.state.records import MACHINES
from etcdpilot.workflows import opening
from etcdpilot.workflows.execute import Change, CurrentFile
from etcdpilot.workflows.machines import note_second_replacement
from etcdpilot.workflows.opening import ClusterContext
from etcdpilot.workflows.status import status_of_cluster


def add(
    name: str,
    host: str | None,
    client_port: int | None,
    peer_port: int | None,
    extra_names: tuple[str, ...] = (),
) -> Change:
    """A new member. It joins as a learner and is promoted once it has caught up."""

    async def edit(file: CurrentFile) -> str:
        return with_member(file, name, host, client_port, peer_port, extra_names)

    return Change(f"member add {name}", edit=edit)


def with_member(
    file: CurrentFile,
    name: str,
    host: str | None,
    client_port: int | None,
    peer_port: int | None,
    extra_names: tuple[str, ...] = (),
) -> str:
    """The cluster file with the new member, which an interrupted run may already have added."""
    if name in file.wanted.names and host in (None, file.wanted.member(name).host):
        return file.text
    entry: dict[str, str | int | tuple[str, ...]] = {"name": name}
    if file.wanted.abilities.picks_ports:
        from etcdpilot.clusterfile.local_cluster import free_ports

        free = (port for port in free_ports("127.0.0.1") if port not in (client_port, peer_port))
        client_port = client_port or next(free)
        peer_port = peer_port or next(free)
    if host is None and file.wanted.abilities.needs_host:
        raise SpecError(
            f"{name} needs a host.",
            remedy=f"Add it to the command:\n    etcdpilot member add {name} HOST",
        )
    if host is not None and file.wanted.abilities.needs_host:
        entry["host"] = host
    entry |= {
        key: port for key, port in (("client-port", client_port), ("peer-port", peer_port)) if port
    }
    if extra_names:
        entry["extra-names"] = extra_names
    return add_member(file.text, entry, **file.place)


def remove(name: str) -> Change:
    """The member leaves the cluster and the file. Its data is renamed, not deleted."""

    async def edit(file: CurrentFile) -> str:
        if name not in file.wanted.names and any(
            machine.get("name") == name for machine in file.state.read(MACHINES)
        ):
            return file.text  # an interrupted run has removed it from the file already
        return remove_member(file.text, name, **file.place)

    return Change(f"member remove {name}", edit=edit, waived=frozenset({ABSENT}))


def replace(name: str, host: str | None, waived: frozenset[str]) -> Change:
    """Replace a member whose machine or data is gone by an empty one."""

    async def edit(file: CurrentFile) -> str:
        old = await id_to_replace(name, file, host)
        text = file.text
        if name in file.wanted.names:
            note_second_replacement(file.wanted.member(name), host, old, file.state)
        if old:
            text = set_member(text, name, "retire", old, **file.place)
        return set_host(text, name, host, **file.place) if host else text

    return Change(f"member replace {name}", edit=edit, waived=waived)


async def id_to_replace(name: str, file: CurrentFile, host: str | None) -> str:
    """The ID of the member, or of the one that an interrupted run was replacing. Empty if the
    running cluster does not have the member."""
    async with opening.open_cluster(file.wanted, file.state) as context:
        if host is None and name in file.wanted.names:
            await require_host(name, context)
        status = await status_of_cluster(context)
    row = next((row for row in status.members if row.name == name), None)
    state = row.state if row else "absent"
    now = file.wanted.member(name) if name in file.wanted.names else None
    if now and now.retire:
        # The new member may vote already. Then only another host means that it is to be replaced.
        is_repeated = state == "voting" and host in (None, now.host)
        if is_repeated or state not in ("voting", "down"):
            return now.retire
    if row and row.id and state != "absent":
        return row.id
    if name in file.wanted.names and any(each.state == "voting" for each in status.members):
        return ""
    raise SpecError(
        f"{name} is not a member of {file.wanted.name}.",
        remedy="To see the members:\n    etcdpilot member list",
    )


async def require_host(name: str, context: ClusterContext) -> None:
    """HostFailed if the new member could not start: the old one would be removed, and none would
    take its place."""
    try:
        await context.hosts.host(name)
    except HostFailed as error:
        raise HostFailed(
            name,
            f"The host of {name} cannot be reached, so no new member can start there.",
            why=error.why or error.what,
            remedy="If the machine is gone for good, name another one:\n"
            f"    etcdpilot member replace {name} --host HOST\n"
            "Otherwise start the host, and run:\n    etcdpilot apply",
        ) from None


def move(name: str, host: str) -> Change:
    """Give a running member another address: first in the member list, then by a restart."""

    async def edit(file: CurrentFile) -> str:
        return move_member(file.text, name, host, **file.place)

    return Change(f"member update {name}", edit=edit)
