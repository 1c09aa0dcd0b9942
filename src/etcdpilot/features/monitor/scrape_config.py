"""The configuration with which Prometheus collects the metrics of a cluster."""

from typing import Any

import yaml

from etcdpilot.features.monitor.targets import MonitoredCluster
from etcdpilot.libs.values import dataclass

SCRAPE_SECONDS = 15


@dataclass(frozen=True, slots=True)
class ClientFiles:
    """Absolute paths, as Prometheus reads them. Empty for none."""

    ca: str = ""
    certificate: str = ""
    key: str = ""


def scrape_document(
    cluster: MonitoredCluster, files: ClientFiles, export: str = ""
) -> dict[str, Any]:
    """`export`: HOST:PORT of `etcdpilot monitor export`; empty to leave it out."""
    secure = all(target.secure for target in cluster.targets)
    members: dict[str, Any] = {
        "job_name": cluster.job,
        "scrape_interval": f"{SCRAPE_SECONDS}s",
        "scheme": "https" if secure else "http",
    }
    if any(target.secure for target in cluster.targets) and files != ClientFiles():
        named = {"ca_file": files.ca, "cert_file": files.certificate, "key_file": files.key}
        members["tls_config"] = {name: path for name, path in named.items() if path}
    members["static_configs"] = [
        {
            "targets": [target.address],
            "labels": {"cluster": cluster.name, "member": target.member}
            | ({"__scheme__": "https"} if target.secure and not secure else {}),
        }
        for target in cluster.targets
    ]
    jobs = [members]
    if export:
        jobs.append(
            {
                "job_name": cluster.export_job,
                "scrape_interval": f"{SCRAPE_SECONDS}s",
                "honor_labels": True,  # it names the cluster and the members itself
                "static_configs": [{"targets": [export]}],
            }
        )
    return {"scrape_configs": jobs}


def as_yaml(document: dict[str, Any], about: str) -> str:
    """`about`: what the file is, as a comment."""
    head = "".join(f"# {line}\n" for line in about.splitlines())
    return head + yaml.safe_dump(document, sort_keys=False, allow_unicode=True, width=1000)
