"""Clusters that an `EtcdCluster` describes: their cluster files, and what is left to their
operator."""

import hashlib
import json
import re
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from etcdpilot.files.atomic_writes import write_private
from etcdpilot.files.permissions import make_private_directory
from etcdpilot.kube import api_factory
from etcdpilot.kube.api_client import KubeApi
from etcdpilot.kube.api_types import KubeForbidden, KubeKind, KubeNotFound, KubeObject
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import Refused, SpecError, StalePlanError
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.pod_spec import GROUP
from etcdpilot.model.spec.resources import PAUSED, VERSION, ResourceName
from etcdpilot.rendering.pods import pods_of
from etcdpilot.state.directory import state_home
from etcdpilot.workflows.context import cluster_file
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.state_places import state_of

ETCD_CLUSTER = KubeKind(f"{GROUP}/{VERSION}", "EtcdCluster", "etcdclusters")
LABEL = r"[a-z0-9](?:[a-z0-9.-]*[a-z0-9])?"
NAMED = re.compile(rf"(?:etcdcluster/)?(?:({LABEL})/)?({LABEL})(?:@(.+))?")


def find_resource(word: str) -> tuple[KubeApi, ResourceName, KubeObject]:
    """`word`: `NAMESPACE/NAME`, or `NAME` in the usual namespace. `@CONTEXT` may follow."""
    parts = NAMED.fullmatch(word)
    if parts is None:
        raise SpecError(
            f"{word[:80]!r} does not name an EtcdCluster.",
            remedy="Write etcdcluster/NAMESPACE/NAME, and @CONTEXT after it for another context.",
        )
    api = api_factory.open_api(context=parts[3] or "")
    name = ResourceName(parts[1] or api.namespace, parts[2], parts[3] or "")
    resource = api.blocking(api.get(ETCD_CLUSTER, name.namespace, name.name))
    if resource is None:
        listing = Command.shell("kubectl get etcdclusters --all-namespaces")
        raise SpecError(
            f"There is no EtcdCluster {name.name} in the namespace {name.namespace} at {api.server}.",
            remedy=Remedy("To see all:", listing.option("--context", name.context)),
        )
    return api, name, resource


def select_resource(word: str, warn: Callable[[str], None] | None) -> tuple[ResourceName, Cluster]:
    """For the command line. With `warn`, the last valid spec stands in for an invalid one."""
    api, name, resource = find_resource(word)
    server = hashlib.sha256(f"{api.server} {name.context}".encode()).hexdigest()[:12]
    image = resource.get("status", {}).get("toolsImage", "")
    cluster, invalid = cluster_in_force(resource, name, state_home() / "resources" / server, image)
    if invalid:
        if warn is None:
            raise invalid
        warn(f"! {invalid.what} This command uses the last valid spec.")
    return name, cluster


def last_valid_spec(resource: KubeObject) -> KubeObject:
    """Return it, or nothing. It is a text in the status, because a patch would merge mappings."""
    return dict(json.loads(resource.get("status", {}).get("validSpec", "{}")))


def cluster_in_force(
    resource: KubeObject, name: ResourceName, home: Path, tools_image: str
) -> tuple[Cluster, SpecError | None]:
    """If the spec of a built cluster is invalid, return the last valid one, and the error. Its
    changes count only if a member has taken them: they may be the mistake that was to be undone."""
    try:
        return cluster_of(resource, name, home, tools_image), None
    except SpecError as error:
        spec = last_valid_spec(resource)
        if not spec or "clusterID" not in resource["status"]:
            raise
        (spec.get("backup") or {}).pop("keep", None)  # the new spec may be meant to keep more
        with suppress(KeyError, SpecError):
            running = json.loads(resource["status"]["runningSpec"])
            running |= {key: spec.get(key) for key in ("backup", "upkeep")}
            return cluster_of({**resource, "spec": running}, name, home, tools_image), error
        return cluster_of({**resource, "spec": spec}, name, home, tools_image), error


