"""Upgrade or downgrade all members to another release of etcd."""

import asyncio
import os
import re
from collections.abc import Sequence
from copy import replace
from pathlib import Path
from typing import TYPE_CHECKING

from etcdpilot.applying.v2_data import v2_data_of
from etcdpilot.backups.export_lines import Pair, read_line
from etcdpilot.clusterfile.edit import remove_option, set_option, set_source_directory, set_version
from etcdpilot.files.user_files import opened, read_lines
from etcdpilot.hosts.data_directory.v2_store import is_in_wal
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import ClusterFailed, SpecError
from etcdpilot.model.etcd.etcd_options import available
from etcdpilot.model.etcd.releases import NEWEST, OLDEST_TO_UPGRADE, newest_of
from etcdpilot.model.etcd.v2_api import ENABLE_V2, REMOVED, V2Content, loses_v2
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.inputs import EXPORT_LINE
from etcdpilot.model.knowledge import Known
from etcdpilot.model.plans.plans import Plan, Refusal
from etcdpilot.model.reports.clearance import Clearance
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster_spec import Archive, ClusterSpec, Directory, Package, Wheel
from etcdpilot.model.steps.step_facts import DataEffect
from etcdpilot.planning.checks.version_checks import LEAVE_FROM, releases_on_the_way
from etcdpilot.planning.commands.v2_store_plan import V2Copies, V2Terms, drop_plan, forgetting_plan
from etcdpilot.releases.automatic import find_release
from etcdpilot.releases.local_binaries import HERE, has_own_directory, named
from etcdpilot.releases.named_releases import Shelf
from etcdpilot.workflows.change.change_interface import Change, ChangeOutcome, CurrentFile, Goal
from etcdpilot.workflows.change.planning_input import look, record_identity
from etcdpilot.workflows.change.purposes import way_to
from etcdpilot.workflows.context.cluster_context import ClusterContext

if TYPE_CHECKING:
    from etcdpilot.etcd.core_client import CoreClient

# The default of 3.6. With that of 3.5, ten times as many log entries would have to be written.
SNAPSHOT_COUNT = ("snapshot-count", "10000")
AT_ONCE = 64


def upgrades(wanted: ClusterSpec, target: Version, shelf: Shelf) -> tuple[Version, ...]:
    """The releases to upgrade to, one after the other. Only the last one if etcdpilot cannot find
    the others itself, and the user has named no others. Refused if the `shelf` lacks one."""
    now = wanted.version
    has_others = bool(shelf.releases) if shelf.given else finds_releases(wanted)
    if now is None or now.line < OLDEST_TO_UPGRADE or not has_others:
        return (target,)
    newest = shelf.newest if shelf.given else newest_of
    if shelf.given:
        require_whole_way(now, target, shelf)
    way = releases_on_the_way(now, target, newest)
    # It may be a release on the way whose upgrade was interrupted.
    may_be_unfinished = now.line < target.line and now == newest(now.line)
    return (now, *way) if may_be_unfinished else way


def require_whole_way(now: Version, target: Version, shelf: Shelf) -> None:
    """Before the first member changes, so that the upgrade does not end halfway."""
    lines = [(now.major, minor) for minor in range(now.minor + 1, target.minor)]
    missing = [f"{major}.{minor}" for major, minor in lines if not shelf.newest((major, minor))]
    for line, (needed, _) in LEAVE_FROM.items():
        if max(now, shelf.newest(line) or now) < needed and target.line > line:
            name = f"{line[0]}.{line[1]}"
            missing = [each for each in missing if each != name] + [f"{name} ({needed} or newer)"]
    if shelf.directory_of(target) is None:
        missing.append(str(target))
    if missing:
        raise Refusal(
            f"The upgrade from etcd {now} to {target} also needs etcd {listed(tuple(sorted(missing)))}.",
            f"The directories have {listed(tuple(str(each) for each, _ in sorted(shelf.releases)))}.",
            "Unpack each missing release into a directory of its own, and name that with a further --etcd-dir.",
            "I19",
        ).error


def upgrade_through(
    wanted: ClusterSpec, way: Sequence[Version], shelf: Shelf, terms: V2Terms
) -> Change:
    """One stage for each release. Before 3.6, further stages end the v2 API."""
    command, now = f"upgrade {way[-1]}", wanted.version
    ends_v2 = passes_end_of_v2(wanted, way[-1])
    if ends_v2 and now is not None and way[0] != now and is_one_step(now, way[0]):
        way = (now, *way)  # its last restarts may be unfinished
    stages: list[Change] = []
    for before, release in zip((now, *way), way, strict=False):
        if ends_v2 and before and before.line < REMOVED <= release.line:
            stages += stages_without_v2(command, terms) if is_one_step(before, release) else ()
        is_present = release == now and release != way[-1]
        stage = upgrade_to(str(release), shelf.directory_of(release))
        stage = Change(command) if is_present else replace(stage, command=command)
        stages.append(replace(stage, applies=way_to(release, last=way[-1])))
    if len(stages) > 1:
        stages[0] = rehearsing(stages[0], way)
    return in_sequence(stages)


