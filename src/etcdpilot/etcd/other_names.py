"""Names that etcdctl and other clients use, and what to write instead. Errors show them."""

from __future__ import annotations

import functools
from collections.abc import Callable
from typing import Any, cast

CLIENT = {
    "aclose": "await client.close()",
    "add_member": "client.cluster.add(PEER_URLS)",
    "add_watch_callback": "async for event in client.watch(KEY)",
    "add_watch_prefix_callback": "async for event in client.watch(PREFIX, prefix=True)",
    "campaign": "async with client.lead(NAME, VALUE)",
    "cancel_watch": "the watch's aclose(), or the end of its `async with`",
    "create_alarm": "client.maintenance.activate_alarm(ALARM)",
    "defragment": "client.at(ENDPOINT).maintenance.defragment()",
    "delete_prefix": "client.delete(PREFIX, prefix=True)",
    "disarm_alarm": "client.maintenance.disarm()",
    "elect": "async with client.lead(NAME, VALUE)",
    "election": "async with client.lead(NAME, VALUE)",
    "exists": "await client.get(KEY) is not None",
    "get_all": "client.scan()",
    "get_all_response": 'client.range("", prefix=True)',
    "get_lease_info": "client.leases.time_to_live(LEASE)",
    "get_prefix": "client.scan(PREFIX)",
    "get_prefix_response": "client.range(PREFIX, prefix=True)",
    "get_range": "client.scan(START, range_end=END)",
    "get_response": "client.range(KEY)",
    "hash": "client.at(ENDPOINT).maintenance.hash()",
    "keys": "client.scan(keys_only=True)",
    "kv": "client.put(KEY, VALUE), without `kv`",
    "lease": "async with client.leases.keep(SECONDS), or client.leases.grant(SECONDS)",
    "list_alarms": "client.maintenance.alarms()",
    "members": "client.cluster.list()",
    "observe": "async for leader in client.leaders(NAME)",
    "put_if_not_exists": "client.create(KEY, VALUE)",
    "refresh_lease": "async with client.leases.keep(SECONDS), which renews it",
    "remove_member": "client.cluster.remove(MEMBER_ID)",
    "resign": "the end of `async with client.lead(NAME, VALUE)`",
    "revoke_lease": "client.leases.revoke(LEASE)",
    "set": "client.put(KEY, VALUE)",
    "snapshot": "client.at(ENDPOINT).maintenance.snapshot()",
    "status": "client.maintenance.status(), or client.at(ENDPOINT).maintenance.status()",
    "transaction": "client.txn([If.missing(KEY)], [Put(KEY, VALUE)])",
    "transactions": "etcdpilot.If, Get, Put and Delete",
    "update_member": "client.cluster.update(MEMBER_ID, PEER_URLS)",
    "watch_once": "await anext(client.watch(KEY))",
    "watch_prefix": "client.watch(PREFIX, prefix=True)",
    "watch_prefix_once": "await anext(client.watch(PREFIX, prefix=True))",
}
AUTH = {
    "auth_disable": "client.auth.disable()",
    "auth_enable": "client.auth.enable()",
    "authenticate": "etcdpilot.Client(ENDPOINTS, user=NAME, password=PASSWORD)",
    "role_add": "client.auth.add_role(NAME)",
    "role_delete": "client.auth.delete_role(NAME)",
    "role_get": "client.auth.permissions_of(ROLE)",
    "role_grant_permission": "client.auth.permit(ROLE, 'read', KEY)",
    "role_list": "client.auth.roles()",
    "role_revoke_permission": "client.auth.forbid(ROLE, KEY)",
    "user_add": "client.auth.add_user(NAME, PASSWORD)",
    "user_change_password": "client.auth.change_password(NAME, PASSWORD)",
    "user_delete": "client.auth.delete_user(NAME)",
    "user_get": "client.auth.roles_of(USER)",
    "user_grant_role": "client.auth.grant_role(USER, ROLE)",
    "user_list": "client.auth.users()",
    "user_revoke_role": "client.auth.revoke_role(USER, ROLE)",
}
CLUSTER = {
    "member_add": "client.cluster.add(PEER_URLS)",
    "member_list": "client.cluster.list()",
    "member_promote": "client.cluster.promote(MEMBER_ID)",
    "member_remove": "client.cluster.remove(MEMBER_ID)",
    "member_update": "client.cluster.update(MEMBER_ID, PEER_URLS)",
    "members": "client.cluster.list()",
}
LEASES = {
    "keep_alive": "async with client.leases.keep(SECONDS)",
    "keepalive": "async with client.leases.keep(SECONDS)",
    "ttl": "client.leases.time_to_live(LEASE)",
}
ENTERED = "async with client.lock(NAME), or AsyncExitStack().enter_async_context(client.lock(NAME))"
PARTS = {
    "Auth": AUTH,
    "Client": CLIENT,
    "ClusterService": CLUSTER,
    "Kv": CLIENT,
    "Leases": LEASES,
    "Lock": {"acquire": ENTERED, "release": ENTERED},
    "SyncAuth": AUTH,
    "SyncClient": CLIENT,
    "SyncCluster": CLUSTER,
    "SyncLeases": LEASES,
    "SyncLock": dict.fromkeys(("acquire", "release"), "with client.lock(NAME)"),
}

