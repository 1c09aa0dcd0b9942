"""--pods: finds etcd in the pods of a StatefulSet or a Service, and reaches it through forwarded
ports. Nothing is changed in Kubernetes, and nothing that is read there is written here."""

import asyncio
import re
import ssl
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from copy import replace
from functools import partial

from msgspec import Struct

from etcdpilot.etcd.cluster_connection import ClientConfig, TlsCredentials
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.transport.tls_context import uses_auto_tls
from etcdpilot.kube import api_factory
from etcdpilot.kube.api_client import KubeApi
from etcdpilot.kube.api_types import CLAIM, CONFIG_MAP, KubeFailed, KubeForbidden, KubeObject
from etcdpilot.kube.objects import failed_readiness, is_seen_terminating, name_of, part
from etcdpilot.kube.port_forward import through_pods
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.pod_conditions import PodReport, PodsEvidence
from etcdpilot.model.selection import PodsAsked
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.pod_manager import InPods, Kubectl, MemberVolume
from etcdpilot.model.state.installed import InstalledMember, LogSource
from etcdpilot.observing.installed.own_machine import client_pair
from etcdpilot.observing.pods import pod_access
from etcdpilot.observing.pods.old_charts import has_upgrade_hook
from etcdpilot.observing.pods.pod_access import PodLogin
from etcdpilot.observing.pods.pod_groups import PodGroup, find_group, workload_of
from etcdpilot.observing.pods.pod_reports import evidence_of, reason_of
from etcdpilot.observing.pods.pod_settings import NamespaceValues, PodSettings
from etcdpilot.observing.pods.pod_volumes import (
    member_volumes,
    obstacle_to_repair,
    short_lived_volume,
)
from etcdpilot.observing.pods.rollouts import rollout_of
from etcdpilot.observing.probes.served_certificates import chain_at


class FoundPods(Struct, frozen=True):
    """`notes`: what is used, and what could not be read."""

    api: KubeApi
    kubectl: Kubectl
    group: PodGroup
    pods: tuple[PodSettings, ...]
    config: ClientConfig
    login: PodLogin | None
    notes: tuple[str, ...]


@contextmanager
def reaching(asked: PodsAsked, given: ClientConfig) -> Iterator[FoundPods]:
    """Within the block, connections to the members go through the API server. `given`: files and a
    user from the command line, in whose place nothing is looked for."""
    api = api_factory.open_api(asked.kubeconfig, asked.context)
    kubectl = Kubectl(asked.namespace or api.namespace, asked.context, asked.kubeconfig)
    group = api.blocking(find_group(api, kubectl, asked.name))
    values = NamespaceValues(api, kubectl.namespace)
    pods = tuple(PodSettings(each, values) for each in group.pods)
    hosts = pod_access.hosts_of(pods)
    endpoints = [pod_access.endpoint_of(x, listener_of(x, kubectl), hosts) for x in pods]
    api.blocking(require_forwarding(api, pods[0], endpoints[0].port))
    claims = readable_claims(api, kubectl.namespace)
    volumes = tuple(with_termination(api, each) for each in member_volumes(pods, claims))
    claimed = frozenset(x.member for x in volumes if x.claim in map(name_of, claims))
    installed = tuple(installed_member(each, kubectl, volumes, group) for each in pods)
    login = None if given.user else pod_access.login_of(pods[0])
    credentials, used = None, list[str]()
    if endpoints[0].secure:
        credentials, used = pod_access.credentials_of(
            pods[0], installed[0], given.credentials, has_password=bool(login or given.user)
        )
    used += [f"the password of {login.user} in {login.source}"] if login else []
    names = {
        pod.name: pod_access.certified_name(pod, member.path("cert-file"), endpoint.host)
        for pod, member, endpoint in zip(pods, installed, endpoints, strict=True)
        if endpoint.secure
    }
    config = ClientConfig(
        tuple(map(str, endpoints)),
        credentials,
        login.user if login else None,
        login.password if login else "",
        installed,
        pods=partial(look_again, api, kubectl, asked.name, claimed=claimed),
        names=tuple(each.name for each in installed),
    )
    notes = tuple(notes_on(api, pods, used))
    with through_pods(api, kubectl.namespace, hosts | {x.name: x.name for x in pods}, names):
        if endpoints[0].secure and uses_auto_tls(pods[0].options):
            own = credentials or TlsCredentials(b"", b"", b"", machine=pods[0].name)
            shown = api.blocking(self_signed_certificates(pods, endpoints))
            names |= {pod: pod_access.name_in(each, names[pod]) for pod, each in shown.items()}
            own = replace(own, ca=b"".join(shown.values()), ca_file="")
            config = replace(config, credentials=own)
        yield FoundPods(api, kubectl, group, pods, config, login, notes)


