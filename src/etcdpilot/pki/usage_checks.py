"""Checks certificates against what they are used for.

Nothing here opens a file, a connection or a key: the caller passes in what it has read. `None` in a
`CertificateContext` means "not looked at", and the rules that need it find nothing.
"""

import ipaddress
from collections.abc import Iterator
from copy import replace
from datetime import datetime, timedelta

from msgspec import Struct

from etcdpilot.model.advice import Advice
from etcdpilot.model.facts import DRIFT, Fix
from etcdpilot.model.findings import Finding, Severity, by_severity
from etcdpilot.model.reports.certificate_rows import URGENT, URGENT_FOR_AUTHORITY, is_ending
from etcdpilot.model.spec.certificates import (
    CLIENT_AUTH,
    EXTENDED_USAGES,
    SERVER_AUTH,
    CertificateFacts,
    KeyUsage,
    Purpose,
    name_text,
)
from etcdpilot.model.units import time_text
from etcdpilot.pki.remedies import IssuedBy, issue_again, replace_authority

ANY_USAGE = "any"


class CertificateContext(Struct, frozen=True):
    """What a certificate is used for, and what is known about its surroundings."""

    where: str  # such as "etcd-0 /etc/etcd/tls/server.crt"
    issuer: IssuedBy
    purpose: Purpose | None = None  # None: any leaf, of which nothing more is known
    addresses: tuple[str, ...] = ()  # every name and address that others dial it by
    nearby: tuple[str, ...] = ()  # addresses for clients on the same machine, such as 127.0.0.1
    common_name: str = ""  # the only common name that peers accept; empty: any
    # Addresses from which a member connects to its peers:
    sources: tuple[str, ...] = ()
    # From the certificate up to a trusted authority; empty: it leads to none.
    chain: tuple[CertificateFacts, ...] | None = None
    key: str | None = None  # `public_key` of the key in the file next to it
    key_mode: int | None = None  # permission bits of the key's file
    key_is_installed: bool = False  # by somebody else, who also chooses its mode
    needs_person: bool = False  # for its renewal, so a short life is announced earlier

    def finding(
        self, rule: str, severity: Severity, what: str, why: str, remedy: Advice | Fix
    ) -> Finding:
        return Finding(rule, severity, self.where, what, why).with_fix(remedy)

    def blocker(self, rule: str, what: str, why: str, remedy: Advice | Fix) -> Finding:
        """Report an error with which connections fail."""
        return Finding(rule, Severity.ERROR, self.where, what, why, stops=True).with_fix(remedy)


def check_certificate(
    leaf: CertificateFacts, use: CertificateContext, now: datetime
) -> tuple[Finding, ...]:
    """Everything that is wrong with a leaf for this use, the most severe first."""
    rules = (lifetime, names, allowed_name, sources, usages, trust, subject, key_pair, strength)
    found = [finding for rule in rules for finding in rule(leaf, use, now)]
    return tuple(by_severity(found))


def check_authority(
    authority: CertificateFacts, where: str, issuer: IssuedBy, now: datetime
) -> tuple[Finding, ...]:
    """Everything that is wrong with a CA certificate that is to be trusted."""
    use = CertificateContext(where, issuer)
    rules = (authority_lifetime, authority_usages, strength)
    found = [finding for rule in rules for finding in rule(authority, use, now)]
    return tuple(by_severity(found))


def covers(certificate: CertificateFacts, host: str) -> bool:
    """Whether a client in Go, OpenSSL or Python accepts it for this host.

    An address must be among the addresses, a name among the names; `*` matches one whole label.
    The common name is ignored (by Go since 1.15).
    """
    try:
        return str(ipaddress.ip_address(host.strip("[]"))) in certificate.ip_addresses
    except ValueError:
        wanted = host.lower().rstrip(".")
        parent = "*." + wanted.partition(".")[2]
        return any(name.lower().rstrip(".") in (wanted, parent) for name in certificate.dns_names)


