"""The cache of etcd's programs:
`<cache>/binaries/<version>-<architecture>-<origin>/{etcd,etcdctl,etcdutl}`, either complete or
missing.

The origin is the SHA-256 of their archive, or identifies the packages. So a cluster that specifies
a digest never gets programs that another one has downloaded from elsewhere.
"""

import shutil
import tempfile
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from etcdpilot.files.atomic_writes import write_private
from etcdpilot.files.file_locks import try_lock, wait_for_lock
from etcdpilot.files.permissions import make_private_directory, require_trusted
from etcdpilot.libs.durable_files import sync
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.reports.progress import DownloadProgress, report
from etcdpilot.releases import local_binaries
from etcdpilot.releases.local_binaries import BINARIES, HERE, PROGRAMS, cache_root, release_of

WHAT = "The cache of binaries"
IN_THIS_PROCESS = threading.Lock()


@contextmanager
def one_at_a_time() -> Iterator[None]:
    """Let only one process get programs. The next one waits, and finds them in the cache. Raises
    SpecError if the cache cannot be written."""
    place = cache_root() / BINARIES
    with IN_THIS_PROCESS:
        try:
            make_private_directory(place, WHAT)
            handle = (place / ".lock").open("w")
        except OSError as error:
            raise SpecError(
                f"{WHAT} {place} cannot be written.",
                why=f"{error.strerror}.",
                remedy=Remedy(
                    "Name another directory for it:",
                    Command.shell("export XDG_CACHE_HOME=DIRECTORY"),
                ),
            ) from error
        with handle:
            wait_for(handle.fileno())
            yield


def wait_for(handle: int) -> None:
    if not try_lock(handle):
        report(DownloadProgress("Waiting for another etcdpilot that is getting etcd"))
        wait_for_lock(handle)
        report(None)


def place_of(version: Version, architecture: str, origin: str) -> Path:
    return cache_root() / BINARIES / f"{version}-{architecture}-{origin}"


def cached_programs(version: Version | None, architecture: str, origin: str) -> Path | None:
    """The directory with cached programs, or None. Raises Refused if other users could have changed
    it. If the version is None, only the origin counts."""
    pattern = f"{version or '*'}-{architecture}-{origin}"
    for place in (cache_root() / BINARIES).glob(pattern):
        if local_binaries.is_complete(place) and (place / "etcdctl").is_file():
            require_trusted(place, WHAT, there=True)
            return place
    return None


def cached_or_new(
    version: Version | None, architecture: str, origin: str, get: Callable[[Path], Path]
) -> Path:
    """The directory with cached programs. If there is none, `get` writes them below a temporary
    directory, and returns where."""
    cached = cached_programs(version, architecture, origin)
    if cached is not None:
        return cached
    with one_at_a_time():
        cached = cached_programs(version, architecture, origin)
        if cached is not None:
            return cached
        with tempfile.TemporaryDirectory() as scratch:
            return keep_programs(get(Path(scratch)), version, architecture, origin)


def keep_programs(folder: Path, version: Version | None, architecture: str, origin: str) -> Path:
    """Copy programs from `folder` into the cache. They appear there at once, by a rename. Raises
    SpecError if one is missing or has another version."""
    for name in ("etcd", "etcdctl"):
        if not (folder / name).is_file():
            raise SpecError(
                f"{name} is missing in what was unpacked.", remedy="Name another etcd.source."
            )
    make_private_directory(cache_root() / BINARIES, WHAT)
    scratch = Path(tempfile.mkdtemp(prefix=".new-", dir=cache_root() / BINARIES))
    try:
        for name in PROGRAMS:
            if (folder / name).is_file():
                shutil.copyfile(folder / name, scratch / name)
                (scratch / name).chmod(0o755)
                sync(scratch / name)  # a power failure must not leave an empty program there
        found = checked_version(scratch / "etcd", version, architecture)
        place = place_of(found, architecture, origin)
        if cached_programs(found, architecture, origin) is None:
            shutil.rmtree(place, ignore_errors=True)
            write_private(local_binaries.sizes_record(place), local_binaries.program_sizes(scratch))
            scratch.rename(place)
    finally:
        shutil.rmtree(scratch, ignore_errors=True)
    return place


def checked_version(binary: Path, version: Version | None, architecture: str) -> Version:
    """Return the release of the program. Raises SpecError if it is not the wanted one. Programs for
    another architecture are left to the host, which checks each before use."""
    if architecture != HERE and version is not None:
        return version
    found = release_of(binary, version)
    if version not in (None, found):
        raise SpecError(
            f"etcd {version} was expected, but this is etcd {found}.",
            remedy="Correct etcd.version or etcd.source in the cluster file.",
        )
    return found
