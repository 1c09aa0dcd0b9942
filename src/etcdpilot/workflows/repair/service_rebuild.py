"""Rebuilds other people's services and static pods in place. Only their data changes.

To the guards of `host_rebuild.py` it adds what services need. The control planes of kubeadm stop
before the members do, and start once these show the new data. The hosts are locked.
"""

import asyncio
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import chain
from pathlib import Path

from etcdpilot.backups.directory import DirectoryStore
from etcdpilot.backups.save import save_to_store
from etcdpilot.backups.v2_keys import export_v2
from etcdpilot.diagnosing.histories import answering_copies
from etcdpilot.etcd.cluster_connection import ClientConfig
from etcdpilot.files.atomic_writes import write_private
from etcdpilot.hosts.foreign_member import ForeignMember
from etcdpilot.hosts.member_data import new_stamp
from etcdpilot.model.advice import REPAIR_ON_HOSTS, Command, Remedy
from etcdpilot.model.corrections import MemberCorrection
from etcdpilot.model.edits import MemberEdit
from etcdpilot.model.errors import ClusterFailed, EtcdpilotError, Refused
from etcdpilot.model.etcd.peer_urls import urls_in
from etcdpilot.model.next_step import ACCEPT_LOSS, REBUILD, Option, Topic
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.rebuild_record import rebuild_record_of
from etcdpilot.model.state.restore_record import Programs, RestoreSource
from etcdpilot.model.steps.volume_steps import ChangeVolumes, VolumeAction
from etcdpilot.model.units import plural
from etcdpilot.observing.members.member_status import ask
from etcdpilot.planning.repair.source import SourceCandidates
from etcdpilot.state.directory import LockedState
from etcdpilot.workflows.context.external import open_endpoints, open_members
from etcdpilot.workflows.members.correction_plans import fit_of
from etcdpilot.workflows.repair.foreign_survivors import ForeignSurvivors
from etcdpilot.workflows.repair.host_rebuild import HostRebuild
from etcdpilot.workflows.repair.machine_locks import machines_locked
from etcdpilot.workflows.repair.rebuild import NewCluster
from etcdpilot.workflows.repair.rebuild_change import DELETE_HISTORY

START_SECONDS = 300
LOOK_SECONDS = 0.25
PEER_URLS = "initial-advertise-peer-urls"


