"""Reads a cluster file, and finds the binaries for members on this machine."""

from copy import replace
from pathlib import Path

from etcdpilot.clusterfile import checked_file_cache
from etcdpilot.files.permissions import is_trusted, require_trusted
from etcdpilot.files.user_files import folder_of, read_text
from etcdpilot.model.errors import Problem
from etcdpilot.model.spec.cluster_spec import ClusterSpec, Directory, FileText, Wheel
from etcdpilot.releases.local_binaries import HERE, require_trusted_programs


def read_file(path: Path) -> tuple[ClusterSpec, tuple[Problem, ...]]:
    """A cluster file and its warnings; SpecError with every problem."""
    return interpret(read_text(path), path)


def interpret(text: str, path: Path) -> tuple[ClusterSpec, tuple[Problem, ...]]:
    """Parse the text of the cluster file at `path`. A text that is in the cache is not checked
    again."""
    folder = folder_of(path)
    loaded = checked_file_cache.recall(text, folder)
    if loaded is None:
        from etcdpilot.clusterfile.load import load

        loaded = load(text, str(path), str(folder))
        checked_file_cache.keep(text, folder, loaded)
    wanted = replace(loaded.spec, file=FileText(str(path), text))
    return with_local_binaries(wanted), loaded.warnings


def with_local_binaries(wanted: ClusterSpec) -> ClusterSpec:
    """Add the directory of the programs for local members, which are downloaded if needed. Refused
    if other users could change them."""
    if not wanted.abilities.runs_binaries_in_place:
        return wanted
    if not isinstance(wanted.source, Directory):
        wanted = with_downloaded_binaries(wanted)
    require_own_places(wanted)
    return wanted


def with_downloaded_binaries(wanted: ClusterSpec) -> ClusterSpec:
    from etcdpilot.releases.local_binaries import version_of

    directory = binaries_of(wanted)
    version = wanted.version or version_of(directory / "etcd")
    placed = (
        replace(each, paths=replace(each.paths, bin=str(directory))) for each in wanted.members
    )
    return replace(wanted, version=version, members=tuple(placed))


def binaries_of(wanted: ClusterSpec) -> Path:
    """The directory of the etcd for local members. An existing cluster keeps its release until the
    cluster file names another one."""
    from etcdpilot.releases.automatic import choose_etcd, from_wheel
    from etcdpilot.releases.binaries import provide_now
    from etcdpilot.releases.timeouts import Patience
    from etcdpilot.rendering.local_script import programs_in, script_path

    if wanted.version is not None:
        return provide_now(wanted.source, wanted.version, HERE)
    if isinstance(wanted.source, Wheel):
        return from_wheel(Patience()).directory
    for member in wanted.members:
        script = Path(script_path(member))
        before = programs_in(script.read_text()) if is_trusted(script) else ""
        if before and is_trusted(Path(before) / "etcd"):
            return Path(before)
    return choose_etcd().directory


def require_own_places(wanted: ClusterSpec) -> None:
    for programs in {member.paths.bin for member in wanted.members}:
        require_trusted_programs(Path(programs))
    for member in wanted.members:
        require_trusted(Path(member.paths.config), "The member's directory")
        require_trusted(Path(member.paths.data), "The data directory")
        require_trusted(Path(member.paths.tls), "The directory of certificates")


def read_without_wrong_options(path: Path) -> tuple[ClusterSpec, tuple[Problem, ...]]:
    """Read it for a command that only looks. In an outage, a mistake that has no bearing on the
    look must not stop it. SpecError for every other problem. The result is never cached."""
    from etcdpilot.clusterfile.load import load

    loaded = load(read_text(path), str(path), str(folder_of(path)), skips_options=True)
    return with_local_binaries(loaded.spec), loaded.warnings
