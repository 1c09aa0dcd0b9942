"""Finds the faults of a kubeadm node that lie beside etcd.yaml, such as a new address."""

import json
import posixpath
import re
from collections.abc import Iterator

from etcdpilot.diagnosing.cause_order import with_cause
from etcdpilot.diagnosing.wording.option_edits import installed_as, target_of
from etcdpilot.model.advice import Act, Command, Remedy, instruct
from etcdpilot.model.code_names import PARKED_CONTROL_PLANE, SECOND_MANIFEST
from etcdpilot.model.edits import FileEdit
from etcdpilot.model.findings import Finding, HealthQuestion, Severity
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.moved_node import MovedNode
from etcdpilot.model.sentences import clean, listed
from etcdpilot.model.spec import kubeadm
from etcdpilot.model.spec.kubeadm import READS_ALL, choosing_manifest, moving_out
from etcdpilot.model.spec.managers import MANIFEST, MANIFESTS, EtcdManifest, Kubeadm
from etcdpilot.model.state.installed import InstalledMember

CONFIG = "/etc/kubernetes/kubeadm-new-address.yaml"
PHASES = kubeadm.NAMES | {kubeadm.SERVING: "apiserver"}
FIRST_WITH_V1BETA4 = (1, 31)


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
    what = f"The kubelet reads a second manifest of etcd: {listed(x.path for x in copies)}."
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


def new_address(node: MovedNode, evidence: ClusterEvidence) -> Finding:
    """The remedy has no edits for `repair`: the manifest alone would not cure anything."""
    member = installed_as(node.member, evidence)
    there = member.machine.name if member else node.member
    remedy = Remedy(
        f"The simplest cure is to give the node {node.old} back, with the files that it had then. Otherwise check "
        f"that {node.new} is the right address, and will stay. As root on {there}, first keep a copy:",
        Command.shell(
            "cp -aH /etc/kubernetes /etc/kubernetes.{}", f"{evidence.now:%Y%m%dT%H%M%SZ}"
        ),
        reissuing(node) if node.certificates else None,
        replacing_address(node, member) if node.files else None,
        "Restart the kubelet, which may otherwise keep the old pods:",
        Command.shell("systemctl restart kubelet").doing(Act.RESTART),
        "When etcd runs, which can take two minutes, correct its member list:",
        Command("repair"),
        instruct(
            f"Look for {node.old} in the ConfigMaps kube-proxy, kubeadm-config and cluster-info, in other kubeconfig "
            "files, and in load balancers. Then reboot the node: the scheduler, the controller manager and kube-proxy "
            "read the address only at their start.",
            Act.RESTART,
        ),
    )
    what = f"The node no longer has the address {node.old}. It has {node.new}."
    files = (*node.files, *(f"{node.directory}/{each}" for each in node.certificates))
    why = clean(f"The old address is still in {', '.join(files)}.")
    return Finding.error("CLU-074", node.member, what, why, remedy)


def replacing_address(node: MovedNode, member: InstalledMember | None) -> Remedy:
    pattern = rf"\b{re.escape(node.old)}\b"
    diff = None
    if member and member.files:
        manifest = member.files[0]
        changed = re.sub(pattern, node.new, manifest.text)
        diff = FileEdit(target_of(member), manifest.path, manifest.text, changed).wording
    return Remedy(
        diff,
        "This makes that edit, and the same in the other files:"
        if diff
        else "Replace the address:",
        Command.shell("sed -i --follow-symlinks {} {}", f"s/{pattern}/{node.new}/g", node.files),
    )


def reissuing(node: MovedNode) -> Remedy:
    """`kubeadm certs renew` would keep the old SANs, and `init phase` keeps files that exist."""
    if node.missing_keys or not node.release:
        return Remedy(
            f"In {node.directory}, replace {listed(node.certificates)} with certificates for {node.new} "
            f"from the same CAs. The node cannot issue them: it lacks {listed(node.missing_keys or ('kubeadm',))}."
        )
    files = [x for each in node.certificates for x in (each, each.replace(".crt", ".key"))]
    aside = f"{node.directory}/old-address"
    paths = [f"{node.directory}/{each}" for each in files]
    return Remedy(
        "Issue its certificates again. They keep their other names:",
        Command.shell("printf {} {} > {}", r"%s\n---\n%s\n", configuration(node), CONFIG),
        Command.shell("mkdir -p {} && mv --backup=numbered {} {}/", aside, paths, aside),
        *(
            Command.shell("kubeadm init phase certs {} --config {}", PHASES[each], CONFIG)
            for each in node.certificates
        ),
    )


def configuration(node: MovedNode) -> list[str]:
    """Return kubeadm's two documents. Without a release, it would look one up on the internet."""

    def kept(file: str) -> list[str]:
        return [each for each in node.certificates.get(file, ()) if each != node.old]

    init = {
        "kind": "InitConfiguration",
        "localAPIEndpoint": {"advertiseAddress": node.new},
        # With two runtimes on the node, kubeadm would refuse to choose. These phases use none.
        "nodeRegistration": {"name": node.member, "criSocket": "unix:///dev/null"},
    }
    of_etcd = {"serverCertSANs": kept(kubeadm.SERVER), "peerCertSANs": kept(kubeadm.PEER)}
    cluster = {
        "kind": "ClusterConfiguration",
        "kubernetesVersion": "v" + ".".join(map(str, node.release)),
        "certificatesDir": node.directory,
        "apiServer": {"certSANs": kept(kubeadm.SERVING)},
        "etcd": {"local": of_etcd},
    }
    version = "v1beta4" if node.release >= FIRST_WITH_V1BETA4 else "v1beta3"
    documents = ({"apiVersion": f"kubeadm.k8s.io/{version}", **each} for each in (init, cluster))
    return [json.dumps(each, separators=(",", ":")) for each in documents]
