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

from etcdpilot.console.selecting import cluster_selection
from etcdpilot.console.shown_advice import select, selection, ssh_option, warn
from etcdpilot.files.misplaced_secrets import require_paths_in
from etcdpilot.files.permissions import require_private
from etcdpilot.files.user_files import read_password
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.selection import HostsAsked, PodsAsked, Selection
from etcdpilot.model.sentences import clean, listed
from etcdpilot.model.spec.cluster_spec import ClientAccess
from etcdpilot.state.directory import CHOSEN_HOMES
from etcdpilot.workflows.context.cluster import Cluster

if TYPE_CHECKING:
    from etcdpilot.model.state.installed import InstalledMember
    from etcdpilot.workflows.context.cluster_context import ClusterContext

PASSWORD = "ETCDPILOT_PASSWORD"
MOST_SHOWN = 4
ON_HOSTS, IN_PODS = "etcdpilot.on_hosts", "etcdpilot.in_pods"  # in `Context.meta`


@dataclass(frozen=True, slots=True)
class ClusterOptions:
    """Holds what the user has typed to reach a cluster, or what etcdctl's variables say."""

    endpoints: tuple[str, ...] = ()
    cacert: str | None = None
    cert: str | None = None
    key: str | None = None
    user: str | None = None
    password_file: str = ""
    hosts: HostsAsked = HostsAsked()
    pods: PodsAsked = PodsAsked()
    # By user. Commands that keep running log in again and again, but ask only once.
    typed_passwords: dict[str, str] = field(default_factory=dict, compare=False, repr=False)

    @property
    def is_named(self) -> bool:
        """Whether these options select a cluster, in place of a cluster file."""
        return bool(self.endpoints or self.hosts.hosts or self.pods.pods)

    @property
    def access(self) -> ClientAccess:
        """These options without the password."""
        files = (self.cacert or "", self.cert or "", self.key or "")
        return ClientAccess(self.endpoints, *files, (self.user or "").partition(":")[0])

    def selection(self, of_file: Selection) -> Selection:
        """`of_file` with these options, but without the password."""
        return replace(
            of_file,
            endpoints=",".join(self.endpoints),
            cacert=self.cacert or "",
            cert=self.cert or "",
            key=self.key or "",
            user=self.access.user,
            hosts=",".join(self.hosts.hosts),
            identity=self.hosts.identity,
            pods=self.pods,
        )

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

    def with_password(self) -> ClusterOptions:
        """The same options with the password, so that the user is asked for it only once."""
        user, password = self.login()
        return replace(self, user=f"{user}:{password}") if user else self

    def completed(self, other: ClusterOptions) -> ClusterOptions:
        """The same options, with missing values taken from `other`. Certificate and key always come
        from the same one."""
        pair = self if self.cert or self.key else other
        return replace(
            self,
            endpoints=self.endpoints or other.endpoints,
            cacert=self.cacert or other.cacert,
            cert=pair.cert,
            key=pair.key,
            user=self.user or other.user,
            password_file="" if self.user else other.password_file,
        )


def from_variables(variables: Mapping[str, str]) -> ClusterOptions:
    """Read ETCDCTL_ENDPOINTS and etcdctl's other variables."""

    def variable(name: str) -> str | None:
        return variables.get(f"ETCDCTL_{name}") or None

    require_paths_in(variables, ("ETCDCTL_CACERT", "ETCDCTL_CERT", "ETCDCTL_KEY"))
    endpoints = split(variable("ENDPOINTS") or "")
    return ClusterOptions(
        endpoints, variable("CACERT"), variable("CERT"), variable("KEY"), variable("USER")
    )


def split(endpoints: str) -> tuple[str, ...]:
    return tuple(each.strip() for each in endpoints.split(",") if each.strip())


def hosts_of(endpoints: Iterable[str]) -> set[str]:
    """Without the scheme, which is optional in etcdctl."""
    return {each.rpartition("//")[2] for each in endpoints}


