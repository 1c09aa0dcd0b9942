"""Advises on a node of kubeadm that has a new address."""

import json
import re

from etcdpilot.diagnosing.wording.option_edits import installed_as, target_of
from etcdpilot.model.advice import Act, Command, Remedy, instruct
from etcdpilot.model.edits import FileEdit
from etcdpilot.model.findings import Finding
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.moved_node import MovedNode
from etcdpilot.model.sentences import clean, listed
from etcdpilot.model.spec import kubeadm
from etcdpilot.model.state.installed import InstalledMember

CONFIG = "/etc/kubernetes/kubeadm-new-address.yaml"
PHASES = kubeadm.NAMES | {kubeadm.SERVING: "apiserver"}
FIRST_WITH_V1BETA4 = (1, 31)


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
            f"In {node.directory}, replace {listed(tuple(node.certificates))} with certificates for {node.new} "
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
