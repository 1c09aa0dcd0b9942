"""Makes plans to look at, saves them in files, and reads them again.

A saved plan is approved together with the files of this machine that decide what its steps do, as
they were when it was made. Files with passwords are not among them: others could guess a password
with its digest.
"""

import json
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from copy import replace
from pathlib import Path

from msgspec import Struct

from etcdpilot.files.atomic_writes import write_private
from etcdpilot.files.user_files import digest_of, parse_json, read_text
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError, StalePlanError
from etcdpilot.model.inputs import SAVED_PLAN
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.plans.saved_plans import (
    change_in,
    files_in,
    plan_from_document,
    plan_to_document,
)
from etcdpilot.model.spec.cluster_spec import Archive, ClusterSpec, Directory
from etcdpilot.model.spec.upkeep_policy import AutomaticChange
from etcdpilot.releases.downloads import local_path
from etcdpilot.releases.local_binaries import PROGRAMS
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.upkeep_notes import drop_proposal
from etcdpilot.workflows.change.change_interface import Change
from etcdpilot.workflows.change.other_identity import require_known_identity
from etcdpilot.workflows.change.outdated_copies import if_current
from etcdpilot.workflows.change.plan_loop import outdated_plan, plan_if_allowed
from etcdpilot.workflows.commands import command_changes
from etcdpilot.workflows.context import cluster_context, cluster_file
from etcdpilot.workflows.context.cluster import Cluster


def digests_of_files(file: Path, wanted: ClusterSpec) -> dict[str, str]:
    """Their SHA-256; empty for a missing file."""
    return {title: digest(path) for title, path in files_of(file, wanted)}


def files_of(file: Path, wanted: ClusterSpec) -> Iterator[tuple[str, Path]]:
    """With titles for messages, because their paths may differ on the machine that applies the
    plan."""
    yield "the cluster file", file
    for consumer in wanted.consumers:
        if consumer.template:
            yield f"the template of {consumer.title}", Path(consumer.template)
    if isinstance(wanted.source, Directory):
        for name in PROGRAMS:
            yield f"the program {name}", Path(wanted.source.path) / name
    if isinstance(wanted.source, Archive) and not wanted.source.sha256:
        from etcdpilot.releases.archives import SUMS

        folder = wanted.source.url.rpartition("/")[0].replace("{version}", str(wanted.version))
        if sums := local_path(f"{folder}/{SUMS}"):
            yield "the checksum of etcd's archive", sums


def digest(path: Path) -> str:
    try:
        return digest_of(path)
    except FileNotFoundError:
        return ""


def require_same_files(then: Mapping[str, str], now: Mapping[str, str]) -> None:
    """StalePlanError if one of them has changed since the plan was made."""
    for title, before in then.items():
        if now.get(title) != before:
            raise outdated_plan(f"{title} has changed")


async def make_plan(
    chosen: Cluster, *, is_saved: bool, waived: frozenset[str] = frozenset()
) -> Plan:
    """Plan without the lock. A saved plan of a new cluster relies on its token, so that is
    recorded. The plan cannot carry it: a discovery token is a secret."""
    records = StateFolder(chosen.state)
    if problem := records.store.problem():
        raise problem
    # Opening the folder again would ask the store again, and fall back to the last copy.
    state: StateFolder | Path = records if chosen.wanted.state else chosen.state
    async with cluster_context.open_cluster(chosen.wanted, state, chosen.warnings) as context:
        change = replace(command_changes.apply(), waived=waived)
        context = change.on_its_terms(context)
        found, newest = await if_current(context, plan_if_allowed(context, change))
        await require_known_identity(context)
        found = await change.with_retention(context, found, newest)
        if is_saved and not context.identity.formed:
            cluster_context.keep_assumed(context, "plan --out")
        return found


def save_plan(path: Path, found: Plan, files: Mapping[str, str]) -> None:
    """Only the owner can read the file: it has no secrets, but many details about the hosts."""
    text = json.dumps(plan_to_document(found, files=files), indent=1) + "\n"
    try:
        write_private(path, text.encode())
    except OSError as error:
        raise SpecError(f"{path} cannot be written.", why=f"{error.strerror}.") from error


def read_plan(path: Path) -> SavedPlan:
    try:
        document = parse_json(read_text(path, SAVED_PLAN), SAVED_PLAN)
        return SavedPlan(plan_from_document(document), change_in(document), files_in(document))
    except ValueError as error:
        if path.suffix in (".yaml", ".yml"):
            raise SpecError(
                f"{path} is not a saved plan.",
                remedy=Remedy("To apply a cluster file:", Command("apply -f {}", path)),
            ) from error
        again = Remedy("Write one with this version of etcdpilot:", Command("plan --out plan.json"))
        raise SpecError(
            f"{path} is not a plan that can be applied.",
            why=f"{str(error).removesuffix('.')}.",
            remedy=again,
        ) from error


class SavedPlan(Struct, frozen=True):
    """`proposed`: the change, if `upkeep run` has saved it. `files`: digests by title."""

    plan: Plan
    proposed: AutomaticChange | None
    files: dict[str, str]


def as_saved(change: Change, cluster: Cluster, saved: SavedPlan) -> Change:
    """Restrict the change of `apply` to exactly the saved plan."""
    require_same_files(saved.files, digests_of_files(cluster.file, cluster.wanted))
    return replace(change, expected=saved.plan)


@contextmanager
def applying_proposal(chosen: Cluster, plan: Plan, proposed: AutomaticChange) -> Iterator[Change]:
    """The change that `upkeep run` has proposed. The proposal is dropped when the block ends."""
    from etcdpilot.workflows.upkeep.unattended import change_for

    try:
        yield replace(change_for(proposed), expected=plan)
    except StalePlanError as error:
        hosts = {each.name: each.host for each in cluster_file.read_file(chosen.file)[0].members}
        error.advice = Remedy("To see what is proposed now:", Command("upkeep run"))
        if proposed.host and hosts.get(proposed.member) == proposed.host:
            error.advice = Remedy(
                "This change has already started. To finish it:", Command("apply")
            )
        raise
    drop_proposal(StateFolder(chosen.state), proposed.key)
