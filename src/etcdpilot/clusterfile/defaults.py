"""Adds all defaults to the content of a cluster file.

The result is a plain document with the field names of `model/spec/cluster.py`, which can be cached
as JSON.
"""

from __future__ import annotations

from dataclasses import asdict
from typing import Any

from etcdpilot.clusterfile import schema
from etcdpilot.clusterfile.auth import fill_auth
from etcdpilot.clusterfile.backup_stores import StoreAddressSection, StoreSection
from etcdpilot.clusterfile.consumers import fill_consumers
from etcdpilot.clusterfile.kubeadm import with_kubeadm_defaults
from etcdpilot.clusterfile.logins import absolute_path as absolute_path
from etcdpilot.clusterfile.logins import fill_ssh
from etcdpilot.clusterfile.pod_members import use_pods
from etcdpilot.clusterfile.shared_state import StateSection
from etcdpilot.clusterfile.signers import fill_signer
from etcdpilot.clusterfile.upkeep import fill_upkeep
from etcdpilot.libs.identifiers import plain_hex
from etcdpilot.model.addresses import bracketed, is_address
from etcdpilot.model.spec.backups import StreamSpec
from etcdpilot.model.spec.cluster import UNREAD_ADDRESS
from etcdpilot.model.spec.given import requested_files

Document = dict[str, Any]

DISTINGUISHED = ("C", "ST", "L", "O", "OU")


def fill(file: schema.ClusterFile, folder: str) -> Document:
    """The complete document except for etcd's options, which `options.py` adds. `folder` is
    absolute."""
    file = with_kubeadm_defaults(file)
    hosts = file.hosts or schema.HostsSection()
    etcd = file.etcd or schema.EtcdSection()
    kind = hosts.kind or "ssh"
    tls = fill_tls(file.tls or schema.TlsSection(), file.name, folder)
    document: Document = {
        "name": file.name,
        "kind": kind,
        "version": etcd.version,
        "source": fill_source(etcd.source, folder),
        "bootstrap": fill_bootstrap(file.bootstrap or schema.BootstrapSection(), folder),
        "token": file.token or "",
        "tls": tls,
        "timers": etcd.timers or ("loopback" if kind == "local" else "default"),
        "watch_seconds": etcd.watch_after_change,
        "backup": fill_backup(file.backup, folder) if file.backup else None,
        "upkeep": fill_upkeep(file.upkeep, folder) if file.upkeep else None,
        "adopted": fill_adopted(file.adopted, file.tls, folder) if file.adopted else None,
        "consumers": fill_consumers(
            file.consumers or (), hosts.ssh, folder, with_users=file.auth is not None
        ),
    }
    if file.state is not None:
        document["state"] = fill_state(file.state, folder)
    if file.auth is not None:
        encrypted = tls["mode"] == "mutual"
        document["auth"] = fill_auth(file.auth, document["consumers"], folder, encrypted=encrypted)
    document["members"] = [
        fill_member(member, place, hosts, tls, file.tls, folder)
        for place, member in enumerate(file.members)
    ]
    if kind == "local":
        use_this_machine(document)
    if kind == "kubernetes":
        use_pods(file, document, folder)
    return document


def fill_adopted(
    adopted: schema.AdoptedSection, tls: schema.TlsSection | None, folder: str
) -> Document:
    here = adopted.ca_key_file
    return {
        "cluster_id": adopted.cluster_id,
        "ca_key": absolute_path(folder, here) if here else adopted.ca_key or "",
        "ca_key_here": here is not None,
        "member_ids": [[name, plain_hex(x)] for name, x in (adopted.member_ids or {}).items()],
        "user": adopted.user or "",
        "client_certificates": tls is None or tls.client_certificates is not False,
    }


def use_this_machine(document: Document) -> None:
    """Local members run etcd from its present directory, as the user of etcdpilot."""
    for member in document["members"]:
        member["service"]["user"] = ""
        if document["source"]["is"] == "directory":
            member["paths"]["bin"] = document["source"]["path"]


def fill_backup(backup: schema.BackupSection, folder: str) -> Document:
    """The settings for backups. Paths on this machine are relative to the folder of the cluster
    file."""
    second = backup.second
    own_backups = backup.on_members or schema.OnMembersSection()
    schedule = backup.schedule or "daily"
    return {
        "store": backup.store or "",
        "options": store_options(backup, folder),
        "copy": second and {"store": second.store, "options": store_options(second, folder)},
        "encrypt_to": backup.encrypt_to or [],
        "signed_by": backup.signed_by or [],
        "local_key": backup.local_key is not False,
        "schedule": schedule,
        "scheduled": backup.schedule is not None,
        "recovery_key": backup.recovery_key or "",
        "keep": backup.keep.model_dump(exclude_none=True) if backup.keep else None,
        "stream": backup.stream
        and {"keep": (backup.stream.keep or StreamSpec().keep).total_seconds()},
        "on_members": {
            "directory": own_backups.directory or "",
            "schedule": own_backups.schedule or schedule,
            "keep": own_backups.keep or as_many(backup.keep, own_backups.schedule or schedule) or 7,
            "scheduled": backup.on_members is not None,
        },
    }


