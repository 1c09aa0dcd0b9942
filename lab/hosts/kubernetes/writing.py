"""A client that writes to etcd in pods. It is a process of this machine in the network of the first
node, with the cluster's DNS. So it uses Services as a pod does, but a drain does not evict it."""

from __future__ import annotations

import base64
import subprocess
import tempfile
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

from lab.hosts.network import node_of
from lab.support.load import LoadProcess
from lab.support.programs import LabError

if TYPE_CHECKING:
    from lab.hosts.kubernetes.namespaces import Namespace

_RATE = 10
_FILES = {"ca.crt": "ca.crt", "tls.crt": "client.crt", "tls.key": "client.key"}
_RESOLVER = """\
nameserver 10.96.0.10
search {namespace}.svc.cluster.local svc.cluster.local cluster.local
options ndots:5 timeout:1
"""
# `ip netns exec` has a mount namespace of its own, so this machine's file stays visible to others.
_WITH_RESOLVER = 'mount --bind "$0" /etc/resolv.conf && exec "$@"'


@contextmanager
def writer(
    namespace: Namespace, endpoints: Sequence[str], *, secret: str, keys: Path | None, login: str
) -> Iterator[dict[str, Any]]:
    """See `Namespace.writer`."""
    report: dict[str, Any] = {}
    with (
        tempfile.TemporaryDirectory() as scratch,
        _following(namespace, secret, Path(scratch)),
    ):
        folder = Path(scratch)
        (folder / "resolv.conf").write_text(_RESOLVER.format(namespace=namespace.name))
        network = node_of("h1").namespace(namespace.playground.lab.prefix)
        inside = [
            "ip",
            "netns",
            "exec",
            network,
            "sh",
            "-c",
            _WITH_RESOLVER,
            f"{folder}/resolv.conf",
        ]
        load = LoadProcess(
            endpoints,
            folder / "report.json",
            keys=folder if secret else keys,
            login=login,
            rate=_RATE,
        )
        # On a busy machine, quick repetitions would keep the members from ever catching up.
        load.command += ["--attempt", "5"]
        try:
            load.begin(lambda argv: subprocess.Popen([*inside, *argv]))
            yield report
            report.update(load.end())
        finally:
            load.kill()
    assert report["acknowledged"] > 0, report["causes"]
    assert report["lost"] == []


@contextmanager
def _following(namespace: Namespace, secret: str, folder: Path) -> Iterator[None]:
    """Keep the files of a Secret in a folder, as the kubelet does for a pod."""
    if not secret:
        yield
        return
    ended = threading.Event()

    def follow() -> None:
        while not ended.wait(1):
            with suppress(LabError):  # the API server may be rebooted
                _copy(namespace, secret, folder)

    _copy(namespace, secret, folder)
    thread = threading.Thread(target=follow, daemon=True)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()


def _copy(namespace: Namespace, secret: str, folder: Path) -> None:
    if (found := namespace.get("secret", secret)) is None:
        raise LabError(f"there is no Secret {secret}")
    for key, name in _FILES.items():
        content, path = base64.b64decode(found["data"][key]), folder / name
        if not path.exists() or path.read_bytes() != content:
            path.write_bytes(content)
