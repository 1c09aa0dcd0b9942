"""The revocation list, which each member reads for every TLS handshake on its two ports."""

from collections.abc import Iterable

from msgspec import Struct

from etcdpilot.model.json_values import AwareTime, Tagged

LIST_FILE = "revoked-serials.crl"  # beside the member's certificates
LIST_OPTIONS = ("client-crl-file", "peer-crl-file")


def serial_text(serial: int) -> str:
    """Write a serial number as etcd's log does."""
    return f"{serial:x}"


class RevokedSerial(Struct, frozen=True):
    """One certificate on the list.

    `is_withdrawn`: `pki revoke` has named it, so its open connections must end too. Otherwise it is
    that of a member which has left.
    """

    serial: str
    since: AwareTime  # in whole seconds
    is_withdrawn: bool


class RevocationList(Tagged, frozen=True):
    """The revoked certificates of all CAs of a cluster. Nothing is ever taken off it."""

    entries: tuple[RevokedSerial, ...]  # sorted by serial number

    @property
    def serials(self) -> frozenset[str]:
        return frozenset(each.serial for each in self.entries)

    @property
    def withdrawn(self) -> frozenset[str]:
        """Return the serial numbers whose open connections must end."""
        return frozenset(each.serial for each in self.entries if each.is_withdrawn)

    def has(self, serial: int) -> bool:
        return serial_text(serial) in self.serials

    def plus(self, more: Iterable[RevokedSerial]) -> RevocationList:
        """Return the union with these entries. It is the same in any order."""
        by_serial = {each.serial: each for each in self.entries}
        for entry in more:
            known = by_serial.get(entry.serial, entry)
            since = min(known.since, entry.since).replace(microsecond=0)
            is_withdrawn = known.is_withdrawn or entry.is_withdrawn
            by_serial[entry.serial] = RevokedSerial(entry.serial, since, is_withdrawn)
        return RevocationList(tuple(by_serial[serial] for serial in sorted(by_serial)))


EMPTY_LIST = RevocationList(())


def union(*lists: RevocationList | None) -> RevocationList | None:
    """Return all entries of these lists, or None if there is no list at all."""
    present = [each for each in lists if each is not None]
    if not present:
        return None
    return EMPTY_LIST.plus(entry for each in present for entry in each.entries)
