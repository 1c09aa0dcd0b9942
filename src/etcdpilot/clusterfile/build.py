"""Creates the ClusterSpec from a complete document.

This module imports neither pydantic nor YAML, which take 90 ms. So a document from the cache is
converted in a millisecond.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from datetime import timedelta
from typing import TYPE_CHECKING, Any

from etcdpilot.libs.values import dataclass
from etcdpilot.model.cluster import (
    Adopted,
    Archive,
    Automatic,
    Bootstrap,
    CertificateFiles,
    ClientAccess,
    ClusterSpec,
    Directory,
    Discovery,
    Dns,
    HostKeys,
    HostKind,
    MemberSpec,
    Package,
    Paths,
    Profile,
    RosterEntry,
    Service,
    ServiceStyle,
    Source,
    Ssh,
    Static,
    Subject,
    Tls,
    TlsMode,
    Wheel,
)
from etcdpilot.model.errors import Problem
from etcdpilot.model.given import GivenFiles, Signer
from etcdpilot.model.versions import Version

if TYPE_CHECKING:
    from etcdpilot.model.backups import BackupSpec
    from etcdpilot.model.consumers import ConsumerSpec
    from etcdpilot.model.upkeep_policy import UpkeepPolicy
    from etcdpilot.model.users import AuthSpec

Document = Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class Loaded:
    """The content of a cluster file, and warnings."""

    spec: ClusterSpec
    warnings: tuple[Problem, ...]


def build(resolved: Document) -> ClusterSpec:
    """The specification of a document that `load.resolve` made."""
    if resolved["kind"] == HostKind.EXTERNAL.value:
        return external(resolved)
    return ClusterSpec(
        name=resolved["name"],
        kind=HostKind(resolved["kind"]),
        version=Version.parse(resolved["version"]) if resolved["version"] else None,
        source=source(resolved["source"]),
        bootstrap=bootstrap(resolved["bootstrap"]),
        token=resolved["token"],
        tls=tls(resolved["tls"]),
        timers=resolved["timers"],
        members=tuple(member(each) for each in resolved["members"]),
        backup=backup(resolved["backup"]),
        upkeep=upkeep(resolved["upkeep"]),
        adopted=Adopted(**resolved["adopted"]) if resolved["adopted"] else None,
        consumers=consumers(resolved["consumers"]),
        auth=auth(resolved.get("auth")),
        unset_timers=tuple(resolved["unset_timers"]),
    )


def external(resolved: Document) -> ClusterSpec:
    """The specification of an external cluster. Its members are not known yet, so each endpoint is
    listed as one."""
    from etcdpilot.model.external import external_cluster

    access = ClientAccess(
        **{**resolved["access"], "endpoints": tuple(resolved["access"]["endpoints"])}
    )
    members = tuple(RosterEntry(url, (), (url,)) for url in access.endpoints)
    spec = external_cluster(resolved["name"], access, members)
    return replace(spec, backup=backup(resolved["backup"]), upkeep=upkeep(resolved["upkeep"]))


def backup(section: Document | None) -> BackupSpec | None:
    if section is None:
        return None
    from etcdpilot.libs.snapshot.values import RetentionPolicy
    from etcdpilot.model.backups import BackupSpec, OnMembers

    return BackupSpec(
        store=section["store"],
        options=tuple(section["options"].items()),
        schedule=section["schedule"],
        keep=RetentionPolicy(**section["keep"]) if section["keep"] else None,
        on_members=OnMembers(**section["on_members"]),
        scheduled=section["scheduled"],
        recovery_key=section["recovery_key"],
    )


def upkeep(section: Document | None) -> UpkeepPolicy | None:
    if section is None:
        return None
    from etcdpilot.model.notices import NotifySpec
    from etcdpilot.model.upkeep_policy import Action, UpkeepPolicy

    return UpkeepPolicy(
        automatic=frozenset(Action(each) for each in section["automatic"]),
        windows=tuple(section["windows"]),
        changes_per_day=section["changes_per_day"],
        spares=tuple(section["spares"]),
        repair_after=timedelta(seconds=section["repair_after"]),
        notify=NotifySpec(**section["notify"]) if section["notify"] else None,
    )


def consumers(said: list[Document]) -> tuple[ConsumerSpec, ...]:
    if not said:
        return ()
    from etcdpilot.model.consumers import ConsumerSpec, Program

    return tuple(
        ConsumerSpec(**{**each, "program": Program(each["program"]), "ssh": ssh(each["ssh"])})
        for each in said
    )


def auth(section: Document | None) -> AuthSpec | None:
    if section is None:
        return None
    from etcdpilot.model.answers import Access
    from etcdpilot.model.users import AuthSpec, Grant, Login, RoleSpec, UserSpec

    roles = (
        RoleSpec(
            role["name"],
            tuple(Grant(Access(access), key, end) for access, key, end in role["grants"]),
        )
        for role in section["roles"]
    )
    users = (
        UserSpec(user["name"], tuple(user["roles"]), Login(user["login"]), user["password_file"])
        for user in section["users"]
    )
    return AuthSpec(section["enabled"], tuple(roles), tuple(users))


def warnings_of(resolved: Document) -> tuple[Problem, ...]:
    return tuple(Problem(*each) for each in resolved["warnings"])


def source(section: Document) -> Source:
    match section["is"]:
        case "archive":
            return Archive(section["url"], pairs(section["sha256"]))
        case "directory":
            return Directory(section["path"])
        case "package":
            return Package(tuple(section["names"]), section["suite"])
        case "wheel":
            return Wheel()
        case _:
            return Automatic()


def bootstrap(section: Document) -> Bootstrap:
    match section["is"]:
        case "discovery":
            files = (section.get(name, "") for name in ("cacert", "cert", "key"))
            return Discovery(section["url"], tuple(section["endpoints"]), section["token"], *files)
        case "dns":
            return Dns(section["domain"], section["name"])
        case _:
            return Static()


def tls(section: Document) -> Tls:
    return Tls(
        mode=TlsMode(section["mode"]),
        profile=Profile(section["profile"]),
        single_authority=section["single_authority"],
        authority_name=section["authority_name"],
        key=section["key"],
        authority_key=section["authority_key"],
        authority_lifetime=timedelta(seconds=section["authority_lifetime"]),
        leaf_lifetime=timedelta(seconds=section["leaf_lifetime"]),
        subject=Subject(section["subject"]["common_name"], pairs(section["subject"]["parts"])),
        extra_names=tuple(section["extra_names"]),
        loopback_names=section["loopback_names"],
        files=CertificateFiles(**section["files"]),
        client_file=section["client_file"],
        given=GivenFiles(**section["given"]) if section["given"] else None,
        signer=Signer(**section["signer"]) if section["signer"] else None,
        sealed=section["sealed"],
        client_name=section["client_name"],
        clients_may_be_peers=section["clients_may_be_peers"],
        installed=section["installed"],
    )


def member(section: Document) -> MemberSpec:
    return MemberSpec(
        name=section["name"],
        host=section["host"],
        ssh=ssh(section["ssh"]),
        paths=Paths(**section["paths"]),
        service=service(section["service"]),
        listen_peer_urls=tuple(section["listen_peer_urls"]),
        advertise_peer_urls=tuple(section["advertise_peer_urls"]),
        listen_client_urls=tuple(section["listen_client_urls"]),
        advertise_client_urls=tuple(section["advertise_client_urls"]),
        options=pairs(section["options"]),
        interface=section["interface"],
        retire=section["retire"],
        zone=section["zone"],
        extra_names=tuple(section["extra_names"]),
        files=CertificateFiles(**section["files"]) if section.get("files") else None,
        has_first_timers=section.get("has_first_timers", False),
    )


def ssh(section: Document) -> Ssh:
    return Ssh(
        section["user"],
        section["port"],
        section["identity"],
        HostKeys(section["host_keys"]),
        section["jump"],
    )


def service(section: Document) -> Service:
    return Service(
        unit=section["unit"],
        style=ServiceStyle(section["style"]),
        user=section["user"],
        sandbox=section["sandbox"],
        working_directory=section["working_directory"],
        settings=pairs(section["settings"]),
        users_env_file=section.get("users_env_file", ""),
    )


def pairs(lists: list[list[str]]) -> tuple[tuple[str, str], ...]:
    return tuple((first, second) for first, second in lists)
