"""Finds the certificates that belong to a cluster on this machine, or on the hosts of --host: those
that were given, those of its members there, and those of programs that use it. `status` does this
too, so nothing is parsed."""

import os
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path

from etcdpilot.etcd.cluster_connection import TlsCredentials
from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.libs.values import dataclass
from etcdpilot.model.advice import Advice
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.spec import kubeadm
from etcdpilot.model.spec.certificates import Purpose
from etcdpilot.model.spec.managers import Kubeadm
from etcdpilot.model.state.installed import THIS_MACHINE as THIS_MACHINE
from etcdpilot.model.state.installed import InstalledMember, MachineAccess, manager_of
from etcdpilot.model.state.used_certificates import UsedCertificate, certificates_in, named_files
from etcdpilot.observing.installed.consumers import consumers_in, files_on

MISSING = Unknown("It is missing.")


@dataclass(frozen=True, slots=True)
class CertificatesHere:
    """Those of one machine. `of_consumers` may also be for other clusters."""

    place: str
    files: tuple[UsedCertificate, ...]
    of_consumers: tuple[UsedCertificate, ...]
    kubeadm_directory: str = ""  # if kubeadm can renew the certificates in it
    renewal: Advice = ""  # if another manager renews them


def certificates_here(
    installed: Sequence[InstalledMember], own: TlsCredentials | None
) -> tuple[CertificatesHere, ...]:
    """For each machine. A given file is on this one, unless it was read from a host."""
    machines = {x.machine.name: x.machine for x in installed} or {THIS_MACHINE: LocalMachine()}
    found = []
    for name, machine in machines.items():
        etcds = [each for each in installed if each.machine is machine]
        directory = next(filter(None, map(kubeadm_directory, etcds)), "")
        files = [*given(own)] if name == ((own and own.machine) or THIS_MACHINE) else []
        files += [file for each in etcds for file in of_member(each, directory)]
        paths = {each.path for each in files}
        has_key = directory and "ca.key" in machine.names(f"{directory}/etcd")
        found.append(
            CertificatesHere(
                name,
                tuple(files),
                tuple(each for each in of_consumers_on(machine) if each.path not in paths),
                directory if has_key else "",
                "" if directory else manager_of(etcds).renewal,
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


def of_member(etcd: InstalledMember, kubeadm_directory: str) -> Iterator[UsedCertificate]:
    for path, purpose in named_files(etcd.options, etcd.directory):
        yield UsedCertificate(path, purpose, etcd.where, read(etcd.machine, path))
    if name := etcd.manager.client_certificate:
        path = os.path.normpath(f"{etcd.path('trusted-ca-file')}/../{name}")
        content = read(etcd.machine, path)
        yield UsedCertificate(path, Purpose.CLIENT, "kube-apiserver", content, is_vital=False)
    clients = {kubeadm.HEALTH_CHECK: "health checks", kubeadm.API_SERVER: "kube-apiserver"}
    for name, user in clients.items() if kubeadm_directory else ():
        path = f"{kubeadm_directory}/{name}"
        if (content := read(etcd.machine, path)) is not MISSING:
            yield UsedCertificate(path, Purpose.CLIENT, user, content, is_vital=False)


def of_consumers_here(listed: Collection[str] = ()) -> Iterator[UsedCertificate]:
    """Except those with the `listed` files of settings."""
    return of_consumers_on(LocalMachine(), listed)


def of_consumers_on(
    machine: MachineAccess, listed: Collection[str] = ()
) -> Iterator[UsedCertificate]:
    for consumer in consumers_in(machine.name, files_on(machine)):
        if (path := consumer.certificate) and consumer.file not in listed:
            content = read(machine, path)
            yield UsedCertificate(path, Purpose.CLIENT, consumer.program, content, is_vital=False)


def read(machine: MachineAccess, path: str) -> Known[bytes] | Unknown:
    try:
        return certificates_in(machine.read(path))
    except FileNotFoundError:
        return MISSING
    except OSError as error:
        return Unknown(f"{error.strerror}.")
