"""Restores, copies and checks the data of a member in a pod.

A restore fills a new claim while the member still runs with its old one, and needs only etcd's
image. Nothing in that image can print a file, so a copy needs another one with a shell.
"""

import asyncio
import os
import secrets
import zlib
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path

from etcdpilot.drivers import pod_facts
from etcdpilot.drivers.driver_interface import Driver
from etcdpilot.drivers.helper_pods import HelperPods
from etcdpilot.drivers.pod_claims import (
    ASIDE_ANNOTATION,
    DIRECTORY_ANNOTATION,
    MARK_ANNOTATION,
    Claim,
    Claims,
)
from etcdpilot.drivers.pod_namespace import InNamespace
from etcdpilot.drivers.pod_upload import for_etcds_tool, restore_in_pod
from etcdpilot.files.atomic_writes import writing
from etcdpilot.files.permissions import make_directory
from etcdpilot.hosts.cluster_hosts import ClusterHosts
from etcdpilot.hosts.data_directory import v2_store
from etcdpilot.hosts.data_directory.data_download import KEPT, last_wal
from etcdpilot.hosts.scripts.failed_start_scripts import RunScript
from etcdpilot.hosts.setup.stand_in_run import StandIn
from etcdpilot.kube.api_types import CLAIM, POD, KubeForbidden, KubeObject
from etcdpilot.kube.objects import name_of
from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import HostFailed, VolumeIsEmpty
from etcdpilot.model.knowledge import Absent, Known, Unknown
from etcdpilot.model.spec import pod_spec
from etcdpilot.model.spec.cluster_spec import MemberSpec
from etcdpilot.model.staged_data import NewMemberData
from etcdpilot.rendering import helper_pod_objects
from etcdpilot.rendering.pods import pods_of

NODE_ANNOTATION = f"{pod_spec.GROUP}/restored-on"
STALLED_SECONDS = 120.0
NEEDS_TOOLS = Remedy(
    "To read a volume, etcdpilot needs an image with sh, cat and sleep. Name one that your nodes can "
    "pull, such as a copy of busybox, in hosts.kubernetes.tools-image."
)

# $1 the data directory. The database comes first, because its changes are in the log before.
# A WAL file has 64 MB, mostly zeros, so gzip shortens the outage if the image has it.
LIST = r"""
[ -e "$1" ] || [ ! -x "${1%/*}" ] || exit 0
cd -- "$1" || exit
for file in member/snap/db member/snap/*.snap member/snap/*.snap.db member/wal/*.wal; do
    [ ! -f "$file" ] || [ -L "$file" ] || echo "$file"
done
command -v gzip >/dev/null && echo gzip || :
"""
COPYING = "copying its data"


