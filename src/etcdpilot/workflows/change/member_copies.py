"""Reads the copies of the data that members have, and collects the evidence to compare them."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Collection, Iterable, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from copy import replace
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

from etcdpilot.diagnosing.cluster_state import serving_apart, standing
from etcdpilot.diagnosing.database.data_rules import different_data, different_revisions
from etcdpilot.diagnosing.database.history_rules import answering_copies
from etcdpilot.diagnosing.faults.start_faults import failed_member, member_for
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.knowledge import Unknown
from etcdpilot.model.reports.copies import Copies, CopyKind, CopyProcess, DataCopy, judged
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.histories import contested, histories_of
from etcdpilot.model.reports.raft_logs import NO_LOG, RaftLog, Relation, compare_logs
from etcdpilot.model.reports.starts import DataReport, MemberLocation, StartEvidence
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.state.installed import machine_at
from etcdpilot.workflows.change.member_locations import locate_member

if TYPE_CHECKING:
    from etcdpilot.drivers.driver_interface import Driver
    from etcdpilot.etcd.cluster_connection import ClusterConnection
    from etcdpilot.etcd.core_client import CoreClient
    from etcdpilot.hosts.scripts.failed_start_scripts import RunScript
    from etcdpilot.workflows.context.cluster_context import ClusterContext

OPENING_SECONDS = 60.0  # for a pod that mounts the volume
NOT_READ = Unknown("it was not read")


def is_in_doubt(evidence: ClusterEvidence) -> bool:
    """Tell whether the members' data may have diverged, so that `doctor` must read it.

    That is so if hashes, revisions or histories differ, if an examined or leaving member does not
    work, if one is back from before a restore, or if only some refuse the login.
    """
    differ = any(different_data(evidence)) or any(different_revisions(evidence))
    has_files = any(not failed_member(each, evidence).works for each in evidence.starts)
    is_split = len(histories_of(answering_copies(evidence))) > 1
    unexamined = evidence.returned or leaving_voters(evidence) or serving_apart(evidence)
    return differ or has_files or is_split or bool(unexamined)


async def with_copies(
    evidence: ClusterEvidence,
    connection: ClusterConnection,
    context: ClusterContext | None = None,
    *,
    reads_volumes: bool = False,
) -> ClusterEvidence:
    """Compare the members' data, and add the copies that a repair must choose between to the
    evidence, such as those with writes that the quorum lacks.

    With `reads_volumes`, temporary pods may be created to read volumes.
    """
    reader = MemberReader(evidence, connection, context, reads_volumes)
    silent = [each for each in evidence.starts if not failed_member(each, evidence).works]
    examined = {each.location.name for each in silent}
    refusing = [each.name for each in serving_apart(evidence) if each.name not in examined]
    returned = [member.name for member in evidence.returned]
    unexamined = reader.places_of(dict.fromkeys((*returned, *leaving_voters(evidence), *refusing)))
    copies = await reader.take([*silent, *map(unread, unexamined)])
    return replace(evidence, copies=contested(copies))


def leaving_voters(evidence: ClusterEvidence) -> list[str]:
    """Name the voters that do not work, have left the cluster file, and were not examined yet.

    No rule reads their data, so `MemberReader` must.
    """
    leaving = evidence.wanted.former_names if evidence.wanted else ()
    examined = {each.location.name for each in evidence.starts}
    silent = (
        member
        for member in evidence.members
        if member.is_voter and not standing(member, evidence).works
    )
    return [each.name for each in silent if each.name in leaving and each.name not in examined]


def unread(place: MemberLocation) -> StartEvidence:
    """Return empty evidence for a member, which says that its log and data were not read."""
    return StartEvidence(place, NOT_READ, NOT_READ)


class ReadCopy(NamedTuple):
    """A copy of the data, with the report of its files or of its member, if there is one."""

    copy: DataCopy
    data: DataReport | None = None
    is_related: bool = True  # a host may have members of several clusters
    is_settled: bool = False


@dataclass
class MemberReader:
    """Reads each member's copy of the data, and judges whether the quorum has its writes.

    With `reads_volumes`, it may create temporary pods for that.
    """

    evidence: ClusterEvidence
    connection: ClusterConnection
    context: ClusterContext | None
    reads_volumes: bool = False
    one_reader: asyncio.Lock = field(default_factory=asyncio.Lock)  # each holds a WAL file

    async def take(self, silent: Sequence[StartEvidence]) -> Copies:
        """Return the judged copies of the members that respond, and of the `silent` ones.

        Clients may write meanwhile. So the copies that cannot change are read first: in the other
        order, a member could seem to have a write that the quorum lacks.
        """
        from etcdpilot.observing.keys.separate_histories import (
            agree_on_keys,
            data_served_by,
            search_for,
        )

        # 1. Read the files of stopped members, then those of members that run without a quorum.
        silent = [replace(each, runs=self.may_run(each)) for each in silent]
        on_disk = await asyncio.gather(*(self.read(each) for each in silent if not each.runs))
        on_disk += await asyncio.gather(*(self.read(each) for each in silent if each.runs))

        # 2. Ask the members that respond.
        answering = await asyncio.gather(*map(self.located, answering_copies(self.evidence)))
        clients = {each.name: self.client_at(each.url) for each in answering}
        serving = {each.name: clients[each.name] for each in answering if each.leader}
        requests = [data_served_by(self.client_at(copy.url)) for copy in answering]
        served = await asyncio.gather(*requests)

        # 3. List each copy once. Beside a quorum, other clusters on the same hosts do not count.
        listed = [self.as_served(*each, on_disk) for each in zip(answering, served, strict=True)]
        places = [each.place for each in answering if each.place]
        only_on_disk = (each for each in on_disk if each.copy.place not in places)
        listed += (each for each in only_on_disk if each.is_related or not serving)

        # 4. Search the other copies for the newest keys and log entries of each.
        newest = max((entry.copy.revision or 0 for entry in listed if entry.copy.leader), default=0)
        agree = await agree_on_keys(list(serving.values()), newest)
        searches = [search_for(entry.copy, entry.data, serving, agree=agree) for entry in listed]
        relations = {}
        for entry, searched in zip(listed, await asyncio.gather(*searches), strict=True):
            relations[entry.copy.key] = replace(searched, is_settled=entry.is_settled)
        copies = await self.with_logs([entry.copy for entry in listed], serving)
        return judged(Copies(tuple(copies), relations))

    def client_at(self, url: str) -> CoreClient:
        """Return an etcd client for the member at this client URL, by its known route if any."""
        endpoints = {str(each): each for each in self.connection.endpoints.values()}
        return self.connection.client().at(endpoints.get(url) or Endpoint.parse(url))

    def may_run(self, examination: StartEvidence) -> bool:
        """Tell whether a silent member's process may be running, so that its files may change."""
        member = member_for(examination.location, self.evidence)
        is_heard = member is not None and standing(member, self.evidence).runs_in_vain
        return examination.runs is not False or is_heard

    async def read(self, examination: StartEvidence) -> ReadCopy:
        """Read the files of one member. If they cannot be found, its copy has no place.

        The copy has a problem if there is a shell beside the files, and reading them has failed.
        """
        from etcdpilot.observing.starts.data_files import data_at

        data, runs = examination.data, bool(examination.runs)
        name = failed_member(examination, self.evidence).name
        process = CopyProcess(runs, is_detached=examination.is_detached)
        without_place = ReadCopy(DataCopy(name, "", process=process))
        has_shell = False
        try:
            if isinstance(data, Unknown) and not examination.files:
                async with self.shell(examination.location) as run:
                    has_shell = True
                    data = await data_at(run, examination.location, runs=runs, turn=self.one_reader)
        except HostFailed as error:
            problem = error.summary.removesuffix(".") if has_shell else ""
            return ReadCopy(without_place.copy.with_storage(problem=problem))
        if isinstance(data, Unknown):
            copy = without_place.copy.with_storage(problem=data.why if has_shell else "")
            return ReadCopy(await self.at_place(copy, examination.location))
        if examination.location.is_data_guessed and not data.value.has_wal:
            return without_place
        member = failed_member(replace(examination, data=data), self.evidence)
        copy = await self.at_place(
            replace(without_place.copy, name=member.name), examination.location
        )
        copy, is_settled = copy.with_files(data.value), False
        if self.context is not None and copy.cluster_id in self.connection.former_ids:
            copy = replace(copy, kind=CopyKind.RETURNED)
            is_settled = await self.is_settled(copy, self.context.wanted.names)
        is_own = any(
            other.cluster_id == copy.cluster_id for other in answering_copies(self.evidence)
        )
        is_related = self.evidence.managed or member.is_supported or is_own
        return ReadCopy(copy, data.value, is_related, is_settled)

    async def is_settled(self, copy: DataCopy, members: Iterable[str]) -> bool:
        """Tell whether a copy from before a restore has no newer write.

        A restore sets the old data of its `members` aside. If any of that has the last write of
        this copy, the restore has kept it, or had the consent to give it up.
        """
        for place in self.places_of(sorted(members)):
            with suppress(HostFailed):
                async with self.shell(place) as run, self.one_reader:
                    if await is_in_old_data(copy, run, place):
                        return True
        return False

    def as_served(self, copy: DataCopy, data: DataReport, read: Sequence[ReadCopy]) -> ReadCopy:
        """Combine what a responding member serves with the WAL that was read from its disk.

        Without a leader, its WAL may have more than it shows.
        """
        serves_v2 = copy.place is not None and "enable-v2" in copy.place.options
        serves_v2 |= self.context is not None and self.context.wanted.serves_v2
        copy = copy.with_files(replace(data, has_v2_keys=serves_v2)).with_process(runs=True)
        for on_disk, *_ in read:
            if on_disk.member_id == copy.member_id and on_disk.place == copy.place:
                copy = replace(copy, log=on_disk.log).with_content(
                    has_no_write=on_disk.has_no_write
                )
        return ReadCopy(copy, data)

    async def with_logs(
        self, copies: Sequence[DataCopy], serving: Mapping[str, CoreClient]
    ) -> list[DataCopy]:
        """Add to the copies the raft log entries that are needed to compare them.

        The last committed entries of each silent copy are looked up in the logs of all others.
        Members that follow one leader have one log, so one of them is read.
        """
        from etcdpilot.observing.keys.separate_histories import log_served_by

        silent = [each for each in copies if not (each.leader or each.has_no_write)]
        if not serving:
            return await asyncio.gather(*(self.with_entries(each, silent) for each in copies))
        logs: dict[tuple[str, int], RaftLog] = {}
        for copy in copies:
            if not (copy.leader and silent):
                continue
            known = logs.get((copy.cluster_id, copy.leader))
            if known is None or not known.marks:
                served = replace(copy, log=await log_served_by(serving[copy.name]))
                with_marks = await self.with_entries(served, silent)
                logs[copy.cluster_id, copy.leader] = with_marks.log

        async def with_log(copy: DataCopy) -> DataCopy:
            """Give a copy its leader's log, or the entries that compare it with silent ones."""
            if copy in silent:
                return await self.with_entries(copy, silent)
            return replace(copy, log=logs.get((copy.cluster_id, copy.leader), copy.log))

        copies = await asyncio.gather(*map(with_log, copies))
        if not any(different_data(self.evidence)):
            return copies
        return await asyncio.gather(*map(self.with_origin, copies))

    async def with_entries(self, copy: DataCopy, others: Iterable[DataCopy]) -> DataCopy:
        """Add to a copy its raft log entries at the indexes where the logs of the `others` end.

        Only others that may share its history, and whose last commit is within its log, count.
        """
        indexes: set[int] = set()
        for other in others:
            if not other.may_share_lineage(copy) or other is copy:
                continue
            is_behind = other.log.committed <= copy.log.last
            if is_behind and other.log.committed not in copy.log.marks:
                indexes.update(other.log.anchors)
        if not indexes:
            return copy
        from_wal = await self.entries(copy, indexes)
        marks = {**from_wal.marks, **copy.log.marks}
        return replace(copy, log=replace(copy.log, marks=marks))

    async def with_origin(self, copy: DataCopy) -> DataCopy:
        """Note in a serving member's copy whether its database came as a snapshot from a leader."""
        was_filled = bool(copy.leader) and (await self.entries(copy, None)).was_filled
        return replace(copy, log=replace(copy.log, was_filled=was_filled))

    async def entries(self, copy: DataCopy, indexes: Collection[int] | None) -> RaftLog:
        """Read the raft entries at these indexes from a copy's WAL, or none if that fails."""
        from etcdpilot.observing.starts.data_files import entries_at

        with suppress(HostFailed):
            if copy.place is not None:
                async with self.shell(copy.place) as run, self.one_reader:
                    return await entries_at(run, copy.place, copy.member_id, indexes)
        return NO_LOG

    # Where the files are.

    @asynccontextmanager
    async def shell(self, place: MemberLocation) -> AsyncIterator[RunScript]:
        """Yield a function that runs scripts where this data is, or raise HostFailed."""
        wanted = self.spec_with(place.name)
        if wanted is None:
            machine = machine_at(place.host, self.evidence.installed)
            if machine is None:
                raise HostFailed(place.name, f"The host of {place.name} was not read.")
            yield machine.run
            return
        if not (wanted.abilities.has_shell or self.reads_volumes):
            raise HostFailed(place.name, f"The volume of {place.name} was not read.")
        async with AsyncExitStack() as stack:
            try:
                async with asyncio.timeout(OPENING_SECONDS):
                    run = await stack.enter_async_context(self.driver(place.name).at_data())
            except TimeoutError:
                raise HostFailed(place.name, "No pod could mount its volume.") from None
            yield run

    def spec_with(self, name: str) -> ClusterSpec | None:
        """Return the cluster spec that lists this member, or None if it is not one of ours.

        Hosts that a restore has left behind are only in the spec of `context.hosts`.
        """
        if self.context is None or not self.evidence.managed:
            return None
        specs = (self.context.wanted, self.context.hosts.wanted)
        return next(
            (spec for spec in specs if name in spec.names or name in spec.former_names), None
        )

    def driver(self, name: str) -> Driver:
        """Return the platform driver for this member of the cluster file."""
        from etcdpilot.drivers.driver_registry import driver_of

        wanted = self.spec_with(name)
        assert wanted is not None
        assert self.context is not None
        return driver_of(wanted, name, self.context.hosts)

    def places_of(self, names: Iterable[str]) -> list[MemberLocation]:
        """Return where the data of these members is. Names in no cluster spec are left out."""
        return [self.driver(name).member_location() for name in names if self.spec_with(name)]

    async def located(self, copy: DataCopy) -> DataCopy:
        """Add the host and data directory of a running member to its copy.

        They come from the cluster file, or from the installed member with its name or URL. The copy
        stays as it is if neither has it, for external pods, and if the directory is only guessed.
        """
        from etcdpilot.observing.installed.routes import distinct_url

        if self.context is not None and self.evidence.managed:
            places = self.places_of([machine_name(copy, self.context.wanted)])
        else:
            installed = () if self.evidence.pods else self.evidence.installed
            places = []
            for member in installed:
                is_match = copy.name in (member.name, distinct_url(member, installed))
                if is_match and not member.is_data_guessed:
                    places.append(locate_member(member))
        return await self.at_place(copy, places[0]) if places else copy

    async def at_place(self, copy: DataCopy, place: MemberLocation) -> DataCopy:
        """Add to a copy the place of its data, and the command that stops its member."""
        copy = replace(copy, place=place)
        if self.spec_with(place.name) is None:
            return copy.with_process(stop=self.evidence.manager_of(place.name).stop)
        with suppress(HostFailed):
            copy = copy.with_process(stop=await self.driver(place.name).way_to_stop())
        return copy


async def is_in_old_data(copy: DataCopy, run: RunScript, place: MemberLocation) -> bool:
    """Tell whether data that was set aside at this place has the last write of the copy."""
    from etcdpilot.observing.starts.data_files import entries_at
    from etcdpilot.observing.starts.kept_copy_search import places_set_aside

    log = replace(copy.log, committed=copy.log.written)  # it may have been acknowledged
    for aside in await places_set_aside(run, place):
        marks = (await entries_at(run, aside, copy.cluster_id, log.anchors)).marks
        if compare_logs(RaftLog(last=log.committed, marks=marks), log) is Relation.CONTAINS:
            return True
    return False


def machine_name(copy: DataCopy, wanted: ClusterSpec) -> str:
    """Return the name under which the machine of a running member is known, or "".

    A member that is replaced in place has the machine of its successor.
    """
    if copy.name in wanted.names or copy.name in wanted.former_names:
        return copy.name
    successors = (each.name for each in wanted.members if copy.url in each.advertise_client_urls)
    return next(successors, "")
