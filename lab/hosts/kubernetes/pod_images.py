"""Builds the images that tests run in ordinary pods: etcd as its makers pack it, and etcdpilot.

An image is written in the OCI layout, which may leave out layers that a node has already. So a
change of etcdpilot's code does not import Python and all dependencies again.
"""

from __future__ import annotations

import compileall
import hashlib
import io
import json
import os
import platform
import re
import subprocess
import sys
import sysconfig
import tarfile
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property
from importlib import metadata
from importlib.util import cache_from_source
from pathlib import Path

from packaging.requirements import Requirement

from etcdpilot.features.operator.manifests import FOLDER
from lab.hosts.host import Host
from lab.hosts.kubernetes.cluster import PATIENCE
from lab.hosts.kubernetes.images import REPOSITORY
from lab.support.go_settings import go_settings
from lab.support.paths import ROOT

SOURCE = ROOT / "src" / "etcdpilot"
EXTRAS = ("kubernetes", "notify", "s3")

_OCI = "application/vnd.oci.image"
_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
_CTR = "ctr --namespace k8s.io"
_UNUSED_OF_PYTHON = re.compile(
    r"(site-packages|test|idlelib|tkinter|ensurepip|config-.*)/.*|.*\.opt-\d\.pyc"
)
_SHELL_TOOLS = (
    *("sh", "cat", "sleep", "mkdir", "gzip", "tar"),
    *("stat", "dd", "cksum", "cut", "du", "df", "cp", "mv", "rm", "sync"),
)
_TRUSTED_CAS = "/etc/ssl/certs/ca-certificates.crt"
_LIBRARY_CACHE = "/etc/ld.so.cache"  # finds the libraries of a compiler outside of /usr/lib
_USERS = b"root:x:0:0::/root:/sbin/nologin\nnonroot:x:65532:65532::/home/nonroot:/sbin/nologin\n"


@dataclass(frozen=True)
class PackedLayer:
    """`files`: a path in the image, and its content or the file of this machine that it gets."""

    files: Mapping[str, Path | bytes]

    @cached_property
    def content(self) -> bytes:
        packed = io.BytesIO()
        with tarfile.open(fileobj=packed, mode="w", format=tarfile.GNU_FORMAT) as tar:
            for inside, outside in sorted(self.files.items()):
                entry = tarfile.TarInfo(inside.lstrip("/"))
                content = outside if isinstance(outside, bytes) else outside.read_bytes()
                entry.size, entry.mode = len(content), 0o755
                # Python trusts a .pyc file only if its source has kept its time.
                entry.mtime = 0 if isinstance(outside, bytes) else int(outside.stat().st_mtime)
                tar.addfile(entry, io.BytesIO(content))
        return packed.getvalue()

    @cached_property
    def digest(self) -> str:
        return _digest(self.content)


@dataclass(frozen=True)
class PodImage:
    """`name`: with repository and tag. `config`: such as `Cmd` and `User`."""

    name: str
    layers: tuple[PackedLayer, ...]
    config: Mapping[str, object]


def etcd_name(release: str, *, with_shell: bool = False) -> str:
    return f"{REPOSITORY}/etcd{'-with-shell' if with_shell else ''}:v{release}"


def of_etcd(folder: Path, *, with_shell: bool = False) -> PodImage:
    """Like the official image, it has three binaries and no entrypoint. `folder`: of a release.
    `with_shell`: also sh and a few tools, to imitate the images of others."""
    programs = {f"usr/local/bin/{each.name}": each for each in folder.glob("etcd*")}
    layers = [PackedLayer({**programs, **_libraries(programs.values()), "etc/passwd": _USERS})]
    if with_shell:
        layers.append(PackedLayer(_shell() | _libraries(_shell().values())))
    variables = {"PATH": "/usr/local/bin:/usr/bin:/bin"} | go_settings()
    config = {"Env": list(map("=".join, variables.items())), "Cmd": ["/usr/local/bin/etcd"]}
    return PodImage(etcd_name(folder.name, with_shell=with_shell), tuple(layers), config)


