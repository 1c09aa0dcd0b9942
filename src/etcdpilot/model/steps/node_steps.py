"""Steps on the nodes of kubeadm."""

from etcdpilot.model.sentences import listed
from etcdpilot.model.steps.step_facts import NO_EFFECT, HasReason, KeepsMembership, OfMembers, Trait


class StopControlPlane(OfMembers, KeepsMembership, frozen=True):
    """Stop Kubernetes' control plane by moving its manifests away, which outlasts a reboot."""

    members: tuple[str, ...]

    traits = Trait.NEEDS_NO_MEMBERS
    effects = NO_EFFECT

    def __str__(self) -> str:
        return f"stop kube-apiserver, controller manager and scheduler on {listed(self.members)}"


class StartControlPlane(OfMembers, KeepsMembership, frozen=True):
    """Start Kubernetes' control plane, and wait until the API servers are ready.

    With `ends_restore`, a restore is complete only then.
    """

    members: tuple[str, ...]
    ends_restore: bool = False

    traits = Trait.HARMLESS | Trait.NEEDS_NO_MEMBERS | Trait.AFTER_FAILURE
    effects = NO_EFFECT

    def __str__(self) -> str:
        return f"start the control plane on {listed(self.members)}, and wait for kube-apiserver"


class RenewOnNodes(KeepsMembership, HasReason, frozen=True):
    """Renew kubeadm's certificates on its nodes.

    They keep their paths, subjects and SANs, and the CA keeps its key. `files` names them by
    member, below kubeadm's directory of certificates.
    """

    files: tuple[tuple[str, tuple[str, ...]], ...]
    because: str

    traits = Trait.HARMLESS | Trait.PART_OF_RENEWAL
    effects = NO_EFFECT

    @property
    def hosts(self) -> tuple[str, ...]:
        """Name the members on whose nodes certificates are renewed."""
        return tuple(member for member, _ in self.files)

    @property
    def action(self) -> str:
        names = tuple(dict.fromkeys(name for _, files in self.files for name in files))
        return f"renew {listed(names)} on {listed(self.hosts)}"

    @property
    def title(self) -> str:
        return f"renew the certificates on {listed(self.hosts)}"


NodeStep = StopControlPlane | StartControlPlane | RenewOnNodes
