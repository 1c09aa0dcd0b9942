"""Selects the cluster of a command: -f, $ETCDPILOT_FILE, ./cluster.yaml or .etcdpilot/*."""

import os
from copy import replace
from functools import partial
from pathlib import Path

from click import get_current_context

from etcdpilot.console.shown_advice import say, select
from etcdpilot.files.permissions import user_name
from etcdpilot.files.user_files import folder_of
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import EtcdpilotError, Problem, SpecError
from etcdpilot.model.selection import Selection
from etcdpilot.model.sentences import clean
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.interfaces import unread, with_addresses
from etcdpilot.state.directory import state_root
from etcdpilot.state.records import ADDRESSES, IDENTITY
from etcdpilot.state.store import PLAIN_COPIES
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.dry_run import IS_DRY_RUN
from etcdpilot.workflows.context.state_places import state_of

# The ends of the commands that work although the file has a mistake without bearing on them.
ONLY_LOOK = (
    *(" status", " doctor", " health", " logs", " top", " journal", " member list"),
    *(" backup list", " kv get", " kv ls"),
)
LOCAL_FOLDER = Path(".etcdpilot")
RESOURCE = "etcdcluster/"  # what follows it in -f names an EtcdCluster in Kubernetes


class NoClusterFile(SpecError):
    """No cluster file was given, and there is none here."""


def select_cluster(file: str | None, state: str | None, *, needs_hosts: bool = True) -> Cluster:
    """Find and read the cluster file. Raises SpecError if there is none, or if there are several to
    choose from. Raises Refused if the command `needs_hosts`, but etcdpilot does not manage them."""
    if file and file.startswith(RESOURCE) and not Path(file).exists():
        from etcdpilot.workflows.context.operated_clusters import select_resource

        needs_spec = get_current_context().info_name in ("plan", "apply")
        name, chosen = select_resource(file, None if needs_spec else partial(say, err=True))
        select(Selection(name.as_file, names_hosts=False))
        return remembered(chosen)
    try:
        path = Path(file) if file else find_file()
    except NoClusterFile as missing:
        if not closed_folder(LOCAL_FOLDER):
            from etcdpilot.console.selecting.instead import name_own_etcd

            select(Selection())  # so that the advice repeats the arguments
            name_own_etcd(missing, get_current_context().command_path)
        raise
    wanted, warnings = read(path, state)
    if resource := resource_of(wanted):  # its spec may have changed since
        return select_cluster(resource, None)
    if path.is_symlink() and is_link_to_cluster(path, wanted):
        path = path.resolve()
        wanted, warnings = read(path)
    if needs_hosts and not wanted.has_hosts:
        from etcdpilot.console.selecting.instead import refuse_external

        raise refuse_external(path, wanted.access, get_current_context().command_path)
    if wanted.pods is not None and (running := get_current_context(silent=True)):
        from etcdpilot.console.selecting.instead import refuse_in_pods

        refuse_in_pods(running.command_path)
    usual = default_state(path, wanted.name)
    root = Path(state) if state else usual
    named = None if root == (default_root() or usual) else root
    select_file(path, named, names_hosts=wanted.pods is None)
    if state is None:
        refuse_copy(path, wanted, root)
    keep_owner(root)
    try:
        records = state_of(wanted, root)
        sweep_plain_copies(root)
        if unread(wanted):
            wanted = with_addresses(wanted, records.read(ADDRESSES))
    except EtcdpilotError:
        running = get_current_context(silent=True)
        if running is None or running.info_name != "doctor":  # which makes a finding of it
            raise
    return remembered(Cluster(path, wanted, root, warnings, wanted.access))


def selected_again(cluster: Cluster) -> Cluster:
    """Read the cluster file again, if there is one. The options of the command still apply."""
    if not cluster.has_file:
        return cluster
    try:
        file, state = str(cluster.file), str(cluster.state)
        now = select_cluster(file, state, needs_hosts=cluster.owns_configuration)
    except EtcdpilotError:
        if cluster.owns_configuration:
            raise
        return cluster  # the way to its members does not depend on the file any more
    return replace(now, access=cluster.access, login=cluster.login)


