"""Chooses among the copies of the state in the stores: first the history, then its newest copy."""

import asyncio
import re
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from copy import replace
from dataclasses import dataclass, field
from pathlib import Path

from etcdpilot.backups.catalogue import StoredBackups, backup_of
from etcdpilot.backups.lineage import Lineage, timeline_of
from etcdpilot.backups.state_labels import label_of
from etcdpilot.backups.store_interface import NAME, SnapshotStore
from etcdpilot.backups.verification import require_own
from etcdpilot.libs.snapshot.snapshot_values import Manifest
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.state.generations import AppliedFile
from etcdpilot.model.state.restore_record import Former, token_hash
from etcdpilot.planning.checks.outdated import differences, in_force, is_tunable
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import (
    ABOUT_HOSTS,
    CONTROLLER,
    FORMER,
    GENERATION,
    IDENTITY,
    OPERATIONS,
)
from etcdpilot.state.sealed_copy import PrivateKeys, is_signed_copy, open_copy
from etcdpilot.state.store import RecordsInMemory
from etcdpilot.workflows.change.restore_edits import OF_SITE
from etcdpilot.workflows.change.state_in_backups import read_copy
from etcdpilot.workflows.context.store_survey import chains_without_state

SealedCopies = Sequence[tuple[str, bytes]]  # names and contents, from old to new
AT_ONCE = 8


class NoStateCopy(SpecError):
    """The stores have no copy of this cluster's state."""


@dataclass(frozen=True, slots=True)
class StateRequest:
    """Says how to get the state from a store. `private`: all given keys. `again` repeats the
    command. `believes` decides on a copy that nothing proves. `backup` selects its lineage."""

    private: PrivateKeys = field(repr=False)
    again: Command
    believes: Callable[[str], bool]
    tell: Callable[[Advice], None]
    backup: str = ""

    def timeline_in(self, stored: StoredBackups) -> str:
        """Return the timeline of the backup that the user has named, if any."""
        named = (each for each in stored.manifests if each.name.partition("/")[2] in self.backup)
        return next(map(timeline_of, named), "")


async def copies_of_lineage(
    stores: Sequence[SnapshotStore], cluster: str, request: StateRequest, *, has_proof: bool = False
) -> tuple[StoredBackups, SealedCopies]:
    """Return one cluster's backups and copies. `has_proof`: the hosts will recognize theirs."""
    stored, _ = await chains_without_state(stores, cluster).judged()
    attribution = stored.attribution
    if (named := request.timeline_in(stored)) and "/" not in attribution.requested:
        attribution = replace(attribution, requested=named)
        stored = replace(stored, attribution=attribution)
    if not has_proof and "/" not in attribution.requested:
        require_own(stored)
    places = {each.name: at for at, each in enumerate(stored.manifests)}
    lineage = replace(attribution, requested=attribution.requested.partition("/")[0])
    own = (attribution.selects, lineage.selects)
    foreign = {x.name for x in stored.manifests if not any(each(timeline_of(x)) for each in own)}
    copies = [each for store in stores for each in await stored_copies(store, cluster)]
    copies = [each for each in copies if backup_of(each[0]) not in foreign]
    if not copies:
        raise NoStateCopy(
            f"There is no copy of the state directory of {cluster} in {stores[0].url}.",
            why="Backups contain one only if `backup: {recovery-key: …}` was in the cluster file when they were taken.",
        )
    return stored, sorted(copies, key=lambda x: (places.get(backup_of(x[0]), -1), x[0]))


def state_in(files: Mapping[str, bytes]) -> StateFolder:
    return StateFolder(Path(), RecordsInMemory(Path(), files))


def opened_states(copies: SealedCopies, private: PrivateKeys) -> dict[str, StateFolder]:
    states = {}
    for name, copy in copies:
        with suppress(SpecError):
            states[name] = state_in(open_copy(copy, private, name))
    return states


def without_clones(copies: SealedCopies, private: PrivateKeys, on_hosts: set[str]) -> SealedCopies:
    """Keep the copies of the cluster that the hosts have. Its members accept a clone's too."""
    formers = {x: (y.identity(), y.former()) for x, y in opened_states(copies, private).items()}
    same = {name for name, (own, _) in formers.items() if own and own.cluster_id in on_hosts}
    forked = {name for name, (_, former) in formers.items() if any(x.may_run for x in former)}
    others = formers.keys() - same if same else forked
    return [each for each in copies if each[0] not in others] or copies


