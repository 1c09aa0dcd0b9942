"""What `restore` and `recover quorum` share: options, the question, and the text at the end."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from copy import replace
from dataclasses import dataclass
from datetime import datetime
from typing import TYPE_CHECKING

import click

from etcdpilot.console.changing.dialog import (
    WAYS_BACK,
    Question,
    cluster_and_place,
    confirm,
    confirm_name,
    print_ways_back,
)
from etcdpilot.console.groups import flag
from etcdpilot.console.shown_advice import say
from etcdpilot.console.text import clean, wrapped
from etcdpilot.libs.snapshot.snapshot_values import Manifest
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.reports.salvaged_copies import RECOVERIES
from etcdpilot.model.reports.unused_data import label_of
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.users import Login
from etcdpilot.model.state.restore_record import Restore
from etcdpilot.model.steps.restore_steps import RESCUED, PrepareData
from etcdpilot.model.units import briefly, plural
from etcdpilot.workflows.context.cluster import Cluster

if TYPE_CHECKING:
    from etcdpilot.workflows.context.cluster_context import ClusterContext

RESCUE_GAP = (
    "The deleted files were copied. Writes between the last copy and the stop were not kept."
)

LOST = click.option(
    "--lost",
    multiple=True,
    metavar="MEMBER",
    help="A member whose machine is gone for good. It is left out. Can be repeated.",
)
KEEP_REVISIONS = flag(
    "--keep-revisions",
    help="Keep the revision of the data. Without this option it is raised, so that watches notice the change.",
)
WITHOUT_AUTH = flag("--without-auth", help="Allow data that turns authentication off.")
DETAILS = flag("--details", help="Print each step, and all tables in full.")
CONFIRMED = flag(
    "--yes", help="Do not ask for confirmation. Clusters that are not local also need --yes-i-mean."
)


def confirm_restore(meant: str | None, *, yes: bool) -> Question:
    """Return the question before a restore. On real hosts, the user types the cluster's name.

    A plain yes is not enough there: the cluster stops, and continues from an earlier state.
    """

    def ask(context: ClusterContext, plan: Plan) -> None:
        """Get the consent to a plan that restores, or raise Refused."""
        name, question = context.wanted.name, restore_question(context, plan)
        if not context.wanted.abilities.is_confirmed_by_name:
            if not yes and meant != name:
                confirm(question)
            return
        refused = f"{name} was not restored."
        why = f"Restoring a cluster on real {context.wanted.abilities.machine}s must be confirmed with its name."
        confirm_name(context, meant, question=question, refused=refused, why=why)

    return ask


def restore_question(context: ClusterContext, plan: Plan) -> str:
    """Word the question before a restore, for a terminal or a page."""
    sources = (each.step.source for each in plan.steps if isinstance(each.step, PrepareData))
    source = label_of(next(sources, "the snapshot"))
    if not context.wanted.abilities.is_confirmed_by_name:
        return f"Restore {context.wanted.name} from {source}?"
    place = cluster_and_place(context)
    return f"This restores {source} into {place}. Members that run there are stopped."


def backup_text(name: str, manifest: Manifest, now: datetime) -> str:
    """Say how old a backup is, and how many keys it has at which revision."""
    age, keys = briefly(now - manifest.taken_at), plural(manifest.keys, "key")
    return wrapped(
        "", f"{clean(name)} is {age} old, and has {keys} at revision {manifest.revision}."
    )


@dataclass(frozen=True)
class RestoreOutcome:
    """Holds how a restore has ended, for a command that prints it after further work."""

    verdict: str
    losses: tuple[str, ...]  # accepted ones, those of a rescue, and what could not be checked
    kept: tuple[tuple[str, str], ...]  # each member, and the place of its old data
    tasks: tuple[Remedy, ...]


def restore_outcome(cluster: Cluster, restore: Restore | None) -> RestoreOutcome:
    """Collect the verdict, the losses, the old data and the user's tasks of a finished restore."""
    losses = tuple(restore.source.accepted_loss) if restore else ()
    kept = tuple(restore.kept) if restore else ()
    unchecked = tuple(unchecked_in(restore)) if restore else ()
    done = "rebuilt" if restore and restore.verb in RECOVERIES else "restored"
    verdict = f"{done} and verified"
    if losses:
        verdict = f"{done}, with the loss that you accepted"
    elif unchecked:
        verdict = f"{done}, but not all of its data could be checked"
    losses += unchecked
    if any(path.endswith(RESCUED) for _, path in kept):
        losses += (RESCUE_GAP,)
    tasks = tuple(tasks_after_restore(cluster, restore))
    return RestoreOutcome(f"{cluster.wanted.name} is {verdict}.", losses, kept, tasks)


def unchecked_in(restore: Restore) -> Iterator[str]:
    """Say what a finished restore could not check: of its snapshot, and of the members' keys."""
    source = restore.source
    if source.unchecked:
        yield source.unchecked
    elif not source.has_checksum:
        yield f"{label_of(source.name)} has no checksum, so a damaged value would go unnoticed."
    if restore.uncompared:
        yield (
            f"{listed(restore.uncompared)} gave no hash of the restored revision, as after a compaction. "
            "So the members' keys were compared with each other, but not with the snapshot."
        )


def print_ending(
    cluster: Cluster,
    restore: Restore | None,
    last_task: Remedy,
    *,
    shows_details: bool = True,
) -> None:
    """Print how a restore has ended, then its way back, and last what the user must still do."""
    outcome = restore_outcome(cluster, restore)
    ctx = click.get_current_context()
    if ctx.meta.get(WAYS_BACK) and not shows_details:  # `undo` knows where the old data is
        outcome = replace(outcome, kept=())
    say(result_text(outcome))
    print_ways_back(ctx)
    say(tasks_text([task for task in (*outcome.tasks, last_task) if task]))


