"""Reads the Secrets that a cluster file names: certificates from cert-manager, and the login for a
backup store. They are always in the namespace of the cluster."""

import asyncio
from contextlib import suppress
from pathlib import Path

from msgspec.structs import asdict

from etcdpilot.files.atomic_writes import write_private
from etcdpilot.files.permissions import make_private_directory
from etcdpilot.files.user_files import read_bytes
from etcdpilot.hosts.cluster_hosts import kube_of
from etcdpilot.hosts.secret_host import contents_of
from etcdpilot.kube.api_types import SECRET
from etcdpilot.libs.pem_text import PemError
from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.inputs import PEM_FILE
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.issuers import secret_of
from etcdpilot.model.spec.pod_spec import PodsSpec, secret_name
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.store import RecordDirectory

LOGIN = {"AWS_ACCESS_KEY_ID": "access-key-id", "AWS_SECRET_ACCESS_KEY": "secret-access-key"}
TOKEN, STORE_CA = "AWS_SESSION_TOKEN", "ca.crt"


async def read_secret(pods: PodsSpec, name: str) -> dict[str, bytes] | None:
    found = await kube_of(pods).get(SECRET, pods.namespace, name)
    return None if found is None else contents_of(found)


def keep_copy(path: Path, content: bytes | None) -> None:
    if not content:
        path.unlink(missing_ok=True)
        return
    make_private_directory(path.parent, "The directory for copies of Secrets")
    write_private(path, content)


async def copy_certificates(wanted: ClusterSpec, state: StateFolder | None = None) -> bool:
    """Write the files that `tls.secrets` stands for, as `FOLDER/SECRET/KEY`, and tell whether one
    has changed. One that Kubernetes does not have is removed: the checks of given certificates
    report it, and `status` still works. With the `state`, a new CA comes in steps."""
    given, pods = wanted.tls.issuer.provided_files, wanted.pods
    if given is None or pods is None or not secret_of(given.client_ca):
        return False
    folder = Path(given.client_ca).parents[1]
    RecordDirectory(folder).make()  # Git ignores what is in it
    paths = {given.of(role, name) for role in asdict(given) for name in wanted.names}
    named = {*map(secret_of, paths), *pods.client_secrets}
    of_members = [secret_name(wanted.name, name) for name in wanted.names]
    names = sorted({*named, *of_members})
    found = await asyncio.gather(*(read_secret(pods, name) for name in names))
    secrets = {name: each or {} for name, each in zip(names, found, strict=True)}
    copies = {path: secrets[secret_of(path)].get(Path(path).name, b"") for path in paths}
    offered = {f"{folder}/{name}/ca.crt": secrets[name].get("ca.crt", b"") for name in named}
    in_use = {x for name in of_members for key, x in secrets[name].items() if "ca.crt" in key}
    if state and in_use and in_use != set(offered.values()):
        from etcdpilot.workflows.context.pod_cas import next_copies

        clients = [secrets[name].get("tls.crt", b"") for name in pods.client_secrets]
        with suppress(SpecError, PemError):  # the checks report a damaged file
            copies = await next_copies(copies | offered, given, wanted, state, clients)
    before = {path: read_bytes(Path(path), PEM_FILE) for path in paths if Path(path).exists()}
    changed = [path for path in paths if copies[path] != before.get(path, b"")]
    for path in changed:
        keep_copy(Path(path), copies[path])
    return bool(changed)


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
            why="The cluster file names it for the login to a backup store.",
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
