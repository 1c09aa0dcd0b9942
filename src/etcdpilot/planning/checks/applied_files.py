"""Compares a cluster file with those that were applied before.

A file counts as made from the applied one that it differs least from. If that is not the last one,
the file would take a change back. This also recognizes an old file with new edits.
"""

import re
from collections.abc import Iterable, Iterator
from copy import replace
from itertools import chain

from etcdpilot.model.state.generations import AppliedFile, Authorship, SettingChange, Settings

MOST_CHANGES, MOST_KEYS = 50, 500  # that are remembered: the record must fit into a Secret
# These say nothing about the age of a file. They may differ between machines, and `retire` comes
# and goes with a replacement. `etcd.options` itself is a key only if it is empty.
INCIDENTAL = re.compile(
    r"(hosts|members\[.*\])\.ssh\b.*|hosts\.kubernetes\.(kubeconfig|context)|etcd\.source\b.*"
    r"|members\[.*\]\.retire|etcd\.options"
)
TUNABLE = re.compile(
    r"(etcd|members\[[^]]*\])\.options\.|etcd\.timers|(hosts|members\[[^]]*\])\.service\.(settings|sandbox)"
    r"|hosts\.kubernetes\.(resources|image|node-selector|tolerations)"
)
RETENTION = re.compile(r"backup\.(stream\.)?keep\b")


def differences(before: Settings, after: Settings) -> tuple[SettingChange, ...]:
    """Return each setting whose value differs between two versions of a cluster file."""
    keys = dict.fromkeys((*before, *after))
    pairs = (SettingChange(key, before.get(key), after.get(key)) for key in keys)
    return tuple(each for each in pairs if each.before != each.after)


def essential(changes: Iterable[SettingChange]) -> list[SettingChange]:
    """Drop the changes that say nothing about a file's age, such as those of SSH settings."""
    return [each for each in changes if not INCIDENTAL.fullmatch(each.key)]


def applied_settings(applied: AppliedFile) -> Iterator[Settings]:
    """Yield the settings of each remembered version of the applied file, the newest first."""
    settings = applied.settings
    yield settings
    for changes in reversed(applied.changes):
        merged = settings | {each.key: each.before for each in changes}
        settings = {key: value for key, value in merged.items() if value is not None}
        yield settings


def missing_edits(settings: Settings, applied: AppliedFile) -> tuple[SettingChange, ...]:
    """Return the applied changes that a file with these settings lacks, and so would revert.

    These are the changes since the applied version that is most like the file, and any change of
    backup retention whose old value the file has. Returns none if all are incidental, such as SSH.
    """

    def distance(version: Settings) -> int:
        """Count the essential settings in which an applied version differs from the file."""
        return len(essential(differences(version, settings)))

    origin = min(applied_settings(applied), key=distance)
    since = {each.key for each in differences(origin, applied.settings)}
    # An earlier retention deletes backups, so it counts even if the rest of the file is new.
    for change in chain.from_iterable(applied.changes):
        if RETENTION.match(change.key) and settings.get(change.key) == change.before:
            since.add(change.key)
    missing = tuple(each for each in differences(settings, applied.settings) if each.key in since)
    return missing if essential(missing) else ()


def makes_edits(settings: Settings, edits: Iterable[SettingChange]) -> bool:
    """Tell whether these settings already contain all essential `edits`."""
    return all(settings.get(each.key) == each.after for each in essential(edits))


def after_applying(
    applied: AppliedFile | None, settings: Settings, digest: str, made: Authorship
) -> AppliedFile:
    """Return the record of the applied cluster file, updated with these newly applied settings.

    The oldest changes are dropped to bound its size. `made` replaces the recorded author only if an
    essential setting has changed.
    """
    if applied is None:
        return AppliedFile(made, digest, settings)
    new = differences(applied.settings, settings)
    changes = (*applied.changes, new)[-MOST_CHANGES:] if new else applied.changes
    while len(changes) > 1 and sum(map(len, changes)) > MOST_KEYS:
        changes = changes[1:]
    made = made if essential(new) else applied.made
    return AppliedFile(made, digest, settings, changes, applied.unfinished)


def as_begun(applied: AppliedFile, before: AppliedFile | None) -> AppliedFile:
    """Note the edits since `before` as unfinished. In the first record, those are all options."""
    if before is None:
        complete = {key: value for key, value in applied.settings.items() if not is_tunable(key)}
    else:
        merged = before.settings | {each.key: each.before for each in before.unfinished}
        complete = {key: value for key, value in merged.items() if value is not None}
    return replace(applied, unfinished=differences(complete, applied.settings))


def is_tunable(key: str) -> bool:
    """Tell whether this is an option of etcd or a setting of its service or pod.

    Only a start shows whether etcd runs with a new value.
    """
    return bool(TUNABLE.match(key))


def in_force(applied: AppliedFile, file: Settings) -> Settings:
    """Return the applied settings, without the unfinished edits that the `file` has abandoned.

    Such a change may have failed. An option that was corrected since is as untried as any other
    edit, so it has its former value too.
    """
    settings: dict[str, str | None] = {**applied.settings}
    for edit in applied.unfinished:
        value = file.get(edit.key)
        if value == edit.before or (value != edit.after and is_tunable(edit.key)):
            settings[edit.key] = edit.before
        elif edit.key.endswith(".retire"):  # a move that is taken back retires the new member
            settings[edit.key] = value
    return {key: value for key, value in settings.items() if value is not None}


def edit_lines(edits: Iterable[SettingChange]) -> Iterator[str]:
    """Yield the changes of settings as `-` and `+` lines, as in a diff."""
    for each in edits:
        for sign, value in (("-", each.before), ("+", each.after)):
            if value is not None:
                yield f"{sign} {each.key}: {value}" if value else f"{sign} {each.key}"
