"""Compares the users, roles and leases of two databases with one history.

Unlike keys, these are changed in place. So users and roles must be equal only at the same revision
of the authentication, and leases only at the same entry of the Raft log.
"""

import re
from collections.abc import Iterator, Mapping
from pathlib import Path

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.tables import read_tables

BCRYPT = re.compile(rb"(\$2.{27})(.{31})", re.DOTALL)  # the cost with the salt, and the digest


def differing_entries(one: Path, other: Path) -> tuple[str, ...]:
    """Name the entries that must be equal, but are not, such as `user alice`."""
    with BoltFile.open(one) as first, BoltFile.open(other) as second:
        ours, theirs = read_tables(first), read_tables(second)
        passwords = list(damaged_passwords(first.table(b"authUsers"), second.table(b"authUsers")))
    titles: set[str] = set()
    if ours.auth_revision == theirs.auth_revision:
        titles.update(f"user {each.name}" for each in set(ours.users) ^ set(theirs.users))
        titles.update(f"role {each.name}" for each in set(ours.roles) ^ set(theirs.roles))
        titles.update(f"user {name}" for name in passwords)
    # Before etcd 3.5, which stores the term, the index stays as it is while only leases change.
    positions = {(each.progress.term, each.progress.consistent_index) for each in (ours, theirs)}
    if len(positions) == 1 and ours.progress.term:
        granted = [{(lease.id, lease.ttl) for lease in each.leases} for each in (ours, theirs)]
        titles.update(f"lease {as_hex(lease)}" for lease, _ in granted[0] ^ granted[1])
    return tuple(sorted(titles))


def damaged_passwords(ones: Mapping[bytes, bytes], others: Mapping[bytes, bytes]) -> Iterator[str]:
    """Yield the users whose password hashes differ in the salt or in the digest, but not in both.

    Before etcd 3.5, each member hashes a password with a salt of its own.
    """
    for name in ones.keys() & others.keys():
        one, other = (BCRYPT.search(each[name].partition(name)[2]) for each in (ones, others))
        if one and other and (one[1] == other[1]) != (one[2] == other[2]):
            yield name.decode(errors="replace")
