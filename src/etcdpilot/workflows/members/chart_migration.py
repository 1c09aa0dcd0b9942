"""`migrate --pods` takes over the StatefulSet of a chart while it is in use.

The first run records the identity of the running cluster, its root password and its members, as if
etcdpilot had built it. From then on, each run plans from these records and from what it sees.
"""

from __future__ import annotations

import secrets
from copy import replace
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import urlsplit

from etcdpilot.etcd.cluster_connection import ClientConfig
from etcdpilot.hosts.cluster_hosts import kube_of
from etcdpilot.kube import api_factory
from etcdpilot.kube.errors import KubeForbidden
from etcdpilot.kube.interface import KubeObject
from etcdpilot.kube.objects import name_of, part
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import REMOVAL_WHILE_MEMBER_DOWN
from etcdpilot.model.errors import ClusterFailed, Refused, SpecError
from etcdpilot.model.etcd.releases import is_suitable, recommended
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.selection import PodsAsked
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster import ClusterSpec, Roster, RosterEntry
from etcdpilot.model.spec.pod_manager import InPods
from etcdpilot.model.spec.users import ROOT
from etcdpilot.model.state.old_chart import OLD, UPGRADE_HOOK
from etcdpilot.model.state.operations import OpenOperation, OperationKind
from etcdpilot.observing.pods.old_charts import look_at_chart, read_stateful_set, token_of
from etcdpilot.observing.pods.pod_access import dns_name
from etcdpilot.planning.checks.old_chart import in_chart
from etcdpilot.planning.commands.chart_migration import move_in_plan
from etcdpilot.rendering.pods import pods_of
from etcdpilot.state.adopted_login import given_password
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import IDENTITY, MACHINES, OPERATIONS, ROOT_PASSWORDS, Identity
from etcdpilot.state.users import password_record
from etcdpilot.workflows.change import operations
from etcdpilot.workflows.change.interface import Change, ChangeOutcome, CurrentFile, Goal
from etcdpilot.workflows.change.planning_input import look_at_whole_cluster
from etcdpilot.workflows.change.purposes import every_edit
from etcdpilot.workflows.context.adopted_state import assume_member
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.context.external import open_members
from etcdpilot.workflows.context.machines import document_of
from etcdpilot.workflows.context.named_secrets import copy_certificates
from etcdpilot.workflows.context.over_pods import FoundPods, reaching
from etcdpilot.workflows.members.chart_certificates import (
    ChartCertificates,
    certified_host,
    operator_credentials,
    uses_tls,
    why_not_movable,
)

COMMAND = "migrate"
LOOKS = 3  # on a busy API server, a forward can be too slow for a member that works
# The steps need these rights. The plan itself needs those for reading, and for the lock.
RIGHTS = {
    **dict.fromkeys(("statefulsets.apps", "poddisruptionbudgets.policy"), "create patch"),
    **dict.fromkeys(("configmaps", "persistentvolumeclaims"), "create patch"),
    **dict.fromkeys(("secrets", "services"), "create patch update"),
    "pods": "patch delete",
    "pods/eviction": "create",
}
FOR_ALIASES = {"endpointslices.discovery.k8s.io": "create patch delete", "pods/exec": "get create"}


@dataclass(frozen=True, slots=True)
class RunningChart:
    """`members`: by the names of their pods."""

    pods: FoundPods
    stateful_set: KubeObject
    cluster_id: str
    members: dict[str, RosterEntry]
    version: Version
    password: str = field(repr=False)


async def look_at_running(asked: PodsAsked) -> RunningChart:
    """Refused if it cannot be taken over while it runs."""
    api = api_factory.open_api(asked.kubeconfig, asked.context)
    stateful_set = await read_stateful_set(api, asked.namespace or api.namespace, asked.name)
    with reaching(asked, ClientConfig(())) as pods:
        require_movable(pods, stateful_set)
        config = pods.config
        if given_password():
            config = replace(config, user=ROOT, password=given_password())
        async with open_members(config) as (found, connection):
            client = connection.client()
            version = Version.parse((await client.maintenance.status()).version)
            try:
                await client.cluster.list()
                await client.maintenance.alarms()
            except ClusterFailed as error:
                error.advice = Remedy(
                    error.advice, "If root has another password, export it as ETCDPILOT_PASSWORD."
                )
                raise
    password = config.password if config.user == ROOT else ""
    members = members_by_pod(pods, found.roster, asked)
    return RunningChart(pods, stateful_set, found.roster.cluster, members, version, password)


