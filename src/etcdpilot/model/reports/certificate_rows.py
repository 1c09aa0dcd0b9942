"""The rows of `pki status`: one for each certificate of a cluster."""

from __future__ import annotations

from copy import replace
from datetime import datetime, timedelta
from typing import TYPE_CHECKING

from msgspec import Struct

from etcdpilot.model.code_names import CA_EXPIRY, CERTIFICATE_EXPIRY, UNDELIVERED_CERTIFICATE
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.sentences import listed

if TYPE_CHECKING:  # `status` imports this too, and has to be quick
    from etcdpilot.model.spec.certificates import CertificateFacts
    from etcdpilot.model.state.rotation import Rotation


CONTROLLER = "controller"  # the place of the CAs, and of etcdpilot's own client certificate
ISSUED = "issued"  # the place of the certificates of `pki client`
SOON = timedelta(days=30)
URGENT = timedelta(days=14)  # from then on, the end of a certificate is an error
URGENT_FOR_AUTHORITY = timedelta(days=90)
NOTICE = timedelta(days=16)  # two weeks for a person, and two days for a message to be sent
UnseenCertificate = tuple[str, str]  # the place, and why it could not be checked


def is_of_expiry(finding: Finding) -> bool:
    return finding.rule in (CERTIFICATE_EXPIRY, CA_EXPIRY, UNDELIVERED_CERTIFICATE)


def notice_period(lifetime: timedelta) -> timedelta:
    """Say how long before its end a certificate is due, if a person must replace it: a third of
    its lifetime, or up to half of a short one."""
    return max(lifetime / 3, min(lifetime / 2, NOTICE))


def margin(lifetime: timedelta, *, needs_person: bool = False) -> timedelta:
    """Say how long before its end a leaf is reported. Programs renew theirs in the last third."""
    return min(SOON, notice_period(lifetime) if needs_person else lifetime / 3)


def is_ending(begin: datetime, end: datetime, now: datetime, *, needs_person: bool = False) -> bool:
    """Tell whether a leaf with these dates has expired, or is reported as about to."""
    return end - now < margin(end - begin, needs_person=needs_person)


def is_blocking(finding: Finding) -> bool:
    """Whether the dates of a certificate keep members or etcdpilot from connecting."""
    return is_of_expiry(finding) and finding.stops


class CertificateRow(Struct, frozen=True):
    """One certificate. None: unknown, or not applicable."""

    place: str  # CONTROLLER, ISSUED, or a member's name
    path: str
    purpose: str  # peer authority, server, peer, client, operator
    used_by: str
    facts: CertificateFacts | None
    ends: datetime | None = None  # where it is known and the certificate is not here
    key_matches: bool | None = None
    trusted: bool | None = None  # whether its chain leads to an authority of this cluster
    shown: bool | None = None  # whether the listener shows this one
    findings: tuple[Finding, ...] = ()
    age: str = ""  # old or new for a CA during a rotation; former or last seen for a leaf
    title: str = ""  # for the beginning of a sentence, if that is not its path

    @property
    def place_name(self) -> str:
        """Name the place for people. The files of a member called "controller" have full paths."""
        is_in_state = self.place == CONTROLLER and not self.path.startswith("/")
        return "this machine" if is_in_state else self.place

    @property
    def not_after(self) -> datetime | None:
        return self.facts.not_after if self.facts else self.ends

    def has_expired(self, now: datetime) -> bool:
        return self.not_after is not None and self.not_after <= now

    @property
    def is_due(self) -> bool:
        return any(finding.severity is not Severity.INFO for finding in self.findings)


class CertificateReport(Struct, frozen=True):
    """`unseen`: hosts, files and ports that could not be checked."""

    cluster: str
    now: datetime
    rows: tuple[CertificateRow, ...]
    rotation: Rotation | None = None
    unseen: tuple[UnseenCertificate, ...] = ()

    @property
    def findings(self) -> tuple[Finding, ...]:
        """As sentences, the worst first. Files of one place that expired together share one."""
        titles: dict[tuple[Finding, str], list[str]] = {}
        for row in self.rows:
            for finding in row.findings:
                is_shared = is_of_expiry(finding) and row.has_expired(self.now) and not row.title
                title = row.title or row.path
                common = replace(finding, where=row.place)
                if row.place_name != row.place:
                    common = replace(common, place_name=row.place_name)
                if is_of_expiry(finding) and finding.deadline is None:
                    common = replace(common, deadline=row.not_after)
                if row.purpose == "peer" and finding.stops and not is_of_expiry(finding):
                    common = replace(common, isolates=(row.place,))
                titles.setdefault((common, "" if is_shared else title), []).append(title)
        sentences = (
            replace(finding, what=f"{listed(dict.fromkeys(names))} {finding.what}.")
            for (finding, _), names in titles.items()
        )
        return tuple(sorted(sentences, key=lambda each: (each.severity.rank, not each.stops)))

    @property
    def is_due(self) -> bool:
        """Whether something must be done within 30 days."""
        return any(row.is_due for row in self.rows) or self.rotation is not None
