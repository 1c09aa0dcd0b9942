"""What to do about a certificate. It depends on who issues it."""

from enum import Enum

from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.facts import (
    AGING_CA,
    BAD_CERTIFICATE,
    DRIFT,
    EXPIRED_CA,
    LOCKED_OUT,
    Ailment,
    Fix,
)


class IssuedBy(Enum):
    """Who issues the certificates of a cluster."""

    ETCDPILOT = "etcdpilot"
    USER = "user"  # etcdpilot gets the files from the user
    REQUEST = "request"  # the user has the requests of etcdpilot signed
    KUBEADM = "kubeadm"  # on the nodes, when etcdpilot asks it to
    OTHER = "other"  # etcdpilot does not manage the cluster
    UNKNOWN = "unknown"

    @classmethod
    def of(cls, issued_here: bool) -> IssuedBy:
        """For a cluster that etcdpilot manages."""
        return cls.ETCDPILOT if issued_here else cls.USER


def issue_again(
    issuer: IssuedBy, what: str = "Issue it again", ailment: Ailment = BAD_CERTIFICATE
) -> Advice | Fix:
    """State the ailment only if etcdpilot can cure it."""
    if issuer in (IssuedBy.ETCDPILOT, IssuedBy.KUBEADM):
        return ailment.fix(what)
    return issue_by(issuer, what, ailment.command)


def issue_by(issuer: IssuedBy, what: str, command: Command) -> Advice | Fix:
    match issuer:
        case IssuedBy.ETCDPILOT | IssuedBy.KUBEADM:
            return f"{what}: " + command
        case IssuedBy.USER:
            return DRIFT.fix(f"{what}, replace the old files, and run")
        case IssuedBy.REQUEST:
            request, import_ = Command("pki request"), Command("pki import FILES…")
            return Remedy(
                f"{what}. Have its request signed, and import it:", request, import_, DRIFT.command
            )
        case IssuedBy.OTHER:
            return f"{what}, and replace the old files. No restart is needed."
        case IssuedBy.UNKNOWN:
            return f"{what}. If etcdpilot has issued it: " + command


def replace_authority(issuer: IssuedBy, *, expired: bool) -> Advice | Fix:
    if issuer is IssuedBy.KUBEADM and expired:
        return LOCKED_OUT.fix("Renew it with the same key, and restart the members")
    if issuer is IssuedBy.OTHER and expired:
        return (
            "Sign it again with its key, so that the certificates stay valid. Without that key, create a new CA, "
            "and issue them all again. All members and clients need the new file."
        )
    if issuer in (IssuedBy.USER, IssuedBy.REQUEST, IssuedBy.OTHER, IssuedBy.KUBEADM):
        return (
            "Create a new CA. First let all members and clients trust both, then issue all certificates from the "
            "new one."
        )
    if expired:
        what = "Create a new CA, which issues all certificates again"
        return issue_again(issuer, what, EXPIRED_CA)
    what = "Replace the CA"
    return issue_again(issuer, what, AGING_CA)
