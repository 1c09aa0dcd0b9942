"""Reads the files that were named, and those environment files that belong to them."""

import os
from collections.abc import Iterator, Sequence
from pathlib import Path

from etcdpilot.files.atomic_writes import write_again
from etcdpilot.files.user_files import as_text, read_bytes
from etcdpilot.libs.saved_text import saved_like
from etcdpilot.libs.systemd_files import ServiceUnit
from etcdpilot.lint.starts import read
from etcdpilot.lint.texts import Document
from etcdpilot.lint.unparsed_lines import Unchecked
from etcdpilot.model.errors import SpecError
from etcdpilot.model.inputs import LINTED_FILE

INSTALLED = ("/etc/systemd/", "/lib/systemd/", "/usr/lib/systemd/", "/run/systemd/")


def read_documents(names: Sequence[str]) -> list[Document]:
    """All texts; SpecError for a file that cannot be read."""
    by_file: dict[str, str] = {}  # each file once, however it is spelled
    for name in names:
        by_file.setdefault(os.path.realpath(name), name)
    documents = [_document(name) for name in by_file.values()]
    given = set(by_file)
    for path in [path for document in documents for path in _environment_files(document)]:
        if os.path.realpath(path) in given or not path.is_file():
            continue  # a device or a pipe might never end
        given.add(os.path.realpath(path))
        try:
            documents.append(_document(str(path)))
        except SpecError:
            continue  # it may be readable for root only, or not exist yet
    return documents


def _document(name: str) -> Document:
    saved = read_bytes(name, LINTED_FILE)
    return Document(name, as_text(saved, name), saved)


def _environment_files(unit: Document) -> Iterator[Path]:
    """Where the variables of a unit are: at the path that it names if the unit is installed on this
    machine, else next to the unit. Those of a Compose file must be below its directory."""
    for _, name in read([unit]).named_files if "env_file" in unit.text else ():
        if not name.startswith("/") and ".." not in name:
            yield Path(unit.name).parent / name
    if "[Service]" not in unit.text or unit.name.endswith((".md", ".markdown", ".txt")):
        return
    for name in ServiceUnit([unit.text], Path(unit.name).name).environment_files:
        is_installed = str(Path(unit.name).absolute()).startswith(INSTALLED)
        yield Path(name) if is_installed else Path(unit.name).parent / Path(name).name


def absent_files(documents: Sequence[Document]) -> list[str]:
    """Name the environment files of installed units that provably do not exist."""
    absent = []
    for unit in documents:
        if str(Path(unit.name).absolute()).startswith(INSTALLED):
            for path in _environment_files(unit):
                try:
                    path.stat()
                except FileNotFoundError:
                    absent.append(str(path))
                except OSError, ValueError:
                    continue
    return absent


def unread_overrides(documents: Sequence[Document]) -> Iterator[Unchecked]:
    """Name the files that systemd or Compose reads without being told to."""
    given = {os.path.realpath(each.name) for each in documents}
    for document in documents:
        path = Path(document.name)
        patterns = []
        if path.suffix == ".service":
            folders = [path.parent]
            if str(path.absolute()).startswith(INSTALLED):
                folders += (Path(each, "system") for each in INSTALLED)
            patterns = [(each / f"{path.name}.d", "*.conf") for each in folders]
        elif path.stem in ("compose", "docker-compose"):
            patterns = [(path.parent, f"{path.stem}.override.y*ml")]
        for other in (x for folder, pattern in patterns for x in sorted(folder.glob(pattern))):
            if os.path.realpath(other) not in given:
                given.add(os.path.realpath(other))
                why = f"{other} changes it, and was not read; pass that too"
                yield Unchecked(document.name, 1, why)


def require_unchanged(document: Document) -> None:
    """SpecError unless the file is still as it was read: an editor may have saved it meanwhile."""
    if (
        not Path(document.name).is_file()
        or read_bytes(document.name, LINTED_FILE) != document.saved
    ):
        raise SpecError(
            f"{document.name} has changed since it was read, or is not a regular file. Nothing was written.",
            remedy="Run the same command again, with the path of a file.",
        )


def write_document(document: Document) -> None:
    """Replaces the file, and keeps its mode, its owner, its byte-order mark and its line ends."""
    write_again(Path(document.name).resolve(), saved_like(document.saved, document.text))
