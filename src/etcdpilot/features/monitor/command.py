"""`etcdpilot monitor`: what Prometheus and Grafana need to watch a cluster."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path
from typing import TYPE_CHECKING

import click

from etcdpilot.console.groups import Verbs, flag
from etcdpilot.console.selecting.endpoint_selection import absolute, from_anywhere, opened
from etcdpilot.console.selecting.invocation import (
    DRY_RUN,
    ENDPOINTS_ONLY,
    FILE,
    OUTPUT,
    Invocation,
    shared,
)
from etcdpilot.console.shown_advice import say, warn
from etcdpilot.console.text import wrapped
from etcdpilot.model.addresses import EXPORTER
from etcdpilot.model.advice import Command, mention
from etcdpilot.workflows.context.cluster import Cluster

if TYPE_CHECKING:
    from etcdpilot.features.monitor.scrape_config import ClientFiles, MonitoredCluster


@click.group(cls=Verbs)
def monitor() -> None:
    """Watch a cluster with Prometheus and Grafana.

    `scrape`, `rules` and `grafana` print files for them, and `export` serves metrics that etcd does
    not have. All four commands work with every etcd cluster. Without a cluster file, pass
    --endpoints.
    """


with_export = flag(
    "--no-export", "without_export", help="Leave out what needs the metrics of `monitor export`."
)


@monitor.command()
@shared(FILE, ENDPOINTS_ONLY, DRY_RUN)
@with_export
@click.option(
    "--export-address",
    metavar="HOST:PORT",
    help=f"Where Prometheus reaches `monitor export`.  [default: the exporter of `upkeep install`, or {EXPORTER}]",
)
@click.option(
    "--certificates",
    type=click.Path(file_okay=False, path_type=Path),
    metavar="DIR",
    help="Directory for the client certificate of Prometheus.  [default: /etc/prometheus/etcd-NAME if you are root and "
    "Prometheus is installed here, or if that is yours with mode 2750, else in the state directory]",
)
@click.option(
    "--owner",
    metavar="USER[:GROUP]",
    help="User who will own the certificate.  [default: the user prometheus if DIR is below /etc/prometheus, else you]",
)
@flag(
    "--in-place",
    help="Prometheus reads the certificate in DIR, so a renewal needs no confirmation.  [default: as before; yes "
    "in the default directory below /etc/prometheus]",
)
def scrape(
    call: Invocation,
    without_export: bool,
    export_address: str | None,
    certificates: Path | None,
    owner: str | None,
    in_place: bool,
) -> None:
    """Print the scrape configuration for Prometheus.

    Prometheus gets the members from `monitor export`, so the configuration stays right when they
    change. With --no-export, it lists the present members.

    If members require client certificates, `scrape` first issues or renews one for Prometheus."""
    from etcdpilot.features.monitor.scrape_config import as_yaml, scrape_document
    from etcdpilot.workflows.timers.exporter_service import reached_at

    chosen, cluster = monitored_cluster(call)
    address = "" if without_export else reached_at(chosen, export_address)
    files = files_for(chosen, cluster, certificates, owner, in_place=in_place)
    about = (
        f"How Prometheus collects the metrics of {cluster.name}. Add these jobs to `scrape_configs` in prometheus.yml,\n"
        "or name this file in `scrape_config_files`.\n"
    )
    if without_export:
        again = Command("monitor scrape --no-export").option("--certificates", certificates)
        about += f"After members have changed, write it again: {cluster.line(again.option('--owner', owner))}"
    else:
        about += (
            f"Both jobs need {mention('monitor export')} at {address}. It also names the members."
        )
    document = scrape_document(cluster, files, address)
    click.echo(as_yaml(document, about), nl=False)


@monitor.command()
@shared(FILE, ENDPOINTS_ONLY)
@with_export
def rules(call: Invocation, without_export: bool) -> None:
    """Print alert rules for Prometheus.

    They have the thresholds of `doctor`. Each alert names the command that helps."""
    from etcdpilot.features.monitor.alert_rules import rules_document
    from etcdpilot.features.monitor.scrape_config import as_yaml

    _, cluster = monitored_cluster(call)
    about = f"Alerts for {cluster.name}. Name this file in `rule_files` of prometheus.yml."
    click.echo(as_yaml(rules_document(cluster, export=not without_export), about), nl=False)


@monitor.command()
@shared(FILE, ENDPOINTS_ONLY)
@with_export
def grafana(call: Invocation, without_export: bool) -> None:
    """Print a dashboard for Grafana."""
    from etcdpilot.features.monitor.dashboard import dashboard_document

    _, cluster = monitored_cluster(call)
    click.echo(json.dumps(dashboard_document(cluster, export=not without_export), indent=2))


@monitor.command()
@shared(FILE, OUTPUT, ENDPOINTS_ONLY)
@click.option(
    "--listen",
    default=EXPORTER,
    show_default=True,
    metavar="ADDRESS:PORT",
    help="Address to listen on, for Prometheus.",
)
@click.option(
    "--textfile",
    metavar="FILE",
    help="Write the metrics into this file once, for the textfile collector of node_exporter. `-` prints them.",
)
@click.option(
    "--interval",
    "every",
    type=click.FloatRange(1),
    default=60.0,
    show_default=True,
    metavar="SECONDS",
    help="How often the cluster is checked.",
)
def export(call: Invocation, listen: str, textfile: str | None, every: float) -> None:
    """Serve metrics that etcd does not have, and tell Prometheus the present members.

    The metrics show alarms, the expiry of certificates, the age of the newest backup, differences
    between the members' data, the findings of `doctor`, and how many failures the cluster
    tolerates. `upkeep install` can install this command as a service."""
    from etcdpilot.features.monitor.collector import RepeatedLook
    from etcdpilot.features.monitor.exporter import serve, write_once

    looks = RepeatedLook(call)

    def announce(**result: str) -> None:
        if call.wants_json and textfile != "-":
            click.echo(json.dumps(result))

    if textfile:
        asyncio.run(write_once(looks, textfile))
        announce(file=textfile)
    else:
        asyncio.run(serve(looks, listen, every, lambda url: announce(url=url)))


def monitored_cluster(call: Invocation) -> tuple[Cluster, MonitoredCluster]:
    from etcdpilot.features.monitor.scrape_config import of_cluster_file, of_external_cluster

    chosen = call.choose_cluster()
    anywhere = from_anywhere(chosen, call.external)
    if chosen.owns_configuration:
        return chosen, of_cluster_file(chosen.wanted, anywhere)

    async def found() -> MonitoredCluster:
        async with opened(chosen) as context:
            endpoints = context.connection.endpoints
            return of_external_cluster(
                context.wanted.name, context.wanted.names, endpoints, anywhere
            )

    return chosen, asyncio.run(found())


def files_for(
    chosen: Cluster,
    cluster: MonitoredCluster,
    certificates: Path | None,
    owner: str | None,
    *,
    in_place: bool,
) -> ClientFiles:
    from etcdpilot.features.monitor.scrape_config import ClientFiles

    if not any(target.secure for target in cluster.targets):
        return ClientFiles()
    access = chosen.access
    if access is None:
        from etcdpilot.features.monitor.client_certificate import access_warning, client_files
        from etcdpilot.workflows.doctor.timer_probes import renewal_warning

        files = client_files(chosen, certificates, owner, in_place=in_place)
        if warning := access_warning(chosen, files):
            click.echo(wrapped("! ", warning, err=True), err=True)
        if closed := renewal_warning(chosen.wanted, chosen.state):
            say(closed, err=True)
        return files
    if chosen.pods and not access.cacert:
        warn(
            "Prometheus needs these certificates as files. Name them with --cacert, --cert and --key."
        )
    given = (access.cacert, access.cert, access.key)
    return ClientFiles(*map(absolute, given))
