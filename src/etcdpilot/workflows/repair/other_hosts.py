"""Finds the hosts of members that the user has not named. A rebuild must stop these too."""

import asyncio
from collections.abc import Sequence

from etcdpilot.etcd.cluster_connection import ClientConfig
from etcdpilot.etcd.probe_deadlines import scaled
from etcdpilot.hosts.ssh import SshHost
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.adoptable import hosts_of
from etcdpilot.workflows.members.adopt import logged_in, logins_of
from etcdpilot.workflows.repair.interface import RepairRun

LOGIN_SECONDS = 8.0


def logins_for(unread: Sequence[Sequence[str]], config: ClientConfig) -> list[str]:
    """Take the URLs of each member. A named host that did not answer may have another name."""
    if len(unread) <= len(config.unread_hosts):
        return []
    read = hosts_read(config)
    hosts = [each for each in hosts_of(config.installed, unread) if each not in read]
    tried = dict(config.unread_hosts)
    return [x for x, login in zip(hosts, logins_of(hosts), strict=True) if login.host not in tried]


def hosts_read(config: ClientConfig) -> list[str]:
    return hosts_of(config.installed, [()])


async def add_hosts(hosts: Sequence[str], config: ClientConfig, run: RepairRun) -> None:
    """Let the next looks include those that accept the login. They need SSH to this machine too."""
    own = [] if any(each.host for each in config.installed) else hosts_read(config)
    async with logged_in(logins_of([*own, *hosts]), run.adoption) as opened:
        reasons = await asyncio.gather(*map(why_no_login, opened.values()))
    failures = {host: why for host, why in zip((*own, *hosts), reasons, strict=True) if why}
    for host, why in failures.items():
        run.user.tell(f"Not examined: {host}. {why}")
    reached = tuple(each for each in hosts if each not in failures)
    if reached and not failures.keys() & own:
        run.user.tell(f"Also using {listed(reached)}, because the cluster has members there.")
        run.user.add_hosts((*own, *reached))
    run.has_tried_other_hosts = True


async def why_no_login(host: SshHost) -> str:
    try:
        await asyncio.wait_for(host.shell.open(), scaled(LOGIN_SECONDS))
    except TimeoutError:
        return "It did not answer in time."
    except HostFailed as failed:
        return (failed.why or failed.what).splitlines()[0]
    return ""
