"""`etcdpilot pki`: the certificates of a cluster. The commands that work like cfssl's are in
features/cfssl/."""

import click

from etcdpilot.cli.pki import (
    check,
    client,
    delivered,
    forget,
    import_,
    renew,
    request,
    rescue,
    revoke,
    rotate_ca,
    status,
)
from etcdpilot.console.groups import Verbs


@click.group(
    cls=Verbs,
    commands=[
        check.check,
        client.client,
        delivered.delivered,
        forget.forget,
        import_.import_,
        renew.renew,
        request.request,
        rescue.rescue,
        revoke.revoke,
        rotate_ca.rotate_ca,
        status.status,
    ],
)
def pki() -> None:
    """Manage the cluster's certificates and check any certificate. Also has cfssl's commands."""
