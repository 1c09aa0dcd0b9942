"""Reads the Secrets that a cluster file names: certificates from cert-manager, and the login for a
backup store. They are always in the namespace of the cluster."""

from __future__ import annotations

import asyncio
import base64
from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING

from etcdpilot.files.atomic_writes import write_private
from etcdpilot.files.permissions import make_private_directory
from etcdpilot.hosts.cluster_hosts import kube_of
from etcdpilot.kube.interface import SECRET
from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.spec.given import secret_of
from etcdpilot.state.store import RecordDirectory

if TYPE_CHECKING:
    from etcdpilot.model.spec.cluster import ClusterSpec
    from etcdpilot.model.spec.pods import PodsSpec

LOGIN = {"AWS_ACCESS_KEY_ID": "access-key-id", "AWS_SECRET_ACCESS_KEY": "secret-access-key"}
TOKEN, STORE_CA = "AWS_SESSION_TOKEN", "ca.crt"


async def read_secret(pods: PodsSpec, name: str) -> dict[str, bytes] | None:
    found = await kube_of(pods).get(SECRET, pods.namespace, name)
    if found is None:
        return None
    return {key: base64.b64decode(value) for key, value in (found.get("data") or {}).items()}


def keep_copy(path: Path, content: bytes | None) -> None:
    if not content:
        path.unlink(missing_ok=True)
        return
    make_private_directory(path.parent, "The directory for copies of Secrets")
    write_private(path, content)


async def copy_certificates(wanted: ClusterSpec) -> None:
    """Write the files that `tls.secrets` stands for, as `FOLDER/SECRET/KEY`. One that Kubernetes
    does not have is removed: the checks of given certificates report it, and `status` still
    works."""
    given, pods = wanted.tls.issuer.provided_files, wanted.pods
    if given is None or pods is None or not secret_of(given.client_ca):
        return
    RecordDirectory(Path(given.client_ca).parents[1]).make()  # Git ignores what is in it
    paths = {Path(given.of(role, name)) for role in asdict(given) for name in wanted.names}
    names = sorted({path.parent.name for path in paths})
    found = await asyncio.gather(*(read_secret(pods, name) for name in names))
    secrets = dict(zip(names, found, strict=True))
    for path in paths:
        keep_copy(path, (secrets[path.parent.name] or {}).get(path.name))


def store_login(pods: PodsSpec, name: str, root: Path) -> dict[str, str]:
    """Options for `open_store`. SpecError without both keys: the store would then try the
    credentials of this machine."""
    secret = kube_of(pods).blocking(read_secret(pods, name))
    texts = {key: each.decode(errors="replace").strip() for key, each in (secret or {}).items()}
    if missing := [key for key in LOGIN if not texts.get(key)]:
        literals = [f"--from-literal={key}=…" for key in LOGIN]
        create = pods.kubectl("create secret generic {} {}", name, literals)
        state = "does not exist" if secret is None else f"has no {missing[0]}"
        raise SpecError(
            f"The Secret {name} in the namespace {pods.namespace} {state}.",
            why="The cluster file names it for the login to a store of backups.",
            remedy=Remedy("Create it:", create)
            if secret is None
            else Remedy("Add the key:", pods.kubectl("edit secret {}", name)),
        )
    options = {option: texts[key] for key, option in LOGIN.items()}
    if texts.get(TOKEN):
        options["session-token"] = texts[TOKEN]
    if texts.get(STORE_CA):
        file = root / f"store-ca-{name}.crt"
        keep_copy(file, texts[STORE_CA].encode() + b"\n")
        options["ca-file"] = str(file)
    return options
