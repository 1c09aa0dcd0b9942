"""Add, remove, replace and move members, by editing the cluster file and applying it. Where
somebody else manages the hosts, only the member list is changed."""

import copy
from functools import partial
from itertools import chain
from urllib.parse import urlsplit

from etcdpilot.clusterfile.edit import add_member, move_member, remove_member, set_host, set_member
from etcdpilot.clusterfile.local_cluster_file import free_ports
from etcdpilot.files.user_files import read_text
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.addresses import MemberUrl
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import HostFailed, Refused, SpecError
from etcdpilot.model.member_refs import retired
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.reports.status import Status
from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec
from etcdpilot.model.state.unfinished_operations import OpenOperation, OperationKind, ReplacedMember
from etcdpilot.planning.checks.ownership_checks import unreachable_refusals
from etcdpilot.planning.commands.external_member_plans import leave_plan
from etcdpilot.planning.converge.membership_refusals import ABSENT
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import MACHINES, OPERATIONS
from etcdpilot.workflows.change import operations
from etcdpilot.workflows.change.change_interface import Change, CurrentFile, Goal, Planner
from etcdpilot.workflows.change.first_answers import status_of_cluster
from etcdpilot.workflows.change.lost_hosts import recorded_lost
from etcdpilot.workflows.change.planning_input import look, look_at_whole_cluster
from etcdpilot.workflows.change.purposes import machine_of, new_member, with_new_consumers
from etcdpilot.workflows.context import cluster_context, cluster_file
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.cluster_context import ClusterContext, LockedContext
from etcdpilot.workflows.context.machines import note_second_replacement
from etcdpilot.workflows.members import external_members
from etcdpilot.workflows.members.move_to_hosts import next_name


def add(
    name: str,
    host: str | None,
    client_port: int | None,
    peer_port: int | None,
    extra_names: tuple[str, ...] = (),
) -> Change:
    """A new member. It joins as a learner and is promoted once it has caught up."""

    listed: set[str] = set()

    async def edit(file: CurrentFile) -> str:
        listed.update(file.wanted.names)
        return with_member(file, name, host, client_port, peer_port, extra_names)

    async def plan(context: ClusterContext) -> Plan:
        planned = await planner(partial(external_members.join, name=name, host=host))(context)
        is_leaving = name in planned.start.names
        finish = Command("member remove {}", name) if is_leaving else Command("apply")
        for refusal in planned.refusals[:1] if listed and name not in listed else ():
            if refusal.discards == name:
                error = refusal.error  # it leaves the file as it is, without this member
                error.advice = Remedy("Finish the other change first:", finish)
                raise error
        return planned

    return Change(f"member add {name}", plan, edit, applies=new_member(name))


def with_member(
    file: CurrentFile,
    name: str,
    host: str | None,
    client_port: int | None,
    peer_port: int | None,
    extra_names: tuple[str, ...] = (),
) -> str:
    """The cluster file with the new member, which an interrupted run may already have added."""
    if host or client_port or peer_port:
        require_chosen_hosts(file.wanted, Command("member add {}", name))
    if name in file.wanted.names and host in (None, file.wanted.member(name).host):
        return file.text
    entry: dict[str, str | int | tuple[str, ...]] = {"name": name}
    if file.wanted.abilities.picks_ports:
        # Nothing listens on the ports of a member that is down.
        urls = (x.listen_client_urls + x.listen_peer_urls for x in file.wanted.members)
        taken = {client_port, peer_port, *(urlsplit(x).port for x in chain(*urls))}
        free = (port for port in free_ports("127.0.0.1") if port not in taken)
        client_port = client_port or next(free)
        peer_port = peer_port or next(free)
    if host is None and file.wanted.abilities.needs_host:
        raise SpecError(
            f"{name} needs a host.",
            remedy=Remedy("Add it to the command:", Command("member add {} HOST", name)),
        )
    if host is not None and file.wanted.abilities.needs_host:
        entry["host"] = host
    entry |= {
        key: port for key, port in (("client-port", client_port), ("peer-port", peer_port)) if port
    }
    if extra_names:
        entry["extra-names"] = extra_names
    return add_member(file.text, entry, file.place)


