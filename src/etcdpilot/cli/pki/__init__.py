"""`etcdpilot pki`: the certificates of a cluster. The commands that work like cfssl's are in
features/cfssl/."""

import click

from etcdpilot.console.groups import Verbs


@click.group(cls=Verbs, package=__name__)
def pki() -> None:
    """Manage the cluster's certificates and check any certificate. Also has cfssl's commands."""
