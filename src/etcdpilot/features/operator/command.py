"""The commands for the operator."""

from __future__ import annotations

import re
import sys
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING

import click

from etcdpilot.console.groups import Verbs
from etcdpilot.console.selecting.invocation import DRY_RUN, OUTPUT, Invocation, shared
from etcdpilot.console.text import clean
from etcdpilot.features.operator.agenda import RoundOrder
from etcdpilot.files.permissions import make_private_directory
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import Refused, StalePlanError
from etcdpilot.model.spec.resources import APPROVE, REQUEST
from etcdpilot.state.directory import state_home
from etcdpilot.workflows.context.dry_run import end_if_dry

if TYPE_CHECKING:
    from etcdpilot.features.operator.approval import Approval


class Matching(click.ParamType):  # type: ignore[type-arg]
    def __init__(self, name: str, pattern: str, rule: str) -> None:
        self.name, self.pattern, self.rule = name, pattern, rule

    def convert(self, value: str, param: click.Parameter | None, ctx: click.Context | None) -> str:
        if not re.fullmatch(self.pattern, value):
            self.fail(f"{value[:80]!r} is not {self.rule}.", param, ctx)
        return value


NAMESPACE = Matching("namespace", r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?", "the name of a namespace")
SECRET = Matching("secret", r"[a-z0-9]([a-z0-9.-]{0,251}[a-z0-9])?", "the name of a Secret")
IMAGE = Matching(
    "image", r"\w[\w./:@-]{0,500}", "the name of an image, such as example.com/etcdpilot:1"
)
WATCH = click.option(
    "--watch-namespace",
    "watched",
    multiple=True,
    type=NAMESPACE,
    help="Manage only the clusters in this namespace. Can be repeated.  [default: all]",
)


@click.group(cls=Verbs)
def operator() -> None:
    """Install and run the operator for Kubernetes, and approve its plans."""


@operator.command()
@click.option("--image", type=IMAGE, help="Image of etcdpilot, as `make image` builds it.")
@click.option(
    "--namespace",
    type=NAMESPACE,
    help="Existing namespace in which the operator runs.  [default: a new one, etcdpilot]",
)
@WATCH
@click.option(
    "--pull-secret",
    "pull_secrets",
    multiple=True,
    type=SECRET,
    help="Secret in that namespace with the login for the registry. Can be repeated.",
)
@click.option(
    "--only",
    type=click.Choice(["definition", "roles", "operator"]),
    help="Only the definition of EtcdCluster, its roles for users, or the rest. The first two need an administrator.",
)
def manifests(
    image: str | None,
    namespace: str | None,
    watched: tuple[str, ...],
    pull_secrets: tuple[str, ...],
    only: str | None,
) -> None:
    """Print the objects that install the operator."""
    import yaml

    from etcdpilot.features.operator.definition import definition
    from etcdpilot.features.operator.manifests import (
        USUAL_NAMESPACE,
        operator_objects,
        own_namespace,
        user_roles,
    )

    objects = [definition()] if only in (None, "definition") else []
    if only in (None, "roles"):
        objects += user_roles()
    if only in (None, "operator"):
        if image is None:
            raise click.UsageError("The image of etcdpilot is missing. Name it: --image IMAGE")
        objects += [] if namespace else [own_namespace()]
        objects += operator_objects(
            image, namespace or USUAL_NAMESPACE, distinct(watched), pull_secrets
        )
    click.echo(yaml.safe_dump_all(objects, sort_keys=False, width=120), nl=False)


def distinct(names: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(sorted(set(names)))


@operator.command()
@WATCH
# In the Deployments that earlier releases have installed, which may get only a new image.
@click.option("--watch", "watched", multiple=True, type=NAMESPACE, hidden=True)
@click.option("--image", type=IMAGE, help="Image of etcdpilot, for the pods that restore data.")
@click.option("--context", default="", help="Context of the kubeconfig, outside of a pod.")
@click.option(
    "--folder",
    type=click.Path(file_okay=False),
    help="Directory for temporary files.  [default: ~/.local/state/etcdpilot/operator]",
)
@click.option("--metrics-port", type=click.IntRange(1, 65535), help="Serve metrics on this port.")
@click.option("--metrics-address", default="127.0.0.1", show_default=True, help="Its address.")
@shared(OUTPUT)
def run(
    call: Invocation,
    watched: tuple[str, ...],
    image: str | None,
    context: str,
    folder: str | None,
    metrics_port: int | None,
    metrics_address: str,
) -> None:
    """Make clusters match their EtcdCluster resources, and maintain them.

    Restores, quorum recovery and `destroy` wait until a person approves their plan. The clusters
    keep working while the operator is stopped.
    """
    import asyncio

    from etcdpilot.features.operator.metrics import OperatorMetrics, serve_metrics
    from etcdpilot.features.operator.supervisor import supervise
    from etcdpilot.kube import api_factory

    home = Path(folder).absolute() if folder else state_home() / "operator"
    make_private_directory(home, "The operator's directory")
    api, metrics = api_factory.open_api(context=context), OperatorMetrics()
    if metrics_port is not None:
        serve_metrics(metrics, metrics_address, metrics_port)
    blank = RoundOrder("", str(home), image or "", context)
    if call.wants_json:  # its log goes to stderr
        call.print_result({"namespaces": distinct(watched) or None}, "")
    asyncio.run(supervise(api, distinct(watched), blank, metrics))


@operator.command(context_settings={"ignore_unknown_options": True})
@click.argument("resource", metavar="NAMESPACE/NAME")
@click.argument("words", nargs=-1, required=True, metavar="COMMAND…")
@shared(OUTPUT, DRY_RUN)
def request(call: Invocation, resource: str, words: tuple[str, ...]) -> None:
    """Ask the operator to plan a restore, a repair or `destroy`.

    COMMAND is `restore NAME`, `restore latest`, `restore --at TIME`, `recover quorum` or `destroy`,
    with its options. It can also be `member replace NAME`, `recover nospace`, `repair
    --accept-data-loss` or `backup prune --old-cluster-ended`. Nothing is changed until the plan is
    approved.
    """
    from etcdpilot.features.operator.requests import read_request
    from etcdpilot.workflows.context.operated_clusters import ETCD_CLUSTER, find_resource

    asked = f"{read_request(' '.join(words)).text} # {datetime.now(UTC):%Y-%m-%dT%H:%M:%SZ}"
    api, name, _ = find_resource(resource)
    end_if_dry(f"Would ask the operator to plan this for {name.key}: {' '.join(words)}")
    change = {"metadata": {"annotations": {REQUEST: asked}}}
    api.blocking(api.patch(ETCD_CLUSTER, name.namespace, name.name, change))
    call.print_result(
        {"resource": name.key, "request": asked},
        Remedy(
            "The operator makes the plan. To see it, and to approve it:",
            Command("operator approve {}", resource),
        ),
    )


@operator.command()
@click.argument("resource", metavar="NAMESPACE/NAME")
@click.argument("digest", required=False)
@shared(OUTPUT, DRY_RUN)
def approve(call: Invocation, resource: str, digest: str | None) -> None:
    """Show the plan that waits for a person, and approve it.

    With the DIGEST of the plan, nothing is asked.
    """
    from etcdpilot.console.changing.dialog import confirm
    from etcdpilot.console.documents import fields_of
    from etcdpilot.features.operator.pending_plan import waiting_plan
    from etcdpilot.workflows.context.operated_clusters import ETCD_CLUSTER, find_resource

    api, name, found = find_resource(resource)
    approval = waiting_plan(api, name, found)
    plan = fields_of(approval, "digest", "request", "steps", "warnings")
    call.print_result(plan, plan_text(approval))
    end_if_dry("Would approve this plan.")
    approving = Command("operator approve {} {}", resource, approval.digest)
    if digest is None and not sys.stdin.isatty():
        raise Refused(
            "The plan is not approved yet.",
            remedy=Remedy("To approve it:", approving),
            code="REF-004",
        )
    if digest is None:
        confirm(f"Carry out this plan on {name.key}?")
    elif digest != approval.digest:
        raise StalePlanError(
            f"{digest[:80]!r} is not the digest of the pending plan. Nothing was approved.",
            remedy=Remedy("Check the plan above. To approve it:", approving),
        )
    change = {"metadata": {"annotations": {APPROVE: approval.digest}}}
    api.blocking(api.patch(ETCD_CLUSTER, name.namespace, name.name, change))
    following = Remedy("Approved. To follow the operator:", name.kubectl("get", "--watch"))
    call.print_result({"resource": name.key, "approved": approval.digest}, following)


def plan_text(approval: Approval) -> str:
    lines = [f"Plan {approval.digest}: {approval.request}"]
    lines += [f"  {number:>2}. {step}" for number, step in enumerate(approval.steps, 1)]
    lines += [f"! {each}" for each in approval.warnings]
    return clean("\n".join(lines))