CLIENT_IMPORT = "from etcdpilot import Client"
LOCK, LEAD = "async with client.lock(NAME)", "async with client.lead(NAME, VALUE)"
MODULES = {
    ("etcdpilot", "AsyncClient"): CLIENT_IMPORT,
    ("etcdpilot", "BlockingClient"): "from etcdpilot import SyncClient",
    ("etcdpilot", "Compare"): "from etcdpilot import If",
    ("etcdpilot", "Election"): LEAD,
    ("etcdpilot", "Etcd"): CLIENT_IMPORT,
    ("etcdpilot", "EtcdClient"): CLIENT_IMPORT,
    ("etcdpilot", "LocalCluster"): "from etcdpilot.testing import LocalCluster",
    ("etcdpilot", "Lock"): LOCK,
    ("etcdpilot", "TLS"): "from etcdpilot import Tls",
    ("etcdpilot", "Watch"): "async for event in client.watch(KEY)",
    ("etcdpilot", "client"): "etcdpilot.connect()",
    ("etcdpilot", "errors"): "from etcdpilot import EtcdError",
    ("etcdpilot", "exceptions"): "from etcdpilot import EtcdError",
    ("etcdpilot", "lock"): LOCK,
    ("etcdpilot", "stores"): LOCK,  # once had a module `lock`
    ("etcdpilot", "watch"): "async for event in client.watch(KEY)",
    ("etcdpilot.etcd", "Etcd"): CLIENT_IMPORT,
    ("etcdpilot.etcd", "EtcdClient"): CLIENT_IMPORT,
    ("etcdpilot.etcd.core_client", "Client"): CLIENT_IMPORT,
    ("etcdpilot.etcd.core_client", "EtcdClient"): CLIENT_IMPORT,
    ("etcdpilot.etcd.api.leases", "keep_alive"): "async with client.leases.keep(SECONDS)",
    ("etcdpilot.etcd.api.watch", "Watch"): "async for event in client.watch(KEY)",
    ("etcdpilot.etcd.api.watch", "watch"): "async for event in client.watch(KEY)",
    ("etcdpilot.testing", "etcd"): "def test_something(etcd), without an import",
    ("etcdpilot.testing", "etcd_cluster"): "def test_something(etcd_cluster), without an import",
    ("etcdpilot.testing", "new_etcd_cluster"): "def test_it(new_etcd_cluster), without an import",
}


ARGUMENTS = {
    ("__init__", "host"): 'endpoints="http://HOST:2379", or a list of such URLs',
    ("__init__", "port"): 'endpoints="http://HOST:PORT"',
    ("__init__", "ca_cert"): "tls=Tls.from_files(CA, CERTIFICATE, KEY)",
    ("lead", "timeout"): "lead(NAME, wait=SECONDS)",
    ("lock", "timeout"): "lock(NAME, wait=SECONDS)",
    ("get", "prefix"): "client.scan(PREFIX), or client.range(PREFIX, prefix=True)",
    ("get", "range_end"): "client.scan(START, range_end=END)",
    ("put", "prev_kv"): "put(KEY, VALUE, previous=True)",
    (
        "put",
        "ttl",
    ): "put(KEY, VALUE, lease=LEASE) with a lease of client.leases, or client.register(KEY, VALUE)",
}


def no_argument(method: str, name: str) -> TypeError:
    call = ARGUMENTS.get((method, name))
    text = f"{method}() got an unexpected keyword argument {name!r}"
    return TypeError(text + (f". Use: {call}" if call else ""))


def with_hints[Method: Callable[..., Any]](method: Method) -> Method:
    """Answer the ARGUMENTS of other clients, even if a required argument is missing too."""

    @functools.wraps(method)
    def checked(*arguments: Any, **named: Any) -> Any:
        for name in named:
            if (method.__name__, name) in ARGUMENTS:
                raise no_argument(method.__name__, name)
        return method(*arguments, **named)

    return cast("Method", checked)


def no_attribute(thing: object, name: str) -> AttributeError:
    """The error for `client.NAME`. Python adds names that are spelled alike."""
    kind = type(thing).__name__
    call = PARTS.get(kind, {}).get(name)
    if call is not None and kind.startswith("Sync"):
        call = call.replace("async ", "").replace("await ", "").replace("aclose", "close")
        call = call.replace("anext(", "next(").replace("etcdpilot.Client(", "etcdpilot.SyncClient(")
    text = f"{kind!r} object has no attribute {name!r}" + (f". Use: {call}" if call else "")
    return AttributeError(text, name=name, obj=thing)


def no_name(module: str, name: str) -> Exception:
    """The error for `from MODULE import NAME`."""
    if call := MODULES.get((module, name)):
        return ImportError(f"{module} has no {name!r}. Use: {call}")
    return AttributeError(f"module {module!r} has no attribute {name!r}")
