"""The files of this machine that a cluster file names. Git and the backups bring none of them."""

from collections.abc import Iterator
from enum import Enum

from msgspec import Struct

from etcdpilot.model.spec.backup_settings import StoreSpec
from etcdpilot.model.spec.cluster_spec import ClusterSpec, Directory
from etcdpilot.model.spec.issuers import GivenFiles, secret_of
from etcdpilot.model.spec.logins import Ssh


class Need(Enum):
    """Says what cannot be done without a file. Each value completes "needed …"."""

    LOGIN = "to reach the members"
    SUDO = "for sudo on the hosts"
    STATE = "for the shared state"
    STORE = "for the backup store"
    SECOND_STORE = "for the second store"
    CERTIFICATES = "to give members certificates"
    PASSWORD = "to create this user, or to give a consumer its password"
    CONSUMER = "to configure a consumer"
    RELEASE = "to install etcd on a host, and for test restores"
    MESSAGES = "for the timer's messages and heartbeat"


class LocalFile(Struct, frozen=True):
    """`may_be_secret`: somebody may have written the secret itself in place of its `path`."""

    key: str  # of the cluster file
    path: str
    need: Need
    may_be_secret: bool = False


def local_files(wanted: ClusterSpec) -> tuple[LocalFile, ...]:
    """List each path once. Left out are the files that only the first start or `adopt` reads."""
    named = (
        *of_logins(wanted),
        *of_stores(wanted),
        *of_certificates(wanted),
        *of_clients(wanted),
        *of_maintenance(wanted),
    )
    by_path: dict[str, LocalFile] = {}
    for file in named:
        if file.path:
            by_path.setdefault(file.path, file)
    return tuple(by_path.values())


def of_logins(wanted: ClusterSpec) -> Iterator[LocalFile]:
    if wanted.abilities.uses_ssh:
        shared = wanted.members[0].ssh
        is_shared = all(member.ssh == shared for member in wanted.members)
        for member in wanted.members:
            section = "hosts" if is_shared else f"members[{member.name}]"
            yield from of_ssh(section, member.ssh, Need.LOGIN, Need.SUDO)
    if wanted.pods is not None:
        yield LocalFile("hosts.kubernetes.kubeconfig", wanted.pods.kubeconfig, Need.LOGIN)
    if access := wanted.access:
        yield LocalFile("access.cacert", access.cacert, Need.LOGIN)
        yield LocalFile("access.cert", access.cert, Need.LOGIN)
        yield LocalFile("access.key", access.key, Need.LOGIN)
        yield LocalFile("access.password-file", access.password_file, Need.LOGIN, True)


def of_ssh(section: str, ssh: Ssh, login: Need, sudo: Need) -> Iterator[LocalFile]:
    yield LocalFile(f"{section}.ssh.identity", ssh.identity, login)
    yield LocalFile(f"{section}.ssh.sudo-password-file", ssh.sudo_password_file, sudo, True)


def of_stores(wanted: ClusterSpec) -> Iterator[LocalFile]:
    if wanted.state is not None:
        yield from of_store("state", wanted.state.place, Need.STATE)
    if wanted.backup is not None:
        yield from of_store("backup", wanted.backup.stores[0], Need.STORE)
        if wanted.backup.copy is not None:
            yield from of_store("backup.copy", wanted.backup.copy, Need.SECOND_STORE)


def of_store(section: str, store: StoreSpec, need: Need) -> Iterator[LocalFile]:
    for name in ("credentials-file", "ca-file"):
        yield LocalFile(f"{section}.{name}", dict(store.options).get(name, ""), need)


def of_certificates(wanted: ClusterSpec) -> Iterator[LocalFile]:
    issuer = wanted.tls.issuer
    for section, signer in zip(("tls.signer", "tls.signer.peers"), issuer.signers, strict=False):
        yield LocalFile(f"{section}.cert", signer.certificate, Need.CERTIFICATES)
        yield LocalFile(f"{section}.key", signer.key, Need.CERTIFICATES)
    given = issuer.provided_files
    if given is None or given.imported or secret_of(given.operator_cert):
        return  # these are in the state, or in Kubernetes
    for role in GivenFiles.__struct_fields__:
        for member in wanted.members:
            key = f"tls.given.{role.replace('_', '-')}"
            yield LocalFile(key, given.of(role, member.name), Need.CERTIFICATES)


def of_clients(wanted: ClusterSpec) -> Iterator[LocalFile]:
    for user in wanted.auth.users if wanted.auth else ():
        key = f"auth.users[{user.name}].password-file"
        yield LocalFile(key, user.password_file, Need.PASSWORD, True)
    for consumer in wanted.consumers:
        section = f"consumers[{consumer.name}]"
        yield LocalFile(f"{section}.template", consumer.template, Need.CONSUMER)
        if consumer.host:
            yield from of_ssh(section, consumer.ssh, Need.CONSUMER, Need.CONSUMER)


def of_maintenance(wanted: ClusterSpec) -> Iterator[LocalFile]:
    if isinstance(wanted.source, Directory) and wanted.abilities.installs_binaries:
        yield LocalFile("etcd.source.directory", wanted.source.path, Need.RELEASE)
    if policy := wanted.upkeep:
        yield LocalFile("upkeep.heartbeat-file", policy.heartbeat_file, Need.MESSAGES, True)
        if policy.notify:
            yield LocalFile("upkeep.notify.apprise", policy.notify.apprise, Need.MESSAGES)
