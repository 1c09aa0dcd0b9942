"""The recorded state of a cluster, from the state directory. Contains no secrets."""

from __future__ import annotations

from dataclasses import replace
from datetime import datetime
from typing import TYPE_CHECKING

from etcdpilot.libs.values import dataclass
from etcdpilot.model.advice import Command
from etcdpilot.model.spec.given import NOTHING_GIVEN, GivenObservation
from etcdpilot.model.state.last_run import LastRun
from etcdpilot.model.state.rotation import Rotation

if TYPE_CHECKING:
    from etcdpilot.model.spec.certificates import CertificateFacts
    from etcdpilot.model.state.restore_record import Former, ReplacedCluster, Restore
    from etcdpilot.model.state.rollout import Rollout


@dataclass(frozen=True, slots=True)
class AuthorityKept:
    """A certificate authority of the state directory."""

    name: str
    certificate: str  # PEM
    facts: CertificateFacts
    sealed: bool = False  # its key is encrypted with a passphrase
    is_outside: bool = False  # only an outside signer has its key


@dataclass(frozen=True, slots=True)
class IssuedClient:
    """A client certificate that `pki client` issued, without its key.

    Times in ISO 8601, UTC; identifiers in hex; `directory` is where it was written.
    """

    name: str
    common_name: str
    fingerprint: str
    authority_key_id: str
    not_before: str
    not_after: str
    directory: str
    owner: tuple[int, int] | None = None  # user and group of the files, if others were named
    replaces: str = ""  # fingerprint of the certificate that is there until the new one is written
    announced: bool = True  # False until the user knows that a rotation has renewed it
    machine: str = ""  # the host name of the one that has `directory`; earlier releases wrote none

    @property
    def renewal(self) -> Command:
        """The command that issues it again, in the same place."""
        issue = Command("pki client {}", self.name)
        if not self.common_name:
            issue = issue.plus("--without-user")
        elif self.common_name != self.name:
            issue = issue.option("--cn", self.common_name)
        return issue.option("--out", self.directory)


@dataclass(frozen=True, slots=True)
class RecordedState:
    """`token`: the cluster token, from which etcd computes the first IDs.

    `formed`: whether the first start is complete. From then on, no member may start without its
    data.
    """

    token: str
    cluster_id: str
    member_ids: tuple[tuple[str, str], ...]
    formed: bool = False
    authorities: tuple[AuthorityKept, ...] = ()
    has_operator: bool = False  # the operator's client certificate is there
    key_hashes: tuple[
        tuple[str, str], ...
    ] = ()  # fingerprint of an issued leaf, SHA-256 of its key file
    former: tuple[Former, ...] = ()  # identities of this cluster before restores
    last_runs: tuple[tuple[str, LastRun], ...] = ()  # by member: what it last ran
    tried: tuple[str, ...] = ()  # SHA-256 of discovery tokens of first starts that failed
    given: GivenObservation = NOTHING_GIVEN  # certificates that the user provides
    rotation: Rotation | None = None  # an unfinished rotation of authorities
    rotated: datetime | None = None  # when the last one ended
    backed_up: datetime | None = None  # when the newest verified backup was taken
    beside: tuple[AuthorityKept, ...] = ()  # during a rotation: authorities that are also trusted
    operator: CertificateFacts | None = None
    operator_trust: str = ""  # SHA-256 of the file of authorities that the operator trusts
    clients: tuple[
        IssuedClient, ...
    ] = ()  # the newest certificate of each client that was issued from here
    has_root_password: bool = False  # of etcd's user root
    members_back_up: bool = False  # with timers on their hosts
    paused: tuple[str, ...] = ()  # consumers whose automatic failover etcdpilot has paused
    stops: tuple[tuple[str, datetime], ...] = ()  # by `member stop`
    is_between_clusters: bool = False  # a restore has stopped the old one, the new one is not up
    all_authorities: tuple[tuple[str, str], ...] = ()  # name, PEM; also next and retired ones
    rollout: Rollout | None = None  # a rolling change that is unfinished, or has failed

    @property
    def former_ids(self) -> frozenset[str]:
        """The IDs of this cluster before restores. An interrupted restore may have recorded the
        present one already."""
        return frozenset(each.cluster_id for each in self.former) - {self.cluster_id, ""}

    def authority(self, name: str) -> AuthorityKept | None:
        return next((kept for kept in self.authorities if kept.name == name), None)

    def trusted(self, name: str) -> tuple[AuthorityKept, ...]:
        """All trusted authorities with this name, the older first, so that their file stays the
        same."""
        signs = tuple(kept for kept in self.authorities if kept.name == name)
        other = tuple(kept for kept in self.beside if kept.name == name)
        return (
            (*other, *signs)
            if self.rotation and self.rotation.phase.signs_new
            else (*signs, *other)
        )

    def restored_as(self, new: Restore | ReplacedCluster) -> RecordedState:
        """Take the identity of the restored cluster, or of the one that it has replaced."""
        return replace(
            self, token=new.token, cluster_id=new.cluster_id, member_ids=new.member_ids, formed=True
        )
