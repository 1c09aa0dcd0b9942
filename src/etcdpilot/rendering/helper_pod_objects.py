"""Temporary pods that use the volume of a member. None is ever ready, so no Service sends to it."""

from base64 import b64encode
from collections.abc import Collection, Mapping

from etcdpilot.model.member_refs import plain_name
from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec
from etcdpilot.model.spec.pod_spec import (
    CLUSTER_LABEL,
    COMPONENT_LABEL,
    CONTAINER,
    GROUP,
    MEMBER_LABEL,
    PEER_PORT,
    USUAL_TOOLS,
    member_selector,
    secret_name,
)
from etcdpilot.rendering.options import flag
from etcdpilot.rendering.pods import (
    CONTAINER_SECURITY,
    NODE,
    TOKEN_PATH,
    ZONE,
    Document,
    data_mount,
    data_volume,
    etcd_container,
    filled,
    head,
    pod_basics,
    pods_of,
    secret_volume,
    token_mounts,
    token_secret,
)
from etcdpilot.rendering.stand_in_options import PLACE

HELPER = "helper"
DRILL = "backup_drill"  # in the place of a member, which cannot have this name
LIFE_SECONDS = 2 * 3600  # of one that a killed command has left, unless the next one removes it
SCRATCH, STAND_IN_FILES = "/scratch", "/stand-in"
RECEIVER_URL, RECEIVER_TOKEN = f"http://127.0.0.1:{PEER_PORT}", "receiver"


def helper_selector(cluster: str, member: str) -> str:
    return f"{member_selector(cluster, member)},{COMPONENT_LABEL}={HELPER}"


def helper_pod(
    wanted: ClusterSpec, member: MemberSpec, name: str, container: Document, spec: Document
) -> Document:
    """It asks for little, because it may have to fit beside the member."""
    pods, document = pods_of(wanted), head(wanted, "Pod", name, member.name)
    about = document["metadata"]
    about["labels"] = dict(pods.labels) | about["labels"] | {COMPONENT_LABEL: HELPER}
    about["annotations"] = dict(pods.annotations)
    limits = {kind: most for kind, most in pods.limits if kind in ("cpu", "memory")}
    resources = filled({"requests": {"cpu": "10m", "memory": "32Mi"}, "limits": limits})
    own = {
        "restartPolicy": "Never",
        "activeDeadlineSeconds": LIFE_SECONDS,
        "readinessGates": [{"conditionType": f"{GROUP}/never"}],
        "containers": [container | {"resources": resources}],
    }
    return document | {"spec": pod_basics(wanted, member) | own | filled(spec)}


def secret_of_pod(wanted: ClusterSpec, pod: Document, files: Mapping[str, bytes]) -> Document:
    name, uid = pod["metadata"]["name"], pod["metadata"]["uid"]
    secret, owner = head(wanted, "Secret", name), {"apiVersion": "v1", "kind": "Pod"}
    secret["metadata"]["ownerReferences"] = [owner | {"name": name, "uid": uid}]
    return secret | {"data": {key: b64encode(each).decode() for key, each in files.items()}}


def filling(
    wanted: ClusterSpec, member: MemberSpec, claim: str, directory: str, taken: Collection[str]
) -> tuple[Document, Document]:
    """For a restore. `taken`: nodes with new volumes of other members."""
    container, spec = receiver(wanted, data_mount(directory), data_volume(claim))
    return container, spec | {"affinity": where_the_member_fits(wanted, member, taken)}


def drilling(wanted: ClusterSpec, name: str) -> tuple[Document, Document]:
    """Its data ends with it."""
    mount = {"name": "stand-in", "mountPath": STAND_IN_FILES, "readOnly": True}
    return receiver(wanted, mount, secret_volume("stand-in", name))


