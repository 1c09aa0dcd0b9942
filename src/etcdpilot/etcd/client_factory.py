"""`etcdpilot.connect`: a client that is configured by etcdctl's environment variables."""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, TypedDict

from etcdpilot.etcd.core_client import TIMEOUT_SECONDS
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.transport.channels import Tls
from etcdpilot.model.errors import SpecError

if TYPE_CHECKING:
    from etcdpilot.etcd.asyncio_client import Client
    from etcdpilot.etcd.sync_client import SyncClient

type Endpoints = str | Endpoint | Iterable[str | Endpoint]
LOCAL = "127.0.0.1:2379"


class Settings(TypedDict):
    """Arguments for a client."""

    endpoints: Endpoints
    tls: Tls | None
    user: str | None
    password: str


def connect(
    endpoints: Endpoints | None = None,
    *,
    tls: Tls | None = None,
    user: str | None = None,
    password: str | None = None,
    timeout: float = TIMEOUT_SECONDS,
) -> Client:
    """A client of the cluster that etcdctl would reach: `async with etcdpilot.connect() as etcd:`.

    Missing arguments come from ETCDCTL_ENDPOINTS, ETCDCTL_CACERT, ETCDCTL_CERT, ETCDCTL_KEY and
    ETCDCTL_USER, which `etcdpilot env` prints. The default endpoint is 127.0.0.1:2379. The rest is
    as for `etcdpilot.Client`."""
    from etcdpilot.etcd.asyncio_client import Client

    return Client(**settings_of(os.environ, endpoints, tls, user, password), timeout=timeout)


def connect_sync(
    endpoints: Endpoints | None = None,
    *,
    tls: Tls | None = None,
    user: str | None = None,
    password: str | None = None,
    timeout: float = TIMEOUT_SECONDS,
) -> SyncClient:
    """The same for programs without asyncio: `with etcdpilot.connect_sync() as etcd:`."""
    from etcdpilot.etcd.sync_client import SyncClient

    return SyncClient(**settings_of(os.environ, endpoints, tls, user, password), timeout=timeout)


def settings_of(
    environment: Mapping[str, str],
    endpoints: Endpoints | None,
    tls: Tls | None,
    user: str | None,
    password: str | None,
) -> Settings:
    """The given arguments, completed from the environment. Raises SpecError if a file cannot be
    read."""
    if environment.get("ETCDCTL_INSECURE_SKIP_TLS_VERIFY", "").lower() in ("1", "t", "true"):
        raise SpecError(
            "ETCDCTL_INSECURE_SKIP_TLS_VERIFY is set, but the client always checks certificates.",
            remedy="Unset it, and name the CA certificate in ETCDCTL_CACERT.",
        )
    if tls is None:
        tls = _tls_of(environment)
    named, _, secret = environment.get("ETCDCTL_USER", "").partition(":")
    if user is None and named:
        user = named
        password = password or secret
    if user:
        password = password or environment.get("ETCDCTL_PASSWORD", "")
    return {
        "endpoints": endpoints or environment.get("ETCDCTL_ENDPOINTS") or LOCAL,
        "tls": tls,
        "user": user,
        "password": password or "",
    }


def _tls_of(environment: Mapping[str, str]) -> Tls | None:
    names = ("ETCDCTL_CACERT", "ETCDCTL_CERT", "ETCDCTL_KEY")
    paths = [environment.get(name) or None for name in names]
    if not any(paths):
        return None
    try:
        return Tls.from_files(*paths)
    except OSError as error:
        given = (name for name in names if environment.get(name))
        name = next(each for each in given if Path(environment[each]) == Path(error.filename))
        raise SpecError(
            f"The file in {name} cannot be read: {error.strerror}.",
            why=str(error.filename),
            remedy=f"Correct {name}, or unset it.",
        ) from None
