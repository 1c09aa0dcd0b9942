"""The errors of calls to etcd. All of them are a `ClusterFailed`.

`Unavailable`: the call was not carried out, because no member accepted it. `UnknownOutcome`: it was
sent and may have been carried out; check before you repeat it. `Rejected`: etcd refused it.
"""

from __future__ import annotations

import re
from enum import Enum

from msgspec import Struct
from msgspec.structs import force_setattr

from etcdpilot.model.advice import Advice, Command
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.unreachable import NoAnswer

# "failed to connect to all addresses; last error: UNKNOWN: ipv4:10.0.1.10:2379: Failed to connect
# to remote host: …"
WRAPPING = re.compile(
    r"^.*last error: (?:[A-Z_]+: )?(?:ipv[46]:\S+: )?(?:Failed to connect to remote host: )?",
    re.DOTALL,
)
LONGEST_CAUSE = 160


class TlsProblem(Enum):
    """Why there is no TLS connection, with what to do about it."""

    CLIENT_REFUSED = "The server refused the client certificate, or wants one and got none: give one signed by its trusted CA."
    NOT_VALID_NOW = (
        "The server's certificate is not valid now: renew it, or set this machine's clock."
    )
    WRONG_NAME = (
        "The server's certificate does not contain the name or address of this endpoint: use one that it "
        "contains, or issue a new certificate."
    )
    WRONG_AUTHORITY = "The server's certificate was not signed by the CA that was given: give the CA of this cluster."
    NO_TLS = "That port does not speak TLS: use http://, or another port."
    OTHER = "Check both certificates and the CA: " + Command("pki check FILES")


class Failure(Struct, frozen=True):
    """A failed attempt at a call: the endpoint, gRPC's code such as `UNAVAILABLE`, and its message.

    `sent` is False if there was no connection: then no member can have received the request.
    """

    endpoint: str
    code: str
    text: str
    sent: bool = True
    tls: TlsProblem | None = None
    kind: NoAnswer | None = None

    def __post_init__(self) -> None:
        force_setattr(self, "text", in_one_line(self.text))

    def __str__(self) -> str:
        return f"{self.endpoint}: {self.text or self.code}"

    @property
    def cause(self) -> str:
        """The reason in one short line, without what gRPC writes around it."""
        inner = WRAPPING.sub("", self.text).strip() or self.code
        return inner if len(inner) <= LONGEST_CAUSE else f"{inner[:LONGEST_CAUSE]}…"


def in_one_line(text: str) -> str:
    """A message of a member without its line breaks. A separate line could look like one of ours,
    such as a command to copy."""
    return " ".join(text.split())


class EtcdError(ClusterFailed):
    """A call failed. `call` is its name, such as `KV/Put`. `failures` has all attempts in order;
    the last one led to this error."""

    def __init__(
        self, call: str, what: str, *failures: Failure, why: str = "", remedy: Advice = ""
    ) -> None:
        super().__init__(
            what, why=why or "\n".join(str(failure) for failure in failures), remedy=remedy
        )
        self.call, self.failures = call, failures

    @property
    def code(self) -> str:
        """gRPC's code of the last attempt, or an empty string."""
        return self.failures[-1].code if self.failures else ""

    @property
    def text(self) -> str:
        """The message of the last attempt, from etcd or gRPC."""
        return self.failures[-1].text if self.failures else ""

    @property
    def endpoint(self) -> str:
        return self.failures[-1].endpoint if self.failures else ""


class Unavailable(EtcdError):
    """No member accepted the call, or none answered a read. Nothing was changed."""


class TlsFailed(Unavailable):
    """No connection, because one side did not accept the other's certificate."""


class UnknownOutcome(EtcdError):
    """The call was sent, but no answer came. It may have been carried out, or this may still
    happen."""


class Rejected(EtcdError):
    """etcd refused the call. Nothing was changed, except by the write that exceeds the quota."""


class NotYet(Rejected):
    """etcd refuses the call for now. It may succeed later, for example when all members are
    connected."""


class Compacted(Rejected):
    """The requested revision was compacted. `revision` is the oldest one available, or 0 if etcd
    does not report it."""

    def __init__(
        self, call: str, what: str, *failures: Failure, revision: int = 0, remedy: Advice = ""
    ) -> None:
        super().__init__(call, what, *failures, remedy=remedy)
        self.revision = revision


class NotFound(Rejected):
    """There is no such member, lease, user or role."""


class Denied(Rejected):
    """The user lacks a permission, or etcd does not accept the login."""

    @property
    def lacks_user(self) -> bool:
        """Tell whether the cluster has users, and the call has named none."""
        return "user name is empty" in self.text


class NoSuchLogin(Denied, NotFound):
    """No user has the CN of the client's certificate as its name."""


class OutOfSpace(Rejected):
    """The database exceeds its quota. etcd accepts only deletions and compactions.

    The write that triggers the alarm also gets this error, although etcd carries it out. Check
    before you repeat it.
    """


class Unsupported(Rejected):
    """This version of etcd has no such call."""


class Lost(EtcdError):
    """A lock or a leadership could not be kept. The work was cancelled before anybody else could
    begin."""


class SnapshotBroken(EtcdError):
    """The stream ended early, or its SHA-256 is not the one etcd sent with it."""
