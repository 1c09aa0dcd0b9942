"""`adopt` prints the cluster file of a cluster that something else has built."""

from __future__ import annotations

import asyncio

import click


@click.command()
@click.argument("hosts", nargs=-1, required=True)
@click.option(
    "--name",
    default="",
    help="Name for the cluster.  [default: prod, or the old name if etcdpilot built the cluster and its file is lost]",
)
@click.option("--identity", default="", help="File of the SSH key.")
@click.option(
    "--accept-new-host-keys",
    is_flag=True,
    help="Accept and record the keys of hosts that are not in known_hosts yet.",
)
@click.option(
    "--ca-key",
    default="",
    metavar="FILE",
    help="Key of the cluster's certificate authority, if it is on this machine.",
)
def adopt(
    hosts: tuple[str, ...], name: str, identity: str, accept_new_host_keys: bool, ca_key: str
) -> None:
    """Print the cluster file of a running cluster that something else has built: etcdpilot adopt
    10.0.1.10 10.0.1.11 10.0.1.12 > cluster.yaml

    Pass the hosts of all members, each as USER@HOST:PORT if needed, with the port of SSH. Nothing
    is changed on them. Each member keeps its unit and its etcd binary until a change restarts the
    member. Its options stay the same.
    """
    from etcdpilot.clusterfile.load import load
    from etcdpilot.model.etcd.releases import warnings_when_building
    from etcdpilot.workflows.adopting import AdoptionOptions, describe

    asked = AdoptionOptions(hosts, name, identity, accept_new_host_keys, ca_key)
    text = asyncio.run(describe(asked))
    click.echo(text, nl=False)
    release = load(text).spec.version
    for warning in warnings_when_building(release) if release else ():
        click.echo(f"! {warning}", err=True)
