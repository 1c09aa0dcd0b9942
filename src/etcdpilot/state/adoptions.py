"""Keeps the cluster file that `adopt` has printed, until a change records it as applied.

`adopt` cannot know where that file and its state will be. So the copy is in the user's own folder.
"""

from contextlib import suppress
from pathlib import Path

from etcdpilot.files.atomic_writes import write_private
from etcdpilot.files.permissions import make_directory
from etcdpilot.state.directory import state_home


def path_of(name: str, cluster_id: str) -> Path:
    """Return the place of the copy for this cluster."""
    return state_home() / "adopted" / f"{name}-{cluster_id}.yaml"


def keep_adopted(name: str, cluster_id: str, text: str) -> None:
    """Keep the text that describes a cluster as it was found. Raise OSError if that fails."""
    path = path_of(name, cluster_id)
    make_directory(path.parent)
    write_private(path, text.encode())


def adopted_text(name: str, cluster_id: str) -> str | None:
    """Return what `adopt` has printed on this machine, or None."""
    with suppress(OSError, UnicodeDecodeError):
        return path_of(name, cluster_id).read_text()
    return None


def forget_adopted(name: str, cluster_id: str) -> None:
    """Delete the copy, because it no longer describes the cluster."""
    with suppress(OSError):
        path_of(name, cluster_id).unlink()
