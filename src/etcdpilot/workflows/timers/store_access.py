"""What a timer needs from this environment to reach the stores of backups and of the state."""

import os
from collections.abc import Mapping
from pathlib import Path

from etcdpilot.backups.object_store import ObjectStore
from etcdpilot.backups.providers import PROVIDERS, provider_of
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.shared_state_settings import KEYS_VARIABLE
from etcdpilot.workflows.context.backup_stores import stores_of

STORE_VARIABLES = tuple(
    name for each in PROVIDERS.values() for name in (*each.secrets, *each.settings)
)


def is_secret(name: str) -> bool:
    return any(name in each.secrets for each in PROVIDERS.values())


def store_variables(wanted: ClusterSpec, environment: Mapping[str, str]) -> dict[str, str]:
    """Endpoint, region and role, and the keys unless they are in a file. For a shared state also
    the files of the private keys."""
    names: list[str] = []
    of_state = (wanted.state.place,) if wanted.state else ()
    for each in (*(wanted.backup.stores if wanted.backup else ()), *of_state):
        if provider := provider_of(each.store):
            names += () if "credentials-file" in dict(each.options) else provider.secrets
            names += provider.settings
    found = {name: environment[name] for name in names if environment.get(name)}
    if wanted.state is not None and environment.get(KEYS_VARIABLE):
        files = filter(None, environment[KEYS_VARIABLE].split(os.pathsep))
        found[KEYS_VARIABLE] = os.pathsep.join(str(Path(each).absolute()) for each in files)
    return found


async def require_store_credentials(wanted: ClusterSpec, root: Path) -> None:
    """SpecError if there are no keys, and no role gives any."""
    for store in stores_of(wanted, root):
        if isinstance(store, ObjectStore):
            await store.require_credentials()