def fill_state(state: StateSection, folder: str) -> Document:
    return {
        "store": state.store,
        "options": store_options(state, folder),
        "encrypt_to": state.encrypt_to,
        "signed_by": state.signed_by or "",
    }


def store_options(store: StoreAddressSection, folder: str) -> dict[str, str]:
    files = {"credentials-file": store.credentials_file, "ca-file": store.ca_file}
    texts = {"endpoint": store.endpoint, "region": store.region, "account": store.account}
    texts["secret"] = store.secret if isinstance(store, StoreSection) else None
    paths = {name: absolute_path(folder, path) for name, path in files.items() if path}
    return {name: value for name, value in texts.items() if value} | paths


def as_many(keep: schema.KeepSection | None, schedule: str) -> int | None:
    """How many snapshots a member keeps if only `backup.keep` says it."""
    if keep is None:
        return None
    return keep.last or {"hourly": keep.hourly, "daily": keep.daily, "weekly": keep.weekly}.get(
        schedule
    )


def fill_source(source: schema.SourceSection | None, folder: str) -> Document:
    match source:
        case schema.SourceSection(archive=str(archive)):
            digests = sorted((source.sha256 or {}).items())
            kept = [[which, digest] for which, digest in digests if digest != "published"]
            url = archive if "://" in archive else absolute_path(folder, archive)
            return {"is": "archive", "url": url, "sha256": kept}
        case schema.SourceSection(directory=str(directory)):
            return {"is": "directory", "path": absolute_path(folder, directory)}
        case schema.SourceSection(package=schema.PackageSection(names=names, suite=suite)):
            return {"is": "package", "names": names, "suite": suite or ""}
        case schema.SourceSection(wheel=True):
            return {"is": "wheel"}
        case _:
            return {"is": "found"}


def fill_bootstrap(bootstrap: schema.BootstrapSection, folder: str) -> Document:
    if bootstrap.discovery:
        found = bootstrap.discovery
        return {
            "is": "discovery",
            "url": found.url or "",
            "endpoints": found.endpoints or [],
            "token": found.token or "",
            **{
                name: absolute_path(folder, path)
                for name, path in (
                    ("cacert", found.cacert),
                    ("cert", found.cert),
                    ("key", found.key),
                )
                if path
            },
        }
    if bootstrap.dns:
        return {"is": "dns", "domain": bootstrap.dns.domain, "name": bootstrap.dns.name or ""}
    return {"is": "static"}


def fill_tls(tls: schema.TlsSection, cluster: str, folder: str) -> Document:
    subject = tls.subject or schema.SubjectSection()
    lifetime = tls.lifetime or schema.LifetimeSection()
    single = tls.authorities == "single" or (
        tls.signer is not None and not tls.signer.peers and tls.authorities is None
    )
    files = fill_files(tls.files or schema.TlsFilesSection(), single)
    key = tls.key or "ecdsa-p256"
    return {
        "mode": tls.mode or "mutual",
        "profile": tls.profile or "per-member",
        "single_authority": single,
        "authority_name": tls.authority_name or f"{cluster}-ca",
        "key": key,
        "authority_key": tls.authority_key or key,
        "authority_lifetime": int(lifetime.ca.total_seconds()) if lifetime.ca else 10 * 365 * 86400,
        "leaf_lifetime": int(lifetime.leaf.total_seconds()) if lifetime.leaf else 365 * 86400,
        "subject": {
            "common_name": subject.CN or "",
            "parts": [[part, value] for part in DISTINGUISHED if (value := getattr(subject, part))],
        },
        "extra_names": tls.extra_names or [],
        "loopback_names": (tls.loopback or "https") == "https",
        "files": files,
        "client_file": tls.client_file or "",
        "client_name": tls.client_name or "",
        "clients_may_be_peers": tls.clients_may_be_peers is True,
        "given": fill_given(tls, files, folder),
        "installed": tls.certificates == "installed",
        "signer": fill_signer(tls.signer, folder, absolute_path),
        "sealed": tls.authority_passphrase is True,
    }


def fill_given(tls: schema.TlsSection, files: Document, folder: str) -> Document | None:
    """The paths of given certificates, or None."""
    if tls.certificates == "requested":
        return asdict(requested_files(one_pair=files["server_cert"] == files["peer_cert"]))
    if tls.given is None:
        return None
    given = tls.given
    paths = {
        "server_cert": given.server_cert,
        "server_key": given.server_key,
        "peer_cert": given.peer_cert or given.server_cert,
        "peer_key": given.peer_key or given.server_key,
        "client_ca": given.client_ca,
        "peer_ca": given.peer_ca or given.client_ca,
        "operator_cert": given.operator_cert,
        "operator_key": given.operator_key,
    }
    return {role: absolute_path(folder, path) for role, path in paths.items()}


def fill_files(files: schema.TlsFilesSection, single: bool) -> Document:
    return {
        "server_cert": files.server_cert or "server.crt",
        "server_key": files.server_key or "server.key",
        "peer_cert": files.peer_cert or "peer.crt",
        "peer_key": files.peer_key or "peer.key",
        "client_ca": files.client_ca or ("ca.crt" if single else "client-ca.crt"),
        "peer_ca": files.peer_ca or ("ca.crt" if single else "peer-ca.crt"),
    }