def passes_end_of_v2(wanted: ClusterSpec, target: Version) -> bool:
    now = wanted.version
    return now is not None and now.line < REMOVED <= target.line and has_to_end_v2(wanted)


def is_one_step(now: Version, target: Version) -> bool:
    return releases_on_the_way(now, target) == (target,)


def in_sequence(stages: Sequence[Change]) -> Change:
    first, *later = stages

    async def following(context: ClusterContext, outcome: ChangeOutcome) -> Change:
        return in_sequence(later)

    return replace(first, then=following if later else None)


def rehearsing(stage: Change, way: Sequence[Version]) -> Change:
    """An option that a later release does not have is reported before anything changes."""

    async def edit(file: CurrentFile) -> str:
        text = remove_option(file.text, ENABLE_V2, file.place)
        for release in way:
            text = set_version(text, str(release), file.place)
        return await stage.edit(file) if stage.edit else file.text

    return replace(stage, edit=edit)


def upgrade_to(version: str, directory: str | None) -> Change:
    """`directory` contains the release, for clusters that take etcd from a directory. Members on
    this machine need none if `up` has chosen their etcd: then the release is found, too."""

    async def edit(file: CurrentFile) -> str:
        text = file.text
        if directory is not None:
            named = seen_from(file.place.folder, directory)
        elif file.wanted.abilities.runs_binaries_in_place and file.wanted.version != Version.parse(
            version
        ):
            named = await asyncio.to_thread(find_directory, file.wanted, Version.parse(version))
        else:
            named = None
        if named is not None:
            text = set_source_directory(text, named, file.place)
        if not available(ENABLE_V2, Version.parse(version)) and has_to_end_v2(file.wanted):
            # If members still serve the API, the plan is refused.
            text = remove_option(text, ENABLE_V2, file.place)
        text = set_version(text, version, file.place)
        if would_lose_v2(file.wanted, Version.parse(version)):
            text = set_option(text, ENABLE_V2, "true", file.place)
        return text

    return Change(f"upgrade {version}", edit=edit, applies=way_to(Version.parse(version)))


def would_lose_v2(wanted: ClusterSpec, target: Version) -> bool:
    """Whether a member serves the v2 API by default now, and needs the option from `target` on.
    Members that have the option themselves keep their value."""
    now = wanted.version
    return (
        now is not None
        and available(ENABLE_V2, target)
        and any(loses_v2(dict(member.options), now, target) for member in wanted.members)
    )


def find_directory(wanted: ClusterSpec, version: Version) -> str:
    """Find or download a release for the members on this machine. Raises SpecError if a user has
    chosen their etcd."""
    if has_own_directory(wanted):
        assert isinstance(wanted.source, Directory)
        raise SpecError(
            f"{wanted.name} runs the etcd that you have chosen, in {wanted.source.path}.",
            remedy=Remedy(
                f"Name the directory that contains etcd {version}:",
                Command("upgrade {} --etcd-dir DIRECTORY", version),
            ),
        )
    return str(find_release(version, HERE).directory)


def finds_releases(wanted: ClusterSpec) -> bool:
    """Whether every release of etcd can be had where the cluster file says."""
    match wanted.source:
        case Package() | Wheel():
            return False
        case Archive(url=url):
            return "{version}" in url
        case _:
            return not has_own_directory(wanted)


def seen_from(folder: str, directory: str) -> str:
    """Convert a path relative to the current directory into one for a cluster file in `folder`."""
    if Path(directory).is_absolute() or directory.startswith("~"):
        return directory
    path = os.path.abspath(directory)  # noqa: PTH100 - links stay as they were typed
    return os.path.relpath(path, folder) if os.path.commonpath((path, folder)) == folder else path


