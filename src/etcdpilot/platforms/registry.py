"""The platform of a cluster."""

from etcdpilot.model.spec.cluster import ClusterSpec, HostKind
from etcdpilot.platforms.interface import Platform
from etcdpilot.platforms.kubeadm_platform import StaticPods
from etcdpilot.platforms.local import LocalProcesses
from etcdpilot.platforms.systemd import SystemdServices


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
            from etcdpilot.platforms.kubernetes import MemberPods

            return MemberPods(wanted)
