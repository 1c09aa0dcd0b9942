"""Results of TLS handshakes. etcdctl only reports "context deadline exceeded" for most of them."""

from enum import Enum

from msgspec import Struct


class HandshakeOutcome(Enum):
    """How a handshake ended."""

    ACCEPTED = "accepted"
    WRONG_AUTHORITY = "its certificate was signed by another CA"
    SAME_SUBJECT = "its certificate has the same subject as its CA, and looks self-signed (TLS-014)"
    NAME_MISMATCH = "its certificate does not cover the address"
    EXPIRED = "its certificate has expired"
    NOT_YET_VALID = "its certificate is not valid yet"
    WRONG_USAGE = "its certificate is not for servers"
    CLIENT_MISSING = "it requires a client certificate"
    CLIENT_OF_ANOTHER_AUTHORITY = "it does not trust the CA of our client certificate"
    CLIENT_EXPIRED = "our client certificate has expired"
    CLIENT_NOT_YET_VALID = "our client certificate is not valid yet"
    CLIENT_WITHOUT_USAGE = "our client certificate is not for clients"
    SPEAKS_HTTP = "it uses http, but TLS is expected"
    SPEAKS_TLS = "it uses TLS, but http is expected"
    REFUSED = "no program listens there"
    TIMEOUT = "it did not answer in time"
    UNREACHABLE = "it cannot be reached"
    CLOSED = "it closed the connection"
    FAILED = "the handshake failed"


# What to do about a listener that runs, and that this client cannot use.
NOT_FOR_US = {
    HandshakeOutcome.WRONG_AUTHORITY: "Pass the CA certificate of this cluster: --cacert FILE",
    HandshakeOutcome.NAME_MISMATCH: "Use a name or an address that its certificate contains.",
    HandshakeOutcome.EXPIRED: "Renew its certificate. etcd reads new files without a restart.",
    HandshakeOutcome.NOT_YET_VALID: "Set the clock of this machine, or issue the certificate again.",
    HandshakeOutcome.WRONG_USAGE: "Issue its certificate again, for servers and clients.",
    HandshakeOutcome.CLIENT_MISSING: "Pass a client certificate that its CA signed: --cert FILE --key FILE",
    HandshakeOutcome.CLIENT_OF_ANOTHER_AUTHORITY: "Pass a client certificate that is valid now, and that the CA of "
    "this cluster signed: --cert FILE --key FILE",
    HandshakeOutcome.SPEAKS_HTTP: "Write its endpoint with http://",
    HandshakeOutcome.SPEAKS_TLS: "Write its endpoint with https://, and pass --cacert, --cert and --key.",
}


class Handshake(Struct, frozen=True):
    """One attempt. `chain`: the certificates of the listener in DER, the leaf first."""

    url: str
    outcome: HandshakeOutcome
    why: str = ""  # the words of the TLS library or of the system
    chain: tuple[bytes, ...] = ()
    protocol: str = ""  # TLSv1.2, TLSv1.3, or empty

    @property
    def accepted(self) -> bool:
        return self.outcome is HandshakeOutcome.ACCEPTED

    def __str__(self) -> str:
        return f"{self.url}: {self.outcome.value}" + (f" ({self.why})" if self.why else "")