async def self_signed_certificates(
    pods: Sequence[PodSettings], endpoints: Sequence[Endpoint]
) -> dict[str, bytes]:
    """Return what each pod shows. The API server vouches that the connection leads to it."""
    chains = await asyncio.gather(*(chain_at(each, None, within=3.0) for each in endpoints))
    return {
        pod.name: ssl.DER_cert_to_PEM_cert(chain.value[0]).encode()
        for pod, chain in zip(pods, chains, strict=True)
        if isinstance(chain, Known)
    }


def listener_of(pod: PodSettings, kubectl: Kubectl) -> Endpoint:
    found = pod_access.listener_of(pod)
    if found and found.secure and uses_auto_tls(pod.options) and pod.values.api.inside:
        etcdctl = kubectl.command.plus("exec {} -c {} -- etcdctl", pod.name, pod.container["name"])
        raise SpecError(
            f"The etcd of the pod {pod.name} uses auto-tls, which etcdpilot cannot verify from a pod.",
            why="Its certificate is self-signed. Only a forwarded port proves that it is that of this pod.",
            remedy=Remedy(
                "Run this outside Kubernetes, give etcd certificates from a Secret, or use etcdctl in its pod:",
                etcdctl.plus("--endpoints https://127.0.0.1:{}", found.port).plus(
                    "--insecure-skip-tls-verify endpoint status"
                ),
            ),
        )
    if found:
        return found
    if pod.values.api.inside:
        return pod_access.endpoints_in(pod, "listen-client-urls")[0]
    raise SpecError(
        f"The etcd of the pod {pod.name} cannot be reached through a forwarded port.",
        why=f"Kubernetes forwards to the loopback address of a pod, and etcd listens only on "
        f"{pod.options['listen-client-urls']}.",
        remedy="Add 127.0.0.1 to its `listen-client-urls`, or run etcdpilot in a pod of that cluster.",
    )


async def require_forwarding(api: KubeApi, pod: PodSettings, port: int) -> None:
    """Without the permission, every member would only be unreachable. Kubernetes checks it before
    it looks for the pod."""
    if api.inside:
        return
    try:
        async with asyncio.timeout(2.0):
            await (await api.forward(pod.values.namespace, pod.name, port)).close()
    except KubeForbidden as error:
        error.advice = Remedy(error.advice, "It needs `get` and `create` on pods/portforward.")
        raise
    except KubeFailed, TimeoutError:
        return


def readable_claims(api: KubeApi, namespace: str) -> Sequence[KubeObject]:
    """A diagnosis can do without them. A repair reads them again before it deletes a pod."""
    try:
        return api.blocking(api.list(CLAIM, namespace))
    except KubeFailed:
        return ()


def with_termination(api: KubeApi, volume: MemberVolume) -> MemberVolume:
    if not volume.doomed:
        return volume
    return replace(volume, is_terminating=api.blocking(is_seen_terminating(api, volume.doomed)))


def installed_member(
    pod: PodSettings, kubectl: Kubectl, volumes: tuple[MemberVolume, ...], group: PodGroup
) -> InstalledMember:
    deleted = "a claim was deleted" if any(each.doomed for each in volumes) else ""
    manager = InPods(
        pod.name,
        kubectl,
        workload_of(pod.pod),
        joins_itself=pod.is_bitnami,
        cluster_state=pod.options.get("initial-cluster-state", ""),
        volumes=volumes,
        obstacle=obstacle_to_repair(group.stateful_set, pod) or deleted,
        has_claims=bool(volumes),
        is_since_11=has_upgrade_hook(group.stateful_set or {}, pod),
    )
    of_etcdctl = ("ETCDCTL_CACERT", "ETCDCTL_CERT", "ETCDCTL_KEY")
    return InstalledMember(
        f"the pod {pod.name}",
        {"name": pod.name, **pod.options},
        manager,
        LogSource(),
        pod,
        {name: value for name, value in pod.variables.items() if name in of_etcdctl},
        directory=pod.container.get("workingDir") or "/",
        is_data_guessed="data-dir" not in pod.options,
        is_unready=bool(failed_readiness(pod.pod)),
    )


