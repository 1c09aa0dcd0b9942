"""`migrate --pods` takes over the StatefulSet of a chart while it is in use.

The first run records the identity of the running cluster, its root password and its members, as if
etcdpilot had built it. From then on, each run plans from these records and from what it sees.
"""

import secrets
from collections.abc import Iterator
from copy import replace
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import urlsplit

from msgspec import Struct

from etcdpilot.etcd.cluster_connection import ClientConfig, TlsCredentials
from etcdpilot.files.user_files import read_pem
from etcdpilot.hosts.cluster_hosts import kube_of
from etcdpilot.kube import api_factory
from etcdpilot.kube.api_types import KubeForbidden, KubeObject
from etcdpilot.kube.objects import name_of, part
from etcdpilot.model.addresses import is_own_machine
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import REMOVAL_WHILE_MEMBER_DOWN
from etcdpilot.model.errors import ClusterFailed, Refused, SpecError
from etcdpilot.model.etcd.releases import is_suitable, recommended
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.selection import PodsAsked
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster_spec import ClusterSpec, Roster, RosterEntry
from etcdpilot.model.spec.issuers import secret_of
from etcdpilot.model.spec.pod_manager import InPods
from etcdpilot.model.spec.pod_spec import peer_service
from etcdpilot.model.spec.users import ROOT
from etcdpilot.model.state.old_chart import OLD, UPGRADE_HOOK
from etcdpilot.model.state.unfinished_operations import OpenOperation, OperationKind
from etcdpilot.observing.pods.old_charts import look_at_chart, read_stateful_set, token_of
from etcdpilot.observing.pods.pod_access import TRUE, authority_of, dns_name, endpoints_in, pem_at
from etcdpilot.observing.pods.pod_settings import PodSettings
from etcdpilot.pki.certificate_parser import chain, read_certificate, read_certificates
from etcdpilot.pki.usage_checks import covers
from etcdpilot.planning.checks.old_chart_checks import in_chart
from etcdpilot.planning.commands.chart_migration_plan import move_in_plan
from etcdpilot.rendering.pods import pods_of
from etcdpilot.state.adoptions import given_password
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import IDENTITY, MACHINES, OPERATIONS, ROOT_PASSWORDS, Identity
from etcdpilot.state.user_passwords import password_record
from etcdpilot.workflows.change import operations
from etcdpilot.workflows.change.change_interface import Change, ChangeOutcome, CurrentFile, Goal
from etcdpilot.workflows.change.planning_input import look_at_whole_cluster
from etcdpilot.workflows.change.purposes import every_edit
from etcdpilot.workflows.context.adopted_state import assume_member
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.context.external import open_members
from etcdpilot.workflows.context.machines import document_of
from etcdpilot.workflows.context.named_secrets import copy_certificates
from etcdpilot.workflows.context.over_pods import FoundPods, reaching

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

# The new members would not have them, or the old ones would reject the new ones.
NARROWING = ("crl-file", "allowed-cn", "allowed-hostname")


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
    from etcdpilot.clusterfile.file_for_chart import moving_in_file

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


# What `migrate --pods` demands of a chart with TLS, and of the certificates of the new members.
#
# Clients and old members are not changed. So the new members must show what those trust already,
# and accept all that the old ones accept. etcdpilot has no key of the chart's CAs: the user
# provides the certificates, as for any cluster with `tls.secrets`.


class ChartCertificates(Struct, frozen=True):
    """PEM. `issuer`: what its clients trust. Those of peers are empty if they use http."""

    server: bytes
    issuer: bytes
    client_ca: bytes
    peer: bytes
    peer_ca: bytes

    @classmethod
    def of(cls, pod: PodSettings) -> ChartCertificates:
        def file(option: str) -> bytes:
            return pem_at(pod, pod.options.get(option, ""))

        peers = ("peer-cert-file", "peer-trusted-ca-file")
        peer, peer_ca = map(file, peers) if uses_tls(pod, "peer") else (b"", b"")
        return cls(file("cert-file"), authority_of(pod)[0], file("trusted-ca-file"), peer, peer_ca)


def uses_tls(pod: PodSettings, side: str) -> bool:
    return any(each.secure for each in endpoints_in(pod, f"listen-{side}-urls"))


def why_not_movable(pod: PodSettings) -> str:
    """Empty if the new members can be to its clients and peers what it is."""
    if not uses_tls(pod, "client"):
        return (
            "It uses TLS only between peers, and the new members would use it for clients too."
            if uses_tls(pod, "peer")
            else ""
        )
    old = ChartCertificates.of(pod)
    if pod.options.get("client-cert-auth") not in TRUE:
        return "Its clients need no certificate, and the new members would demand one."
    if narrowing := [x for x, value in pod.options.items() if value and x.endswith(NARROWING)]:
        return f"It has the option {narrowing[0]}, which the new members would not follow."
    if not (old.server and old.client_ca and old.issuer and chain(old.server, old.issuer)):
        return "Its certificate and its CAs are not in Secrets that can be read."
    if uses_tls(pod, "peer") and not (old.peer and old.peer_ca):
        return "Its peers have no CA, as with auto-tls, so the new members could not trust them."
    if not certified_host(pod):
        return f"Its certificate does not name its pod, as {dns_name(pod)} would."
    return ""


