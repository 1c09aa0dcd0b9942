"""The cluster file of kubeadm's static pods: its defaults, and what it cannot decide."""

from etcdpilot.clusterfile import schema
from etcdpilot.clusterfile.draft import ClusterDraft
from etcdpilot.clusterfile.file_problems import Path, Report
from etcdpilot.model.advice import mention
from etcdpilot.model.spec.kubeadm import USUAL_DIRECTORY
from etcdpilot.model.spec.managers import MANIFESTS

TLS_DIRECTORY = f"{USUAL_DIRECTORY}/etcd"
# For etcdctl and the script for backups. They are not on the PATH, because they are updated only
# when they are needed.
OWN_DIRECTORY = "/opt/etcdpilot"


def with_kubeadm_defaults(file: schema.ClusterFile) -> schema.ClusterFile:
    """Any other file stays as it is."""
    if file.hosts is None or file.hosts.kind != "kubeadm":
        return file
    paths = schema.PathsSection(config=OWN_DIRECTORY, bin=f"{OWN_DIRECTORY}/bin")
    hosts = {
        "paths": schema.PathsSection.merged(paths, file.hosts.paths),
        "service": schema.ServiceSection(unit=f"{MANIFESTS}/etcd.yaml", user="root"),
    }
    usual = schema.TlsSection(
        certificates="installed", authorities="single", directory=TLS_DIRECTORY
    )
    tls = schema.TlsSection.merged(usual, file.tls)
    return file.model_copy(update={"hosts": file.hosts.model_copy(update=hosts), "tls": tls})


def check_kubeadm(file: schema.ClusterFile, draft: ClusterDraft, report: Report) -> None:
    """Settings that would have no effect must not seem to have one."""
    if file.hosts is None or file.hosts.kind != "kubeadm":
        return
    if file.adopted is None:
        report.error(("adopted",), f"is missing; let {mention('adopt')} write this file")
    tls_keys = sorted(file.tls.model_fields_set - {"directory"}) if file.tls else []
    settings: list[tuple[Path, object]] = [
        (("etcd", "options"), file.etcd and file.etcd.options),
        (("hosts", "service"), file.hosts.service),
        *(((key,), getattr(file, key)) for key in ("bootstrap", "consumers", "auth")),
        *((("tls", schema.hyphened(key)), True) for key in tls_keys),
        *(
            (("members", place, schema.hyphened(key)), getattr(member, key))
            for place, member in enumerate(file.members)
            for key in ("options", "service", "tls_files", "extra_names", "retire", "interface")
        ),
    ]
    for path, value in settings:
        if value:
            report.error(path, "is decided by kubeadm, because `hosts.kind` is kubeadm; remove it")