def sweep_plain_copies(root: Path) -> None:
    if any(os.path.lexists(root / name) for name in PLAIN_COPIES):
        from etcdpilot.workflows.backup.leftovers import delete_leftovers

        delete_leftovers(root)


def remembered(cluster: Cluster) -> Cluster:
    """Keep a cluster with hosts for the next step of an error."""
    running = get_current_context(silent=True)
    if running is not None and running.obj is not None and cluster.wanted.has_hosts:
        running.obj["cluster"] = cluster
    return cluster


def resource_of(wanted: ClusterSpec) -> str:
    """The value of -f for the EtcdCluster that this file was made from, or empty."""
    if wanted.pods is None or not wanted.pods.resource:
        return ""
    from etcdpilot.model.spec.resources import ResourceName

    return ResourceName(wanted.pods.namespace, wanted.name, wanted.pods.context).as_file


def require_no_member(name: str, verb: str, *other_ways: str | Command) -> None:
    """Refuse the name of a member in place of that of a cluster, and advise `member VERB`."""
    for file in (Path("cluster.yaml"), *sorted(LOCAL_FOLDER.glob("*/cluster.yaml"))):
        try:
            cluster, _ = read(file.absolute())
        except SpecError:
            continue
        if name in cluster.names:
            start = Command("member start {} --yes -f {}", name, file, selects=False)
            stop = Command("member stop {} -f {}", name, file, selects=False)
            raise SpecError(
                f"{name} is a member of {cluster.name}, not a cluster.",
                remedy=Remedy(f"To {verb} it:", stop if verb == "stop" else start, *other_ways),
            )


def select_file(file: Path, state: Path | None, *, names_hosts: bool = True) -> None:
    """Advice names this file from here on, unless every command finds it."""
    named = "" if file.absolute() == find_default() else str(file)
    select(Selection(named, str(state or ""), names_hosts=names_hosts))


def is_link_to_cluster(link: Path, wanted: ClusterSpec) -> bool:
    """Whether the cluster was built from the file that `link` points to. Otherwise its members and
    records are next to the link, and the file may be a template in a folder that is read-only."""

    def was_built_from(path: Path) -> bool:
        folder, state = folder_of(path), default_state(path, wanted.name)
        if any((folder / "members" / member.name / "run").exists() for member in wanted.members):
            return True
        has_own_file = state != folder and (state / "cluster.yaml").exists()
        return (state / IDENTITY.name).exists() and not has_own_file

    return was_built_from(link.resolve()) and not was_built_from(link)


def keep_owner(state: Path) -> None:
    """If a user has typed `sudo` in a directory of their own, give them the records that this
    command writes. Otherwise they could not use the cluster without `sudo` later."""
    from etcdpilot.files.sudo import caller_in, give_to

    folder = state.absolute()
    if folder.parent.name == LOCAL_FOLDER.name:
        folder = folder.parent
    while not folder.parent.exists():
        folder = folder.parent
    owner = caller_in(folder.parent)
    if owner is None:  # the state directory may belong to that user all the same
        folder, owner = state.absolute(), caller_in(state)
    if owner:
        get_current_context().call_on_close(lambda: give_to(owner, folder))


def refuse_copy(path: Path, wanted: ClusterSpec, root: Path) -> None:
    """The members of a local cluster are in the folder of its file. From a copy elsewhere, the
    cluster would seem to be down."""
    original = root / "cluster.yaml"
    if wanted.abilities.lives_in_its_folder and original.exists() and not original.samefile(path):
        raise SpecError(
            f"{path} is a copy. The cluster {wanted.name} belongs to {original}.",
            remedy=Remedy(
                "Use that file:",
                Command("-f {} …", original),
                "For another cluster, write another `name` in the copy.",
            ),
        )