def choose_history(
    stored: StoredBackups, states: Collection[StateFolder], request: StateRequest
) -> Lineage:
    """Return the history that a lost site continues, or ask which of several.

    A fork is no rival if it has no CAs of its own, and no data that the restore could mean. So a
    cluster that was only restored for practice hides nothing. But one that has undone the newest
    data is a rival: that data must not return without a question.
    """
    tree, labels = stored.attribution.tree, list(map(label_of, states))
    declared = {timeline_of(each) for each in stored.manifests if each.restored_from}
    for lineage in map(Lineage.of, states):
        if lineage.ends and lineage.head not in declared:  # a state knows what the store guesses
            tree = tree.with_history(lineage.head, lineage.ends)
    attribution = replace(stored.attribution, tree=tree)
    if "/" in attribution.requested:
        return attribution.history_of(attribution.heads[0])
    labels += (each.state for each in stored.own if each.state)
    with_data, named = set(map(timeline_of, stored.own)), request.timeline_in(stored)
    meant = {named} if named else with_data
    undoing = {Lineage.of(each).head for each in states if not named and has_undone(each, stored)}
    heads = []
    for head in tree.heads(with_data | {each.timeline for each in labels}):
        history, shared = attribution.history_of(head).timelines, tree.shared_with_others(head)
        cas = {each.cas for each in labels if each.timeline == head}
        has_own_cas = cas - {each.cas for each in labels if each.timeline in shared}
        if meant & (history.keys() - shared) or (meant & shared and has_own_cas) or head in undoing:
            heads.append(head)
    attribution.require_one_history(heads, request.again)
    return attribution.history_of(heads[0]) if heads else Lineage()


def has_undone(state: StateFolder, stored: StoredBackups) -> bool:
    """Tell whether its last restore went back behind what is still its history's newest data."""
    tree, timelines = stored.attribution.tree, dict(Lineage.of(state).timelines)
    end = next((timelines[each] for each in reversed(timelines) if each in tree.reach), None)
    if end is None or tree.went_on(end) or stored.is_abandoned(end.timeline):
        return False
    return 0 < state.read(FORMER)[-1].restored < tree.reach[end.timeline].revision


async def copy_for_lost_site(
    wanted: ClusterSpec, stores: Sequence[SnapshotStore], request: StateRequest
) -> tuple[str, dict[str, bytes]]:
    """Return the name and the records of the copy that belongs to the data of a restore."""
    stored, copies = await copies_of_lineage(stores, wanted.name, request)
    states = opened_states(copies, request.private)
    history = choose_history(stored, states.values(), request)
    others = {x for x, state in states.items() if Lineage.of(state).head not in history.timelines}
    own = list(filter(history.owns, stored.manifests))
    named = own[-1].state if own else None
    if named and others == states.keys():  # a fork without data may have the last copy of the CAs
        same_data = (
            x for x in states if [*filter(Lineage.of(states[x]).owns, stored.manifests)] == own
        )
        others -= {each for each in same_data if label_of(states[each]).cas == named.cas}
    copies = [each for each in copies if each[0] not in others or not history.timelines]
    if not copies:
        raise NoStateCopy("The stores have copies of the state only from another history.")
    name, found = believed_copy(copies, present_signers(wanted, own), request)
    if named and named.recovery_key and label_of(state_in(found)).version < named.version:
        request.tell(f"! {name} is older than the data. Passwords may have been changed since.")
    if own and timeline_of(own[-1]) not in Lineage.of(state_in(found)).timelines:
        found = with_later_restores(found, stored.attribution.history_of(timeline_of(own[-1])))
    return name, without_hosts(found, wanted)


def with_later_restores(found: dict[str, bytes], history: Lineage) -> dict[str, bytes]:
    """Add the restores that are newer than a copy, so that their backups count as its own."""
    state = state_in(found)
    identity, former = state.identity(), {each.cluster_id: each for each in state.read(FORMER)}
    assert identity is not None
    for end in history.ends:
        cluster_id, token = end.timeline.partition("-")[0], token_hash(identity.token)
        later = Former(
            cluster_id, token, end.at.isoformat(), end.revision, end.may_run, end.partly_seen
        )
        former.setdefault(cluster_id, later)
    identity = replace(identity, cluster_id=history.head.partition("-")[0])
    return found | {
        FORMER.name: FORMER.content_of(tuple(former.values())) or b"",
        IDENTITY.name: IDENTITY.content_of(identity) or b"",
    }


def present_signers(wanted: ClusterSpec, manifests: Sequence[Manifest]) -> tuple[str, ...]:
    """Leave out a key that `backup sign` has replaced: its copies would bring it back into use."""
    listed = wanted.backup.keys.signed_by if wanted.backup else ()
    used = {each.signature.key for each in manifests if each.signature}
    return () if used and used.isdisjoint(listed) else listed


def believed_copy(
    copies: SealedCopies, signers: tuple[str, ...], request: StateRequest
) -> tuple[str, dict[str, bytes]]:
    """Return the newest signed copy. Without one, the user must vouch for the newest."""
    signed = [each for each in copies if is_signed_copy(each[1], request.private, signers)]
    name, found = newest_of_cluster(signed or copies, request.private)
    if (last := copies[-1][0]) != name:
        request.tell(f"! The later {last} is damaged, outdated, not trusted, or for another key.")
        request.tell("  If the CAs or passwords were changed in between, the former ones return.")
    what = f"No key in `backup.signed-by` has signed {name}."
    why = "Whoever can write to the backup store could have forged this copy of the state, with its CAs."
    if signed or request.believes(f"{what} {why}"):
        return name, found
    trusting = request.again.plus("--trust-state-copy")
    raise Refused(
        what, why=why, remedy=Remedy("If you trust the backup store:", trusting), code="BAK-015"
    )


