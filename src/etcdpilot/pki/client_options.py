"""What the user asks for in a client certificate, and where its files go."""

from datetime import timedelta
from pathlib import Path

from msgspec import Struct

from etcdpilot.files.atomic_writes import Owner
from etcdpilot.model.spec.certificates import DistinguishedName


class ClientOptions(Struct, frozen=True):
    """`name`: of the files. `force`: overwrite other files.

    Without a common name or an organisation, a renewal keeps those of the certificate that it
    replaces. Without an owner, it keeps owner and mode of each file.
    """

    name: str
    common_name: str
    directory: Path
    organisation: DistinguishedName = ()
    lifetime: timedelta | None = None
    force: bool = False
    owner: Owner | None = None
    names_user: bool = True  # False: without a common name, which etcd refuses over HTTP
    announced: bool = True
    in_place: bool | None = None  # whether the client reads these very files; None: as before
    shares_key: bool = False  # the group may read a new key file; a renewal keeps that

    @property
    def certificate(self) -> Path:
        return self.directory / f"{self.name}.crt"

    @property
    def key(self) -> Path:
        return self.directory / f"{self.name}.key"

    @property
    def trusted(self) -> Path:
        return self.directory / "ca.crt"