def choose_cluster(file: str | None, state: str | None, external: ClusterOptions) -> Cluster:
    """The first of these that exists: the cluster of --pods, of --host, of --endpoints, of a
    cluster file, of etcdctl's variables, or one that has a member on this machine."""
    chosen = first_cluster(file, state, external)
    if state and not chosen.has_file:
        CHOSEN_HOMES.append(Path(state).absolute())
        click.get_current_context().call_on_close(CHOSEN_HOMES.pop)
    return chosen


def first_cluster(file: str | None, state: str | None, external: ClusterOptions) -> Cluster:
    variables = from_variables(os.environ)
    if external.is_named:
        select(external.selection(Selection()))
    if external.pods.pods:
        return in_pods(external)
    if external.hosts.hosts:
        return on_hosts(external)
    if external.endpoints:
        return with_containers(external.completed(variables))
    if file is None:
        try:
            file = str(cluster_selection.find_file())
        except cluster_selection.NoClusterFile as error:
            select(external.selection(Selection()))
            if variables.endpoints:
                return at_endpoints(external.completed(variables))
            return on_this_machine(external.completed(variables), error)
        found = from_file(file, state, external)
        urls = found.access.endpoints if found.access else found.wanted.client_urls
        if variables.endpoints and not hosts_of(variables.endpoints) & hosts_of(urls):
            print_note(
                f"Using the cluster of {file}, not ETCDCTL_ENDPOINTS. To use others: --endpoints URL"
            )
        return found
    return from_file(file, state, external)


def from_file(file: str, state: str | None, external: ClusterOptions) -> Cluster:
    cluster = cluster_selection.select_cluster(file, state, needs_hosts=False)
    select(external.selection(selection()))
    if cluster.access is None and (external.cacert or external.cert or external.key):
        raise SpecError(
            "--cacert, --cert and --key can only be used with --endpoints.",
            why=f"{file} describes a cluster of etcdpilot, which has its own certificates.",
        )
    return with_options(cluster, external)


def with_options(cluster: Cluster, external: ClusterOptions) -> Cluster:
    """Add the login to the cluster of a file. If that names endpoints, the options override it."""
    if cluster.access is None:
        return replace(cluster, login=external.login)
    external = external.completed(options_of(cluster.access))
    return replace(cluster, access=external.access, login=external.login)


def options_of(access: ClientAccess) -> ClusterOptions:
    files = (access.cacert, access.cert, access.key)
    return ClusterOptions(access.endpoints, *files, access.user, access.password_file)


def at_endpoints(external: ClusterOptions) -> Cluster:
    return replace(Cluster.without_file(external.access), login=external.login)


def on_hosts(external: ClusterOptions) -> Cluster:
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
    return replace(at_endpoints(external), found=ctx.meta[ON_HOSTS])


def in_pods(external: ClusterOptions) -> Cluster:
    """The ports are forwarded until the command ends."""
    from etcdpilot.workflows.context.over_pods import reaching

    if external.endpoints or external.hosts.hosts:
        raise SpecError(
            f"--pods cannot be used together with --endpoints or {ssh_option()}.",
            remedy="Pass only one.",
        )
    ctx, cluster = click.get_current_context(), at_endpoints(external.with_password())
    if IN_PODS not in ctx.meta:
        ctx.meta[IN_PODS] = ctx.with_resource(reaching(external.pods, cluster.config))
        for note in ctx.meta[IN_PODS].notes:
            print_note(clean(note))
    return replace(cluster, found=ctx.meta[IN_PODS].config, pods=ctx.meta[IN_PODS])


def with_containers(external: ClusterOptions) -> Cluster:
    """Endpoints that do not answer may stand for containers of this machine."""
    from etcdpilot.observing.installed.own_machine import access_to, silent_containers

    members = silent_containers(urls_of(external.access))
    access = access_to(members[0]) if members else None
    if access is None:
        return at_endpoints(external)
    print_note(f"Using the etcd of this machine ({', '.join(each.where for each in members)})")
    return in_containers(external.completed(options_of(access)), members)


