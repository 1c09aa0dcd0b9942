"""`state`: shares the state with a team, exports and imports it, and takes it over."""

import asyncio
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Any

import click

from etcdpilot.console.changing.dialog import confirm
from etcdpilot.console.documents import fields_of
from etcdpilot.console.groups import Verbs, flag
from etcdpilot.console.recovery.state_copy_questions import TRUST_STATE_COPY, believes, passphrase
from etcdpilot.console.recovery.store_selection import find_where, with_lineage, with_store
from etcdpilot.console.selecting.invocation import DRY_RUN, FILE, OUTPUT, YES, Invocation, shared
from etcdpilot.console.shown_advice import say, shown
from etcdpilot.console.text import clean, columns
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.reports.shared_state_results import (
    RevertPlan,
    SharedFrom,
    SharingPlan,
    StateVersion,
)
from etcdpilot.model.spec.shared_state_settings import KEYS_VARIABLE
from etcdpilot.model.units import plural, time_text
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.dry_run import end_if_dry
from etcdpilot.workflows.context.missing_files import missing_files_text, naming_missing_files
from etcdpilot.workflows.state.state_copies import (
    export_to,
    import_from,
    new_recovery_key,
    recovery_key,
)


@click.group(cls=Verbs)
def state() -> None:
    """Share the state with a team, export and import it, or replace a lost machine on which
    etcdpilot ran.

    The state directory contains the CA keys, the certificate of etcdpilot and the cluster token."""


@state.command()
@shared(FILE, OUTPUT, YES, DRY_RUN)
def share(call: Invocation) -> None:
    """Move the state to the store in `state.store`, encrypted for the keys in `state.encrypt-to`.

    Run it again after you have changed one of them. If a key was removed, it lists the secrets that
    you should replace. $ETCDPILOT_DECRYPT_WITH names the file with your private key.
    """
    from etcdpilot.workflows.state.share import share as run

    chosen = call.select_cluster()
    plan = run(chosen, lambda plan: agree(call, sharing_text(plan, chosen.file)))
    call.print_result(sharing_document(plan), shared_text(plan, chosen.file))


@state.command()
@shared(FILE, OUTPUT)
def history(call: Invocation) -> None:
    """List the kept versions of a shared state: who wrote each, with which command and key. Times
    are in UTC."""
    from etcdpilot.workflows.state.state_versions import kept_versions

    versions = kept_versions(call.select_cluster())
    document = {"versions": [version_document(each) for each in versions]}
    call.print_result(document, history_text(versions))


@state.command()
@click.argument("number", metavar="[VERSION]", type=click.IntRange(1), required=False)
@shared(FILE, OUTPUT, YES, DRY_RUN)
def revert(call: Invocation, number: int | None) -> None:
    """Put an earlier version of a shared state back, as a new version. This changes no member.

    Without VERSION, it repairs a store that is damaged or was rolled back. It then takes the newest
    intact version that the store or this machine has.
    """
    from etcdpilot.workflows.state.state_versions import revert as run

    plan = run(call.select_cluster(), number, lambda plan: agree(call, revert_text(plan)))
    call.print_result(revert_document(plan), reverted_text(plan, number))


@state.command()
@click.argument("names", metavar="RECORD…", nargs=-1, required=True)
@shared(FILE, OUTPUT, YES, DRY_RUN)
def remove(call: Invocation, names: tuple[str, ...]) -> None:
    """Remove records from a shared state, as `rm` does in a state directory. Earlier versions keep
    them."""
    from etcdpilot.workflows.state.state_versions import is_reverted, remove_records

    chosen, asked = call.select_cluster(), f"This removes {', '.join(names)} from the state."
    number = remove_records(chosen, names, lambda: agree(call, asked))
    undoing = Remedy("Removed. To undo it:", Command("state revert {}", number))
    said = undoing if all(map(is_reverted, names)) else "Removed."
    call.print_result({"removed": list(names), "kept_in_version": number}, said)


def agree(call: Invocation, text: Advice) -> None:
    end_if_dry(text)
    say(text)
    if not call.yes:
        confirm("Continue?")


@state.command(name="export")
@shared(FILE, OUTPUT, DRY_RUN)
@click.argument("target", metavar="FILE")
def export(call: Invocation, target: str) -> None:
    """Write the state directory of this cluster to FILE, encrypted with age and a passphrase.

    The passphrase is asked for, or read from $ETCDPILOT_PASSPHRASE.
    """
    chosen, path = call.select_cluster(), Path(target)
    export_to(chosen, path, partial(passphrase, confirm=True))
    call.print_result(
        {"cluster": chosen.wanted.name, "file": str(path)},
        f"{path} holds the keys of {chosen.wanted.name}'s CAs. Keep its passphrase apart from it.",
    )


@state.command(name="import")
@shared(FILE, OUTPUT, DRY_RUN)
@click.argument("source", metavar="FILE")
def import_(call: Invocation, source: str) -> None:
    """Import a file that `state export` wrote, to manage the cluster from this machine."""
    chosen = call.select_cluster()
    before = import_from(chosen, source, passphrase)
    if chosen.wanted.backup:
        from etcdpilot.workflows.backup.backups import note_newest_stored

        asyncio.run(note_newest_stored(chosen.wanted, chosen.state))
    if before is not None:
        click.echo(f"The earlier files are in {before}.", err=True)
    call.print_result(
        {"cluster": chosen.wanted.name, "state": chosen.places.whole, "earlier_files": before},
        Remedy(
            f"The state of {chosen.wanted.name} is in {chosen.places.whole} now. To see it:",
            Command("status"),
        ),
    )


