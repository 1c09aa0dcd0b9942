"""`recover quorum`: rebuilds a cluster whose majority is lost for good."""

from typing import Any

import click

from etcdpilot.console.recovery.recoveries import RECOVERY, recover_cluster
from etcdpilot.console.selecting.invocation import DIFF, EVENTS, FILE, Invocation, shared
from etcdpilot.model.reports.salvaged_copies import RECOVER_QUORUM


@click.command()
@shared(FILE)
@shared(RECOVERY, EVENTS, DIFF)
def quorum(call: Invocation, member: str | None, meant: str | None, **options: Any) -> None:
    """Rebuild the cluster if its quorum is lost for good. Compares the data of all
    remaining members, and uses the newest.

    This also repairs members that all have new addresses, and joins separate clusters: --member
    chooses whose data stays.

    Do not restart running members before this. If members are only stopped, start them with `apply`
    instead.
    """
    from etcdpilot.workflows.backup.restore_plans import RestoreOptions

    recover_cluster(call, RestoreOptions(RECOVER_QUORUM, **options), member, meant)
