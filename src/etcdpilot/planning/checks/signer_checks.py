"""Checks the CAs in `tls.signer` against those that sign for the cluster."""

from collections.abc import Iterator

from etcdpilot.model.advice import Advice, Command
from etcdpilot.model.plans.plans import Refusal
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.issuers import SignerObservation
from etcdpilot.model.state.recorded_state import RecordedState


def signer_refusals(recorded: RecordedState) -> Iterator[Refusal]:
    """Refuse CAs in `tls.signer` that cannot sign, or one CA for both peers and clients.

    A signer that was already copied to the state directory does not need its files any more.
    """
    for name, observed in recorded.given.signers:
        if recorded.authority(name) is None:
            yield from unusable(observed)
    keys = [each.facts.public_key for _, each in recorded.given.signers if each.facts]
    if len(set(keys)) < len(keys):
        yield Refusal(
            "tls.signer names the same CA for peers and for clients.",
            "Whoever has a client certificate could join as a member and change all data.",
            "Set tls.signer.peers to another CA.",
            "REF-022",
        )


def unusable(observed: SignerObservation) -> Iterator[Refusal]:
    """Yield a refusal with this signer's problems, if they keep it from signing."""
    if stopping := [finding for finding in observed.findings if finding.stops]:
        first, *others = stopping
        why = [first.why, *(f"It also {each.what}." for each in others), "Nothing was changed."]
        yield Refusal(
            f"The signer {first.where} {first.what}.",
            " ".join(filter(None, why)),
            "Set tls.signer to the certificate of a CA, with its key or a command, and run this again.",
            "REF-023",
        )


def is_in_use(name: str, observed: SignerObservation, recorded: RecordedState) -> bool | None:
    """Tell whether a signer has the key of the cluster's CA of this name.

    Returns None if the signer's certificate was not read, or the cluster has no such CA.
    """
    kept = recorded.authority(name)
    return observed.facts.public_key == kept.facts.public_key if observed.facts and kept else None


def signer_warnings(recorded: RecordedState) -> Iterator[Advice]:
    """Warn of minor flaws of the signers, and of a signer that is not the CA in use."""
    for _, observed in recorded.given.signers:
        for finding in observed.findings:
            if not finding.stops:
                yield f"The signer {finding.where} {finding.what}. {finding.why}"
    others = [
        name for name, each in recorded.given.signers if is_in_use(name, each, recorded) is False
    ]
    if others and recorded.rotation is None:
        is_outside = any(each.is_outside for each in recorded.authorities if each.name in others)
        meanwhile = "No certificate can be issued" if is_outside else "The old one is used"
        yield (
            f"tls.signer names another CA than the one that signs for this cluster. {meanwhile} "
            "until you replace it with: " + Command("pki rotate-ca")
        )


def no_other_signer(recorded: RecordedState) -> Refusal | None:
    """Refuse to begin a CA rotation if a CA in `tls.signer` cannot sign, or is already in use.

    Returns None otherwise, also without signers, or if a rotation has begun.
    """
    if recorded.rotation is not None:
        return None
    for name, observed in recorded.given.signers:
        if refusal := next(unusable(observed), None):
            return refusal
        if is_in_use(name, observed, recorded):
            return Refusal(
                "tls.signer names the CA that is already in use.",
                f"A rotation replaces {name} with another one.",
                "Set tls.signer to the new CA, and run this again.",
                "REF-023",
            )
    return None


def signers_to_take(wanted: ClusterSpec, recorded: RecordedState) -> Iterator[tuple[str, bool]]:
    """Yield the CAs whose signer has the same key, but a new certificate or place for that key.

    Each name comes with whether its key leaves the state. There are none during a CA rotation.
    """
    if recorded.rotation is not None:
        return
    for name, observed in recorded.given.signers:
        kept, signer = recorded.authority(name), wanted.tls.issuer.signer_of(name)
        if kept and signer and observed.facts and is_in_use(name, observed, recorded):
            moves = kept.is_outside != (signer.command is not None)
            if moves or observed.facts.fingerprint != kept.facts.fingerprint:
                yield name, moves and not kept.is_outside