def in_containers(external: ClusterOptions, members: tuple[InstalledMember, ...]) -> Cluster:
    """Their URLs lead to the containers until the command ends."""
    from etcdpilot.etcd.cluster_connection import ClientConfig
    from etcdpilot.etcd.transport.dialer import CONTAINERS
    from etcdpilot.observing.installed.routes import distinct_url, routes_to

    CONTAINERS.update({address: x.inner for address, x in routes_to(members).items() if x.inner})
    click.get_current_context().call_on_close(CONTAINERS.clear)
    urls = tuple(distinct_url(each, members) for each in members)
    return replace(at_endpoints(external), found=ClientConfig(urls, installed=members))


def on_this_machine(external: ClusterOptions, missing: cluster_selection.NoClusterFile) -> Cluster:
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
        own = external.completed(options_of(access))
        return in_containers(own, members) if found[0].engine else at_endpoints(own)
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


def from_anywhere(cluster: Cluster, external: ClusterOptions) -> Selection:
    """Selects this cluster in every directory and shell, for readers of alerts and mails."""
    if cluster.has_file:
        if resource := cluster_selection.resource_of(cluster.wanted):
            return Selection(resource, names_hosts=False)
        usual = cluster.state == cluster_selection.default_state(cluster.file, cluster.name)
        return Selection(absolute(cluster.file), "" if usual else absolute(cluster.state))
    access = cluster.access
    assert access is not None
    cacert, cert, key = map(absolute, (access.cacert, access.cert, access.key))
    pods = replace(external.pods, kubeconfig=absolute(external.pods.kubeconfig))
    if cluster.pods is not None:
        place = f"{cluster.pods.kubectl.namespace}/{pods.name}"
        pods = replace(pods, pods=place, context=cluster.pods.api.context)
    options = ClusterOptions(access.endpoints, cacert, cert, key, access.user)
    return replace(options, hosts=external.hosts, pods=pods).selection(Selection())


def print_note(what: str) -> None:
    """Print a note once, also if a command selects its cluster several times."""
    ctx = click.get_current_context(silent=True)
    printed = ctx.meta.setdefault("etcdpilot.notes", set()) if ctx else set()
    if what not in printed:
        printed.add(what)
        warn(what)


@asynccontextmanager
async def opened(
    cluster: Cluster, *, as_it_serves: bool = False, needs_members: bool = True, warns: bool = True
) -> AsyncIterator[ClusterContext]:
    """Open the cluster for a command, and say if the members show that our records are outdated.

    That takes the place of an error, and follows a success if it `warns`: some commands say it by
    themselves. `as_it_serves` leaves out a pending edit of TLS, and the warnings about the file.
    """
    if not cluster.owns_configuration:
        async with cluster.open(needs_members=needs_members) as context:
            yield context
        return
    from etcdpilot.workflows.change.other_identity import outdated_before_errors, outdated_identity

    if as_it_serves:
        from etcdpilot.workflows.change import running_cluster

        cluster = replace(running_cluster.as_it_serves(cluster), warnings=())
    async with cluster.open() as context:
        async with outdated_before_errors(context):
            yield context
        if warns and (outdated := await outdated_identity(context)):
            print_note(f"{outdated.what} {outdated.why}")


def urls_of(access: ClientAccess) -> tuple[str, ...]:
    """The endpoints with a scheme. Without one, certificates or a password mean https."""
    scheme = "https" if access.cacert or access.cert or access.user else "http"
    return tuple(each if "://" in each else f"{scheme}://{each}" for each in access.endpoints)


def environment_of(access: ClientAccess) -> dict[str, str]:
    """The variables for etcdctl, without the password."""
    # Without a scheme, etcdctl would send the password over http.
    endpoints = urls_of(access) if access.user else access.endpoints
    variables = {
        "ETCDCTL_ENDPOINTS": ",".join(endpoints),
        "ETCDCTL_CACERT": absolute(access.cacert),
        "ETCDCTL_CERT": absolute(access.cert),
        "ETCDCTL_KEY": absolute(access.key),
        "ETCDCTL_USER": access.user,
    }
    return {name: value for name, value in variables.items() if value}


def absolute(path: str | Path | None) -> str:
    return str(Path(path).absolute()) if path else ""
