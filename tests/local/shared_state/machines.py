"""Machines with a clone of one cluster file each. No command here needs a host."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path
from typing import Any
from unittest import mock

import yaml

from etcdpilot.libs.envelope.age_keys import new_identity, public_key_of
from etcdpilot.state.directory import LockedState, StateFolder
from etcdpilot.state.lock import locked
from etcdpilot.state.record_types import file_record
from etcdpilot.state.records import IDENTITY, Identity
from etcdpilot.state.shared_store import RecordVault
from etcdpilot.workflows.context.cluster_file import read_file
from etcdpilot.workflows.context.shared_places import records_of
from lab.support.local.commands import Ended, Folder

CA_KEY = b"-----BEGIN PRIVATE KEY-----\nthe key of the CA\n-----END PRIVATE KEY-----\n"
RECORDS = {
    "authorities/ca.key": CA_KEY,
    "passwords/web": b"the password of web\n",
    "backup-key.txt": b"the key of backups",
}
CLUSTER = {
    "name": "prod",
    "etcd": {"version": "3.5.37"},
    "members": [{"name": "etcd-0", "host": "127.0.0.1"}],
}


class Machine:
    def __init__(self, path: Path) -> None:
        path.mkdir()
        self.file, self.key, self.root = (
            path / "cluster.yaml",
            path / "key",
            path / ".etcdpilot/prod",
        )
        self.key.write_text(new_identity())
        self.public = public_key_of(self.key.read_text())
        self.variables = {
            "ETCDPILOT_DECRYPT_WITH": str(self.key),
            "ETCDPILOT_ACTOR": path.name,
            "XDG_CACHE_HOME": str(path / "cache"),
            "AWS_EC2_METADATA_DISABLED": "true",
        }
        self.folder = Folder.at(path, **self.variables)

    def run(self, *words: str, **more: Any) -> Ended:
        return self.folder.run(*words, **more)

    def build(self) -> None:
        """A state directory, as a first `apply` leaves it."""
        with locked(StateFolder(self.root), "apply", datetime.now(UTC)) as state:
            state.write(IDENTITY, Identity("prod", "token", "1", (), formed=True))
            for name, content in RECORDS.items():
                state.write(file_record(name), content)

    def edit(self, **keys: Any) -> None:
        """Of the section `state`. None deletes one."""
        document = yaml.safe_load(self.file.read_text()) if self.file.exists() else dict(CLUSTER)
        section = document.get("state", {}) | {x.replace("_", "-"): y for x, y in keys.items()}
        document["state"] = {name: each for name, each in section.items() if each is not None}
        self.file.write_text(yaml.safe_dump(document))

    def pull(self, other: Machine) -> Machine:
        shutil.copy(other.file, self.file)
        return self

    def store(self) -> RecordVault:
        """As a new process has it."""
        with mock.patch.dict("os.environ", self.variables):
            store = records_of(read_file(self.file)[0], self.root)
            assert store.vault.identities
        return store

    def state(self) -> StateFolder:
        return StateFolder(self.root, self.store())

    @contextmanager
    def locked(self, command: str = "apply") -> Iterator[LockedState]:
        with locked(self.state(), command, datetime.now(UTC)) as state:
            yield state

    def write(self, name: str, content: bytes | None) -> None:
        with self.locked() as state:
            state.write(file_record(name), content)

    def read(self, name: str) -> bytes | None:
        store = self.store()
        assert store.problem() is None, store.problem()
        return store.read(name)


def team_in(folder: Path, **store: str) -> tuple[Machine, Machine]:
    """The first has shared its state, and the second has only the cluster file."""
    first, second = Machine(folder / "first"), Machine(folder / "second")
    first.build()
    first.edit(
        **store or {"store": str(folder / "store")}, encrypt_to=[first.public, second.public]
    )
    first.run("state", "share", "--yes")
    return first, second.pull(first)
