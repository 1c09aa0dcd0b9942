"""The configuration with which Prometheus collects the metrics of a cluster."""

from collections.abc import Mapping
from copy import replace
from typing import Any
from urllib.parse import urlencode

import yaml
from msgspec import Struct

from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.model.addresses import MemberUrl, bracketed
from etcdpilot.model.advice import UNSELECTED, Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.selection import Selection
from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec
from etcdpilot.model.spec.interfaces import is_unread

SCRAPE_SECONDS = 15
TARGETS_PATH = "/targets"
# How often Prometheus asks for the targets, and the exporter for the members. Both waits together
# are shorter than the time after which a silent member counts as down.
TARGETS_SECONDS = 10

ANY_ADDRESS = ("0.0.0.0", "::")


class ClientFiles(Struct, frozen=True):
    """Absolute paths, as Prometheus reads them. Empty for none."""

    ca: str = ""
    certificate: str = ""
    key: str = ""


def scrape_document(
    cluster: MonitoredCluster, files: ClientFiles, export: str = ""
) -> dict[str, Any]:
    """`export`: HOST:PORT of `monitor export`, which names the members. Empty: they are listed."""
    secure = all(target.secure for target in cluster.targets)
    members: dict[str, Any] = {
        "job_name": cluster.job,
        "scrape_interval": f"{SCRAPE_SECONDS}s",
        "scheme": "https" if secure else "http",
    }
    if any(target.secure for target in cluster.targets) and files != ClientFiles():
        named = {"ca_file": files.ca, "cert_file": files.certificate, "key_file": files.key}
        members["tls_config"] = {name: path for name, path in named.items() if path}
    if not export:
        members["static_configs"] = [target_group(cluster.name, x) for x in cluster.targets]
        return {"scrape_configs": [members]}
    url = f"http://{export}{TARGETS_PATH}?{urlencode({'cluster': cluster.name})}"
    members["http_sd_configs"] = [{"url": url, "refresh_interval": f"{TARGETS_SECONDS}s"}]
    exporter = {
        "job_name": cluster.export_job,
        "scrape_interval": f"{SCRAPE_SECONDS}s",
        "honor_labels": True,  # it names the cluster and the members itself
        "static_configs": [{"targets": [export]}],
    }
    return {"scrape_configs": [members, exporter]}


def target_group(cluster: str, target: Target) -> dict[str, Any]:
    """Describe one member, for `static_configs` and for the HTTP service discovery."""
    scheme = "https" if target.secure else "http"
    labels = {"cluster": cluster, "member": target.member, "__scheme__": scheme}
    return {"targets": [target.address], "labels": labels}


def as_yaml(document: dict[str, Any], about: str) -> str:
    """`about`: what the file is, as a comment."""
    head = "".join(f"# {line}\n" for line in about.splitlines())
    return head + yaml.safe_dump(document, sort_keys=False, allow_unicode=True, width=1000)


# What is monitored: the members of one cluster, at the addresses where Prometheus reaches their
# metrics.


class Target(Struct, frozen=True):
    """One member. `address` is HOST:PORT."""

    member: str
    address: str
    secure: bool


class MonitoredCluster(Struct, frozen=True):
    """`selection` works in every directory. `managed`: there is
    a cluster file, and etcdpilot manages the hosts."""

    name: str
    targets: tuple[Target, ...]
    selection: Selection = UNSELECTED
    managed: bool = False

    @property
    def job(self) -> str:
        return f"etcd-{self.name}"

    @property
    def export_job(self) -> str:
        return f"etcdpilot-{self.name}"

    def line(self, command: Command) -> str:
        """A command for this cluster, to be copied."""
        return command.line(self.selection)


def of_cluster_file(wanted: ClusterSpec, selection: Selection) -> MonitoredCluster:
    """SpecError if the address of a member is not known yet."""
    for member in wanted.members:
        if is_unread(member):
            raise SpecError(
                f"The address of {member.name} is not known yet.",
                why=f"It is read from the interface {member.interface} when the cluster is created.",
                remedy=Remedy("Create the cluster first:", Command("apply")),
            )
    targets = tuple(target_of(member) for member in wanted.members)
    return MonitoredCluster(wanted.name, targets, selection, managed=True)


def target_of(member: MemberSpec) -> Target:
    """Its `listen-metrics-urls`, which usually need no certificate, or else its client URL."""
    client = MemberUrl.parse(member.advertise_client_urls[0])
    given = dict(member.options).get("listen-metrics-urls", "")
    for url in map(MemberUrl.parse, filter(None, given.split(","))):
        if url.is_loopback and not client.is_loopback:
            continue  # only for programs on the host of the member
        reached = replace(url, host=client.host) if url.host in ANY_ADDRESS else url
        return at(member.name, reached)
    return at(member.name, client)


def at(member: str, url: MemberUrl) -> Target:
    return Target(member, f"{bracketed(url.host)}:{url.port}", url.scheme == "https")


def of_external_cluster(
    name: str, members: frozenset[str], endpoints: Mapping[str, Endpoint], selection: Selection
) -> MonitoredCluster:
    """At the endpoints where the members were found. Some advertise their own machine by
    mistake."""
    targets = tuple(
        Target(member, endpoint.address, endpoint.secure)
        for member, endpoint in sorted(endpoints.items())
        if member in members
    )
    return MonitoredCluster(name, targets, selection)