def lifetime(leaf: CertificateFacts, use: CertificateContext, now: datetime) -> Iterator[Finding]:
    """Expired, about to expire, or not yet valid."""
    if now < leaf.not_before:
        what = f"is not valid before {time_text(leaf.not_before)}"
        why = f"The clock shows {time_text(now)}, so every handshake is refused."
        cure = "Correct the clock. If it is right, issue the certificate again"
        has_early_authority = any(now < each.not_before for each in (use.chain or ())[1:])
        if not has_early_authority:  # otherwise a new certificate would not help
            yield use.blocker("TLS-001", what, why, issue_again(use.issuer, cure))
    elif is_ending(leaf.not_before, leaf.not_after, now, needs_person=use.needs_person):
        severity = _urgency(leaf.not_after - now)
        why = ""
        if leaf.not_after < now:
            # etcd starts with an expired certificate, and open connections continue, so a cluster
            # may look healthy until its next restart.
            why = "New connections are refused. Open connections continue until the next restart."
        ending = use.finding(
            "TLS-001", severity, end_text(leaf.not_after, now), why, issue_again(use.issuer)
        )
        yield replace(ending, stops=leaf.not_after <= now)


def end_text(ends: datetime, now: datetime) -> str:
    days, end = (ends - now).days, time_text(ends)
    return f"expired on {end}" if days < 0 else f"expires in {days} days, on {end}"


def names(leaf: CertificateFacts, use: CertificateContext, now: datetime) -> Iterator[Finding]:
    """Every address that others connect to must be in it."""
    for hosts, severity in ((use.addresses, Severity.ERROR), (use.nearby, Severity.WARNING)):
        missing = [host for host in hosts if not covers(leaf, host)]
        if missing:
            why = (
                f"It is valid for {', '.join(leaf.hosts)}."
                if leaf.hosts
                else "It has only a common name, which is ignored."
            )
            what = f"does not cover {', '.join(missing)}"
            why += " Connections to any other name or address fail."
            cure = "Issue it again with every address that the member advertises or listens on"
            lack = use.finding("TLS-003", severity, what, why, issue_again(use.issuer, cure, DRIFT))
            yield replace(lack, stops=severity is Severity.ERROR)


def allowed_name(
    leaf: CertificateFacts, use: CertificateContext, now: datetime
) -> Iterator[Finding]:
    """With `peer-cert-allowed-cn`, peers accept only this common name."""
    if use.common_name and leaf.common_name != use.common_name:
        own = f"the common name {leaf.common_name}" if leaf.common_name else "no common name"
        yield use.blocker(
            "TLS-017",
            f"has {own}, but peers accept only {use.common_name}",
            "etcd refuses every connection of this member to its peers.",
            issue_again(
                use.issuer, f"Issue it again with the common name {use.common_name}", DRIFT
            ),
        )


def sources(leaf: CertificateFacts, use: CertificateContext, now: datetime) -> Iterator[Finding]:
    """etcd compares the source address of a connection from a peer with the names in the peer's
    certificate.

    A certificate without any alternative name is not compared. With DNS names among them, etcd asks
    the reverse DNS of the address, then each name; an entry of /etc/hosts for the address overrides
    the DNS.
    """
    if use.purpose is not Purpose.PEER or not leaf.hosts:
        return
    for source in use.sources:
        if covers(leaf, source):
            continue
        what = f"does not cover {source}, from which this member connects to its peers"
        remedy = issue_again(use.issuer, f"Issue it again with the address {source}", DRIFT)
        if leaf.dns_names:
            why = "Peers accept the certificate only while the reverse DNS name of this address is in the certificate."
            yield use.finding("TLS-006", Severity.WARNING, what, why, remedy)
        else:
            why = f"Peers refuse these connections. It is valid for {', '.join(leaf.ip_addresses)}."
            yield use.blocker("TLS-006", what, why, remedy)


def usages(leaf: CertificateFacts, use: CertificateContext, now: datetime) -> Iterator[Finding]:
    """The extended usages that its purpose needs, and the usage to sign a handshake."""
    if use.purpose is None:
        return
    rule = _USAGE_RULES[use.purpose]
    # No extension at all, or "any", allows everything.
    if leaf.extended_usages and ANY_USAGE not in leaf.extended_usages:
        for usage in EXTENDED_USAGES[use.purpose]:
            if usage not in leaf.extended_usages:
                why = _WITHOUT[use.purpose, usage]
                remedy = issue_again(use.issuer, f"Issue it again with the usage “{usage}”", DRIFT)
                # In a server certificate only etcd's HTTP gateway needs the usage for clients.
                stops = (use.purpose, usage) != (Purpose.SERVER, CLIENT_AUTH)
                lack = use.blocker(rule, f"lacks the usage “{usage}”", why, remedy)
                yield replace(lack, stops=stops)
    if leaf.usages and KeyUsage.DIGITAL_SIGNATURE not in leaf.usages:
        why = "etcd and other programs in Go ignore that. gRPC for Python or C++ may refuse it."
        what = "lacks the usage “digital signature”"
        yield use.finding(rule, Severity.WARNING, what, why, issue_again(use.issuer))