def notes_on(api: KubeApi, pods: Sequence[PodSettings], used: Sequence[str]) -> Iterator[str]:
    context = f" (context {api.context})" if api.context else ""
    names = listed(tuple(each.name for each in pods))
    with_them = f", with {listed(tuple(used))}" if used else ""
    yield f"Using the etcd of {names} in the namespace {pods[0].values.namespace}{context}{with_them}"
    for error in pods[0].values.refusals:
        yield f"{error.what} Pass --cacert, --cert, --key or --user if etcd needs them."


async def look_again(
    api: KubeApi,
    kubectl: Kubectl,
    name: str,
    has_failure: bool,
    claimed: frozenset[str] = frozenset(),
) -> PodsEvidence:
    """The pods as they are now, for each look of `doctor`."""
    try:
        group = await find_group(api, kubectl, name)
    except KubeFailed as error:
        return PodsEvidence(kubectl, "", unread=(f"the pods: {reason_of(error)}",))
    except SpecError as error:
        return PodsEvidence(kubectl, "", unread=(f"the pods: {error.what}",))
    values = NamespaceValues(api, kubectl.namespace)
    pods = {name_of(each): PodSettings(each, values) for each in group.pods}
    members = await asyncio.to_thread(
        lambda: {name: each.options.get("name", "") for name, each in pods.items()}
    )
    found = await evidence_of(api, kubectl, group.selector, group.pods, members, has_failure)
    reports = (with_settings(each, pods[each.name]) for each in found.pods)
    found = replace(found, pods=tuple(reports), is_under_repair=bool(group.repair_note))
    found = replace(found, claimed=claimed, rollout=await rollout_of(api, kubectl.namespace, group))
    if any(each.lacks_dns for each in found.pods):
        return replace(found, dns_domain=await dns_domain(api))
    return found


def with_settings(report: PodReport, pod: PodSettings) -> PodReport:
    volume = short_lived_volume(pod)
    return replace(report, data_volume=volume, has_login=pod.has_login, lacking=pod.lacking)


async def dns_domain(api: KubeApi) -> str:
    try:
        settings = part(await api.get(CONFIG_MAP, "kube-system", "coredns"), "data")
    except KubeFailed:
        return ""
    zone = re.search(r"(?m)^\s*kubernetes\s+([\w.-]*\w)", settings.get("Corefile", ""))
    return zone[1] if zone else ""


def etcdctl_lines(found: FoundPods) -> Iterator[str]:
    """A shell function that runs etcdctl in a pod, because our forwards end with this process."""
    is_running = [part(x.pod, "status").get("phase") == "Running" for x in found.pods]
    at = is_running.index(True) if any(is_running) else 0
    pod, login, own = found.pods[at], found.login, found.config.credentials
    flags = {"endpoints": found.config.endpoints[at]}
    if own is not None:
        certificate, key = client_pair(found.config.installed[at], own.ca_file)
        flags |= {"cacert": own.ca_file, "cert": certificate, "key": key}
    unset = {k: x for k, x in flags.items() if x and f"ETCDCTL_{k.upper()}" not in pod.variables}
    words = [f"--{name}={value}" for name, value in unset.items()]
    run = found.kubectl.command.plus("exec -i {} -c {} --", pod.name, pod.container["name"])
    if login and not login.variable.startswith("ETCDCTL_"):
        file = Command.shell("cat {}", login.file).line()
        password = f'"${login.variable}"' if login.variable else f'"$({file})"'
        script = f'ETCDCTL_PASSWORD={password} exec etcdctl --user={login.user} "$@"'
        run = run.plus("sh -c {} etcdctl {}", script, words)
    else:
        run = run.plus("etcdctl {}", words)
    yield "# etcdctl runs in a pod, where it has the certificates and the password."
    yield f'etcdctl() {{ {run.line()} "$@"; }}'