def complete_release(text: str, wanted: ClusterSpec, shelf: Shelf) -> str:
    """The release itself, or for `3.6` the one on the `shelf`, or the newest one that is known.
    Raises SpecError for anything else."""
    text = text.removeprefix("v")
    if re.fullmatch(r"\d+\.\d+\.\d+", text):
        return text
    line = re.fullmatch(r"(\d{1,4})\.(\d{1,4})", text)
    found = newest_of((int(line[1]), int(line[2]))) if line else None
    if found is None:
        newest = (Command("upgrade {}", each) for each in sorted(NEWEST))
        raise SpecError(
            f"{text!r} is not a known release of etcd." if text else "Name the release to install.",
            why=f"The cluster file of {wanted.name} has etcd {wanted.version}."
            if wanted.version
            else "",
            remedy=Remedy("These are the newest releases:", *newest),
        )
    if shelf.given:
        there = (
            shelf.newest(found.line)
            if shelf.releases
            else named(shelf.given[0], for_hosts=True).version
        )
        if there is not None and there.line == found.line:
            return str(there)
    if wanted.version is not None and wanted.version.line == found.line:
        return str(max(found, wanted.version))
    return str(found)


# The stages of an upgrade that end the v2 API, right before etcd 3.6.
#
# Each finds out what is left to do, so all of them can be repeated. The cluster file keeps
# `enable-v2: false` until it names 3.6: that tells a later run that they may be unfinished.


def has_to_end_v2(wanted: ClusterSpec) -> bool:
    return wanted.serves_v2 or has_option(wanted, ENABLE_V2)


def has_option(wanted: ClusterSpec, name: str) -> bool:
    return any(name in dict(member.options) for member in wanted.members)


def stages_without_v2(command: str, terms: V2Terms) -> tuple[Change, ...]:
    exported = read_export(terms.export) if terms.export else frozenset()

    async def drop(context: ClusterContext) -> Plan:
        inputs = await look(context, record_identity(context))
        content = await whole_store(context)
        copies = V2Copies()
        if content is not None and terms.drop:
            copies = await copies_of(content, exported, context.connection.client())
        clearance = Clearance(DataEffect.DROPS_V2_STORE) if terms.drop else None
        return replace(drop_plan(inputs, content, copies, terms), clearance=clearance)

    return (
        Change(command, plan=drop, goal=Goal.KEEP_HEALTHY),
        Change(command, edit=turn_off),
        Change(command, plan=forget_entries, goal=Goal.KEEP_HEALTHY),
    )


async def whole_store(context: ClusterContext) -> V2Content | None:
    from etcdpilot.observing.keys.v2_store_reader import (
        hidden_on_hosts,
        how_to_log_in,
        read_v2_store,
    )

    hidden = hidden_on_hosts(context.wanted, context.hosts)
    content = await read_v2_store(context.connection, hidden)
    if content is not None and content.is_current and content.logins is None:
        raise ClusterFailed(
            "The users of the v2 API cannot be listed.",
            why="etcd 3.6 does not start while there are any.",
            remedy=how_to_log_in(),
        )
    return content


def read_export(path: str) -> frozenset[tuple[bytes, bytes]]:
    """Its keys with their values. It may be incomplete: only what it has counts as copied."""
    with opened(path) as file:
        texts = read_lines(file, path, EXPORT_LINE)
        lines = (read_line(text, number, path) for number, text in texts if text.strip())
        return frozenset((line.key, line.value) for line in lines if isinstance(line, Pair))


async def copies_of(
    content: V2Content, exported: frozenset[tuple[bytes, bytes]], client: CoreClient
) -> V2Copies:
    pairs = ((node.key.encode(), (node.value or "").encode()) for node in content.keys)
    missing: list[tuple[bytes, bytes]] = []

    async def compare() -> None:
        for key, value in pairs:
            if [each.value for each in (await client.kv.range(key)).kvs] != [value]:
                missing.append((key, value))

    await asyncio.gather(*(compare() for _ in range(AT_ONCE)))
    missing.sort()
    return V2Copies(
        tuple(key.decode() for key, _ in missing),
        tuple(key.decode() for key, value in missing if (key, value) not in exported),
    )


async def turn_off(file: CurrentFile) -> str:
    if not file.wanted.serves_v2:
        return file.text
    text = file.text
    if not has_option(file.wanted, SNAPSHOT_COUNT[0]):
        text = set_option(text, *SNAPSHOT_COUNT, file.place)
    return set_option(remove_option(text, ENABLE_V2, file.place), ENABLE_V2, "false", file.place)


async def forget_entries(context: ClusterContext) -> Plan:
    inputs = await look(context, record_identity(context))
    names = []
    for name in sorted(context.wanted.names):
        found = await v2_data_of(name, context.wanted, context.hosts, context.clock)
        names += [name] if isinstance(found, Known) and is_in_wal(found.value) else []
    return forgetting_plan(inputs, tuple(names))
