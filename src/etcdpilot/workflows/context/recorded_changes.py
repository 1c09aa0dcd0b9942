"""Opens the chains of a cluster, for whoever reads, writes or prunes them."""

from pathlib import Path

from etcdpilot.backups.store_interface import SnapshotStore
from etcdpilot.backups.stream.chains import Chains
from etcdpilot.backups.stream.segments import SegmentKeys
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import RECORDING


def chains_in(store: SnapshotStore, cluster: str, root: Path | None) -> Chains:
    """`root`: the state directory, which knows where the newest chain ends."""
    noted = StateFolder(root).read(RECORDING) if root is not None else None
    return Chains(store, cluster, SegmentKeys(store.keyring), noted)
