"""Selects the cluster for commands that need no access to its hosts: by a cluster file, or by
endpoints as with etcdctl."""

from __future__ import annotations

import os
import sys
from collections.abc import AsyncIterator, Iterable, Mapping
from contextlib import asynccontextmanager
from copy import replace
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

import click

from etcdpilot.console.advice import select, selection, ssh_option, warn
from etcdpilot.console.selecting import cluster_selection
from etcdpilot.files.misplaced_secrets import require_paths_in
from etcdpilot.files.permissions import require_private
from etcdpilot.files.user_files import read_password
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.selection import HostsAsked, PodsAsked, Selection
from etcdpilot.model.sentences import clean, listed
from etcdpilot.model.spec.cluster import ClientAccess
from etcdpilot.model.spec.managers import Manager
from etcdpilot.state.directory import CHOSEN_HOMES
from etcdpilot.workflows.context.cluster import Cluster

if TYPE_CHECKING:
    from etcdpilot.etcd.cluster_connection import ClientConfig, ClusterConnection
    from etcdpilot.model.plans.plans import Plan
    from etcdpilot.model.state.installed import InstalledMember
    from etcdpilot.workflows.change.interface import Change, ChangeOutcome, Dialog
    from etcdpilot.workflows.context.cluster_context import ClusterContext
    from etcdpilot.workflows.context.over_pods import FoundPods

PASSWORD = "ETCDPILOT_PASSWORD"
MOST_SHOWN = 4
ON_HOSTS, IN_PODS = "etcdpilot.on_hosts", "etcdpilot.in_pods"  # in `Context.meta`


@dataclass(frozen=True, slots=True)
class ExternalCluster:
    """How to reach an external cluster: its client URLs, certificate files and etcd user."""

    endpoints: tuple[str, ...] = ()
    cacert: str | None = None
    cert: str | None = None
    key: str | None = None
    user: str | None = None
    name: str = ""  # if a cluster file gives it one
    state: Path | None = None  # the state directory that belongs to the file
    password_file: str = ""
    described: Cluster | None = None  # that file
    hosts: HostsAsked = HostsAsked()
    on_hosts: ClientConfig | None = None  # what was found there
    pods: PodsAsked = PodsAsked()
    in_pods: FoundPods | None = None
    # By user. Commands that keep running log in again and again, but ask only once.
    typed_passwords: dict[str, str] = field(default_factory=dict, compare=False, repr=False)

    @property
    def is_named(self) -> bool:
        """Whether these options select a cluster, in place of a cluster file."""
        return bool(self.endpoints or self.hosts.hosts or self.pods.pods)

    @property
    def urls(self) -> tuple[str, ...]:
        """The endpoints with a scheme. Without one, certificates or a password mean https."""
        if self.in_pods is not None:
            return self.in_pods.config.endpoints
        scheme = "https" if self.cacert or self.cert or self.user else "http"
        return tuple(each if "://" in each else f"{scheme}://{each}" for each in self.endpoints)

    @property
    def manager(self) -> Manager:
        from etcdpilot.model.state.installed import manager_of

        return manager_of(replace(self, user=None).config().installed)

    def selection(self, of_file: Selection) -> Selection:
        """`of_file` with these options, but without the password."""
        return replace(
            of_file,
            endpoints=",".join(self.endpoints),
            cacert=self.cacert or "",
            cert=self.cert or "",
            key=self.key or "",
            user=(self.user or "").partition(":")[0],
            hosts=",".join(self.hosts.hosts),
            identity=self.hosts.identity,
            pods=self.pods,
        )

    def config(self) -> ClientConfig:
        """Raises SpecError if the key of the certificate or the password of the user is missing."""
        from etcdpilot.workflows.context.external import config_of, with_given

        user, password = self.login()
        access = ClientAccess(
            self.endpoints, self.cacert or "", self.cert or "", self.key or "", user or ""
        )
        found = self.in_pods.config if self.in_pods else self.on_hosts
        if found is None:
            return replace(config_of(access, password), state=self.state)
        return with_given(found, config_of(replace(access, endpoints=()), password))

    def log_in(self, connection: ClusterConnection) -> None:
        """Use --user for a cluster whose endpoints and certificates come from a cluster file."""
        user, password = self.login()
        if user:
            connection.log_in_as(user, password)

    def login(self) -> tuple[str | None, str]:
        """The user and its password: from --user NAME:PASSWORD, a file or $ETCDPILOT_PASSWORD, or
        asked for on the terminal."""
        if not self.user:
            return None, ""
        name, colon, password = self.user.partition(":")
        if colon:
            return name, password
        if self.password_file:
            text = read_password(Path(self.password_file)).strip()
            require_private(Path(self.password_file), f"the password of {name}")
            return name, text
        for variable in (PASSWORD, "ETCDCTL_PASSWORD"):
            if variable in os.environ:
                return name, os.environ[variable]
        if sys.stdin.isatty():
            if name not in self.typed_passwords:
                typed = click.prompt(f"Password of {name}", hide_input=True, err=True)
                self.typed_passwords[name] = typed
            return name, self.typed_passwords[name]
        raise SpecError(
            f"The password for {name} is missing.",
            remedy=Remedy("Export it:", Command.shell("export ETCDPILOT_PASSWORD=…")),
        )

    def with_password(self) -> ExternalCluster:
        """The same cluster with the password, so that the user is asked for it only once."""
        user, password = self.login()
        return replace(self, user=f"{user}:{password}") if user else self

    def completed(self, other: ExternalCluster) -> ExternalCluster:
        """The same cluster, with missing values taken from `other`. Certificate and key always come
        from the same one."""
        pair = self if self.cert or self.key else other
        return replace(
            other,
            endpoints=self.endpoints or other.endpoints,
            cacert=self.cacert or other.cacert,
            cert=pair.cert,
            key=pair.key,
            user=self.user or other.user,
            password_file="" if self.user else other.password_file,
        )


