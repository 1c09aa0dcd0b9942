"""`pki rotate-ca`: replaces the CAs while the cluster keeps working."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any

import click

from etcdpilot.console.changing.dialog import Terminal, confirm_steps
from etcdpilot.console.groups import flag
from etcdpilot.console.results.certificate_output import question_about_clients
from etcdpilot.console.selecting.invocation import DIFF, EVENTS, FILE, OUTPUT, Invocation, shared
from etcdpilot.console.shown_advice import say, shown
from etcdpilot.console.text import wrapped
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.state.rotation import PHASES, RotationPhase

if TYPE_CHECKING:
    from etcdpilot.workflows.pki.ca_rotation import ClientTrust, RotationProgress


@click.command("rotate-ca")
@shared(FILE, OUTPUT)
@click.option(
    "--until", type=click.Choice(list(PHASES)), help="Stop after this phase.  [default: done]"
)
@flag(
    "--yes",
    help=(
        "Do not ask for confirmation. Without --until, one phase then follows the other, and you cannot update clients "
        "between them."
    ),
)
@flag("--again", help="Rotate even if the last rotation ended less than a day ago.")
@flag(
    "--allow-client-lockout",
    help="Remove the old CA even if a certificate from `pki client` could not be issued again.",
)
@shared(EVENTS, DIFF)
def rotate_ca(call: Invocation, until: str | None, **allowed: Any) -> None:
    """Replace the CAs while the cluster keeps working. If the command is
    interrupted, run it again.

    \b
    trusted   every member trusts the old and the new CA; give clients the new
              ca.crt
    issued    every member shows a certificate of the new CA, and the files that
              `pki client` wrote are replaced; copy them to your clients
    done      no member trusts the old CA any more

    It asks before each phase, so that you can update the clients: it cannot see whether they use
    their new certificates. The last phase is refused if a certificate from `pki client` could not
    be issued again.
    """
    from etcdpilot.workflows.commands import command_changes
    from etcdpilot.workflows.pki.ca_rotation import phase_of

    def show(progress: RotationProgress, asks: bool) -> None:
        say(rotated_text(progress, asks=asks))

    chosen = call.select_cluster()
    change = command_changes.pki_rotate_ca(
        until=until, yes=call.yes, show=show if call.prints_text else None, **allowed
    )
    is_whole = phase_of(chosen.state) is None and until is None and not call.yes
    if is_whole and call.prints_text and not chosen.wanted.tls.issuer.renews_on_hosts:
        click.echo(
            "This takes three phases. After the first, your clients need the new ca.crt, and after the second, new "
            "certificates.\n"
        )

    question = confirm_steps(yes=call.yes, first=partial(question_about_clients, chosen.state))
    terminal = Terminal(question, call.format)
    terminal.carry_out(chosen, change)


def next_phase(ready: str, *, asks: bool) -> Remedy:
    """`asks`: the question whether to begin the next phase follows."""
    if asks:
        return Remedy(
            f"Answer y once {ready}. Until then, no other command can change the cluster. "
            f"Or answer n, and continue later with:",
            Command("pki rotate-ca"),
        )
    return Remedy(f"Once {ready}:", Command("pki rotate-ca"))


def rotated_text(progress: RotationProgress, *, asks: bool) -> str:
    """What the phase that was reached means for clients, and what to do next."""
    from etcdpilot.workflows.pki.deliveries import RESTART, delivery_steps

    behind = progress.behind
    match progress.phase:
        case RotationPhase.TRUSTING:
            text_lines: list[Advice] = [
                "Phase 1 of 3 is done: every member trusts the old and the new CA. The old one still signs.",
                f"Every client must also trust both. Give it this file: {progress.ca_file}",
                *map(trust_line, progress.trust),
                RESTART,
                next_phase("your clients have it", asks=asks),
            ]
        case RotationPhase.ISSUING:
            new = [each.client for each in progress.trust if each.client not in behind]
            text_lines = [
                "Phase 2 of 3 is done: every member shows a certificate of the new CA. The old one is still trusted.",
                *shown(delivery_steps(new)).splitlines(),
                *(["Issue new certificates for these clients:"] if behind else []),
                *(Remedy(client.renewal) for client in behind),
                "If other clients use the cluster, issue new certificates for them too:",
                Remedy(Command("pki client NAME --out DIR")),
                RESTART,
                next_phase("your clients have new certificates", asks=asks),
            ]
        case None:
            text_lines = [
                "All phases are done: no member trusts the old CAs any more. Their keys are kept in "
                f"{progress.retired}.",
                f"Where clients have a `ca.crt` with the old CAs, replace it with this one: {progress.ca_file}",
                *map(trust_line, progress.trust),
                "Keep a copy of the new CA keys elsewhere:    " + Command("state export FILE"),
            ]
        case _:
            text_lines = [
                "The rotation is not finished. To continue:    " + Command("pki rotate-ca")
            ]
    return "\n".join(["", *(wrapped("", line) for line in text_lines)])


def trust_line(trust: ClientTrust) -> str:
    """Whether the `ca.crt` of a client was updated, or must be replaced by hand."""
    name, path = trust.client.name, trust.path
    if trust.is_current:
        what = "these CAs" if trust.has_other_cas else "the same content"
        return f"    {path} has {what} already. Copy it to where {name} runs."
    if trust.has_other_cas:
        return f"    {path} of {name} also has CAs of others. Keep them, and replace only those of this cluster."
    return f"    copy it to {name}, whose files were written to {trust.client.directory}"
