"""Opens a backup store by its URL: a path, `file:///…`, or `s3://bucket/prefix`."""

from __future__ import annotations

import configparser
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, unquote, urlsplit

from etcdpilot.backups.directory import DirectoryStore
from etcdpilot.backups.interface import SnapshotStore
from etcdpilot.backups.object_store import ObjectStore, ObjectStoreOptions
from etcdpilot.files.permissions import require_private
from etcdpilot.files.reading import read_text
from etcdpilot.model.errors import SpecError
from etcdpilot.model.inputs import CREDENTIALS

IN_QUERY = (
    "endpoint",
    "region",
)  # options that are allowed in the URL, because they are not secret


def open_store(url: str, options: Mapping[str, str] | None = None) -> SnapshotStore:
    """Does not connect yet. SpecError if the URL or an option is wrong.

    Options of an object store: `endpoint`, `region`, `ca-file`, `access-key-id`,
    `secret-access-key`, `session-token` and `credentials-file`, a file in the format of the AWS
    tools (`[default]`, `aws_access_key_id`, …) that other users cannot read.
    """
    parts = urlsplit(url)
    match parts.scheme:
        case "s3":
            return _object_store(url, {**_query(parts.query), **(options or {})})
        case "file" if parts.netloc in ("", "localhost"):
            return DirectoryStore(Path(unquote(parts.path)))
        case "":
            return DirectoryStore(Path(url).expanduser())
        case scheme:
            raise SpecError(
                f"{url!r} cannot be used for backups: {scheme!r} is not supported.",
                remedy="Use a directory, such as /var/backups/etcd, or s3://bucket/prefix.",
            )


def _object_store(url: str, given: dict[str, str]) -> ObjectStore:
    parts = urlsplit(url)
    if "@" in parts.netloc:
        raise SpecError(
            f"The URL of the bucket {parts.hostname} contains credentials.",
            remedy=WHERE_CREDENTIALS_GO,
        )
    if not parts.netloc or parts.fragment:
        raise SpecError(
            f"{url!r} does not name a bucket.", remedy="Write it as s3://bucket/prefix."
        )
    settings = ObjectStoreOptions()
    if file := given.pop("credentials-file", None):
        settings = read_credentials(Path(file))
    if ca_file := given.pop("ca-file", None):
        settings = replace(settings, ca_file=Path(ca_file))
    known = {name.replace("_", "-") for name in ("endpoint", "region", *CREDENTIAL_FIELDS)}
    if unknown := sorted(set(given) - known):
        raise SpecError(
            f"{unknown[0]!r} is not an option of an object store. Options: {', '.join(sorted(known))}."
        )
    texts: dict[str, Any] = {name.replace("-", "_"): value for name, value in given.items()}
    settings = replace(settings, **texts)
    return ObjectStore(parts.netloc, unquote(parts.path), settings)


CREDENTIAL_FIELDS = ("access_key_id", "secret_access_key", "session_token")
WHERE_CREDENTIALS_GO = (
    "Write the credentials of the store into a file that only you can read, and set `credentials-file` to its path. "
    "Or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY."
)


def _query(query: str) -> dict[str, str]:
    given = {name: values[-1] for name, values in parse_qs(query, keep_blank_values=True).items()}
    if unknown := sorted(set(given) - set(IN_QUERY)):
        raise SpecError(
            f"{unknown[0]!r} is not allowed in the URL of a store.", remedy=WHERE_CREDENTIALS_GO
        )
    return given


def read_credentials(path: Path) -> ObjectStoreOptions:
    """The section `default` of a credentials file. SpecError if other users can read it."""
    parser = configparser.ConfigParser(interpolation=None)
    try:
        require_private(path, "the credentials")
        parser.read_string(read_text(path, CREDENTIALS))
        section = parser["default"]
    except OSError as error:
        raise SpecError(
            f"The credentials in {path} could not be read.", why=error.strerror or str(error)
        ) from None
    except (configparser.Error, KeyError):
        # The parser's own message could contain a secret.
        raise SpecError(
            f"{path} is not a credentials file.", remedy="It must begin with the line `[default]`."
        ) from None
    fields: dict[str, Any] = {name: section.get(f"aws_{name}", "") for name in CREDENTIAL_FIELDS}
    return ObjectStoreOptions(**fields)
