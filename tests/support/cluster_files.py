"""Loads cluster files without the cache, and whoever may write to them."""

from copy import replace
from pathlib import Path

from etcdpilot.clusterfile.load import load
from etcdpilot.clusterfile.loaded import Loaded
from etcdpilot.files.user_files import folder_of, read_text
from etcdpilot.model.inputs import CLUSTER_FILE


def load_file(path: str | Path) -> Loaded:
    """Load the file at `path`. Raises SpecError if it cannot be read, or with all its problems."""
    text = read_text(Path(path), replace(CLUSTER_FILE, trusted_as=""))
    return load(text, Path(path).name, str(folder_of(Path(path))))