_USAGE_RULES = {Purpose.SERVER: "TLS-004", Purpose.PEER: "TLS-005", Purpose.CLIENT: "TLS-016"}
_WITHOUT = {
    (Purpose.SERVER, SERVER_AUTH): "Every client rejects it.",
    (Purpose.SERVER, CLIENT_AUTH): (
        "etcd's HTTP gateway uses this certificate to connect to its own member, and is refused. gRPC works, but all "
        "calls to /v3/… fail. Patroni and APISIX use these calls."
    ),
    (Purpose.PEER, SERVER_AUTH): "Peers refuse to connect to this member.",
    (
        Purpose.PEER,
        CLIENT_AUTH,
    ): "Peers refuse this member's connections, although all health checks succeed.",
    (Purpose.CLIENT, CLIENT_AUTH): "Members refuse it: incompatible key usage.",
}


def trust(leaf: CertificateFacts, use: CertificateContext, now: datetime) -> Iterator[Finding]:
    """A chain of signatures must lead to a trusted authority. Every authority in it must be allowed
    to sign, and be valid as long as what it signed."""
    if use.chain is None:
        return
    if not use.chain:
        yield use.blocker(
            "TLS-010",
            "was not signed by a trusted CA",
            f"Its issuer is {name_text(leaf.issuer)}. No trusted CA has both this name and the right key.",
            "Trust the issuer, or have a trusted CA issue the certificate.",
        )
    for signed, issuer in zip(use.chain, use.chain[1:], strict=False):
        yield from _link(signed, issuer, use, now)


def _link(
    signed: CertificateFacts, issuer: CertificateFacts, use: CertificateContext, now: datetime
) -> Iterator[Finding]:
    name = name_text(issuer.subject)
    if not issuer.is_ca or (issuer.usages and KeyUsage.CERT_SIGN not in issuer.usages):
        yield use.blocker(
            "TLS-010",
            f"was signed by {name}, which may not sign certificates",
            "Members and clients reject it.",
            issue_again(use.issuer, "Issue it again with a CA certificate"),
        )
    if now < issuer.not_before:
        yield early_authority("TLS-001", f"has a CA, {name}, that ", issuer, use, now)
    elif issuer.not_after < now <= signed.not_after:
        why = f"{name} expired on {time_text(issuer.not_after)}, so all certificates that it signed are rejected."
        remedy = replace_authority(use.issuer, expired=True)
        expired = use.blocker("TLS-001", "has an expired CA", why, remedy)
        yield replace(expired, severity=Severity.CRITICAL)
    elif signed.not_after - issuer.not_after > timedelta(days=1):  # not just issued a bit later
        cut_short = use.finding(
            "TLS-015",
            Severity.WARNING,
            f"is valid until {time_text(signed.not_after)}, but its CA only until {time_text(issuer.not_after)}",
            "It is rejected when its CA has expired.",
            replace_authority(use.issuer, expired=False),
        )
        yield replace(cut_short, deadline=issuer.not_after)


def subject(leaf: CertificateFacts, use: CertificateContext, now: datetime) -> Iterator[Finding]:
    """A leaf with the same subject as its authority."""
    if not leaf.is_self_issued or leaf.is_ca or use.chain == (leaf,):
        return
    # OpenSSL 3.0: refused as self-signed (error 18) without the identifier, accepted with one that
    # is not its own.
    told_apart = leaf.authority_key_id is not None and leaf.authority_key_id != leaf.subject_key_id
    yield Finding(
        "TLS-014",
        Severity.INFO if told_apart else Severity.WARNING,
        use.where,
        f"has the same subject as its CA: {name_text(leaf.subject)}",
        "Only its key identifiers distinguish it from a self-signed certificate."
        if told_apart
        else "OpenSSL, curl, Python and gRPC (except in Go) take it for a self-signed certificate and "
        "reject it. Go, and so etcd, accepts it.",
        "Give the CA or the certificate another common name, and issue it again.",
        # Our own gRPC library uses BoringSSL, which rejects it as OpenSSL does.
        stops=use.purpose is Purpose.SERVER and not told_apart,
    )


