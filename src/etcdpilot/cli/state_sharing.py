"""`state share`, `state history`, `state revert` and `state remove`: a state that a team shares."""

from __future__ import annotations

import click

from etcdpilot.console import sharing
from etcdpilot.console.advice import say
from etcdpilot.console.dialog import confirm
from etcdpilot.console.invocation import FILE, OUTPUT, YES, Invocation, shared
from etcdpilot.model.advice import Advice, Command, Remedy


def agree(call: Invocation, text: Advice) -> None:
    say(text)
    if not call.yes:
        confirm("Go on?")


@click.command()
@shared(FILE, OUTPUT, YES)
def share(call: Invocation) -> None:
    """Move the state to the store in `state.store`, encrypted for the keys in `state.encrypt-to`.

    Run it again after you have changed one of them. If a key was removed, it lists the secrets that
    you should replace. $ETCDPILOT_DECRYPT_WITH names the file with your private key.
    """
    from etcdpilot.workflows.sharing import share as run

    chosen = call.select_cluster()
    plan = run(chosen, lambda plan: agree(call, sharing.sharing_text(plan, chosen.file)))
    call.print_result(sharing.sharing_document(plan), sharing.shared_text(plan, chosen.file))


@click.command()
@shared(FILE, OUTPUT)
def history(call: Invocation) -> None:
    """List the kept versions of a shared state: who wrote each, with which command and key. Times
    are in UTC."""
    from etcdpilot.workflows.state_versions import kept_versions

    versions = kept_versions(call.select_cluster())
    document = {"versions": [sharing.version_document(each) for each in versions]}
    call.print_result(document, sharing.history_text(versions))


@click.command()
@click.argument("number", metavar="[VERSION]", type=click.IntRange(1), required=False)
@shared(FILE, OUTPUT, YES)
def revert(call: Invocation, number: int | None) -> None:
    """Put an earlier version of a shared state back, as a new version. This changes no member.

    Without VERSION, it repairs a store that is damaged or was rolled back. It then takes the newest
    intact version that the store or this machine has.
    """
    from etcdpilot.workflows.state_versions import revert as run

    plan = run(call.select_cluster(), number, lambda plan: agree(call, sharing.revert_text(plan)))
    call.print_result(sharing.revert_document(plan), sharing.reverted_text(plan, number))


@click.command()
@click.argument("names", metavar="RECORD…", nargs=-1, required=True)
@shared(FILE, OUTPUT, YES)
def remove(call: Invocation, names: tuple[str, ...]) -> None:
    """Remove records from a shared state, as `rm` does in a state directory. Earlier versions keep
    them."""
    from etcdpilot.workflows.state_versions import remove_records

    chosen, asked = call.select_cluster(), f"This removes {', '.join(names)} from the state."
    number = remove_records(chosen, names, lambda: agree(call, asked))
    undoing = Remedy("Removed. To undo it:", Command("state revert {}", number))
    call.print_result({"removed": list(names), "kept_in_version": number}, undoing)
