"""`migrate` moves a running cluster to other machines."""

import asyncio
from pathlib import Path
from typing import Any

import click

from etcdpilot.console.changing.dialog import confirm, confirm_steps, wait_for_answer
from etcdpilot.console.changing.terminal_changes import change_cluster
from etcdpilot.console.groups import flag
from etcdpilot.console.selecting.cluster_selection import (
    NoClusterFile,
    place_for_file,
    select_cluster,
)
from etcdpilot.console.selecting.invocation import CHANGES, FILE, Invocation, checked_pods, shared
from etcdpilot.console.selecting.shared_options import ca_key_option, etcd_image_option
from etcdpilot.console.shown_advice import say, warn
from etcdpilot.files.atomic_writes import write_private
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.selection import PodsAsked
from etcdpilot.model.spec.cluster_spec import USUAL_NAME
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.members.adoption_options import AdoptionOptions

BETWEEN = (
    Remedy(
        "\nAll new members vote. Clients need their URLs before the old members leave. To print them:",
        Command("env"),
    )
    + "\n"
)
KUBEADM = (
    Remedy(
        "\nkubeadm no longer renews the client certificates of kube-apiserver. Let etcdpilot do it:",
        Command("upkeep install"),
        "Before a control plane node joins, upload the certificates with this configuration. On a control plane node:",
        Command.shell(
            "kubectl --kubeconfig /etc/kubernetes/admin.conf -n kube-system get configmap kubeadm-config "
            "-o {} > kubeadm-config.yaml",
            "jsonpath={.data.ClusterConfiguration}",
        ),
        Command.shell(
            "kubeadm init phase upload-certs --upload-certs --config kubeadm-config.yaml"
        ),
        "Afterwards, add the node to `consumers` in the cluster file.",
    )
    + "\n"
)


@click.command()
@click.option("--to", multiple=True, metavar="HOST…", help="The new hosts.")
@click.option(
    "--from",
    "source",
    multiple=True,
    metavar="HOST…",
    help="The hosts of the running cluster, if there is no cluster file yet.",
)
@click.option(
    "--pods",
    metavar="NAMESPACE/NAME",
    help="In place of --to: take over this StatefulSet of Bitnami's chart, with new pods beside it.",
)
@click.option("--context", metavar="NAME", help="With --pods: context of the kubeconfig.")
@click.option("--kubeconfig", metavar="FILE", help="With --pods: the kubeconfig.")
@etcd_image_option(help="With --pods: the repository of etcd's image.")
@click.option(
    "--name",
    default=USUAL_NAME,
    show_default=True,
    help="With --from or --pods: name of the cluster.",
)
@click.option("--identity", default="", help="With --from: file of the SSH key.")
@flag(
    "--accept-new-host-keys",
    "accept_new",
    help="With --from: accept and record the keys of hosts that are not in known_hosts yet.",
)
@ca_key_option(help="With --from: key of the cluster's CA, if it is on this machine.")
@shared(FILE, CHANGES)
def migrate(
    call: Invocation,
    to: tuple[str, ...],
    source: tuple[str, ...],
    pods: str | None,
    context: str | None,
    kubeconfig: str | None,
    image: str,
    name: str,
    **options: Any,
) -> None:
    """Move a running cluster to other hosts: etcdpilot migrate --to 10.0.2.10 10.0.2.11 10.0.2.12

    New members join first. Then etcdpilot switches the clients that the cluster file lists under
    `consumers` to the new members. If this list is empty, etcdpilot asks whether all clients use
    the new members. After that, the old members leave, the leader last. After an interruption, run
    the same command again.

    With --pods, the Services of the chart switch to the new members, so clients need no change.
    """
    if pods is not None or context or kubeconfig or image:
        if to or source:
            raise click.UsageError("--to and --from are for hosts, and not for pods.")
        move_in(call, checked_pods(pods, context, kubeconfig), name, image)
        return
    if not to:
        raise click.UsageError("Missing option '--to'. For a StatefulSet, use --pods.")
    from etcdpilot.workflows.members import move_to_hosts

    asked = AdoptionOptions(source, name, to_leave=True, **options)
    chosen = selected(call.file, call.state, asked)
    leaves_kubeadm = move_to_hosts.leaves_kubeadm(chosen.wanted, chosen.state, to)
    change = move_to_hosts.migration(to, None if call.yes else wait_for_clients)
    change_cluster(call, chosen, change, confirm_steps(yes=call.yes))
    if leaves_kubeadm:
        say(KUBEADM, err=True)


def move_in(call: Invocation, asked: PodsAsked, name: str, image: str) -> None:
    """The cluster file is written first, unless there is one."""
    from etcdpilot.workflows.context.initial_retention import with_retention
    from etcdpilot.workflows.members import chart_migration

    path = place_for_file(Path(call.file or "cluster.yaml"))
    if not path.exists():
        text = asyncio.run(chart_migration.describe(asked, name, image))
        write_private(path, with_retention(text, name, path.parent, call.state).encode(), 0o644)
        click.echo(f"{path} describes the new members. To edit it first, answer no.", err=True)
    chosen = select_cluster(str(path), call.state)
    change = chart_migration.taking_over(asked, encrypted=chosen.wanted.encrypted)
    outcome = change_cluster(call, chosen, change, confirm_steps(yes=call.yes))
    if outcome.steps and call.prints_text:
        say(chart_migration.afterwards(outcome.wanted, asked))


async def wait_for_clients() -> None:
    say(BETWEEN, err=True)
    question = "Do all clients use the new members? Then the old ones leave."
    await wait_for_answer(lambda: confirm(question))


def selected(file: str | None, state: str | None, asked: AdoptionOptions) -> Cluster:
    """The cluster of the cluster file, which is written first if only the old hosts are known."""
    from etcdpilot.workflows.context.initial_retention import with_retention
    from etcdpilot.workflows.members.adopt_cluster import describe

    path = place_for_file(Path(file or "cluster.yaml"))
    if asked.hosts and not path.exists():
        adoption = asyncio.run(describe(asked))
        text = with_retention(adoption.text, adoption.cluster.name, path.parent, state)
        write_private(path, text.encode(), 0o644)
        warn(*adoption.notices)
        click.echo(f"{path} describes the running cluster now.", err=True)
    try:
        return select_cluster(str(path) if asked.hosts else file, state)
    except NoClusterFile:
        raise SpecError(
            "There is no cluster file here.",
            remedy="Name the hosts of the running cluster with --from.",
        ) from None
