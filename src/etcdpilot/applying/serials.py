"""Records the serial number of each certificate, before its key leaves this process."""

from collections.abc import Iterable
from datetime import datetime

from etcdpilot.model.errors import SpecError
from etcdpilot.model.state.serials import KeyOwner, OwnedCertificate
from etcdpilot.observing.certificates.issued_client_files import unrecorded_certificates
from etcdpilot.state.directory import LockedState
from etcdpilot.state.issued_certificates import note_serials
from etcdpilot.state.records import REVOKED


def record_issued(
    owner: KeyOwner, certificates: Iterable[bytes], state: LockedState, now: datetime
) -> None:
    """Record these certificates, given as PEM. Raise SpecError if the members would refuse one."""
    from etcdpilot.pki.certificate_parser import read_certificate

    issued = [OwnedCertificate.of(owner, read_certificate(each)) for each in certificates]
    revoked = state.read(REVOKED)
    for each in issued:
        if revoked and each.serial in revoked.serials:
            raise SpecError(
                f"The new certificate of {owner.name} has the serial number of a revoked one: {each.serial}.",
                why="etcd would refuse it, whichever CA has signed it. It was not installed.",
                remedy="Let the signer use other serial numbers, best random ones. Then run the same command again.",
            )
    note_serials(state, issued, now)


def keep_client_serials(state: LockedState, now: datetime) -> None:
    """Record the clients of an earlier release, before their files or records are replaced."""
    if unrecorded := unrecorded_certificates(state):
        note_serials(state, unrecorded, now)
