"""`adopt` prints the cluster file of a cluster that something else has built."""

import asyncio
from pathlib import Path
from typing import Any

import click

from etcdpilot.console.selecting.endpoint_selection import ClusterOptions
from etcdpilot.console.selecting.shared_options import SSH_LOGIN, ca_key_option
from etcdpilot.console.shown_advice import repeat_only_options, say, warn
from etcdpilot.model.etcd.releases import warnings_when_building
from etcdpilot.model.etcd.versions import Version
from etcdpilot.workflows.members.adoption_options import AdoptionOptions


@click.command()
@click.argument("hosts", nargs=-1, required=True)
@click.option(
    "--name",
    default="",
    help="Name for the cluster.  [default: prod, or the old name if etcdpilot built the cluster and its file is lost]",
)
@SSH_LOGIN
@ca_key_option(help="Key of the cluster's CA, if it is on this machine.")
@click.option(
    "--user",
    metavar="NAME[:PASSWORD]",
    help="etcd user with the role root, if authentication is enabled. The password is asked for, or read from "
    "$ETCDPILOT_PASSWORD. The user for SSH is part of each host: USER@HOST.",
)
@click.option(
    "--etcd-dir",
    type=click.Path(exists=True, file_okay=False, resolve_path=True),
    help="Directory with etcd, etcdctl and etcdutl of the cluster's release, so that repairs download nothing.",
)
def adopt(user: str | None, etcd_dir: str | None, **options: Any) -> None:
    """Print the cluster file of a cluster that something else has built: etcdpilot adopt 10.0.1.10
    10.0.1.11 10.0.1.12 > cluster.yaml

    Pass the hosts of all members, each as USER@HOST:PORT if needed, with the port of SSH. Nothing
    is changed on them. Each member keeps its unit and its etcd binary until a change restarts the
    member. Its options, its limits and the names in its certificates stay the same.

    The cluster may be broken, and hosts may be missing. Then it is read from its units,
    certificates and data, and `repair` can use the file.
    """
    from etcdpilot.console.results.adoption_output import adoption_text
    from etcdpilot.workflows.context.initial_retention import with_retention
    from etcdpilot.workflows.members.adopt_cluster import describe, remember

    repeat_only_options()
    login, password = ClusterOptions(user=user).login()
    asked = AdoptionOptions(user=login or "", password=password, etcd_dir=etcd_dir or "", **options)
    adoption = asyncio.run(describe(asked))
    text = with_retention(adoption.text, adoption.cluster.name, Path())
    click.echo(text, nl=False)
    warn(*remember(adoption, text))
    warn(*warnings_when_building(Version.parse(adoption.cluster.version)), *adoption.notices)
    if said := adoption_text(adoption):
        say(said, err=True)
