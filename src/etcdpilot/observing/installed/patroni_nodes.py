"""Reads the role and the WAL position of PostgreSQL on the hosts of Patroni.

Patroni's REST API knows them best. But it does not listen if Patroni has started without etcd, or
is stopped. So PostgreSQL's control file is read too.
"""

import asyncio
from collections.abc import Collection, Sequence

from etcdpilot.hosts.consumer_host import open_consumer
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.json_values import parse_object
from etcdpilot.model.spec.consumers import ConsumerSpec
from etcdpilot.model.state.owed_restarts import PatroniCluster, PatroniNode, UnreadHost
from etcdpilot.rendering.consumer_settings import at, patroni_identity
from etcdpilot.rendering.patroni_commands import node_command

LOOK_SECONDS = 15.0  # a host that is gone must not prolong an outage
PRIMARY_ROLES = ("primary", "master")
PRIMARY_STATES = ("in production", "shutting down", "shut down", "in crash recovery")


async def look_at_patroni(consumers: Sequence[ConsumerSpec]) -> list[PatroniNode | UnreadHost]:
    """Read all these hosts at once. One without a settings file has no Patroni, and is left out."""
    nodes = await asyncio.gather(*map(look_at_node, consumers))
    return [node for node in nodes if node is not None]


def clusters_of(
    hosts: Collection[PatroniNode | UnreadHost], consumers: Sequence[ConsumerSpec]
) -> list[PatroniCluster]:
    """Group the nodes by their leader key.

    A host that was not read counts for the clusters of the other hosts of its consumer. If none of
    these was read, it counts for all.
    """
    program_of = {each.title: each.name for each in consumers}
    nodes = [each for each in hosts if isinstance(each, PatroniNode)]
    unread = [each for each in hosts if isinstance(each, UnreadHost)]
    placed = {program_of[node.consumer] for node in nodes}
    clusters = []
    for prefix in dict.fromkeys(node.prefix for node in nodes):
        own = tuple(node for node in nodes if node.prefix == prefix)
        programs = tuple(dict.fromkeys(program_of[node.consumer] for node in own))
        elsewhere = placed.difference(programs)
        missing = tuple(each for each in unread if program_of[each.consumer] not in elsewhere)
        clusters.append(PatroniCluster(prefix, programs, own, missing))
    return clusters


async def look_at_node(consumer: ConsumerSpec) -> PatroniNode | UnreadHost | None:
    """Read one host. Return None if it has no settings file."""
    try:
        async with asyncio.timeout(LOOK_SECONDS), open_consumer(consumer) as host:
            files = await host.look((consumer.file,), (consumer.file,))
            if not files:
                return None
            settings = files[0].text
            printed = await host.output_of("reading its role", node_command(consumer, settings))
        return parse_node(consumer, settings, printed)
    except TimeoutError:
        return UnreadHost(
            consumer.title, f"{consumer.title} did not answer within {LOOK_SECONDS:.0f} s."
        )
    except EtcdpilotError as error:
        return UnreadHost(consumer.title, error.summary)
    except ValueError as error:
        return UnreadHost(consumer.title, f"{consumer.title}: {error}.")


def parse_node(consumer: ConsumerSpec, settings: str, printed: str) -> PatroniNode:
    """Parse the output of `node_command`. Raise ValueError if the host's data is unknown."""
    name, prefix = patroni_identity(settings)
    if not (name and prefix):
        raise ValueError(f"{consumer.file} lacks `name` or `scope`")
    pairs = (line.partition(":") for line in printed.splitlines())
    facts = {key: value.strip() for key, _, value in pairs}
    answer = parse_object(facts.get("api", ""))
    state = facts.get("Database cluster state", "")
    is_empty = facts.get("data") == "none" and consumer.can_stop
    if not (state or is_empty or at(answer, "xlog")):
        raise ValueError("Neither Patroni's REST API nor pg_controldata says what data it has")

    is_running = answer.get("state") == "running"
    is_primary = is_running and answer.get("role") in PRIMARY_ROLES
    was_primary = state in PRIMARY_STATES and facts.get("standby") != "yes"
    locations = ("Latest checkpoint location", "Minimum recovery ending location")
    positions = [parse_lsn(facts.get(key, "0/0")) for key in locations]
    for key in ("location", "received_location", "replayed_location"):
        positions.append(number(at(answer, "xlog", key)))
    timelines = ("Latest checkpoint's TimeLineID", "Min recovery ending loc's timeline")
    timeline = max(number(answer.get("timeline")), *(int(facts.get(key, 0)) for key in timelines))
    system_id = facts.get("Database system identifier") or answer.get("database_system_identifier")
    return PatroniNode(
        consumer.title,
        name,
        prefix,
        runs=facts.get("unit") != "inactive" or not consumer.can_stop,
        is_held="stopped by etcdpilot" in facts,
        can_stop=consumer.can_stop,
        is_paused=answer.get("pause") is True,
        leads=is_primary or (is_running and answer.get("role") == "standby_leader"),
        is_writable=is_primary or (was_primary and facts.get("postgres") == "runs"),
        was_primary=is_primary or was_primary,
        timeline=timeline,
        position=max(positions),
        has_replicas=bool(answer.get("replication")),
        system_id=str(system_id or ""),
    )


def parse_lsn(text: str) -> int:
    """Turn a WAL position such as 0/3000148 into bytes."""
    high, _, low = text.partition("/")
    return (int(high, 16) << 32) + int(low, 16)


def number(value: object) -> int:
    return value if isinstance(value, int) else 0