def with_tools(image: PodImage, name: str, tools: Iterable[str]) -> PodImage:
    files = {f"bin/{each}": Path("/usr/bin", each) for each in tools}
    layer = PackedLayer(files | _libraries(files.values()))
    return PodImage(name, (*image.layers, layer), image.config)


def etcdpilot_name() -> str:
    """Its tag changes with the code of this working copy, the dependencies and this file."""
    recipe = hashlib.sha256(Path(__file__).read_bytes())
    for each in _distributions():
        recipe.update(f"{each.name} {each.version}\n".encode())
    for path in sorted(SOURCE.rglob("*")):
        if path.is_file() and path.suffix != ".pyc":
            recipe.update(path.relative_to(SOURCE).as_posix().encode() + path.read_bytes())
    return f"{REPOSITORY}/etcdpilot:{recipe.hexdigest()[:12]}"


def of_etcdpilot() -> PodImage:
    """Pack the Python of this machine, the dependencies and this working copy. Like the base of the
    Containerfile, it trusts the public CAs, and has a shell for the pods that read volumes."""
    python, dependencies = _python(), _dependencies()
    programs = [
        each for each in (*python.values(), *dependencies.values()) if ".so" in each.suffixes
    ]
    libraries = _libraries([_interpreter(), *programs, *_shell().values()])
    files = {_in_image(name): path for name, path in (python | libraries).items()}
    files[_LIBRARY_CACHE] = Path(_LIBRARY_CACHE)
    system = PackedLayer(
        {**files, **_shell(), _TRUSTED_CAS: Path(_TRUSTED_CAS), "etc/passwd": _USERS}
    )
    config = {
        "Env": [f"PATH=/usr/local/bin:{_in_image(_interpreter().parent)}:/bin", "PYTHONPATH=/app"],
        "Entrypoint": ["etcdpilot"],
        "User": "65532:65532",
    }
    return PodImage(etcdpilot_name(), (system, PackedLayer(dependencies), _own_code()), config)


def has_image(host: Host, name: str) -> bool:
    return name in host.output_of(f"{_CTR} images list --quiet").split()


def load(image: PodImage, host: Host) -> None:
    present = set(host.output_of(f"{_CTR} content list --quiet").split())
    digest = image.layers[-1].digest.removeprefix("sha256:")
    archive = f"var/tmp/{digest}-{os.getpid()}.tar"  # several runs may share a kept Kubernetes
    _write(host.root / archive, image, present)
    host.run(f"{_CTR} images import /{archive} && rm -f /{archive}", timeout=PATIENCE)


def _write(path: Path, image: PodImage, present: Collection[str]) -> None:
    config = _json(
        architecture=_ARCHITECTURES.get(platform.machine(), platform.machine()),
        os="linux",
        config=image.config,
        rootfs={"type": "layers", "diff_ids": [each.digest for each in image.layers]},
    )
    manifest = _json(
        schemaVersion=2,
        mediaType=f"{_OCI}.manifest.v1+json",
        config=_described("config.v1+json", config),
        layers=[_described("layer.v1.tar", each.content, each.digest) for each in image.layers],
    )
    named = {"annotations": {"io.containerd.image.name": image.name}}
    blobs = {_digest(each): each for each in (config, manifest)}
    blobs |= {each.digest: each.content for each in image.layers if each.digest not in present}
    files = {
        "oci-layout": _json(imageLayoutVersion="1.0.0"),
        "index.json": _json(
            schemaVersion=2, manifests=[_described("manifest.v1+json", manifest) | named]
        ),
        **{f"blobs/{digest.replace(':', '/')}": each for digest, each in blobs.items()},
    }
    path.write_bytes(PackedLayer(files).content)


