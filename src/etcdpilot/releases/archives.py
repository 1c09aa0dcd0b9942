"""Gets etcd from an archive like those of its releases, and verifies the SHA-256 before using
it."""

import hashlib
import lzma
import re
import shutil
import tarfile
import tempfile
import zipfile
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import IO

from etcdpilot.files.atomic_writes import write_private, writing
from etcdpilot.files.permissions import is_trusted, make_private_directory, require_trusted
from etcdpilot.files.user_files import digest_of
from etcdpilot.model.errors import SpecError
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.spec.cluster_spec import Archive
from etcdpilot.releases.binary_cache import WHAT, cached_or_new, cached_programs
from etcdpilot.releases.downloads import (
    PIECE,
    MissingArchive,
    fetch,
    local_path,
    not_fetched,
    require_usable_address,
    without_query,
)
from etcdpilot.releases.local_binaries import PROGRAMS, cache_root
from etcdpilot.releases.timeouts import Patience, patient

OFFICIAL = "https://github.com/etcd-io/etcd/releases/download/v{version}/etcd-v{version}-linux-{arch}.tar.gz"
LARGEST = 400 * 1024 * 1024  # of one program; those of releases have 25 MB
SUMS = "SHA256SUMS"
DIGEST = re.compile(r"[0-9a-fA-F]{64}")
PUBLISHED = "published"  # in the cache: digests of archives that were downloaded
DAMAGED = (tarfile.TarError, zipfile.BadZipFile, zlib.error, lzma.LZMAError, EOFError, OSError)


def unpacked(
    source: Archive, version: Version | None, architecture: str, patience: Patience | None = None
) -> Path:
    """The directory in the cache with the programs of an archive, which is downloaded if necessary.
    Raises SpecError if it cannot be downloaded or has another digest. Without a version, the
    address must belong to one release."""
    waiting = patience or patient()
    address = address_of(source.url, version, architecture)
    digest = wanted_digest(source, address, version, architecture, waiting)

    def download(scratch: Path) -> Path:
        archive, programs = scratch / "archive", scratch / "programs"
        fetch(address, archive, waiting, f"Downloading etcd {version or ''}".strip())
        require_digest(archive, digest, without_query(address))
        programs.mkdir()
        unpack(archive, programs, without_query(address))
        return programs

    place = cached_or_new(version, architecture, digest, download)
    if not source.sha256 and remembered_digest(address) != digest:
        remember_published(address, digest)
    return place


def address_of(url: str, version: Version | None, architecture: str) -> str:
    """The address of one release's archive. etcd publishes tar files for Linux, and zip files for
    macOS."""
    require_usable_address(url)
    system, _, processor = architecture.rpartition("_")
    if system and url == OFFICIAL:
        url = url.replace("linux-{arch}.tar.gz", f"{system}-{{arch}}.zip")
    return url.replace("{version}", str(version)).replace("{arch}", processor)


def wanted_digest(
    source: Archive, address: str, version: Version | None, architecture: str, patience: Patience
) -> str:
    """The expected digest, from the cluster file or else from the SHA256SUMS next to the
    archive."""
    digests = dict(source.sha256)
    configured = digests.get(f"{version}/{architecture}") or digests.get("")
    if configured:
        return configured.lower()
    if digests:
        raise SpecError(
            f"etcd.source.sha256 has no digest for {version}/{architecture}.",
            why=f"It has {', '.join(digests)}.",
            remedy=f"Add it:\n    sha256: {{{version}/{architecture}: …}}",
        )
    remembered = remembered_digest(address)
    # A new download needs today's digest: the mirror may have replaced the archive.
    if remembered and cached_programs(version, architecture, remembered):
        return remembered
    return published_digest(without_query(address), patience)


def record_path(address: str) -> Path:
    return cache_root() / PUBLISHED / hashlib.sha256(address.encode()).hexdigest()