AnyCluster = Cluster | ExternalCluster


def from_variables(variables: Mapping[str, str]) -> ExternalCluster:
    """The cluster that ETCDCTL_ENDPOINTS and etcdctl's other variables describe."""

    def variable(name: str) -> str | None:
        return variables.get(f"ETCDCTL_{name}") or None

    require_paths_in(variables, ("ETCDCTL_CACERT", "ETCDCTL_CERT", "ETCDCTL_KEY"))
    endpoints = split(variable("ENDPOINTS") or "")
    return ExternalCluster(
        endpoints, variable("CACERT"), variable("CERT"), variable("KEY"), variable("USER")
    )


def split(endpoints: str) -> tuple[str, ...]:
    return tuple(each.strip() for each in endpoints.split(",") if each.strip())


def hosts_of(endpoints: Iterable[str]) -> set[str]:
    """Without the scheme, which is optional in etcdctl."""
    return {each.rpartition("//")[2] for each in endpoints}


def choose_cluster(file: str | None, state: str | None, external: ExternalCluster) -> AnyCluster:
    """The first of these that exists: the cluster of --pods, of --host, of --endpoints, of a
    cluster file, of etcdctl's variables, or one that has a member on this machine."""
    chosen = first_cluster(file, state, external)
    if state and isinstance(chosen, ExternalCluster) and chosen.state is None:
        CHOSEN_HOMES.append(Path(state).absolute())
        click.get_current_context().call_on_close(CHOSEN_HOMES.pop)
    return chosen


def first_cluster(file: str | None, state: str | None, external: ExternalCluster) -> AnyCluster:
    variables = from_variables(os.environ)
    if external.pods.pods:
        select(external.selection(Selection()))
        return in_pods(external)
    if external.hosts.hosts:
        select(external.selection(Selection()))
        return on_hosts(external)
    if external.endpoints:
        select(external.selection(Selection()))
        return with_containers(external.completed(variables))
    if file is None:
        try:
            file = str(cluster_selection.find_file())
        except cluster_selection.NoClusterFile as error:
            select(external.selection(Selection()))
            if variables.endpoints:
                return external.completed(variables)
            return external.completed(variables).completed(on_this_machine(error))
        found = from_file(file, state, external)
        urls = found.endpoints if isinstance(found, ExternalCluster) else found.wanted.client_urls
        if variables.endpoints and not hosts_of(variables.endpoints) & hosts_of(urls):
            print_note(
                f"Using the cluster of {file}, not ETCDCTL_ENDPOINTS. To use others: --endpoints URL"
            )
        return found
    return from_file(file, state, external)


