"""`backup sign` vouches only for what the old key has signed for this cluster."""

from copy import replace
from datetime import UTC, datetime

from etcdpilot.backups.catalogue import list_backups, manifest_bytes
from etcdpilot.backups.directory_store import DirectoryStore
from etcdpilot.backups.keyring import Keyring, Sealing, authenticity_of, signed
from etcdpilot.libs.envelope.signatures import new_signing_key
from etcdpilot.model.spec.backup_settings import BackupKeys
from etcdpilot.state.records import BACKUP_SIGNING, IDENTITY, Identity, SigningKey
from etcdpilot.workflows.backup.new_signer import sign_files
from tests.support.states import writing
from tests.unit.backups.sample_manifest import MANIFEST


async def test_changed_unsigned_and_foreign_manifests_are_not_signed(tmp_path):
    old, new, other = (SigningKey(*new_signing_key(), datetime.now(UTC)) for _ in range(3))
    state = writing(tmp_path)
    state.write(IDENTITY, Identity(MANIFEST.cluster, "token", "7", (), formed=True))
    state.write(BACKUP_SIGNING, new)
    store = DirectoryStore(tmp_path / "store", Keyring(state=state))
    manifests = [
        signed(replace(MANIFEST, revision=number, cluster_id=cluster), Sealing(signer=key))
        for number, (cluster, key) in enumerate(((7, old), (8, old), (7, other), (7, None)), 1)
    ]
    for each in (*manifests, replace(manifests[0], revision=9)):
        await store.put(each.manifest_name, manifest_bytes(each))
    former = Keyring(BackupKeys(signed_by=(old.public,)))
    assert [await sign_files(store, MANIFEST.cluster, former) for _ in range(2)] == [1, 0]
    stored = (await list_backups(store, MANIFEST.cluster)).manifests
    assert [x.revision for x in stored if authenticity_of(x, store.keyring).is_proven] == [1]
