"""Adds all defaults to the content of a cluster file."""

from copy import replace
from datetime import timedelta

from etcdpilot.clusterfile import schema
from etcdpilot.clusterfile.auth_section import fill_auth
from etcdpilot.clusterfile.consumers_section import fill_consumers
from etcdpilot.clusterfile.draft import ClusterDraft
from etcdpilot.clusterfile.kubeadm_file import with_kubeadm_defaults
from etcdpilot.clusterfile.pod_members import use_pods
from etcdpilot.clusterfile.sections import absolute_path, fill_ssh
from etcdpilot.clusterfile.signer_section import fill_signer
from etcdpilot.clusterfile.store_keys import StateSection, StoreAddressSection, StoreSection
from etcdpilot.clusterfile.upkeep_section import fill_upkeep
from etcdpilot.libs.identifiers import plain_hex
from etcdpilot.libs.snapshot.snapshot_values import RetentionPolicy
from etcdpilot.model.addresses import bracketed, is_address
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.spec import issuers
from etcdpilot.model.spec.backup_settings import (
    BackupKeys,
    BackupSpec,
    OnMembers,
    StoreSpec,
    StreamSpec,
)
from etcdpilot.model.spec.cluster_spec import (
    UNREAD_ADDRESS,
    Adopted,
    Archive,
    Automatic,
    Bootstrap,
    CertificateFiles,
    ClusterSpec,
    Directory,
    Discovery,
    Dns,
    HostKind,
    MemberSpec,
    Package,
    Paths,
    Profile,
    Service,
    ServiceStyle,
    Source,
    Static,
    Subject,
    TlsMode,
    TlsSpec,
    Wheel,
)
from etcdpilot.model.spec.issuers import GivenFiles, requested_files
from etcdpilot.model.spec.shared_state_settings import SharedStateSpec
from etcdpilot.model.state.retention_settings import with_member_retention

DISTINGUISHED = ("C", "ST", "L", "O", "OU")


def fill(file: schema.ClusterFile, folder: str) -> ClusterDraft:
    """Add the defaults, except etcd's options, which `option_checks.py` adds. `folder` is
    absolute."""
    file = with_kubeadm_defaults(file)
    hosts = file.hosts or schema.HostsSection()
    etcd = file.etcd or schema.EtcdSection()
    tls = file.tls or schema.TlsSection()
    kind = HostKind(hosts.kind or "ssh")
    draft = ClusterDraft(
        name=file.name,
        kind=kind,
        version=Version.parse(etcd.version) if etcd.version else None,
        source=fill_source(etcd.source, folder),
        tls=fill_tls(tls, file.name, kind, folder),
        timers=etcd.timers or ("loopback" if kind is HostKind.LOCAL else "default"),
        members=[
            fill_member(member, place, hosts, tls, folder)
            for place, member in enumerate(file.members)
        ],
        consumers=fill_consumers(
            file.consumers or (), hosts.ssh, folder, with_users=file.auth is not None
        ),
    )
    if file.auth is not None:
        draft.auth = fill_auth(file.auth, draft.consumers, folder, encrypted=draft.encrypted)
    if kind is HostKind.LOCAL:
        draft.members = [on_this_machine(member, draft.source) for member in draft.members]
    if kind is HostKind.KUBERNETES:
        use_pods(file, draft, folder)
    return draft


def cluster_spec(file: schema.ClusterFile, draft: ClusterDraft, folder: str) -> ClusterSpec:
    """Complete a checked draft with the sections on which no others depend."""
    return ClusterSpec(
        name=draft.name,
        kind=draft.kind,
        version=draft.version,
        source=draft.source,
        tls=draft.tls,
        timers=draft.timers,
        members=tuple(draft.members),
        consumers=tuple(draft.consumers),
        auth=draft.auth,
        pods=draft.pods,
        unset_timers=draft.unset_timers,
        bootstrap=fill_bootstrap(file.bootstrap or schema.BootstrapSection(), folder),
        token=file.token or "",
        watch_seconds=file.etcd.watch_after_change if file.etcd else None,
        backup=fill_backup(file.backup, folder) if file.backup else None,
        upkeep=fill_upkeep(file.upkeep, folder) if file.upkeep else None,
        adopted=fill_adopted(file.adopted, file.tls, folder) if file.adopted else None,
        state=fill_state(file.state, folder) if file.state else None,
    )


