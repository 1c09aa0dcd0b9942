"""Finds what `destroy` has left of earlier clusters with this name. They were not lost."""

from collections.abc import Iterator, Mapping
from contextlib import suppress

from etcdpilot.backups.lineage import Lineage
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.store import RecordDirectory, RecordsInMemory

ARCHIVE = "destroyed"  # next to the state directories of other clusters


async def destroyed_lineages(wanted: ClusterSpec, state: StateFolder) -> list[Lineage]:
    """Return the lineages of the clusters with this name that were destroyed on purpose."""
    folders = (state.root.parent / ARCHIVE).glob(f"{wanted.name}-*")
    states = [StateFolder(folder, RecordDirectory(folder)) for folder in folders]
    with suppress(EtcdpilotError):  # what cannot be read proves no purpose
        if wanted.abilities.holds_state:
            retired = await retired_secrets(state)
        else:
            retired = list(retired_versions(state)) if state.places.is_shared else []
        states += (StateFolder(state.root, RecordsInMemory(state.root, x)) for x in retired)
    return [Lineage.of(each) for each in states]


def retired_versions(state: StateFolder) -> Iterator[Mapping[str, bytes]]:
    """Yield the records of each version of a shared state that `destroy` has pinned."""
    from etcdpilot.state.shared_store import RecordVault

    assert isinstance(state.store, RecordVault)
    present = state.store.sight().stored
    for version in present.versions if present else ():
        if version.is_pinned and (document := state.store.vault.kept(version)):
            yield document.contents


async def retired_secrets(state: StateFolder) -> list[Mapping[str, bytes]]:
    """Return the records in each Secret that `destroy` has renamed."""
    from etcdpilot.state.secret_store import RecordSecret, contents_of

    assert isinstance(state.store, RecordSecret)
    secret = state.store.secret
    labels = ",".join(f"{key}={value}" for key, value in secret.labels.items())
    secrets = await secret.api.list(secret.kind, secret.namespace, labels=labels)
    start = f"{secret.name}-{ARCHIVE}-"
    return [contents_of(each) for each in secrets if each["metadata"]["name"].startswith(start)]
