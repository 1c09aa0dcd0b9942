"""`pki renew`, `pki rotate-ca` and `pki rescue`: replace the certificates of a cluster."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import click

from etcdpilot.cli.change import DIFF, EVENTS, YES
from etcdpilot.console.certificates import question_about_clients
from etcdpilot.console.dialog import (
    Question,
    Terminal,
    confirm,
    confirm_name,
    confirm_steps,
    format_of,
)
from etcdpilot.console.selecting import SelectedCluster, select_cluster, with_file, with_output
from etcdpilot.console.suggestions import say
from etcdpilot.console.text import wrapped
from etcdpilot.model.cluster import HostKind
from etcdpilot.model.consumer_steps import UpdateConsumer
from etcdpilot.model.errors import Refused
from etcdpilot.model.rotation import PHASES, RotationPhase
from etcdpilot.model.sentences import listed

if TYPE_CHECKING:
    from etcdpilot.model.plans import Plan
    from etcdpilot.model.recorded_state import IssuedClient
    from etcdpilot.state.directory import StateFolder
    from etcdpilot.workflows.execute import Planner
    from etcdpilot.workflows.opening import ClusterContext


@click.command()
@with_file
@with_output
@YES
@EVENTS
@DIFF
def renew(file: str | None, state: str | None, output: str, yes: bool, events: bool) -> None:
    """Renew the certificates of all members, and etcdpilot's own client certificate, even if they
    do not expire soon. Restarts no member.

    `apply` renews certificates by itself once less than a third of their lifetime is left. `pki
    renew` also renews the certificates of programs in the cluster file, and those that `pki client`
    wrote to this machine.
    """
    from etcdpilot.state.clients import issued_clients
    from etcdpilot.workflows import certificates

    chosen, events = select_cluster(file, state), events or output == "json"
    before = issued_clients(chosen.state)
    carry_out(chosen, "pki renew", [certificates.renew], confirm_steps(yes=yes), events)
    if not events:
        say(renewed_text(chosen, before))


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


@click.command()
@with_file
@with_output
@click.option(
    "--new-ca",
    is_flag=True,
    help="Create a new authority, because the old one has expired or its key is lost.",
)
@YES
@click.option(
    "--yes-i-mean",
    "meant",
    default=None,
    metavar="NAME",
    help="Confirm with the name of the cluster. Needed only if the CA keys are lost and the cluster is not local. "
    "Without this option, you are then asked for the name.",
)
@EVENTS
@DIFF
def rescue(
    file: str | None,
    state: str | None,
    output: str,
    new_ca: bool,
    yes: bool,
    meant: str | None,
    events: bool,
) -> None:
    """Bring back a cluster whose certificates have expired. Stops all members, writes new
    certificates and starts the members together. The data is not touched. Then the programs that
    the cluster file lists under `consumers` get new certificates."""
    from etcdpilot.workflows import certificates

    events = events or output == "json"
    chosen = select_cluster(file, state)

    async def plan_rescue(context: ClusterContext) -> Plan:
        return await certificates.rescue(context, new_authority=new_ca)

    async def plan_rest(context: ClusterContext) -> Plan:
        return await certificates.rescue(context, new_authority=False)

    def ask(context: ClusterContext, plan: Plan) -> None:
        if all(isinstance(each.step, UpdateConsumer) for each in plan.steps):
            confirm_steps(yes=yes or meant == context.wanted.name)(context, plan)
            return
        ask_for_rescue(context, lost=certificates.is_lost(context), yes=yes, meant=meant)

    # If the operator's certificate has expired, the first plan renews only that. With a valid one,
    # the cluster may turn out to be healthy. The listed programs follow once the members answer.
    planners = [plan_rescue, plan_rest, *([plan_rest] if chosen.wanted.consumers else [])]
    carry_out(chosen, "pki rescue", planners, ask, events)
    if not events:
        say(rescued_text(chosen, new_ca=new_ca))


def ask_for_rescue(context: ClusterContext, *, lost: bool, yes: bool, meant: str | None) -> None:
    """If the CA keys are lost, it is not possible to check from here whether the cluster works. So
    on real hosts, the user must confirm with its name."""
    name = context.wanted.name
    if not lost or context.wanted.kind is HostKind.LOCAL:
        if not yes and meant != name:
            confirm(f"Stop every member of {name}, write its certificates, and start it again?")
        return
    refused = Refused(
        f"Nothing was changed on {name}.",
        why="The keys of its authorities are not here, so its state cannot be checked, and a rescue stops every member.",
        remedy=f"To confirm, add this to your command:\n    --yes-i-mean {name}",
    )
    confirm_name(
        context,
        meant,
        question=f"This stops {name} on {len(context.wanted.members)} hosts.",
        refused=refused,
    )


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


def renewed_since(
    before: Sequence[IssuedClient], chosen: SelectedCluster
) -> tuple[IssuedClient, ...]:
    """Clients that have another certificate than `before`."""
    from etcdpilot.state.clients import issued_clients

    old = {client.fingerprint for client in before}
    return tuple(each for each in issued_clients(chosen.state) if each.fingerprint not in old)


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


def renewed_text(chosen: SelectedCluster, before: Sequence[IssuedClient]) -> str:
    """How long the new certificates are valid, which programs must load theirs again, and which
    were not renewed because their files are not here."""
    from etcdpilot.observing.recorded_state import operator
    from etcdpilot.state.directory import StateFolder

    lines = []
    if (own := operator(StateFolder(chosen.state))) is not None:
        lines.append(f"The new certificates are valid until {own.not_after:%Y-%m-%d}.")
    if renewed := renewed_since(before, chosen):
        lines += [*with_new_certificates(renewed), *RESTART]
    places = {(client.name, client.directory) for client in renewed}
    if others := [each for each in before if (each.name, each.directory) not in places]:
        lines += [
            "These certificates were not renewed, because their files are not where etcdpilot wrote them. To renew "
            "them:",
            *(f"    {client.renewal}" for client in others),
        ]
    return "\n".join(["", *(wrapped("", line) for line in lines)])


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


def rescued_text(chosen: SelectedCluster, *, new_ca: bool) -> str:
    lines = ["", "Check it:    etcdpilot health"]
    if new_ca:
        who = "Every other client" if chosen.wanted.consumers else "Every client"
        lines += [
            f"{who} must trust the new authority ({Path(chosen.state) / 'ca.crt'}) and needs a new certificate:",
            "    etcdpilot pki client NAME --out DIR",
            "Keep a copy of the new CA keys elsewhere:    etcdpilot state export FILE",
        ]
    return "\n".join(lines)
