"""The platform of a cluster."""

from etcdpilot.model.spec.cluster_spec import ClusterSpec, HostKind
from etcdpilot.platforms.kubeadm_platform import StaticPods
from etcdpilot.platforms.local_platform import LocalProcesses
from etcdpilot.platforms.platform_interface import Platform
from etcdpilot.platforms.systemd_platform import SystemdServices


def platform_of(wanted: ClusterSpec) -> Platform:
    """Of an external cluster no host is observed and no file is rendered, so no answer of its
    platform leads to a step."""
    match wanted.kind:
        case HostKind.LOCAL:
            return LocalProcesses(wanted)
        case HostKind.SSH | HostKind.EXTERNAL:
            return SystemdServices(wanted)
        case HostKind.KUBEADM:
            return StaticPods(wanted)
        case HostKind.KUBERNETES:
            from etcdpilot.platforms.pod_platform import MemberPods

            return MemberPods(wanted)
