"""Chooses the certificates for each member among those of all hosts.

Hosts with one CA share the client certificate that lasts longest, because some may have expired. A
member whose host has another CA is reached with the files of that host.
"""

import asyncio
from collections.abc import Mapping, Sequence
from copy import replace

from etcdpilot.etcd.cluster_connection import TlsCredentials
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.libs.certificate_dates import periods
from etcdpilot.pki.certificate_parser import chain_or_nothing

TRIAL_SECONDS = 1.5


def common_credentials(of_hosts: Sequence[TlsCredentials]) -> TlsCredentials | None:
    """Take those that most hosts trust. The newest ones may be those of a stray host."""
    cas = [each.ca for each in of_hosts if each.ca]

    def rank(own: TlsCredentials) -> tuple[bool, int, float]:
        signers = {ca for ca in set(cas) if chain_or_nothing(own.certificate, ca)}
        end = periods(own.certificate)[0][1]
        return own.ca in signers, sum(ca in signers for ca in cas), end.timestamp()

    whole = [each for each in of_hosts if each.certificate and each.ca]
    return max(whole, key=rank, default=None) or next(iter(of_hosts), None)


async def with_exceptions(
    common: TlsCredentials, by_address: Mapping[tuple[str, int], TlsCredentials]
) -> TlsCredentials:
    apart = {address: own for address, own in by_address.items() if own.ca not in (b"", common.ca)}
    accepted = await asyncio.gather(*(accepted_at(x, own, common) for x, own in apart.items()))
    return replace(common, exceptions=tuple(zip(apart, accepted, strict=True)))


async def accepted_at(
    address: tuple[str, int], own: TlsCredentials, common: TlsCredentials
) -> TlsCredentials:
    """Try its own client certificate: etcd trusts the CA that its file had at its start."""
    from etcdpilot.etcd.http_session import context_for, get

    of_host, of_others = (replace(each, ca=own.ca + common.ca) for each in (own, common))
    if own.certificate == common.certificate:
        return of_host
    try:
        async with asyncio.timeout(scaled(TRIAL_SECONDS)):
            await get(Endpoint(*address, secure=True), "/version", context_for(of_host))
    except TimeoutError, ConnectionRefusedError:  # it is down, so its files decide
        return of_host if chain_or_nothing(own.certificate, own.ca) else of_others
    except OSError, ValueError:
        return of_others
    return of_host
