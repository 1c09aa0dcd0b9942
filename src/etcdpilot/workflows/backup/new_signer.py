"""Signs backups and recorded changes again, so that an exposed signer can lose its trust."""

import asyncio
from contextlib import suppress
from datetime import UTC, datetime

from etcdpilot.backups.catalogue import list_backups, manifest_bytes
from etcdpilot.backups.keyring import Keyring, authenticity_of, signed
from etcdpilot.backups.lineage import Lineage
from etcdpilot.backups.store_interface import NotThere, SnapshotStore, files_in
from etcdpilot.backups.stream.chains import content_of
from etcdpilot.backups.stream.segments import BadSegment, SegmentKeys, folder_of_chains, parsed
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.reports.known_backups import FORK_ADVICE
from etcdpilot.model.spec.backup_settings import BackupKeys
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.lock import locked
from etcdpilot.state.shared_store import REMEMBERED_SECONDS
from etcdpilot.workflows.change.state_in_backups import renew_state_copy
from etcdpilot.workflows.context.backup_stores import stores_of
from etcdpilot.workflows.context.cluster import Cluster


async def sign_again(cluster: Cluster, former: str) -> tuple[int, str]:
    """Return the number of files in both stores that were signed, and the present signer."""
    wanted, state = cluster.wanted, StateFolder(cluster.state)
    if any(end.may_run for end in Lineage.of(state).ends):
        raise Refused(
            "The cluster from which this one was restored may still need its backups as they are.",
            remedy=FORK_ADVICE,
            code="BAK-020",
        )
    signer = Keyring.of(wanted, state).sealing().signer
    if signer is None or signer.public == former:
        raise SpecError(f"The state of {wanted.name} has no other key that signs backups.")
    if wanted.state is not None:
        await asyncio.sleep(REMEMBERED_SECONDS + 1)  # until a recorder has the new key too
    count = 0
    for store in stores_of(wanted, state.root):
        count += await sign_files(store, wanted.name, Keyring(BackupKeys(signed_by=(former,))))
    if wanted.backup and wanted.backup.recovery_key:
        with locked(state, "backup sign", datetime.now(UTC)) as held:
            await renew_state_copy(wanted, held)
    return count, signer.public


async def sign_files(store: SnapshotStore, cluster: str, former: Keyring) -> int:
    """Replace only right signatures, and only in this cluster's files. A segment's digest does
    not cover its signature, so chains stay linked."""
    keys, own, count = SegmentKeys(store.keyring), Lineage.of(store.keyring.state), 0
    for manifest in (await list_backups(store, cluster)).manifests:
        if own.owns(manifest) and authenticity_of(manifest, former).is_proven:
            content = manifest_bytes(signed(manifest, keys.sealing))
            await store.replace(manifest.manifest_name, content)
            count += 1
    for file in await files_in(store, folder_of_chains(cluster)):
        with suppress(BadSegment, NotThere):
            content = await content_of(store, file.name)
            segment = parsed(file.name, content, SegmentKeys(former))
            if own.includes(
                segment.head.cluster_id, segment.head.last, segment.head.marks[0].asked
            ):
                old, new = segment.signature.encode(), keys.sign(segment.digest).encode()
                await store.replace(file.name, content.replace(old, new, 1))
                count += 1
    return count
