"""The objects of one member in Kubernetes, as they are now."""

import asyncio
import hashlib
import json
import posixpath
from dataclasses import dataclass

from etcdpilot.drivers.owned_fields import differences, edits_of, is_marked
from etcdpilot.drivers.pod_claims import Claim, Claims
from etcdpilot.hosts.secret_host import contents_of
from etcdpilot.kube.api_client import KubeApi
from etcdpilot.kube.api_types import CONFIG_MAP, POD, SECRET, STATEFUL_SET, KubeObject
from etcdpilot.kube.objects import annotations_of, is_seen_terminating, name_of, part
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.member_refs import plain_name
from etcdpilot.model.spec import pod_spec
from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec
from etcdpilot.model.state.edited_objects import Drift
from etcdpilot.model.state.observation import Marker
from etcdpilot.rendering.marker import read_marker
from etcdpilot.rendering.pods import STATEFUL_SET_FILE, data_mount, data_volume, pods_of

SETTINGS_ANNOTATION = f"{pod_spec.GROUP}/settings"  # of a pod: the digest of what it was made from


@dataclass(frozen=True)
class MemberObjects:
    """None for those that are missing, or that belong to something else: see `stranger`."""

    wanted: ClusterSpec
    member: MemberSpec
    settings: KubeObject | None
    secret: KubeObject | None
    stateful_set: KubeObject | None
    pod: KubeObject | None
    claims: tuple[Claim, ...]
    claim: Claim | None  # the current one
    stranger: str
    is_volume_terminating: bool = False  # asked only if its claim is Terminating

    @classmethod
    async def read(cls, api: KubeApi, wanted: ClusterSpec, member: MemberSpec) -> MemberObjects:
        cluster, name = wanted.name, plain_name(member.name)
        places = (
            (CONFIG_MAP, pod_spec.object_name(cluster, name)),
            (SECRET, pod_spec.secret_name(cluster, name)),
            (STATEFUL_SET, pod_spec.object_name(cluster, name)),
            (POD, pod_spec.pod_name(cluster, name)),
        )
        getting = (api.get(kind, pods_of(wanted).namespace, called) for kind, called in places)
        found, claims = await asyncio.gather(asyncio.gather(*getting), Claims(wanted, member).all())
        own = {pod_spec.CLUSTER_LABEL: cluster, pod_spec.MEMBER_LABEL: name}
        strangers = [each for each in found if each and not has_labels(each, own)]
        settings, secret, stateful_set, pod = (None if x in strangers else x for x in found)
        stranger = reference(strangers[0]) if strangers else ""
        current = Claim.current_of(claims)
        volume = current.bound_volume if current and current.is_going else ""
        is_terminating = bool(volume) and await is_seen_terminating(api, volume)
        objects = (settings, secret, stateful_set, pod)
        return cls(wanted, member, *objects, claims, current, stranger, is_terminating)

    def is_secret(self, path: str) -> bool:
        return posixpath.dirname(path) == self.member.paths.tls

    def content(self, path: str) -> bytes | None:
        """Of one of its files."""
        key = posixpath.basename(path)
        if self.is_secret(path):
            return contents_of(self.secret).get(key)
        is_ours = posixpath.dirname(path) == self.member.paths.config
        text = data_of(self.settings).get(key) if is_ours else None
        return None if text is None else text.encode()

    def document(self, name: str) -> KubeObject:
        """One of the files of `rendering/pods.py`. HostFailed if it is missing or damaged."""
        try:
            document: KubeObject = json.loads(data_of(self.settings)[name])
        except KeyError, ValueError:
            place = pod_spec.object_name(self.wanted.name, self.member.name)
            raise HostFailed(
                self.member.name, f"{name} in configmap/{place} is missing or damaged."
            ) from None
        return document

    def next_stateful_set(self) -> KubeObject:
        """Make its StatefulSet from its files and its current claim."""
        assert self.claim is not None
        document = self.document(STATEFUL_SET_FILE)
        template = document["spec"]["template"]
        template["metadata"]["labels"][pod_spec.VOTER_LABEL] = str(self.must_have_data).lower()
        template["metadata"]["annotations"][SETTINGS_ANNOTATION] = self.digest
        template["spec"]["volumes"].append(data_volume(self.claim.name))
        template["spec"]["containers"][0]["volumeMounts"].append(data_mount(self.claim.directory))
        document["spec"]["replicas"] = 1
        return document

    @property
    def drift(self) -> Drift | None:
        """Return the edits of its StatefulSet. There are none if that is stopped, or was made from
        other settings than the stored ones: the next start writes it anyway."""
        live, pod = self.stateful_set, self.pod
        if live is None or self.claim is None or not self.is_wanted_up:
            return None
        made = (live["spec"]["template"], pod)
        if self.digest not in (annotations_of(each).get(SETTINGS_ANNOTATION) for each in made):
            return None
        wanted = self.next_stateful_set()
        if not (edits := edits_of(wanted, live)):
            return None
        in_pod = differences(wanted["spec"]["template"], pod) if pod else ()
        paths_in_pod = {("spec", "template", *each.path) for each in in_pod}
        return Drift(
            reference(live),
            tuple(each.phrase for each in edits),
            may_be_old=not is_marked(live),
            has_reached_member=any(each.path in paths_in_pod for each in edits),
        )

    @property
    def marker(self) -> Marker | None:
        try:
            return read_marker((self.content(self.member.paths.marker) or b"").decode())
        except ValueError:
            return None

    @property
    def marked_ids(self) -> tuple[str, str] | None:
        """Of the cluster and the member, if its marker says that it has run."""
        marker = self.marker
        own = dict(marker.member_ids).get(marker.member) if marker else None
        return (marker.cluster_id, own) if marker and marker.cluster_id and own else None

    @property
    def must_have_data(self) -> bool:
        """Whether it may have voted, so that it must never start empty."""
        return self.marked_ids is not None or bool(self.claim and self.claim.member_id)

    @property
    def digest(self) -> str:
        """Of all that a pod reads only when it starts."""
        files = self.wanted.certificate_paths(self.member)
        authorities = (files.client_ca, files.peer_ca) if self.wanted.encrypted else ()
        paths = (f"{self.member.paths.config}/{STATEFUL_SET_FILE}", *authorities)
        claim = self.claim.directory.encode() if self.claim else b""
        contents = (claim, *(self.content(path) or b"" for path in paths))
        return hashlib.sha256(b"\0".join(contents)).hexdigest()[:32]

    @property
    def is_outdated(self) -> bool:
        return (
            self.pod is not None
            and annotations_of(self.pod).get(SETTINGS_ANNOTATION) != self.digest
        )

    @property
    def is_labelled_voter(self) -> bool:
        """Its pod, and the template of the next one, as far as they exist."""
        template = self.stateful_set["spec"]["template"] if self.stateful_set else None
        return all(has_labels(x, {pod_spec.VOTER_LABEL: "true"}) for x in (self.pod, template) if x)

    @property
    def is_wanted_up(self) -> bool:
        return self.stateful_set is not None and bool(self.stateful_set["spec"].get("replicas"))


def data_of(document: KubeObject | None) -> dict[str, str]:
    return dict(part(document, "data"))


def has_labels(document: KubeObject, labels: dict[str, str]) -> bool:
    return labels.items() <= part(document, "metadata", "labels").items()


def reference(document: KubeObject) -> str:
    """As kubectl takes it."""
    return f"{document['kind'].lower()}/{name_of(document)}"