def fill_adopted(
    adopted: schema.AdoptedSection, tls: schema.TlsSection | None, folder: str
) -> Adopted:
    here = adopted.ca_key_file
    return Adopted(
        cluster_id=adopted.cluster_id,
        ca_key=absolute_path(folder, here) if here else adopted.ca_key or "",
        ca_key_here=here is not None,
        ca_key_lost=adopted.ca_key_lost is True,
        member_ids=tuple((name, plain_hex(x)) for name, x in (adopted.member_ids or {}).items()),
        user=adopted.user or "",
        separate=tuple(adopted.separate or ()),
        client_certificates=tls is None or tls.client_certificates is not False,
    )


def on_this_machine(member: MemberSpec, source: Source) -> MemberSpec:
    """Let a local member run etcd from its present directory, as the user of etcdpilot."""
    if isinstance(source, Directory):
        member = replace(member, paths=replace(member.paths, bin=source.path))
    return replace(member, service=replace(member.service, user=""))


def fill_backup(backup: schema.BackupSection, folder: str) -> BackupSpec:
    """The settings for backups. Paths on this machine are relative to the folder of the cluster
    file."""
    second = backup.second
    schedule = backup.schedule or "daily"
    counts = backup.keep.model_dump(exclude_none=True) if backup.keep else {}
    keep = RetentionPolicy(**counts) if counts else None
    return BackupSpec(
        store=backup.store or "",
        options=store_options(backup, folder),
        copy=StoreSpec(second.store, store_options(second, folder)) if second else None,
        keys=BackupKeys(
            encrypt_to=tuple(backup.encrypt_to or ()),
            signed_by=tuple(backup.signed_by or ()),
            local_key=backup.local_key is not False,
        ),
        schedule=schedule,
        scheduled=backup.schedule is not None,
        recovery_key=backup.recovery_key or "",
        keep=keep,
        stream=StreamSpec(backup.stream.keep or StreamSpec().keep) if backup.stream else None,
        on_members=fill_on_members(backup.on_members, schedule, keep),
    )


def fill_on_members(
    section: schema.OnMembersSection | None, schedule: str, keep: RetentionPolicy | None
) -> OnMembers:
    """Only a section that is written follows `schedule`, which may be meant for another timer."""
    if section is None or section.is_off:
        return with_member_retention(OnMembers(is_off=section is not None), None, keep)
    written = OnMembers(section.directory or "", section.schedule or schedule, scheduled=True)
    return with_member_retention(written, section.keep, keep)


def fill_state(state: StateSection, folder: str) -> SharedStateSpec:
    place = StoreSpec(state.store, store_options(state, folder))
    return SharedStateSpec(place, tuple(state.encrypt_to), state.signed_by or "")


def store_options(store: StoreAddressSection, folder: str) -> tuple[tuple[str, str], ...]:
    files = {"credentials-file": store.credentials_file, "ca-file": store.ca_file}
    texts = {"endpoint": store.endpoint, "region": store.region, "account": store.account}
    texts["secret"] = store.secret if isinstance(store, StoreSection) else None
    paths = {name: absolute_path(folder, path) for name, path in files.items()}
    return tuple((name, value) for name, value in (texts | paths).items() if value)


