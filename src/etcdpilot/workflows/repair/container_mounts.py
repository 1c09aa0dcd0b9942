"""Checks the mount of a container that its unit creates anew at each start."""

from dataclasses import replace

from etcdpilot.model.errors import Refused
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.starts import DataReport
from etcdpilot.model.state.installed import InstalledMember, LogSource
from etcdpilot.observing.installed.finder import next_containers
from etcdpilot.observing.installed.stray_data import search_disks
from etcdpilot.observing.starts.failed_starts import examine
from etcdpilot.workflows.change.failed_starts import locate_member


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
    """Read the etcd data in this directory of the member's host. The report is empty on failure."""
    place = replace(locate_member(member), data=path, log=LogSource())
    data = (await examine(member.machine.run, place)).data
    return data.value if isinstance(data, Known) else DataReport()