def fill_member(
    member: schema.MemberSection,
    place: int,
    hosts: schema.HostsSection,
    tls: Document,
    section: schema.TlsSection | None,
    folder: str,
) -> Document:
    local = hosts.kind == "local"
    paths = fill_paths(member, hosts, section, folder if local else "")
    return {
        "name": member.name,
        "host": member.host or member.address or "127.0.0.1",
        "ssh": fill_ssh(
            member.ssh or schema.SshSection(), hosts.ssh or schema.SshSection(), folder
        ),
        "paths": paths,
        "service": fill_service(
            member.service or schema.ServiceSection(),
            hosts.service or schema.ServiceSection(),
            paths,
        ),
        **fill_urls(member, place, local, tls, (section.loopback if section else None) or "https"),
        "options": [],
        "interface": member.interface or "",
        "retire": member.retire or "",
        "zone": member.zone or "",
        "extra_names": member.extra_names or [],
        "files": own_files(member.tls_files, tls["files"]) if member.tls_files else None,
    }


def own_files(own: schema.TlsFilesSection, shared: Document) -> Document:
    return {role: getattr(own, role) or name for role, name in shared.items()}


def fill_urls(
    member: schema.MemberSection, place: int, local: bool, tls: Document, loopback: str
) -> Document:
    """The four lists of URLs."""
    scheme = "https" if tls["mode"] == "mutual" else "http"
    # Members of one machine need ports of their own: 2379 and 2380, 2381 and 2382, …
    step = 2 * place if local else 0
    client_port, peer_port = member.client_port or 2379 + step, member.peer_port or 2380 + step
    address = member.address or member.host or "127.0.0.1"
    if member.interface:
        # The address is read on the host later. Until then, a name below `.invalid` is used, which
        # never resolves (RFC 2606).
        address = f"{member.name}.{UNREAD_ADDRESS}"
    bound = bracketed(listen_address(address, bool(member.interface)))
    clients = [f"{scheme}://{bound}:{client_port}"]
    # Clients on the host itself use the loopback address, perhaps without TLS.
    if (
        not local
        and loopback != "none"
        and bound not in ("0.0.0.0", "127.0.0.1", "localhost", "[::1]")
    ):
        clients.append(f"{'http' if loopback == 'http' else scheme}://127.0.0.1:{client_port}")
    host = bracketed(address).lower()
    return {
        "listen_peer_urls": member.listen_peer_urls or [f"{scheme}://{bound}:{peer_port}"],
        "advertise_peer_urls": member.advertise_peer_urls or [f"{scheme}://{host}:{peer_port}"],
        "listen_client_urls": member.listen_client_urls or clients,
        "advertise_client_urls": member.advertise_client_urls
        or [f"{scheme}://{host}:{client_port}"],
    }


def listen_address(address: str, read_later: bool) -> str:
    """The address for listen URLs. etcd accepts no names there (`expected IP in URL for binding`),
    so for a name it listens on all addresses.

    With mutual TLS, clients need a certificate. Without TLS, there is a warning. To listen on a
    single address, set `address:` or `interface:`.
    """
    return address if is_address(address) or address == "localhost" or read_later else "0.0.0.0"


def fill_paths(
    member: schema.MemberSection,
    hosts: schema.HostsSection,
    tls: schema.TlsSection | None,
    home: str,
) -> Document:
    """`home`: the folder of a local cluster. Empty for members on hosts."""
    own, shared = member.paths or schema.PathsSection(), hosts.paths or schema.PathsSection()
    member_folder = f"{home}/members/{member.name}" if home else ""
    config = own.config or shared.config or member_folder or "/etc/etcd"
    services = (member.service, hosts.service)
    env_file = next(
        (service.env_file for service in services if service and service.env_file), None
    )
    return {
        "config": config,
        "data": own.data
        or shared.data
        or (f"{member_folder}/data" if member_folder else "/var/lib/etcd"),
        "wal": own.wal or shared.wal or "",
        "bin": own.bin or shared.bin or (f"{home}/bin" if home else "/usr/local/bin"),
        "tls": (tls.directory if tls else None) or f"{config}/tls",
        "env_file": env_file or f"{config}/etcd.env",
    }


def fill_service(
    own: schema.ServiceSection, shared: schema.ServiceSection, paths: Document
) -> Document:
    sandbox = own.sandbox if own.sandbox is not None else shared.sandbox
    style = own.style or shared.style or "env-file"
    return {
        "unit": own.unit or shared.unit or "etcd",
        "style": style,
        "user": own.user or shared.user or "etcd",
        "sandbox": sandbox is not False,
        "working_directory": own.working_directory or shared.working_directory or paths["data"],
        "settings": [
            list(pair) for pair in {**(shared.settings or {}), **(own.settings or {})}.items()
        ],
        # With `style: flags`, etcdpilot does not write this file: it belongs to the user.
        "users_env_file": (own.env_file or shared.env_file or "") if style == "flags" else "",
    }
