"""Keys of authorities: given ones, and those that are encrypted with a passphrase."""

from __future__ import annotations

from pathlib import Path

from etcdpilot.files.pem_files import read_pem
from etcdpilot.files.permissions import require_trusted
from etcdpilot.model.errors import SpecError
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.model.spec.given import Signer
from etcdpilot.state.directory import KeptPair, LockedState, StateFolder
from etcdpilot.state.passphrases import ca_passphrase, is_sealed
from etcdpilot.state.records import AUTHORITIES


def opened(pair: KeptPair) -> bytes | None:
    """The passphrase for this authority's key; None if it is not encrypted."""
    return ca_passphrase() if is_sealed(pair.key) else None


def kept_key(key_pem: str, wanted: ClusterSpec) -> str:
    """The key as it is stored: encrypted if the cluster file says so."""
    if not wanted.tls.sealed or is_sealed(key_pem):
        return key_pem
    from etcdpilot.pki import keys

    key = keys.load_key(key_pem.encode(), source="The authority's key")
    return keys.key_pem(key, ca_passphrase(new=True)).decode()


def signer_pair(signer: Signer, wanted: ClusterSpec) -> KeptPair:
    """A given authority for the state directory; SpecError if it cannot sign."""
    from etcdpilot.pki.authority import load_authority
    from etcdpilot.pki.reading import pem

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


def unlock(agreed: Plan, wanted: ClusterSpec, state: StateFolder) -> None:
    """Get the passphrase before the first step, if the plan needs it. SpecError if it is wrong."""
    if not any(each.step.signs for each in agreed.steps):
        return
    from etcdpilot.pki.keys import load_key

    kept = {name: pair for name in state.authorities() if (pair := state.authority(name))}
    for name, pair in kept.items():
        if is_sealed(pair.key):
            load_key(pair.key.encode(), ca_passphrase(), source=f"The key of {name}")
    if (wanted.tls.sealed and not all(is_sealed(pair.key) for pair in kept.values())) or (
        wanted.tls.sealed and not kept
    ):
        ca_passphrase(new=True)
    signer = wanted.tls.issuer.provided_authority
    if signer and not kept and is_sealed(key := read(signer.key, is_key=True)):
        load_key(key.encode(), ca_passphrase(), source=signer.key)


def read(path: str, *, is_key: bool = False) -> str:
    try:
        require_trusted(Path(path), "The file of the signing authority", there=True)
        return read_pem(path, is_key=is_key).decode()
    except OSError as error:
        raise SpecError(f"{path} cannot be read.", why=f"{error.strerror}.") from None
