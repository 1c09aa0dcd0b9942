"""MinIO and Azurite on loopback, for the long tests. `lab/bin/binaries --only-stores` gets them."""

from __future__ import annotations

import base64
import hmac
import os
import subprocess
import urllib.request
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from email.utils import formatdate
from pathlib import Path

from etcdpilot.backups.object_store import ObjectStore
from etcdpilot.backups.providers import AZURE, ObjectStoreOptions
from lab.support.local.raw_etcd import free_ports
from lab.support.local.s3_server import KEY, SECRET, S3Server, wait_until_up
from lab.support.paths import cache_folder

MINIO = cache_folder() / "tools/minio/minio"
AZURITE = cache_folder() / "tools/azurite/node_modules/.bin/azurite-blob"
ACCOUNT_KEY = base64.b64encode(SECRET.encode()).decode()


class Minio(S3Server):
    """Its only user is the owner."""

    owner = KEY

    def make_bucket(self, name: str) -> None:
        self.put_as_owner(f"/{name}", "", {})


@dataclass
class Azurite:
    endpoint: str

    def make_bucket(self, name: str) -> None:
        self._put(name, "restype=container", {})

    def set_tier(self, path: str, tier: str) -> None:
        """Move a blob, as a lifecycle rule does. `path` begins with the container."""
        self._put(path, "comp=tier", {"x-ms-access-tier": tier})

    def _put(self, path: str, query: str, headers: dict[str, str]) -> None:
        """Sign with the shared key, because obstore has no calls for containers and tiers."""
        signed = headers | {"x-ms-date": formatdate(usegmt=True), "x-ms-version": "2023-11-03"}
        lines = [f"{name}:{signed[name]}" for name in sorted(signed)]
        resource = (f"/{KEY}/{KEY}/{path}", query.replace("=", ":"))
        text = "\n".join(("PUT", *[""] * 11, *lines, *resource))
        signature = base64.b64encode(hmac.digest(SECRET.encode(), text.encode(), "sha256"))
        signed["Authorization"] = f"SharedKey {KEY}:{signature.decode()}"
        url = f"{self.endpoint}/{path}?{query}"
        request = urllib.request.Request(url, headers=signed, method="PUT")
        urllib.request.urlopen(request, timeout=10).close()

    @property
    def credentials(self) -> str:
        """The text of a credentials file."""
        return f"AccountName={KEY};AccountKey={ACCOUNT_KEY};BlobEndpoint={self.endpoint}\n"

    def store(self, container: str, prefix: str = "") -> ObjectStore:
        options = ObjectStoreOptions(self.endpoint, secret_access_key=ACCOUNT_KEY, account=KEY)
        return ObjectStore(container, prefix, options, AZURE)


@contextmanager
def minio(folder: Path) -> Iterator[Minio]:
    address = f"127.0.0.1:{free_ports(1)[0]}"
    settings = {"MINIO_ROOT_USER": KEY, "MINIO_ROOT_PASSWORD": SECRET}
    settings |= {"MINIO_UPDATE": "off", "MINIO_BROWSER": "off"}
    command = [str(MINIO), "server", "--address", address, str(folder / "data")]
    with _running(command, settings, folder) as process:
        wait_until_up(process, folder / "server.log", f"http://{address}/minio/health/cluster")
        yield Minio(f"http://{address}", "", process)


@contextmanager
def azurite(folder: Path) -> Iterator[Azurite]:
    (port,) = free_ports(1)
    command = [str(AZURITE), "--blobHost", "127.0.0.1", "--blobPort", str(port), "--silent"]
    command += ["--location", str(folder), "--disableTelemetry"]
    with _running(command, {"AZURITE_ACCOUNTS": f"{KEY}:{ACCOUNT_KEY}"}, folder) as process:
        wait_until_up(process, folder / "server.log", f"http://127.0.0.1:{port}")
        yield Azurite(f"http://127.0.0.1:{port}/{KEY}")


@contextmanager
def _running(
    command: Sequence[str], settings: Mapping[str, str], folder: Path
) -> Iterator[subprocess.Popen[bytes]]:
    environment = {"PATH": os.environ["PATH"], "HOME": str(folder), **settings}
    with (folder / "server.log").open("wb") as log:
        process = subprocess.Popen(command, stdout=log, stderr=log, env=environment)
    try:
        yield process
    finally:
        process.kill()
        process.wait()
