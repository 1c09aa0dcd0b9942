"""Opens a backup store by its URL: a path, `file:///…`, `s3://…`, `gs://…` or `az://…`."""

from collections.abc import Mapping
from copy import replace
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, unquote, urlsplit

from etcdpilot.backups.directory import DirectoryStore
from etcdpilot.backups.interface import SnapshotStore
from etcdpilot.backups.keyring import Keyring
from etcdpilot.backups.object_store import ObjectStore
from etcdpilot.backups.providers import PROVIDERS, ObjectStoreOptions, Provider
from etcdpilot.files.permissions import require_private
from etcdpilot.files.user_files import read_text
from etcdpilot.model.errors import SpecError
from etcdpilot.model.inputs import CREDENTIALS

IN_QUERY = ("endpoint", "region", "account")  # allowed in the URL, because they are not secret
SECRETS = ("access-key-id", "secret-access-key", "session-token")


def open_store(
    url: str, options: Mapping[str, str] | None = None, keyring: Keyring | None = None
) -> SnapshotStore:
    """Does not connect yet. SpecError if the URL or an option is wrong.

    Options of an object store: `endpoint`, `region`, `account`, `ca-file`, `access-key-id`,
    `secret-access-key`, `session-token` and `credentials-file`, a file in the provider's format
    that other users cannot read.
    """
    store = _store_at(url, options or {})
    store.keyring = keyring or Keyring()
    return store


def _store_at(url: str, options: Mapping[str, str]) -> SnapshotStore:
    parts = urlsplit(url)
    match parts.scheme:
        case scheme if scheme in PROVIDERS:
            return _object_store(url, PROVIDERS[scheme], options)
        case "file" if parts.netloc in ("", "localhost"):
            return DirectoryStore(Path(unquote(parts.path)))
        case "":
            return DirectoryStore(Path(url).expanduser())
        case scheme:
            raise SpecError(
                f"{url!r} cannot be used for backups: {scheme!r} is not supported.",
                remedy="Use a directory, such as /var/backups/etcd, or s3://bucket/prefix, gs://bucket/prefix or "
                "az://container/prefix.",
            )


def _object_store(url: str, provider: Provider, options: Mapping[str, str]) -> ObjectStore:
    parts, word = urlsplit(url), provider.bucket_word
    if "@" in parts.netloc:
        raise SpecError(
            f"The URL of the {word} {parts.hostname} contains credentials.",
            remedy=provider.how_to_log_in,
        )
    given = {**_query(parts.query, provider), **options}
    if not parts.netloc or parts.fragment:
        raise SpecError(
            f"{url!r} does not name a {word}.",
            remedy=f"Write it as {provider.scheme}://{word}/prefix.",
        )
    settings = ObjectStoreOptions()
    if file := given.pop("credentials-file", None):
        settings = read_credentials(Path(file), provider)
    if ca_file := given.pop("ca-file", None):
        settings = replace(settings, ca_file=Path(ca_file))
    known = sorted((*IN_QUERY, *SECRETS))
    if unknown := sorted(set(given) - set(known)):
        raise SpecError(
            f"{unknown[0]!r} is not an option of an object store. Options: {', '.join(known)}."
        )
    texts: dict[str, Any] = {name.replace("-", "_"): value for name, value in given.items()}
    return ObjectStore(parts.netloc, unquote(parts.path), replace(settings, **texts), provider)


def _query(query: str, provider: Provider) -> dict[str, str]:
    given = {name: values[-1] for name, values in parse_qs(query, keep_blank_values=True).items()}
    if unknown := sorted(set(given) - set(IN_QUERY)):
        raise SpecError(
            f"{unknown[0]!r} is not allowed in the URL of a store.", remedy=provider.how_to_log_in
        )
    return given


def read_credentials(path: Path, provider: Provider) -> ObjectStoreOptions:
    """SpecError if other users can read the file."""
    try:
        require_private(path, "the credentials")
        return provider.parse_credentials(read_text(path, CREDENTIALS))
    except OSError as error:
        raise SpecError(
            f"The credentials in {path} could not be read.", why=error.strerror or str(error)
        ) from None
    except ValueError as error:
        raise SpecError(f"{path} is not a credentials file.", remedy=str(error)) from None