def without_hosts(found: dict[str, bytes], site: ClusterSpec | None = None) -> dict[str, bytes]:
    """Leave out what a state knows of its lost hosts, and the unfinished work on them.

    The applied cluster file stays only if the new `site` is given, and gets the machines of that.
    """
    operations = state_in(found).read(OPERATIONS)
    kept = {name: content for name, content in found.items() if name not in ABOUT_HOSTS}
    if rotations := OPERATIONS.content_of(tuple(each for each in operations if each.rotation)):
        kept[OPERATIONS.name] = rotations  # its phase decides which CA signs
    if generation := state_in(found).read(GENERATION):
        applied = at_site(generation.file, site) if generation.file and site else None
        kept[GENERATION.name] = GENERATION.content_of(replace(generation, file=applied)) or b""
    return kept


def at_site(applied: AppliedFile, site: ClusterSpec) -> AppliedFile | None:
    """Return the applied file with the machines and consumers that the cluster file has now.

    Its other edits stay pending. The history is dropped, so that no file counts as outdated.
    """
    from etcdpilot.clusterfile.written_settings import settings_of
    from etcdpilot.planning.repair.goal import with_values

    if site.file is None:
        return None
    written = settings_of(site.file.text)
    settings = in_force(applied, written)
    of_site = {}
    for edit in differences(settings, written):
        if re.match(OF_SITE, edit.key) and not is_tunable(edit.key):
            of_site[edit.key] = edit.after
    settings = with_values(settings, of_site)
    digest = applied.digest if settings == applied.settings else ""  # of no text
    return AppliedFile(applied.made, digest, settings)


async def stored_copies(store: SnapshotStore, cluster: str) -> list[tuple[str, bytes]]:
    """Names and contents."""
    gate = asyncio.Semaphore(AT_ONCE)

    async def read(name: str) -> tuple[str, bytes]:
        async with gate:
            return name, await read_copy(store, name)

    names = [each.name for each in await store.list(f"{cluster}/") if NAME.fullmatch(each.name)]
    return await asyncio.gather(*(read(name) for name in names if name.endswith(".state")))


def newest_of_cluster(
    copies: SealedCopies,
    private: PrivateKeys,
    trusted: Sequence[bytes] = (),
    operator: str = "",
) -> tuple[str, dict[str, bytes]]:
    """The newest copy of the last machine that managed this cluster: one that was replaced may have
    gone on taking backups. Others may be damaged, or for an earlier key.
    SpecError if there is none.

    `trusted`: the authorities on each host. `operator`: the common name of etcdpilot, or empty.
    """
    opened, errors = [], []
    for name, copy in reversed(copies):
        try:
            files = open_copy(copy, private, name)
            opened.append((rank_of(files), name, files))
        except SpecError as error:
            errors.append(error)
    if not opened:
        raise errors[0]
    opened.sort(key=lambda each: each[0], reverse=True)
    for _, name, files in opened:
        if not trusted or is_accepted(files, trusted, operator):
            return name, files
    raise SpecError(
        f"{opened[0][1]} does not belong to this cluster: its members do not accept the certificate in it.",
        why="Somebody else may have written it, or the CAs were replaced after it was made.",
        remedy=Remedy("If there is no other copy, create new CAs:", Command("pki rescue --new-ca")),
    )


def rank_of(files: Mapping[str, bytes]) -> tuple[int, int, float, int]:
    """Order copies by timeline, by the machine that has made them, and by their last change. The
    time of a change is always after that of the one before, whatever the clock says."""
    state = state_in(files)
    generation, machine = state.read(GENERATION), state.read(CONTROLLER).generation
    changed_at = generation.made.at.timestamp() if generation else 0
    return len(state.read(FORMER)), machine, changed_at, label_of(state).rotation


def is_accepted(found: Mapping[str, bytes], trusted: Sequence[bytes], operator: str) -> bool:
    """Whether most members accept the certificate of etcdpilot in this copy.

    The recovery key is public. With it and write access to the store, an attacker can make a copy
    that contains other authorities.
    """
    from etcdpilot.pki.certificate_parser import chain, key_matches, read_certificate

    certificate, key = found.get("client.crt"), found.get("client.key")
    if not certificate or not key or not key_matches(key, certificate):
        return False
    if operator and read_certificate(certificate).common_name != operator:
        return False
    return 2 * sum(bool(chain(certificate, each)) for each in trusted) > len(trusted)
