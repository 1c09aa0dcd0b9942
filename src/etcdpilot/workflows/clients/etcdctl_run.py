"""Runs etcdctl for a cluster of a cluster file: directly, or through SSH tunnels."""

import os
import sys
from collections.abc import Sequence
from contextlib import suppress
from copy import replace
from itertools import pairwise
from typing import NoReturn

from etcdpilot.files.environment import ETCD_PREFIXES, child_environment
from etcdpilot.model.addresses import PROXIES
from etcdpilot.model.advice import mention
from etcdpilot.model.errors import Refused
from etcdpilot.model.etcd.v2_api import OFF_BY_DEFAULT, V2Store
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.spec.cluster_spec import MemberSpec
from etcdpilot.model.spec.users import ROOT
from etcdpilot.releases.etcdctl_program import (
    EtcdctlConnection,
    environment_for,
    find_etcdctl,
    leave_to_user,
    require_v2,
)
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.user_passwords import kept_password, root_passwords
from etcdpilot.workflows.context.cluster import Cluster, need_credentials


def without_old_members(chosen: Cluster) -> tuple[str, ...]:
    """The client URLs. Not of members that have missed a restore: the old cluster may answer."""
    state = StateFolder(chosen.state)
    if not state.was_restored:
        return chosen.wanted.client_urls
    import asyncio

    from etcdpilot.observing.state_reading import may_have_missed_a_restore

    if not may_have_missed_a_restore(state, chosen.wanted.names):
        return chosen.wanted.client_urls
    old = asyncio.run(avoided_members(chosen)) & chosen.wanted.names
    urls = {url for name in old for url in chosen.wanted.member(name).advertise_client_urls}
    own = tuple(url for url in chosen.wanted.client_urls if url not in urls)
    return own or chosen.wanted.client_urls


async def avoided_members(chosen: Cluster) -> frozenset[str]:
    from etcdpilot.observing.members.member_status import reconsider_avoided

    async with chosen.open() as context:
        await reconsider_avoided(context.connection)
        return context.connection.avoided


async def root_login(chosen: Cluster, arguments: Sequence[str]) -> dict[str, str]:
    """Without TLS, etcdpilot logs in with a password if the cluster has users. So it does where
    `adopt` has found that its certificate is not enough."""
    state, adopted = StateFolder(chosen.state.absolute()), chosen.wanted.adopted
    if any(word.startswith("--user") for word in arguments):
        return {}
    if adopted is not None and adopted.user:
        from etcdpilot.state.adoptions import passwords_of

        password = next(iter(passwords_of(state, adopted.user)), "")
        return {"ETCDCTL_USER": adopted.user, "ETCDCTL_PASSWORD": password} if password else {}
    if chosen.wanted.encrypted:
        return {}
    password = next(iter(root_passwords(state)), "")
    if password != kept_password(state, ROOT):  # etcdctl tries only one
        from etcdpilot.observing.members.member_status import ask

        async with chosen.open() as context:
            await ask(context.connection)
            password = context.connection.accepted_password or password
    return {"ETCDCTL_USER": ROOT, "ETCDCTL_PASSWORD": password} if password else {}


def own_environment() -> dict[str, str]:
    return child_environment(*ETCD_PREFIXES, needed=PROXIES)


def takes_one_endpoint(arguments: Sequence[str]) -> bool:
    """Whether this command works with one endpoint only. False if the user has named endpoints."""
    words = [word for word in arguments if not word.startswith("-")]
    named = any(word.partition("=")[0] == "--endpoints" for word in arguments)
    return not named and ("snapshot", "save") in pairwise(words)


async def best_endpoint(chosen: Cluster) -> tuple[str, ...]:
    from etcdpilot.backups.source_member import choose_source

    async with chosen.open() as context:
        return first_client_url(context.wanted.member(await choose_source(context.connection)))


async def v2_store(chosen: Cluster) -> V2Store | None:
    from etcdpilot.etcd.v2.v2_client import v2_store_of

    async with chosen.open() as context:
        return await v2_store_of(context.connection)


def client_environment(
    target: EtcdctlConnection, release: Version | None, *, use_v2: bool
) -> dict[str, str]:
    """The variables for etcdctl. Since 3.4, version 3 of the API is the default. etcdctl 3.6 and
    later warn about its variable, so it is left out."""
    found = environment_for(target, use_v2=use_v2)
    if use_v2 or (release is not None and release.line < OFF_BY_DEFAULT):
        return found
    return {name: value for name, value in found.items() if name != "ETCDCTL_API"}


