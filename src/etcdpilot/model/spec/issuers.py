"""Where the certificates of a cluster come from. Code asks the issuer for the ability or the files
that it needs, never for the source.

No field has a default, so a new source has to answer all of them.
"""

from copy import replace

from msgspec import Struct

from etcdpilot.model.spec.given import GivenFiles, Signer, secret_of


class Issuer(Struct, frozen=True):
    # The CA keys are in the state directory, or a command signs with them. etcdpilot chooses the
    # names in certificates, and can issue, renew and rotate them.
    issues_here: bool
    # etcdpilot creates the CAs, so it can have separate ones for peers and clients.
    creates_authorities: bool
    # etcdpilot writes the certificates to the members. Otherwise it only checks them there.
    installs_files: bool
    # The user provides the client certificate of etcdpilot, which is copied to the state directory.
    copies_operator: bool
    # etcdpilot has no client certificate of its own, and uses one from a member.
    borrows_operator: bool
    # The CA key is on the hosts, and etcdpilot lets kubeadm renew the certificates there.
    renews_on_hosts: bool
    # The user's files on this machine. They are checked before each plan.
    provided_files: GivenFiles | None
    provided_authority: Signer | None

    @property
    def signers(self) -> tuple[Signer, ...]:
        first = self.provided_authority
        return tuple(filter(None, (first, first and first.peers)))

    @property
    def needs_person(self) -> bool:
        """Tell whether new certificates reach the members only when a person applies them."""
        return self.provided_files is not None and not secret_of(self.provided_files.client_ca)

    def signer_of(self, authority: str) -> Signer | None:
        from etcdpilot.model.spec.certificates import PEER_AUTHORITY  # too slow for `status`

        first = self.provided_authority
        return first.peers if first and first.peers and authority == PEER_AUTHORITY else first


def own_issuer(signer: Signer | None = None) -> Issuer:
    """etcdpilot signs, with its own CAs or with `signer`, whose key may be outside."""
    return Issuer(
        issues_here=True,
        creates_authorities=signer is None,
        installs_files=True,
        copies_operator=False,
        borrows_operator=False,
        renews_on_hosts=False,
        provided_files=None,
        provided_authority=signer,
    )


def given_issuer(files: GivenFiles) -> Issuer:
    """Somebody else signs, and etcdpilot installs the files."""
    return Issuer(
        issues_here=False,
        creates_authorities=False,
        installs_files=True,
        copies_operator=True,
        borrows_operator=False,
        renews_on_hosts=False,
        provided_files=files,
        provided_authority=None,
    )


def installed_issuer() -> Issuer:
    """Somebody else installs and renews the certificates on the hosts."""
    return Issuer(
        issues_here=False,
        creates_authorities=False,
        installs_files=False,
        copies_operator=False,
        borrows_operator=True,
        renews_on_hosts=False,
        provided_files=None,
        provided_authority=None,
    )


def kubeadm_issuer() -> Issuer:
    return replace(installed_issuer(), renews_on_hosts=True)


def external_issuer() -> Issuer:
    """Somebody else manages the cluster, and the user's options name a client certificate."""
    return replace(installed_issuer(), borrows_operator=False)
