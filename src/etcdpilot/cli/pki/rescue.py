"""`pki rescue`: brings back a cluster whose certificates have expired."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from etcdpilot.console.changing.dialog import (
    Terminal,
    cluster_and_place,
    confirm,
    confirm_name,
    confirm_steps,
)
from etcdpilot.console.groups import flag
from etcdpilot.console.selecting.invocation import (
    DIFF,
    EVENTS,
    FILE,
    OUTPUT,
    YES,
    Invocation,
    shared,
)
from etcdpilot.console.selecting.shared_options import yes_i_mean
from etcdpilot.console.shown_advice import say
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.steps.consumer_steps import UpdateConsumer
from etcdpilot.model.steps.steps import StopMembers
from etcdpilot.workflows.context.cluster import Cluster

if TYPE_CHECKING:
    from etcdpilot.workflows.context.cluster_context import ClusterContext


@click.command()
@shared(FILE, OUTPUT)
@flag("--new-ca", help="Create a new CA, because the old one has expired or its key is lost.")
@shared(YES)
@yes_i_mean(
    "Confirm with the name of the cluster. Needed only if the CA keys are lost and the cluster is not local. "
    "Without this option, you are then asked for the name."
)
@shared(EVENTS, DIFF)
def rescue(call: Invocation, new_ca: bool, meant: str | None) -> None:
    """Bring back a cluster whose certificates have expired. Stops all members, writes new
    certificates and starts the members together. The data is not touched. Then the clients that
    the cluster file lists under `consumers` get new certificates.

    On the nodes of kubeadm, it lets kubeadm renew them, and waits for the API servers."""
    from etcdpilot.workflows.commands import command_changes
    from etcdpilot.workflows.pki import certificate_commands

    chosen = call.select_cluster()

    def ask(context: ClusterContext, plan: Plan) -> None:
        stops = any(isinstance(each.step, StopMembers) for each in plan.steps)
        only_consumers = all(isinstance(each.step, UpdateConsumer) for each in plan.steps)
        if only_consumers or not (stops or certificate_commands.is_lost(context)):
            confirm_steps(yes=call.yes or meant == context.wanted.name)(context, plan)
            return
        ask_for_rescue(
            context, lost=certificate_commands.is_lost(context), yes=call.yes, meant=meant
        )

    terminal = Terminal(ask, call.format)
    change = command_changes.pki_rescue(new_ca=new_ca)
    terminal.carry_out(chosen, change)
    if call.prints_text:
        say(rescued_text(chosen, new_ca=new_ca))


def ask_for_rescue(context: ClusterContext, *, lost: bool, yes: bool, meant: str | None) -> None:
    """If the CA keys are lost, it is not possible to check from here whether the cluster works. So
    on real hosts, the user must confirm with its name."""
    name = context.wanted.name
    on_hosts = context.wanted.tls.issuer.renews_on_hosts
    if on_hosts or not lost or not context.wanted.abilities.is_confirmed_by_name:
        if not yes and meant != name:
            stop = f"Stop every member of {name}, write its certificates, and start it again?"
            confirm("Carry out these steps?" if on_hosts else stop)
        return
    refused = f"Nothing was changed on {name}."
    why = "The keys of its CAs are not here, and a rescue stops every member."
    question = f"This stops {cluster_and_place(context)}."
    confirm_name(context, meant, question=question, refused=refused, why=why)


def rescued_text(chosen: Cluster, *, new_ca: bool) -> Advice:
    lines: list[Advice | Command] = ["\nCheck it:    " + Command("doctor --deep")]
    if new_ca and chosen.wanted.issues_certificates:
        who = "Every other client" if chosen.wanted.consumers else "Every client"
        lines += [
            f"{who} must trust the new CA ({chosen.places.file('ca.crt')}) and needs a new certificate:",
            Command("pki client NAME --out DIR"),
            "Keep a copy of the new CA keys elsewhere:    " + Command("state export FILE"),
        ]
    return Remedy(*lines)