def remember_published(address: str, digest: str) -> None:
    """Record the digest, so that the cached programs are found again without a network."""
    make_private_directory(record_path(address).parent, WHAT)
    write_private(record_path(address), digest.encode())


def remembered_digest(address: str) -> str:
    """The published digest of an archive that was downloaded before. Empty if there is none, if the
    record is damaged, or if other users can change it."""
    note = record_path(address)
    try:
        digest = note.read_text() if note.is_file() and is_trusted(note) else ""
    except OSError, ValueError:
        return ""
    return digest if re.fullmatch(r"[0-9a-f]{64}", digest) else ""


def published_digest(address: str, patience: Patience) -> str:
    """The digest in the SHA256SUMS next to the archive. Not trusted without https, or if other
    users can change a local archive, because they could change both files."""
    path = local_path(address)
    if path is None and not address.startswith("https://"):
        raise SpecError(
            f"The digest that is published beside {address} cannot be trusted.",
            why="Both are fetched without https: an attacker who can change one can change the other.",
            remedy="Use https, or write the archive's own digest under etcd.source.sha256.",
        )
    if path is not None:
        require_own(path, address)
    folder, _, name = address.rpartition("/")
    with tempfile.TemporaryDirectory() as scratch:
        sums = Path(scratch) / SUMS
        try:
            fetch(f"{folder}/{SUMS}", sums, patience)
        except MissingArchive as error:  # etcd has published them since 3.4
            how = f"If {name} exists, give its SHA-256 as etcd.source.sha256, or after `#sha256=` in $ETCDPILOT_ARCHIVE."
            raise MissingArchive(
                error.what, why=f"{error.why} {how}", remedy=error.advice
            ) from error
        for line in sums.read_text(errors="replace").splitlines():
            words = line.split()
            if len(words) == 2 and words[1].lstrip("*") == name and DIGEST.fullmatch(words[0]):
                return words[0].lower()
    raise MissingArchive(
        f"{folder}/{SUMS} does not name {name}.",
        remedy="Write the digest under etcd.source.sha256.",
    )


def require_own(path: Path, address: str) -> None:
    try:
        require_trusted(path, "The archive", there=True)
    except OSError as error:
        raise not_fetched(address, error) from error


def require_digest(archive: Path, wanted: str, address: str) -> None:
    found = digest_of(archive)
    if found != wanted:
        raise SpecError(
            f"{address} does not have the expected SHA-256, and was not used.",
            why=f"Expected {wanted}, but it is {found}. The archive is damaged or incomplete, or the expected "
            "SHA-256 is for another one.",
            remedy="Try again. If you are sure that this is the right archive, correct etcd.source.sha256.",
        )


def unpack(archive: Path, folder: Path, address: str) -> None:
    """Extract only the three programs. Directories and links in the archive are ignored."""
    try:
        for name, size, stream in files_in(archive):
            if name in PROGRAMS and size <= LARGEST:
                with writing(folder / name), (folder / name).open("wb") as file:
                    shutil.copyfileobj(stream, file)
    except DAMAGED as error:
        raise SpecError(
            f"{address} is not an archive of etcd, or it is damaged.",
            why=f"{error}.",
            remedy="Use an archive that is laid out as etcd's releases are.",
        ) from error


def files_in(archive: Path) -> Iterator[tuple[str, int, IO[bytes]]]:
    """Name, size and contents of each regular file. The archive is read to its end, because its
    checksum is there."""
    if zipfile.is_zipfile(archive):
        with zipfile.ZipFile(archive) as files:
            for entry in files.infolist():
                if not entry.is_dir():
                    with files.open(entry) as contents:
                        yield entry.filename.rpartition("/")[2], entry.file_size, contents
        return
    with tarfile.open(archive) as files_of_tar:
        for member in files_of_tar:
            stream = files_of_tar.extractfile(member) if member.isreg() else None
            if stream is not None:
                yield member.name.rpartition("/")[2], member.size, stream
        while files_of_tar.fileobj is not None and files_of_tar.fileobj.read(PIECE):
            pass