def certified_host(pod: PodSettings) -> str:
    """A name of this pod alone that its certificate has."""
    own, facts = dns_name(pod), read_certificate(ChartCertificates.of(pod).server)
    urls = ("advertise-client-urls", "initial-advertise-peer-urls")
    longer = (
        x.host for url in urls for x in endpoints_in(pod, url) if x.host.startswith(f"{own}.")
    )
    return next((each for each in (own, *longer) if covers(facts, each)), "")


def operator_credentials(wanted: ClusterSpec, old: ChartCertificates) -> TlsCredentials:
    """Those of etcdpilot. Refused unless all certificates of the new members fit."""
    given = wanted.tls.issuer.provided_files
    if given is None or not secret_of(given.client_ca):
        raise Refused(
            "The chart uses TLS, so the new members need certificates of its CA.",
            remedy="Name their Secrets in `tls.secrets` of the cluster file, and run this again.",
            code="REF-025",
        )
    if problems := list(dict.fromkeys(problems_of(wanted, old))):
        raise Refused(
            "The new members have no certificates yet that the chart and its clients trust.",
            why="\n".join(problems),
            remedy=how_to_issue(wanted, old),
            code="REF-025",
        )
    ca, certificate = (read_pem(Path(each)) for each in (given.client_ca, given.operator_cert))
    return TlsCredentials(ca, certificate, read_pem(Path(given.operator_key), is_key=True))


def names_in(old: ChartCertificates) -> list[str]:
    """Clients may use any of them."""
    return [each for each in read_certificate(old.server).hosts if not is_own_machine(each)]


def problems_of(wanted: ClusterSpec, old: ChartCertificates) -> Iterator[str]:
    given = wanted.tls.issuer.provided_files
    assert given is not None
    roles = ("server_cert", "peer_cert", "operator_cert", "operator_key", "client_ca", "peer_ca")
    paths = sorted({given.of(role, name) for role in roles for name in wanted.names})
    if missing := [each for each in paths if not Path(each).exists()]:
        yield from (f"secret/{secret_of(each)} is missing or incomplete." for each in missing)
        return

    def pem(path: str) -> bytes:
        return read_pem(Path(path))

    def untrusted(path: str, by: bytes) -> Iterator[str]:
        if not chain(pem(path), by):
            yield f"The old members would not trust the certificate in secret/{secret_of(path)}."

    ours = {each.public_key for each in read_certificates(pem(given.client_ca))}
    # Of several CAs in a file, a client may know only the one that it needs today.
    needed = chain(old.server, old.issuer)[-1]
    if any(each.public_key not in ours for each in (needed, *read_certificates(old.client_ca))):
        yield f"ca.crt in secret/{secret_of(given.client_ca)} lacks a CA of the chart or of its clients."
    yield from untrusted(given.operator_cert, old.client_ca)
    for name in sorted(wanted.names):
        server = given.of("server_cert", name)
        if needed.public_key not in [each.public_key for each in chain(pem(server), old.issuer)]:
            yield f"Clients would not trust the certificate in secret/{secret_of(server)}."
        if lacking := [x for x in names_in(old) if not covers(read_certificate(pem(server)), x)]:
            yield f"The certificate in secret/{secret_of(server)} lacks {', '.join(lacking)}."
        if old.peer_ca:
            yield from untrusted(given.of("peer_cert", name), old.peer_ca)
    if old.peer and not chain(old.peer, pem(given.peer_ca)):
        yield f"ca.crt in secret/{secret_of(given.peer_ca)} lacks the CA of the chart's peers."


def how_to_issue(wanted: ClusterSpec, old: ChartCertificates) -> Remedy:
    given, pods = wanted.tls.issuer.provided_files, pods_of(wanted)
    assert given is not None
    # An old member finds the long name of a new one by its address.
    short = f"*.{peer_service(wanted.name)}.{pods.namespace}.svc"
    own = (short, f"{short}.{pods.cluster_domain}")
    served = dict.fromkeys((*names_in(old), *own, *pods.client_names(wanted.name)))
    peers = "the CA of the chart's peers" if old.peer else "a CA that signs nothing else"
    return Remedy(
        f"Create these Secrets in the namespace {pods.namespace}, each with tls.crt, tls.key and ca.crt, as "
        "cert-manager does. Then run this again.",
        f"  {secret_of(given.server_cert)}: from the CA of the chart, for server auth and client auth, with the SANs "
        + ", ".join(served),
        f"  {secret_of(given.peer_cert)}: from {peers}, for server auth and client auth, with the SANs "
        + ", ".join(own),
        f"  {secret_of(given.operator_cert)}: from the CA of the chart's clients, for client auth, with the CN root",
    )
