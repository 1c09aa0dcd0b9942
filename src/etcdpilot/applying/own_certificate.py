"""Replaces the client certificate of etcdpilot, after a member has accepted the new one."""

import asyncio
from typing import TYPE_CHECKING

from etcdpilot.etcd.call_errors import EtcdError
from etcdpilot.etcd.cluster_connection import ClusterConnection, TlsCredentials
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.hosts.concurrency import cancel_all
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.state.directory import KeptPair

if TYPE_CHECKING:
    from etcdpilot.applying.context import StepContext

ANSWER_SECONDS = 3.0


async def replace_operator(pair: KeptPair, authorities: str, context: StepContext) -> None:
    await require_no_lockout(pair, authorities, context.connection)
    context.state.write_operator(pair, authorities)


async def require_no_lockout(
    pair: KeptPair, authorities: str, connection: ClusterConnection
) -> None:
    """Raise ClusterFailed if the present certificate works, and the new one does not. One of a CA
    that is not trusted yet cannot work before the members restart, which its plan sees to."""
    from etcdpilot.pki.certificate_parser import chain_or_nothing

    new = TlsCredentials(authorities.encode(), pair.certificate.encode(), pair.key.encode())
    present = connection.credentials
    if present is None or present == new or not chain_or_nothing(new.certificate, present.ca):
        return
    if not await failure_with(new, connection) or await failure_with(present, connection):
        return
    if failure := await failure_with(new, connection):  # the members may just have come up
        raise ClusterFailed(
            "The new client certificate of etcdpilot does not work. The present one was kept.",
            why=f"{failure.what} {failure.why}",
            remedy="Check `tls` in the cluster file, the clock of this machine, and etcd's options "
            "that restrict clients. Then run the same command again.",
        )


async def failure_with(own: TlsCredentials, like: ClusterConnection) -> EtcdError | None:
    """Return None once a member answers on a new connection: open ones prove nothing."""
    trial = ClusterConnection(like.endpoints, own, user=like.user, password=like.password)
    members = (trial.client().at(each) for each in like.usable if each.secure)
    seconds = scaled(ANSWER_SECONDS)
    calls = [asyncio.ensure_future(each.maintenance.status(timeout=seconds)) for each in members]
    failure = None
    try:
        for call in asyncio.as_completed(calls):
            try:
                await call
                return None
            except EtcdError as error:
                failure = failure or error
        return failure
    finally:
        await cancel_all(*calls)
        await trial.close()