def from_file(file: str, state: str | None, external: ExternalCluster) -> AnyCluster:
    """The cluster of a cluster file. For an external cluster, options override the file."""
    chosen = cluster_selection.select_cluster(file, state, needs_hosts=False)
    select(external.selection(selection()))
    access = chosen.wanted.access
    if access is not None:
        written = ExternalCluster(
            access.endpoints,
            access.cacert,
            access.cert,
            access.key,
            access.user,
            name=chosen.wanted.name,
            state=chosen.state,
            password_file=access.password_file,
            described=chosen,
        )
        return external.completed(written)
    if external.cacert or external.cert or external.key:
        raise SpecError(
            "--cacert, --cert and --key can only be used with --endpoints.",
            why=f"{file} describes a cluster of etcdpilot, which has its own certificates.",
        )
    return chosen


def on_hosts(external: ExternalCluster) -> ExternalCluster:
    """The connections to the hosts last until the command ends."""
    from etcdpilot.workflows.context.over_ssh import through_hosts

    ctx = click.get_current_context()
    if ON_HOSTS not in ctx.meta:
        found = ctx.with_resource(through_hosts(external.hosts, external.endpoints))
        ctx.meta[ON_HOSTS] = found
        hosts = listed(tuple(dict.fromkeys(each.machine.name for each in found.installed)))
        places = f"{hosts} ({', '.join(dict.fromkeys(each.where for each in found.installed))})"
        own = found.credentials
        is_used = own is not None and own.certificate and not external.cert
        with_pair = f", with {own.certificate_file}" if own and is_used else ""
        print_note(clean(f"Using the etcd of {places}{with_pair}"))
        for host, why in found.unread_hosts:
            print_note(clean(f"Continuing without {host}: {why}"))
    return replace(external, on_hosts=ctx.meta[ON_HOSTS])


def in_pods(external: ExternalCluster) -> ExternalCluster:
    """The ports are forwarded until the command ends."""
    from etcdpilot.workflows.context.over_pods import reaching

    if external.endpoints or external.hosts.hosts:
        raise SpecError(
            f"--pods cannot be used together with --endpoints or {ssh_option()}.",
            remedy="Pass only one.",
        )
    ctx, external = click.get_current_context(), external.with_password()
    if IN_PODS not in ctx.meta:
        ctx.meta[IN_PODS] = ctx.with_resource(reaching(external.pods, external.config()))
        for note in ctx.meta[IN_PODS].notes:
            print_note(clean(note))
    return replace(external, in_pods=ctx.meta[IN_PODS])


def with_containers(external: ExternalCluster) -> ExternalCluster:
    """Endpoints that do not answer may stand for containers of this machine."""
    from etcdpilot.observing.installed.own_machine import access_to, silent_containers

    members = silent_containers(external.urls)
    access = access_to(members[0]) if members else None
    if access is None:
        return external
    print_note(f"Using the etcd of this machine ({', '.join(each.where for each in members)})")
    own = ExternalCluster((), access.cacert, access.cert, access.key)
    return in_containers(external.completed(own), members)


def in_containers(
    external: ExternalCluster, members: tuple[InstalledMember, ...]
) -> ExternalCluster:
    """Their URLs lead to the containers until the command ends."""
    from etcdpilot.etcd.cluster_connection import ClientConfig
    from etcdpilot.etcd.transport.dialer import CONTAINERS
    from etcdpilot.observing.installed.routes import distinct_url, routes_to

    CONTAINERS.update({address: x.inner for address, x in routes_to(members).items() if x.inner})
    click.get_current_context().call_on_close(CONTAINERS.clear)
    urls = tuple(distinct_url(each, members) for each in members)
    return replace(external, on_hosts=ClientConfig(urls, installed=members))