def fill_source(source: schema.SourceSection | None, folder: str) -> Source:
    match source:
        case schema.SourceSection(archive=str(archive)):
            digests = sorted((source.sha256 or {}).items())
            kept = [(which, digest) for which, digest in digests if digest != "published"]
            url = archive if "://" in archive else absolute_path(folder, archive)
            return Archive(url, tuple(kept))
        case schema.SourceSection(directory=str(directory)):
            return Directory(absolute_path(folder, directory))
        case schema.SourceSection(package=schema.PackageSection(names=names, suite=suite)):
            return Package(tuple(names), suite or "")
        case schema.SourceSection(wheel=True):
            return Wheel()
        case _:
            return Automatic()


def fill_bootstrap(bootstrap: schema.BootstrapSection, folder: str) -> Bootstrap:
    if discovery := bootstrap.discovery:
        return Discovery(
            url=discovery.url or "",
            endpoints=tuple(discovery.endpoints or ()),
            token=discovery.token or "",
            cacert=absolute_path(folder, discovery.cacert),
            cert=absolute_path(folder, discovery.cert),
            key=absolute_path(folder, discovery.key),
        )
    if bootstrap.dns:
        return Dns(bootstrap.dns.domain, bootstrap.dns.name or "")
    return Static()


def fill_tls(tls: schema.TlsSection, cluster: str, kind: HostKind, folder: str) -> TlsSpec:
    subject = tls.subject or schema.SubjectSection()
    parts = tuple((part, value) for part in DISTINGUISHED if (value := getattr(subject, part)))
    lifetime = tls.lifetime or schema.LifetimeSection()
    key = tls.key or "ecdsa-p256"
    return TlsSpec(
        mode=TlsMode(tls.mode or "mutual"),
        profile=Profile(tls.profile or "per-member"),
        single_authority=has_single_authority(tls),
        authority_name=tls.authority_name or f"{cluster}-ca",
        key=key,
        authority_key=tls.authority_key or key,
        authority_lifetime=lifetime.ca or timedelta(days=10 * 365),
        leaf_lifetime=lifetime.leaf,
        subject=Subject(subject.CN or "", parts),
        extra_names=tuple(tls.extra_names or ()),
        loopback_names=(tls.loopback or "https") == "https",
        files=fill_files(tls),
        client_file=tls.client_file or "",
        client_name=tls.client_name or "",
        clients_may_be_peers=tls.clients_may_be_peers is True,
        issuer=fill_issuer(tls, kind, folder),
        sealed=tls.authority_passphrase is True,
    )


def has_single_authority(tls: schema.TlsSection) -> bool:
    if tls.authorities is None:
        return tls.signer is not None and not tls.signer.peers
    return tls.authorities == "single"


def fill_issuer(tls: schema.TlsSection, kind: HostKind, folder: str) -> issuers.Issuer:
    if kind is HostKind.KUBEADM:
        return issuers.kubeadm_issuer()
    if tls.certificates == "requested":
        files = fill_files(tls)
        return issuers.given_issuer(requested_files(one_pair=files.server_cert == files.peer_cert))
    if tls.given:
        return issuers.given_issuer(fill_given(tls.given, folder))
    if tls.certificates == "installed":
        return issuers.installed_issuer()
    return issuers.own_issuer(fill_signer(tls.signer, folder))


def fill_given(given: schema.GivenSection, folder: str) -> GivenFiles:
    return GivenFiles(
        server_cert=absolute_path(folder, given.server_cert),
        server_key=absolute_path(folder, given.server_key),
        peer_cert=absolute_path(folder, given.peer_cert or given.server_cert),
        peer_key=absolute_path(folder, given.peer_key or given.server_key),
        client_ca=absolute_path(folder, given.client_ca),
        peer_ca=absolute_path(folder, given.peer_ca or given.client_ca),
        operator_cert=absolute_path(folder, given.operator_cert),
        operator_key=absolute_path(folder, given.operator_key),
    )


def fill_files(
    tls: schema.TlsSection, own: schema.TlsFilesSection | None = None
) -> CertificateFiles:
    """Return the file names. A member's `own` ones override those of the cluster."""
    names = {"client_ca": "ca.crt", "peer_ca": "ca.crt"} if has_single_authority(tls) else {}
    names |= schema.TlsFilesSection.merged(tls.files, own).model_dump(exclude_none=True)
    return CertificateFiles(**names)


