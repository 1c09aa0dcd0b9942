"""Describes the static pods of kubeadm as a cluster file. Their options stay in their manifests."""

from typing import Any

import yaml

from etcdpilot.clusterfile.adopted_cluster_file import (
    login_of,
    nested,
    shared_login,
    split,
    urls_of,
)
from etcdpilot.clusterfile.kubeadm_file import TLS_DIRECTORY
from etcdpilot.clusterfile.write import SCHEMA_LINE
from etcdpilot.model.advice import Command, Remedy, mention
from etcdpilot.model.errors import Refused
from etcdpilot.model.sentences import quoted
from etcdpilot.model.spec import kubeadm
from etcdpilot.model.state.adoptable import AdoptedCluster
from etcdpilot.model.state.installed import InstalledMember

USUAL_DATA = "/var/lib/etcd"


def pods_file(cluster: AdoptedCluster) -> str:
    """Refused unless all members are pods as kubeadm writes them."""
    directory = kubeadm.directory_of(cluster.members[0].options.get("cert-file", ""))
    for member in cluster.members:
        require_kubeadm(member, directory, cluster)
    members, certificates = cluster.members, f"{directory}/etcd"
    shared, own = split([{} if x.data == USUAL_DATA else {"paths.data": x.data} for x in members])
    source = {"source": {"directory": cluster.etcd_dir}} if cluster.etcd_dir else {}
    document: dict[str, Any] = {
        "name": cluster.name,
        "etcd": {"version": cluster.version, **source},
        "hosts": {"kind": "kubeadm", **shared_login(cluster), **nested(shared)},
        **({} if certificates == TLS_DIRECTORY else {"tls": {"directory": certificates}}),
        "members": [
            {**login_of(member.name, member.login), **advertised(member), **nested(place)}
            for member, place in zip(members, own, strict=True)
        ],
        "adopted": {"cluster-id": cluster.cluster_id},
    }
    body = yaml.safe_dump(document, sort_keys=False, default_flow_style=None, width=100)
    note = "kubeadm decides on members and the release, and etcdpilot follows it."
    return f"{SCHEMA_LINE}\n# Written by {mention('adopt')}. {note}\n{body}"


def advertised(member: InstalledMember) -> dict[str, Any]:
    """kubeadm lists the loopback address first among those on which it listens."""
    urls = urls_of(member, encrypted=True)
    return {key: value for key, value in urls.items() if not key.startswith("listen-")}


def require_kubeadm(member: InstalledMember, directory: str, cluster: AdoptedCluster) -> None:
    files = {
        "cert-file": kubeadm.SERVER,
        "peer-cert-file": kubeadm.PEER,
        "trusted-ca-file": kubeadm.AUTHORITY,
    }
    if not member.is_static_pod:
        why = "It is a service, and other members are static pods."
    elif any(member.options.get(name) != f"{directory}/{file}" for name, file in files.items()):
        why = "Its certificates do not have the names that kubeadm gives them."
    elif member.wal:
        why = f"Its WAL is in a directory of its own, {member.wal}."
    else:
        return
    hosts = (each.login.host for each in cluster.members)
    raise Refused(
        f"{quoted(member.name)} on {member.login.host} is not a static pod as kubeadm writes it.",
        why=why,
        remedy=Remedy(
            "Move the cluster to other hosts, while it is in use:",
            Command("migrate --to HOST").option("--from", *hosts),
        ),
        code="REF-035",
    )
