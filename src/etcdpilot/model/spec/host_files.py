"""Files on hosts. A plan contains how to create them, but never a key."""

import hashlib
from copy import replace
from dataclasses import dataclass, field

from msgspec import Struct

from etcdpilot.model.json_values import Tagged
from etcdpilot.model.spec.certificates import CertificateSpec
from etcdpilot.model.spec.revocations import LIST_FILE, RevocationList


class Text(Tagged, frozen=True):
    """A file whose text is known when planning."""

    text: str

    @property
    def sha256(self) -> str:
        return hashlib.sha256(self.text.encode()).hexdigest()


class LeafCertificate(Tagged, frozen=True):
    """A certificate that is issued when the plan is applied, followed by its intermediates."""

    spec: CertificateSpec
    is_optional: bool = False  # the member works without it, so its absence is no fault


class LeafKey(Tagged, frozen=True):
    """The key of the certificate at `certificate_path`, created together with it."""

    certificate_path: str


class AuthorityBundle(Tagged, frozen=True):
    """The certificates of these authorities, as the state directory has them."""

    authorities: tuple[str, ...]


class ProvidedFile(Tagged, frozen=True):
    """A file that the user provides, with its path on this machine (absolute, or in the state
    directory).

    `sha256`: of the certificates or the key that were checked, as clean PEM, so that nothing else
    is installed. Empty if it is missing.
    """

    path: str
    # server_cert, server_key, peer_cert, peer_key, client_ca, peer_ca, operator_cert, operator_key
    role: str
    sha256: str = ""

    @property
    def is_authority(self) -> bool:
        return self.role.endswith("_ca")

    @property
    def is_key(self) -> bool:
        return self.role.endswith("_key")


class InstalledFile(Tagged, frozen=True):
    """A certificate, an authority or a key that somebody else installs on the host. It is checked,
    and never written."""

    role: str  # as in `ProvidedFile`, without those of the operator

    @property
    def is_key(self) -> bool:
        return self.role.endswith("_key")


Content = (
    Text
    | LeafCertificate
    | LeafKey
    | AuthorityBundle
    | RevocationList
    | ProvidedFile
    | InstalledFile
)


class FileSpec(Struct, frozen=True):
    """One file: absolute path, mode (0o600), owner (a user's name), and what it is made from."""

    path: str
    mode: int
    owner: str
    content: Content


Files = dict[str, tuple[FileSpec, ...]]  # by member


@dataclass(frozen=True, slots=True)
class FileObservation:
    """An observed file. `text`: only if requested."""

    path: str
    mode: int
    owner: str
    size: int
    sha256: str
    text: str = ""
    modified: float = 0.0  # seconds since 1970 by the host's clock; 0 if unknown
    content: bytes = field(default=b"", repr=False)  # of a revocation list, in place of `text`
    revoked: RevocationList | None = None  # what that has, unless it is damaged

    @classmethod
    def of(cls, path: str, mode: int, content: bytes, *, with_text: bool) -> FileObservation:
        file = cls(path, mode, "", len(content), hashlib.sha256(content).hexdigest())
        return file.reading(content) if with_text else file

    def reading(self, content: bytes) -> FileObservation:
        """Add what was read from the file."""
        if self.path.endswith(LIST_FILE):
            return replace(self, content=content)
        return replace(self, text=content.decode(errors="replace"))


class FileToWrite(Struct, frozen=True):
    """The content of a file for a host. Never part of a plan, a journal or an event."""

    path: str
    mode: int
    owner: str
    data: bytes

    def __repr__(self) -> str:
        return f"FileToWrite({self.path!r}, {len(self.data)} bytes)"
