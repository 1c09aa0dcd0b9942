"""The directories to which a timer must be able to write."""

from pathlib import Path

from etcdpilot.model.spec.backup_settings import StoreSpec, path_or_url
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.issued_certificates import issued_clients
from etcdpilot.state.schedules import InstalledJob, JobKind, is_gone
from etcdpilot.workflows.context.backup_stores import open_with_login

PROMETHEUS_HOME = Path("/etc/prometheus")


def store_folders(wanted: ClusterSpec, root: Path) -> list[str]:
    """List the stores of backups and of the state that are directories."""
    stores = wanted.backup.stores if wanted.backup else (StoreSpec(""),)
    local = (each for each in stores if not each.is_remote)
    urls = [open_with_login(each, wanted, root.absolute()).url for each in local]
    urls += [wanted.state.place.store] if wanted.state else []
    return [path_or_url(url) for url in urls if url.startswith("file://")]


def client_folders(root: Path) -> list[str]:
    """List those in which certificates of clients are renewed."""
    return [client.directory for client in issued_clients(StateFolder(root))]


def prometheus_folder(cluster: str) -> Path:
    """Return the usual place of the certificate for a Prometheus on this machine."""
    return PROMETHEUS_HOME / f"etcd-{cluster}"


def closed_folders(job: InstalledJob, wanted: ClusterSpec, root: Path) -> list[str]:
    """List those that the sandbox of this unit keeps read-only."""
    if not job.writable:
        return []
    needed = store_folders(wanted, root)
    if job.kind is JobKind.UPKEEP:
        needed += [each for each in client_folders(root) if not is_gone(each)]
    allowed = [Path(each).resolve() for each in job.writable]
    return [
        folder
        for folder in dict.fromkeys(needed)
        if not any(map(Path(folder).resolve().is_relative_to, allowed))
    ]
