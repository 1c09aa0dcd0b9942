"""Upgrade or downgrade all members to another release of etcd."""

from __future__ import annotations

import asyncio
import os
import re
from collections.abc import Sequence
from copy import replace
from pathlib import Path

from etcdpilot.clusterfile.edit import remove_option, set_option, set_source_directory, set_version
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.etcd.etcd_options import available
from etcdpilot.model.etcd.releases import NEWEST, OLDEST_TO_UPGRADE, newest_of
from etcdpilot.model.etcd.v2_api import ENABLE_V2, REMOVED, loses_v2
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.plans.plans import Refusal
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster import Archive, ClusterSpec, Directory, Package, Wheel
from etcdpilot.planning.checks.versions import LEAVE_FROM, releases_on_the_way
from etcdpilot.planning.commands.v2_store import V2Terms
from etcdpilot.releases.automatic import find_release
from etcdpilot.releases.local_binaries import HERE, has_own_directory, named
from etcdpilot.releases.shelf import Shelf
from etcdpilot.workflows.change.interface import Change, ChangeOutcome, CurrentFile
from etcdpilot.workflows.change.purposes import way_to
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.members.v2_store import has_to_end_v2, stages_without_v2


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