def require_movable(pods: FoundPods, stateful_set: KubeObject) -> None:
    why = next(filter(None, map(why_not_movable, pods.pods)), "")
    if part(stateful_set, "spec", "ordinals").get("start"):
        why = "Its ordinals do not begin with 0."
    if not why:
        return
    raise Refused(
        f"statefulset/{name_of(stateful_set)} cannot be taken over while it runs.",
        why=why,
        remedy=Remedy(
            "Stop its clients, and save a backup:",
            in_chart(Command("backup save etcd.db"), pods.kubectl, name_of(stateful_set)),
            InPods(kubectl=pods.kubectl).restoring,
        ),
        code="REF-035",
    )


def members_by_pod(pods: FoundPods, roster: Roster, asked: PodsAsked) -> dict[str, RosterEntry]:
    """Refused unless each pod has one voter, and each member a pod."""
    by_pod = {
        (urlsplit(each.peer_urls[0]).hostname or "").partition(".")[0]: each
        for each in roster.entries
        if each.id and each.client_urls and not each.is_learner
    }
    names = [each.name for each in pods.pods]
    if len(names) == len(roster.entries) == len(by_pod) == 1:  # it may advertise any address
        by_pod = {names[0]: roster.entries[0]}
    if sorted(by_pod) == sorted(names) and len(roster.entries) == len(names):
        return {name: by_pod[name] for name in names}
    raise Refused(
        f"The members of the cluster do not match the pods of statefulset/{asked.name}.",
        why=f"The pods are {listed(tuple(names))}, and the members are {listed(roster.names)}. Each pod must be "
        "a voter, with its own name in its peer URL.",
        remedy=Remedy("To see the cause:", in_chart(Command("doctor"), pods.kubectl, asked.name)),
        code="REF-034",
    )


async def describe(asked: PodsAsked, name: str, image: str) -> str:
    """The cluster file. A release with a bug that harms data gives way to the newest patch."""
    from etcdpilot.clusterfile.chart_migration import moving_in_file

    running = await look_at_running(asked)
    pods, first = running.pods, running.pods.pods[0]
    kubeconfig = asked.kubeconfig and str(Path(asked.kubeconfig).expanduser().absolute())
    place = PodsAsked(f"{pods.kubectl.namespace}/{asked.name}", pods.api.context, kubeconfig)
    token, version = token_of(first)[0], running.version
    return moving_in_file(
        name,
        place,
        running.stateful_set,
        first.container,
        version=version if is_suitable(version) else recommended(version) or version,
        options=first.options | ({} if token == "simple" else {"auth-token": token}),
        nodes=[each.pod["spec"].get("nodeName", "") for each in pods.pods],
        image=image,
        encrypted=uses_tls(first, "client"),
    )


def asked_in(wanted: ClusterSpec, asked: PodsAsked) -> PodsAsked:
    """The cluster file decides on the Kubernetes. SpecError if the options name another place."""
    pods = wanted.pods
    if pods is None or asked.namespace not in ("", pods.namespace):
        raise SpecError(
            f"The cluster file does not describe pods in the namespace of {asked.pods}.",
            remedy="Name a file that does not exist yet with -f. It is written for you.",
        )
    api = kube_of(pods)
    if (asked.context or asked.kubeconfig) and (
        api_factory.open_api(
            asked.kubeconfig or pods.kubeconfig, asked.context or pods.context
        ).server
        != api.server
    ):
        raise SpecError(
            f"The cluster file is for the Kubernetes at {api.server}, and the options name another.",
            remedy="Leave out --context and --kubeconfig, or correct the file.",
        )
    return PodsAsked(f"{pods.namespace}/{asked.name}", pods.context, pods.kubeconfig)


