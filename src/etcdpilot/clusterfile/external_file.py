"""Cluster files of external clusters (`hosts.kind: external`), which only say how to reach them,
and where backups go."""

from copy import replace
from typing import Any

from etcdpilot.clusterfile import schema
from etcdpilot.clusterfile.defaults import fill_backup
from etcdpilot.clusterfile.file_problems import Report
from etcdpilot.clusterfile.sections import absolute_path
from etcdpilot.clusterfile.upkeep_section import check_upkeep, fill_upkeep
from etcdpilot.clusterfile.validation_messages import keys_at
from etcdpilot.model.spec.cluster_spec import ClientAccess, ClusterSpec, HostKind, RosterEntry
from etcdpilot.model.spec.external_cluster import external_cluster

KEYS = ("name", "hosts", "access", "backup", "upkeep")


def is_external(value: dict[str, Any]) -> bool:
    """Also true without `hosts.kind`, if the file has `access` but no members."""
    return kind_of(value) == "external" or ("access" in value and "members" not in value)


def kind_of(value: dict[str, Any]) -> object:
    hosts = value.get("hosts")
    return hosts.get("kind") if isinstance(hosts, dict) else None


def external_spec(file: schema.ClusterFile, folder: str) -> ClusterSpec:
    """Complete a checked file. The members are not known yet, so each endpoint is listed as one."""
    assert file.access is not None
    access = ClientAccess(
        endpoints=tuple(dict.fromkeys(file.access.endpoints)),
        cacert=absolute_path(folder, file.access.cacert),
        cert=absolute_path(folder, file.access.cert),
        key=absolute_path(folder, file.access.key),
        user=file.access.user or "",
        password_file=absolute_path(folder, file.access.password_file),
    )
    members = tuple(RosterEntry(url, (), (url,)) for url in access.endpoints)
    return replace(
        external_cluster(file.name, access, members),
        backup=fill_backup(file.backup, folder) if file.backup else None,
        upkeep=fill_upkeep(file.upkeep, folder) if file.upkeep else None,
    )


def check_external(value: dict[str, Any], file: schema.ClusterFile, report: Report) -> None:
    """`value`: the content of the file, without defaults."""
    for key in value:
        if key not in KEYS and key in keys_at(()):
            report.error((key,), "does not belong to `hosts.kind: external`; remove it")
    if kind_of(value) != "external":
        report.error(("access",), "also needs `hosts: {kind: external}`; add it")
        return
    for key in value["hosts"]:
        if key != "kind":
            report.error(("hosts", key), "does not belong to `kind: external`; remove it")
    access = file.access
    if access is None:
        report.error(("access",), "is missing; write access: {endpoints: [https://HOST:2379]}")
        return
    if bool(access.cert) != bool(access.key):
        given = "cert" if access.cert else "key"
        report.error(("access", given), "is not enough alone; write both cert and key")
    if access.password_file and not access.user:
        report.error(("access", "password-file"), "needs a user")
    check_upkeep(file.upkeep, HostKind.EXTERNAL, report)
    if file.backup and file.backup.on_members and not file.backup.on_members.is_off:
        report.error(("backup", "on-members"), "needs hosts that etcdpilot manages; remove it")
