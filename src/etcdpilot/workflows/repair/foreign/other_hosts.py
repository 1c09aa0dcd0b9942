"""Finds the hosts of members that the user has not named. A rebuild must stop these too."""

import asyncio
from collections.abc import Sequence

from etcdpilot.etcd.cluster_connection import ClientConfig
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.hosts.ssh import SshHost
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.logins import HostArgument
from etcdpilot.model.state.adoptable import hosts_of
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.observing.installed.adoptable_members import members_on
from etcdpilot.workflows.members.adopt_cluster import logged_in, logins_of
from etcdpilot.workflows.repair.repair_interface import RepairRun

LOGIN_SECONDS = 8.0


def logins_for(unread: Sequence[Sequence[str]], config: ClientConfig) -> list[str]:
    """Return the SSH logins of members whose hosts were neither read nor tried.

    `unread` has the URLs of each such member. Return none if as many named hosts have failed,
    because those may be the same hosts under other names.
    """
    if len(unread) <= len(config.unread_hosts):
        return []
    read = hosts_read(config)
    hosts = [each for each in hosts_of(config.installed, unread) if each not in read]
    tried = dict(config.unread_hosts)
    return [x for x, login in zip(hosts, logins_of(hosts), strict=True) if login.host not in tried]


def hosts_read(config: ClientConfig) -> list[str]:
    """Return the logins of the hosts on which a member was found."""
    return hosts_of(config.installed, [()])


async def add_hosts(hosts: Sequence[str], config: ClientConfig, run: RepairRun) -> None:
    """Try to log in to these hosts, and let later rounds use those with a member of this cluster.

    If members were so far read only on this machine, it must be reachable by SSH too, or no host is
    added. The user is told why a host is not used.
    """
    own = [] if any(member.host for member in config.installed) else hosts_read(config)
    async with logged_in(logins_of([*own, *hosts]), run.adoption) as opened:
        reasons = await asyncio.gather(*(why_not_used(*each, config) for each in opened.items()))
    failures = {host: why for host, why in zip((*own, *hosts), reasons, strict=True) if why}
    for host, why in failures.items():
        run.user.tell(f"Not used: {host}. {why}")
    reached = tuple(each for each in hosts if each not in failures)
    if reached and not failures.keys() & own:
        run.user.tell(f"Also using {listed(reached)}, because the cluster has members there.")
        run.user.add_hosts((*own, *reached))
    run.has_tried_other_hosts = True


async def why_not_used(login: HostArgument, host: SshHost, config: ClientConfig) -> str:
    """Return why a host is of no use to the repair, or "" if it has a member of this cluster."""
    try:
        await asyncio.wait_for(host.shell.open(), scaled(LOGIN_SECONDS))
        members = await members_on(host, login)
    except ValueError:
        return "The options of its etcd cannot be read."
    except TimeoutError:
        return "It did not answer in time."
    except HostFailed as failed:
        return (failed.why or failed.what).splitlines()[0]
    for member in members:
        if any(were_founded_together(member, known) for known in config.installed):
            return ""
    return "No etcd there is configured for this cluster. If it has a member, add it to --host."


def were_founded_together(one: InstalledMember, other: InstalledMember) -> bool:
    """Tell whether two members are configured for one cluster, by `initial-cluster` and its token.

    An address proves nothing: the host of a lost member may serve another cluster now. A member
    that has joined later names the earlier ones, although these do not name it.
    """
    tokens = {each.options.get("initial-cluster-token", "") for each in (one, other)} - {""}
    own, others = (set(each.urls("initial-cluster")) for each in (one, other))
    names_other = any(each.partition("=")[0] == other.name for each in own & others)
    return len(tokens) < 2 and bool(names_other or (own and own <= others))