def taking_over(given: PodsAsked, *, encrypted: bool) -> Change:
    async def begin(file: CurrentFile) -> str:
        asked, state = asked_in(file.wanted, given), file.state
        operation = OpenOperation(OperationKind.MOVE_IN, (COMMAND, "--pods", asked.pods))
        if state.identity() is None:
            running = await look_at_running(asked)
            if uses_tls(first := running.pods.pods[0], "client"):
                await copy_certificates(file.wanted)
                assume_member(state, operator_credentials(file.wanted, ChartCertificates.of(first)))
            assume_cluster(file.wanted, state, running, operation)
        elif state.operation(OperationKind.MOVE_IN) != operation:
            await require_finished(file.wanted, state, asked)
        return file.text

    async def plan(context: ClusterContext) -> Plan:
        if context.state.operation(OperationKind.MOVE_IN) is None:
            return await operations.plan(context)
        api = kube_of(pods_of(context.wanted))
        chart = await look_at_chart(api, context.wanted, given.name)
        await require_rights(context.wanted, RIGHTS | FOR_ALIASES if chart.headless else RIGHTS)
        for _ in range(LOOKS):
            found = move_in_plan(await look_at_whole_cluster(context), chart)
            if not any(each.invariant == REMOVAL_WHILE_MEMBER_DOWN for each in found.refusals):
                break
        return found

    async def settle(context: ClusterContext, moved: ChangeOutcome) -> Change | None:
        """The peers change to https if they have used http: see `with_peers_of_chart`."""
        return Change(COMMAND, applies=every_edit) if context.wanted.former else None

    # It builds the cluster of the file, as the first `apply` does.
    change = Change(COMMAND, plan=plan, edit=begin, applies=every_edit)
    return replace(change, goal=Goal.KEEP_HEALTHY, then=settle) if encrypted else change


async def require_rights(wanted: ClusterSpec, needs: dict[str, str]) -> None:
    api, namespace = kube_of(pods_of(wanted)), pods_of(wanted).namespace
    asked = [(verb, resource) for resource, verbs in needs.items() for verb in verbs.split()]
    if missing := [" ".join(each) for each in asked if not await api.allows(namespace, *each)]:
        what = f"The move needs more RBAC permissions in the namespace {namespace}: {', '.join(missing)}."
        raise KubeForbidden(api.server, what, remedy="Grant them, and run the same command again.")


def assume_cluster(
    wanted: ClusterSpec, state: StateFolder, running: RunningChart, operation: OpenOperation
) -> None:
    """Written only after the user has agreed. The identity is last: without it, all starts over."""
    old = {
        OLD + pod: replace(
            wanted.members[0],
            name=OLD + pod,
            host=urlsplit(url).hostname or "",
            advertise_peer_urls=entry.peer_urls,
            advertise_client_urls=(url,),
        )
        for pod, entry in running.members.items()
        for url in [url_of(running, pod)]
    }
    if taken := wanted.names & old.keys():
        raise SpecError(f"No new member may be called {min(taken)}.", remedy="Rename it.")
    state.assume(OPERATIONS, (operation,))
    state.assume(MACHINES, tuple(map(document_of, old.values())))
    if running.password:
        state.assume(password_record(ROOT), f"{running.password}\n".encode())
        state.assume(ROOT_PASSWORDS, (running.password,))
    ids = tuple((OLD + pod, entry.id) for pod, entry in running.members.items())
    token = wanted.token or f"{wanted.name}-{secrets.token_hex(16)}"
    state.assume(IDENTITY, Identity(wanted.name, token, running.cluster_id, ids, True))


def url_of(running: RunningChart, pod: str) -> str:
    """With the name that every pod of a StatefulSet has, whatever it advertises."""
    at = [each.name for each in running.pods.pods].index(pod)
    port = urlsplit(running.pods.config.endpoints[at]).port
    own = running.pods.pods[at]
    if uses_tls(own, "client"):
        return f"https://{certified_host(own)}:{port}"
    return f"http://{dns_name(own)}:{port}"


async def require_finished(wanted: ClusterSpec, state: StateFolder, asked: PodsAsked) -> None:
    """Then only what `apply` does may be left."""
    if other := state.operation(OperationKind.MOVE_IN):
        raise Refused(
            f"{wanted.name} is taking over another StatefulSet.",
            remedy=Remedy("Finish that first:", other.command),
            code="REF-007",
        )
    api = kube_of(pods_of(wanted))
    if (await read_stateful_set(api, asked.namespace, asked.name))["spec"].get("replicas", 1):
        raise Refused(
            f"{wanted.name} exists already, and statefulset/{asked.name} is not a part of it.",
            why="Two clusters cannot be merged.",
            remedy="Name a file that does not exist yet with -f, and another cluster with --name.",
            code="I1",
        )


def afterwards(wanted: ClusterSpec, asked: PodsAsked) -> Remedy:
    pods = pods_of(wanted)
    return Remedy(
        f"\nThe Services of statefulset/{asked.name} lead to {wanted.name} now. They still belong to the chart: its next "
        "upgrade, rollback or removal would cut off their clients.",
        f"So first give all clients the address {pods.client_url(wanted.name, wanted.encrypted)}. Then remove the chart.",
        UPGRADE_HOOK,
        "The volumes of the old pods are kept, and not used any more.",
    )
