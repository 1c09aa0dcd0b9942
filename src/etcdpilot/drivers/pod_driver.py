"""A member in a pod. `configure` writes its ConfigMap and its Secret. Only `start` and `restart`
make its StatefulSet from them, so an eviction never brings in a change before its turn."""

import asyncio
import base64
import json
import re
import time
from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from copy import replace
from posixpath import basename

from etcdpilot.drivers import pod_facts
from etcdpilot.drivers.host_facts import is_read_again
from etcdpilot.drivers.log_readers import ContainerLog, LogReader
from etcdpilot.drivers.owned_fields import write_owned
from etcdpilot.drivers.pod_admission import require_admission, require_image, require_next_claim
from etcdpilot.drivers.pod_claims import Claim, claims_in
from etcdpilot.drivers.pod_data import PodData
from etcdpilot.drivers.pod_delays import delay_of
from etcdpilot.drivers.pod_objects import SETTINGS_ANNOTATION, MemberObjects, data_of, has_labels
from etcdpilot.drivers.pod_services import SharedObjects
from etcdpilot.hosts.cluster_hosts import no_shell
from etcdpilot.hosts.host_interface import STACK
from etcdpilot.hosts.setup.stand_in_run import StandIn
from etcdpilot.kube.api_types import (
    CONFIG_MAP,
    POD,
    SECRET,
    STATEFUL_SET,
    KubeConflict,
    KubeFailed,
    KubeKind,
    KubeNotFound,
    KubeObject,
)
from etcdpilot.kube.objects import name_of
from etcdpilot.model.advice import THEN_AGAIN, Act, Command, Remedy
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.knowledge import Known
from etcdpilot.model.member_refs import plain_name
from etcdpilot.model.next_step import USE_REPAIR
from etcdpilot.model.plans.deleted_pod_claims import claim_refusal
from etcdpilot.model.reports.starts import MemberLocation
from etcdpilot.model.spec.host_files import FileObservation, FileSpec, FileToWrite
from etcdpilot.model.spec.pod_spec import (
    CONTAINER,
    GROUP,
    VOTER_LABEL,
    ClaimState,
    object_name,
    secret_name,
)
from etcdpilot.model.staged_data import NewMemberData
from etcdpilot.model.state.edited_objects import Drift
from etcdpilot.model.state.installed import LogSource
from etcdpilot.model.state.observation import HostObservation
from etcdpilot.model.state.recorded_state import LastRun
from etcdpilot.model.state.restore_record import DEFAULT_QUOTA
from etcdpilot.rendering import pods
from etcdpilot.rendering.options import InitialCluster, member_options

PAUSE_SECONDS = 0.2
END_SECONDS = 120.0  # the grace period of 30 s, and the time until a node counts as silent
BUDGET_SECONDS = 60.0  # for the member that has restarted before to become ready
LOG_LINES, SNAPSHOT_LINES = 60, 2000
REFRESH_ANNOTATION = f"{GROUP}/certificates-written"
SAVED_SNAPSHOT = re.compile(r'"msg":"saved snapshot[^"]*".*?"snapshot-index":(\d+)')


