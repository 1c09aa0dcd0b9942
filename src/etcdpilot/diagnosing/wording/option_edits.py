"""Advises to change options in the user's own terms: the file, the line and the spelling."""

from __future__ import annotations

__lazy_modules__ = [
    "etcdpilot.model.reports.starts",
    "etcdpilot.model.state.installed",
    "etcdpilot.model.spec.containers",
]

import re
from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING

from etcdpilot.model.advice import Act, Command, Remedy, instruct
from etcdpilot.model.edits import EditTarget, FileEdit, MemberEdit
from etcdpilot.model.facts import Fix
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.starts import MemberLocation
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.containers import Engine
from etcdpilot.model.spec.managers import Manager
from etcdpilot.model.state.installed import FileRole, InstalledMember, StartFile

if TYPE_CHECKING:
    from etcdpilot.lint.installed_files import Changes

OF_PACKAGES = ("/lib/", "/usr/")
DROP_IN = "/etc/systemd/system/{}.d/zz-options.conf"  # systemd reads them in the order of names
NO_VARIABLES = re.compile(
    r"^( +)environment: *\n(?!(?: *(?:#.*)?\n)*\1(?: *-| +[^ #\n]))", re.MULTILINE
)


def installed_as(member: str | MemberLocation, evidence: ClusterEvidence) -> InstalledMember | None:
    """Find the files of a member. A name that two of them have, as after a copy, finds none."""
    if isinstance(member, str):
        matches = [each for each in evidence.installed if each.name == member]
    else:
        matches = [
            x for x in evidence.installed if (x.host, x.where) == (member.host, member.where)
        ]
    return matches[0] if len(matches) == 1 else None


def target_of(member: InstalledMember | MemberLocation) -> EditTarget:
    return EditTarget(member.name, member.host, member.where)


def edits_for_options(
    member: InstalledMember | None, changes: Changes, *, is_guess: bool = False
) -> tuple[FileEdit, ...] | None:
    """Return None if the member's files are not known, or not understood."""
    if member is None or not member.files or member.has_unknown_options:
        return None
    from etcdpilot.lint.installed_files import MemberFiles  # few commands need it

    changed = MemberFiles(member.files).with_options(changes)
    return tuple(file_edits(member, changed.files, is_guess=is_guess)) if changed else None


def change_options(
    member: InstalledMember | None, changes: Changes, *, is_guess: bool = False
) -> Fix:
    """Set these options, and remove those whose value is None. If the member's files are not
    known or not understood, the remedy is a sentence without edits."""
    edits = edits_for_options(member, changes, is_guess=is_guess)
    if edits is not None:
        return Fix(*edits)
    tasks = tuple(
        f"remove `{name}`" if value is None else f"set `{name}={value}`"
        for name, value in changes.items()
    )
    return Fix(f"In {member.where if member else 'its options'}, {listed(tasks)}.")


def restart_with(changes: Changes, evidence: ClusterEvidence, *names: str) -> Fix:
    """Change these members, or all. The fix is empty unless their files were read."""
    members = [x for x in evidence.installed if x.files and (x.name in names or not names)]
    change = Fix(*(change_options(each, changes) for each in members))
    return rolling_change(members, change) if change else change


def with_same_data(member: InstalledMember, changed: Sequence[StartFile]) -> tuple[StartFile, ...]:
    """Keep a container on its data: a corrected `data-dir` or `name` would lead elsewhere."""
    from etcdpilot.lint.installed_files import MemberFiles

    engine = member.engine
    if not (engine and engine.folders and member.seen.data_folders) or engine.is_bitnami:
        return tuple(changed)
    old, new = MemberFiles(member.files), MemberFiles(changed)
    starts = (old.in_force, new.in_force)
    if len({x and (x.value("data-dir") or x.value("name")) for x in starts}) == 1:
        return tuple(changed)
    return tuple((new.with_options({"data-dir": engine.folders[0].path}) or old).files)


