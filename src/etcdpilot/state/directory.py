"""The state directory of a cluster: `.etcdpilot/<name>/`, 0700, kept out of version control.

It contains the keys of the authorities, the client certificate of etcdpilot, the cluster token, the
journal and the lock. Only its owner can read these files.
"""

from __future__ import annotations

import json
import os
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict
from pathlib import Path
from typing import Any

from etcdpilot.files.permissions import (
    make_directory,
    make_private_directory,
    others_can_make,
    require_trusted,
)
from etcdpilot.files.writing import write_private
from etcdpilot.libs.identifiers import plain_hex
from etcdpilot.libs.values import dataclass
from etcdpilot.model.bootstrap import ResolvedBootstrap
from etcdpilot.model.errors import SpecError
from etcdpilot.model.last_run import LastRun, last_run_document, read_last_run
from etcdpilot.model.rotation import Rotation
from etcdpilot.state.rotation import (
    FOLDER,
    NEXT,
    beside_place,
    is_there,
    read_rotation,
    signing_place,
)

IDENTITY = "identity.json"
ISSUED = "issued.json"
MACHINES = "machines.json"
FORMER = "former.json"
LEFT = "left-machines.json"
ADDRESSES = "addresses.json"
BOOTSTRAP = "bootstrap.json"
LAST_RUNS = "last-runs.json"
CONTROLLER = "controller.json"
ISSUED_KEPT = 1000
IGNORE = ".gitignore"
WHAT = "The state directory"


@dataclass(frozen=True, slots=True)
class Identity:
    """The token, and the IDs that etcd computes from it. Recorded before they are used."""

    cluster: str
    token: str
    cluster_id: str
    member_ids: tuple[tuple[str, str], ...]
    formed: bool
    tried: tuple[str, ...] = ()  # SHA-256 of the tokens of failed first starts

    def name_of(self, member: str) -> str:
        """The name of the member if `member` is its ID. Otherwise `member` itself."""
        names = {plain_hex(number): name for name, number in self.member_ids}
        return names.get(plain_hex(member), member)


@dataclass(frozen=True, slots=True)
class KeptPair:
    """A certificate and its key, both PEM."""

    certificate: str
    key: str


