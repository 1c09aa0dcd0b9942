"""Reads the certificate of a node of kubeadm, with which etcdpilot connects to the members."""

import asyncio
from collections.abc import Iterable
from datetime import datetime

from etcdpilot.drivers.driver_registry import driver_of
from etcdpilot.files.user_files import clean_pem
from etcdpilot.hosts.cluster_hosts import ClusterHosts
from etcdpilot.model.errors import HostFailed, SpecError
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.pki.certificate_parser import read_certificates
from etcdpilot.state.directory import KeptPair

Credentials = tuple[KeptPair, str]  # with the CA


async def newest_credentials(
    wanted: ClusterSpec, names: Iterable[str], hosts: ClusterHosts
) -> Credentials | None:
    """Those of these members that are valid for longest; None if no host gives any."""

    async def of(name: str) -> Credentials | None:
        paths, driver = (
            wanted.certificate_paths(wanted.machine(name)),
            driver_of(wanted, name, hosts),
        )
        try:
            certificate, key, authority = [
                clean_pem(await driver.read(x), f"{x} on {name}", is_key=x == paths.server_key)
                for x in (paths.server_cert, paths.server_key, paths.client_ca)
            ]
        except HostFailed, FileNotFoundError, SpecError:
            return None
        return KeptPair(certificate.decode(), key.decode()), authority.decode()

    return max(filter(None, await asyncio.gather(*map(of, names))), key=end_of, default=None)


def end_of(credentials: Credentials) -> datetime:
    pair, authority = credentials
    return min(read_certificates(x.encode())[0].not_after for x in (pair.certificate, authority))