def cluster_of(resource: KubeObject, name: ResourceName, home: Path, tools_image: str) -> Cluster:
    """Write its cluster file below `home`. SpecError with the problems of its spec."""
    from etcdpilot.clusterfile.resource import file_text, invalid

    text = file_text(resource, name, tools_image)
    folder = home / name.namespace / name.name
    path, root = folder / "cluster.yaml", folder / "state"
    try:
        wanted, warnings = cluster_file.interpret(text, path)
    except SpecError as error:
        if not error.problems:
            raise
        members = "member-list[" if "member-list" in resource["spec"] else "members["
        found = [(each.path.replace("members[", members), each.what) for each in error.problems]
        raise invalid(name, found) from None
    make_private_directory(folder, "The directory for the files of an EtcdCluster")
    write_private(path, text.encode())
    state_of(wanted, root)
    return Cluster(path, wanted, root, warnings)


def is_paused(resource: KubeObject) -> bool:
    return str(resource["metadata"].get("annotations", {}).get(PAUSED, "")).lower() == "true"


async def require_consent_of_resource(wanted: ClusterSpec, command: str, *, edits: bool) -> None:
    """Refused if the operator would undo this change. Called with the lock, so that no plan is made
    from a spec that was replaced while the command waited."""
    from etcdpilot.clusterfile.resource import revision_of

    assert wanted.pods is not None
    pods = wanted.pods
    name = ResourceName(pods.namespace, wanted.name, pods.context)
    try:
        api = api_factory.open_api(pods.kubeconfig, pods.context)
        resource = await api.get(ETCD_CLUSTER, name.namespace, name.name)
    except KubeForbidden, KubeNotFound:  # most clusters have no operator
        resource = None
    if pods.resource and (resource is None or pods.resource != revision_of(resource)):
        raise StalePlanError(
            f"{name.as_file} was changed or deleted since this command read it.",
            remedy="Run the same command again.",
        )
    if resource is None:
        return
    if pods.resource and edits:
        raise spec_is_changed_there(name, command)
    if not is_paused(resource) and (not pods.resource or command == "down"):
        raise needs_pause(name, has_own_file=not pods.resource)


async def running_file(wanted: ClusterSpec) -> str | None:
    """Return the cluster file of the spec that a resource's members last got, if that is known."""
    from etcdpilot.clusterfile.resource import file_text, revision_of

    pods = pods_of(wanted)
    name = ResourceName(pods.namespace, wanted.name, pods.context)
    api = api_factory.open_api(pods.kubeconfig, pods.context)
    resource = await api.get(ETCD_CLUSTER, name.namespace, name.name)
    running = resource.get("status", {}).get("runningSpec") if resource else None
    if resource is None or running is None or pods.resource != revision_of(resource):
        return None
    return file_text({**resource, "spec": json.loads(running)}, name, pods.tools_image)


def spec_is_changed_there(name: ResourceName, command: str) -> Refused:
    change = name.kubectl("edit")
    match command.split():
        case ["upgrade", release]:
            change = name.patch({"etcd": {"version": release}})
    return Refused(
        f"This command would change the spec of {name.as_file}. Nothing was changed.",
        why="etcdpilot never edits a spec, because Git or Helm may own it.",
        remedy=Remedy(
            "Change it where it comes from, or here. The operator does the rest:", change
        ),
        code="REF-009",
    ).with_facts(resource=name.as_file)


def needs_pause(name: ResourceName, *, has_own_file: bool) -> Refused:
    instead = Remedy(
        "Select the cluster by its resource, in place of your file:",
        Command("-f {} …", name.as_file),
    )
    return Refused(
        f"An operator manages {name.name}, and would undo this. Nothing was changed.",
        why=f"It makes the cluster match {name.as_file}.",
        remedy=Remedy(
            instead if has_own_file else None,
            "Or pause the operator:" if has_own_file else "Pause it first:",
            name.annotate(PAUSED, "true"),
        ),
        code="REF-009",
    )
