"""Certificate requests and imported certificates.

`requests/NAME.key` and `NAME.csr` wait for a signature; `imported/NAME.key` and `NAME.crt` are in
use. An import deletes the request last, so that it can be repeated after an interruption.
"""

from pathlib import Path

from etcdpilot.state.directory import LockedState
from etcdpilot.state.record_types import Family, Record
from etcdpilot.state.records import IMPORTED, REQUESTS


class RequestFolder:
    def __init__(self, state: LockedState) -> None:
        self.state = state

    def request(self, name: str) -> tuple[bytes, bytes] | None:
        """(request, key) that wait for a signature."""
        return self._both(REQUESTS[f"{name}.csr"], REQUESTS[f"{name}.key"])

    def pair(self, name: str) -> tuple[bytes, bytes] | None:
        """(certificate, key) in use."""
        return self._both(*IMPORTED.pair(name))

    def waiting(self) -> list[str]:
        """The names of all requests."""
        return self._names(REQUESTS, ".csr")

    def imported(self) -> list[str]:
        """The names of all certificates with a key."""
        return self._names(IMPORTED, ".key")

    def path(self, name: str) -> Path:
        return self.state.places.file(REQUESTS[f"{name}.csr"].name)

    def authority(self, role: str) -> bytes | None:
        """The authority for a role, `client-ca` or `peer-ca`, as PEM."""
        return self.state.read(IMPORTED[f"{role}.crt"])

    def write_request(self, name: str, request: bytes, key: bytes) -> None:
        """Write the key first: a request without its key is useless, even if it gets signed."""
        self.state.write(REQUESTS[f"{name}.key"], key)
        self.state.write(REQUESTS[f"{name}.csr"], request)

    def write_pair(self, name: str, certificate: bytes, key: bytes) -> None:
        self.state.write(IMPORTED[f"{name}.key"], key)
        self.state.write(IMPORTED[f"{name}.crt"], certificate)
        if self.state.read(REQUESTS[f"{name}.key"]) == key:
            self.state.write(REQUESTS[f"{name}.csr"], None)
            self.state.write(REQUESTS[f"{name}.key"], None)

    def write_authority(self, role: str, certificates: bytes) -> None:
        self.state.write(IMPORTED[f"{role}.crt"], certificates)

    def _names(self, family: Family, suffix: str) -> list[str]:
        files = self.state.names(family)
        return [each.removesuffix(suffix) for each in files if each.endswith(suffix)]

    def _both(self, *records: Record[bytes | None]) -> tuple[bytes, bytes] | None:
        first, second = map(self.state.read, records)
        return None if first is None or second is None else (first, second)
