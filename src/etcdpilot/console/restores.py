"""What `restore` and `recover quorum` share: options, the question, and the text at the end."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from etcdpilot.console.dialog import Question, confirm, confirm_name
from etcdpilot.console.groups import flag
from etcdpilot.console.text import clean, wrapped
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.steps.restore_steps import RESCUED, PrepareData
from etcdpilot.model.units import briefly, plural

if TYPE_CHECKING:
    from datetime import datetime

    from etcdpilot.libs.snapshot.values import Manifest
    from etcdpilot.model.plans.plans import Plan
    from etcdpilot.model.spec.cluster import ClusterSpec
    from etcdpilot.model.state.restore_record import Restore
    from etcdpilot.workflows.context.cluster_context import ClusterContext

RESCUE_GAP = (
    f"Deleted files are only in the copies named *{RESCUED}. Use the last one. "
    "Writes between that copy and the stop were not kept."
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
CONFIRMED = flag(
    "--yes", help="Do not ask for confirmation. Clusters that are not local also need --yes-i-mean."
)


def confirm_restore(meant: str | None, *, yes: bool) -> Question:
    """On real hosts the user confirms with the name of the cluster: it stops, and continues from an
    earlier state."""

    def ask(context: ClusterContext, plan: Plan) -> None:
        name = context.wanted.name
        source = next(
            (each.step.source for each in plan.steps if isinstance(each.step, PrepareData)),
            "the snapshot",
        )
        if not context.wanted.abilities.is_confirmed_by_name:
            if not yes and meant != name:
                confirm(f"Restore {name} from {source}? Writes that are not in it are lost.")
            return
        refused = f"{name} was not restored."
        why = f"Restoring a cluster on real {context.wanted.abilities.machine}s must be confirmed with its name."
        count = len(context.wanted.members)
        where = (
            f"in {plural(count, 'pod')}" if context.wanted.pods else f"on {plural(count, 'host')}"
        )
        question = f"This stops {name} {where} and restores {source}."
        confirm_name(context, meant, question=question, refused=refused, why=why)

    return ask


def backup_text(name: str, manifest: Manifest, now: datetime) -> str:
    age, keys = briefly(now - manifest.taken_at), plural(manifest.keys, "key")
    return wrapped(
        "", f"{clean(name)} is {age} old, and has {keys} at revision {manifest.revision}."
    )


def after_text(wanted: ClusterSpec, restore: Restore | None) -> str:
    """Say how a restore has ended, where the old data is, and what the user must do now."""
    has_loss = restore is not None and restore.source.accepted_loss
    outcome = "restored, with the loss that you accepted" if has_loss else "restored and verified"
    lines = ["", f"{wanted.name} is {outcome}."]
    if restore is not None:
        lines += [wrapped("! ", clean(each)) for each in restore.source.accepted_loss]
    if restore is not None and restore.kept:
        where = "in these volumes" if wanted.pods else "on the hosts"
        lines.append(f"The data from before was kept {where}:")
        lines += [f"    {member}: {clean(path)}" for member, path in restore.kept]
        if any(path.endswith(RESCUED) for _, path in restore.kept):
            lines.append(wrapped("! ", RESCUE_GAP))
    lines += (wrapped("", task) for task in tasks_after_restore(wanted, restore))
    return "\n".join(lines)


def tasks_after_restore(wanted: ClusterSpec, restore: Restore | None) -> list[Remedy]:
    """List what the user must do about the cluster's clients, users and v2 keys."""
    others = "Restart clients that watch keys, so that they read them again."
    if restore is None:
        return [Remedy(others)]
    if restore.bump:
        others = (
            f"The revision was raised to {restore.first_revision}, so that clients that watch keys notice the restore. "
            "Restart those that do not notice it."
        )
    programs = restore.source.programs.after_restore
    if wanted.abilities.follows_manager:
        programs = kubernetes_text(wanted, restore)
    tasks = [Remedy(each) for each in programs or (others,)]
    tasks += filter(None, (auth_text(wanted, restore), v2_text(wanted, restore)))
    return tasks


def v2_text(wanted: ClusterSpec, restore: Restore) -> Remedy:
    source, file = restore.source, "v2-keys.jsonl"
    if not (source.v2_keys or wanted.serves_v2):
        return Remedy()

    def importing(path: str) -> Command:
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
    """The steps have restarted what runs on the nodes of the members."""
    lines: list[Advice] = [
        "Restart the kubelets of the workers, and API servers on nodes without a member. The others were restarted."
    ]
    if restore.lost:
        lines.append(wanted.manager.rejoining(restore.lost))
        lines.append(Remedy("If a lost node boots again, stop its old cluster:", Command("apply")))
    return tuple(lines)


def auth_text(wanted: ClusterSpec, restore: Restore) -> Remedy:
    source = restore.source
    tokens = "Restart clients that log in with a password: calls with a token from before the restore can hang."
    lines: list[Advice] = [tokens] if source.auth_enabled else []
    if differences := source.differences_from(wanted.auth):
        lines += [
            "! Authentication does not match the cluster file:",
            *(f"  {clean(each)}" for each in differences.sentences),
            differences.remedy,
        ]
    elif source.auth_enabled and wanted.auth is not None and restore.verb == "restore":
        lines += [
            Remedy(
                "The passwords are those of the backup. To set the present ones:", Command("apply")
            )
        ]
    return Remedy(*lines)