def on_this_machine(missing: cluster_selection.NoClusterFile) -> ExternalCluster:
    """The cluster that has a member here. Raises `missing` if there is none, if there are several,
    or if this user cannot use it."""
    from etcdpilot.observing.installed.own_machine import (
        access_to,
        choice_line,
        find_own_members,
        has_engine,
        is_of_stranger,
        one_of_each_cluster,
        without_rivals,
    )

    members = without_rivals(find_own_members())
    found = one_of_each_cluster(members)
    is_clear = len(found) == 1 and not is_of_stranger(found[0])
    access = access_to(found[0]) if is_clear else None
    if access is not None:
        with_pair = f", with {access.cert}" if access.cert else ""
        if access.cacert and not access.cert:
            with_pair = ". No client certificate was found: pass --cert and --key if it needs one"
        where = ", ".join(each.where for each in members) if found[0].engine else found[0].where
        print_note(f"Using the etcd of this machine ({where}): {access.endpoints[0]}{with_pair}")
        if "listen-client-http-urls" in found[0].options:
            from etcdpilot.etcd.transport.dialer import by_way_of
            from etcdpilot.observing.installed.routes import DirectRoutes

            click.get_current_context().with_resource(by_way_of(DirectRoutes(found)))
        own = ExternalCluster(access.endpoints, access.cacert, access.cert, access.key)
        return in_containers(own, members) if found[0].engine else own
    if is_clear:
        missing.advice = Remedy(
            f"There is an etcd on this machine ({found[0].where}). To use it, run this as root, or pass --endpoints,\n"
            "--cacert, --cert and --key."
        )
    elif not found:
        from etcdpilot.hosts.foreign.this_machine import LocalMachine
        from etcdpilot.observing.installed.finder import explain_empty_search

        search = explain_empty_search(LocalMachine(), str(Path.cwd()), has_engine=has_engine())
        missing.advice = Remedy(search.evidence, search.advice, missing.advice)
        missing.advice += f"\nOr {other_selections()}, to use a cluster that something else built."
        missing.advice += "\nAfter `docker compose down`, bring its containers up first."
        if selection().verb in ("doctor", "repair"):
            missing.advice = Remedy(missing.advice, search.last_resort)
    else:
        if len(found) > 1:
            missing.what = f"This machine has members of {len(found)} clusters. {missing.what}"
        ways = map(choice_line, found[:MOST_SHOWN])
        choice = "Choose one of the clusters that have members on this machine:"
        missing.advice = Remedy(choice, *ways, missing.advice)
    raise missing


def other_selections() -> str:
    """Name only those that the running command takes."""
    ctx = click.get_current_context(silent=True)
    options = {name for each in ctx.command.params for name in each.opts} if ctx else set()
    if "--endpoints" not in options:
        return "set ETCDCTL_ENDPOINTS"
    over_ssh = f"{ssh_option()} for SSH, " if ssh_option() in options else ""
    return f"pass --endpoints, {over_ssh}or --pods" if "--pods" in options else "pass --endpoints"


def described_by_file(chosen: AnyCluster | None) -> Cluster | None:
    return chosen.described if isinstance(chosen, ExternalCluster) else chosen


def from_anywhere(chosen: AnyCluster) -> Selection:
    """Selects this cluster in every directory and shell, for readers of alerts and mails."""
    if isinstance(chosen, Cluster):
        if resource := cluster_selection.resource_of(chosen.wanted):
            return Selection(resource, names_hosts=False)
        usual = chosen.state == cluster_selection.default_state(chosen.file, chosen.wanted.name)
        return Selection(absolute(chosen.file), "" if usual else absolute(chosen.state))
    if chosen.described:
        return from_anywhere(chosen.described)
    cacert, cert, key = map(absolute, (chosen.cacert, chosen.cert, chosen.key))
    pods = replace(chosen.pods, kubeconfig=absolute(chosen.pods.kubeconfig))
    if chosen.in_pods is not None:
        place = f"{chosen.in_pods.kubectl.namespace}/{pods.name}"
        pods = replace(pods, pods=place, context=chosen.in_pods.api.context)
    return replace(chosen, cacert=cacert, cert=cert, key=key, pods=pods).selection(Selection())