def early_authority(
    rule: str, subject: str, authority: CertificateFacts, use: CertificateContext, now: datetime
) -> Finding:
    """Report a CA that is not valid yet. `subject` leads to it from the certificate in `use`."""
    what = f"{subject}is not valid before {time_text(authority.not_before)}"
    why = f"The clock shows {time_text(now)}, so all certificates that the CA has signed are rejected."
    remedy = (
        "Correct the clock. If it is right, wait until that time: nothing else is needed. A new CA "
        "needs new certificates, and takes effect only when a member restarts."
    )
    return use.blocker(rule, what, why, remedy)


def key_pair(leaf: CertificateFacts, use: CertificateContext, now: datetime) -> Iterator[Finding]:
    """Whether the key next to it belongs to it, and who can read the key."""
    if use.key is not None and use.key != leaf.public_key:
        why = "etcd does not start with these files, and a running etcd refuses every handshake."
        remedy = issue_again(use.issuer, "Issue it again, with a new key", DRIFT)
        what = "does not belong to its key"
        yield use.blocker("TLS-009", what, why, remedy)
    # Installers often let etcd read its key through a group. Their cluster needs no repair.
    if use.key_mode is not None and use.key_mode & (0o007 if use.key_is_installed else 0o077):
        why = (
            "Every user of the host can read the key, and use it to impersonate the member."
            if use.key_mode & 0o004
            else "Its group has access to the key."
        )
        what = f"has a key file with mode {use.key_mode & 0o7777:04o}"
        remedy = "Give the key file the mode 0600, with `chmod 600`."
        if use.issuer is IssuedBy.ETCDPILOT:
            remedy = DRIFT.fix("Give the key file the mode 0600")
        if use.key_is_installed:
            remedy = "Let etcd's user own the key file, and give it the mode 0600."
        severity = Severity.WARNING if use.key_is_installed else Severity.ERROR
        yield use.finding("TLS-009", severity, what, why, remedy)


def strength(
    certificate: CertificateFacts, use: CertificateContext, now: datetime
) -> Iterator[Finding]:
    """Keys and signatures that are too weak today."""
    remedy = issue_again(use.issuer)
    if certificate.is_ca:
        remedy = replace_authority(use.issuer, expired=False)
    if certificate.key_algorithm == "rsa" and certificate.key_size < 2048:
        what = f"has an RSA key of {certificate.key_size} bits"
        yield use.finding("TLS-012", Severity.WARNING, what, "At least 2048 are needed.", remedy)
    if "sha1" in certificate.signature or "md5" in certificate.signature:
        why = "Go refuses such signatures, and so do the defaults of OpenSSL 3."
        what = f"is signed with {certificate.signature}"
        if not certificate.is_self_issued:  # clients do not check the signature of a root
            yield use.blocker("TLS-012", what, why, remedy)


def authority_lifetime(
    authority: CertificateFacts, use: CertificateContext, now: datetime
) -> Iterator[Finding]:
    """The warning comes early: everything that an authority signed expires with it, and replacing
    it restarts all members several times. Others, like cert-manager, renew in the last third."""
    days = authority.days_left(now)
    remedy = replace_authority(use.issuer, expired=days < 0)
    if now < authority.not_before:
        yield early_authority("TLS-002", "", authority, use, now)
    elif days < 0:
        why = "All certificates that it signed are rejected."
        expired = use.blocker("TLS-002", end_text(authority.not_after, now), why, remedy)
        yield replace(expired, severity=Severity.CRITICAL)
    elif days < 365 and (use.issuer is not IssuedBy.USER or authority.is_running_out(now)):
        severity = Severity.ERROR if days < URGENT_FOR_AUTHORITY.days else Severity.WARNING
        why = "All certificates that it signed expire with it."
        yield use.finding("TLS-002", severity, end_text(authority.not_after, now), why, remedy)


def authority_usages(
    authority: CertificateFacts, use: CertificateContext, now: datetime
) -> Iterator[Finding]:
    if not authority.is_ca or (authority.usages and KeyUsage.CERT_SIGN not in authority.usages):
        what = f"is not a CA certificate: {name_text(authority.subject)}"
        why = "Certificates that it signed are rejected."
        remedy = "Replace it with the certificate of the CA."
        yield use.blocker("TLS-010", what, why, remedy)


def _urgency(left: timedelta) -> Severity:
    if left < timedelta(days=3):
        return Severity.CRITICAL
    return Severity.ERROR if left < URGENT else Severity.WARNING
