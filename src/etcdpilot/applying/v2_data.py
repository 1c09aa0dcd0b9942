"""Looks for data of the v2 API, with which etcd 3.6 does not start, and deletes it."""

from copy import replace
from typing import TYPE_CHECKING

from etcdpilot.drivers.driver_registry import driver_of
from etcdpilot.files.atomic_writes import write_private
from etcdpilot.files.permissions import make_private_directory
from etcdpilot.hosts.cluster_hosts import ClusterHosts
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.etcd.v2_summary import digest_of
from etcdpilot.model.knowledge import Absent, Known, Unknown
from etcdpilot.model.sentences import quoted
from etcdpilot.model.spec.cluster_spec import ClusterSpec, Directory
from etcdpilot.model.state.restore_record import Restore
from etcdpilot.model.steps.release_steps import DropV2Store
from etcdpilot.observing.clock import Clock
from etcdpilot.state.restores import has_switched, note_restore

if TYPE_CHECKING:
    from etcdpilot.applying.context import StepContext

READS = 5  # of a log that is being written
REPORTED = 500  # keys between two lines of progress


async def v2_data_of(
    name: str, wanted: ClusterSpec, hosts: ClusterHosts, clock: Clock
) -> Known[str] | Absent:
    """ClusterFailed if the files of the member cannot be checked."""
    why = ""
    for _ in range(READS):
        found = await driver_of(wanted, name, hosts).v2_data()
        if not isinstance(found, Unknown):
            return found
        why = found.why
        await clock.sleep(0.2)
    raise ClusterFailed(
        f"Could not check whether {name} has data of the v2 API. etcd 3.6 would not start with it.",
        why=why,
        remedy="Install all binaries of the release that runs there (etcd, etcdctl, etcdutl), then run this again.",
    )


async def require_no_v2_data(
    name: str, wanted: ClusterSpec, hosts: ClusterHosts, clock: Clock, first: Advice = ""
) -> None:
    """`first`: what to do before options can be changed."""
    found = await v2_data_of(name, wanted, hosts, clock)
    if isinstance(found, Absent):
        return
    directory = wanted.source.path if isinstance(wanted.source, Directory) else None
    raise ClusterFailed(
        f"{name} still has data of the v2 API. etcd 3.6 would not start with it.",
        why=f"etcdutl: {found.value}.",
        remedy=Remedy(
            first,
            "Set `enable-v2: true` under etcd.options in the cluster file, so that the v2 keys can be read. Then the "
            "upgrade says how to move them:",
            Command("apply"),
            Command("upgrade {}", wanted.version).option("--etcd-dir", directory),
        ),
    )


async def keep_v2_keys(restore: Restore, context: StepContext) -> None:
    """The restored cluster has none. They can be read only while a member serves clients."""
    from etcdpilot.backups.v2_backups import export_v2

    if has_switched(context.state, restore):  # a lost member that is back has older ones
        return
    export = await export_v2(context.connection, context.wanted, context.hosts)
    if export.copy is not None and export.copy.keys:
        file = (context.state.backups / f"v2-keys-before-{restore.cluster_id}.jsonl").absolute()
        make_private_directory(file.parent, "The directory for backups")
        write_private(file, export.content)
        note_restore(context.state, replace(restore, v2_before=str(file)))


async def drop_v2_store(step: DropV2Store, context: StepContext) -> None:
    """Each key is deleted only if it is unchanged, and each directory only if it is empty. So a
    client that still writes loses nothing."""
    from etcdpilot.observing.keys.v2_store_reader import hidden_on_hosts, read_v2_store, v2_client

    connection = context.connection
    content = await read_v2_store(connection, hidden_on_hosts(context.wanted, context.hosts))
    if content is None or digest_of(content) != step.digest:
        raise still_in_use("Its content has changed since it was verified. Nothing was deleted.")
    async with v2_client(connection, content.member) as client:
        for number, node in enumerate(reversed(content.nodes), 1):
            if not await client.delete(node):
                raise still_in_use(f"{quoted(node.key)} has changed meanwhile, and was kept.")
            if number % REPORTED == 0:
                context.show_wait(f"{number} of {len(content.nodes)} are deleted")
        if content.logins is not None:
            await client.delete_logins(content.logins)


def still_in_use(why: str) -> ClusterFailed:
    return ClusterFailed(
        "The v2 store is still in use.",
        why=why,
        remedy="Stop the clients that write through the v2 API. Then run the same command again.",
    )
