"""The configuration with which Prometheus collects the metrics of a cluster."""

from typing import Any
from urllib.parse import urlencode

import yaml
from msgspec import Struct

from etcdpilot.features.monitor.targets import MonitoredCluster, Target

SCRAPE_SECONDS = 15
TARGETS_PATH = "/targets"
# How often Prometheus asks for the targets, and the exporter for the members. Both waits together
# are shorter than the time after which a silent member counts as down.
TARGETS_SECONDS = 10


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