class StateFolder:
    """Created with the first write. Refused if other users could change it, because its
    certificates decide who is trusted.
    """

    def __init__(self, root: Path) -> None:
        require_trusted(root, WHAT, there=root.is_dir())
        if others_can_make(root):
            # Create it now. Otherwise, another user could, and we would trust the files in it.
            make_private_directory(root, WHAT)
        self.root = root
        self._deferred: dict[str, bytes] | None = None
        self._afterwards: list[Callable[[], None]] = []

    def defer_records(self) -> None:
        """From now on, keep records about the cluster in memory, until `write_deferred`.

        A change that the user declines then leaves the state directory as it was.
        """
        self._deferred = {}

    def write_deferred(self) -> None:
        """Write what was kept in memory; later records are written at once again."""
        deferred, self._deferred = self._deferred or {}, None
        for name, content in deferred.items():
            self._write_content(name, content)
        while self._afterwards:
            self._afterwards.pop(0)()

    def when_written(self, write: Callable[[], None]) -> None:
        """Call `write` when records are written: now, or once the user has agreed."""
        if self._deferred is None:
            write()
        else:
            self._afterwards.append(write)

    def _write_record(self, name: str, value: object) -> None:
        self._write_content(name, json.dumps(value, indent=1).encode())

    def _write_content(self, name: str, content: bytes) -> None:
        if self._deferred is not None:
            self._deferred[name] = content
            return
        place = self.root / name
        if place.is_file() and place.read_bytes() == content:
            return
        self.make()
        write_private(place, content)

    def _read_record(self, name: str) -> Any:
        """FileNotFoundError when there is none, ValueError when it is damaged."""
        if self._deferred is not None and name in self._deferred:
            return json.loads(self._deferred[name])
        return json.loads((self.root / name).read_bytes())

    def __repr__(self) -> str:
        return f"StateFolder({str(self.root)!r})"

    @property
    def journal(self) -> Path:
        return self.root / "journal.jsonl"

    @property
    def lock(self) -> Path:
        return self.root / "lock"

    @property
    def backups(self) -> Path:
        """Backups before steps that cannot be undone, and all backups without another store."""
        return self.root / "backups"

    @property
    def operator_certificate(self) -> Path:
        return self.root / "client.crt"

    @property
    def operator_key(self) -> Path:
        return self.root / "client.key"

    @property
    def _new_operator(self) -> Path:
        return self.root / "client.new.json"

    @property
    def client_ca(self) -> Path:
        """The authorities that clients must trust."""
        return self.root / "ca.crt"

    def remove_unused(self, made: Sequence[Path]) -> None:
        """Remove the directories that were `made` for the lock, if nothing else is in them. The
        lock must still be held."""
        if made and {each.name for each in self.root.iterdir()} <= {self.lock.name, IGNORE}:
            for name in (IGNORE, self.lock.name):
                (self.root / name).unlink(missing_ok=True)
            with suppress(OSError):  # another cluster has its state directory beside it
                for each in made:
                    each.rmdir()

    def make(self) -> None:
        """Create the directory. Raises SpecError if that is not possible."""
        try:
            make_private_directory(self.root, WHAT)
            ignore = self.root / IGNORE
            if not ignore.exists():
                ignore.write_text("*\n")
        except OSError as error:
            raise SpecError(
                f"The state directory {self.root} cannot be created.",
                why=f"{error.strerror}: {error.filename}",
                remedy="Choose a directory that you can write to, with --dir (for up) or --state.",
            ) from error

    @property
    def was_restored(self) -> bool:
        """Whether the cluster had another identity before a restore or a recovery."""
        return (self.root / FORMER).exists()

    def identity(self) -> Identity | None:
        """The recorded identity, or None. Raises SpecError if the file is damaged."""
        path = self.root / IDENTITY
        try:
            found = self._read_record(IDENTITY)
            ids = tuple((str(name), str(value)) for name, value in found["member_ids"])
            tried = tuple(str(each) for each in found.get("tried", ()))
            return Identity(
                found["cluster"],
                found["token"],
                found["cluster_id"],
                ids,
                bool(found["formed"]),
                tried,
            )
        except FileNotFoundError:
            return None
        except (ValueError, KeyError, TypeError) as error:
            raise damaged(
                path, f"It does not contain the identity of a cluster: {error}."
            ) from error

    def write_identity(self, identity: Identity) -> None:
        document = {
            "cluster": identity.cluster,
            "token": identity.token,
            "cluster_id": identity.cluster_id,
            "member_ids": [list(pair) for pair in identity.member_ids],
            "formed": identity.formed,
        }
        if identity.tried:
            document["tried"] = list(identity.tried)
        self._write_record(IDENTITY, document)

    def machines(self) -> list[dict[str, Any]]:
        """The members of the cluster file that was applied last, as documents. Empty before the
        first `apply`."""
        return self._documents(MACHINES)

    def write_machines(self, machines: list[dict[str, Any]]) -> None:
        self._write_record(MACHINES, machines)

    def left_machines(self) -> list[dict[str, Any]]:
        """Of members that were removed while their hosts could not be reached, so that etcd is
        still installed there."""
        return self._documents(LEFT)

    def write_left_machines(self, machines: list[dict[str, Any]]) -> None:
        if machines or self.left_machines():
            self._write_record(LEFT, machines)

    def _documents(self, name: str) -> list[dict[str, Any]]:
        try:
            found = self._read_record(name)
        except (FileNotFoundError, ValueError):
            return []
        return found if isinstance(found, list) else []

    def last_runs(self) -> dict[str, LastRun]:
        """The last run of each member, by name. Empty if nothing is recorded."""
        try:
            found = self._read_record(LAST_RUNS)
            return {str(name): read_last_run(fields) for name, fields in found.items()}
        except (FileNotFoundError, ValueError, KeyError, TypeError, AttributeError):
            return {}

    def write_last_runs(self, runs: Mapping[str, LastRun]) -> None:
        documents = {name: last_run_document(run) for name, run in sorted(runs.items())}
        self._write_record(LAST_RUNS, documents)

    def authority(self, name: str) -> KeptPair | None:
        """The authority that signs now, which during a rotation depends on its phase."""
        return self.pair_at(signing_place(self.root, name))

    def authority_beside(self, name: str) -> KeptPair | None:
        """The second authority that is trusted during a rotation."""
        place = beside_place(self.root, name)
        return self.pair_at(place) if place else None

    def authorities(self) -> tuple[str, ...]:
        names = {
            path.stem for folder in (FOLDER, NEXT) for path in (self.root / folder).glob("*.crt")
        }
        return tuple(sorted(name for name in names if is_there(signing_place(self.root, name))))

    def rotation(self) -> Rotation | None:
        """An unfinished rotation; SpecError if its file is damaged."""
        return read_rotation(self.root)

    def write_authority(self, name: str, pair: KeptPair) -> None:
        """Writes the key first, because a certificate without its key would look complete."""
        self.write_pair(self.root / "authorities" / name, pair)

    def key_hashes(self) -> tuple[tuple[str, str], ...]:
        """Fingerprints of issued leaves and the SHA-256 of their key files; the keys themselves are
        not kept."""
        try:
            found = json.loads((self.root / ISSUED).read_text())
            return tuple((str(fingerprint), str(digest)) for fingerprint, digest in found)
        except (FileNotFoundError, ValueError, TypeError):
            return ()

    def note_keys(self, hashes: tuple[tuple[str, str], ...]) -> None:
        """Recorded before the files are written to the host, to detect a pair that does not
        match."""
        together = (*self.key_hashes(), *hashes)[-ISSUED_KEPT:]
        write_private(self.root / ISSUED, json.dumps(together).encode())

    def addresses(self) -> dict[str, tuple[str, str]]:
        """For members with an `interface:`, by name: the interface and its address, as read on the
        host."""
        try:
            found = self._read_record(ADDRESSES)
            return {
                str(name): (str(interface), str(address))
                for name, (interface, address) in found.items()
            }
        except (FileNotFoundError, ValueError, TypeError, AttributeError):
            return {}

    def write_addresses(self, addresses: Mapping[str, tuple[str, str]]) -> None:
        self._write_record(ADDRESSES, dict(addresses))

    def bootstrap(self) -> ResolvedBootstrap | None:
        """The result of discovery or DNS for the first start, or None."""
        try:
            found = self._read_record(BOOTSTRAP)
            peers = tuple((str(name), str(own), str(known)) for name, own, known in found["peers"])
            return ResolvedBootstrap(
                found["of"], found["url"], found["token"], peers, bool(found["listed"])
            )
        except (FileNotFoundError, ValueError, KeyError, TypeError):
            return None

    def write_bootstrap(self, resolved: ResolvedBootstrap) -> None:
        self._write_record(BOOTSTRAP, asdict(resolved))

    def operator(self) -> KeptPair | None:
        pair = self.pair_at(self.root / "client")
        return self.operator_to_write() or pair

    def write_operator(self, pair: KeptPair, client_ca: str) -> None:
        """Replace certificate and key together. If the process is killed in between, the new pair
        is still in a separate file, which `operator` reads."""
        self.make()
        write_private(self.client_ca, client_ca.encode())
        write_private(self._new_operator, json.dumps([pair.certificate, pair.key]).encode())
        self.finish_operator()

    def finish_operator(self) -> None:
        """Write both files of a new pair. Completes the change if an earlier run was killed. The
        lock must be held."""
        if pair := self.operator_to_write():
            self.write_pair(self.root / "client", pair)
            self._new_operator.unlink()

    def operator_to_write(self) -> KeptPair | None:
        try:
            return KeptPair(*json.loads(self._new_operator.read_bytes()))
        except FileNotFoundError:
            return None

    def pair_at(self, stem: Path) -> KeptPair | None:
        """The pair STEM.crt and STEM.key, or None if one is missing."""
        certificate, key = stem.with_name(stem.name + ".crt"), stem.with_name(stem.name + ".key")
        if not (certificate.exists() and key.exists()):
            return None
        return KeptPair(text_of(certificate), text_of(key))

    def write_pair(self, stem: Path, pair: KeptPair) -> None:
        self.make()
        make_directory(stem.parent)
        write_private(stem.with_name(stem.name + ".key"), pair.key.encode())
        write_private(stem.with_name(stem.name + ".crt"), pair.certificate.encode())


def text_of(path: Path) -> str:
    """The text of a certificate or a key. Raises SpecError if it is damaged."""
    try:
        text = path.read_text("utf-8")
    except UnicodeDecodeError as error:
        raise damaged(path, f"Byte {error.start} is not text.") from None
    if not text.strip():
        raise damaged(path, "It is empty.")
    if text.count("-----BEGIN ") != text.count("-----END "):
        raise damaged(path, "Its end is missing.")
    return text


def damaged(path: Path | str, why: str) -> SpecError:
    """The error for a damaged file that can only be restored from a copy."""
    return SpecError(
        f"{path} is damaged.",
        why=why,
        remedy="Import it from a file that `etcdpilot state export` wrote. This does not change the cluster:\n"
        "    etcdpilot state import FILE",
    )


def state_root(file_folder: Path, cluster: str) -> Path:
    """The default state directory, next to the cluster file."""
    return file_folder.absolute() / ".etcdpilot" / cluster


def state_home() -> Path:
    """The directory of the user for clusters without a cluster file."""
    home = os.environ.get("XDG_STATE_HOME") or str(Path.home() / ".local" / "state")
    return Path(home) / "etcdpilot"
