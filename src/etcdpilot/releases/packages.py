"""Gets etcd from packages of this machine's distribution, from its own suite or another one. They
are unpacked and never installed.

The mirror, and the key that its package lists are signed with, come from the machine's apt
configuration.
"""

import hashlib
import re
import shutil
import subprocess
import tempfile
from collections.abc import Callable
from pathlib import Path

from msgspec import Struct

from etcdpilot.model.errors import SpecError
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.spec.cluster_spec import Package
from etcdpilot.releases.binary_cache import (
    cached_or_new,
    cached_programs,
    keep_programs,
    one_at_a_time,
)
from etcdpilot.releases.local_binaries import FROM_PACKAGES, LocalBinary
from etcdpilot.releases.timeouts import LOOKING, Patience, run_program, size_of

APT = Path("/etc/apt")
MAIN_URI = re.compile(r"/(debian|ubuntu|ubuntu-ports)/?$")
APT_SECONDS = 600
# An upstream release in a package's version: 1:3.5.30+dfsg-2
UPSTREAM = re.compile(r"(?:\d+:)?(\d+\.\d+\.\d+)\b")
ETCD = ("etcd-server", "etcd-client")


class PackageMirror(Struct, frozen=True):
    """Where the machine's own packages come from, and the keys that sign its lists."""

    uri: str
    signed_by: str

    @property
    def is_ubuntu(self) -> bool:
        return "ubuntu" in self.uri.rstrip("/").rpartition("/")[2]


class AptView:
    """apt with its own cache in `scratch`, so that the machine's is not changed."""

    def __init__(self, scratch: Path, architecture: str) -> None:
        (scratch / "cache" / "archives" / "partial").mkdir(parents=True)
        scratch.chmod(0o755)  # apt-get may read its lists as another user
        self.scratch = scratch
        self.settings = {"Dir::Cache": str(scratch / "cache")}
        if architecture:
            self.settings["APT::Architecture"] = architecture
        self.failures = ""  # about lists that apt-get could not download: it ends with 0 then

    @property
    def options(self) -> list[str]:
        return [word for pair in self.settings.items() for word in ("-o", "=".join(pair))]

    def use_own_lists(self, suite: str) -> None:
        """Leave the machine's package lists alone, and with a suite also its sources."""
        scratch = self.scratch
        for name in ("lists/partial", "parts"):
            (scratch / name).mkdir(parents=True)
        self.settings |= {
            "Dir::State::Lists": str(scratch / "lists"),
            # Containers disable these files. Without them, every call reads all lists again.
            "Dir::Cache::pkgcache": "pkgcache.bin",
            "Dir::Cache::srcpkgcache": "srcpkgcache.bin",
            "APT::Sandbox::User": "root",
        }
        if suite:
            mirror = main_mirror()
            lines = [
                "Types: deb",
                f"URIs: {mirror.uri}",
                f"Suites: {suite}",
                f"Components: {'main universe' if mirror.is_ubuntu else 'main'}",
                "Targets: Packages",
                "Languages: none",
                *([f"Signed-By: {mirror.signed_by}"] if mirror.signed_by else []),
            ]
            (scratch / "parts" / "suite.sources").write_text("\n".join(lines) + "\n")
            self.settings |= {
                "Dir::Etc::sourcelist": "/dev/null",
                "Dir::Etc::sourceparts": str(scratch / "parts"),
            }

    def update_lists(self, suite: str, patience: Patience | None = None) -> None:
        self.use_own_lists(suite)
        # Without a network, apt would keep retrying.
        retries = ["-o", "Acquire::Retries=0"] if patience else []
        what = f"Downloading the list of packages{suite and f' of {suite}'}"
        done = self.run("apt-get", [*retries, "update", "-qq"], what, patience, "lists/**/*")
        self.failures = done.stderr.strip()

    def offered(self, name: str) -> list[str]:
        """List the versions of a package."""
        lines = self.run("apt-cache", ["madison", name], LOOKING).stdout.splitlines()
        return [line.split("|")[1].strip() for line in lines if line.count("|") == 2]

    def download(
        self, names: tuple[str, ...], version: str, patience: Patience | None = None
    ) -> Path:
        """Download the packages, and return the directory to which they were unpacked."""
        packages = [chosen(name, version, self.offered(name), self.failures) for name in names]
        what = f"Downloading {' and '.join(names)}{version and f' {version}'}"
        self.run("apt-get", ["download", *packages], what, patience, "*.deb")
        for archive in sorted(self.scratch.glob("*.deb")):
            self.run("dpkg", ["-x", str(archive), str(self.scratch / "programs")], "Unpacking etcd")
        return self.scratch / "programs"

    def run(
        self,
        program: str,
        words: list[str],
        what: str,
        patience: Patience | None = None,
        files: str = "",
    ) -> subprocess.CompletedProcess[str]:
        """`files`: a pattern for those that it downloads."""
        done = run_program(
            [program, *(self.options if program != "dpkg" else ()), *words],
            self.scratch,
            timeout=APT_SECONDS,
            patience=patience,
            what=what,
            received=lambda: size_of(self.scratch, files) if files else 0,
        )
        if done.returncode != 0:
            raise SpecError(
                f"`{program}` failed with exit code {done.returncode}.",
                why=done.stderr.strip()[-400:],
                remedy="Check this machine's apt sources with `apt-get update`.",
            )
        return done


def unpacked_package(source: Package, version: Version, architecture: str) -> Path:
    """The directory in the cache with the programs of these packages, which are downloaded if
    necessary. Raises SpecError if they are not available."""
    origin = origin_of(source.suite, source.names)

    def download_packages(scratch: Path) -> Path:
        unpack(source.names, source.suite, scratch, version=str(version), architecture=architecture)
        return scratch / "usr" / "bin"

    return cached_or_new(version, architecture, origin, download_packages)


