"""Collects the certificates of `pki client`: the newest one of each client, and former ones that it
may still use. etcd does not tell which certificate a client shows, so only a person can."""

import os
from collections.abc import Iterator
from copy import replace
from datetime import datetime

from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.code_names import CERTIFICATE_EXPIRY, UNDELIVERED_CERTIFICATE
from etcdpilot.model.facts import Fix
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.reports.certificate_rows import ISSUED, URGENT, is_ending, notice_period
from etcdpilot.model.state.recorded_state import AuthorityKept, ClientCopy, IssuedClient
from etcdpilot.model.state.rotation import RotationPhase
from etcdpilot.model.units import time_text
from etcdpilot.observing.certificates.host_certificates import CertificateInput
from etcdpilot.observing.certificates.issued_client_files import SeenClient, look_at_clients
from etcdpilot.observing.certificates.verdicts import CollectedCertificate
from etcdpilot.pki.remedies import replace_authority
from etcdpilot.pki.usage_checks import end_text
from etcdpilot.rendering.certificate_files import client_authority

COPY = "these files to the client, and restart it if it reads them only at its start:"


def collect_clients(inputs: CertificateInput) -> Iterator[CollectedCertificate]:
    for seen in look_at_clients(inputs.state):
        client = seen.record
        is_refused = has_untrusted_file(seen, inputs)
        newest = CollectedCertificate(
            ISSUED,
            client.paths[0],
            f"client {client.common_name}",
            "a client",
            None,
            ends=client.newest.not_after,
            trusted=signer_of(client.newest, inputs) is not None and not is_refused,
            findings=tuple(
                replace(each, about=client.label(client.newest))
                for each in newest_findings(seen, inputs)
            ),
        )
        yield newest
        for former in watched_copies(client, inputs):
            yield replace(
                newest,
                used_by="a client, until the new one is delivered",
                age="former",
                ends=former.not_after,
                trusted=signer_of(former, inputs) is not None,
                findings=(undelivered(seen, former, inputs),),
            )


def watched_copies(client: IssuedClient, inputs: CertificateInput) -> list[ClientCopy]:
    """Choose the next former certificate to expire, and the first that has stopped working. The
    client may have got the later one without anybody saying so."""
    by_end = sorted(client.former, key=lambda each: each.not_after)
    working = [x for x in by_end if x.not_after > inputs.now and signer_of(x, inputs)]
    rejected = [x for x in by_end if x not in working and not x.is_estimate]
    return rejected[:1] + working[:1]


def signer_of(copy: ClientCopy, inputs: CertificateInput) -> AuthorityKept | None:
    trusted = inputs.recorded.trusted(client_authority(inputs.wanted))
    return next((x for x in trusted if x.facts.subject_key_id == copy.authority_key_id), None)


def has_untrusted_file(seen: SeenClient, inputs: CertificateInput) -> bool:
    """Tell whether a certificate of another CA has replaced ours, as from an old copy."""
    trusted = inputs.recorded.trusted(client_authority(inputs.wanted))
    key_ids = [each.facts.subject_key_id for each in trusted]
    return seen.other is not None and seen.other.authority_key_id not in key_ids


def is_of_old_authority(copy: ClientCopy, inputs: CertificateInput) -> bool:
    """Tell whether the next phase of a rotation ends the trust in its CA."""
    rotation = inputs.recorded.rotation
    is_next = rotation is not None and rotation.phase is RotationPhase.ISSUING
    return is_next and signer_of(copy, inputs) not in inputs.recorded.authorities


def urgency(copy: ClientCopy, now: datetime) -> Severity:
    notice = notice_period(copy.not_after - copy.not_before)
    left = copy.not_after - now
    if left < min(URGENT, notice / 2) and not copy.is_estimate:
        return Severity.ERROR
    return Severity.WARNING if left < notice else Severity.INFO


def newest_findings(seen: SeenClient, inputs: CertificateInput) -> Iterator[Finding]:
    client, copy = seen.record, seen.record.newest
    where, signer = f"client {client.name}", signer_of(copy, inputs)
    remedy: Advice | Fix = Remedy(issuing_again(seen, inputs), *retiring(client))
    if signer is None:
        what = "was signed by a CA that members no longer trust"
        yield Finding.warning("TLS-010", where, what, "Members reject it.", remedy)
        return
    if has_untrusted_file(seen, inputs):
        severity = Severity.ERROR if client.in_place else Severity.WARNING
        what = "was replaced by a certificate of a CA that members do not trust"
        yield Finding("TLS-010", severity, where, what, "Members reject it.").with_fix(remedy)
        return
    if inputs.now < copy.not_before:
        what = f"is not valid before {time_text(copy.not_before)}"
        why = f"The clock shows {time_text(inputs.now)}. If that is right, members reject it."
        yield Finding.error(CERTIFICATE_EXPIRY, where, what, why, remedy)
        return
    if is_of_old_authority(copy, inputs):
        why = "Members will reject it after the next phase of the rotation."
        yield Finding.warning("TLS-010", where, "was signed by the old CA", why, remedy)
    elif copy.not_after >= signer.facts.not_after:  # a new one would last no longer
        remedy = replace_authority(inputs.issuer, expired=copy.not_after <= inputs.now)
    # `upkeep run` renews only those whose files are here.
    if is_ending(copy.not_before, copy.not_after, inputs.now, needs_person=not seen.facts):
        severity = urgency(copy, inputs.now)
        why = "" if seen.facts else f"It is not renewed automatically. {absence(client)}"
        what = end_text(copy.not_after, inputs.now)
        yield Finding(CERTIFICATE_EXPIRY, severity, where, what, why).with_fix(remedy)


