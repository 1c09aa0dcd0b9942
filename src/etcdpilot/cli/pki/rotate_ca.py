"""`pki rotate-ca`: replaces the CAs while the cluster keeps working."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import click

from etcdpilot.console.certificates import question_about_clients
from etcdpilot.console.dialog import (
    Question,
    Terminal,
    confirm_steps,
    format_of,
)
from etcdpilot.console.options import DIFF, EVENTS
from etcdpilot.console.selecting import SelectedCluster, select_cluster, with_file, with_output
from etcdpilot.console.suggestions import say
from etcdpilot.console.text import wrapped
from etcdpilot.model.errors import Refused
from etcdpilot.model.rotation import PHASES, RotationPhase
from etcdpilot.model.sentences import listed

if TYPE_CHECKING:
    from etcdpilot.model.plans import Plan
    from etcdpilot.model.recorded_state import IssuedClient
    from etcdpilot.state.directory import StateFolder
    from etcdpilot.workflows.execute import Planner
    from etcdpilot.workflows.opening import ClusterContext


@click.command("rotate-ca")
@with_file
@with_output
@click.option(
    "--until",
    type=click.Choice(list(PHASES)),
    default=None,
    help="Stop after this phase.  [default: done]",
)
@click.option(
    "--yes",
    is_flag=True,
    help=(
        "Do not ask for confirmation. Without --until, one phase then follows the other, and you cannot update clients "
        "between them."
    ),
)
@click.option(
    "--again", is_flag=True, help="Rotate even if the last rotation ended less than a day ago."
)
@click.option(
    "--allow-client-lockout",
    is_flag=True,
    help="Remove the old authority even if a certificate from `pki client` could not be issued again.",
)
@EVENTS
@DIFF
def rotate_ca(
    file: str | None,
    state: str | None,
    output: str,
    until: str | None,
    yes: bool,
    again: bool,
    allow_client_lockout: bool,
    events: bool,
) -> None:
    """Replace the certificate authorities while the cluster keeps working. If the command is
    interrupted, run it again.

    \b
    trusted   every member trusts the old and the new authority; give clients the new ca.crt
    issued    every member shows a certificate of the new authority, and the files that `pki client`
              wrote are replaced; copy them to your programs
    done      no member trusts the old authority any more

    It asks before each phase, so that you can update the clients: it cannot see whether they use
    their new certificates. The last phase is refused if a certificate from `pki client` could not
    be issued again.
    """
    from etcdpilot.observing.clock import SystemClock
    from etcdpilot.planning.rotation import drops_old_authority
    from etcdpilot.state.directory import StateFolder
    from etcdpilot.workflows import certificates

    chosen = select_cluster(file, state)

    def up_to(phase: RotationPhase) -> Planner:
        async def plan_phase(context: ClusterContext) -> Plan:
            found = await certificates.rotate(
                context, phase, again=again, allow_client_lockout=allow_client_lockout
            )
            if (
                yes
                and not allow_client_lockout
                and not found.refusals
                and drops_old_authority(found)
            ):
                require_time_for_clients(context.state.root)
            return found

        return plan_phase

    events = events or output == "json"
    planners = [up_to(phase) for phase in phases_to_plan(until, yes=yes)]

    def can_go_on() -> bool:
        behind = certificates.clients_to_renew(
            chosen.wanted, StateFolder(chosen.state), SystemClock()
        )
        can = allow_client_lockout or not behind
        if not events and not yes:
            say(rotated_text(chosen, behind, asks=can))
            certificates.clients_were_told(StateFolder(chosen.state), SystemClock())
        return can or yes

    if StateFolder(chosen.state).rotation() is None and len(planners) == len(PHASES) and not events:
        click.echo(
            "This takes three phases. After the first, your programs need the new ca.crt, and after the second, new "
            "certificates.\n"
        )
    is_complete = carry_out(
        chosen,
        "pki rotate-ca",
        planners,
        confirm_steps(yes=yes, first=lambda: question_about_clients(StateFolder(chosen.state))),
        events,
        can_go_on,
    )
    certificates.clients_were_told(StateFolder(chosen.state), SystemClock())
    if is_complete and not events:
        behind = certificates.clients_to_renew(
            chosen.wanted, StateFolder(chosen.state), SystemClock()
        )
        say(rotated_text(chosen, behind))


def phases_to_plan(until: str | None, *, yes: bool) -> list[RotationPhase]:
    """The phases that each get a plan. Removing the old authority always has its own plan, because
    it is refused while clients need it."""
    if until in ("trusted", "issued"):
        return [PHASES[until]]
    if yes or until == "done":
        return [RotationPhase.ISSUING, RotationPhase.DONE]
    return list(PHASES.values())


def carry_out(
    chosen: SelectedCluster,
    command: str,
    planners: Sequence[Planner],
    question: Question,
    events: bool,
    can_go_on: Callable[[], bool] | None = None,
) -> bool:
    """Carry out one plan after the other. `can_go_on` is called after each, before the next
    question. Returns whether all were carried out."""
    from etcdpilot.workflows.execute import Change, execute

    steps = 0
    for place, planner in enumerate(planners, 1):
        change = Change(command, plan=planner, completes=False)
        last = place == len(planners) and not steps
        terminal = Terminal(question, format_of("", events=events), skip_empty=not last)
        taken = asyncio.run(execute(chosen.file, chosen.state, change, terminal)).steps
        steps += taken
        if taken and can_go_on is not None and place < len(planners) and not can_go_on():
            return False
    return True


def require_time_for_clients(root: Path) -> None:
    """Refused once after client certificates were renewed, because programs may still use the old
    ones, which members reject in the last phase. Without --yes, the user is asked instead."""
    from etcdpilot.state.clients import issued_clients, note_announced

    clients = [each for each in issued_clients(root) if not each.announced]
    if clients:
        note_announced(root)
        names = listed(tuple(dict.fromkeys(client.name for client in clients)))
        raise Refused(
            f"The rotation is not complete: {names} must use the new certificate first.",
            why="In the last phase, members begin to reject the old one. Until then, they accept both.",
            remedy="\n".join([*with_new_certificates(clients), *RESTART])
            + "\nThen finish it:\n    etcdpilot pki rotate-ca --yes",
        )


def with_new_certificates(clients: Sequence[IssuedClient]) -> list[str]:
    return [
        "New certificates were written into these directories. If a program runs on another machine, copy its files there:",
        *(f"    {client.name}: {client.directory}" for client in clients),
    ]


RESTART = (
    "Patroni reads its certificate files again by itself. Restart kube-apiserver, flannel, CoreDNS, and other programs that "
    "read them only when they start.",
)


def next_phase(command: str, ready: str, *, asks: bool) -> str:
    """`asks`: the question whether to begin the next phase follows."""
    if asks:
        return (
            f"Answer y once {ready}. Until then, no other command can change the cluster. "
            f"Or answer n, and continue later with:\n    {command}"
        )
    return f"Once {ready}:\n    {command}"


def rotated_text(
    chosen: SelectedCluster, behind: Sequence[IssuedClient], *, asks: bool = False
) -> str:
    """What the phase that was reached means for clients, and what to do next. `behind`: clients
    that still have a certificate of the old authority."""
    from etcdpilot.state.clients import issued_clients
    from etcdpilot.state.directory import StateFolder

    state = StateFolder(chosen.state)
    rotation = state.rotation()
    match rotation.phase if rotation else None:
        case RotationPhase.TRUSTING:
            text_lines = [
                "Phase 1 of 3 is done: every member trusts the old and the new authority. The old one still signs.",
                f"Every client must also trust both. Give it this file: {state.client_ca}",
                *trust_lines(state),
                *RESTART,
                next_phase("etcdpilot pki rotate-ca", "your programs have it", asks=asks),
            ]
        case RotationPhase.ISSUING:
            new = [each for each in issued_clients(state.root) if each not in behind]
            text_lines = [
                "Phase 2 of 3 is done: every member shows a certificate of the new authority. The old one is still trusted.",
                *(with_new_certificates(new) if new else []),
                *(["Issue new certificates for these programs:"] if behind else []),
                *(f"    {client.renewal}" for client in behind),
                "If other programs use the cluster, issue new certificates for them too:",
                "    etcdpilot pki client NAME --out DIR",
                *RESTART,
                next_phase(
                    "etcdpilot pki rotate-ca", "your programs have new certificates", asks=asks
                ),
            ]
        case None:
            text_lines = [
                "All phases are done: no member trusts the old authorities any more. Their keys are kept in "
                f"{state.root / 'authorities' / 'retired'}.",
                f"Where programs have a `ca.crt` with the old authorities, replace it with this one: {state.client_ca}",
                *trust_lines(state),
                "Keep a copy of the new CA keys elsewhere:    etcdpilot state export FILE",
            ]
        case _:
            text_lines = ["The rotation is not finished. Go on with:    etcdpilot pki rotate-ca"]
    return "\n".join(["", *(wrapped("", line) for line in text_lines)])


def trust_lines(state: StateFolder) -> list[str]:
    """Which clients' own `ca.crt` was updated, and which must be replaced by hand."""
    from etcdpilot.applying.client_files import clients_to_follow, other_authorities
    from etcdpilot.state.clients import issued_clients

    behind = clients_to_follow(state)

    def advice(client: IssuedClient) -> str:
        path = Path(client.directory) / "ca.crt"
        is_mixed = bool(other_authorities(path, state))
        if client not in behind:
            what = "these CAs" if is_mixed else "the same content"
            return f"{path} has {what} already. Copy it to where {client.name} runs."
        if is_mixed:
            return f"{path} of {client.name} also has CAs of others. Keep them, and replace only those of this cluster."
        return f"copy it to {client.name}, whose files were written to {client.directory}"

    return [f"    {advice(client)}" for client in issued_clients(state.root)]
