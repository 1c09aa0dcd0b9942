"""Finds the faults of a kubeadm node that lie beside etcd.yaml."""

import posixpath
from collections.abc import Iterator

from etcdpilot.diagnosing.causes import with_cause
from etcdpilot.diagnosing.managers.moved_nodes import new_address
from etcdpilot.model.advice import Act, Command, Remedy
from etcdpilot.model.code_names import PARKED_CONTROL_PLANE, SECOND_MANIFEST
from etcdpilot.model.findings import Finding, HealthQuestion, Severity
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.sentences import clean, listed
from etcdpilot.model.spec.kubeadm import READS_ALL, choosing_manifest, moving_out
from etcdpilot.model.spec.managers import MANIFEST, MANIFESTS, EtcdManifest, Kubeadm
from etcdpilot.model.state.installed import InstalledMember


def with_node_faults(found: list[Finding], evidence: ClusterEvidence) -> list[Finding]:
    """Put a second manifest first: beside it, no edit and no stop works as other findings say."""
    for node in evidence.moved_nodes:
        found = with_cause(new_address(node, evidence), found)
    for cause in second_manifests(evidence):
        found = with_cause(cause, found)
    return [*found, *parked_control_planes(evidence)]


def parked_control_planes(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Report manifests that lie where a repair, or a person, puts them to stop Kubernetes."""
    for member in evidence.installed:
        programs = member.manager.parked_programs if isinstance(member.manager, Kubeadm) else ()
        if not programs:
            continue
        paths = [f"/etc/kubernetes/{each}.yaml" for each in programs]
        remedy = Remedy(
            "If a repair or a restore was interrupted, run it again: it puts them back.",
            f"Otherwise, once etcd serves the right data, run on {member.machine.name}:",
            Command.shell("mv {} {}/", paths, MANIFESTS),
        )
        yield Finding(
            PARKED_CONTROL_PLANE,
            Severity.ERROR,
            member.name,
            f"The kubelet does not run {listed(programs)}.",
            "Their manifests were moved to /etc/kubernetes.",
            remedy,
            denies=HealthQuestion.CLIENTS,
        )


def second_manifests(evidence: ClusterEvidence) -> Iterator[Finding]:
    for member in evidence.installed:
        if isinstance(member.manager, Kubeadm) and len(member.manager.manifests) > 1:
            yield competing_manifests(member, member.manager.manifests)
        elif isinstance(member.manager, Kubeadm) and member.manager.manifests:
            yield from renamed_manifest(member, member.manager.manifests[0])
    for name, host in evidence.reached_hosts.items():
        if (node := host.node) and node.copies:
            what = clean(f"The kubelet also reads {listed(node.copies)}.")
            remedy = choosing_manifest(name, node.copies)
            yield Finding.warning(SECOND_MANIFEST, name, what, READS_ALL, remedy)


def competing_manifests(member: InstalledMember, manifests: tuple[EtcdManifest, ...]) -> Finding:
    """Advise to keep etcd.yaml, unless that would start the member on other data."""
    in_force = manifests[-1]
    usual = next((each for each in manifests if each.path == MANIFEST), in_force)
    copies = [each for each in manifests if each is not usual]
    differences = [text for each in copies for text in differences_between(usual, each)]
    what = f"The kubelet reads a second manifest of etcd: {listed(tuple(x.path for x in copies))}."
    why = [READS_ALL, *differences]
    if in_force is not usual:
        what += " It overrides etcd.yaml."
    there = f"On {member.machine.name}"
    if in_force.value("data-dir") == usual.value("data-dir"):
        remedy = Remedy(
            f"Check that {usual.path} has the values that you want." if differences else "",
            f"{there}, move the copy out. etcd may restart, so do one node at a time:",
            moving_out(each.path for each in copies),
        )
    else:
        remedy = Remedy(
            f"etcd.yaml would start it on other data. If you want that, move only {in_force.path} out. "
            f"{there}, this keeps the data in {in_force.value('data-dir')}:",
            moving_out(each.path for each in manifests[:-1]),
            Command.shell("mv -T {} {}", in_force.path, MANIFEST).doing(Act.RESTART),
        )
    severity = Severity.ERROR if differences else Severity.WARNING
    return Finding(
        SECOND_MANIFEST, severity, member.name, clean(what), clean(" ".join(why)), remedy
    )


def differences_between(usual: EtcdManifest, copy: EtcdManifest) -> Iterator[str]:
    for name in sorted({name for name, _ in set(usual.settings) ^ set(copy.settings)}):
        values = (
            f"{each.value(name) or 'not set'} in {posixpath.basename(each.path)}"
            for each in (usual, copy)
        )
        yield f"`{name}` is {', and '.join(values)}."


def renamed_manifest(member: InstalledMember, manifest: EtcdManifest) -> Iterator[Finding]:
    """Report kubeadm's own pod under another file name, as after an attempt to stop it."""
    if manifest.name == "etcd":
        what = clean(f"The kubelet starts etcd from {manifest.path}, not from etcd.yaml.")
        remedy = Remedy(
            f"To stop etcd, move that file out of the directory. Otherwise rename it on {member.machine.name}, "
            "or kubeadm's next upgrade writes a second manifest:",
            Command.shell("mv -nT {} {}", manifest.path, MANIFEST).doing(Act.RESTART),
        )
        yield Finding.warning(SECOND_MANIFEST, member.name, what, READS_ALL, remedy)
