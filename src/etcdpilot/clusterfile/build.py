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
from etcdpilot.model.codec import decode, encode
from etcdpilot.model.errors import Problem
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.spec.cluster import (
    Adopted,
    Archive,
    Automatic,
    Bootstrap,
    ClientAccess,
    ClusterSpec,
    Directory,
    Discovery,
    Dns,
    HostKind,
    MemberSpec,
    Package,
    RosterEntry,
    Source,
    Static,
    TlsSpec,
    Wheel,
)
from etcdpilot.model.spec.given import GivenFiles, Signer, SigningCommand
from etcdpilot.model.spec.issuers import (
    Issuer,
    given_issuer,
    installed_issuer,
    kubeadm_issuer,
    own_issuer,
)

if TYPE_CHECKING:
    from etcdpilot.model.spec.backups import BackupSpec
    from etcdpilot.model.spec.consumers import ConsumerSpec
    from etcdpilot.model.spec.pods import PodsSpec
    from etcdpilot.model.spec.shared_state import SharedStateSpec
    from etcdpilot.model.spec.upkeep_policy import UpkeepPolicy
    from etcdpilot.model.spec.users import AuthSpec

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
        tls=decode(TlsSpec, {**resolved["tls"], "issuer": encode(issuer(resolved))}),
        timers=resolved["timers"],
        watch_seconds=resolved.get("watch_seconds"),
        members=decode(tuple[MemberSpec, ...], resolved["members"]),
        backup=backup(resolved["backup"]),
        upkeep=upkeep(resolved["upkeep"]),
        adopted=decode(Adopted, resolved["adopted"]) if resolved["adopted"] else None,
        consumers=consumers(resolved["consumers"]),
        auth=auth(resolved.get("auth")),
        unset_timers=tuple(resolved["unset_timers"]),
        pods=pods(resolved.get("pods")),
        state=shared_state(resolved.get("state")),
    )


def shared_state(section: Document | None) -> SharedStateSpec | None:
    if section is None:
        return None
    from etcdpilot.model.spec.backups import StoreSpec
    from etcdpilot.model.spec.shared_state import SharedStateSpec

    place = StoreSpec(section["store"], tuple(section["options"].items()))
    return SharedStateSpec(place, tuple(section["encrypt_to"]), section["signed_by"])


def pods(section: Document | None) -> PodsSpec | None:
    if section is None:
        return None
    from etcdpilot.model.spec.pods import PodsSpec

    found: PodsSpec = decode(PodsSpec, section)
    return found


def external(resolved: Document) -> ClusterSpec:
    """The specification of an external cluster. Its members are not known yet, so each endpoint is
    listed as one."""
    from etcdpilot.model.spec.external import external_cluster

    access = decode(ClientAccess, resolved["access"])
    members = tuple(RosterEntry(url, (), (url,)) for url in access.endpoints)
    spec = external_cluster(resolved["name"], access, members)
    return replace(spec, backup=backup(resolved["backup"]), upkeep=upkeep(resolved["upkeep"]))


def backup(section: Document | None) -> BackupSpec | None:
    if section is None:
        return None
    from etcdpilot.libs.snapshot.values import RetentionPolicy
    from etcdpilot.model.spec.backups import (
        BackupKeys,
        BackupSpec,
        OnMembers,
        StoreSpec,
        StreamSpec,
    )

    copy, stream = section["copy"], section["stream"]
    return BackupSpec(
        store=section["store"],
        options=tuple(section["options"].items()),
        schedule=section["schedule"],
        keep=RetentionPolicy(**section["keep"]) if section["keep"] else None,
        on_members=OnMembers(**section["on_members"]),
        scheduled=section["scheduled"],
        recovery_key=section["recovery_key"],
        keys=BackupKeys(
            tuple(section["encrypt_to"]), tuple(section["signed_by"]), section["local_key"]
        ),
        stream=stream and StreamSpec(timedelta(seconds=stream["keep"])),
        copy=copy and StoreSpec(copy["store"], tuple(copy["options"].items())),
    )


def upkeep(section: Document | None) -> UpkeepPolicy | None:
    if section is None:
        return None
    from etcdpilot.model.spec.notices import NotifySpec
    from etcdpilot.model.spec.upkeep_policy import Action, UpkeepPolicy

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
    from etcdpilot.model.spec.consumers import ConsumerSpec

    return tuple(decode(ConsumerSpec, each) for each in said)


def auth(section: Document | None) -> AuthSpec | None:
    if section is None:
        return None
    from etcdpilot.model.etcd.answers import Access
    from etcdpilot.model.spec.users import AuthSpec, Grant, Login, RoleSpec, UserSpec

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
            return Archive(section["url"], tuple(map(tuple, section["sha256"])))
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


def issuer(resolved: Document) -> Issuer:
    section = resolved["tls"]
    if resolved["kind"] == HostKind.KUBEADM.value:
        return kubeadm_issuer()
    if section["given"]:
        return given_issuer(GivenFiles(**section["given"]))
    if section["installed"]:
        return installed_issuer()
    return own_issuer(signer_of(section["signer"]))


def signer_of(section: dict[str, Any] | None) -> Signer | None:
    if section is None:
        return None
    given = section["command"]
    command = given and SigningCommand(tuple(given["words"]), given["folder"], given["seconds"])
    return Signer(section["certificate"], section["key"], command, signer_of(section["peers"]))
