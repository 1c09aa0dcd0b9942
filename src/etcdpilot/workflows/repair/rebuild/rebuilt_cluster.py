"""Works out the members, the revision and the record of the cluster that a rebuild founds."""

import re
from collections.abc import Collection, Mapping
from copy import replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

from etcdpilot.backups.plain_snapshot import BackupInput
from etcdpilot.diagnosing.cluster_state import statuses_of
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.table_values import StoredMember
from etcdpilot.libs.snapshot.tables import read_tables
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import Refused
from etcdpilot.model.etcd.revisions import BUMP, revision_by_clock
from etcdpilot.model.etcd.space import is_full, quota_in
from etcdpilot.model.knowledge import Known
from etcdpilot.model.next_step import Option
from etcdpilot.model.reports.starts import MemberLocation
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.embedded_etcd import Embedded
from etcdpilot.model.state.installed import manager_of
from etcdpilot.model.state.rebuild_record import rebuild_record_of
from etcdpilot.model.state.restore_record import RestoreSource
from etcdpilot.observing.restore_source import (
    Terms,
    is_of_another_cluster,
    no_checksum_refusal,
    other_cluster_refusal,
    size_without_history,
)
from etcdpilot.planning.checks.new_data import NewData, NewMember, option_for
from etcdpilot.workflows.backup.survivors import SalvagedCopies
from etcdpilot.workflows.context.kept_copies import names_kept_copy
from etcdpilot.workflows.members.correction_plans import fit_of
from etcdpilot.workflows.repair.rebuild.rebuild_files import NewCluster
from etcdpilot.workflows.repair.rebuild.site import PeerUrls, RebuildSite

AGAIN = Command("repair", again=True)
OTHER_RELEASE = (
    "Or install etcd {}, and try one start, so that its log shows it. "
    "With --data-dir, name an empty directory for that release."
)
UrlsByName = Mapping[str, tuple[str, ...]]


def new_members(
    site: RebuildSite, survivors: SalvagedCopies, best: str, source: RestoreSource
) -> tuple[UrlsByName, tuple[str, ...]]:
    """Return the peer URLs of each new member, the `best` one first, and name who is left out.

    The member list of a backup is read only if there is no other list and no options: it may be of
    another cluster. Raise Refused if nothing shows a member's URL.
    """
    members = site.members
    stored = survivors.member_list(best)
    if not stored and not any(member.place.where for member in members.values()):
        with BoltFile.open(Path(source.path)) as database:
            stored = read_tables(database).members
    unlisted = () if stored else site.other_founders()
    ids, peer_urls = {copy.name: copy.member_id for copy in survivors.members}, {}
    for name in sorted(members, key=lambda each: each != best):
        is_alone = len(members) == 1 or (name == best and len(stored) == 1)
        entry = entry_of(members[name].place, stored, ids.get(name, ""), is_alone=is_alone)
        if entry is None and not members[name].place.where:
            commands = (AGAIN.option("--member", each.name) for each in stored)
            remedy = Remedy("Name the member, or pass a snapshot of it with --backup.", *commands)
            raise Refused("The data does not show its peer URL.", remedy=remedy, code="REF-001")
        peer_urls[name] = peer_urls_of(name, entry, site)
        stored = tuple(each for each in stored if each != entry)
    return peer_urls, unlisted or tuple(each.name or f"{each.id:x}" for each in stored)


def entry_of(
    place: MemberLocation, stored: tuple[StoredMember, ...], id_in_wal: str, *, is_alone: bool
) -> StoredMember | None:
    """Return a member's entry in a stored member list, found by peer URL or name, or None.

    If neither matches and the member `is_alone`, take the list's only entry, or that with the ID in
    its WAL. The WAL counts last, because it may be a copy.
    """
    matches = [x for x in stored if place.where and set(x.peer_urls) & set(place.peer_urls)]
    matches += [each for each in stored if each.name == place.name]
    if is_alone:
        matches += [each for each in stored if len(stored) == 1 or as_hex(each.id) == id_in_wal]
    return next(iter(matches), None)


def mates_in(
    source: RestoreSource, peer_urls: UrlsByName
) -> tuple[tuple[StoredMember, ...], tuple[str, ...]]:
    """Return the member list of a kept copy, and name those in it that the new cluster lacks."""
    with BoltFile.open(Path(source.path)) as database:
        stored = read_tables(database).members
    others = [each for each in stored if each.peer_urls not in peer_urls.values()]
    is_related = len(others) < len(stored)
    return stored, tuple(each.name or f"{each.id:x}" for each in others if is_related)


def peer_urls_of(name: str, entry: StoredMember | None, site: RebuildSite) -> tuple[str, ...]:
    """Choose between the peer URLs in a member's options, and those of its `entry` in the data.

    Its host may have a new address. But etcd ignores that option after its first start, so the
    option may also have been wrong all along.
    """
    own, installed = site.members[name].place.peer_urls, site.installed.get(name)
    if entry is None or site.rules.peer_urls is PeerUrls.OPTIONS:
        return own
    has_option = installed and "initial-advertise-peer-urls" in installed.options
    if installed and has_option and site.rules.peer_urls is PeerUrls.LISTENING:
        return max(own, entry.peer_urls, key=partial(fit_of, installed))
    return entry.peer_urls


