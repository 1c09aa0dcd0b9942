"""Completes members, backups and codes when the user presses TAB.

It must be fast, so it does not use the network and does not check the cluster file.
"""

from pathlib import Path
from typing import Any

import click
from click.shell_completion import CompletionItem

from etcdpilot.console.selecting.cluster_selection import default_state, find_file
from etcdpilot.files.user_files import read_text
from etcdpilot.model.errors import EtcdpilotError


def complete_members(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
    _, cluster = cluster_file(ctx)
    members = cluster.get("members")
    names = [each.get("name") for each in members or () if isinstance(each, dict)]
    return [name for name in names if isinstance(name, str) and name.startswith(incomplete)]


def complete_backups(
    ctx: click.Context, param: click.Parameter, incomplete: str
) -> list[CompletionItem]:
    """Backups in the state directory, and files."""
    path, cluster = cluster_file(ctx)
    found = ["latest"]
    name = cluster.get("name")
    if path is not None and isinstance(name, str):
        folder = default_state(path, name) / "backups" / name
        found += sorted((each.stem for each in folder.glob("*.db")), reverse=True)
    names = [CompletionItem(each) for each in found if each.startswith(incomplete)]
    return [CompletionItem(incomplete, type="file"), *names]


def complete_codes(ctx: click.Context, param: click.Parameter, incomplete: str) -> list[str]:
    from etcdpilot.model.codes.codes import EXPLANATIONS

    return [name for name in EXPLANATIONS if name.startswith(incomplete.upper())]


def cluster_file(ctx: click.Context) -> tuple[Path | None, dict[str, Any]]:
    """The path and the contents of the cluster file. Empty if it cannot be read."""
    import yaml

    from etcdpilot.libs.yaml_text import read_document

    root = ctx.find_root()
    named = ctx.params.get("own_file") or root.params.get("file")
    try:
        path = Path(named) if named else find_file()
        found = read_document(read_text(path))
    except EtcdpilotError, OSError, yaml.YAMLError:
        return None, {}
    return path, found if isinstance(found, dict) else {}
