"""The serial numbers of the certificates that were issued, by which they can be revoked."""

from __future__ import annotations

from collections.abc import Iterable
from copy import replace
from datetime import datetime
from enum import Enum
from typing import TYPE_CHECKING

from msgspec import Struct

from etcdpilot.model.json_values import AwareTime
from etcdpilot.model.member_refs import plain_name
from etcdpilot.model.spec.issuers import OPERATOR_PAIR
from etcdpilot.model.spec.revocations import serial_text

if TYPE_CHECKING:
    from etcdpilot.model.spec.certificates import CertificateFacts
    from etcdpilot.model.spec.cluster_spec import MemberSpec
    from etcdpilot.model.spec.consumers import ConsumerSpec


class OwnerKind(Enum):
    MEMBER = "member"  # also of the client certificates on its host
    CONSUMER = "consumer"
    CLIENT = "client"  # of `pki client`
    OPERATOR = "operator"  # etcdpilot itself


class KeyOwner(Struct, frozen=True):
    """Who has the key of a certificate. A member that has moved is another owner of the same name.

    This is not the common name, which many certificates share.
    """

    kind: OwnerKind
    name: str
    host: str = ""

    @classmethod
    def of_member(cls, member: MemberSpec) -> KeyOwner:
        return cls(OwnerKind.MEMBER, plain_name(member.name), member.host)

    @classmethod
    def of_consumer(cls, consumer: ConsumerSpec) -> KeyOwner:
        return cls(OwnerKind.CONSUMER, consumer.name, str(consumer.secret or consumer.host))

    @classmethod
    def of_client(cls, name: str) -> KeyOwner:
        return cls(OwnerKind.CLIENT, name)


OPERATOR_OWNER = KeyOwner(OwnerKind.OPERATOR, OPERATOR_PAIR)


class OwnedCertificate(Struct, frozen=True):
    """A certificate with one of its owners. Those of `profile: shared` have several."""

    owner: KeyOwner
    serial: str  # empty: it was not recorded, and the file of the certificate is gone
    fingerprint: str
    authority_key_id: str
    not_after: AwareTime

    @classmethod
    def of(cls, owner: KeyOwner, facts: CertificateFacts) -> OwnedCertificate:
        serial, authority = serial_text(facts.serial), facts.authority_key_id or ""
        return cls(owner, serial, facts.fingerprint, authority, facts.not_after)


class LeavingMember(Struct, frozen=True):
    """A member whose certificates are to be listed once etcd has removed it."""

    owner: KeyOwner
    cluster_id: str
    member_id: str
    is_removed: bool = False


class Serials(Struct, frozen=True):
    """The unexpired certificates of a cluster.

    `began`: when this record began, if that was after the first start. Of the certificates from
    before, it has only those that were still in use.
    """

    certificates: tuple[OwnedCertificate, ...]
    leaving: tuple[LeavingMember, ...] = ()
    began: AwareTime | None = None

    def plus(self, more: Iterable[OwnedCertificate]) -> Serials:
        """Add these certificates. A known one only gains its serial number, if that was missing."""
        known = {(each.owner, each.fingerprint): each for each in self.certificates}
        for each in more:
            before = known.get((each.owner, each.fingerprint))
            if before is None or not before.serial:
                known[each.owner, each.fingerprint] = each
        return replace(self, certificates=tuple(known.values()))

    def valid_at(self, now: datetime) -> Serials:
        """Drop the certificates that have expired."""
        valid = (each for each in self.certificates if each.not_after > now)
        return replace(self, certificates=tuple(valid))

    def of_owner(self, owner: KeyOwner) -> frozenset[str]:
        """Return the known serial numbers of this owner."""
        return frozenset(x.serial for x in self.certificates if x.owner == owner and x.serial)


class ListFault(Enum):
    """What can be wrong with the revocation list of a member."""

    MISSING = "missing"
    DAMAGED = "damaged"
    OUTDATED = "outdated"  # it lacks a certificate that `pki revoke` has named, or is not read