def _described(kind: str, content: bytes, digest: str = "") -> dict[str, object]:
    digest = digest or _digest(content)
    return {"mediaType": f"{_OCI}.{kind}", "digest": digest, "size": len(content)}


def _json(**fields: object) -> bytes:
    return json.dumps(fields).encode()


def _digest(content: bytes) -> str:
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


def _shell() -> dict[str, Path]:
    return {f"bin/{name}": Path("/bin", name) for name in _SHELL_TOOLS}


def _interpreter() -> Path:
    return Path(sys.executable).resolve()


def _in_image(path: Path | str) -> str:
    """A pod's volume would hide a Python that is installed below its mount point."""
    is_hidden = any(Path(path).is_relative_to(each) for each in (FOLDER, "/tmp"))
    return f"/opt{path}" if is_hidden else str(path)


def _python() -> dict[str, Path]:
    library = Path(sysconfig.get_path("stdlib")).resolve()  # where `_interpreter` looks for it
    used = {
        str(each): each
        for folder in library.iterdir()
        if not _UNUSED_OF_PYTHON.fullmatch(f"{folder.name}/")
        for each in (folder.rglob("*") if folder.is_dir() else [folder])
        if each.is_file() and not _UNUSED_OF_PYTHON.fullmatch(each.name)
    }
    return {**used, str(_interpreter()): _interpreter()}


def _libraries(programs: Iterable[Path]) -> dict[str, Path]:
    """Those of this machine that the programs need. Wheels bring their own."""
    listed = subprocess.run(["ldd", *programs], capture_output=True, text=True, check=False).stdout
    names = map(os.path.normpath, re.findall(r"(/\S+) \(0x", listed))
    return {name: Path(name) for name in names if not name.startswith(sys.prefix)}


def _distributions() -> list[metadata.Distribution]:
    """All that etcdpilot needs with its `EXTRAS`."""
    found: dict[tuple[str, frozenset[str]], metadata.Distribution] = {}
    waiting = list(_requirements(metadata.distribution("etcdpilot"), EXTRAS))
    while waiting:
        needed = waiting.pop()
        if (key := (needed.name, frozenset(needed.extras))) not in found:
            found[key] = metadata.distribution(needed.name)
            waiting += _requirements(found[key], needed.extras)
    by_name = {each.name: each for each in found.values()}
    return [by_name[name] for name in sorted(by_name)]


def _requirements(package: metadata.Distribution, extras: Iterable[str]) -> Iterator[Requirement]:
    for each in map(Requirement, package.requires or ()):
        if not each.marker or any(each.marker.evaluate({"extra": name}) for name in ("", *extras)):
            yield each


def _dependencies() -> dict[str, Path]:
    paths = {}
    for package in _distributions():
        names = [str(file) for file in package.files or () if ".." not in file.parts]
        # Only pip lists the compiled modules. Without them, each start of a pod would compile all.
        names += [cache_from_source(name) for name in names if name.endswith(".py")]
        paths |= {f"app/{name}": Path(package.locate_file(name)) for name in names}
    return {name: path for name, path in paths.items() if path.is_file()}


def _own_code() -> PackedLayer:
    compileall.compile_dir(SOURCE, quiet=1)
    own = metadata.distribution("etcdpilot")
    # A copy of the interpreter would not find a library that has moved.
    python = f'#!/bin/sh\nexec {_in_image(_interpreter())} "$@"\n'
    start = f"#!{_in_image(_interpreter())}\n"
    start += "from etcdpilot.__main__ import run\nraise SystemExit(run())\n"
    return PackedLayer(
        {
            **{
                f"app/{each.relative_to(SOURCE.parent)}": each
                for each in SOURCE.rglob("*")
                if each.is_file()
            },
            f"app/etcdpilot-{own.version}.dist-info/METADATA": (
                own.read_text("METADATA") or ""
            ).encode(),
            "usr/local/bin/python": python.encode(),
            "usr/local/bin/etcdpilot": start.encode(),
        }
    )