def origin_of(suite: str, names: tuple[str, ...]) -> str:
    return f"{FROM_PACKAGES}{hashlib.sha256(' '.join((suite, *names)).encode()).hexdigest()[:16]}"


def from_distribution(
    fits: Callable[[Version], bool], architecture: str, patience: Patience
) -> LocalBinary:
    """The newest etcd in the distribution's packages that `fits`. Raises SpecError if there is
    none.

    Searches the package lists that this machine has, then those of the distribution's next release,
    which must be downloaded.
    """
    require_apt()
    newer = "devel" if main_mirror().is_ubuntu else "testing"
    with one_at_a_time(), tempfile.TemporaryDirectory() as scratch:
        Path(scratch).chmod(0o755)
        for suite in ("", newer):
            view = AptView(Path(scratch) / (suite or "own"), architecture)
            if suite:
                view.update_lists(suite, patience)
            offered = [Version.parse(x[1]) for x in map(UPSTREAM.match, view.offered(ETCD[0])) if x]
            if not (version := max(filter(fits, offered), default=None)):
                continue
            origin = origin_of(suite, ETCD)
            place = cached_programs(version, architecture, origin)
            if place is None:
                # If the lists were just downloaded, the mirror is available, and a slow start of
                # the download is not a failure.
                root = view.download(ETCD, str(version), None if suite else patience)
                place = keep_programs(root / "usr" / "bin", version, architecture, origin)
            source_text = f"from the distribution's packages{suite and f' ({suite})'}"
            return LocalBinary(place, version, source_text)
    available = ", ".join(dict.fromkeys(map(str, offered))) or "none"
    why = why_missed(view.failures) if view.failures else f"Available in {newer}: {available}."
    raise SpecError("The distribution's packages have no suitable etcd.", why=why)


def why_missed(printed: str) -> str:
    """The reason in apt's message `W: Failed to fetch ADDRESS REASON`."""
    lines = [line for line in printed.splitlines() if "Failed to fetch" in line]
    return lines[0].rpartition("  ")[2] if lines else printed.splitlines()[-1]


def require_apt() -> None:
    if shutil.which("apt-get") is None or shutil.which("dpkg") is None:
        raise SpecError(
            "This machine has no apt-get and dpkg, which unpack packages.",
            remedy="Name another source: etcd.source.archive, directory, or wheel.",
        )


def unpack(
    names: tuple[str, ...], suite: str, folder: Path, *, version: str = "", architecture: str = ""
) -> None:
    """Download each package (of `version`, if one is given) from `suite`, "" for the machine's own,
    and unpack it."""
    require_apt()
    with tempfile.TemporaryDirectory() as scratch:
        view = AptView(Path(scratch), architecture)
        view.update_lists(suite)
        shutil.copytree(view.download(names, version), folder, symlinks=True, dirs_exist_ok=True)


def chosen(name: str, version: str, found: list[str], failures: str) -> str:
    """The package to download, such as `etcd-server=3.5.30-1`. Raises SpecError with the available
    versions if there is none.

    `found`: its versions in the package lists. `failures`: what apt-get printed about package
    lists that it could not download.
    """
    fitting = [each for each in found if re.match(rf"(\d+:)?{re.escape(version)}\b", each)]
    if not found and failures:
        raise SpecError(
            f"It is not known whether the package {name} exists: package lists could not be downloaded.",
            why="\n".join(failures.splitlines()[-3:]),
            remedy="Check this machine's network and apt sources with `apt-get update`. Without a network, name a directory "
            "that holds etcd, etcdctl and etcdutl: etcd.source.directory.",
        )
    if not found:
        raise SpecError(
            f"There is no package {name} in this machine's package sources.",
            remedy="Correct the name, or name another suite under etcd.source.package.",
        )
    if not fitting:
        raise SpecError(
            f"The package {name} is not available in version {version}.",
            why=f"Available: {', '.join(dict.fromkeys(found))}.",
            remedy="Correct etcd.version, or name another suite under etcd.source.package.",
        )
    return f"{name}={fitting[0]}"


def first_mirror(uri: str) -> str:
    """Resolve a source that names a file with a list of mirrors, as cloud images have it."""
    scheme, _, path = uri.partition(":")
    if scheme != "mirror+file" or not Path(path).is_file():
        return uri
    first = re.search(r"^[^#\s]+", Path(path).read_text(), re.MULTILINE)
    return first[0] if first else uri


def main_mirror() -> PackageMirror:
    """The mirror in the machine's apt sources, in deb822 or one-line format. Raises SpecError if
    they have none of the distribution."""
    for path in sorted((APT / "sources.list.d").glob("*.sources")):
        for stanza in path.read_text().split("\n\n"):
            lines = [
                line for line in stanza.splitlines() if ":" in line and not line.startswith("#")
            ]
            fields = dict(line.split(":", 1) for line in lines)
            uri = first_mirror(fields.get("URIs", "").strip().split(" ")[0])
            if MAIN_URI.search(uri):
                return PackageMirror(uri, fields.get("Signed-By", "").strip())
    files = [APT / "sources.list", *sorted((APT / "sources.list.d").glob("*.list"))]
    for line in (line for path in files if path.exists() for line in path.read_text().splitlines()):
        words = re.sub(r"\[.*?\]", "", line).split()
        if words[:1] == ["deb"] and MAIN_URI.search(uri := first_mirror(words[1])):
            signed_by = re.search(r"signed-by=([^\s\]]+)", line)
            return PackageMirror(uri, signed_by[1] if signed_by else "")
    raise SpecError("This machine's apt sources name no mirror of its distribution.")