def with_places(advice: str, changes: Changes, evidence: ClusterEvidence, *names: str) -> Remedy:
    """Show on one member where options belong whose values a person must choose."""
    members = (x for x in evidence.installed if x.files and (x.name in names or not names))
    member = next(members, None)
    return Remedy(advice, change_options(member, changes).by_hand if member and changes else None)


def file_edits(
    member: InstalledMember, changed: Sequence[StartFile], *, is_guess: bool = False
) -> Iterator[FileEdit]:
    """An update of a package would overwrite its unit, so those changes go into a drop-in."""
    before = {each.path: each.text for each in member.files}
    after = {each.path: each.text for each in changed}
    drop_in = DROP_IN.format(member.where)
    for old, new in zip(member.files, changed, strict=True):
        if old != new and old.role is FileRole.COMPOSE:  # it refuses a key without a value
            after[old.path] = NO_VARIABLES.sub("", new.text)
        if old != new and old.role is FileRole.UNIT and old.path.startswith(OF_PACKAGES):
            del after[old.path]
            lines = (after.get(drop_in, "[Service]").rstrip("\n"), *overrides(old.text, new.text))
            after[drop_in] = "\n".join(lines) + "\n"
    for path, text in after.items():
        if text != before.get(path):
            yield FileEdit(target_of(member), path, before.get(path), text, is_guess)


def overrides(old_text: str, new_text: str) -> Iterator[str]:
    """Yield the lines of a drop-in that give the old unit the options of the new one."""
    from etcdpilot.libs.systemd_files import ServiceUnit, unit_settings
    from etcdpilot.rendering.unit_quoting import quoted

    old, new = ServiceUnit([old_text]), ServiceUnit([new_text])
    for key, one, other in (("UnsetEnvironment", old, new), ("Environment", new, old)):
        words = [x for x in one.words("Environment") if x not in other.words("Environment")]
        yield from (f"{key}={quoted(word)}" for word in words)
    if old.setting("ExecStart") != new.setting("ExecStart"):
        yield "ExecStart="
        yield from (line[0] for _, line in unit_settings(new_text) if line["name"] == "ExecStart")


def rolling_change(members: Sequence[InstalledMember], change: Fix) -> Fix:
    """Word a change of members that work: its edits, and their restart, once for all of them."""
    first = members[0]
    if first.engine or first.manager.is_outside_systemd:
        restarts = (
            with_edits(each.manager, change.facts.about(each).edits).on(each.name)
            for each in members
        )
        return Fix(change, "Then, one at a time:", *restarts)
    if not first.log.unit:
        pace = instruct("Change one member at a time. The kubelet restarts it.", Act.RESTART)
        return Fix(pace, change)
    restart = Command.shell(
        "systemctl daemon-reload && systemctl restart {}", first.log.unit
    ).doing(Act.RESTART)
    return Fix(change, "Then restart, one member at a time:", restart)


def with_edits(manager: Manager, edits: Iterable[MemberEdit]) -> Remedy:
    """Word how a member gets to run with its edited files.

    A container without a Compose file gets its exact `docker run`, if all of that is known.
    """
    steps = manager.with_changes
    if not isinstance(manager, Engine) or manager.service or manager.unkept:
        return steps
    command = recreation(manager, [each for each in edits if isinstance(each, FileEdit)])
    return Remedy(command, *steps.lines()[1:]) if command else steps


def recreation(engine: Engine, edits: Sequence[FileEdit]) -> Command | None:
    """Return the command that creates a container again, if it changes nothing but these edits."""
    from etcdpilot.rendering.container_runs import run_arguments

    if engine.service:
        return engine.up if engine.is_reproduced else None
    if not (engine.is_reproduced and edits):
        return None
    removal = (
        engine.on_its_image(engine.stop)
        .plus("&& {} rm {}", engine.program, engine.unit)
        .doing(Act.RESTART)
    )
    arguments = run_arguments(edits[-1].after)
    return removal.plus("&& {} run -d --name {} {}", engine.program, engine.unit, arguments)
