"""The recorded state of a cluster, from the state directory. Contains no secrets."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from copy import replace
from datetime import datetime
from typing import TYPE_CHECKING

from msgspec import Struct

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.json_values import AwareTime
from etcdpilot.model.spec.issuers import NOTHING_GIVEN, GivenObservation
from etcdpilot.model.spec.users import UnusablePassword
from etcdpilot.model.state.owed_restarts import NOTHING_OWED, ConsumerRestarts
from etcdpilot.model.state.rotation import Rotation

if TYPE_CHECKING:
    from etcdpilot.model.spec.certificates import CertificateFacts
    from etcdpilot.model.spec.revocations import RevocationList
    from etcdpilot.model.state.restore_record import Former, ReplacedCluster, Restore
    from etcdpilot.model.state.rollout import Rollout

OPEN_WATCHES_CODE = "AUTH-008"

MOST_FORMER = 8  # certificates of one client


# What is recorded about the last start of a member, so that its next start uses the same release.


class LastRun(Struct, frozen=True):
    """The release of a member's last start, recorded before it can start with it.

    `last_index`: the position of its log, as in `Marker`.
    """

    release: Version
    data: str = ""  # the data directory
    programs: str = ""  # the directory that holds etcd; of local members, which run it where it is
    last_index: int = 0
    member_id: str = ""  # hex; the member to which `last_index` belongs


# The members that may still serve watches to clients which have lost their access.
#
# etcd checks permissions only when a watch begins. So such a watch ends only with its member's
# process.


class OpenWatches(Struct, frozen=True):
    """Says when access was last taken away, and which members have not started since.

    `processes` has the mark of the process that each of them had then, or an empty text if that
    could not be read. `has_revoked`: certificates were revoked, whose open connections can still do
    all that they could before.
    """

    since: AwareTime
    processes: tuple[tuple[str, str], ...]
    has_revoked: bool = False

    @property
    def members(self) -> tuple[str, ...]:
        """Name the members that are not known to have started since."""
        return tuple(name for name, _ in self.processes)

    @property
    def subject(self) -> str:
        """Return what tells this problem from a later one, which nobody has accepted yet."""
        return f"{self.since:%Y%m%dT%H%M%SZ}"

    def without(self, started: Collection[str]) -> OpenWatches | None:
        """Return what is left once these members have started again, or None if nothing is."""
        left = tuple(each for each in self.processes if each[0] not in started)
        return OpenWatches(self.since, left, self.has_revoked) if left else None


def how_to_end(voters: int) -> Remedy:
    """Advise how to end the open watches of a cluster of this size."""
    if voters in (1, 2):
        return Remedy("End them when clients can bear a short outage:", Command("restart"))
    return Remedy("End them when all members are healthy:", Command("apply"))


class AuthorityKept(Struct, frozen=True):
    """A certificate authority of the state directory."""

    name: str
    certificate: str  # PEM
    facts: CertificateFacts
    sealed: bool = False  # its key is encrypted with a passphrase
    is_outside: bool = False  # only an outside signer has its key


class ClientCopy(Struct, frozen=True):
    """A certificate that a client may use."""

    fingerprint: str
    authority_key_id: str
    not_before: AwareTime
    not_after: AwareTime
    is_estimate: bool = False  # its dates were not recorded


class IssuedClient(Struct, frozen=True):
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
    announced: bool = True  # False until the user knows that a rotation has renewed it
    machine: str = ""  # the host name of the one that has `directory`, if that is known
    organisation: tuple[tuple[str, str], ...] = ()  # the subject without the common name
    in_place: bool = False  # the client reads the files in `directory`, so writing delivers them
    shares_key: bool = False  # with the group of `directory`
    former: tuple[ClientCopy, ...] = ()  # until a later one is delivered; the oldest first
    is_written: bool = True  # False until its first files exist

    @property
    def newest(self) -> ClientCopy:
        begins, ends = map(datetime.fromisoformat, (self.not_before, self.not_after))
        return ClientCopy(self.fingerprint, self.authority_key_id, begins, ends)

    @property
    def copies(self) -> tuple[ClientCopy, ...]:
        """Return all certificates that the client may use, the oldest first."""
        return (*self.former, self.newest)

    @property
    def paths(self) -> tuple[str, str, str]:
        """Return the paths of its certificate, its key and its CAs."""
        stem = f"{self.directory}/{self.name}"
        return f"{stem}.crt", f"{stem}.key", f"{self.directory}/ca.crt"

    def label(self, copy: ClientCopy) -> str:
        """Name one of its certificates, for the list of open problems."""
        return f"{self.name} {copy.fingerprint[:8]}"

    def with_certificate(self, facts: CertificateFacts) -> IssuedClient:
        return replace(
            self,
            common_name=facts.common_name,
            organisation=tuple(part for part in facts.subject if part[0] != "CN"),
            fingerprint=facts.fingerprint,
            authority_key_id=facts.authority_key_id or "",
            not_before=facts.not_before.isoformat(),
            not_after=facts.not_after.isoformat(),
        )

    def after(self, former: Sequence[ClientCopy]) -> IssuedClient:
        """Watch these certificates too. Of too many, keep the first to expire and the latest."""
        if len(former) > MOST_FORMER:
            older, latest = former[: 1 - MOST_FORMER], former[1 - MOST_FORMER :]
            former = (min(older, key=lambda each: each.not_after), *latest)
        return replace(self, former=tuple(former))

    @property
    def delivery(self) -> Command:
        """Return the command that says that the client uses whichever certificate is newest."""
        return Command("pki delivered {}", self.name).option("--out", self.directory)

    @property
    def confirmation(self) -> Command:
        """Return the command that says that it uses this certificate, and no later one."""
        return self.delivery.option("--fingerprint", self.fingerprint[:12])

    @property
    def retirement(self) -> Command:
        return Command("pki forget {}", self.name).option("--out", self.directory)

    @property
    def renewal(self) -> Command:
        """The command that issues it again, in the same place."""
        issue = Command("pki client {}", self.name)
        if not self.common_name:
            issue = issue.plus("--without-user")
        elif self.common_name != self.name:
            issue = issue.option("--cn", self.common_name)
        return issue.option("--out", self.directory)


class RecordedState(Struct, frozen=True):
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
    awaits_backup: bool = False  # that one has not saved its final backup
    backed_up: datetime | None = None  # when the newest verified backup was taken
    beside: tuple[AuthorityKept, ...] = ()  # during a rotation: authorities that are also trusted
    operator: CertificateFacts | None = None
    operator_trust: str = ""  # SHA-256 of the file of authorities that the operator trusts
    clients: tuple[
        IssuedClient, ...
    ] = ()  # the newest certificate of each client that was issued from here
    has_root_password: bool = False  # of etcd's user root
    unusable_passwords: tuple[UnusablePassword, ...] = ()
    open_watches: OpenWatches | None = None  # of clients that have lost their access
    members_back_up: bool = False  # a person has asked for that, so it is not just the default
    has_ca_passphrase: bool = False  # this run was given one
    paused: tuple[str, ...] = ()  # consumers whose automatic failover etcdpilot has paused
    consumer_restarts: ConsumerRestarts = NOTHING_OWED  # that a restore has left
    is_rehearsal: bool = False  # the cluster is a copy, which `restore --rehearse` has built
    stops: tuple[tuple[str, datetime], ...] = ()  # by `member stop`
    is_between_clusters: bool = False  # a restore has stopped the old one, the new one is not up
    all_authorities: tuple[tuple[str, str], ...] = ()  # name, PEM; also next and retired ones
    rollout: Rollout | None = None  # a rolling change that is unfinished, or has failed
    has_open_operation: bool = False
    revoked: RevocationList | None = None  # None: the members have no revocation list yet

    @property
    def former_ids(self) -> frozenset[str]:
        """The IDs of this cluster before restores. An interrupted restore may have recorded the
        present one already."""
        return frozenset(each.cluster_id for each in self.former) - {self.cluster_id, ""}

    def is_revoked(self, certificate: CertificateFacts) -> bool:
        return self.revoked is not None and self.revoked.has(certificate.serial)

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


class LostHost(Struct, frozen=True):
    """`member_id` is that of the member which was lost with it, and empty if it had none."""

    host: str
    member: str
    member_id: str
    since: AwareTime
