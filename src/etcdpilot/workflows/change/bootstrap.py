"""Finds out what a first start with discovery or DNS needs, and records it.

This happens before planning, because a plan contains the token and the peer URLs. An unused token
does no harm.
"""

from copy import replace
from functools import partial

from etcdpilot.model.errors import Problem
from etcdpilot.model.spec.cluster_spec import Discovery, Static
from etcdpilot.model.spec.discovered_members import with_settled
from etcdpilot.state.records import BOOTSTRAP
from etcdpilot.workflows.context.cluster_context import ClusterContext, FromFile


async def with_settled_bootstrap(context: ClusterContext) -> ClusterContext:
    """Resolve the discovery token or the DNS names before a first start that needs them.

    A static or formed cluster is left as it is.
    """
    identity = context.state.identity()
    if not isinstance(context.origin, FromFile) or (identity is not None and identity.formed):
        return context
    written = context.origin.written
    if isinstance(written.bootstrap, Static):
        return context
    from etcdpilot.observing.dns_lookups import look_at_names
    from etcdpilot.planning.checks.dns_checks import settled_names, warnings_of_names

    if isinstance(written.bootstrap, Discovery):
        from etcdpilot.workflows.change.discovery import settle_discovery  # with gRPC

        settled, warnings = await settle_discovery(
            written, context.state.read(BOOTSTRAP), partial(context.state.assume, BOOTSTRAP)
        )
    else:
        observed = await look_at_names(with_settled(written, None), context.hosts)
        settled, warnings = settled_names(written, observed), warnings_of_names(written, observed)
        context.state.assume(BOOTSTRAP, settled)
    problems = (Problem("bootstrap", 0, 0, "", each) for each in warnings)
    context = replace(context, origin=FromFile(written, (*context.warnings, *problems)))
    return context.aimed_at(with_settled(written, settled))