def require_chosen_hosts(wanted: ClusterSpec, instead: Command) -> None:
    if wanted.has_hosts and not wanted.abilities.has_shell:
        raise SpecError(
            f"The members of {wanted.name} run in pods, so their hosts and ports cannot be chosen.",
            why="Kubernetes chooses the node, within `node-selector` and `zone` of the cluster file.",
            remedy=Remedy("This starts a new member on a node that fits:", instead),
        )


def adding_again(wanted: ClusterSpec, name: str) -> Command | None:
    """None if the user has given this member no extra names, which its removal would forget."""
    member = next((each for each in wanted.members if each.name == name), None)
    if member is None:
        return None
    implied = wanted.pods.implied_names(wanted.name, member.host) if wanted.pods else ()
    names = [each for each in member.extra_names if each not in implied]
    if not names:
        return None
    if wanted.pods:
        return Command("member add {}", name).option("--extra-name", *names)
    return Command("member add {} {}", name, member.host).option("--extra-name", *names)


def remove(name: str) -> Change:
    """The member leaves the cluster and the file. Its data is renamed, not deleted."""

    async def edit(file: CurrentFile) -> str:
        if name not in file.wanted.names and any(
            machine.get("name") == name for machine in file.state.read(MACHINES)
        ):
            return file.text  # an interrupted run has removed it from the file already
        return remove_member(file.text, name, file.place)

    return Change(
        f"member remove {name}",
        planner(partial(external_members.leave, name=name)),
        edit,
        waived=frozenset({ABSENT}),
        applies=with_new_consumers(new_member(name)),  # a new member leaves the file again
    )


def dismiss(name: str) -> Change:
    """The member only leaves the member list. Its host is left to its manager."""

    async def plan(context: ClusterContext) -> Plan:
        inputs = await look(context)
        ids = {as_hex(entry.id): listed for listed, entry in inputs.entries.items()}
        if name not in inputs.entries and name not in ids and name not in context.wanted.names:
            raise external_members.unknown(context, name)
        return leave_plan(inputs, ids.get(name, name))

    return Change(f"member remove {name}", plan, goal=Goal.KEEP_HEALTHY)


def replace(name: str, host: str | None, waived: frozenset[str]) -> Change:
    """Replace a member whose machine or data is gone by an empty one."""

    async def edit(file: CurrentFile) -> str:
        if host:
            require_chosen_hosts(file.wanted, Command("member replace {}", name))
        async with cluster_context.open_cluster(file.wanted, file.state) as context:
            if host is None and name in file.wanted.names:
                await require_host(name, context)
            status = await status_of_cluster(context)
        if host and (taken_back := without_move(name, host, file, context.wanted, status)):
            return taken_back
        give_up_waiting(status, name, file)
        old = id_to_replace(name, host, context.wanted, status)
        if not file.wanted.abilities.retires_in_file:
            assume_replacement(name, old or NO_MEMBER, file)
            return file.text
        text = file.text
        if name in file.wanted.names:
            note_second_replacement(file.wanted.member(name), host, old, file.state)
        if old:
            text = set_member(text, name, "retire", old, file.place)
        return set_host(text, name, host, file.place) if host else text

    def record(context: LockedContext) -> None:
        if not context.wanted.has_hosts:
            external_members.note_replaced(context, name)

    plan = planner(partial(external_members.substitute, name=name, host=host))
    command = f"member replace {name}"
    applies = with_new_consumers(machine_of(name))
    return Change(command, plan, edit, record=record, waived=waived, applies=applies)


