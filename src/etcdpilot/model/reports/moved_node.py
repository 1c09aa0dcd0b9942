"""What a node of kubeadm still has of its former address."""

from collections.abc import Mapping

from msgspec import Struct


class MovedNode(Struct, frozen=True):
    member: str
    old: str
    new: str
    files: tuple[str, ...]  # of Kubernetes, with the old address
    directory: str  # kubeadm's `certificatesDir`
    certificates: Mapping[str, tuple[str, ...]]  # the outdated ones below it, with their SANs
    missing_keys: tuple[str, ...]  # of their CAs
    release: tuple[int, ...]  # of kubeadm; empty if it is not installed
