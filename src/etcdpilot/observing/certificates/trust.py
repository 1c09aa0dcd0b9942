"""Checks whether members keep trusting each other while given certificates are replaced.

Until the last restart some members have the old files and some the new ones. So every authority,
old or new, must accept every certificate, old or new.
"""

from collections.abc import Iterator
from copy import replace
from itertools import product
from pathlib import Path

from msgspec import Struct

from etcdpilot.files.user_files import read_pem
from etcdpilot.model.errors import SpecError
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.model.spec.issuers import GivenFiles
from etcdpilot.model.state.observation import Observation
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.pki.certificate_parser import rejects

# Each kind of certificate, with the authorities that check it, and whose it is.
CHECKED = (
    ("peer_cert", "peer_ca", "peers'"),
    ("server_cert", "client_ca", "servers'"),
    ("operator_cert", "client_ca", "etcdpilot's own"),
)


class Side(Struct, frozen=True):
    """One file that is in use, or will be."""

    whose: str
    text: bytes
    is_new: bool

    def __str__(self) -> str:
        return f"the {'new' if self.is_new else 'present'} file of {self.whose}"


def with_trust(
    recorded: RecordedState, wanted: ClusterSpec, root: Path, observed: Observation
) -> RecordedState:
    """`recorded`, with the certificates that would be rejected during the change."""
    given = wanted.tls.issuer.provided_files
    running = [host for host in observed.reachable.values() if host.process is not None]
    if given is None or not recorded.formed or not running:
        return recorded  # members that start read all files again
    breaks = tuple(breaks_of(wanted, given, root, observed))
    return replace(recorded, given=replace(recorded.given, breaks=breaks))


def breaks_of(
    wanted: ClusterSpec, given: GivenFiles, root: Path, observed: Observation
) -> Iterator[Finding]:
    """At most one for each kind of certificate."""
    for certificate, authority, whose in CHECKED:
        leaves = tuple(sides(certificate, wanted, given, root, observed))
        bundles = tuple(sides(authority, wanted, given, root, observed))
        if not changes(leaves) and not changes(bundles):
            continue
        refused = [
            (leaf, bundle)
            for leaf, bundle in distinct(leaves, bundles)
            if rejects(bundle.text, leaf.text)
        ]
        if refused:
            leaf, bundle = refused[0]
            yield Finding(
                "TLS-010",
                Severity.ERROR,
                f"{whose} certificates",
                f"would be rejected by some members: {leaf} was not signed by a CA in {bundle}",
                "While members are restarted one by one, some have the old files and some the new.",
                stops=True,
            )


def sides(
    role: str, wanted: ClusterSpec, given: GivenFiles, root: Path, observed: Observation
) -> Iterator[Side]:
    """The present files of all running members, and the new ones of all members."""
    if role == "operator_cert":
        for path, is_new in ((root / given.of(role), True), (root / "client.crt", False)):
            if path.is_file():
                yield Side("etcdpilot", as_it_would_be_written(path), is_new)
        return
    for member in wanted.members:
        path = root / given.of(role, member.name)
        if path.is_file():
            yield Side(member.name, as_it_would_be_written(path), is_new=True)
        host = observed.reachable.get(member.name)
        place = getattr(wanted.certificate_paths(member), role, "")
        if host is None or host.process is None or not place:
            continue
        there = host.file(place)
        if there is not None and there.text:
            yield Side(member.name, there.text.encode(), is_new=False)


def as_it_would_be_written(path: Path) -> bytes:
    try:
        return read_pem(path)
    except SpecError:
        return b""  # `pki.checks` reports damaged files


def changes(files: tuple[Side, ...]) -> bool:
    """Whether a running member would get another file."""
    new = {each.whose: each.text for each in files if each.is_new}
    return any(new.get(each.whose, each.text) != each.text for each in files if not each.is_new)


def distinct(leaves: tuple[Side, ...], bundles: tuple[Side, ...]) -> Iterator[tuple[Side, Side]]:
    """Every certificate with every set of authorities, without repetitions."""
    by_leaf = {each.text: each for each in reversed(leaves)}
    by_bundle = {each.text: each for each in reversed(bundles)}
    return product(by_leaf.values(), by_bundle.values())