@dataclass(frozen=True)
class PodData(InNamespace, Driver):
    """Is the part of `KubernetesDriver` that works on volumes."""

    member: MemberSpec
    name: str  # with its role
    hosts: ClusterHosts

    @property
    def claims(self) -> Claims:
        return Claims(self.wanted, self.member)

    @property
    def helpers(self) -> HelperPods:
        return HelperPods(self.wanted, self.member)

    @property
    def pod_name(self) -> str:
        return pod_spec.pod_name(self.wanted.name, self.member.name)

    async def own_pod(self) -> KubeObject | None:
        return await self.api.get(POD, self.namespace, self.pod_name)

    # Restoring.

    async def stage(self, new: NewMemberData) -> None:
        await self.hosts.require_lock()
        claim = await self._claim_for(new.mark)
        if claim.is_ready:
            return
        name, taken = self.helpers.new_name("load"), await self._nodes_of_others(new.mark)
        parts = helper_pod_objects.filling(
            self.wanted, self.member, claim.name, claim.directory, taken
        )
        async with for_etcds_tool(new) as given, self.helpers.running(name, parts) as pod:
            await self.claims.note(claim, {NODE_ANNOTATION: pod["spec"]["nodeName"]}, claim.state)
            flags = (f"--data-dir={self.member.paths.data}", *given.flags)
            await restore_in_pod(self.helpers, name, Path(given.source.path), flags)
        await self.hosts.require_lock()
        await self.claims.note_ready(await self.claims.note_owner(claim, *new.identity))

    async def too_small_volume(self, needed: int, *, joins: bool) -> str:
        """Not every StorageClass enforces sizes, so a member may join with one that others have."""
        wanted = pods_of(self.wanted).storage_size
        if pod_spec.amount(wanted) >= needed:
            return ""
        for member in self.wanted.members if joins else ():
            claim = await Claims(self.wanted, member).current()
            if claim and claim.member_id and pod_spec.amount(claim.size) <= pod_spec.amount(wanted):
                return ""
        return wanted

    async def _claim_for(self, mark: str) -> Claim:
        """One that an interrupted attempt has left is used again, with another directory: etcdutl
        needs an empty one, and nothing in the image can delete files."""
        found = None
        for claim in await self.claims.all():
            if claim.state is not pod_spec.ClaimState.PREPARED or claim.is_going:
                continue
            if claim.is_ready and claim.mark == mark:
                return claim
            if claim.is_ready or found is not None or self.claims.needs_new_claim(claim):
                await self.claims.note(
                    claim, {ASIDE_ANNOTATION: "unused"}, pod_spec.ClaimState.ASIDE
                )
            else:
                found = claim
        if found is None:
            return await self.claims.create(pod_spec.ClaimState.PREPARED, mark=mark)
        await self.claims.grow(found, pods_of(self.wanted).storage_size)
        directory = f"{found.name}-{secrets.token_hex(4)}"
        notes = {MARK_ANNOTATION: mark, DIRECTORY_ANNOTATION: directory}
        return await self.claims.note(found, notes, found.state)

    async def _nodes_of_others(self, mark: str) -> list[str]:
        """Where this restore has put other members. A local volume keeps them there."""
        others = f"{pod_spec.CLUSTER_LABEL}={self.wanted.name},{pod_spec.MEMBER_LABEL}!={self.member.name}"
        claims = map(Claim, await self.api.list(CLAIM, self.namespace, labels=others))
        nodes = (x.noted(NODE_ANNOTATION) for x in claims if x.mark == mark and x.is_ready)
        return sorted(filter(None, nodes))

    async def clear(self) -> None:
        """No member has used such a claim. Whoever may not delete it sets it aside."""
        await self.hosts.require_lock()
        for claim in await self.claims.all():
            if claim.state is not pod_spec.ClaimState.PREPARED:
                continue
            uid = claim.document["metadata"]["uid"]
            try:
                await self.api.delete(CLAIM, self.namespace, claim.name, uid=uid)
            except KubeForbidden:
                await self.claims.note(
                    claim, {ASIDE_ANNOTATION: "unused"}, pod_spec.ClaimState.ASIDE
                )

    async def swap(self, mark: str) -> str:
        await self.hosts.require_lock()
        claims, name = await self.claims.all(), self.member.name
        current = Claim.current_of(claims)
        if current is not None and current.mark == mark:
            return ""
        prepared = (x for x in claims if x.state is pod_spec.ClaimState.PREPARED and x.mark == mark)
        if (ready := next((x for x in prepared if x.is_ready and not x.is_going), None)) is None:
            raise HostFailed(
                name,
                f"The volume with the restored data of {name} is missing.",
                remedy="Run the same command again. It restores the data once more.",
            )
        if current is not None and current.has_run:
            raise HostFailed(name, f"{name} still has other data, in pvc/{current.name}.")
        await self.claims.set_aside("unused")
        await self.claims.activate(ready)
        return ""

    # Reading.

    @asynccontextmanager
    async def _tools_pod(
        self, job: str, *, changes: bool = False, claim: Claim | None = None
    ) -> AsyncIterator[str]:
        """Yield the name of a pod with a shell that has mounted the member's volume.

        With a `claim`, it mounts that one, and disturbs no other command.
        """
        alone, claim = claim is None, claim or await self.claims.current()
        pod = None if claim and claim.state is pod_spec.ClaimState.ASIDE else await self.own_pod()
        if claim is None or claim.is_going:  # Kubernetes gives such a claim to no new pod
            name = self.member.name
            raise HostFailed(name, f"The volume of {name} was deleted, so it cannot be read.")
        node = pod["spec"].get("nodeName", "") if pod else ""
        name = self.helpers.new_name(job)
        container, spec = helper_pod_objects.reading(
            self.wanted, claim.name, claim.directory, node, writes=changes
        )
        if claim.has_no_volume and not node:
            spec |= {
                "affinity": helper_pod_objects.where_the_member_fits(self.wanted, self.member, ())
            }
        async with self.helpers.running(
            name, (container, spec), image_advice=NEEDS_TOOLS, alone=alone
        ):
            yield name

    @asynccontextmanager
    async def at_data(
        self, *, changes: bool = False, claim: Claim | None = None
    ) -> AsyncIterator[RunScript]:
        async with self._tools_pod(
            "keep" if changes else "read", changes=changes, claim=claim
        ) as name:

            async def run(doing: str, script: str, *arguments: str) -> bytes:
                words = ("sh", "-c", script, "sh", *arguments)
                return (await self.helpers.run(name, words, doing)).stdout

            yield run

    async def fetch(self, into: Path, *, only_last_wal: bool = False) -> None:
        data = self.member.paths.data
        async with self._tools_pod("copy") as name:
            try:
                listing = self.helpers.run(name, ("sh", "-c", LIST, "sh", data), COPYING)
                files = (await asyncio.wait_for(listing, STALLED_SECONDS)).stdout.split()
                if not (kept := list(filter(KEPT.fullmatch, map(os.fsdecode, files)))):
                    whose = self.member.name
                    raise VolumeIsEmpty(whose, f"The volume of {whose} has no data.")
                if only_last_wal:
                    kept = last_wal(kept)
                for file in kept:
                    await self._fetch(name, f"{data}/{file}", into / file, b"gzip" in files)
            except (TimeoutError, zlib.error) as error:
                raise self.helpers.failed(COPYING, f"{str(error) or 'It has stalled'}.") from None

    async def _fetch(self, pod: str, path: str, place: Path, with_gzip: bool) -> None:
        loop, unpacking = asyncio.get_running_loop(), zlib.decompressobj(wbits=31)
        with writing(place):
            make_directory(place.parent)
            place.touch(0o600, exist_ok=False)
        with place.open("wb", buffering=0) as copy:
            async with asyncio.timeout(STALLED_SECONDS) as limit:

                async def keep(piece: bytes) -> None:
                    rest = memoryview(unpacking.decompress(piece) if with_gzip else piece)
                    with writing(place):
                        while rest:
                            rest = rest[copy.write(rest) :]
                    limit.reschedule(loop.time() + STALLED_SECONDS)

                command = ("gzip", "-1", "-c", path) if with_gzip else ("cat", path)
                await self.helpers.run(pod, command, COPYING, keep)
        if with_gzip and not unpacking.eof:
            raise self.helpers.failed(COPYING, f"The end of {place.name} is missing.")

    async def v2_data(self) -> Known[str] | Absent | Unknown:
        pod = await self.own_pod()
        if pod is None or not pod_facts.runs(pod):
            return Unknown("Its pod does not run.")
        words = v2_store.arguments(f"{pod_spec.BINARIES}/etcdutl", self.member.paths.data)
        try:
            async with asyncio.timeout(v2_store.SECONDS):
                name = name_of(pod)
                done = await self.api.exec(
                    self.namespace, name, words, container=pod_spec.CONTAINER
                )
        except TimeoutError:
            return Unknown("etcdutl took too long.")
        if not done.code:
            return Absent()
        said = "".join((done.stdout + done.stderr).decode(errors="replace").splitlines()[-1:])
        return v2_store.verdict(said)

    # Running another etcd with it.

    @asynccontextmanager
    async def _stand_in_pod(self, other: StandIn, running: KubeObject) -> AsyncIterator[str]:
        """The member must have been stopped; `running` was its pod. Yields the host of the
        stand-in. No name leads its peers to it, but they answer on the streams that it opens."""
        claim, name = await self.claims.current(), self.helpers.new_name("auth")
        assert claim is not None
        volume = (claim.name, claim.directory)
        parts = helper_pod_objects.standing_in(
            self.wanted, self.member, name, other.options, volume, running
        )
        async with self.helpers.running(name, parts, files=other.files) as pod:
            yield self.helpers.host_of(pod)
