"""Keeps a rebuild from taking other data than the members have used, such as an earlier copy."""

import posixpath
from copy import replace

from etcdpilot.diagnosing.faults.start_faults import failed_members
from etcdpilot.etcd.transport.probe_deadlines import IF_SLOW
from etcdpilot.hosts.concurrency import gather_all
from etcdpilot.model.errors import HostFailed, Refused
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.starts import DataReport, Probe
from etcdpilot.model.state.installed import InstalledMember, LogSource
from etcdpilot.observing.installed.finder import next_containers
from etcdpilot.observing.installed.unmanaged import search_disks
from etcdpilot.observing.starts.failed_starts import examine
from etcdpilot.workflows.change.member_locations import locate_member
from etcdpilot.workflows.repair.rebuild.site import RebuildSite

# $1 the database that a member has used, $2 the one that its files name.
IS_NEWER = '[ ! -e "$1" ] || { [ -e "$2" ] && [ ! "$1" -nt "$2" ]; } || echo newer'
IS_OTHER = '[ ! -e "$1" ] || [ "$1" -ef "$2" ] || echo other'


async def require_data_in_use(site: RebuildSite) -> None:
    """Raise Refused if the files of a member name other data than it has used."""
    failed = failed_members(site.evidence) if site.evidence else ()
    served = {each.location.name: each.log.served_with.get("data-dir", "") for each in failed}
    members = site.guarded("data in use").items()
    await gather_all(*(require_own_data(name, x, served.get(name, "")) for name, x in members))


async def require_own_data(name: str, member: InstalledMember, last_served: str) -> None:
    """Raise Refused if this member's files name another data directory than it has last used.

    `last_served` is the directory that its log shows, if it does not run. That one counts only if
    its database is newer than the configured one, or the configured one is missing.
    """
    await require_same_mount(member)
    if member.process and member.process.data:
        used, root, script = member.process.data, f"/proc/{member.process.pid}/root", IS_OTHER
    elif last_served and not member.engine:
        used, root, script = posixpath.join(member.directory, last_served), "", IS_NEWER
    else:
        return
    files = f"{root}{used}/member/snap/db", locate_member(member).database
    if await member.machine.run("comparing its databases", script, *files):
        raise Refused(
            f"{name} has last used the data in {used}, but its files name {member.data}.",
            why="A rebuild from there would lose its newest writes.",
            remedy=f"On {member.machine.name}, set `data-dir` back to {used}. Run this again, without a restart.",
            code="I7",
        )


async def require_same_mount(member: InstalledMember) -> None:
    """Raise Refused if the member's next container would mount other data than its last one had.

    Only a container that a unit creates at each start is checked.
    """
    engine = member.engine
    if engine is None or not engine.unit_file:
        return
    planned = (each for each in next_containers(member.machine) if each.where == member.where)
    coming = next((each.data for each in planned if each.is_on_volume), member.data)
    used = member.data if engine.is_up else await newest_data(member)
    if used != coming:
        raise Refused(
            f"{member.name} has last used the data in {used}, but its next container gets {coming}.",
            why="A rebuild from there would lose its newest writes.",
            remedy=f"On {member.machine.name}, let {engine.unit_file} mount {used} again. Run this again, "
            "without a restart.",
            code="I7",
        )


async def newest_data(member: InstalledMember) -> str:
    """Return the directory on the host in which this member's log was written last.

    It searches the disks for data with the same cluster and member IDs, because no engine knows the
    mount of a removed container. If the configured directory is empty or damaged, it returns that.
    """
    others = sorted(search_disks(member.machine).data.keys() - {member.data})
    if not others:
        return member.data
    newest, own = member.data, await data_in(member.data, member)
    if not own.member_id or own.damage:
        return newest
    for path in others:
        other = await data_in(path, member)
        is_its_data = (other.cluster_id, other.member_id) == (own.cluster_id, own.member_id)
        if is_its_data and other.log.written > own.log.written:
            newest, own = path, other
    return newest


async def data_in(path: str, member: InstalledMember) -> DataReport:
    """Read the etcd data in this directory of the member's host.

    The report is empty if there is none to read. Raise HostFailed if the probe fails, because that
    directory may have the newest writes.
    """
    place = replace(locate_member(member), data=path, log=LogSource())
    examination = await examine(member.machine.run, place)
    data = examination.data
    if isinstance(data, Unknown) and examination.failed_probes - {Probe.LOG}:
        raise HostFailed(
            member.name,
            f"{path} on {member.machine.name} could not be read: {data.why}.",
            why=f"It may have the newest writes of {member.name}.",
            remedy=f"Run this again. {IF_SLOW}",
        )
    return data.value if isinstance(data, Known) else DataReport()
