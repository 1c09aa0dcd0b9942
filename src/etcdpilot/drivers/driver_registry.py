"""The driver of a member."""

from etcdpilot.drivers.driver_interface import Driver
from etcdpilot.hosts.cluster_hosts import ClusterHosts, not_managed
from etcdpilot.model.spec.cluster_spec import ClusterSpec, HostKind


def driver_of(wanted: ClusterSpec, name: str, hosts: ClusterHosts) -> Driver:
    """Connects when it is first used. HostFailed for a member of an external cluster."""
    member = wanted.machine(name)
    match wanted.kind:
        case HostKind.LOCAL:
            from etcdpilot.drivers.local_driver import LocalDriver

            return LocalDriver(wanted, member, name, hosts)
        case HostKind.SSH:
            from etcdpilot.drivers.systemd_driver import SystemdDriver

            return SystemdDriver(wanted, member, name, hosts)
        case HostKind.KUBEADM:
            from etcdpilot.drivers.kubeadm_driver import KubeadmDriver

            return KubeadmDriver(wanted, member, name, hosts)
        case HostKind.KUBERNETES:
            from etcdpilot.drivers.pod_driver import KubernetesDriver

            return KubernetesDriver(wanted, member, name, hosts)
        case HostKind.EXTERNAL:
            raise not_managed(member)
