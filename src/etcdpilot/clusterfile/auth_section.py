"""The section `auth` of a cluster file: users and roles of etcd's access control."""

from collections.abc import Iterator, Sequence
from typing import Annotated, Literal

from pydantic import AfterValidator, Field

from etcdpilot.clusterfile import fields
from etcdpilot.clusterfile.consumers_section import ConsumerSection
from etcdpilot.clusterfile.draft import ClusterDraft
from etcdpilot.clusterfile.file_problems import Path, Report
from etcdpilot.clusterfile.sections import (
    Flag,
    LocalPath,
    Section,
    SubjectPart,
    absolute_path,
    optional,
)
from etcdpilot.etcd.keys import key_range
from etcdpilot.model.etcd.answers import Access
from etcdpilot.model.spec.consumers import DEFAULTS, ConsumerSpec, Program
from etcdpilot.model.spec.users import ROOT, AuthSpec, Grant, Login, RoleSpec, UserSpec

Problems = Iterator[tuple[Path, str]]
KeyText = Annotated[str, AfterValidator(fields.key_text)]


class PermissionSection(Section):
    """What a role may do with one key, with all keys that begin with `prefix`, or with a range."""

    access: Literal["read", "write", "readwrite"] = Field(description="read, write or readwrite.")
    key: KeyText | None = optional("One key, or the first of a range.")
    range_end: KeyText | None = optional("The first key after the range. Only with `key`.")
    prefix: KeyText | None = optional('All keys that begin with this. "" means all keys.')


class RoleSection(Section):
    """A role, which users can share."""

    name: SubjectPart = Field(description="Name of the role.")
    permissions: list[PermissionSection] | None = optional("What it permits.")


class UserSection(Section):
    """A user. Its name is also the common name of its certificate."""

    name: SubjectPart = Field(description="Name of the user.")
    roles: list[SubjectPart] | None = optional("Its roles. `root` permits everything.")
    login: Literal["certificate", "password"] | None = optional(
        "certificate: log in with a certificate. password: log in with a password, also through etcd's HTTP API. Default:"
        " certificate. Without TLS, and for Patroni and APISIX: password."
    )
    password_file: LocalPath | None = optional(
        "File on this machine with its password. Default: a new password, which is kept in "
        "`passwords/` in the state directory."
    )


class AuthSection(Section):
    """Users and roles. Each program in `consumers` gets a user and a role with its name, unless you
    list them here. If a program has `program: other`, list its user here. The
    user `root` belongs to etcdpilot."""

    enabled: Flag | None = optional(
        "false: users and roles are prepared, but every client can use all keys. Default: true."
    )
    roles: list[RoleSection] | None = optional("Roles, and what they permit.")
    users: list[UserSection] | None = optional("Users, and their roles.")


def fill_auth(
    auth: AuthSection, consumers: Sequence[ConsumerSpec], folder: str, *, encrypted: bool
) -> AuthSpec:
    """With a user and a role for each program that has none."""
    roles = {
        role.name: [grant(each) for each in role.permissions or ()] for role in auth.roles or ()
    }
    users = {user.name: user for user in auth.users or ()}
    uses_http = {each.etcd_user for each in consumers if each.program.uses_http}
    for consumer in consumers:
        name = consumer.etcd_user
        if name not in users and name != ROOT:
            program = consumer.program
            own = ROOT if program.compacts else name
            users[name] = UserSection.model_construct(name=name, roles=[own])
            if own != ROOT:
                roles.setdefault(name, usual_grants(program))
    return AuthSpec(
        enabled=auth.enabled is not False,
        roles=tuple(RoleSpec(name, tuple(grants)) for name, grants in roles.items()),
        users=tuple(
            fill_user(user, folder, needs_password=name in uses_http or not encrypted)
            for name, user in users.items()
        ),
    )


def fill_user(user: UserSection, folder: str, *, needs_password: bool) -> UserSpec:
    usual = Login.PASSWORD if user.password_file or needs_password else Login.CERTIFICATE
    roles = tuple(dict.fromkeys(user.roles or ()))
    password_file = absolute_path(folder, user.password_file)
    return UserSpec(user.name, roles, Login(user.login or usual), password_file)