def is_out_of_reach(chosen: Cluster, *, probes: bool = False) -> bool:
    """Whether etcdctl needs a tunnel or a forwarded port. `probes`: also try the ports."""
    if chosen.wanted.pods is not None:
        from etcdpilot.hosts.cluster_hosts import kube_of

        return not kube_of(chosen.wanted.pods).inside
    if not chosen.wanted.abilities.uses_ssh:
        return False
    import asyncio

    from etcdpilot.hosts.member_routes import needs_tunnels

    return asyncio.run(needs_tunnels(chosen.wanted, probes=probes))


async def run_through_hosts(
    chosen: Cluster, argv: list[str], variables: dict[str, str], *, use_v2: bool
) -> int:
    """Run etcdctl as a child process, whose connections go through those to the hosts. Returns its
    exit code."""
    import asyncio

    from etcdpilot.backups.source_member import choose_source
    from etcdpilot.observing.members.member_status import reconsider_avoided

    async with chosen.open() as context:
        await reconsider_avoided(context.connection)
        avoided, members = context.connection.avoided, context.wanted.members
        members = tuple(each for each in members if each.name not in avoided) or members
        if takes_one_endpoint(argv[1:]):
            members = (context.wanted.member(await choose_source(context.connection)),)
        urls = [
            tunnelled_url(url, context.hosts.routes.tunnels.get(member.name, forwarded_port(url)))
            for member in members
            for url in first_client_url(member)
        ]
        if context.hosts.routes.tunnels or context.wanted.pods:
            require_loopback_named(chosen)
        state = chosen.state.absolute() if chosen.wanted.encrypted else None
        settings = leave_to_user(
            client_environment(
                EtcdctlConnection(tuple(urls), state), chosen.wanted.version, use_v2=use_v2
            ),
            argv[1:],
        )
        settings |= await root_login(chosen, argv[1:])
        child = await asyncio.create_subprocess_exec(*argv, env={**variables, **settings})
        while True:
            # Ctrl-C reaches both processes. etcdctl handles it, and its exit code is returned.
            with suppress(asyncio.CancelledError):
                return await child.wait()


def first_client_url(member: MemberSpec) -> tuple[str, ...]:
    return member.advertise_client_urls[:1]


def forwarded_port(url: str) -> int | None:
    from etcdpilot.etcd.endpoints import Endpoint
    from etcdpilot.etcd.transport.dialer import near

    there = Endpoint.parse(url)
    return here.port if (here := near(there)) != there else None


def tunnelled_url(url: str, port: int | None) -> str:
    """The URL of a member, or of the port on this machine that is tunnelled to it."""
    return f"{url.partition('://')[0]}://127.0.0.1:{port}" if port is not None else url


def require_loopback_named(chosen: Cluster) -> None:
    """etcdctl only accepts certificates for the name that it connects to, and here that is
    127.0.0.1."""
    tls = chosen.wanted.tls
    if chosen.wanted.encrypted and not tls.loopback_names and "127.0.0.1" not in tls.extra_names:
        raise Refused(
            "etcdctl cannot reach these members from here with their present certificates.",
            why="It would connect to them by 127.0.0.1, which their certificates do not name.",
            remedy=f"Use {mention('kv')} instead, or run etcdctl on one of the hosts.",
            code="REF-026",
        )


def access(chosen: Cluster) -> EtcdctlConnection:
    if chosen.wanted.encrypted:
        need_credentials(chosen, "ctl")
    return EtcdctlConnection(
        chosen.wanted.client_urls, chosen.state.absolute() if chosen.wanted.encrypted else None
    )


def run_etcdctl(chosen: Cluster, arguments: Sequence[str]) -> NoReturn:
    tool = find_etcdctl(chosen.wanted)
    use_v2 = os.environ.get("ETCDCTL_API") == "2"
    if use_v2:
        import asyncio

        require_v2(chosen.wanted, asyncio.run(v2_store(chosen)))
    variables = own_environment()
    sys.stdout.flush()
    if is_out_of_reach(chosen, probes=True):
        import asyncio

        sys.exit(
            asyncio.run(run_through_hosts(chosen, [tool, *arguments], variables, use_v2=use_v2))
        )
    target = replace(access(chosen), endpoints=without_old_members(chosen))
    if takes_one_endpoint(arguments):
        import asyncio

        target = replace(target, endpoints=asyncio.run(best_endpoint(chosen)))
    settings = leave_to_user(
        client_environment(target, chosen.wanted.version, use_v2=use_v2), arguments
    )
    if not chosen.wanted.encrypted or chosen.wanted.adopted is not None:
        import asyncio

        settings |= asyncio.run(root_login(chosen, arguments))
    # The process itself becomes etcdctl: its input, output and exit code are etcdctl's own.
    os.execve(tool, [tool, *arguments], {**variables, **settings})
