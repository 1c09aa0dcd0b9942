"""The files of this machine that decide what the steps of a plan do, besides their own text.

A saved plan is approved together with these files, as they were when it was made. Files with
passwords are not among them: others could guess a password with its digest.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.cluster import Archive, Directory
from etcdpilot.model.errors import StalePlanError
from etcdpilot.releases.local_binaries import PROGRAMS

if TYPE_CHECKING:
    from etcdpilot.model.cluster import ClusterSpec


def digests_of_files(file: Path, wanted: ClusterSpec) -> dict[str, str]:
    """Their SHA-256; empty for a missing file."""
    return {title: digest(path) for title, path in files_of(file, wanted)}


def files_of(file: Path, wanted: ClusterSpec) -> Iterator[tuple[str, Path]]:
    """With titles for messages, because their paths may differ on the machine that applies the
    plan."""
    yield "the cluster file", file
    for consumer in wanted.consumers:
        if consumer.template:
            yield f"the template of {consumer.title}", Path(consumer.template)
    if isinstance(wanted.source, Directory):
        for name in PROGRAMS:
            yield f"the program {name}", Path(wanted.source.path) / name
    if isinstance(wanted.source, Archive) and not wanted.source.sha256:
        from etcdpilot.releases.archives import SUMS, local_path

        folder = wanted.source.url.rpartition("/")[0].replace("{version}", str(wanted.version))
        if sums := local_path(f"{folder}/{SUMS}"):
            yield "the checksum of etcd's archive", sums


def digest(path: Path) -> str:
    try:
        with path.open("rb") as file:
            return hashlib.file_digest(file, "sha256").hexdigest()
    except FileNotFoundError:
        return ""


def require_same_files(then: Mapping[str, str], now: Mapping[str, str]) -> None:
    """StalePlanError if one of them has changed since the plan was made."""
    for title, before in then.items():
        if now.get(title) != before:
            raise StalePlanError(
                "The saved plan is out of date. Nothing was done.",
                why=f"Since it was made, {title} has changed.",
                remedy=Remedy("Create a new plan and check it:", Command("plan --out plan.json")),
            )