class KubernetesDriver(PodData):
    @property
    def shared(self) -> SharedObjects:
        return SharedObjects(self.wanted)

    @property
    def own_name(self) -> str:
        return object_name(self.wanted.name, self.member.name)

    @property
    def is_leaving(self) -> bool:
        return bool(self.member.retire) or self.name not in self.wanted.names

    async def objects(self) -> MemberObjects:
        return await MemberObjects.read(self.api, self.wanted, self.member)

    async def objects_to_change(self) -> MemberObjects:
        """Call this before every change: it also confirms the lock."""
        found = await self.objects()
        await self.hosts.require_lock()
        if found.stranger:
            raise HostFailed(self.name, f"{found.stranger} does not belong to {self.wanted.name}.")
        return found

    # Observing.

    async def observe(self, files: Iterable[FileSpec]) -> HostObservation:
        """If a shared object is missing, or does not select this voter, the file that stands for
        them counts as missing."""
        found, shared = await asyncio.gather(self.objects(), self.shared.read())
        found = replace(found, stranger=found.stranger or self.shared.stranger_in(shared))
        is_served = all(shared) and (found.is_labelled_voter or not found.marked_ids)
        asked = [x for x in files if is_served or basename(x.path) != pods.SERVICES_FILE]
        modes = {file.path: file.mode for file in reversed(asked)}
        texts = {file.path for file in asked if is_read_again(file.content)}
        drift = tuple(filter(None, (*await self.shared.drift_in(shared), found.drift)))
        return await self._describe(found, modes, texts, log=False, drift=drift)

    async def inspect(
        self, texts: Sequence[str] = (), digests: Sequence[str] = (), *, log: bool = False
    ) -> HostObservation:
        modes = dict.fromkeys((*digests, *texts), 0o600)
        return await self._describe(await self.objects(), modes, set(texts), log=log)

    async def _describe(
        self,
        found: MemberObjects,
        modes: Mapping[str, int],
        texts: set[str],
        *,
        log: bool,
        drift: tuple[Drift, ...] = (),
    ) -> HostObservation:
        pod = found.pod
        is_silent = pod is not None and pod_facts.is_on_silent_node(pod)
        if pod is not None and is_silent and not self.is_leaving:
            raise self._silent_node(pod)
        files = [
            FileObservation.of(path, mode, content, with_text=path in texts)
            for path, mode in modes.items()
            if (content := found.content(path)) is not None
        ]
        wants_log = pod is not None and not is_silent and (log or not pod_facts.is_ready(pod))
        lines = await self._log(pod, LOG_LINES) if wants_log else []
        return pod_facts.observation_of(found, files, lines, await delay_of(self.api, found), drift)

    async def _log(self, pod: KubeObject | None, lines: int) -> list[str]:
        text = pod_facts.last_ending(pod).get("message", "")
        if text or pod_facts.runs(pod):
            with suppress(KubeFailed):
                text = await self.api.logs(
                    self.namespace, self.pod_name, container=CONTAINER, lines=lines
                )
        return [line for line in text.splitlines() if not re.search(STACK, line)]

    def _silent_node(self, pod: KubeObject) -> HostFailed:
        return HostFailed(
            self.name,
            f"The node {pod['spec'].get('nodeName')} of {self.name} does not report to Kubernetes.",
            why="So it is not known whether its etcd runs.",
            remedy=Remedy("Start the node, if you can.", USE_REPAIR),
        )

    async def read(self, path: str) -> bytes:
        if (content := (await self.objects()).content(path)) is None:
            raise FileNotFoundError(path)
        return content

    async def cluster_tokens(self, observed: HostObservation) -> Sequence[str]:
        token = data_of((await self.objects()).settings).get("initial-cluster-token")
        return [token] if token else []

    async def snapshot_index(self) -> int:
        log = "\n".join(await self._log((await self.objects()).pod, SNAPSHOT_LINES))
        return max(map(int, SAVED_SNAPSHOT.findall(log)), default=0)

    async def way_to_stop(self) -> Command | None:
        return (
            pods.pods_of(self.wanted)
            .kubectl("scale statefulset {} --replicas 0", self.own_name)
            .doing(Act.STOP)
        )

    def member_location(self) -> MemberLocation:
        urls = {"initial-advertise-peer-urls": ",".join(self.member.advertise_peer_urls)}
        data, where = self.member.paths.data, "the cluster file"
        asked = MemberLocation(self.name, urls, data, LogSource(), self.member.host, where=where)
        way_to_permit = (
            "Where a volume ignores `fsGroup`, as hostPath and NFS do, the kubelet creates the data "
            f"directory for root. On the volume of {self.name}, give {self.own_name}-data-* with its "
            "files to the user of `run-as`, by default 65532. Give further volumes the mode 0777."
        )
        return replace(asked, way_to_permit=way_to_permit)

    async def run_script(self, doing: str, script: str, *arguments: str) -> bytes:
        raise no_shell(self.name)

    def log(self) -> LogReader:
        return ContainerLog(self.api, self.namespace, self.pod_name, CONTAINER)

    # Configuring.

    async def configure(self, files: Sequence[FileToWrite], *, with_data: bool = False) -> None:
        """The claim is created by `start`. The ConfigMap is written last, so what was interrupted
        still differs from the cluster file."""
        found = await self.objects_to_change()
        keys = {basename(x.path): x.data for x in files if found.is_secret(x.path)}
        texts = {basename(x.path): x.data.decode() for x in files if not found.is_secret(x.path)}
        if text := texts.get(pods.STATEFUL_SET_FILE):
            await self._try_pod(found, text)
            found = await self.objects_to_change()
        if found.claim is not None and (text := texts.get(pods.CLAIM_FILE)):
            size = json.loads(text)["resources"]["requests"]["storage"]
            await self.claims.grow(found.claim, size)
        if pods.SERVICES_FILE in texts:
            await self.shared.write(at_least=len(self.wanted.members), spares_old=True)
            await self._revert_stateful_set(found)
        if keys:
            await self._write_secret(found, keys)
        if texts:
            found = replace(found, settings={"data": data_of(found.settings) | texts})
            if found.marked_ids:
                await self._note_owner(found, *found.marked_ids)
            else:
                await self._write_settings(found)

    async def _revert_stateful_set(self, found: MemberObjects) -> None:
        """Write it from the settings that it had, which ends no pod. A pod that has the edit is
        marked as outdated first, so that an interrupted command still knows of its restart."""
        drift = found.drift
        if drift is None or drift.may_be_old:
            return
        if drift.has_reached_member:
            await self._patch_pod({"annotations": {SETTINGS_ANNOTATION: "edited"}})
        await write_owned(self.api, found.next_stateful_set())

    async def try_successor(self) -> None:
        options = member_options(self.wanted, self.member, InitialCluster("existing", "", ()))
        stateful_set = pods.stateful_set(self.wanted, self.member, options)
        await self._try_pod(await self.objects_to_change(), pods.as_text(stateful_set))
        await require_next_claim(self.claims)

    async def _try_pod(self, found: MemberObjects, stateful_set: str) -> None:
        settings = {"data": {pods.STATEFUL_SET_FILE: stateful_set}}
        await require_admission(self.api, replace(found, settings=settings))
        await require_image(self.api, found, json.loads(stateful_set)["spec"]["template"])

    async def _apply(self, kind: KubeKind, name: str, data: Mapping[str, str]) -> None:
        head = pods.head(self.wanted, kind.name, name, self.member.name)
        await self.api.apply(head | {"data": data})

    async def _write_secret(self, found: MemberObjects, keys: Mapping[str, bytes]) -> None:
        """The kubelet copies it into a pod within a minute or two, or when the pod changes."""
        data = data_of(found.secret) | {k: base64.b64encode(v).decode() for k, v in keys.items()}
        name = secret_name(self.wanted.name, self.member.name)
        await self._apply(SECRET, name, data)
        if found.pod is not None:
            await self._patch_pod({"annotations": {REFRESH_ANNOTATION: f"{time.time():.3f}"}})

    async def _write_settings(self, found: MemberObjects) -> None:
        """With the values that the kubelet gives to etcd at its next start."""
        data = data_of(found.settings)
        if pods.BOOTSTRAP_FILE in data:
            data |= found.document(pods.BOOTSTRAP_FILE)
        data |= pods.GUARDED if found.must_have_data else {}
        await self._apply(CONFIG_MAP, self.own_name, data)

    async def _patch_pod(self, metadata: KubeObject) -> None:
        with suppress(KubeNotFound):
            await self.api.patch(POD, self.namespace, self.pod_name, {"metadata": metadata})

    async def before_voting(self, cluster_id: str, member_id: str) -> None:
        await self._note_owner(await self.objects_to_change(), cluster_id, member_id)

    async def bar_old_data(self) -> None:
        """The kubelet reads the ConfigMap at every start. A rejoin writes it again."""
        found = await self.objects_to_change()
        if found.settings is not None:
            data = data_of(found.settings) | pods.REPLACED
            await self._apply(CONFIG_MAP, self.own_name, data)

    async def _note_owner(self, found: MemberObjects, cluster_id: str, member_id: str) -> None:
        """Turn on the guard. Only then does the member get clients, and count for the budget."""
        claim, pod = found.claim, found.pod
        is_in_use = claim and pod and pod_facts.runs(pod) and claim.name in claims_in(pod)
        if claim and is_in_use and not claim.member_id:
            found = replace(found, claim=await self.claims.note_owner(claim, cluster_id, member_id))
        voter, stored = {VOTER_LABEL: "true"}, await self.objects_to_change()
        if (guarded := data_of(stored.settings) | pods.GUARDED) != data_of(stored.settings):
            await self._apply(CONFIG_MAP, self.own_name, guarded)
        if found.stateful_set and not has_labels(found.stateful_set["spec"]["template"], voter):
            change = {"spec": {"template": {"metadata": {"labels": voter}}}}
            await self.api.patch(STATEFUL_SET, self.namespace, self.own_name, change)
        if found.pod and not has_labels(found.pod, voter):
            await self._patch_pod({"labels": voter})
        # A new marker comes last: if this is interrupted, the next plan writes it again.
        await self._write_settings(found)

    async def configured_run(self) -> LastRun | None:
        template = (await self.objects()).document(pods.STATEFUL_SET_FILE)["spec"]["template"]
        release = pod_facts.release_in(template)
        return LastRun(release.value) if isinstance(release, Known) else None

    # Running.

    async def enable(self) -> None:
        """`start` does that."""

    async def start(self) -> None:
        """A pod that has failed is made again: the kubelet would wait up to five minutes. So is
        an outdated one that is not ready, even if its container runs between two crashes."""
        found = await self.objects_to_change()
        if found.drift and found.drift.has_reached_member:
            await self._revert_stateful_set(found)  # which makes its pod an outdated one
            found = await self.objects_to_change()
        pod = found.pod
        is_up = pod and found.is_wanted_up and pod_facts.runs(pod) and not pod_facts.is_ending(pod)
        if pod and is_up and (pod_facts.is_ready(pod) or not found.is_outdated):
            return
        self._require_lasting_volume(found)
        await self.helpers.remove_all()
        found = await self._write_stateful_set(found)
        has_failed = pod_facts.last_ending(pod) or pod_facts.obstacle_of(pod)
        if pod is not None and (found.is_outdated or (has_failed and not pod_facts.runs(pod))):
            await self._delete(pod)
            await self._wait_for_end(pod)

    async def restart(self, voters: int = 0) -> None:
        await require_admission(self.api, await self.objects())
        found = await self.objects_to_change()
        self._require_lasting_volume(found)
        found = await self._write_stateful_set(found)
        if (pod := found.pod) is None:
            return
        if pod_facts.is_ready(pod) and await self.shared.can_spare_one(voters):
            await self._evict(pod)
        else:
            await self._delete(pod)
        await self._wait_for_end(pod)

    def _require_lasting_volume(self, found: MemberObjects) -> None:
        """Call this before a pod is ended. Plans check the same, but a claim can be deleted while
        one runs, and rollbacks and restarts of hung members are in no plan."""
        if claim := pod_facts.deleted_claim(found):
            place, size = pods.pods_of(self.wanted), len(self.wanted.members)
            refusal = claim_refusal(place, plain_name(self.name), claim, size)
            raise HostFailed(self.name, refusal.what, why=refusal.why, remedy=refusal.remedy)

    async def _write_stateful_set(self, found: MemberObjects) -> MemberObjects:
        """Returns when its controller knows the template, from which it makes the next pod."""
        claim = await self._claim_to_start(found)
        found = replace(found, claim=claim)
        marked = len(found.marker.member_ids) if found.marker and not found.stateful_set else 0
        await self.shared.write(at_least=marked, coming=self.own_name)
        await self._write_settings(found)
        written: KubeObject | None = await write_owned(self.api, found.next_stateful_set())
        for _ in range(int(END_SECONDS / PAUSE_SECONDS) if found.pod else 0):
            if written is None or is_observed(written):
                break
            await asyncio.sleep(PAUSE_SECONDS)
            written = await self.api.get(STATEFUL_SET, self.namespace, self.own_name)
        return replace(found, pod=await self.own_pod())

    async def _claim_to_start(self, found: MemberObjects) -> Claim:
        if found.claim is None and found.must_have_data:
            raise HostFailed(
                self.name,
                f"{self.name} has lost its volume, so it is not started.",
                why="Without its own data, acknowledged writes could be lost.",
                remedy=Remedy("Replace it:", Command("member replace {}", plain_name(self.name))),
            )
        claim = found.claim
        if claim and not found.must_have_data and self.claims.needs_new_claim(claim):
            await self.claims.set_aside("unused")
            claim = None
        claim = claim or await self.claims.create(ClaimState.CURRENT)
        return claim if claim.has_run else await self.claims.activate(claim)

    async def _delete(self, pod: KubeObject, *, force: bool = False) -> None:
        with suppress(KubeConflict):  # its successor has the name already
            uid = pod["metadata"]["uid"]
            await self.api.delete(POD, self.namespace, self.pod_name, uid=uid, force=force)

    async def _evict(self, pod: KubeObject) -> None:
        """Through the budget, so that a drain cannot take another member at the same moment."""
        for _ in range(int(BUDGET_SECONDS / PAUSE_SECONDS)):
            try:
                if await self.api.evict(self.namespace, self.pod_name, uid=pod["metadata"]["uid"]):
                    return
            except KubeConflict:
                if not is_same(await self.own_pod(), pod):
                    return
            await asyncio.sleep(PAUSE_SECONDS)
            self._require_lasting_volume(await self.objects_to_change())
        raise HostFailed(
            self.name,
            f"{self.name} was not restarted, because the disruption budget does not allow it.",
            why="Too few other members are ready. Perhaps a node is being drained.",
            remedy=Remedy(
                "Run the same command again when all are ready. To see them:",
                pods.pods_of(self.wanted).kubectl("get pods -o wide"),
            ),
        )

    async def _wait_for_end(self, pod: KubeObject, *, may_force: bool = False) -> None:
        for _ in range(int(END_SECONDS / PAUSE_SECONDS)):
            now = await self.own_pod()
            if now is None or not is_same(now, pod):
                return
            if pod_facts.is_on_silent_node(now):
                if not may_force:
                    raise self._silent_node(now)
                await self._delete(now, force=True)
            await asyncio.sleep(PAUSE_SECONDS)
        raise HostFailed(
            self.name,
            f"The pod of {self.name} has not terminated within {END_SECONDS:.0f} s.",
            remedy=Remedy(
                "Find out why:",
                pods.pods_of(self.wanted).kubectl("describe pod {}", self.pod_name),
                THEN_AGAIN,
            ),
        )

    async def stop(self, *, stay_down: bool = False) -> None:
        """It always stays down. A pod on a silent node is given up only after its member was
        removed: its etcd may still run, but no other member listens to it any more."""
        found = await self.objects_to_change()
        has_left = stay_down and self.is_leaving
        if not has_left:
            self._require_lasting_volume(found)
        if found.stateful_set is not None:
            change = {"spec": {"replicas": 0}}
            await self.api.patch(STATEFUL_SET, self.namespace, self.own_name, change)
        for _ in range(int(END_SECONDS / PAUSE_SECONDS)):
            found = await self.objects_to_change()
            if found.pod is not None:
                if found.stateful_set is None:
                    await self._delete(found.pod)
                await self._wait_for_end(found.pod, may_force=has_left)
            elif found.stateful_set is None or is_observed(found.stateful_set):
                return
            await asyncio.sleep(PAUSE_SECONDS)
        raise HostFailed(self.name, f"Kubernetes does not act on statefulset/{self.own_name}.")

    async def remove(self, files: tuple[str, ...]) -> None:
        """The ConfigMap goes last, because it has the marker."""
        found = await self.objects_to_change()
        await self.helpers.remove_all(wait=False)
        await self.api.delete(STATEFUL_SET, self.namespace, self.own_name)
        await self.shared.after_removal()
        if found.secret is not None:
            await self.api.delete(SECRET, self.namespace, name_of(found.secret))
        await self.api.delete(CONFIG_MAP, self.namespace, self.own_name)

    @asynccontextmanager
    async def standing_in(self, stand_in: StandIn) -> AsyncIterator[str]:
        if (pod := await self.own_pod()) is None:
            raise HostFailed(self.name, f"The pod of {self.name} has just terminated.")
        await require_admission(self.api, await self.objects())
        await self.stop()
        try:
            async with self._stand_in_pod(stand_in, pod) as host:
                yield host
        finally:
            await self.start()

    # Its data.

    async def stage(self, new: NewMemberData) -> None:
        await require_admission(self.api, await self.objects())
        await super().stage(new)

    async def set_aside(self, place: str, suffix: str) -> str:
        await self.objects_to_change()
        kept = await self.claims.set_aside(suffix)
        return kept and f"pvc/{kept}"

    async def data_size(self) -> int:
        """Nothing can measure it in the pod, so this is the most that it can be."""
        return self.member.quota or DEFAULT_QUOTA

    # Its place in the network. Without the ability `has_shell`, no plan probes it.

    def listening(self, options: Mapping[str, str]) -> AbstractAsyncContextManager[None]:
        raise no_shell(self.name)


def is_same(now: KubeObject | None, before: KubeObject) -> bool:
    return now is not None and now["metadata"]["uid"] == before["metadata"]["uid"]


def is_observed(stateful_set: KubeObject) -> bool:
    """Whether its controller has acted on its last change."""
    seen = stateful_set.get("status", {}).get("observedGeneration", 0)
    return bool(seen >= stateful_set["metadata"].get("generation", 0))
