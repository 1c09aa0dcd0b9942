"""A change that the members get one after the other, as it is recorded between commands."""

import hashlib
from copy import replace
from dataclasses import dataclass, field

import msgspec
from msgspec import Struct

from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.facts import DRIFT
from etcdpilot.model.spec.cluster_spec import ClusterSpec

TAKE_BACK = (
    "Take the change back in the cluster file, or correct it. If etcd crashed for another reason, "
    "raise etcd.watch-after-change to try the change again."
)
CORRECT_OR_RETRY = DRIFT.steps(f"{TAKE_BACK} Then run")


@dataclass(frozen=True, slots=True)
class PreviousFile:
    path: str
    mode: int
    owner: str
    text: str = field(repr=False)


class ChangedMember(Struct, frozen=True):
    """A member that gets the change, and what it had before, without certificates and keys."""

    settings: str  # see `settings_digest`
    files: tuple[PreviousFile, ...] = ()
    binaries: str = ""  # their directory
    release: Version | None = None
    is_final: bool = False  # it cannot be rolled back
    process: str = ""  # the one that has answered with the change
    boot: str = ""  # of its machine at that time

    @property
    def has_answered(self) -> bool:
        return bool(self.process)


class Rollout(Struct, frozen=True):
    """With a `failure`, the `changed` members are those that are not rolled back yet."""

    cluster_id: str
    changed: dict[str, ChangedMember] = msgspec.field(default_factory=dict)
    watched: tuple[str, ...] = ()  # digests of the configurations that have passed the watch
    failure: str = ""
    suspects: dict[str, str] = msgspec.field(
        default_factory=dict
    )  # settings with which members have ended
    watch_seconds: float = 0.0  # at the failure

    def is_suspect(self, wanted: ClusterSpec) -> bool:
        """Whether the cluster file still has settings with which a member has ended. A longer watch
        is the user's request to try them again."""
        if (wanted.watch_seconds or 0) > self.watch_seconds:
            return False
        return any(each == settings_digest(wanted, name) for name, each in self.suspects.items())

    def current(self, wanted: ClusterSpec) -> dict[str, ChangedMember]:
        """Leave out the members whose settings were corrected in the cluster file since."""
        return {
            name: member
            for name, member in self.changed.items()
            if member.settings == settings_digest(wanted, name)
        }

    def unreliable(self, wanted: ClusterSpec) -> set[str]:
        """Return the members that may still have an abandoned change, and end at any time."""
        return {*self.suspects, *self.changed} - self.current(wanted).keys()


def settings_digest(wanted: ClusterSpec, name: str) -> str:
    """Digest what the cluster file says about how this member runs."""
    if name not in wanted.names:
        return ""
    member = wanted.member(name)
    pods = wanted.pods and replace(
        wanted.pods, context="", kubeconfig="", tools_image="", resource=""
    )
    of_cluster = (wanted.version, wanted.source, wanted.tls, pods)
    urls = (member.listen_client_urls, member.listen_peer_urls)
    return digest_of(of_cluster, urls, member.zone, member.paths, member.service, member.options)


def digest_of(*values: object) -> str:
    return hashlib.sha256(repr(values).encode()).hexdigest()[:32]
