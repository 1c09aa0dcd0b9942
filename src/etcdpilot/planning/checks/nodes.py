"""What every plan must respect on the nodes of kubeadm: their control plane, their manifests, and
the certificates that kubeadm has issued."""

from collections.abc import Callable, Iterable, Iterator

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec import kubeadm
from etcdpilot.model.spec.certificates import CertificateFacts
from etcdpilot.model.state.nodes import NodeObservation
from etcdpilot.model.steps.node_steps import RenewOnNodes, StartControlPlane, StopControlPlane
from etcdpilot.model.steps.restore_steps import ProveRestored, SwitchToRestoredCluster
from etcdpilot.model.steps.step_facts import Trait
from etcdpilot.model.steps.steps import (
    DisableService,
    StartMembers,
    Step,
)

Steps = tuple[Step, ...]
Due = dict[str, tuple[str, ...]]  # by member, files below kubeadm's directory of certificates
EXPIRED = "they have expired"


def control_planes(inputs: PlanningInput) -> dict[str, NodeObservation]:
    """The nodes that have one, and can be reached."""
    hosts = inputs.observed.reachable.items()
    return {name: x.node for name, x in hosts if x.node and x.node.has_control_plane}


def with_control_plane(inputs: PlanningInput, steps: Steps) -> Steps:
    """The control plane stops before the members do, and starts after they were checked.

    So no API server answers from a cache that is newer than the data, and none writes to data that
    is not verified. It stays stopped on a node whose member does not return: there it has no etcd.
    """
    nodes = control_planes(inputs)
    if not nodes:
        return steps
    planned: list[Step] = []
    stopped: set[str] = set()
    for step in steps:
        names = (x for x in losing_their_etcd(step, nodes) if x not in stopped)
        if stopping := tuple(x for x in names if nodes[x].active or nodes[x].api_runs):
            planned.append(StopControlPlane(stopping))
            stopped.update(stopping)
        planned.append(step)
    if any(isinstance(step, StartControlPlane) for step in steps):
        return tuple(planned)
    restored = {name for step in steps if isinstance(step, ProveRestored) for name in step.members}
    started = {name for step in steps if isinstance(step, StartMembers) for name in step.members}
    needed = (x for x in nodes if restored or x in stopped or nodes[x].parked)
    if starting := tuple(name for name in needed if name in restored | started):
        planned = [
            ProveRestored(x.members, x.source, is_last=False) if isinstance(x, ProveRestored) else x
            for x in planned
        ]
        planned.append(StartControlPlane(starting, ends_restore=bool(restored)))
    return tuple(planned)


def losing_their_etcd(step: Step, nodes: Iterable[str]) -> Iterable[str]:
    if isinstance(step, SwitchToRestoredCluster):
        return nodes
    if isinstance(step, DisableService) or Trait.MAY_COST_QUORUM in step.traits:
        return (name for name in step.hosts if name in nodes)
    return ()


def due_on_nodes(inputs: PlanningInput, is_due: Callable[[CertificateFacts], bool]) -> Due:
    """Empty unless kubeadm has issued them. A CA is renewed only once it has expired, because
    members and API servers must restart for that."""
    wanted, hosts = inputs.wanted, inputs.observed.reachable
    if not wanted.tls.issuer.renews_on_hosts:
        return {}
    found: Due = {}
    for member in (each for each in wanted.members if each.name in hosts):
        directory, host = kubeadm.directory_on(wanted, member), hosts[member.name]
        facts = {x: host.certificate(f"{directory}/{x}") for x in kubeadm.NAMES}
        files = tuple(file for file, each in facts.items() if each and is_due(each))
        authority = host.certificate(f"{directory}/{kubeadm.AUTHORITY}")
        if authority and authority.not_after <= inputs.now:
            files = (kubeadm.AUTHORITY, *(file for file, each in facts.items() if each))
        if files:
            found[member.name] = files
    return found


def expired_on_nodes(inputs: PlanningInput) -> Due:
    """If the certificate of the API server has expired too, renewing only those of etcd would not
    bring Kubernetes back."""
    found = due_on_nodes(inputs, lambda facts: facts.not_after <= inputs.now)
    for name, node in control_planes(inputs).items():
        if name in inputs.wanted.names and node.api_expires and node.api_expires <= inputs.now:
            found[name] = (*found.get(name, ()), kubeadm.ALL)
    return found


def renewal_steps(due: Due, because: str) -> Iterator[RenewOnNodes]:
    if due:
        yield RenewOnNodes(tuple(due.items()), because)


def node_refusals(inputs: PlanningInput, steps: Steps) -> Iterator[Refusal]:
    """Steps that would fail on a node, perhaps after the cluster was stopped."""
    hosts = inputs.observed.reachable
    started = {name for step in steps if Trait.STARTS in step.traits for name in step.hosts}
    renewed = {name for step in steps if isinstance(step, RenewOnNodes) for name in step.hosts}
    nodes = {name: host.node for name, host in hosts.items() if host.node}
    stopped = {name for step in steps for name in losing_their_etcd(step, nodes)}
    for name in (each for each in nodes if each in stopped and nodes[each].copies):
        yield Refusal(
            f"The kubelet of {name} also reads {listed(nodes[name].copies)}.",
            kubeadm.READS_ALL,
            kubeadm.choosing_manifest(name, nodes[name].copies),
            "CLU-073",
            members=(name,),
        )
    if lacking := tuple(x for x in nodes if x in started and not nodes[x].options):
        yield Refusal(
            f"The manifest of etcd is missing on {listed(lacking)}, or cannot be read.",
            "The kubelet cannot start the member without it.",
            Remedy(
                "Put it back as /etc/kubernetes/etcd.yaml. If it is lost, copy that of another node, and correct the "
                "name and the addresses in it. Then run this again."
            ),
            "REF-019",
            members=lacking,
        )
    if keyless := tuple(x for x in nodes if x in renewed and not nodes[x].has_ca_key):
        yield Refusal(
            f"kubeadm cannot renew the certificates on {listed(keyless)}.",
            f"The key of etcd's CA, {kubeadm.AUTHORITY_KEY}, is not there.",
            Remedy(
                "Copy it from another node, and run this again. With an external CA, have it sign new certificates. "
                "To see which:",
                Command("pki status"),
            ),
            "REF-024",
            members=keyless,
        )
