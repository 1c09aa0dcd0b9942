"""Checks the data with which a cluster begins anew. Restores and rebuilds in place share this list.

A check that depends only on the snapshot and on the new members belongs in `CHECKS`, so that each
platform gets it. A platform can leave one out only by name, and with a reason.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Literal

from msgspec import Struct

from etcdpilot.model.advice import THEN_AGAIN, Advice, Remedy
from etcdpilot.model.code_names import DATABASE_FULL
from etcdpilot.model.etcd.peer_urls import urls_in
from etcdpilot.model.etcd.space import MIB, QUOTA_OPTION, is_full
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.plans.plans import Refusal
from etcdpilot.model.reports.database_room import roomy_quota
from etcdpilot.model.reports.unused_data import label_of
from etcdpilot.model.state.restore_record import Programs, RestoreSource
from etcdpilot.model.units import size

DataCheck = Literal["release", "peer URLs", "clients", "quota", "authentication"]


class NewMember(Struct, frozen=True):
    """Describes a member that begins with the new data."""

    name: str
    host: str
    peer_urls: tuple[str, ...]
    quota: int  # in bytes; 0 or less if it has none


class NewData(Struct, frozen=True):
    """Holds the snapshot of a restore or a rebuild, and what is known of those who get it."""

    source: RestoreSource
    members: tuple[NewMember, ...]
    release: tuple[int, int] | None  # the minor release of the members, if that is known
    other_release: str  # says how to give the members a newer release
    clients: Programs  # that the user must stop and start
    replaces_auth: bool = False  # the present data has authentication enabled
    # How the members get a quota for the data. Empty if it would not show before the start.
    larger_quota: Advice = ""

    @property
    def turns_auth_off(self) -> bool:
        """Tell whether clients that are denied now could read and write the new data."""
        return self.replaces_auth and not self.source.auth_enabled


def newer_release(new: NewData) -> Iterator[Refusal]:
    """Refuse a snapshot of a newer minor release. It passes if either release is unknown."""
    if not (new.source.etcd and new.release):
        return
    written = Version.parse(new.source.etcd).line
    if written > new.release:
        theirs, ours = (f"{major}.{minor}" for major, minor in (written, new.release))
        yield Refusal(
            f"{new.source.name} was written by etcd {theirs}, but the members have {ours}.",
            "An older etcd cannot start with data of a newer one, or it reads the data wrongly.",
            f"Take an older backup. {new.other_release.format(theirs)}",
            "I19",
        )


def unreachable_peers(new: NewData) -> Iterator[Refusal]:
    """Refuse a peer URL that occurs twice, and only loopback URLs for members on several hosts."""
    everyone = [url for member in new.members for url in member.peer_urls]
    has_several_hosts = len({member.host for member in new.members}) > 1
    for member in new.members:
        urls = member.peer_urls
        is_local = has_several_hosts and all(each.is_loopback for each in urls_in(*urls))
        if is_local or any(everyone.count(url) > 1 for url in urls):
            yield Refusal(
                f"The other members would not reach {member.name} at {', '.join(urls)}.",
                "",
                "Give it the address of its host in `initial-advertise-peer-urls` and `listen-peer-urls`, "
                "and run this again. If it does not belong to this cluster, leave its host out.",
                "REF-012",
            )


def unprepared_clients(new: NewData) -> Iterator[Advice]:
    """Say how to prepare Kubernetes and Patroni, if they keep their state in this cluster."""
    if lines := new.clients.before_restore:
        yield Remedy(
            "These clients keep their state in this cluster. Prepare them before you go on.",
            Remedy(*lines).indented("    "),
        )


def is_too_small(quota: int, needed: int) -> bool:
    """Tell whether a snapshot of this size nearly fills a quota. Both are in bytes."""
    return 0 < quota < needed * 1.25


def small_quota(new: NewData) -> Iterator[Refusal | Advice]:
    """Refuse a snapshot that fills the quota of a member, and warn of one that nearly does."""
    needed = new.source.needed_quota
    tight = [member for member in new.members if is_too_small(member.quota, needed)]
    if not tight:
        return
    member = min(tight, key=lambda each: each.quota)
    sizes = (
        f"{label_of(new.source.name)} needs {size(needed)}, "
        f"and the quota of {member.name} is {size(member.quota)}"
    )
    if new.larger_quota and is_full(needed, member.quota):
        yield Refusal(
            f"{sizes}.",
            "The restored cluster would refuse writes.",
            Remedy(new.larger_quota, THEN_AGAIN),
            DATABASE_FULL,
        )
    elif is_full(needed, member.quota):
        yield f"{sizes}. It refuses writes unless it gets {option_for(new.source)}."
    else:
        yield f"{sizes}: raise quota-backend-bytes if the members raise NOSPACE"


def quota_to_set(new: NewData) -> str:
    """Return the option without which a member would refuse writes, or an empty text."""
    is_needed = any(is_full(new.source.needed_quota, member.quota) for member in new.members)
    return option_for(new.source) if is_needed else ""


def option_for(source: RestoreSource) -> str:
    """Return the option of etcd that gives the data of a snapshot room to grow."""
    return f"`{QUOTA_OPTION}={roomy_quota(source.needed_quota) * MIB}`"


def open_to_all(new: NewData) -> Iterator[Advice]:
    """Say that the snapshot turns off etcd's authentication. That also needs --without-auth."""
    if new.turns_auth_off:
        yield (
            f"Authentication is enabled now, but not in {label_of(new.source.name)}. Afterwards every "
            "client that can connect may read and write all keys, until you enable it again."
        )


CHECKS: Mapping[DataCheck, Callable[[NewData], Iterable[Refusal | Advice]]] = {
    "release": newer_release,
    "peer URLs": unreachable_peers,
    "clients": unprepared_clients,
    "quota": small_quota,
    "authentication": open_to_all,
}


def check_new_data(new: NewData, without: Iterable[str]) -> tuple[list[Refusal], list[Advice]]:
    """Run all checks but those named in `without`. Return the refusals, and the warnings."""
    refusals: list[Refusal] = []
    warnings: list[Advice] = []
    skipped = set(without)
    for name, check in CHECKS.items():
        if name in skipped:
            continue
        for result in check(new):
            if isinstance(result, Refusal):
                refusals.append(result)
            else:
                warnings.append(result)
    return refusals, warnings
