"""Certificates of simulated clusters, and how the recorded state changes when they are issued.
Nothing is signed."""

from __future__ import annotations

import hashlib
from copy import replace
from datetime import datetime, timedelta
from typing import assert_never

from etcdpilot.model.spec.certificates import CertificateFacts, CertificateSpec, DistinguishedName
from etcdpilot.model.state.recorded_state import AuthorityKept, RecordedState
from etcdpilot.model.state.rotation import Rotation, RotationPhase
from tests.support.doubles.clock import EPOCH


def simulated_authority(name: str, generation: int = 1) -> AuthorityKept:
    """A CA. Its certificate is a line with its key ID, such as `peer-ca-1`."""
    own_id = f"{name}-{generation}"
    begins = EPOCH - timedelta(days=30)
    facts = simulated_facts((("CN", name),), own_id, begins, begins + timedelta(days=3650))
    facts = replace(facts, is_ca=True, subject_key_id=own_id)
    return AuthorityKept(name, f"{own_id}\n", facts)


def simulated_leaf(
    spec: CertificateSpec, authority: AuthorityKept, begins: datetime, ends: datetime
) -> CertificateFacts:
    subject = (("CN", spec.common_name), *spec.organisation)
    facts = simulated_facts(subject, authority.facts.subject_key_id or "", begins, ends)
    return replace(
        facts,
        dns_names=spec.dns_names,
        ip_addresses=spec.ip_addresses,
        usages=frozenset(spec.usages),
        extended_usages=spec.extended_usages,
    )


def simulated_facts(
    subject: DistinguishedName, authority_id: str, begins: datetime, ends: datetime
) -> CertificateFacts:
    digest = hashlib.sha256(f"{subject} {authority_id} {begins} {ends}".encode()).hexdigest()
    return CertificateFacts(
        subject=subject,
        issuer=(("CN", authority_id),),
        serial=int(digest[:8], 16),
        dns_names=(),
        ip_addresses=(),
        other_names=(),
        not_before=begins,
        not_after=ends,
        key_algorithm="ecdsa",
        key_size=256,
        usages=frozenset(),
        extended_usages=(),
        is_ca=False,
        path_length=None,
        fingerprint=digest,
        public_key=digest,
        subject_key_id=digest,
        authority_key_id=authority_id,
        signature="ecdsa-sha256",
    )


def with_operator(recorded: RecordedState, authority: str, now: datetime) -> RecordedState:
    """The recorded state after the operator has got a new certificate."""
    spec = CertificateSpec.of_client("root", authority=authority)
    signer = recorded.authority(authority)
    assert signer is not None
    trusted = "".join(each.certificate for each in recorded.trusted(authority))
    return replace(
        recorded,
        operator=simulated_leaf(spec, signer, now, now + spec.lifetime),
        has_operator=True,
        operator_trust=hashlib.sha256(trusted.encode()).hexdigest(),
    )


def with_phase(
    recorded: RecordedState, names: tuple[str, ...], phase: RotationPhase, now: datetime
) -> RecordedState:
    """The recorded state after this phase of a CA rotation has begun."""
    old, new = recorded.authorities, recorded.beside
    match phase:
        case RotationPhase.TRUSTING:
            new = tuple(simulated_authority(name, next_generation(recorded)) for name in names)
        case RotationPhase.RESCUING:
            old = tuple(simulated_authority(name, next_generation(recorded)) for name in names)
            new = ()
        case RotationPhase.ISSUING:
            old, new = new, old
        case RotationPhase.RETIRING:
            new = ()
        case RotationPhase.DONE:
            return replace(recorded, rotation=None, rotated=now, awaits_backup=True)
        case _:
            assert_never(phase)
    began = recorded.rotation.began if recorded.rotation else "simulated"
    rotation = Rotation(phase, names, began)
    return replace(recorded, rotation=rotation, authorities=old, beside=new)


def next_generation(recorded: RecordedState) -> int:
    known = (each.facts.subject_key_id or "" for each in (*recorded.authorities, *recorded.beside))
    return 1 + max((int(each.rpartition("-")[2]) for each in known), default=0)
