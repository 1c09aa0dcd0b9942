"""Packs the wheels for servers without Python: `python release/executable.py dist`.

It writes one executable, and an archive with the same as a directory. It needs micromamba, because
the Python of conda-forge runs on an old glibc, and binutils.
"""

from __future__ import annotations

import json
import os
import platform
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
EXTRAS = "kubernetes,notify,s3,web"
GLIBC = 28  # the minor version of RHEL 8 and Debian 10
OF_GLIBC = re.compile(r"(ld-linux-.*|lib(c|dl|m|pthread|resolv|rt|util))\.so\.\d+")
# Python, and the libraries that are packed with it. PyInstaller needs a shared libpython, which
# conda-forge has only up to 3.14. So the executable runs the wheel with that release, and ruff and
# mypy check the source against it.
PYTHON = (
    "python=3.14.8 libpython=3.14.8 pip=26.2.1 openssl=3.6.5 libstdcxx=16.2.0 libgcc=16.2.0 bzip2=1.0.8 "
    "libexpat=2.8.5 libffi=3.7.0 liblzma=5.8.3 libsqlite=3.54.1 libuuid=2.42.4 libzlib=1.3.2 "
    "libmpdec=4.0.0 zstd=1.5.7"
)


def main(dist: Path) -> None:
    for tool in ("micromamba", "objdump", "strip"):
        if shutil.which(tool) is None:
            sys.exit(f"The executable cannot be built: {tool} is not installed.")
    (wheel,) = dist.glob("etcdpilot-*.whl")
    name = f"etcdpilot-{wheel.name.split('-')[1]}-linux-{platform.machine()}"
    with tempfile.TemporaryDirectory() as scratch:
        work = Path(scratch).resolve()
        python = install_python(work / "python")
        install_wheels(python, wheel, work / "site")
        copy_licenses(work / "python", work / "licenses")
        packed = pack(python, work)
        if unmet := list(unmet_needs(packed)):
            sys.exit("\n".join([f"The executable would not run with glibc 2.{GLIBC}:", *unmet]))
        shutil.copy(packed / "single", dist / name)
        with tarfile.open(dist / f"{name}.tar.gz", "w:gz", compresslevel=6) as archive:
            archive.add(packed / "etcdpilot", "etcdpilot", filter=owned_by_root)


def install_python(prefix: Path) -> Path:
    """OpenSSL reads its settings below its prefix, so that must belong to root on every server."""
    places = ["--prefix", prefix, "--relocate-prefix", "/usr"]
    create = ["micromamba", "create", "--quiet", "--yes", "--no-pyc", "--channel", "conda-forge"]
    subprocess.run([*create, *places, *PYTHON.split()], check=True)
    python = prefix / "bin/python"
    pip_install(python, "--require-hashes", "--requirement", ROOT / "requirements/executable.txt")
    return python


def install_wheels(python: Path, wheel: Path, site: Path) -> None:
    """Take the tested releases of the libraries, in their builds for an old glibc."""
    locked = (ROOT / "requirements/dev.txt").read_text()
    tested = site.with_name("tested.txt")
    tested.write_text("\n".join(re.findall(r"(?m)^\w[^\\\n]*", locked)))
    tags = ["manylinux2014", *(f"manylinux_2_{minor}" for minor in range(GLIBC, 16, -1))]
    platforms = [f"--platform={each}_{platform.machine()}" for each in tags]
    wheels = [f"{wheel}[{EXTRAS}]", *wheel.parent.glob("etcdpilot_client-*.whl")]
    options = ["--ignore-requires-python", "--target", str(site), "--constraint", str(tested)]
    pip_install(python, *options, *platforms, *wheels)


def pip_install(python: Path, *words: str | Path) -> None:
    options = ["--quiet", "--root-user-action=ignore", "--no-compile", "--only-binary=:all:"]
    subprocess.run([python, "-s", "-m", "pip", "install", *options, *words], check=True)


def copy_licenses(prefix: Path, target: Path) -> None:
    """Copy those of Python and its libraries. Wheels have theirs in their metadata."""
    shutil.copytree(prefix / "share/licenses", target / "gcc")
    for record in prefix.glob("conda-meta/*.json"):
        package = json.loads(record.read_text())
        licenses = Path(package["extracted_package_dir"], "info/licenses")
        if f"{package['name']}=" in PYTHON and licenses.is_dir():
            shutil.copytree(licenses, target / package["name"])


def pack(python: Path, work: Path) -> Path:
    """Return the directory with both forms."""
    variables = {
        "LD_LIBRARY_PATH": f"{work}/python/lib",  # otherwise libstdc++ comes from this machine
        "PYINSTALLER_CONFIG_DIR": f"{work}/cache",
        "PYTHONPATH": f"{work}/site",
    }
    command = [
        python,
        "-s",
        "-m",
        "PyInstaller",
        "--log-level=WARN",
        ROOT / "release/etcdpilot.spec",
    ]
    subprocess.run(command, cwd=work, env=os.environ | variables, check=True)
    return work / "dist"


def unmet_needs(folder: Path) -> Iterator[str]:
    """Name the libraries and symbol versions that neither the old glibc nor the folder has."""
    binaries = [each for each in sorted(folder.rglob("*")) if each.is_file() and is_elf(each)]
    bundled = {each.name for each in binaries}
    for binary in binaries:
        headers = subprocess.check_output(["objdump", "--private-headers", binary], text=True)
        for library in re.findall(r"NEEDED +(\S+)", headers):
            if library not in bundled and not OF_GLIBC.fullmatch(library):
                yield f"{binary.name} needs {library}"
        for version in sorted(set(re.findall(r"\bGLIBC_\S+", headers))):
            minor = re.match(r"GLIBC_2\.(\d+)", version)
            if minor is None or int(minor[1]) > GLIBC:
                yield f"{binary.name} needs {version}"


def is_elf(path: Path) -> bool:
    with path.open("rb") as file:
        return file.read(4) == b"\x7fELF"


def owned_by_root(entry: tarfile.TarInfo) -> tarfile.TarInfo:
    """As root, tar keeps the owners. The builder's ID would be some other user on a server."""
    entry.uid = entry.gid = 0
    entry.uname = entry.gname = "root"
    entry.mode = 0o755 if entry.mode & 0o100 else 0o644
    return entry


if __name__ == "__main__":
    main(Path(sys.argv[1]).resolve())
