"""Compares a cluster file with those that were applied before.

A file counts as made from the applied one that it differs least from. If that is not the last one,
the file would take a change back. This also recognizes an old file with new edits.
"""

import re
from collections.abc import Iterable, Iterator

from etcdpilot.model.state.generations import AppliedFile, Authorship, SettingChange, Settings

MOST_CHANGES, MOST_KEYS = 50, 500  # that are remembered: the record must fit into a Secret
# These say nothing about the age of a file. They may differ between machines, and `retire` comes
# and goes with a replacement. `etcd.options` itself is a key only if it is empty.
INCIDENTAL = re.compile(
    r"(hosts|members\[.*\])\.ssh\b.*|hosts\.kubernetes\.(kubeconfig|context)|etcd\.source\b.*"
    r"|members\[.*\]\.retire|etcd\.options"
)
RETENTION = re.compile(r"backup\.(stream\.)?keep\b")


def differences(before: Settings, after: Settings) -> tuple[SettingChange, ...]:
    keys = dict.fromkeys((*before, *after))
    found = (SettingChange(key, before.get(key), after.get(key)) for key in keys)
    return tuple(each for each in found if each.before != each.after)


def essential(changes: Iterable[SettingChange]) -> list[SettingChange]:
    return [each for each in changes if not INCIDENTAL.fullmatch(each.key)]


def applied_settings(applied: AppliedFile) -> Iterator[Settings]:
    """The newest first."""
    settings = applied.settings
    yield settings
    for changes in reversed(applied.changes):
        merged = settings | {each.key: each.before for each in changes}
        settings = {key: value for key, value in merged.items() if value is not None}
        yield settings


def missing_edits(settings: Settings, applied: AppliedFile) -> tuple[SettingChange, ...]:
    """What the file with these settings needs to take nothing back."""
    origin = min(applied_settings(applied), key=lambda x: len(essential(differences(x, settings))))
    since = {each.key for each in differences(origin, applied.settings)}
    # An earlier retention deletes backups, so it counts even if the rest of the file is new.
    of_retention = (x for changes in applied.changes for x in changes if RETENTION.match(x.key))
    since |= {each.key for each in of_retention if settings.get(each.key) == each.before}
    missing = tuple(each for each in differences(settings, applied.settings) if each.key in since)
    return missing if essential(missing) else ()


def makes_edits(settings: Settings, edits: Iterable[SettingChange]) -> bool:
    return all(settings.get(each.key) == each.after for each in essential(edits))


def after_applying(
    applied: AppliedFile | None, settings: Settings, digest: str, made: Authorship
) -> AppliedFile:
    if applied is None:
        return AppliedFile(made, digest, settings)
    new = differences(applied.settings, settings)
    changes = (*applied.changes, new)[-MOST_CHANGES:] if new else applied.changes
    while len(changes) > 1 and sum(map(len, changes)) > MOST_KEYS:
        changes = changes[1:]
    return AppliedFile(made if essential(new) else applied.made, digest, settings, changes)


def edit_lines(edits: Iterable[SettingChange]) -> Iterator[str]:
    """As in a diff."""
    for each in edits:
        for sign, value in (("-", each.before), ("+", each.after)):
            if value is not None:
                yield f"{sign} {each.key}: {value}" if value else f"{sign} {each.key}"
