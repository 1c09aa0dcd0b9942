"""Finds out what a first start with discovery or DNS needs, and records it.

This happens before planning, because a plan contains the token and the peer URLs. An unused token
does no harm.
"""

from functools import partial

from etcdpilot.model.errors import Problem
from etcdpilot.model.spec.bootstrap import with_settled
from etcdpilot.model.spec.cluster import Discovery, Static
from etcdpilot.state.records import BOOTSTRAP
from etcdpilot.workflows.context.cluster_context import ClusterContext


async def settle_bootstrap(context: ClusterContext) -> None:
    """Resolve the discovery token or the DNS names before a first start that needs them.

    The result goes into `context.wanted`. A static or formed cluster is left as it is.
    """
    written, identity = context.written or context.wanted, context.state.identity()
    if isinstance(written.bootstrap, Static) or (identity is not None and identity.formed):
        return
    from etcdpilot.observing.names import look_at_names
    from etcdpilot.planning.checks.names import settled_names, warnings_of_names

    if isinstance(written.bootstrap, Discovery):
        from etcdpilot.workflows.change.discovery import settle_discovery  # with gRPC

        settled, warnings = await settle_discovery(
            written, context.state.read(BOOTSTRAP), partial(context.state.assume, BOOTSTRAP)
        )
    else:
        observed = await look_at_names(with_settled(written, None), context.hosts)
        settled, warnings = settled_names(written, observed), warnings_of_names(written, observed)
        context.state.assume(BOOTSTRAP, settled)
    context.wanted = context.hosts.wanted = with_settled(written, settled)
    context.warnings = (
        *context.warnings,
        *(Problem("bootstrap", 0, 0, "", each) for each in warnings),
    )