def fill_member(
    member: schema.MemberSection,
    place: int,
    hosts: schema.HostsSection,
    tls: schema.TlsSection,
    folder: str,
) -> MemberSpec:
    local = hosts.kind == "local"
    service = schema.ServiceSection.merged(hosts.service, member.service)
    paths = fill_paths(member, hosts, tls, folder if local else "")
    listen_peer, advertise_peer, listen_client, advertise_client = usual_urls(
        member, place, local, tls
    )
    return MemberSpec(
        name=member.name,
        host=member.host or member.address or "127.0.0.1",
        ssh=fill_ssh(member.ssh, hosts.ssh, folder),
        paths=paths,
        service=fill_service(service, paths),
        listen_peer_urls=tuple(member.listen_peer_urls or listen_peer),
        advertise_peer_urls=tuple(member.advertise_peer_urls or advertise_peer),
        listen_client_urls=tuple(member.listen_client_urls or listen_client),
        advertise_client_urls=tuple(member.advertise_client_urls or advertise_client),
        options=(),
        interface=member.interface or "",
        retire=member.retire or "",
        zone=member.zone or "",
        extra_names=tuple(member.extra_names or ()),
        files=fill_files(tls, member.tls_files) if member.tls_files else None,
    )


def usual_urls(
    member: schema.MemberSection, place: int, local: bool, tls: schema.TlsSection
) -> tuple[list[str], ...]:
    """Return the listen URLs and the advertised URLs for peers, then both for clients."""
    scheme = "http" if tls.mode == "off" else "https"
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
        and tls.loopback != "none"
        and bound not in ("0.0.0.0", "127.0.0.1", "localhost", "[::1]")
    ):
        clients.append(f"{'http' if tls.loopback == 'http' else scheme}://127.0.0.1:{client_port}")
    host = bracketed(address).lower()
    return (
        [f"{scheme}://{bound}:{peer_port}"],
        [f"{scheme}://{host}:{peer_port}"],
        clients,
        [f"{scheme}://{host}:{client_port}"],
    )


def listen_address(address: str, read_later: bool) -> str:
    """The address for listen URLs. etcd accepts no names there (`expected IP in URL for binding`),
    so for a name it listens on all addresses.

    With mutual TLS, clients need a certificate. Without TLS, there is a warning. To listen on a
    single address, set `address:` or `interface:`.
    """
    return address if is_address(address) or address == "localhost" or read_later else "0.0.0.0"


def fill_paths(
    member: schema.MemberSection, hosts: schema.HostsSection, tls: schema.TlsSection, home: str
) -> Paths:
    """`home`: the folder of a local cluster. Empty for members on hosts."""
    given = schema.PathsSection.merged(hosts.paths, member.paths)
    member_folder = f"{home}/members/{member.name}" if home else ""
    config = given.config or member_folder or "/etc/etcd"
    env_file = schema.ServiceSection.merged(hosts.service, member.service).env_file
    return Paths(
        config=config,
        data=given.data or (f"{member_folder}/data" if member_folder else "/var/lib/etcd"),
        wal=given.wal or "",
        bin=given.bin or (f"{home}/bin" if home else "/usr/local/bin"),
        tls=tls.directory or f"{config}/tls",
        env_file=env_file or f"{config}/etcd.env",
    )


def fill_service(given: schema.ServiceSection, paths: Paths) -> Service:
    style = given.style or "env-file"
    return Service(
        unit=given.unit or "etcd",
        style=ServiceStyle(style),
        user=given.user or "etcd",
        sandbox=given.sandbox is not False,
        working_directory=given.working_directory or paths.data,
        settings=tuple((given.settings or {}).items()),
        # With `style: flags`, etcdpilot does not write this file: it belongs to the user.
        users_env_file=(given.env_file or "") if style == "flags" else "",
    )