@state.command(name="new-key")
@click.argument("target", metavar="[FILE]", required=False)
@shared(OUTPUT, DRY_RUN)
def new_key(call: Invocation, target: str | None) -> None:
    """Create the recovery key, which opens the copy of the state in each backup.

    Write the public key that it prints into `backup.recovery-key` of the cluster file. Every backup
    then includes an encrypted copy of the state directory.

    The private key is written to FILE. It is an age key, so it also serves for
    `backup.encrypt-to`. Without FILE, the key is derived from a passphrase. The passphrase is
    asked for, or read from $ETCDPILOT_PASSPHRASE.
    """
    path = None if target is None else Path(target)
    public = new_recovery_key(path, partial(passphrase, confirm=True))
    kept = "Keep the passphrase in a place that you can still reach if this machine is lost."
    if path is not None:
        kept = (
            "To encrypt the backups themselves for it, list it below `backup.encrypt-to`.\n"
            "For a key of a team member, list it only below `state.encrypt-to`, and keep the file here.\n"
            f"{path} is the private key. Move a recovery key to a safe place, apart from this machine and the backups."
        )
    call.print_result(
        {"public_key": public, "private_key_file": path},
        f"Add this public key to the cluster file, in the existing section `backup` if there is one.\n"
        "Backups then include the state directory, encrypted:\n"
        f"    backup: {{recovery-key: {public}}}\n{kept}",
    )


@state.command(name="take-over")
@shared(FILE, OUTPUT, DRY_RUN)
@with_lineage
@with_store
@click.option("--decrypt-with", "key", metavar="FILE", help="The private recovery key.")
@flag(
    "--this-copy",
    help="Use the state that this machine has, although it is outdated, and not that of a backup.",
)
@TRUST_STATE_COPY
def take_over(
    call: Invocation, url: str | None, key: str | None, this_copy: bool, trust_state_copy: bool
) -> None:
    """Manage the cluster from this machine, because the old machine is lost.

    Needs the cluster file, the backup store, and the recovery key or its passphrase. Gets the state
    directory, with the CA keys, from the newest backup. What has changed since is read from the
    hosts. If the old machine returns, the hosts refuse its changes. It lists all files that the
    cluster file names and this machine lacks.
    """
    from etcdpilot.workflows.state import take_over as workflow

    if this_copy and (url or key):
        raise click.UsageError("--this-copy uses no backup, so it needs neither a store nor a key.")
    chosen, name = call.select_cluster(), None
    workflow.require_local_files(chosen.wanted, url, key, reads_store=not this_copy)
    missing = missing_files_text(chosen.wanted)
    with naming_missing_files(chosen.wanted):
        if this_copy:
            workflow.require_own_copy(chosen)
            would = "Would take over with this machine's state, and lock out the previous machine."
            end_if_dry(Remedy(would, missing))
        else:
            workflow.require_no_shared_state(chosen)
            end_if_dry(Remedy("Would take over with the state from the newest backup.", missing))
            name = fetch_from_backups(call, url, key, is_trusted=trust_state_copy)
            chosen = call.select_cluster()  # its file may have a new `state.signed-by`
        source = f"from {clean(name)}" if name else "that it had"
        if not chosen.wanted.abilities.holds_state:
            asyncio.run(workflow.claim(chosen.wanted, chosen.state, say))
        elif this_copy:
            asyncio.run(workflow.record_identity_of_pods(chosen))
            source = "from the members"
    taken = {"cluster": chosen.wanted.name, "state": chosen.places.whole, "backup": name}
    call.print_result(taken, taken_over_text(chosen, source))
    if missing:
        say("! " + missing, err=True)


def fetch_from_backups(
    call: Invocation, url: str | None, key: str | None, *, is_trusted: bool
) -> str:
    """Import the newest copy of the state, and return its name."""
    from etcdpilot.workflows.context.store_survey import survey_stores
    from etcdpilot.workflows.state.stored_states import StateRequest
    from etcdpilot.workflows.state.take_over import fetch_state

    where = find_where(call.file, call.state, url, needs_hosts=True)
    chosen, backup = where.chosen, where.chosen.wanted.backup
    private = recovery_key(backup.recovery_key if backup else "", key, passphrase)
    again = Command("state take-over", again=True).option("--decrypt-with", key)
    decide = partial(believes, is_trusted=is_trusted)
    request = StateRequest((private,), again.option("--store", url), decide, say)
    survey = asyncio.run(survey_stores(chosen.wanted, chosen.state, url, seconds=20))
    return asyncio.run(fetch_state(chosen, survey.stores or [where.store], request))


def taken_over_text(chosen: Cluster, source: str) -> Advice:
    if chosen.wanted.abilities.holds_state:
        told = f"The state {source} is in {chosen.places.whole} now. To see it:"
        return Remedy(told, Command("status"))
    return Remedy(
        f"This machine manages {chosen.wanted.name} now, with the state {source}.",
        "The hosts now refuse changes from the previous machine. Check the cluster, and set up its maintenance "
        "here:",
        Command("status"),
        Command("upkeep install"),
    )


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
