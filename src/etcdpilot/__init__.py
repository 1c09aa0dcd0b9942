"""Builds, secures, operates and recovers highly available etcd clusters from one cluster file, and
reaches them from Python:

    async with etcdpilot.connect() as etcd:
        await etcd.put("a", "1")

Everything that programs of others may use is listed in `__all__`.
"""

__version__ = "0.2.0"

# Each name is loaded when it is first used: this import costs next to nothing. (Type checkers take
# any TYPE_CHECKING for true; the one of `typing` would have to be imported.)
_PLACES = {
    "Client": "etcd.asyncio_client",
    "SyncClient": "etcd.sync_client",
    "connect": "etcd.client_factory",
    "connect_sync": "etcd.client_factory",
    "Tls": "etcd.transport.channels",
    "EtcdError": "etcd.call_errors",
    "Unavailable": "etcd.call_errors",
    "UnknownOutcome": "etcd.call_errors",
    "Rejected": "etcd.call_errors",
    "NotFound": "etcd.call_errors",
    "Denied": "etcd.call_errors",
    "Compacted": "etcd.call_errors",
    "Lost": "etcd.call_errors",
    "If": "etcd.api.txn",
    "Get": "etcd.api.txn",
    "Put": "etcd.api.txn",
    "Delete": "etcd.api.txn",
    "Txn": "etcd.api.txn",
    "SortBy": "etcd.api.txn",
    "Held": "etcd.recipes.claims",
    "Mirror": "etcd.recipes.mirrors",
    "KeyValue": "libs.key_value",
    "EventType": "model.etcd.answers",
    "WatchEvent": "model.etcd.answers",
    "WatchProgress": "model.etcd.answers",
    "Watcher": "etcd.api.watch",
    "SyncWatcher": "etcd.sync_client",
    "SyncMirror": "etcd.sync_client",
    "KeptLease": "etcd.api.leases",
    "Endpoint": "etcd.endpoints",
    "OutOfSpace": "etcd.call_errors",
    "Header": "model.etcd.answers",
    "RangeResult": "model.etcd.answers",
    "PutResult": "model.etcd.answers",
    "DeleteResult": "model.etcd.answers",
    "TxnResult": "model.etcd.answers",
    "LeaseTimeToLive": "model.etcd.answers",
    "MemberEntry": "model.etcd.answers",
    "MemberList": "model.etcd.answers",
    "MemberAdded": "model.etcd.answers",
    "MemberStatus": "model.etcd.answers",
    "Alarm": "model.etcd.answers",
    "AlarmType": "model.etcd.answers",
    "HashOfKeys": "model.etcd.answers",
    "AuthStatus": "model.etcd.answers",
    "Access": "model.etcd.answers",
    "Permission": "model.etcd.answers",
    "Lease": "model.etcd.answers",
}

TYPE_CHECKING = False
if TYPE_CHECKING:
    from etcdpilot.etcd.api.leases import KeptLease as KeptLease
    from etcdpilot.etcd.api.txn import Delete as Delete
    from etcdpilot.etcd.api.txn import Get as Get
    from etcdpilot.etcd.api.txn import If as If
    from etcdpilot.etcd.api.txn import Put as Put
    from etcdpilot.etcd.api.txn import SortBy as SortBy
    from etcdpilot.etcd.api.txn import Txn as Txn
    from etcdpilot.etcd.api.watch import Watcher as Watcher
    from etcdpilot.etcd.asyncio_client import Client as Client
    from etcdpilot.etcd.call_errors import Compacted as Compacted
    from etcdpilot.etcd.call_errors import Denied as Denied
    from etcdpilot.etcd.call_errors import EtcdError as EtcdError
    from etcdpilot.etcd.call_errors import Lost as Lost
    from etcdpilot.etcd.call_errors import NotFound as NotFound
    from etcdpilot.etcd.call_errors import OutOfSpace as OutOfSpace
    from etcdpilot.etcd.call_errors import Rejected as Rejected
    from etcdpilot.etcd.call_errors import Unavailable as Unavailable
    from etcdpilot.etcd.call_errors import UnknownOutcome as UnknownOutcome
    from etcdpilot.etcd.client_factory import connect as connect
    from etcdpilot.etcd.client_factory import connect_sync as connect_sync
    from etcdpilot.etcd.endpoints import Endpoint as Endpoint
    from etcdpilot.etcd.recipes.claims import Held as Held
    from etcdpilot.etcd.recipes.mirrors import Mirror as Mirror
    from etcdpilot.etcd.sync_client import SyncClient as SyncClient
    from etcdpilot.etcd.sync_client import SyncMirror as SyncMirror
    from etcdpilot.etcd.sync_client import SyncWatcher as SyncWatcher
    from etcdpilot.etcd.transport.channels import Tls as Tls
    from etcdpilot.libs.key_value import KeyValue as KeyValue
    from etcdpilot.model.etcd.answers import Access as Access
    from etcdpilot.model.etcd.answers import Alarm as Alarm
    from etcdpilot.model.etcd.answers import AlarmType as AlarmType
    from etcdpilot.model.etcd.answers import AuthStatus as AuthStatus
    from etcdpilot.model.etcd.answers import DeleteResult as DeleteResult
    from etcdpilot.model.etcd.answers import EventType as EventType
    from etcdpilot.model.etcd.answers import HashOfKeys as HashOfKeys
    from etcdpilot.model.etcd.answers import Header as Header
    from etcdpilot.model.etcd.answers import Lease as Lease
    from etcdpilot.model.etcd.answers import LeaseTimeToLive as LeaseTimeToLive
    from etcdpilot.model.etcd.answers import MemberAdded as MemberAdded
    from etcdpilot.model.etcd.answers import MemberEntry as MemberEntry
    from etcdpilot.model.etcd.answers import MemberList as MemberList
    from etcdpilot.model.etcd.answers import MemberStatus as MemberStatus
    from etcdpilot.model.etcd.answers import Permission as Permission
    from etcdpilot.model.etcd.answers import PutResult as PutResult
    from etcdpilot.model.etcd.answers import RangeResult as RangeResult
    from etcdpilot.model.etcd.answers import TxnResult as TxnResult
    from etcdpilot.model.etcd.answers import WatchEvent as WatchEvent
    from etcdpilot.model.etcd.answers import WatchProgress as WatchProgress

__all__ = [*_PLACES, "__version__"]

if not TYPE_CHECKING:

    def __getattr__(name):
        from importlib import import_module

        if name not in _PLACES:
            raise import_module("etcdpilot.etcd.other_names").no_name("etcdpilot", name)
        found = getattr(import_module(f"etcdpilot.{_PLACES[name]}"), name)
        globals()[name] = found
        return found

    class _OtherModules:
        """Python asks this for modules that it has not found. If people often guess the name, such
        as `etcdpilot.client`, the error says what to write instead."""

        @staticmethod
        def find_spec(name, path=None, target=None):
            package, _, module = name.rpartition(".")
            if package == __name__:
                from etcdpilot.etcd.other_names import no_name

                error = no_name(package, module)
                if isinstance(error, ImportError):
                    raise ModuleNotFoundError(error.msg, name=name)

    import sys

    sys.meta_path.append(_OtherModules)
    del sys

    def __dir__():
        return sorted({*globals(), *_PLACES})