def grant(permission: PermissionSection) -> Grant:
    prefixed = permission.prefix is not None
    key = permission.prefix if prefixed else permission.key
    start, end = key_range(key or "", prefixed, "" if prefixed else permission.range_end or "")
    texts = (part.decode(errors="surrogateescape") for part in (start, end))
    return Grant(Access(permission.access), *texts)


def usual_grants(program: Program) -> list[Grant]:
    prefixes = DEFAULTS[program].prefixes if program in DEFAULTS else ()
    return [
        grant(PermissionSection.model_construct(access="readwrite", prefix=each))
        for each in prefixes
    ]


def check_auth(
    auth: AuthSection, draft: ClusterDraft, consumers: Sequence[ConsumerSection], report: Report
) -> None:
    places = [("consumers", at) for at, each in enumerate(consumers) for _ in each.hosts or [""]]
    for path, problem in (
        *name_problems("roles", [role.name for role in auth.roles or ()]),
        *name_problems("users", [user.name for user in auth.users or ()]),
        *role_problems(auth.roles or ()),
        *user_problems(auth.users or (), draft),
        *consumer_problems(auth, draft, places),
    ):
        report.error(path, problem)


def name_problems(section: str, names: Sequence[str]) -> Problems:
    for place, name in enumerate(names):
        if name == ROOT:
            yield ("auth", section, place), "belongs to etcdpilot, which creates it; remove it"
        if name in names[:place]:
            yield ("auth", section, place), f"is the second one called {name}"


def role_problems(roles: Sequence[RoleSection]) -> Problems:
    for place, role in enumerate(roles):
        for number, permission in enumerate(role.permissions or ()):
            if problem := why_no_range(permission):
                yield ("auth", "roles", place, "permissions", number), problem


def user_problems(users: Sequence[UserSection], draft: ClusterDraft) -> Problems:
    assert draft.auth is not None
    roles = {role.name for role in draft.auth.roles} | {ROOT}
    for place, user in enumerate(users):
        path: Path = ("auth", "users", place)
        for name in user.roles or ():
            if name not in roles:
                yield (*path, "roles"), f"contains {name}, which is not in auth.roles"
        if user.login == "certificate" and user.password_file:
            yield (*path, "password-file"), "needs login: password"
        if user.login == "certificate" and not draft.encrypted:
            yield (*path, "login"), "needs tls.mode: mutual; write login: password"


def why_no_range(permission: PermissionSection) -> str:
    if (permission.key is None) == (permission.prefix is None):
        return "needs either key: or prefix:"
    if permission.prefix is not None and permission.range_end is not None:
        return "has a prefix and a range-end; keep one of them"
    if permission.key == "":
        return 'has an empty key; write prefix: "" for all keys'
    return ""


def consumer_problems(auth: AuthSection, draft: ClusterDraft, places: Sequence[Path]) -> Problems:
    """Programs that could not log in. Those that the file lists come first."""
    assert draft.auth is not None
    listed = {user.name for user in auth.users or ()}
    logins = {user.name: user.login for user in draft.auth.users}
    for path, consumer in zip(places, draft.consumers[: len(places)], strict=True):
        program, name = consumer.program, consumer.etcd_user
        if name == ROOT:
            yield path, "cannot be root, which belongs to etcdpilot; write another etcd-user:"
        elif program is Program.OTHER and name not in listed:
            yield path, f"needs an etcd user who may use its keys; add {name} to auth.users"
        elif program.uses_http and logins[name] is Login.CERTIFICATE:
            yield (
                path,
                f"uses etcd's HTTP API, which accepts no user names in certificates; write login: password for {name}",
            )
        elif not program.takes_password and logins[name] is Login.PASSWORD:
            yield (
                path,
                f"can only log in with a certificate; use tls.mode: mutual, and login: certificate for {name}",
            )
