"""What kubeadm knows about an etcd outside its nodes, and which API servers etcdpilot knows."""

import asyncio
from collections.abc import Iterator

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.findings import Finding
from etcdpilot.model.knowledge import known_values
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.model.spec.consumers import KubeadmConfig
from etcdpilot.observing.installed.consumer_files import look_at_consumer
from etcdpilot.rendering.consumer_flags import flag_value

OUTDATED, UNLISTED = "CONS-010", "CONS-011"


async def look_for_findings(wanted: ClusterSpec) -> tuple[Finding, ...]:
    consumers = [each for each in wanted.consumers if each.is_static_pod]
    found = zip(consumers, await asyncio.gather(*map(look_at_consumer, consumers)), strict=True)
    seen = known_values(found)
    configs = known_values((x.title, y.kubeadm) for x, y in seen.items())
    manifests = (file for consumer, each in seen.items() if (file := each.file(consumer.file)))
    flags = (flag_value("advertise-address", each.text) for each in manifests)
    addresses = {*filter(None, flags), *(each.host for each in consumers)}
    are_all = len(seen) == len(consumers)
    return tuple(kubeadm_findings(wanted, configs, frozenset(addresses) if are_all else None))


def kubeadm_findings(
    wanted: ClusterSpec, configs: dict[str, KubeadmConfig], known: frozenset[str] | None
) -> Iterator[Finding]:
    """`configs`: by the consumer that was asked. `known`: the addresses of all consumers, or None
    if some could not be read."""
    if any(member.is_static_pod for member in wanted.members):
        return  # `migrate` is not finished
    for where, config in {each.cluster: (x, each) for x, each in configs.items()}.values():
        if not config.names(wanted.client_urls):
            yield Finding.error(
                OUTDATED,
                where,
                f"kubeadm's configuration names other members: {listed(config.endpoints)}."
                if config.endpoints
                else "kubeadm still expects etcd on its own nodes.",
                "Its next upgrade would point every kube-apiserver there, and no control plane node can join.",
                Remedy("Write the members into the ConfigMap kubeadm-config:", Command("apply")),
            )
        if known is not None and (new := tuple(x for x in config.api_servers if x not in known)):
            yield Finding.warning(
                UNLISTED,
                listed(new),
                "A kube-apiserver runs there, and is not among the `consumers` of the cluster file.",
                "Nothing renews its client certificate, or tells it about new members.",
                Remedy("Add its host to those of kube-apiserver, then run:", Command("apply")),
            )