def after_text(cluster: Cluster, restore: Restore | None) -> str:
    """Say how a restore has ended, where the old data is, and what the user must do now."""
    outcome = restore_outcome(cluster, restore)
    return f"\n{result_text(outcome)}\n{tasks_text(outcome.tasks)}"


def result_text(outcome: RestoreOutcome) -> str:
    """Give the verdict of a restore, the places of the old data, and the losses."""
    lines = [outcome.verdict]
    if outcome.kept:
        lines.append("The data from before was kept here:")
        lines += [f"    {member}: {clean(path)}" for member, path in outcome.kept]
    lines += [wrapped("! ", clean(loss)) for loss in outcome.losses]
    return "\n".join(lines)


def tasks_text(tasks: Sequence[Remedy]) -> str:
    """List tasks below their heading. Return "" if there are none."""
    lines = [wrapped("- ", task).replace("- ! ", "- ", 1) for task in tasks]
    return "\n".join(["Still to do:", *lines]) if lines else ""


def tasks_after_restore(cluster: Cluster, restore: Restore | None) -> list[Remedy]:
    """List what the user must do about failed consumers, other clients, users and v2 keys."""
    from etcdpilot.workflows.backup.snapshot_restore import owed_to_consumers

    wanted, owed = cluster.wanted, owed_to_consumers(cluster)
    other = "other " if any(x.secret is None for x in wanted.consumers) else ""
    others = f"Restart {other}clients that watch keys, so that they read them again."
    if restore is None:
        return [Remedy(others)]
    if restore.bump:
        others = (
            f"Restart {other}clients whose watches go silent. "
            f"The revision jumped to {restore.first_revision}."
        )
    programs: tuple[Advice, ...] = ()
    unlisted = restore.source.programs.unlisted(wanted.known_consumers, owed.prefixes)
    if lines := unlisted.after_restore:
        programs = (Remedy(*lines),)
    if wanted.abilities.follows_manager:
        programs = kubernetes_text(wanted, restore)
    tasks = [Remedy(clean(what), clean(why), remedy) for what, why, remedy in owed.problems()]
    tasks += [Remedy(each) for each in programs or (others,)]
    tasks += filter(None, (auth_text(wanted, restore, other), v2_text(wanted, restore)))
    return tasks


def v2_text(wanted: ClusterSpec, restore: Restore) -> Remedy:
    """Say how to get back the keys of the v2 API after a restore, if there may have been any."""
    source, file = restore.source, "v2-keys.jsonl"
    if not (source.v2_keys or wanted.serves_v2):
        return Remedy()

    def importing(path: str) -> Command:
        """Return the command that imports v2 keys: as v2 if that is served, or else as v3."""
        if wanted.serves_v2:
            return Command("kv import {} --api v2", path)
        return Command("kv import {} --only-missing --leases", path)

    verb = "write back" if wanted.serves_v2 else "copy to v3"
    ways: list[Advice | Command] = []
    if source.v2_keys:
        ways += [
            f"To {verb} the {plural(source.v2_keys, 'v2 key')} of the backup:",
            Command("kv export --api v2 --backup {} > {}", source.name, file),
            importing(file),
        ]
    if restore.v2_before:
        ways += [
            f"{'Or, to' if ways else 'To'} {verb} those that the cluster had until now:",
            importing(restore.v2_before),
        ]
    ways = ways or [
        "None were read from the old members. If they had some, these are still in the renamed data.",
        "If the newest backup has some, this writes them back:",
        Command("kv export --api v2 --backup latest > {}", file),
        importing(file),
    ]
    return Remedy("! The restored cluster has no keys of the v2 API.", *ways)


def kubernetes_text(wanted: ClusterSpec, restore: Restore) -> tuple[Advice, ...]:
    """Say what to restart after a restore under kubeadm, and how lost nodes rejoin.

    The steps have already restarted what runs on the nodes of the members.
    """
    lines: list[Advice] = [
        "Restart the kubelets of the workers, and API servers on nodes without a member. The others were restarted."
    ]
    if restore.lost:
        lines.append(wanted.manager.rejoining(restore.lost))
        lines.append(Remedy("If a lost node boots again, stop its old cluster:", Command("apply")))
    return tuple(lines)


def has_other_logins(wanted: ClusterSpec) -> bool:
    """Tell whether a client that is no consumer may log in with a password."""
    if wanted.auth is None or not wanted.consumers:
        return True
    restarted = {x.etcd_user for x in wanted.consumers if x.secret is None or x.secret.workloads}
    return any(x.login is Login.PASSWORD and x.name not in restarted for x in wanted.auth.users)


def auth_text(wanted: ClusterSpec, restore: Restore, other: str) -> Remedy:
    """Say what a restore means for logins, and which of them it could not set."""
    tokens = f"Restart {other}clients that log in with a password: calls with a token from before the restore can hang."
    lines: list[Advice] = [tokens] if restore.ends_with_auth and has_other_logins(wanted) else []
    if restore.auth is not None:
        lines.append(restore.auth.about_unset)
    elif differences := restore.auth_differences(wanted.auth):
        lines += [
            "! Authentication does not match the cluster file:",
            *(f"  {clean(each)}" for each in differences.sentences),
            differences.remedy,
        ]
    return Remedy(*(line for line in lines if line))
