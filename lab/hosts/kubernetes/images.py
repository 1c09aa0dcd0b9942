"""Builds container images from files, without a registry or a container engine."""

from __future__ import annotations

import hashlib
import io
import json
import platform
import re
import tarfile
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path

from lab.support.programs import run

REPOSITORY = "lab.invalid"
_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}

# A path in the image, and the file or directory of this machine that it gets.
Layer = Mapping[str, Path]


@dataclass(frozen=True, slots=True)
class ContainerImage:
    """`name`: with its tag, and without the repository."""

    name: str
    layers: tuple[Layer, ...]
    entrypoint: tuple[str, ...] = ()
    user: str = ""


def programs(*paths: Path) -> Layer:
    """Programs of this machine, on the PATH of the image."""
    return {f"usr/local/bin/{path.name}": path.resolve() for path in paths}


def installed(root: Path, *paths: str) -> Layer:
    """Files of the system in `root`, and the libraries that they need, at the same paths."""
    libraries = re.findall(r"(/\S+) \(0x", run(["chroot", str(root), "ldd", *paths]))
    wanted = sorted({*paths, *libraries})
    real = run(["chroot", str(root), "realpath", *wanted]).split()
    return {name[1:]: root / file[1:] for name, file in zip(wanted, real, strict=True)}


def write_archive(path: Path, images: Iterable[ContainerImage]) -> None:
    """Write the format of `docker save`, which `ctr images import` reads."""
    with tarfile.open(path, "w") as archive:
        manifest = []
        for image in images:
            layers = [_store(archive, _packed(layer)) for layer in image.layers]
            config = _store(archive, _config(image, layers))
            tags = [f"{REPOSITORY}/{image.name}"]
            manifest.append({"Config": config, "RepoTags": tags, "Layers": layers})
        _store(archive, json.dumps(manifest).encode(), "manifest.json")


def _config(image: ContainerImage, layers: list[str]) -> bytes:
    path = "PATH=/usr/local/bin:/usr/sbin:/usr/bin"
    config = {
        "architecture": _ARCHITECTURES.get(platform.machine(), platform.machine()),
        "os": "linux",
        "config": {"Env": [path], "Entrypoint": image.entrypoint, "User": image.user},
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{each}" for each in layers]},
    }
    return json.dumps(config).encode()


def _packed(layer: Layer) -> bytes:
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as tar:
        for inside, outside in layer.items():
            tar.add(outside, inside)
    return packed.getvalue()


def _store(archive: tarfile.TarFile, content: bytes, name: str = "") -> str:
    """Add a file, unless it is there. Returns its name, which is its digest by default."""
    entry = tarfile.TarInfo(name or hashlib.sha256(content).hexdigest())
    entry.size = len(content)
    if entry.name not in archive.getnames():
        archive.addfile(entry, io.BytesIO(content))
    return entry.name
