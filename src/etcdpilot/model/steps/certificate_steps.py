"""Steps that change certificate authorities, revocation lists and etcdpilot's own certificate."""

from typing import assert_never

from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.revocations import RevocationList
from etcdpilot.model.state.rotation import RotationPhase
from etcdpilot.model.steps.step_facts import NO_EFFECT, HasReason, KeepsMembership, OfMembers, Trait


class CreateAuthorities(KeepsMembership, frozen=True):
    """Set up the cluster's CAs on this machine, which their keys never leave.

    `how` says whether to make them, use given ones, encrypt their keys, or leave their keys to an
    outside signer.
    """

    names: tuple[str, ...]
    how: str = "make"

    traits = Trait.NONE
    hosts = ()
    effects = NO_EFFECT

    @property
    def signs(self) -> bool:
        """Tell whether a CA key is needed, which is so if the step sets up any CA."""
        return bool(self.names)

    def __str__(self) -> str:
        if self.names and self.how != "seal":
            return f"{self.title} and issue etcdpilot's own client certificate"
        return self.title

    @property
    def title(self) -> str:
        """Say in short what happens to the CAs: they are made, used, encrypted or handed over."""
        if not self.names:
            return "copy etcdpilot's own client certificate to the state directory"
        if self.how == "seal":
            return f"encrypt the keys of {listed(self.names)} with the passphrase"
        if self.how == "hand over":
            return f"check that the signer has the keys of {listed(self.names)}, delete them from the state"
        return f"{self.how} the {'CA' if len(self.names) == 1 else 'CAs'} {listed(self.names)}"


class IssueOperatorCertificate(KeepsMembership, HasReason, frozen=True):
    """Issue etcdpilot's own client certificate, and update the CAs that it trusts.

    This changes only this machine.
    """

    because: str

    traits = Trait.PART_OF_RENEWAL | Trait.SIGNS
    hosts = ()
    effects = NO_EFFECT

    @property
    def action(self) -> str:
        return "issue etcdpilot's own client certificate"


class AdvanceCaRotation(KeepsMembership, frozen=True):
    """Record the next phase of a CA rotation on this machine, before any host is changed."""

    names: tuple[str, ...]
    to: RotationPhase

    hosts = ()
    effects = NO_EFFECT

    @property
    def traits(self) -> Trait:
        is_sudden = self.to is RotationPhase.RESCUING
        return Trait.SIGNS | (Trait.LOCKS_US_OUT if is_sudden else Trait.NONE)

    def __str__(self) -> str:
        match self.to:
            case RotationPhase.TRUSTING:
                return f"create a new {listed(self.names)}, trusted next to the old"
            case RotationPhase.ISSUING:
                return f"sign with the new {listed(self.names)} from now on"
            case RotationPhase.RETIRING:
                return f"stop trusting the old {listed(self.names)}"
            case RotationPhase.DONE:
                return f"archive the old {listed(self.names)}"
            case RotationPhase.RESCUING:
                return f"create a new {listed(self.names)} instead of the old"
            case _:
                assert_never(self.to)


class RevokeCertificates(OfMembers, KeepsMembership, frozen=True):
    """Give running members a list with certificates that they still accept.

    They refuse these from the next handshake on. Open connections end only with a restart.
    """

    members: tuple[str, ...]
    revoked: RevocationList

    traits = Trait.TAKES_ACCESS
    effects = NO_EFFECT

    def __str__(self) -> str:
        return f"give {listed(self.members)} the new revocation list"


CertificateStep = (
    CreateAuthorities | IssueOperatorCertificate | AdvanceCaRotation | RevokeCertificates
)
