"""Checks what every plan must respect on the nodes of kubeadm.

That is their control plane, their manifests, and the certificates that kubeadm has issued.
"""

from collections.abc import Callable, Iterable, Iterator

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec import kubeadm
from etcdpilot.model.spec.certificates import CertificateFacts
from etcdpilot.model.state.kubeadm_node_state import NodeObservation
from etcdpilot.model.steps.adoption_steps import RenewOnNodes, StartControlPlane, StopControlPlane
from etcdpilot.model.steps.restore_steps import ProveRestored, SwitchToRestoredCluster
from etcdpilot.model.steps.step_facts import Trait, has_step, hosts_changed_by, hosts_with_trait
from etcdpilot.model.steps.steps import (
    DisableService,
    StartMembers,
    Step,
)

Steps = tuple[Step, ...]
Due = dict[str, tuple[str, ...]]  # by member, files below kubeadm's directory of certificates
EXPIRED = "they have expired"


def control_planes(inputs: PlanningInput) -> dict[str, NodeObservation]:
    """Return the reachable kubeadm nodes that have a control plane, by member."""
    hosts = inputs.observed.reachable.items()
    return {name: host.node for name, host in hosts if host.node and host.node.has_control_plane}


def with_control_plane(inputs: PlanningInput, steps: Steps) -> Steps:
    """Add the steps that stop Kubernetes' control plane before etcd, and start it after the checks.

    So no API server answers from a cache that is newer than the data, and none writes to data that
    is not verified. It stays stopped on a node whose member does not return: there it has no etcd.
    """
    nodes = control_planes(inputs)
    if not nodes:
        return steps
    planned: list[Step] = []
    stopped: set[str] = set()
    for step in steps:
        names = [name for name in losing_their_etcd(step, nodes) if name not in stopped]
        stopping = tuple(name for name in names if nodes[name].active or nodes[name].api_runs)
        if stopping:
            planned.append(StopControlPlane(stopping))
            stopped.update(stopping)
        planned.append(step)
    if has_step(steps, StartControlPlane):
        return tuple(planned)
    restored: set[str] = set()
    for step in steps:
        if isinstance(step, ProveRestored):
            restored.update(step.members)
    with_etcd = restored | hosts_changed_by(steps, StartMembers)
    needed = [name for name in nodes if restored or name in stopped or nodes[name].parked]
    starting = tuple(name for name in needed if name in with_etcd)
    if not starting:
        return tuple(planned)
    start = StartControlPlane(starting, ends_restore=bool(restored))
    return (*map(not_as_last, planned), start)


def not_as_last(step: Step) -> Step:
    """Keep a `ProveRestored` step from completing its restore. Other steps stay as they are."""
    if isinstance(step, ProveRestored):
        return ProveRestored(step.members, step.source, is_last=False)
    return step


def losing_their_etcd(step: Step, nodes: Iterable[str]) -> Iterable[str]:
    """Name those of the nodes whose local etcd this step stops."""
    if isinstance(step, SwitchToRestoredCluster):
        return nodes
    if isinstance(step, DisableService) or Trait.MAY_COST_QUORUM in step.traits:
        return (name for name in step.hosts if name in nodes)
    return ()


def due_on_nodes(inputs: PlanningInput, is_due: Callable[[CertificateFacts], bool]) -> Due:
    """Return by member the certificates of kubeadm that `is_due` selects for renewal.

    A CA is renewed only once it has expired, because members and API servers must restart for that.
    All certificates of its node are then due too. There are none unless kubeadm issues them.
    """
    wanted, hosts = inputs.wanted, inputs.observed.reachable
    if not wanted.tls.issuer.renews_on_hosts:
        return {}
    due: Due = {}
    for member in (each for each in wanted.members if each.name in hosts):
        directory, host = kubeadm.directory_on(wanted, member), hosts[member.name]
        facts = {
            file_name: host.certificate(f"{directory}/{file_name}") for file_name in kubeadm.NAMES
        }
        files = tuple(file for file, each in facts.items() if each and is_due(each))
        authority = host.certificate(f"{directory}/{kubeadm.AUTHORITY}")
        if authority and authority.not_after <= inputs.now:
            files = (kubeadm.AUTHORITY, *(file for file, each in facts.items() if each))
        if files:
            due[member.name] = files
    return due


def expired_on_nodes(inputs: PlanningInput) -> Due:
    """Return by member the expired certificates of kubeadm, which must be renewed.

    If that of the API server has expired too, all are renewed: those of etcd alone would not bring
    Kubernetes back.
    """
    due = due_on_nodes(inputs, lambda facts: facts.not_after <= inputs.now)
    for name, node in control_planes(inputs).items():
        if name in inputs.wanted.names and node.api_expires and node.api_expires <= inputs.now:
            due[name] = (*due.get(name, ()), kubeadm.ALL)
    return due


def renewal_steps(due: Due, because: str) -> Iterator[RenewOnNodes]:
    """Yield one step that renews these certificates on the nodes, or none if `due` is empty."""
    if due:
        yield RenewOnNodes(tuple(due.items()), because)


def node_refusals(inputs: PlanningInput, steps: Steps) -> Iterator[Refusal]:
    """Refuse steps that would fail on a kubeadm node, perhaps after the cluster was stopped.

    The causes are a second or a missing manifest of etcd, and a missing CA key.
    """
    hosts = inputs.observed.reachable
    started = hosts_with_trait(steps, Trait.STARTS)
    renewed = hosts_changed_by(steps, RenewOnNodes)
    nodes = {name: host.node for name, host in hosts.items() if host.node}
    stopped: set[str] = set()
    for step in steps:
        stopped.update(losing_their_etcd(step, nodes))
    with_two_manifests = [name for name in nodes if name in stopped and nodes[name].copies]
    for name in with_two_manifests:
        yield Refusal(
            f"The kubelet of {name} also reads {listed(nodes[name].copies)}.",
            kubeadm.READS_ALL,
            kubeadm.choosing_manifest(name, nodes[name].copies),
            "CLU-073",
            members=(name,),
        )
    if lacking := tuple(name for name in nodes if name in started and not nodes[name].options):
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
    if keyless := tuple(name for name in nodes if name in renewed and not nodes[name].has_ca_key):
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
