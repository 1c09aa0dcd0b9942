"""Checks what kubeadm knows of an external etcd, and whether all API servers are consumers."""

import asyncio
from collections.abc import Iterator

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import OUTDATED_KUBEADM_CONFIG, UNLISTED_API_SERVER
from etcdpilot.model.findings import Finding
from etcdpilot.model.knowledge import known_values
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.consumers import KubeadmConfig
from etcdpilot.observing.installed.consumer_host_files import look_at_consumer
from etcdpilot.rendering.consumer_flags import flag_value


async def look_for_findings(wanted: ClusterSpec) -> tuple[Finding, ...]:
    """Read kubeadm's configuration through the API servers, and report where it is outdated."""
    consumers = [each for each in wanted.consumers if each.is_static_pod]
    answers = await asyncio.gather(*map(look_at_consumer, consumers))
    observed = known_values(zip(consumers, answers, strict=True))
    configs = known_values((consumer.title, host.kubeadm) for consumer, host in observed.items())

    addresses = {consumer.host for consumer in consumers}
    for consumer, host in observed.items():
        manifest = host.file(consumer.file)
        if manifest and (advertised := flag_value("advertise-address", manifest.text)):
            addresses.add(advertised)
    all_were_read = len(observed) == len(consumers)
    return tuple(kubeadm_findings(wanted, configs, frozenset(addresses) if all_were_read else None))


def kubeadm_findings(
    wanted: ClusterSpec, configs: dict[str, KubeadmConfig], known: frozenset[str] | None
) -> Iterator[Finding]:
    """Report outdated etcd endpoints in kubeadm's configuration, and API servers that are unlisted.

    The keys of `configs` are the consumers that were asked. `known` has the addresses of all
    consumers; if it is None, the API servers are not checked. Nothing is reported while a member is
    still a static pod.
    """
    if any(member.is_static_pod for member in wanted.members):
        return  # `migrate` is not finished
    one_per_cluster = {config.cluster: (where, config) for where, config in configs.items()}
    for where, config in one_per_cluster.values():
        if not config.names(wanted.client_urls):
            yield Finding.error(
                OUTDATED_KUBEADM_CONFIG,
                where,
                f"kubeadm's configuration names other members: {listed(config.endpoints)}."
                if config.endpoints
                else "kubeadm still expects etcd on its own nodes.",
                "Its next upgrade would point every kube-apiserver there, and no control plane node can join.",
                Remedy("Write the members into the ConfigMap kubeadm-config:", Command("apply")),
            )
        if known is None:
            continue
        new = tuple(address for address in config.api_servers if address not in known)
        if new:
            yield Finding.warning(
                UNLISTED_API_SERVER,
                listed(new),
                "A kube-apiserver runs there, and is not among the `consumers` of the cluster file.",
                "Nothing renews its client certificate, or tells it about new members.",
                Remedy("Add its host to those of kube-apiserver, then run:", Command("apply")),
            )