def assume_replacement(name: str, old: str, file: CurrentFile) -> None:
    """In place of `retire` in the cluster file. It is recorded when the user has agreed."""
    if name not in file.wanted.names:
        return
    before = file.state.operation(OperationKind.REPLACEMENT)
    others = tuple(each for each in before.members if each.name != name) if before else ()
    member = ReplacedMember(name, old, file.wanted.member(name).advertise_peer_urls[0])
    arguments = ("member", "replace", name)
    operation = OpenOperation(OperationKind.REPLACEMENT, arguments, members=(*others, member))
    rest = (each for each in file.state.operations() if each != before)
    file.state.assume(OPERATIONS, (*rest, operation))


def without_move(
    name: str, host: str, file: CurrentFile, wanted: ClusterSpec, status: Status
) -> str | None:
    """Return the cluster file that takes an unfinished move back, if `host` is the old one.

    The old member stays, and the new one retires. Only one member of a name can retire, so raise
    Refused for a third host while both are voters.
    """
    listed = {row.name: row for row in status.members if row.id and row.state != "absent"}
    old, new = listed.get(retired(name)), listed.get(name)
    if old is None or old.name not in wanted.former_names or host == wanted.member(name).host:
        return None
    old_host = wanted.machine(old.name).host
    can_go_back = old.state == "voting" and not (new and new.state == "voting")
    if host == old_host and can_go_back:
        text = set_member(file.text, name, "retire", new.id if new else None, file.place)
        return set_host(text, name, host, file.place)
    if new is None or not new.is_voter:
        return None
    back = Remedy("Revert that move first:", Command("member replace {} {}", name, old_host))
    raise Refused(
        f"The move of {name} from {old_host} to {wanted.member(name).host} is not finished.",
        why="The old and the new member are both voters.",
        remedy=back if can_go_back else Remedy("Finish that move first:", Command("apply")),
        code="I1",
    )


def id_to_replace(name: str, host: str | None, wanted: ClusterSpec, status: Status) -> str:
    """The ID of the member, or of the one that an interrupted run was replacing. Empty if the
    running cluster does not have the member."""
    row = next((row for row in status.members if row.name == name), None)
    state = row.state if row else "absent"
    now = wanted.member(name) if name in wanted.names else None
    if now and now.retire:
        # The new member may vote already. Then only another host means that it is to be replaced.
        is_repeated = state == "voting" and host in (None, now.host)
        is_still_listed = any(each.id == now.retire for each in status.members)
        if is_repeated or is_still_listed or not (row and row.is_voter):
            return now.retire
    if row and row.id and state != "absent":
        return row.id
    if name in wanted.names and any(each.state == "voting" for each in status.members):
        return ""
    raise SpecError(
        f"{name} is not a member of {wanted.name}.",
        remedy=Remedy("To see the members:", Command("member list")),
    )


def give_up_waiting(status: Status, name: str, file: CurrentFile) -> None:
    """Forget the recorded replacements of other members that still work: they would block this."""
    before = file.state.operation(OperationKind.REPLACEMENT)
    if before is None or file.wanted.abilities.retires_in_file:
        return
    working = {row.id for row in status.members if row.state == "voting"}
    members = tuple(each for each in before.members if each.name == name or each.id not in working)
    after = OpenOperation(before.kind, before.arguments, members=members)
    file.state.assume(
        OPERATIONS, tuple(after if x == before else x for x in file.state.operations())
    )


async def require_host(name: str, context: ClusterContext) -> None:
    """HostFailed if the new member could not start: the old one would be removed, and none would
    take its place."""
    await context.hosts.watch_lost(recorded_lost(context))
    try:
        await context.hosts.reach(name)
    except HostFailed as error:
        if name in recorded_lost(context):
            raise HostFailed(
                name,
                f"The host of {name} was declared lost, so no new member can start there.",
                remedy=Remedy("Name another one:", Command("member replace {} HOST", name)),
            ) from None
        raise HostFailed(
            name,
            f"The host of {name} cannot be reached, so no new member can start there.",
            why=error.why or error.what,
            remedy=Remedy(
                "If the machine is gone for good, name another one:",
                Command("member replace {} HOST", name),
                "Otherwise start the host, and run:",
                Command("apply"),
            ),
        ) from None