def receiver(wanted: ClusterSpec, mount: Document, volume: Document) -> tuple[Document, Document]:
    """An empty etcd on loopback, which receives a snapshot and keeps the pod alive for etcdutl."""
    options = {
        "name": "default",
        "data-dir": f"{SCRATCH}/etcd",
        "listen-peer-urls": RECEIVER_URL,
        "initial-advertise-peer-urls": RECEIVER_URL,
        "initial-cluster": f"default={RECEIVER_URL}",
        "initial-cluster-token": RECEIVER_TOKEN,
        "listen-client-urls": "http://127.0.0.1:2379",
        "advertise-client-urls": "http://127.0.0.1:2379",
    }
    container = etcd_container(wanted, wanted.version) | {
        "args": [flag(name, value) for name, value in options.items()],
        "volumeMounts": [mount, {"name": "scratch", "mountPath": SCRATCH}],
    }
    return container, {
        "terminationGracePeriodSeconds": 1,
        "volumes": [volume, {"name": "scratch", "emptyDir": {}}],
    }


def where_the_member_fits(
    wanted: ClusterSpec, member: MemberSpec, taken: Collection[str]
) -> Document:
    """The first pod of a new volume decides on its node or its zone, and so on the member's."""

    def near(operator: str, topology: str) -> Document:
        names = [plain_name(member.name), *([DRILL] if operator == "NotIn" else [])]
        whose = {"key": MEMBER_LABEL, "operator": operator, "values": names}
        of_member = {"key": MEMBER_LABEL, "operator": "Exists"}
        pods = {"matchLabels": {CLUSTER_LABEL: wanted.name}, "matchExpressions": [whose, of_member]}
        return {"labelSelector": pods, "topologyKey": topology}

    def preferred(*terms: Document) -> Document:
        weighted = [{"weight": 100, "podAffinityTerm": term} for term in terms]
        return {"preferredDuringSchedulingIgnoredDuringExecution": weighted}

    apart = preferred(near("NotIn", ZONE), near("NotIn", NODE))
    affinity = {"podAffinity": preferred(near("In", NODE)), "podAntiAffinity": apart}
    if pods_of(wanted).one_per_node:
        required = "requiredDuringSchedulingIgnoredDuringExecution"
        apart[required] = [near("NotIn", NODE)]
        others = [{"key": "metadata.name", "operator": "NotIn", "values": [x]} for x in taken]
        if others:
            affinity["nodeAffinity"] = {required: {"nodeSelectorTerms": [{"matchFields": others}]}}
    return affinity


def reading(
    wanted: ClusterSpec, claim: str, directory: str, node: str, *, writes: bool = False
) -> tuple[Document, Document]:
    """`node`: of the member's pod, if it has one. Most volumes are on one node at a time."""
    pods = pods_of(wanted)
    container = {
        "name": CONTAINER,
        "image": pods.tools_image or USUAL_TOOLS,
        "imagePullPolicy": pods.pull_policy,
        "command": ["sleep", str(LIFE_SECONDS)],
        "securityContext": CONTAINER_SECURITY,
        "volumeMounts": [data_mount(directory) | {"readOnly": not writes}],
    }
    spec = {"nodeName": node, "terminationGracePeriodSeconds": 1, "volumes": [data_volume(claim)]}
    return container, spec


def standing_in(
    wanted: ClusterSpec,
    member: MemberSpec,
    name: str,
    options: Mapping[str, str],
    volume: tuple[str, str],
    running: Document,
) -> tuple[Document, Document]:
    """With the image and on the node of the `running` pod. `volume`: its claim and directory."""
    secrets = {"stand-in": (name, STAND_IN_FILES)}
    if any(each["name"] == "tls" for each in running["spec"]["volumes"]):
        secrets["tls"] = (secret_name(wanted.name, member.name), member.paths.tls)
    if token_mounts(options):
        secrets["token"] = (token_secret(wanted.name), TOKEN_PATH)
    image = next(x["image"] for x in running["spec"]["containers"] if x["name"] == CONTAINER)
    mounts = [{"name": x, "mountPath": path, "readOnly": True} for x, (_, path) in secrets.items()]
    container = etcd_container(wanted, wanted.version) | {
        "image": image,
        "args": [flag(x, value.replace(PLACE, STAND_IN_FILES)) for x, value in options.items()],
        "volumeMounts": [data_mount(volume[1]), *mounts],
    }
    volumes = [secret_volume(each, secret) for each, (secret, _) in secrets.items()]
    node = running["spec"].get("nodeName")
    return container, {"nodeName": node, "volumes": [data_volume(volume[0]), *volumes]}
