"""Reads from files of a machine how other programs there use etcd: Kubernetes, Patroni, APISIX."""

from __future__ import annotations

__lazy_modules__ = ["etcdpilot.model.state.installed"]

import os
import re
import socket
from collections.abc import Iterator, Mapping
from contextlib import suppress
from copy import replace
from pathlib import Path
from typing import Any

from etcdpilot.model.reports.client_path_results import ClientApi
from etcdpilot.model.reports.evidence import (
    ClusterEvidence,
    Consumer,
    LivenessProbe,
)
from etcdpilot.model.state.installed import MachineAccess

API_SERVER = "/etc/kubernetes/manifests/kube-apiserver.yaml"
ETCD_POD = "/etc/kubernetes/manifests/etcd.yaml"
PATRONI = ("/etc/patroni.yml", "/etc/patroni/patroni.yml", "/etc/patroni/config.yml")
APISIX = "/usr/local/apisix/conf/config.yaml"
FILES = (API_SERVER, ETCD_POD, *PATRONI, APISIX)
SERVERS = re.compile(r"--etcd-servers=([^\s\"']+)")
CERTIFICATE = re.compile(r"^[^#\n]*--etcd-certfile=(/[^\s\"']+)", re.MULTILINE)
AUTHORITIES = re.compile(r"^[^#\n]*--etcd-cafile=(/[^\s\"']+)", re.MULTILINE)


def files_here() -> Iterator[tuple[str, str]]:
    """Those of this machine that this user can read, with their texts. Patroni's user may own the
    directory, and a pipe there would never end."""
    for path in filter(os.path.isfile, FILES):
        with suppress(OSError):
            yield path, Path(path).read_text(errors="replace")


def files_on(machine: MachineAccess) -> dict[str, str]:
    """The same for any machine."""
    if not machine.is_remote:
        return dict(files_here())
    machine.expect(FILES)
    found = {}
    for path in FILES:
        with suppress(OSError):
            found[path] = machine.read(path).decode(errors="replace")
    return found


def is_here(host: str) -> bool:
    """Whether this machine has the address: only then a socket can be bound to it."""
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    with socket.socket(family, socket.SOCK_DGRAM) as probe:
        try:
            probe.bind((host, 0))
        except OSError:
            return False
    return True


def consumers_in(where: str, files: dict[str, str]) -> tuple[Consumer, ...]:
    """`where` is the machine that has these files."""
    manifest = files.get(API_SERVER, "")
    certificate = "".join(CERTIFICATE.findall(manifest)[-1:])
    trusted = tuple(AUTHORITIES.findall(manifest)[-1:])
    found = []
    for servers in SERVERS.findall(manifest):
        hosts = tuple(servers.split(","))
        api_server = Consumer("kube-apiserver", where, API_SERVER, hosts, certificate)
        found.append(replace(api_server, authorities=trusted))
    for path in PATRONI:
        if path in files and (hosts := patroni_hosts(files[path])):
            document = document_of(files[path])
            certificate, ca_file = (patroni_file(document, key) for key in ("cert", "cacert"))
            trusted = (ca_file,) if ca_file else ()
            api = ClientApi.GATEWAY if mappings(document, "etcd3") else ClientApi.V2
            found.append(Consumer("Patroni", where, path, hosts, certificate, api, trusted))
    if hosts := apisix_hosts(files.get(APISIX, "")):
        certificate = apisix_certificate(document_of(files[APISIX]))
        api, trusted = ClientApi.GATEWAY, apisix_authorities(APISIX, files[APISIX])
        found.append(Consumer("APISIX", where, APISIX, hosts, certificate, api, trusted))
    return tuple(found)


def apisix_sections(document: Any) -> list[dict[str, Any]]:
    """Before APISIX 3, the section `etcd` is not below `deployment`."""
    parents = (*mappings(document, "deployment"), document)
    return [each for parent in parents for each in mappings(parent, "etcd")]


def apisix_hosts(text: str) -> tuple[str, ...]:

    hosts = next((each.get("host") for each in apisix_sections(document_of(text))), None)
    return tuple(each for each in elements(hosts) or [hosts] if isinstance(each, str))


def patroni_hosts(text: str) -> tuple[str, ...]:
    """Empty if it looks them up in DNS."""
    from etcdpilot.rendering.consumer_settings import read_patroni

    with suppress(ValueError):
        return tuple(url for url in read_patroni(text).urls if "://" in url)
    return ()


def patroni_file(document: Any, key: str) -> str:
    path = next(iter(mappings(document, "etcd3", "etcd")), {}).get(key)
    return absolute_or_empty(path)


def apisix_tls(document: Any) -> dict[str, Any]:
    return next((tls for etcd in apisix_sections(document) for tls in mappings(etcd, "tls")), {})


def apisix_certificate(document: Any) -> str:
    return absolute_or_empty(apisix_tls(document).get("cert"))


def apisix_authorities(file: str, text: str) -> tuple[str, ...]:
    """Return the paths of the CAs that these settings name, if APISIX verifies the members.

    There are none if a variable is among them, whose value is not known.
    """
    from etcdpilot.model.spec.consumers import SYSTEM_BUNDLES
    from etcdpilot.rendering.consumer_trust import SYSTEM, apisix_sources

    document = document_of(text)
    sections = (ssl for at in mappings(document, "apisix") for ssl in mappings(at, "ssl"))
    setting = next(sections, {}).get("ssl_trusted_certificate")
    if not isinstance(setting, str) or "$" in setting or not setting.isprintable():
        return ()
    if apisix_tls(document).get("verify") is False:
        return ()
    paths: list[str] = []
    for source in apisix_sources(file, setting):
        paths += SYSTEM_BUNDLES if source == SYSTEM else (source,)
    return tuple(paths)


def absolute_or_empty(path: Any) -> str:
    return path if isinstance(path, str) and path.startswith("/") and path.isprintable() else ""


def probes_in(where: str, files: dict[str, str]) -> tuple[LivenessProbe, ...]:
    """How the kubelet finds out whether etcd lives."""
    pods = mappings(document_of(files.get(ETCD_POD, "")), "spec")
    containers = [each for pod in pods for each in elements(pod.get("containers"))]
    return tuple(
        LivenessProbe(where, ETCD_POD, path)
        for container in containers
        if isinstance(container, dict)
        for probe in mappings(container, "livenessProbe")
        for get in mappings(probe, "httpGet")
        if isinstance(path := get.get("path"), str)
    )


def document_of(text: str) -> Any:
    if not text:
        return None
    import yaml  # few machines have such files

    from etcdpilot.libs.yaml_text import read_document

    with suppress(yaml.YAMLError):
        return read_document(text)
    return None


def mappings(document: Any, *names: str) -> list[dict[str, Any]]:
    """The values of these names that are mappings themselves."""
    if not isinstance(document, dict):
        return []
    return [value for name in names if isinstance(value := document.get(name), dict)]


def elements(found: Any) -> list[Any]:
    return found if isinstance(found, list) else []


def with_consumers(
    evidence: ClusterEvidence, texts: Mapping[str, dict[str, str]]
) -> ClusterEvidence:
    """Add the clients of etcd, such as kube-apiserver, and the liveness probes that files show.

    `texts` has the text of each file by machine, and then by path.
    """
    consumers: list[Consumer] = []
    probes: list[LivenessProbe] = []
    for machine, files in texts.items():
        consumers += consumers_in(machine, files)
        probes += probes_in(machine, files)
    return replace(evidence, consumers=tuple(consumers), probes=tuple(probes))
