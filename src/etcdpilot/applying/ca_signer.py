"""What signs for a CA: its key in the state, perhaps with a passphrase, or an outside signer."""

from collections.abc import Callable
from copy import replace
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from etcdpilot.files.permissions import require_trusted
from etcdpilot.files.user_files import read_pem
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.spec.certificates import CertificateSpec, KeyKind
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.issuers import KEY_IS_OUTSIDE, Signer
from etcdpilot.model.spec.users import ROOT
from etcdpilot.model.steps.certificate_steps import AdvanceCaRotation
from etcdpilot.model.steps.member_steps import ProbePeer
from etcdpilot.rendering.certificate_files import client_authority, peer_authority, peer_certificate
from etcdpilot.state.directory import KeptPair, LockedState, StateFolder
from etcdpilot.state.passphrases import ca_passphrase, is_sealed
from etcdpilot.state.records import AUTHORITIES

if TYPE_CHECKING:
    from etcdpilot.pki.authority import Issued

Issue = Callable[[CertificateSpec, datetime], "Issued"]
PROBE_LIFETIME = timedelta(minutes=10)
SET_SIGNER_BACK = "Set tls.signer back in the cluster file."


class SignerChanged(SpecError):
    """The key of a CA is not in the state, and the cluster file has no command for it any more."""


def issuing(name: str, pair: KeptPair, wanted: ClusterSpec) -> Issue:
    """Commands are only taken from the cluster file, never from a state, which may be a copy."""
    from etcdpilot.pki.authority import issue, load_authority

    signer = wanted.tls.issuer.signer_of(name)
    if pair.key != KEY_IS_OUTSIDE:
        authority = load_authority(pair.certificate.encode(), pair.key.encode(), opened(pair))
        return partial(issue, authority)
    if signer and signer.command and not names_other_ca(signer, pair):
        from etcdpilot.applying.outside_signer import OutsideAuthority

        outside = OutsideAuthority(signer.command, pair.certificate.encode())
        return lambda spec, _: outside.issue(spec)
    raise SignerChanged(
        f"No signing key or command is available for {name}.",
        why="Its key is not in the state, and tls.signer has no command for this CA.",
        remedy=Remedy(
            SET_SIGNER_BACK,
            "Or, if no other change is waiting, change to the new CA: " + Command("pki rotate-ca"),
        ),
    ).with_facts(setting="tls.signer", ca=name)


def is_signing(wanted: ClusterSpec, state: StateFolder) -> bool:
    """Tell whether the cluster file names the CAs that sign now, with their keys where they are."""
    names = {client_authority(wanted), peer_authority(wanted)}
    for name in names.union(state.authorities()):
        pair, signer = state.authority(name), wanted.tls.issuer.signer_of(name)
        if pair is None or name not in names:
            return False
        if (pair.key == KEY_IS_OUTSIDE) != bool(signer and signer.command):
            return False
        if signer and names_other_ca(signer, pair):
            return False
    return True


def names_other_ca(signer: Signer, pair: KeptPair) -> bool:
    """Tell whether the signer's certificate is not that of this CA of the state.

    Its file may be missing: the state has a copy, against which each signature is checked.
    """
    from etcdpilot.pki.certificate_parser import read_certificate

    if not Path(signer.certificate).exists():
        return False
    own = read_certificate(pair.certificate.encode()).public_key
    return own != read_certificate(chain_of(signer)).public_key


def opened(pair: KeptPair) -> bytes | None:
    """The passphrase for this authority's key; None if it is not encrypted."""
    return ca_passphrase() if is_sealed(pair.key) else None


def kept_key(key_pem: str, wanted: ClusterSpec) -> str:
    """The key as it is stored: encrypted if the cluster file says so."""
    if not wanted.tls.sealed or is_sealed(key_pem) or key_pem == KEY_IS_OUTSIDE:
        return key_pem
    from etcdpilot.pki import private_keys

    key = private_keys.load_key(key_pem.encode(), source="The CA's key")
    return private_keys.key_pem(key, ca_passphrase(new=True)).decode()


