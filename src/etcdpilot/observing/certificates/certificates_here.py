"""Finds the certificates that belong to a cluster on this machine, or on the hosts of --host: those
that were given, those of its members there, and those of programs that use it. `status` does this
too, so only their dates are read."""

__lazy_modules__ = [
    "etcdpilot.hosts.foreign.this_machine",
    "etcdpilot.model.state.installed",
    "etcdpilot.observing.installed.local_consumers",
]

import os
from collections.abc import Collection, Iterator, Sequence
from copy import replace
from functools import partial
from pathlib import Path

from msgspec import Struct

from etcdpilot.etcd.cluster_connection import TlsCredentials
from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.model.addresses import THIS_MACHINE
from etcdpilot.model.advice import Advice
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.spec import kubeadm
from etcdpilot.model.spec.certificates import Purpose
from etcdpilot.model.spec.managers import Kubeadm
from etcdpilot.model.state.installed import InstalledMember, MachineAccess, manager_of
from etcdpilot.model.state.used_certificates import MISSING, Content, UsedCertificate, named_files
from etcdpilot.observing.installed.dated_certificates import certificates_in
from etcdpilot.observing.installed.local_consumers import consumers_in, files_on


class CertificatesHere(Struct, frozen=True):
    """Those of one machine. `of_consumers` may also be for other clusters."""

    place: str
    files: tuple[UsedCertificate, ...]
    of_consumers: tuple[UsedCertificate, ...]
    kubeadm_directory: str = ""  # if kubeadm can renew the certificates in it
    renewal: Advice = ""  # if another manager renews them
    client_urls: tuple[str, ...] = ()  # at which its members listen


def certificates_here(
    installed: Sequence[InstalledMember], own: TlsCredentials | None
) -> tuple[CertificatesHere, ...]:
    """For each machine. A given file is on this one, unless it was read from a host."""
    machines = {x.machine.name: x.machine for x in installed} or {THIS_MACHINE: LocalMachine()}
    found = []
    for name, machine in machines.items():
        etcds = [each for each in installed if each.machine is machine]
        directory = next(filter(None, map(kubeadm_directory, etcds)), "")
        client_cas = cas_of(etcds or installed, "trusted-ca-file")
        consumers = [file for each in etcds for file in of_api_server(each, directory)]
        by_path = {each.path: each for each in (*consumers, *of_consumers_on(machine))}
        files = [*given(own)] if name == ((own and own.machine) or THIS_MACHINE) else []
        files += [file for each in etcds for file in of_member(each, directory, installed)]
        has_key = directory and "ca.key" in machine.names(f"{directory}/etcd")
        found.append(
            CertificatesHere(
                name,
                tuple(files),
                tuple(replace(each, authorities=client_cas) for each in by_path.values()),
                directory if has_key else "",
                "" if directory else manager_of(etcds).renewal,
                tuple(url for each in etcds for url in each.urls("listen-client-urls")),
            )
        )
    if own is not None and not own.machine and THIS_MACHINE not in machines:
        found.append(CertificatesHere(THIS_MACHINE, tuple(given(own)), ()))
    return tuple(found)


def given(own: TlsCredentials | None) -> Iterator[UsedCertificate]:
    if own is not None and own.certificate:
        path = absolute(own.certificate_file) or "client certificate"
        yield UsedCertificate(path, Purpose.CLIENT, "etcdpilot", certificates_in(own.certificate))
    if own is not None and own.ca:
        path = absolute(own.ca_file) or "trusted CAs"
        yield UsedCertificate(path, None, "etcdpilot", certificates_in(own.ca))


def absolute(path: str) -> str:
    return path and os.path.normpath(Path(path).absolute())


def kubeadm_directory(etcd: InstalledMember) -> str:
    is_static_pod = isinstance(etcd.manager, Kubeadm)
    return kubeadm.directory_of(etcd.path("cert-file")) if is_static_pod else ""


def cas_of(etcds: Sequence[InstalledMember], option: str) -> tuple[bytes, ...]:
    """Read the distinct files of CAs that these members name in this option."""
    paths = ((each.machine, each.path(option)) for each in etcds)
    contents = (read(machine, os.path.normpath(path)) for machine, path in paths if path)
    return tuple(dict.fromkeys(each.value.pem for each in contents if isinstance(each, Known)))


def of_member(
    etcd: InstalledMember, kubeadm_directory: str, installed: Sequence[InstalledMember]
) -> Iterator[UsedCertificate]:
    """Read the files that its options name, and the certificate of kubeadm's health checks.

    Its peer certificate needs the CA of any member. A host with its own CA has another finding.
    """
    has_peers = len(installed) > 1 or "," in etcd.options.get("initial-cluster", "")
    peer_cas = b"".join(cas_of(installed, "peer-trusted-ca-file")) if has_peers else b""
    for path, purpose in named_files(etcd.options, etcd.directory):
        file = UsedCertificate(path, purpose, etcd.where, read(etcd.machine, path))
        is_checked = purpose is Purpose.PEER and peer_cas
        yield replace(file, authorities=(peer_cas,)) if is_checked else file
    path = f"{kubeadm_directory}/{kubeadm.HEALTH_CHECK}"
    if kubeadm_directory and (content := read(etcd.machine, path)) is not MISSING:
        file = UsedCertificate(path, Purpose.CLIENT, "health checks", content, is_vital=False)
        yield replace(file, authorities=cas_of((etcd,), "trusted-ca-file"))


def of_api_server(etcd: InstalledMember, kubeadm_directory: str) -> Iterator[UsedCertificate]:
    """Read the certificate that the manager of this member has issued for its API server."""
    reader = partial(read, etcd.machine)
    if name := etcd.manager.client_certificate:
        path = os.path.normpath(f"{etcd.path('trusted-ca-file')}/../{name}")
        yield UsedCertificate.of_consumer(path, "kube-apiserver", reader)
    path = f"{kubeadm_directory}/{kubeadm.API_SERVER}"
    if kubeadm_directory and reader(path) is not MISSING:
        yield UsedCertificate.of_consumer(path, "kube-apiserver", reader)


def of_consumers_on(
    machine: MachineAccess, listed: Collection[str] = ()
) -> Iterator[UsedCertificate]:
    """Read those of the programs on a machine, except with the `listed` files of settings."""
    reader = partial(read, machine)
    for user in consumers_in(machine.name, files_on(machine)):
        if user.certificate and user.file not in listed:
            yield UsedCertificate.of_consumer(
                user.certificate, user.program, reader, user.endpoints, user.authorities
            )


def read(machine: MachineAccess, path: str) -> Content:
    try:
        return certificates_in(machine.read(path))
    except FileNotFoundError:
        return MISSING
    except OSError as error:
        return Unknown(f"{error.strerror}.")