def find_file() -> Path:
    here = Path("cluster.yaml")
    if here.exists():
        return here
    found = sorted(LOCAL_FOLDER.glob("*/cluster.yaml"))
    if len(found) == 1:
        return found[0]
    if found:
        raise SpecError(
            f"There are {len(found)} clusters here: {', '.join(path.parent.name for path in found)}.",
            remedy=Remedy("Choose one:", *(Command("-f {} …", path) for path in found)),
        )
    if closed := closed_folder(LOCAL_FOLDER):
        own = user_name(os.geteuid())
        raise NoClusterFile(
            f"{closed} cannot be read.",
            why=f"It belongs to the user {user_name(closed.stat().st_uid)}. Perhaps it was created with sudo.",
            remedy=Remedy(
                "If it is yours, become its owner:",
                Command.shell("sudo chown -R {} {}", own, closed),
            ),
        )
    raise NoClusterFile(
        "There is no cluster file here.",
        why="Looked for ./cluster.yaml and .etcdpilot/*/cluster.yaml.",
        remedy=Remedy(
            "Create a cluster on this machine:",
            Command("up"),
            "Or write a cluster file for your hosts:",
            Command("init HOST1 HOST2 HOST3 > cluster.yaml"),
        ),
    )


def closed_folder(folder: Path) -> Path | None:
    """This folder, or one in it, if this user may not read it."""
    if not folder.is_dir():
        return None
    if not os.access(folder, os.R_OK | os.X_OK):
        return folder
    return next(
        (each for each in folder.iterdir() if each.exists() and not os.access(each, os.R_OK)), None
    )


def find_default() -> Path | None:
    """The cluster file that a command without -f uses, if there is exactly one."""
    try:
        return Path(os.environ.get("ETCDPILOT_FILE") or find_file()).absolute()
    except SpecError:
        return None


def default_root() -> Path | None:
    named = os.environ.get("ETCDPILOT_STATE")
    return Path(named) if named else None


def default_state(path: Path, name: str) -> Path:
    """The state directory if none was given. For local clusters, it contains the cluster file. For
    others, it is next to the file."""
    folder = folder_of(path)
    beside = state_root(folder, name)
    if (folder / "identity.json").exists():
        return folder
    is_local = any(
        each.parts[-2:] == (LOCAL_FOLDER.name, name) for each in (folder, path.absolute().parent)
    )
    return folder if is_local and not (beside / "identity.json").exists() else beside


def read(path: Path, state: str | None = None) -> tuple[ClusterSpec, tuple[Problem, ...]]:
    from etcdpilot.workflows.context.cluster_file import read_file

    try:
        return read_file(path)
    except SpecError as error:
        ctx = get_current_context(silent=True)
        if not (error.problems and ctx and ctx.command_path.endswith((*ONLY_LOOK, " repair"))):
            raise
        from etcdpilot.workflows.context.cluster_file import read_without_wrong_options

        try:
            found = read_without_wrong_options(path)
        except SpecError:
            if ctx.info_name in ("doctor", "status", "repair"):
                from etcdpilot.console.selecting.unusable_file import doctor_without

                error.advice = Remedy(error.advice, doctor_without(path, state))
            raise error from None
        if ctx.info_name == "repair":  # it would save its backups by the wrong settings
            select_file(path, Path(state) if state else None)
            error.advice = Remedy(
                "Correct the file first. This works meanwhile:", Command("doctor")
            )
            raise
        for problem in error.problems:
            say(f"! {clean(str(problem))}", err=True)
        return found


def place_for_file(path: Path) -> Path:
    """Return where a command writes this cluster file. A dry run leaves no new one behind."""
    if path.exists() or not IS_DRY_RUN.get():
        return path
    from etcdpilot.files.scratch import scratch_folder

    return get_current_context().with_resource(scratch_folder()) / path.name