def chain_of(signer: Signer) -> bytes:
    return read(signer.certificate).encode()


def signer_pair(signer: Signer, wanted: ClusterSpec) -> KeptPair:
    """A given authority for the state directory; SpecError if it cannot sign."""
    from etcdpilot.pki.authority import load_authority, require_may_sign
    from etcdpilot.pki.certificate_parser import load_certificates, pem

    if signer.command is not None:
        certificates = load_certificates(chain_of(signer))
        require_may_sign(certificates[0])
        return KeptPair(b"".join(map(pem, certificates)).decode(), KEY_IS_OUTSIDE)
    pair = KeptPair(read(signer.certificate), read(signer.key, is_key=True))
    authority = load_authority(pair.certificate.encode(), pair.key.encode(), opened(pair))
    chain = b"".join(pem(each) for each in (authority.certificate, *authority.parents))
    return KeptPair(chain.decode(), kept_key(pair.key, wanted))


def seal(name: str, wanted: ClusterSpec, state: LockedState) -> None:
    pair = state.authority(name)
    if pair is not None and not is_sealed(pair.key):
        state.write_pair(
            AUTHORITIES.pair(name), KeptPair(pair.certificate, kept_key(pair.key, wanted))
        )


def try_outside_signers(wanted: ClusterSpec, state: StateFolder) -> None:
    """Each signs a certificate for some minutes, which is thrown away. Raises SpecError."""
    own = CertificateSpec.of_client(
        ROOT, authority=client_authority(wanted), key=KeyKind(wanted.tls.key)
    )
    for spec in (own, peer_certificate(wanted, wanted.members[0])) if wanted.encrypted else ():
        signer = wanted.tls.issuer.signer_of(spec.authority)
        if signer is not None and signer.command is not None:
            pair = state.authority(spec.authority)
            if pair is None or Path(signer.certificate).exists():
                pair = signer_pair(signer, wanted)
            issue = issuing(spec.authority, pair, wanted)
            issue(replace(spec, lifetime=PROBE_LIFETIME), datetime.now(UTC))


def unlock(agreed: Plan, wanted: ClusterSpec, state: StateFolder) -> None:
    """Before the first step of a plan that signs: get the passphrase, and try outside signers. So
    no member is removed whose successor cannot get a certificate, and no key leaves the state
    unless a signer has it. Raises SpecError."""
    if not any(step.signs or isinstance(step, ProbePeer) for step in agreed.bare_steps):
        return
    from etcdpilot.pki.private_keys import load_key

    kept = {name: pair for name in state.authorities() if (pair := state.authority(name))}
    for name, pair in kept.items():
        if is_sealed(pair.key):
            load_key(pair.key.encode(), ca_passphrase(), source=f"The key of {name}")
    if wanted.tls.sealed and not (kept and all(is_sealed(pair.key) for pair in kept.values())):
        ca_passphrase(new=True)
    for signer in wanted.tls.issuer.signers:
        if signer.key and not kept and is_sealed(key := read(signer.key, is_key=True)):
            load_key(key.encode(), ca_passphrase(), source=signer.key)
    require_signers(agreed, wanted, state)
    if wanted.tls.issuer.signers:
        try_outside_signers(wanted, state)


def require_signers(
    plan: Plan, wanted: ClusterSpec, state: StateFolder, *, has_new_host: bool = False
) -> None:
    """Raise SignerChanged if the plan needs an outside CA that the cluster file no longer has."""
    rotates = plan.has(AdvanceCaRotation)
    signs = has_new_host or any(step.signs for step in plan.bare_steps)
    if rotates or not signs or state.rotation():
        return
    for name in state.authorities():
        pair = state.authority(name)
        if pair is not None and pair.key == KEY_IS_OUTSIDE:
            issuing(name, pair, wanted)


def read(path: str, *, is_key: bool = False) -> str:
    try:
        require_trusted(Path(path), "The file of the signing CA", there=True)
        return read_pem(path, is_key=is_key).decode()
    except OSError as error:
        raise SpecError(f"{path} cannot be read.", why=f"{error.strerror}.") from None