def print_note(what: str) -> None:
    """Print a note once, also if a command selects its cluster several times."""
    ctx = click.get_current_context(silent=True)
    printed = ctx.meta.setdefault("etcdpilot.notes", set()) if ctx else set()
    if what not in printed:
        printed.add(what)
        warn(what)


@asynccontextmanager
async def naming_old_state(context: ClusterContext) -> AsyncIterator[None]:
    """Say that the state is outdated if the members show it, unless the command has checked that.

    It takes the place of an error, and follows a success as a warning.
    """
    from etcdpilot.workflows.change.other_identity import outdated_before_errors, outdated_identity

    async with outdated_before_errors(context):
        yield
    if context.newest_generation is None and (outdated := await outdated_identity(context)):
        print_note(f"{outdated.what} {outdated.why}")


@asynccontextmanager
async def logged_in(cluster: Cluster, external: ExternalCluster) -> AsyncIterator[ClusterContext]:
    """Open a managed cluster as --user. Unlike `opened`, leave out the warnings about its file."""
    from etcdpilot.workflows.change.running_cluster import as_it_serves
    from etcdpilot.workflows.context.cluster_context import open_cluster

    wanted = as_it_serves(cluster.wanted, cluster.state)
    async with open_cluster(wanted, cluster.state) as context, naming_old_state(context):
        external.log_in(context.connection)
        yield context


@asynccontextmanager
async def opened(chosen: AnyCluster, external: ExternalCluster) -> AsyncIterator[ClusterContext]:
    """Open the chosen cluster. `external` has the command's options; --user also applies to a
    cluster of a cluster file."""
    from etcdpilot.workflows.context import cluster_context

    if isinstance(chosen, ExternalCluster):
        async with cluster_context.open_external(
            chosen.config(), chosen.name, chosen.state
        ) as context:
            yield context
    else:
        async with chosen.open() as context, naming_old_state(context):
            external.log_in(context.connection)
            yield context


def if_managed(cluster: AnyCluster) -> Cluster | None:
    """Return the cluster if etcdpilot manages its hosts."""
    return None if isinstance(cluster, ExternalCluster) else cluster


async def execute_on(chosen: AnyCluster, change: Change, dialog: Dialog) -> ChangeOutcome:
    from etcdpilot.workflows.change.execute import execute, execute_external

    if isinstance(chosen, ExternalCluster):
        return await execute_external(chosen.config(), chosen.name, chosen.state, change, dialog)
    return await execute(chosen.file, chosen.state, change, dialog)


async def preview_on(chosen: AnyCluster, change: Change) -> Plan:
    from etcdpilot.workflows.change.execute import preview
    from etcdpilot.workflows.change.plan_loop import plan_if_allowed

    if isinstance(chosen, ExternalCluster):
        async with opened(chosen, chosen) as context:
            return await plan_if_allowed(context, change)
    return await preview(chosen.file, chosen.state, change)


def external_environment(chosen: ExternalCluster) -> dict[str, str]:
    """The variables for etcdctl, without the password."""
    # Without a scheme, etcdctl would send the password over http.
    endpoints = chosen.urls if chosen.user else chosen.endpoints
    variables = {
        "ETCDCTL_ENDPOINTS": ",".join(endpoints),
        "ETCDCTL_CACERT": absolute(chosen.cacert),
        "ETCDCTL_CERT": absolute(chosen.cert),
        "ETCDCTL_KEY": absolute(chosen.key),
        "ETCDCTL_USER": (chosen.user or "").partition(":")[0],
    }
    return {name: value for name, value in variables.items() if value}


def absolute(path: str | Path | None) -> str:
    return str(Path(path).absolute()) if path else ""