def move(name: str, place: str) -> Change:
    """Give a running member another address: first in the member list, then by a restart. `place`
    is a host or a peer URL."""

    async def edit(file: CurrentFile) -> str:
        require_chosen_hosts(file.wanted, Command("member replace {}", name))
        host, port = host_and_port(place)
        is_known = name in file.wanted.names
        if port is not None and is_known and port not in peer_ports(file.wanted.member(name)):
            raise SpecError(
                f"`member update` only changes the host of a member, but {place} has another port too.",
                remedy=Remedy(
                    f"Write `peer-port: {port}` for {name} in {file.path}, and run:",
                    Command("apply"),
                ),
            )
        return move_member(file.text, name, host, file.place)

    async def plan(context: ClusterContext) -> Plan:
        planned = await planner(partial(external_members.move, name=name, host=place))(context)
        if planned.refusals or context.done or not context.wanted.has_hosts:
            return planned
        # `apply` skips a host that is out of reach, so a mistyped one would get into the file.
        inputs = await look_at_whole_cluster(context)
        refusals = unreachable_refusals(frozenset({name}), inputs.observed)
        return copy.replace(planned, refusals=tuple(refusals))

    return Change(f"member update {name}", plan, edit, applies=with_new_consumers(machine_of(name)))


DEFAULT_PEER_PORT = 2380
NO_MEMBER = "0"  # is replaced if only the pod is left, which may be on a lost node


def name_of(name: str, cluster: Cluster) -> str:
    """Return the member's name if `name` is its ID, as etcdctl prints it, and otherwise `name`."""
    if name in cluster.wanted.names or not cluster.owns_configuration:
        return name  # without our records, only the members know their IDs
    identity = StateFolder(cluster.state).identity()
    return name if identity is None else identity.name_of(name)


def host_and_port(place: str) -> tuple[str, int | None]:
    """Split HOST, which is a name, an address or a peer URL. Only URLs have a port."""
    if "://" not in place:
        return place, None
    url = external_members.parse_peer_url(place)
    return url.host, url.port


def peer_ports(member: MemberSpec) -> set[int]:
    return {MemberUrl.parse(url).port for url in member.advertise_peer_urls}


def is_address_or_domain(text: str) -> bool:
    return "." in text or ":" in text


def name_on(place: str, wanted: ClusterSpec) -> str:
    """The name of the member on this host, which an interrupted run may have added; else the next
    free one."""
    host, _ = host_and_port(place)
    there = (member.name for member in wanted.members if member.host == host)
    return next(there, None) or next_name(wanted.names)


def planner(without_hosts: Planner) -> Planner:
    """The plan follows from the edited cluster file. An external cluster has no members in it."""

    async def plan(context: ClusterContext) -> Plan:
        return await (operations.plan if context.wanted.has_hosts else without_hosts)(context)

    return plan


def newcomer(
    wanted: ClusterSpec, name: str, place: str | None
) -> tuple[str, str | None, int | None]:
    """Name, host and peer port, from what the user has typed: the name may be an address, and the
    place a peer URL."""
    is_new = place is None and name not in wanted.names
    if is_new and wanted.abilities.needs_host and is_address_or_domain(name):
        place, name = name, name_on(name, wanted)
    if place is None:
        return name, None, None
    host, port = host_and_port(place)
    return name, host, None if port == DEFAULT_PEER_PORT else port


def cluster_with(
    chosen: Cluster,
    name: str,
    host: str | None,
    client_port: int | None,
    peer_port: int | None,
) -> ClusterSpec:
    """The cluster as it will be with the new member. Nothing is written."""
    file = CurrentFile(
        chosen.file, read_text(chosen.file), chosen.wanted, StateFolder(chosen.state)
    )
    text = with_member(file, name, host, client_port, peer_port)
    return cluster_file.interpret(text, file.path)[0]
