"""Reads and changes Patroni's keys in etcd. patronictl could not, while Patroni is stopped."""

import json
from typing import Any

from etcdpilot.applying.context import StepContext
from etcdpilot.etcd.api.txn import Delete, If, Put
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.json_values import parse_object
from etcdpilot.model.state.owed_restarts import PatroniKeys

# They say who is, or may become, the primary. The new leader writes those that it needs again.
OF_LEADERSHIP = ("leader", "sync", "failover", "failsafe")
ATTEMPTS = 3
SECONDS = 5.0


async def read_keys(prefix: str, context: StepContext) -> PatroniKeys:
    """Read who has the leader key, who is a member, and whether the failover is paused."""
    answer = await context.connection.client().kv.range(f"{prefix}/", prefix=True, timeout=SECONDS)
    keys = {each.key.decode(errors="replace").removeprefix(f"{prefix}/"): each for each in answer}
    leader, config, system = (keys.get(name) for name in ("leader", "config", "initialize"))
    return PatroniKeys(
        leader=leader.value.decode(errors="replace") if leader else "",
        leader_revision=leader.mod_revision if leader else 0,
        members=frozenset(x.removeprefix("members/") for x in keys if x.startswith("members/")),
        has_config=config is not None,
        is_paused=config is not None and is_paused(parse_object(config.value)),
        system_id=system.value.decode(errors="replace") if system else "",
    )


def is_paused(config: dict[str, Any]) -> bool:
    """Patroni reads this value as PostgreSQL would, so a text such as `off` is false."""
    return str(config.get("pause")).lower() in (
        "true",
        "tru",
        "tr",
        "t",
        "yes",
        "ye",
        "y",
        "on",
        "1",
    )


async def set_pause(prefix: str, context: StepContext, *, paused: bool) -> None:
    """Do what `patronictl pause` or `resume` does. Without a configuration, nothing is written."""
    kv, key = context.connection.client().kv, f"{prefix}/config"
    for _ in range(ATTEMPTS):
        stored = await kv.get(key, timeout=SECONDS)
        config = parse_object(stored.value) if stored else {}
        if stored is None or not config or is_paused(config) == paused:
            return
        config.pop("pause", None)
        if paused:
            config["pause"] = True
        put = Put(key, json.dumps(config, separators=(",", ":")))
        unchanged = If.mod_revision(key, "=", stored.mod_revision)
        if (await kv.txn(unchanged, put, timeout=SECONDS, repeat=True)).succeeded:
            return
    raise ClusterFailed(f"Somebody else keeps changing {key}.", remedy="Run the command again.")


async def delete_leadership(prefix: str, system_id: str, context: StepContext) -> None:
    """Delete the leader key, and those that limit who may take it. Every Patroni must be stopped.

    A backup may be older than the database, whose `system_id` Patroni must find in etcd to start.
    """
    changes: list[Put | Delete] = [Delete(f"{prefix}/{name}") for name in OF_LEADERSHIP]
    if system_id and (await read_keys(prefix, context)).system_id != system_id:
        changes.append(Put(f"{prefix}/initialize", system_id))
    await context.connection.client().kv.txn(then=changes, timeout=SECONDS, repeat=True)


async def lease_age(key: str, context: StepContext) -> int | None:
    """Return at most how many seconds ago the lease of a key was renewed, or None without one."""
    client = context.connection.client()
    stored = await client.kv.get(key, timeout=SECONDS)
    if stored is None or not stored.lease:
        return None
    lease = await client.leases.time_to_live(stored.lease, timeout=SECONDS)
    return lease.granted_ttl - lease.ttl if lease.ttl >= 0 else None
