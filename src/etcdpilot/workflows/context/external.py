"""Clusters that somebody else runs: they are reached by their endpoints alone."""

__lazy_modules__ = ["etcdpilot.observing.members.external_endpoints"]

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from copy import replace

from etcdpilot.etcd.call_errors import TlsProblem, Unavailable
from etcdpilot.etcd.cluster_connection import ClientConfig, ClusterConnection, TlsCredentials
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.transport.tls_files import read_client_files
from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.spec.cluster_spec import ClientAccess
from etcdpilot.model.unreachable import NoAnswer
from etcdpilot.observing.members.external_endpoints import DiscoveredCluster, find_cluster

OPTIONS = {
    TlsProblem.WRONG_AUTHORITY: "Pass the CA certificate of this cluster with --cacert.",
    TlsProblem.CLIENT_REFUSED: "Pass a client certificate of this cluster and its key with --cert and --key.",
}


def config_of(access: ClientAccess, password: str = "") -> ClientConfig:
    """With the contents of the files, and with the members on this machine. SpecError if a file is
    missing or cannot be read."""
    from etcdpilot.observing.installed.own_machine import find_own_etcds, members_at

    if bool(access.cert) != bool(access.key):
        raise SpecError("--cert and --key must be used together.", remedy="Pass both, or neither.")
    credentials = None
    if access.cacert or access.cert:
        ca, chain, key = read_client_files(access.cacert, access.cert, access.key)
        credentials = TlsCredentials(ca, chain, key, access.cacert, access.cert)
    config = ClientConfig(access.endpoints, credentials, access.user or None, password)
    endpoints = [Endpoint.parse(url) for url in config.urls.values()]
    return replace(config, installed=members_at(endpoints, find_own_etcds() if endpoints else ()))


def with_given(found: ClientConfig, given: ClientConfig) -> ClientConfig:
    """Files and a user from the command line take the place of what was found."""
    own, theirs = given.credentials, found.credentials
    if own is not None and theirs is not None:
        if not own.ca:
            own = replace(own, ca=theirs.ca)
        if not own.certificate:
            own = replace(own, certificate=theirs.certificate, key=theirs.key)
    login = given if given.user else found
    return replace(found, credentials=own or theirs, user=login.user, password=login.password)


@asynccontextmanager
async def open_endpoints(config: ClientConfig) -> AsyncIterator[ClusterConnection]:
    """A connection to the endpoints as they were given."""
    connection = ClusterConnection(
        config.urls, config.credentials, user=config.user, password=config.password
    )
    for member in config.installed:
        urls = (each.rstrip("/") for each in member.urls("advertise-client-urls"))
        connection.peer_urls |= dict.fromkeys(urls, member.peer_urls[0])
    try:
        yield connection
    except Unavailable as error:
        from etcdpilot.workflows.context.expiry import name_expiry

        if not await name_expiry(error, connection, config.installed) and (
            instead := option_for(error)
        ):
            error.what, error.advice = f"Could not connect to {error.endpoint}.", Remedy(instead)
        raise
    finally:
        await connection.close()


def option_for(error: Unavailable) -> str:
    """Which option was forgotten, if that is why there is no connection."""
    last = error.failures[-1] if error.failures else None
    if last is None:
        return ""
    if last.tls in OPTIONS:
        return OPTIONS[last.tls]
    if last.endpoint.startswith("http:") and last.kind is NoAnswer.CLOSED:
        return "It may use TLS. Then write https:// in --endpoints, and pass --cacert, --cert and --key."
    return ""


@asynccontextmanager
async def open_members(
    config: ClientConfig,
) -> AsyncIterator[tuple[DiscoveredCluster, ClusterConnection]]:
    """Who is in the cluster, and a connection to every member by its name."""
    async with open_endpoints(config) as connection:
        found = await find_cluster(connection)
        connection.use(found.endpoints)
        yield found, connection