@dataclass(kw_only=True)
class ServiceRebuild(HostRebuild):
    """Runs a rebuild of members under systemd, supervisord or the kubelet, with their control
    planes.
    """

    config: ClientConfig
    edits: Mapping[str, tuple[MemberEdit, ...]]  # without which a member must not start
    snapshots: dict[str, Path] = field(default_factory=dict)
    programs: Programs | None = None
    topic: Topic = Topic.DATA_LOSS

    async def carry_out(self, state: LockedState) -> None:
        """Run the rebuild with all hosts locked, and note what the user must do afterwards."""
        for name, member in self.supervisor.members.items():
            await ForeignMember(member).require_start_alone(self.edits.get(name, ()))
        members = () if self.run.dry_run else self.supervisor.members.values()
        async with machines_locked(member.machine for member in members) as self.locks:
            await super().carry_out(state)
        if self.rebuild.written:
            self.run.report.is_rebuilt_in_place = True
            self.run.report.afterwards += self.advice_afterwards()

    # What is rebuilt.

    def new_survivors(self) -> ForeignSurvivors:
        """Return an empty collector of the members' data, with snapshots of those that answer."""
        serving = [name for name in self.rebuild.members if name in self.answering]
        return ForeignSurvivors(self.mirrored_members(), self.work, serving, self.snapshot_of)

    async def snapshot_of(self, name: str) -> Path:
        """Take a snapshot from a running member, and return its file.

        Once the rebuild has begun to stop members, return the last snapshot of this one, if it gave
        any.
        """
        if name not in self.snapshots or not self.has_stopped:
            folder, clock = self.work / "snapshots" / name, self.context.clock
            async with open_members(self.config) as (_, connection):
                if name not in connection.endpoints:
                    raise ClusterFailed(f"{name} is not in the member list.")
                saved = await save_to_store(connection, name, "etcd", DirectoryStore(folder), clock)
            self.snapshots[name] = folder / saved.manifest.snapshot_name
        return self.snapshots[name]

    def candidates(self, survivors: ForeignSurvivors) -> SourceCandidates:
        """Return the copies that could be the source, and the revisions that clients saw."""
        own = (copy for copy in answering_copies(self.evidence) if copy.name in survivors.members)
        return replace(
            survivors.candidates(), served={each.name: each.revision or 0 for each in own}
        )

    async def source_from(self, survivors: ForeignSurvivors) -> RestoreSource:
        """Decide the source and return its snapshot.

        Say once which clients keep their state in it, and must be prepared.
        """
        source = await super().source_from(survivors)
        if self.programs is None:
            is_external = source.programs.kubernetes and not self.supervisor.control_planes
            self.programs = replace(source.programs, kubernetes=is_external)
            if lines := self.programs.before_restore:
                what = (
                    "These clients keep their state in this cluster. Prepare them before you go on."
                )
                self.run.user.tell(Remedy(what, *lines))
        return source

    def peer_urls(
        self, survivors: ForeignSurvivors, best: str, source: RestoreSource
    ) -> dict[str, tuple[str, ...]]:
        """Return the peer URLs of each new member: from its options, or from the member list.

        The options count, because its host may have a new address. But etcd ignores them after its
        first start, so the member list counts if only that leads to the member. Raise Refused if
        the members would not find each other.
        """
        peer_urls = super().peer_urls(survivors, best, source)
        for member in self.evidence.installed:
            if member.name in peer_urls and PEER_URLS in member.options:
                own = self.rebuild.members[member.name].place.peer_urls
                peer_urls[member.name] = max(
                    own, peer_urls[member.name], key=partial(fit_of, member)
                )
        require_distinct(peer_urls, {member.place.host for member in self.rebuild.members.values()})
        return peer_urls

    def consent_needed(self, survivors: ForeignSurvivors) -> dict[Option, str]:
        """Return the options that this rebuild needs, each with the loss that it allows.

        Even a single member needs --rebuild, and none --delete-history. But --rebuild is dropped if
        a --backup needs --accept-data-loss: who accepts that expects a new cluster.
        """
        needs = super().consent_needed(survivors)
        needs.pop(DELETE_HISTORY, None)
        needs.setdefault(REBUILD, "This makes a new cluster.")
        if self.run.backup and ACCEPT_LOSS in needs:
            del needs[REBUILD]
        return needs

    async def choose(self) -> NewCluster | None:
        """Choose the cluster to found, with the former IDs and left-out members for its record.

        Those of earlier rebuilds are included. Return None if no rebuild is needed any more.
        """
        if (new := await super().choose()) is None:
            return None
        former = {report.cluster_id for _, report in self.survivors.reports.values()}
        former |= {
            copy.cluster_id
            for copy in answering_copies(self.evidence)
            if copy.name in self.rebuild.members
        }
        urls = {each.name: each.client_urls[0] for each in self.stored if each.client_urls}
        left_out = {name: urls.get(name, "") for name in self.left_out}
        for record in filter(None, map(rebuild_record_of, self.supervisor.members.values())):
            former.update(record.former_ids)
            left_out = record.left_out | left_out
        return replace(new, former_ids=tuple(sorted(former - {""})), left_out=left_out)

    # The steps.

    async def steps(self) -> list[ChangeVolumes]:
        """Return the steps of the rebuild.

        With kubeadm, they also stop and start the control planes.
        """
        steps, nodes = [], self.supervisor.control_planes
        for step in await super().steps():
            is_of_nodes = nodes and step.action is VolumeAction.STOP
            steps.append(replace(step, action=VolumeAction.STOP_NODES) if is_of_nodes else step)
            if nodes and step.action is VolumeAction.START:
                steps.append(ChangeVolumes(VolumeAction.START_CONTROL_PLANE, nodes))
        return steps

    async def make(self, action: VolumeAction) -> None:
        """Confirm the locks, and carry out this action on the members and their control planes."""
        await self.locks.confirm()
        match action:
            case VolumeAction.STOP | VolumeAction.STOP_NODES:
                await self.stop()
            case VolumeAction.CLEAN if self.is_called_off:
                await super().make(action)
                for name in self.supervisor.control_planes:  # no other repair moves a manifest back
                    await self.supervisor.start(name)
                await self.supervisor.start_control_planes()
            case VolumeAction.START_CONTROL_PLANE:
                await self.wait_for_new_cluster()
                await self.supervisor.start_control_planes()
                await self.supervisor.wait_for_control_planes(self.context)
            case _:
                await super().make(action)

    async def stop(self) -> None:
        """Export the v2 keys, remove `force-new-cluster`, and stop control planes and members.

        A survivor serves nothing after a restart, so what can fail is tried while it runs. If the
        stop fails, the control planes start again.
        """
        await self.keep_v2_keys()
        await self.make_edits()
        try:
            await self.supervisor.stop_control_planes()
            await self.rebuild.take(VolumeAction.STOP)
        except EtcdpilotError:
            await self.supervisor.start_control_planes()
            raise

    async def make_edits(self) -> None:
        """Make the edits without which members must not start, and keep their old files."""
        for name, edits in self.edits.items():
            member = ForeignMember(self.supervisor.members[name])
            place = self.rebuild.members[name].place
            change = MemberCorrection(edits[0].target, edits, new_stamp(), place.data, place.wal)
            await member.keep_old_files(change)
            await member.make_edits(change)
            self.run.report.note_correction(change)

    async def keep_v2_keys(self) -> None:
        """Export the v2 keys to a file while a member still serves, and say how to import them.

        Do nothing if there are none, no member answers, or the export fails: the user has accepted
        their loss.
        """
        if not (self.answering and any(self.survivors.v2_keys.values())):
            return
        with suppress(ClusterFailed):  # their loss has the user's consent
            async with open_members(self.config) as (_, connection):
                best = next(
                    (each for each in self.rebuild.new.peer_urls if each in self.answering), ""
                )
                export = await export_v2(connection, self.context.wanted, self.context.hosts, best)
            if export.copy and export.copy.keys:
                file = self.context.state.root / f"v2-keys-{new_stamp()}.jsonl"
                write_private(file, export.content)
                what = f"To write back the {plural(export.copy.keys, 'v2 key')} after the rebuild:"
                advice = Remedy(what, Command("kv import {} --api v2", str(file)))
                self.run.user.tell(advice)  # a run that continues this one does not know the file
                self.run.report.afterwards.append(advice)

    async def wait_for_new_cluster(self) -> None:
        """Wait until most members have a leader, and check that they show the rebuilt data.

        No API server may write to data that is not the new one. Raise ClusterFailed after
        `START_SECONDS`.
        """
        written, clock = self.rebuild.written, self.context.clock
        cluster, deadline = next(iter(written.values())), clock.monotonic() + START_SECONDS
        while clock.monotonic() < deadline:
            async with open_endpoints(self.config) as connection:
                statuses = (await ask(connection)).answers
            for name, status in statuses.items():
                cluster.require_shown(name, status)
            if 2 * sum(bool(status.leader) for status in statuses.values()) > len(written):
                return
            await asyncio.sleep(LOOK_SECONDS)
        raise ClusterFailed(
            "The control plane was not started, because the rebuilt etcd has no quorum.",
            remedy=Remedy("Find the cause, then run this command again:", Command("doctor")),
        )

    def advice_afterwards(self) -> Iterator[Remedy]:
        """Yield what the user must do afterwards about kubelets, clients and left-out members."""
        if self.supervisor.control_planes:
            yield Remedy(
                "Restart the kubelets of the workers, and API servers on nodes without a member."
            )
        if self.programs and self.programs.after_restore:
            yield Remedy(*self.programs.after_restore)
        left_out = self.left_out or tuple(self.run.lost)
        if left_out and self.evidence.manager.owns_members:
            yield self.evidence.manager.rejoining(left_out)
        if left_out:
            yield Remedy(
                f"The old etcd of {listed(left_out)} starts again if its host comes back, and a quorum of the "
                "old members accepts writes. Then run this at once, with the old and the present hosts:",
                REPAIR_ON_HOSTS,
            )


def require_distinct(peer_urls: Mapping[str, tuple[str, ...]], hosts: set[str]) -> None:
    """Refuse peer URLs at which the new members would not find each other.

    Those are a URL that occurs twice, and only loopback URLs if the members are on several `hosts`.
    """
    everyone = list(chain.from_iterable(peer_urls.values()))
    for name, urls in peer_urls.items():
        is_local = len(hosts) > 1 and all(each.is_loopback for each in urls_in(*urls))
        if is_local or any(everyone.count(url) > 1 for url in urls):
            raise Refused(
                f"The other members would not reach {name} at {', '.join(urls)}.",
                remedy=f"Give it the address of its host in `{PEER_URLS}` and `listen-peer-urls`, and run this "
                "again. If it does not belong to this cluster, leave its host out.",
                code="REF-012",
            )