def require_one_cluster(site: RebuildSite, survivors: SalvagedCopies) -> None:
    """Refuse to unite members of unrelated clusters, as after a typo in --host.

    Members are related if they share a cluster ID or a peer URL, in their data or their options.
    That also holds for the sides of a split brain. The pods of a StatefulSet are always related.
    """
    if site.rules.stops_together:
        return
    ids = {copy.name: copy.cluster_id for copy in survivors.members if copy.cluster_id}
    groups: dict[tuple[str, ...], set[str]] = {}
    for name, member in site.members.items():
        signs = {ids.get(name, ""), *member.place.peer_urls}
        signs.update(url for _, url in member.place.founders)
        for entry in survivors.member_list(name):
            signs.update(entry.peer_urls)
        signs.discard("")
        names: tuple[str, ...] = (name,)
        for related in [each for each in groups if groups[each] & signs]:
            names, signs = (*related, *names), signs | groups.pop(related)
        groups[names] = signs
    clusters = sorted(each for each in groups if not ids.keys().isdisjoint(each))
    if len(clusters) > 1:
        places = ([f"{x} on {site.members[x].place.host}" for x in each] for each in clusters)
        raise Refused(
            f"These members belong to {len(clusters)} clusters. Nothing was changed.",
            why="\n".join(f"One has {listed(tuple(sorted(each)))}." for each in places),
            remedy="Run this again with only the hosts of the cluster that gets the data.",
            code="REF-012",
        )


def require_wanted_snapshot(
    file: BackupInput, source: RestoreSource, ids: tuple[str, ...], given: Collection[Option]
) -> None:
    """Refuse a snapshot without a checksum, or of none of these clusters, as every restore does.

    A kept copy passes: after a split brain, it may have another cluster ID.
    """
    if names_kept_copy(file.name):
        return
    if not (source.has_checksum or ("--without-checksum",) in given):
        raise no_checksum_refusal(file.name, "It does not end with a SHA-256.")
    terms = Terms(ids, file.manifest)
    with BoltFile.open(Path(source.path)) as database:
        tables = read_tables(database)
    if is_of_another_cluster(tables, terms) and ("--of-another-cluster",) not in given:
        raise other_cluster_refusal(tables, file.name, terms)


def first_revision(survivors: SalvagedCopies, source: RestoreSource, *, has_loss: bool) -> int:
    """Return a revision above all that clients may have seen, also if no copy has that one."""
    copies = (*survivors.members, *survivors.backups)
    revisions = [source.revision, *(copy.salvaged.revision for copy in copies)]
    if has_loss:
        revisions.append(revision_by_clock(datetime.now(UTC)))
    return max(revisions) + BUMP


def with_former_members(
    new: NewCluster,
    site: RebuildSite,
    survivors: SalvagedCopies,
    left_out: tuple[str, ...],
    stored: tuple[StoredMember, ...],
) -> NewCluster:
    """Add the IDs of the old clusters, and the left-out members. Earlier rebuilds count too."""
    former = {report.cluster_id for report in survivors.reports}
    former.update(copy.cluster_id for copy in site.answering)
    urls = {each.name: each.client_urls[0] for each in stored if each.client_urls}
    missing = {name: urls.get(name, "") for name in left_out}
    for record in filter(None, map(rebuild_record_of, site.installed.values())):
        former.update(record.former_ids)
        missing = record.left_out | missing
    return replace(new, former_ids=tuple(sorted(former - {""})), left_out=tuple(missing.items()))


def new_data(
    site: RebuildSite,
    survivors: SalvagedCopies,
    source: RestoreSource,
    peer_urls: UrlsByName,
    *,
    has_backup: bool,
) -> NewData:
    """Describe the new data for the checks. Without a backup, the members have written it."""
    members = []
    for name, urls in peer_urls.items():
        place = site.members[name].place
        members.append(NewMember(name, place.host, urls, quota_in(place.options)))
    is_embedded = any(isinstance(each.manager, Embedded) for each in site.installed.values())
    clients = source.programs
    if is_embedded or site.control_planes.names:  # their API servers stop and start with etcd
        clients = replace(clients, kubernetes=False)
    release = known_release(site, survivors) if has_backup else None
    has_auth = any(survivor.salvaged.source.auth_enabled for survivor in survivors.members)
    has_auth |= any(report.has_auth for report in survivors.reports)  # a salvage may lose it
    if not has_backup and any(is_full(source.needed_quota, each.quota) for each in members):
        with BoltFile.open(Path(source.path)) as database:  # the next round can compact it
            source = replace(source, compacted_size=size_without_history(database))
    new = NewData(source, tuple(members), release, OTHER_RELEASE, clients, has_auth)
    return replace(new, larger_quota=larger_quota(site, source))


def larger_quota(site: RebuildSite, source: RestoreSource) -> str:
    """Say where the members get a quota for the data, or nothing if their options are unknown.

    k3s and its kin write the options only when they start, so a higher quota would not show. The
    user starts such members, and the quota becomes the first of those steps.
    """
    places = [member.place.where for member in site.members.values()]
    is_embedded = any(isinstance(each.manager, Embedded) for each in site.installed.values())
    if is_embedded or not all(places):
        return ""
    where = manager_of(tuple(site.installed.values())).options_place
    where = where or f"The options are in {listed(tuple(dict.fromkeys(places)))}."
    return f"Each member needs {option_for(source)}. {where}"


def known_release(site: RebuildSite, survivors: SalvagedCopies) -> tuple[int, int] | None:
    """Return the newest minor release that the members' data, logs or answers show, or None.

    A new cluster has the version 3.0 until its members agree, so that one says nothing.
    """
    versions = [report.version for report in survivors.reports]
    versions += (each.log.value.version for each in site.examined if isinstance(each.log, Known))
    if site.evidence:
        versions += (status.version for status in statuses_of(site.evidence).values())
    minors = [int(each) for each in re.findall(r"\b3\.([1-9]\d*)", " ".join(versions))]
    return (3, max(minors)) if minors else None
