"""Finds the certificates on this machine that belong to a cluster: those that were given, those of
its member here, and those of programs that use it. `status` does this too, so nothing is parsed."""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterable, Iterator
from pathlib import Path

from etcdpilot.etcd.cluster_connection import TlsCredentials
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.libs.values import dataclass
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.spec.certificates import Purpose
from etcdpilot.model.state.used_certificates import UsedCertificate, certificates_in, named_files
from etcdpilot.observing.consumers import consumers_in, files_here
from etcdpilot.observing.own_machine import MANIFEST, OwnEtcd, find_own_etcds, is_reached_at
from etcdpilot.pki import kubeadm

THIS_MACHINE = "this machine"
LARGEST = 4 << 20


@dataclass(frozen=True, slots=True)
class CertificatesHere:
    """`of_consumers` may also be for other clusters."""

    files: tuple[UsedCertificate, ...]
    of_consumers: tuple[UsedCertificate, ...]
    kubeadm_directory: str = ""  # if kubeadm can renew the certificates in it
    peers: tuple[tuple[str, str], ...] = ()  # names and URLs, with which the member here began


def certificates_here(
    endpoints: Iterable[Endpoint], own: TlsCredentials | None
) -> CertificatesHere:
    secure = [each for each in endpoints if each.secure]
    if not secure:
        return CertificatesHere((), ())
    etcd = next((each for each in find_own_etcds() if is_reached_at(each, secure)), None)
    files, directory = [*given(own)], kubeadm_directory(etcd) if etcd else ""
    if etcd is not None:
        files += of_member(etcd, directory)
    paths = {each.path for each in files}
    cluster = etcd.options.get("initial-cluster", "") if etcd else ""
    return CertificatesHere(
        tuple(files),
        tuple(each for each in of_consumers_here() if each.path not in paths),
        directory if os.access(f"{directory}/{kubeadm.AUTHORITY_KEY}", os.F_OK) else "",
        tuple(re.findall(r"([^=,\s]+)=(https://[^,\s]+)", cluster)),
    )


def given(own: TlsCredentials | None) -> Iterator[UsedCertificate]:
    if own is not None and own.certificate:
        path = absolute(own.certificate_file) or "client certificate"
        yield UsedCertificate(path, Purpose.CLIENT, "etcdpilot", certificates_in(own.certificate))
    if own is not None and own.ca:
        path = absolute(own.ca_file) or "trusted CAs"
        yield UsedCertificate(path, None, "etcdpilot", certificates_in(own.ca))


def absolute(path: str) -> str:
    return path and os.path.normpath(Path(path).absolute())


def kubeadm_directory(etcd: OwnEtcd) -> str:
    is_static_pod = etcd.where == f"/{MANIFEST}"
    return kubeadm.directory_of(etcd.path("cert-file")) if is_static_pod else ""


def of_member(etcd: OwnEtcd, kubeadm_directory: str) -> Iterator[UsedCertificate]:
    for name, purpose in named_files(etcd.options):
        path = str(etcd.root / name.lstrip("/"))
        yield UsedCertificate(path, purpose, etcd.where, read(path))
    clients = {kubeadm.HEALTH_CHECK: "health checks", kubeadm.API_SERVER: "kube-apiserver"}
    for name, user in clients.items() if kubeadm_directory else ():
        if os.access(path := f"{kubeadm_directory}/{name}", os.F_OK):
            yield UsedCertificate(path, Purpose.CLIENT, user, read(path), is_vital=False)


def of_consumers_here(listed: Collection[str] = ()) -> Iterator[UsedCertificate]:
    """Except those with the `listed` files of settings."""
    for consumer in consumers_in(THIS_MACHINE, dict(files_here())):
        if (path := consumer.certificate) and consumer.file not in listed:
            yield UsedCertificate(
                path, Purpose.CLIENT, consumer.program, read(path), is_vital=False
            )


def read(path: str) -> Known[bytes] | Unknown:
    """The user of a program may have chosen the path, and a pipe there would never end."""
    try:
        if not Path(path).is_file():
            return Unknown("It is missing.")
        with Path(path).open("rb") as file:
            return certificates_in(file.read(LARGEST))
    except OSError as error:
        return Unknown(f"{error.strerror}.")
