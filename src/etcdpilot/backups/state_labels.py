"""Ties backups to the state: a manifest and a copy of the state say which CAs they belong to."""

from collections.abc import Collection
from copy import replace
from hashlib import sha256
from itertools import takewhile

from etcdpilot.backups.catalogue import StoredBackups
from etcdpilot.backups.keyring import Keyring
from etcdpilot.backups.lineage import Lineage, timeline_of
from etcdpilot.libs.snapshot.origins import StateLabel
from etcdpilot.libs.snapshot.snapshot_values import Manifest
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import AUTHORITIES, GENERATION, NEXT_AUTHORITIES, RETIRED_AUTHORITIES


def label_of(state: StateFolder, recovery_key: str = "") -> StateLabel:
    present, coming, retired = (
        {state.read(family[name]) or b"" for name in state.names(family) if name.endswith(".crt")}
        for family in (AUTHORITIES, NEXT_AUTHORITIES, RETIRED_AUTHORITIES)
    )
    generation, own = state.read(GENERATION), Lineage.of(state)
    ended = takewhile(lambda end: not end.may_run, reversed(own.ends[-2:]))
    return StateLabel(
        timeline=own.head or "0",
        generation=generation.number if generation else 0,
        rotation=2 * len(retired) + len(coming),
        cas=short_digest(b"".join(sorted(b"".join(each.split()) for each in present | coming))),
        recovery_key=short_digest(recovery_key.encode()),
        follows="--".join(end.timeline for end in ended),
    )


def short_digest(content: bytes) -> str:
    return sha256(content).hexdigest()[:12] if content else ""


def with_origin(
    manifest: Manifest, keyring: Keyring, later_ids: Collection[str] | None = None
) -> Manifest:
    """Add what the state knows to a new manifest. An outdated state gives `later_ids`, which the
    hosts have told it. It is not copied, and neither is one that a command is changing."""
    state, own = keyring.state, Lineage.of(keyring.state)
    manifest = replace(manifest, lineage=own.name_for(manifest.cluster_id, later_ids or ()))
    if state is None or timeline_of(manifest) != own.head:
        return manifest
    generation = state.read(GENERATION)
    is_copied = later_ids is None and generation is not None and bool(generation.parts)
    label = label_of(state, keyring.recovery_key if is_copied else "")
    return replace(manifest, restored_from=own.ends, state=label)


def successors(stored: StoredBackups) -> set[str]:
    """Name the timelines that have replaced that of the state, also those without a backup."""
    later, head = stored.attribution.later_timelines, stored.attribution.own.head
    labels = filter(None, map(StateLabel.in_name, stored.files))
    for label in sorted(labels, key=lambda each: each.version):
        if label.follows and {head, *later}.intersection(label.follows.split("--")):
            later.add(label.timeline)
    return later


def newest_label(stored: StoredBackups) -> StateLabel | None:
    """Return the newest version of this cluster's state that a manifest or a copy names."""
    attribution = stored.attribution
    timelines = {attribution.own.head, *successors(stored)}
    if len(attribution.heads) == 1:  # --lineage may have chosen another side of a fork
        timelines |= {*attribution.relatives, *attribution.own.timelines} & {*attribution.heads}
    labels = (*(each.state for each in stored.manifests), *map(StateLabel.in_name, stored.files))
    own = (each for each in labels if each and each.timeline in timelines)
    # A manifest from within a change does not announce the copy that is stored right after it.
    return max(own, key=lambda each: (each.version, bool(each.recovery_key)), default=None)


def has_former_cas(state: StateFolder, stored: StoredBackups) -> bool:
    newest = newest_label(stored)
    return newest is not None and newest.replaces_cas_of(label_of(state))
