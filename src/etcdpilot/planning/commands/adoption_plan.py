"""Decides which cluster the hosts of `adopt` belong to, and who its members are.

The identity comes from members that answer, or else from their data. Where the hosts contradict
each other, nothing is chosen: a wrong choice would later overwrite the right data.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from copy import replace
from datetime import datetime
from itertools import combinations, count

from msgspec import Struct

from etcdpilot.libs.identifiers import as_hex, cluster_id, member_id
from etcdpilot.model.addresses import MemberUrl, bracketed, is_address
from etcdpilot.model.advice import Act, Command, Remedy, instruct
from etcdpilot.model.errors import Refused
from etcdpilot.model.etcd.answers import MemberEntry, MemberStatus
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.next_step import USE_REPAIR
from etcdpilot.model.reports.starts import DataReport, StartEvidence
from etcdpilot.model.sentences import listed, quoted
from etcdpilot.model.spec.cluster_spec import PLAIN_NAME
from etcdpilot.model.spec.logins import HostArgument
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.model.state.used_certificates import UsedCertificate

DEFAULT_TOKEN = "etcd-cluster"
OF_ALL = ("initial-cluster", "initial-cluster-token")


class AdoptionCandidate(Struct, frozen=True):
    """A member whose host was read. `start` is only read if it gives no `status`."""

    member: InstalledMember
    release: str = ""
    status: MemberStatus | None = None
    refuses_login: bool = False  # so it has a quorum
    start: StartEvidence | None = None
    certificates: tuple[UsedCertificate, ...] = ()
    noted_id: str = ""  # the cluster ID in the marker of etcdpilot; read only with `start`

    @property
    def host(self) -> str:
        return self.member.login.host

    @property
    def data(self) -> DataReport:
        known = self.start is not None and isinstance(self.start.data, Known)
        return self.start.data.value if known else DataReport()  # type: ignore[union-attr]

    @property
    def cluster_id(self) -> str:
        return as_hex(self.status.cluster_id) if self.status else self.data.cluster_id

    @property
    def member_id(self) -> str:
        return as_hex(self.status.member_id) if self.status else self.data.member_id

    @property
    def index(self) -> int:
        return max(self.data.applied, self.data.logged)


class MissingHost(Struct, frozen=True):
    """A host that the user has named, and on which no etcd could be read."""

    login: HostArgument
    why: str


class AdoptedMember(Struct, frozen=True):
    """An entry of the member list. Without a `reading`, `why` says what is known of its host."""

    entry: MemberEntry
    member: InstalledMember
    reading: AdoptionCandidate | None = None
    why: str = ""


class FoundIdentity(Struct, frozen=True):
    cluster_id: str
    members: tuple[AdoptedMember, ...]
    doubt: str = ""  # what could not be read
    separate: tuple[str, ...] = ()  # the cluster IDs, if the members are separate clusters

    @property
    def voters(self) -> tuple[AdoptedMember, ...]:
        return tuple(each for each in self.members if not each.entry.is_learner)


def identify(
    readings: Sequence[AdoptionCandidate],
    missing: Sequence[MissingHost],
    live: Sequence[MemberEntry] = (),
) -> FoundIdentity:
    """`live`: the member list, if a member has given it. `apply` removes members that are not in
    the cluster file, so the result has them all, also those of hosts that were not read."""
    require_one_cluster(readings)
    require_no_copies(readings)
    require_no_split(readings, live)
    cluster = next((each.cluster_id for each in readings if each.cluster_id), "")
    entries, doubt = tuple(live) or stored_list(readings), ""
    noted = {each.noted_id for each in readings} - {""}
    if not (cluster or entries) and len(noted) == 1:
        (cluster,) = noted  # after a change of the members, the options no longer give it
    if not (cluster and entries):
        cluster, entries, doubt = from_options(readings, cluster, entries)
    read = [AdoptedMember(entry_of(x, entries, readings), x.member, x) for x in readings]
    others = [each for each in entries if each not in (one.entry for one in read)]
    return FoundIdentity(cluster, (*read, *unread_members(others, read, missing)), doubt)


def identify_separate(
    readings: Sequence[AdoptionCandidate], live: Sequence[MemberEntry]
) -> FoundIdentity | None:
    """Describe separate clusters, if an `initial-cluster` says that exactly these hosts are one."""
    ids = tuple(sorted({each.cluster_id for each in readings} - {""}))
    if not ids or (len(ids) == 1 and not standing_alone(readings, live)):
        return None
    peers = sorted((each.member.name, each.member.peer_urls) for each in readings)
    for entry in (*live, *(x for each in readings for x in each.data.stored)):
        if not any(
            as_hex(entry.id) == x.member_id or entry.is_at(x.member.peer_urls) for x in readings
        ):
            return None  # a member on another host would go on with its cluster
    for reading in readings:
        meant = {each.name: each for each in first_members(reading.member)}
        if sorted((name, each.peer_urls) for name, each in meant.items()) == peers:
            members = (AdoptedMember(meant[x.member.name], x.member, x) for x in readings)
            return FoundIdentity(ids[0], tuple(members), separate=ids)
    return None


def adopt_only(readings: Sequence[AdoptionCandidate], remark: str = "") -> Command:
    hosts = [each.member.login.spelled for each in readings]
    return Command("adopt {} > cluster.yaml", hosts, remark=remark, again=True)


def hosts_of(readings: Sequence[AdoptionCandidate]) -> str:
    return listed(tuple(each.host for each in readings))


def require_one_cluster(readings: Sequence[AdoptionCandidate]) -> None:
    clusters: dict[str, list[AdoptionCandidate]] = {}
    for each in readings:
        clusters.setdefault(each.cluster_id, []).append(each)
    clusters.pop("", None)
    if len(clusters) > 1:
        raise Refused(
            f"These hosts belong to {len(clusters)} clusters, with the IDs {listed(tuple(sorted(clusters)))}.",
            why=" ".join(f"{key}: {summary(group)}." for key, group in sorted(clusters.items()))
            + " A member gets another cluster ID if it starts without its data, or from a snapshot.",
            remedy=Remedy(
                "Name only the hosts of the cluster that has your data. Its other members count as missing:",
                *(adopt_only(group, f"# {key}") for key, group in sorted(clusters.items())),
            ),
            code="I1",
        )


def summary(readings: Sequence[AdoptionCandidate]) -> str:
    index = max(x.status.raft_index if x.status else x.index for x in readings)
    return f"{hosts_of(readings)}, at raft index {index}"


def require_no_copies(readings: Sequence[AdoptionCandidate]) -> None:
    for one, other in combinations(readings, 2):
        if one.member_id and one.member_id == other.member_id:
            raise Refused(
                f"{one.host} and {other.host} have the data of the same member, {one.member_id}.",
                why="They are one machine, or one has a copy of the other's data directory.",
                remedy=Remedy(
                    "Leave one of them out:",
                    adopt_only([each for each in readings if each is not other]),
                    adopt_only([each for each in readings if each is not one]),
                ),
                code="REF-034",
            )


def standing_alone(
    readings: Sequence[AdoptionCandidate], live: Sequence[MemberEntry]
) -> list[AdoptionCandidate]:
    """A member may have missed changes, but never that it is not alone any more. The cluster ID
    stays the same with --force-new-cluster, and if the member that began the cluster begins again
    without its data. That it answers says nothing then: it has a quorum by itself."""
    listing = [each for each in readings if each.status or each.data.stored]
    alone = [
        each
        for each in listing
        if [as_hex(x.id) for x in each.data.stored or live] == [each.member_id]
    ]
    return alone if len(listing) > 1 else []


def require_no_split(readings: Sequence[AdoptionCandidate], live: Sequence[MemberEntry]) -> None:
    alone = standing_alone(readings, live)
    if not alone:
        return
    others = [each for each in readings if each is not alone[0]]
    raise Refused(
        f"The data on {alone[0].host} is that of a single-member cluster, but there is also data on {hosts_of(others)}.",
        why="The others were removed, or it was started with --force-new-cluster, or without its data. Since then, "
        f"both sides may have accepted writes: {summary(alone[:1])}; {summary(others)}.",
        remedy=Remedy(
            instruct(
                "Stop etcd on the side that does not have your data. Then name only the other side:",
                Act.STOP,
            ),
            adopt_only(others),
            adopt_only(alone[:1]),
        ),
        code="REF-034",
    )


def stored_list(readings: Sequence[AdoptionCandidate]) -> tuple[MemberEntry, ...]:
    """That of the most advanced data. The others may have missed changes."""
    listing = [each for each in readings if each.data.stored]
    return max(listing, key=lambda each: each.index).data.stored if listing else ()


def first_members(member: InstalledMember) -> tuple[MemberEntry, ...]:
    """Those of its `initial-cluster`, with the IDs that etcd gives them at a first start."""
    alone = ",".join(f"{member.name}={url}" for url in member.peer_urls)
    peers: dict[str, tuple[str, ...]] = {}
    for pair in (member.options.get("initial-cluster") or alone).split(","):
        name, _, url = pair.strip().partition("=")
        peers[name] = (*peers.get(name, ()), url)
    token = member.options.get("initial-cluster-token", DEFAULT_TOKEN)
    return tuple(MemberEntry(member_id(x, token), name, x, (), False) for name, x in peers.items())


def from_options(
    readings: Sequence[AdoptionCandidate], cluster: str, entries: tuple[MemberEntry, ...]
) -> tuple[str, tuple[MemberEntry, ...], str]:
    """The cluster ID, the members and a doubt, if the data lacks one of the first two. The IDs of a
    first start can be computed, and must then agree with all that the data still has."""
    for each in readings:
        if each.start is not None and isinstance(each.start.data, Unknown):
            raise Refused(
                f"The data of {quoted(each.member.name)} on {each.host} cannot be read, and no member answers.",
                why=f"{each.start.data.why}.",
                remedy="Correct that, and run this again.",
                code="REF-033",
            )
    starts = {
        as_hex(cluster_id(x.id for x in first)): first
        for first in (first_members(each.member) for each in readings)
    }
    unlisted = "No host has a member list that can be read, so the members are those of "
    if cluster in starts:
        return cluster, starts[cluster], unlisted + "the cluster's first start."
    if cluster:
        own = tuple(
            MemberEntry(int(x.member_id or "0", 16), x.member.name, x.member.peer_urls, (), False)
            for x in readings
        )
        return cluster, own, unlisted + "the hosts that you have named."
    for computed, first in starts.items():
        if {each.id for each in first} & {each.id for each in entries}:
            return computed, entries, ""
    if len(starts) == 1 and not entries:
        return *starts.popitem(), "No host has data, so the IDs are those of a first start."
    raise Refused(
        f"The cluster ID cannot be read on {hosts_of(readings)}.",
        why="No WAL has it, and it does not follow from initial-cluster either.",
        remedy=Remedy(
            "Name the hosts of more members. Or describe a new cluster, and restore a backup into it:",
            Command("init HOST…"),
            Command("restore FILE --of-another-cluster"),
        ),
        code="REF-033",
    )


def entry_of(
    reading: AdoptionCandidate,
    entries: Sequence[MemberEntry],
    readings: Sequence[AdoptionCandidate],
) -> MemberEntry:
    """By its ID. A member without data, or with that of its predecessor, by its peer URL."""
    own, urls = {each.member_id for each in readings}, set(reading.member.peer_urls)
    by_id = (each for each in entries if as_hex(each.id) == reading.member_id)
    by_url = (x for x in entries if urls.intersection(x.peer_urls) and as_hex(x.id) not in own)
    if entry := next(by_id, None) or next(by_url, None):
        return entry
    members = listed(tuple(f"{title_of(each)} ({each.peer_urls[0]})" for each in entries))
    others = [each for each in readings if each is not reading]
    raise Refused(
        f"The etcd on {reading.host} is not a member of this cluster.",
        why=f"It was removed, or never added. The members are {members}.",
        remedy=Remedy("Leave this host out:", adopt_only(others))
        if others
        else Remedy("Name their hosts:", Command("adopt HOST… > cluster.yaml")),
        code="REF-034",
    )


def title_of(entry: MemberEntry) -> str:
    return quoted(entry.name) if entry.name else as_hex(entry.id)


def unread_members(
    entries: Sequence[MemberEntry], read: Sequence[AdoptedMember], missing: Sequence[MissingHost]
) -> Iterator[AdoptedMember]:
    peers = [each.member for each in read]
    names = {*(each.name for each in peers), *(each.name for each in entries)}
    waiting = list(missing)
    for entry in entries:
        name = name_of(entry, peers, names)
        names.add(name)
        addresses = [MemberUrl.parse(url).host for url in (*entry.peer_urls, *entry.client_urls)]
        named = next(
            (x for x in waiting if name == x.login.name or x.login.host in (name, *addresses)), None
        )
        waiting = [each for each in waiting if each is not named]
        login = named.login if named else replace(peers[0].login, name="", host=addresses[0])
        member = modelled_on(peers, replace(entry, name=name), login)
        yield AdoptedMember(entry, member, None, named.why if named else "")
    if waiting:
        members = listed(tuple(f"{title_of(each)} ({each.peer_urls[0]})" for each in entries))
        raise Refused(
            f"Cannot tell which member belongs to {waiting[0].login.host}: {waiting[0].why}.",
            why=f"No missing member has this address. Missing: {members or 'none'}.",
            remedy=Remedy(
                "Write it as MEMBER=HOST, or leave it out:" if entries else "Leave it out:",
                adopt_only([each.reading for each in read if each.reading]),
            ),
            code="REF-033",
        )


def name_of(entry: MemberEntry, peers: Sequence[InstalledMember], taken: set[str]) -> str:
    """A member that never started has none in the member list."""
    if PLAIN_NAME.fullmatch(entry.name):
        return entry.name
    first = (x.name for each in peers for x in first_members(each) if entry.is_at(x.peer_urls))
    free = (f"etcd-{number}" for number in count(len(peers) + 1))
    return next((x for x in first if x not in taken), "") or next(x for x in free if x not in taken)


def modelled_on(
    peers: Sequence[InstalledMember], entry: MemberEntry, login: HostArgument
) -> InstalledMember:
    """Like the first of its peers, with its own name and addresses, also in paths."""
    model = peers[0]
    own = {model.name: entry.name} if model.name != "etcd" else {}
    for option, urls in (
        ("advertise-client-urls", entry.client_urls),
        ("initial-advertise-peer-urls", entry.peer_urls),
    ):
        for theirs, ours in zip(model.urls_or_default(option)[:1], urls, strict=False):
            own[bracketed(MemberUrl.parse(theirs).host)] = bracketed(MemberUrl.parse(ours).host)

    def of(values: Sequence[str]) -> str:
        is_shared = len(values) > 1 and len(set(values)) == 1
        return values[0] if is_shared else substituted(values[0], own)

    options = {name: of([x.options.get(name, "") for x in peers]) for name in model.options}
    options |= {"name": entry.name, "initial-advertise-peer-urls": ",".join(entry.peer_urls)}
    options |= {name: value for name, value in model.options.items() if name in OF_ALL}
    if entry.client_urls:
        options["advertise-client-urls"] = ",".join(entry.client_urls)
    return replace(
        model,
        login=login,
        options=options,
        process=None,
        is_read=False,
    )


def substituted(text: str, words: Mapping[str, str]) -> str:
    any_word = "|".join(map(re.escape, sorted(words, key=len, reverse=True)))
    return re.sub(rf"(?<![^\W_])({any_word})(?![^\W_])", lambda found: words[found[1]], text)


def address_of(adopted: AdoptedMember) -> str:
    return MemberUrl.parse(adopted.member.peer_urls[0]).host


def has_moved(adopted: AdoptedMember) -> bool:
    """Tell whether its host was reached at another address than the one it cannot listen on."""
    start = adopted.reading.start if adopted.reading else None
    crash = start.log_report.crash if start else None
    if crash is None or works(adopted) or address_of(adopted) == adopted.member.login.host:
        return False
    return "cannot assign requested address" in crash.line


def works(adopted: AdoptedMember) -> bool:
    reading = adopted.reading
    return bool(reading and (reading.status or reading.start is None or reading.refuses_login))


def at_new_addresses(found: FoundIdentity) -> FoundIdentity:
    """If most machines have lost the addresses in their options, use those of their logins."""
    moved = [each for each in found.members if has_moved(each)]
    if len(moved) < 2 or 2 * len(moved) <= len(found.members):
        return found
    return replace(found, members=tuple(at_login(x) if x in moved else x for x in found.members))


def at_login(adopted: AdoptedMember) -> AdoptedMember:
    member = adopted.member
    addresses = {bracketed(address_of(adopted)): bracketed(member.login.host)}
    options = dict(member.options)
    for name in [each for each in options if each.endswith("-urls")]:
        options[name] = substituted(options[name], addresses)
        is_changed = options[name] != member.options[name]
        if is_changed and name.startswith("listen-") and not is_address(member.login.host):
            options[name] = str(
                replace(MemberUrl.parse(member.urls_or_default(name)[0]), host="0.0.0.0")
            )
    return replace(adopted, member=replace(member, options=options))


def expired_files(
    readings: Sequence[AdoptionCandidate], now: datetime
) -> tuple[UsedCertificate, ...]:
    return tuple(x for each in readings for x in each.certificates if x.has_expired(now))


def advice_after(found: FoundIdentity, expired: Sequence[UsedCertificate]) -> Remedy:
    """Advise nothing if all members work. Only here is the new address of a single member known."""
    member = found.members[0].member
    if len(found.members) == 1 and has_moved(found.members[0]):
        update = Command("member update {} {}", member.name, member.login.host)
        return Remedy(f"Give {member.name} the new address of its machine:", update)
    is_broken = expired or found.separate or not all(map(works, found.members))
    return USE_REPAIR if is_broken else Remedy()
