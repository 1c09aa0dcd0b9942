"""Compares a cluster file with those that were applied before, and explains to a machine that its
state or its file is outdated."""

import re
from collections.abc import Iterable, Iterator, Sequence
from copy import replace
from itertools import chain

from etcdpilot.model.advice import INDENT, Command, Remedy, mention
from etcdpilot.model.edits import SpecEdit
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.state.generations import (
    MEMBERS,
    OTHERS,
    AppliedFile,
    Authorship,
    Generation,
    Outdatedness,
    SettingChange,
    Settings,
)

THIS_COPY = Command("state take-over --this-copy")
# With other values of these keys, etcdpilot may not find the members, or cannot log in.
HOW_TO_REACH = ("members", "tls", "auth", "hosts")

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


def outdated_state(
    wanted: ClusterSpec, own: Generation | None, newest: Generation, differing: Sequence[str]
) -> Outdatedness:
    """Explain that this state is older than the hosts' generation, and how to get the new one.

    `differing` names the parts of the state that differ. It is empty if the change has not ended.
    """
    has = f"generation {own.number}" if own else "an earlier one"
    if own is not None and own.number >= newest.number:
        has = "another one"
    why = f"The hosts have generation {newest.number} ({newest.made}). This state has {has}."
    if named := tuple(each for each in differing if each != OTHERS):
        why += f" They differ in {listed(named)}."
    elif not differing:
        why += " That change is not finished."
    is_shared = wanted.state is not None and bool(wanted.state.signed_by)
    remedy = way_to_newer_version(newest) if is_shared else way_to_newer_state(wanted, newest)
    if wanted.abilities.follows_manager and differing:
        remedy = Remedy(
            "The cluster was restored from another machine. To take its state from the nodes again:",
            SpecEdit("adopted.cluster-id", newest.cluster_ids[-1]),
        )
    return Outdatedness(
        f"The state of {wanted.name} {'in the store' if is_shared else 'on this machine'} is outdated.",
        why,
        remedy,
        misleads=list(differing) != [OTHERS],
        may_have_moved=not differing or MEMBERS in differing,
    )


def missing_passwords(wanted: ClusterSpec, newest: Generation) -> Outdatedness:
    """Explain that this machine lacks the state with the users' passwords, and how to get it."""
    return Outdatedness(
        f"This machine lacks the state of {wanted.name}.",
        "It has the passwords of users, which cannot be read from the hosts. The hosts have "
        f"generation {newest.number} ({newest.made}).",
        way_to_newer_state(wanted, newest),
        misleads=not wanted.encrypted,
        may_have_moved=False,
    )


def way_to_newer_state(wanted: ClusterSpec, newest: Generation) -> Remedy:
    """Advise how to get the newest state from the machine that made it, or to take over."""
    host = newest.made.host
    from_backup = Remedy(
        "If that machine is lost, take over with the copy in the newest backup:",
        Command("state take-over --decrypt-with FILE"),
    )
    return Remedy(
        f"Export the state on {host}, and import it here:",
        Command("state export FILE", remark=f"on {host}"),
        Command("state import FILE"),
        from_backup if wanted.backup and wanted.backup.recovery_key else "",
        "If the newer state is lost for good, take over with what this machine has:",
        THIS_COPY,
    )


def way_to_newer_version(newest: Generation) -> Remedy:
    """Advise how to bring a shared state in a store back to its newest version.

    Unless the applied file shows that the newest change used the store, it also says how to import
    the state from the machine that made it.
    """
    was_shared = newest.file is not None and "state.signed-by" in newest.file.settings
    unshared = (
        f"If {newest.made.host} made that change with a state directory of its own, run {mention('state export FILE')} "
        f"there, with a cluster file without the section `state`. Then run {mention('state import FILE')} here. If that "
        f"machine has used the store since, run {mention('state import DIR/before-sharing-1')} there, where DIR is its "
        "state directory."
    )
    return Remedy(
        f"If the store was rolled back, run this on {newest.made.host}, which has the newer state:",
        Command("state revert"),
        "If somebody has gone back to an earlier version, find the newer one, and put it back:",
        Command("state history"),
        Command("state revert VERSION"),
        "" if was_shared else unshared,
        "To go on with the state that is in the store:",
        THIS_COPY,
    )


def outdated_file(
    name: str, applied: AppliedFile, edits: Sequence[SettingChange], *, can_revert: bool = True
) -> Outdatedness:
    """Explain that the cluster file would revert applied changes, and how to update it."""
    revert = Remedy(
        "If you want to revert these changes:",
        Command("plan --allow-revert"),
        Command("apply --allow-revert"),
    )
    return Outdatedness(
        f"{name} is older than the cluster file that was applied last.",
        f"It would revert changes up to this one: {applied.made}.",
        Remedy(way_to_newer_file(name, edits), revert if can_revert else ""),
        misleads=any(each.key.startswith(HOW_TO_REACH) for each in edits),
        may_have_moved=any(each.key.startswith(("members", "hosts")) for each in edits),
    )


def way_to_newer_file(name: str, edits: Sequence[SettingChange]) -> Remedy:
    """Advise to pull the newer cluster file, or to make these edits by hand."""
    return Remedy(
        f"Get the newer file, for example with git pull. Or make this edit in {name}:",
        *(f"{INDENT}{line}" for line in edit_lines(edits)),
    )


# Compares a cluster file with those that were applied before.
#
# A file counts as made from the applied one that it differs least from. If that is not the last
# one, the file would take a change back. This also recognizes an old file with new edits.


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
