"""Upgrade or downgrade all members to another release of etcd."""

from __future__ import annotations

import asyncio
import os
import re
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from etcdpilot.clusterfile.edit import set_option, set_source_directory, set_version
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.etcd.etcd_options import available
from etcdpilot.model.etcd.releases import OLDEST_TO_UPGRADE, recommended
from etcdpilot.model.etcd.v2_api import ENABLE_V2, loses_v2
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.spec.cluster import Archive, ClusterSpec, Directory, Package, Wheel
from etcdpilot.planning.checks.versions import releases_on_the_way
from etcdpilot.releases.local_binaries import HERE, has_own_directory
from etcdpilot.workflows.execute import Change, ChangeOutcome, CurrentFile
from etcdpilot.workflows.opening import ClusterContext


def upgrades(wanted: ClusterSpec, target: Version, directory: str | None) -> tuple[Version, ...]:
    """The releases to upgrade to, one after the other. Only the last one if etcdpilot cannot find
    the others itself."""
    now = wanted.version
    if (
        directory is not None
        or now is None
        or now.line < OLDEST_TO_UPGRADE
        or not finds_releases(wanted)
    ):
        return (target,)
    way = releases_on_the_way(now, target)
    # It may be a release on the way whose upgrade was interrupted.
    may_be_unfinished = now.line < target.line and now == recommended(now)
    return (now, *way) if may_be_unfinished else way


def upgrade_through(way: Sequence[Version], directory: str | None) -> Change:
    """One stage for each release."""
    first, *later = way

    async def next_release(context: ClusterContext, outcome: ChangeOutcome) -> Change:
        return upgrade_through(later, directory)

    stage = upgrade_to(str(first), directory)
    return replace(stage, command=f"upgrade {way[-1]}", then=next_release if later else None)


def upgrade_to(version: str, directory: str | None) -> Change:
    """`directory` contains the release, for clusters that take etcd from a directory. Members on
    this machine need none if `up` has chosen their etcd: then the release is found, too."""

    async def edit(file: CurrentFile) -> str:
        text = file.text
        if directory is not None:
            named = seen_from(file.folder, directory)
        elif file.wanted.abilities.runs_binaries_in_place and file.wanted.version != Version.parse(
            version
        ):
            named = await asyncio.to_thread(find_directory, file.wanted, Version.parse(version))
        else:
            named = None
        if named is not None:
            text = set_source_directory(text, named, **file.place)
        text = set_version(text, version, **file.place)
        if would_lose_v2(file.wanted, Version.parse(version)):
            text = set_option(text, ENABLE_V2, "true", **file.place)
        return text

    return Change(f"upgrade {version}", edit=edit)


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
    from etcdpilot.releases.automatic import find_release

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


def complete_release(text: str, wanted: ClusterSpec, directory: str | None) -> str:
    """The release itself, or for `3.6` the one in `directory`, or the newest one that is known.
    Raises SpecError for anything else."""
    from etcdpilot.model.etcd.releases import NEWEST, RECOMMENDED
    from etcdpilot.releases.local_binaries import named

    text = text.removeprefix("v")
    if re.fullmatch(r"\d+\.\d+\.\d+", text):
        return text
    lines = {f"{major}.{minor}": newest for (major, minor), newest in RECOMMENDED.items()}
    found = lines.get(text)
    if found is None:
        newest = (Command("upgrade {}", each) for each in sorted(NEWEST))
        raise SpecError(
            f"{text!r} is not a known release of etcd." if text else "Name the release to install.",
            why=f"The cluster file of {wanted.name} has etcd {wanted.version}."
            if wanted.version
            else "",
            remedy=Remedy("These are the newest releases:", *newest),
        )
    if directory is not None and (there := named(directory).version).line == found.line:
        return str(there)
    if wanted.version is not None and wanted.version.line == found.line:
        return str(max(found, wanted.version))
    return str(found)