def undelivered(seen: SeenClient, former: ClientCopy, inputs: CertificateInput) -> Finding:
    client, severity = seen.record, urgency(former, inputs.now)
    fate = end_text(former.not_after, inputs.now)
    why = "Nobody has confirmed that the client uses the new one."
    if signer_of(former, inputs) is None:
        severity, fate = Severity.WARNING, "members reject since its CA was replaced"
    elif is_of_old_authority(former, inputs):
        severity = Severity.worst((severity, Severity.WARNING))
        why += " Members will reject the former one after the next phase of the rotation."
    if successor := successor_of(client, former, inputs):
        severity = max(severity, Severity.WARNING, key=lambda each: each.rank)
        why += f" It may use the later certificate in {successor.directory}."
    if former.is_estimate:
        why += " The date is an estimate, because an earlier release has renewed it."
    what = f"was renewed, but {client.name} may still use the former certificate, which {fate}"
    remedy = Remedy(delivering(seen, former, inputs), *retiring(client))
    finding = Finding(UNDELIVERED_CERTIFICATE, severity, f"client {client.name}", what, why, remedy)
    return replace(finding, about=client.label(former))


def successor_of(
    client: IssuedClient, former: ClientCopy, inputs: CertificateInput
) -> IssuedClient | None:
    """Find a certificate of the same client in another directory, which outlasts this one."""
    for other in inputs.recorded.clients:
        is_same = (other.name, other.common_name) == (client.name, client.common_name)
        outlasts = all(each.not_after > former.not_after for each in other.copies)
        if is_same and other.directory != client.directory and outlasts:
            return other
    return None


def delivering(seen: SeenClient, former: ClientCopy, inputs: CertificateInput) -> Advice:
    client = seen.record
    if client.newest.not_after <= inputs.now or signer_of(client.newest, inputs) is None:
        return issuing_again(seen, inputs)
    if seen.facts is None:
        return Remedy(
            f"{absence(client)} Once the client uses {client.name}.crt, {client.name}.key and ca.crt from there:",
            client.confirmation,
            "If they are lost, issue the certificate again, and copy the new files:",
            client.renewal,
        )
    has_time = former.not_after > inputs.now and signer_of(former, inputs) is not None
    return Remedy(
        f"Before {time_text(former.not_after)}, copy {COPY}" if has_time else f"Copy {COPY}",
        *(f"    {path}" for path in client.paths),
        "A hard link, the target of a symlink, and a mount of a single file keep the former content.",
        "Then say so. If the client reads these very files and reloads them, add --in-place:",
        client.confirmation,
    )


def issuing_again(seen: SeenClient, inputs: CertificateInput) -> Advice:
    client = seen.record
    if not inputs.wanted.tls.issuer.issues_here:
        return "Get a new certificate for the client from the CA that signs them now."
    if is_closed(client):
        return Remedy("Issue it again, as root:", client.renewal.plus("--owner USER"))
    renewal = client.renewal.plus("--force") if seen.other else client.renewal
    if client.in_place and seen.other:
        return Remedy("Issue it again:", renewal.plus("--in-place"))
    if client.in_place and seen.facts:
        return Remedy("Issue it again:", renewal)
    return Remedy(
        "Issue it again:",
        renewal,
        f"Copy {COPY}",
        *(f"    {path}" for path in client.paths),
        "Then say so:",
        client.delivery,
    )


def retiring(client: IssuedClient) -> tuple[str, Command]:
    return "If no client needs this certificate any more:", client.retirement


def is_closed(client: IssuedClient) -> bool:
    return os.path.lexists(client.directory) and not os.access(client.directory, os.X_OK)


def absence(client: IssuedClient) -> str:
    if is_closed(client):
        return f"This user may not enter {client.directory}."
    machine = f" on {client.machine}" if client.machine else ""
    return f"Its files were written to {client.directory}{machine}, and are not found here."
