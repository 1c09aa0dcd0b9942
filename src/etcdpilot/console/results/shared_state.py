"""Shows what the commands for a shared state will do, and have done."""

from collections.abc import Sequence
from pathlib import Path
from typing import Any

from etcdpilot.console.advice import shown
from etcdpilot.console.documents import fields_of
from etcdpilot.console.text import clean, columns
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.reports.shared_state import RevertPlan, SharedFrom, SharingPlan, StateVersion
from etcdpilot.model.spec.shared_state import KEYS_VARIABLE
from etcdpilot.model.units import plural, time_text


def short_key(key: str) -> str:
    return key if len(key) <= 100 else f"{key[:30]}…{key[-20:]}"


def sharing_text(plan: SharingPlan, file: Path) -> str:
    records = plural(plan.records, "record")
    first = {
        SharedFrom.NOTHING: f"Begin an empty state in {plan.store}, because this machine has none",
        SharedFrom.DIRECTORY: f"Move the state directory ({records}) to {plan.store}",
        SharedFrom.LAST_COPY: f"Write the last copy on this machine ({records}) to {plan.store}",
        SharedFrom.STORE: f"Encrypt the state in {plan.store} again",
    }[plan.source]
    keys = [
        *(f"     {'+' if each in plan.added else ' '} {short_key(each)}" for each in plan.keys),
        *(f"     - {short_key(each)}" for each in plan.removed),
    ]
    steps = [
        "\n".join([f"{first}. These keys decrypt it:", *keys]) if plan.writes_state else "",
        f"Write a new `state.signed-by` into {file}." if plan.edits_file else "",
        f"Encrypt {plural(plan.older, 'kept version')} again." if plan.older else "",
    ]
    return clean("\n".join(f"{n:>3}. {step}" for n, step in enumerate(filter(None, steps), 1)))


def shared_text(plan: SharingPlan, file: Path) -> Advice:
    state = f"state is in {plan.store}, encrypted for {plural(len(plan.keys), 'key')}."
    lines: list[Advice | Command] = [
        f"Nothing to do: the {state}" if plan.changes_nothing else f"The {state}"
    ]
    if plan.edits_file or plan.added or plan.removed:
        lines.append(f"Commit {file}. With it, others need only their key in ${KEYS_VARIABLE}.")
    if plan.removed:
        lines.append(
            "Also revoke its owner's access to the store and to the hosts, and remove the key from `backup`."
        )
    if plan.exposed:
        lines.append("! A removed key could read these secrets. Replace them:")
    for each in plan.exposed:
        lines += [f"- {each.what} ({', '.join(each.records)}):", each.remedy]
    return Remedy(*lines)


def sharing_document(plan: SharingPlan) -> dict[str, Any]:
    return {
        "store": plan.store,
        "changed": not plan.changes_nothing,
        **fields_of(plan, "source", "records", "keys", "added", "removed"),
        "versions_encrypted_again": plan.older,
        "cluster_file_edited": plan.edits_file,
        "secrets_to_replace": [
            {"what": each.what, "records": list(each.records), "remedy": shown(each.remedy)}
            for each in plan.exposed
        ],
    }


def version_document(version: StateVersion) -> dict[str, Any]:
    return {
        "version": version.number,
        "at": version.at.isoformat(timespec="seconds"),
        **fields_of(version, "by", "command", "key"),
        "kept_for_good": version.is_pinned,
    }


def history_text(versions: Sequence[StateVersion]) -> str:
    rows = ((str(x.number), time_text(x.at), x.by, f"…{x.key[-8:]}", x.command) for x in versions)
    return clean(columns(("VERSION", "AT", "BY", "KEY", "COMMAND"), rows))


def revert_text(plan: RevertPlan) -> str:
    target, origin = plan.target, ", from this machine" if plan.is_last_copy else ""
    lines = [
        plan.problem,
        f"This writes the records of version {target.number}{origin} to {plan.store}.",
        f"That version is from `{target.command}` by {target.by}, at {time_text(target.at)}.",
        f"These records change: {', '.join(plan.differing)}" if plan.differing else "",
        ""
        if plan.problem
        else "No member changes. If the cluster was changed after that version, further changes are refused.",
    ]
    return clean("\n".join(filter(None, lines)))


def reverted_text(plan: RevertPlan | None, asked: int | None) -> Advice:
    if plan is None:
        same = "the state is intact" if asked is None else f"version {asked} has the same records"
        return f"Nothing to do: {same}."
    done = f"The state has the records of version {plan.target.number} again."
    return Remedy(f"{done} To compare it with the cluster:", Command("plan"))


def revert_document(plan: RevertPlan | None) -> dict[str, Any]:
    return {
        "changed": plan is not None,
        "to": version_document(plan.target) if plan else None,
        "records": list(plan.differing) if plan else [],
    }
