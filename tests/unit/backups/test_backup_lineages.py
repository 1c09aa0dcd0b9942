"""Clusters with one name share a store. A model that knows who wrote each file, and which ones were
damaged, says what may be deleted."""

from __future__ import annotations

import hashlib
import random
from copy import replace
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest

from etcdpilot.backups.catalogue import StoredBackups, manifest_bytes
from etcdpilot.backups.directory_store import DirectoryStore
from etcdpilot.backups.keyring import Keyring
from etcdpilot.backups.lineage import Attribution, Lineage, UnclearLineage
from etcdpilot.backups.verification import NoBackup, backup_named
from etcdpilot.console.results.backup_output import backups_text
from etcdpilot.libs.snapshot.snapshot_values import Manifest, RetentionPolicy
from etcdpilot.model.spec.backup_settings import BackupKeys, StoreSpec
from etcdpilot.state.directory import LockedState, StateFolder
from etcdpilot.state.records import IDENTITY, LINEAGE_SUFFIX, Identity
from etcdpilot.state.restores import note_former
from etcdpilot.state.sealed_copy import new_key
from etcdpilot.workflows.backup.prune import prune
from etcdpilot.workflows.change.state_in_backups import renew_state_copy
from lab.support.extent import LONG, in_turn
from tests.unit.backups.sample_manifest import MANIFEST

START = datetime(2024, 1, 1, tzinfo=UTC)
ACTIONS = ("save",) * 5 + ("prune", "prune", "restore", "lose", "damage", "renew")


@pytest.mark.parametrize("lineage", ["", "2"])
def test_a_successor_is_told_from_a_restore_although_older_backups_name_no_lineage(lineage):
    def require_one(revision):
        lost = replace(MANIFEST, cluster_id=1, lineage="", taken_at=START)
        later = replace(
            lost, cluster_id=2, lineage=lineage, revision=revision, taken_at=START + timedelta(1)
        )
        Attribution.of(Lineage(), (lost, later)).require_one({"1", "2"}, ())

    require_one(2_000_000_000)
    with pytest.raises(UnclearLineage):
        require_one(1)


class Owner:
    """A cluster. `written` has the names of its backups, and `sound` those that are intact."""

    def __init__(self, folder, draw):
        self.draw, self.written, self.sound = draw, [], set()
        self.state = LockedState(StateFolder(folder / f"{draw.getrandbits(32)}"), "test")
        self.store = DirectoryStore(folder / "store", Keyring(state=self.state))
        self.has_token = draw.random() < 0.5
        self.take_id(7 if self.has_token else draw.getrandbits(64))
        if self.has_token:
            self.state.write(LINEAGE_SUFFIX, f"-{draw.getrandbits(32):08x}")

    def take_id(self, number):
        self.id = number
        self.state.write(IDENTITY, Identity("prod", "token", f"{number:x}", (), formed=True))

    def save(self, now):
        content = self.draw.randbytes(8)
        digest = hashlib.sha256(content).hexdigest()
        manifest = Manifest("prod", "a", 1, 0, 0, 8, digest, now, self.id, scheduled=True)
        if self.has_token or self.draw.random() < 0.7:  # earlier releases name no lineage
            manifest = replace(manifest, lineage=Lineage.of(self.state).name_for(self.id))
        (self.store.root / manifest.snapshot_name).write_bytes(content)
        (self.store.root / manifest.state_name).write_bytes(content)
        (self.store.root / manifest.manifest_name).write_bytes(manifest_bytes(manifest))
        self.written.append(manifest.name)
        self.sound.add(manifest.name)

    async def renew(self):
        stores, public = (StoreSpec(self.store.url, ()),), new_key()[1]
        backup = SimpleNamespace(stores=stores, copy=None, keys=BackupKeys(), recovery_key=public)
        await renew_state_copy(SimpleNamespace(name="prod", backup=backup, pods=None), self.state)

    async def prune(self):
        last, every = self.draw.randint(1, 2), self.draw.random() < 0.5
        policy = RetentionPolicy(last)
        await prune(self.store, "prod", policy, self.state.root, delete=True, every=every)
        sound = sorted(self.sound)
        left = [name for name in sound if (self.store.root / f"{name}.db").exists()]
        assert left[-1:] == sound[-1:]
        assert len(left) <= last

    async def latest(self):
        try:
            return [(await backup_named("latest", self.store, "prod"))[0]]
        except UnclearLineage, NoBackup:
            return []


@pytest.mark.parametrize("seed", in_turn(range(40)) if LONG else range(3))
async def test_a_cluster_touches_only_its_own_files_and_keeps_its_last_sound_backup(tmp_path, seed):
    draw, folder = random.Random(seed), tmp_path / "store" / "prod"
    folder.mkdir(parents=True)
    owners = [Owner(tmp_path, draw) for _ in range(2)]

    def files():
        return {f"prod/{path.name}": path.read_bytes() for path in folder.iterdir()}

    for step in range(40):
        owner, now, before = draw.choice(owners), START + timedelta(hours=step), files()
        match action := draw.choice(ACTIONS):
            case "save":
                owner.save(now)
            case "restore":
                note_former(owner.state, owner.state.identity(), now.isoformat())
                owner.take_id(draw.getrandbits(64))
            case "lose":
                owners[owners.index(owner)] = Owner(tmp_path, draw)
            case "damage" if owner.written:
                (folder.parent / f"{owner.written[-1]}.db").write_bytes(bytes(8))
                owner.sound = {name for name in owner.sound if f"{name}.db" in before}
                owner.sound.discard(owner.written[-1])
                continue
            case "renew":
                await owner.renew()
                assert len(files()) == len(before) + bool(owner.written)
            case "prune":
                await owner.prune()
        after = files()
        assert all(after[name] == before[name] for name in after.keys() & before.keys())
        assert all(name.startswith(tuple(owner.written)) for name in after.keys() ^ before.keys())
        assert action == "prune" or before.keys() <= after.keys()
        assert await owner.latest() == owner.written[-1:]


async def test_a_restored_copy_does_not_prune_what_the_original_saves_afterwards(tmp_path):
    (tmp_path / "store" / "prod").mkdir(parents=True)
    original = Owner(tmp_path, random.Random(0))
    copy = Owner(tmp_path, random.Random(1))
    copy.state.write(LINEAGE_SUFFIX, original.state.read(LINEAGE_SUFFIX))
    note_former(copy.state, original.state.identity(), START.isoformat())
    copy.take_id(original.id + 1)
    for hours, owner in enumerate((original, original, copy, copy), 1):
        owner.save(START + timedelta(hours=hours))
    await prune(copy.store, "prod", RetentionPolicy(last=1), copy.state.root, delete=True)
    left = {f"prod/{path.stem}" for path in copy.store.root.glob("prod/*.db")}
    assert left == {*original.written, copy.written[-1]}


@pytest.mark.parametrize("lost", ["db", "state"])
async def test_a_backup_stays_if_the_newer_one_lacks_its_snapshot_or_the_state(tmp_path, lost):
    (tmp_path / "store" / "prod").mkdir(parents=True)
    owner = Owner(tmp_path, random.Random(0))
    for hours in range(2):
        owner.save(START + timedelta(hours=hours))
    (owner.store.root / f"{owner.written[-1]}.{lost}").unlink()
    await prune(owner.store, "prod", RetentionPolicy(last=1), owner.state.root, delete=True)
    assert len(list(owner.store.root.glob("prod/*"))) == 5


@pytest.mark.parametrize(
    ("lineage", "hours_later", "requested", "heading"),
    [
        ("a", 1, "", "This cluster after a restore that this state does not know, lineage a"),
        ("a", -1, "", "Another cluster with this name, lineage a"),
        ("b", 1, "", "Another cluster with this name, lineage b"),
        ("b", 1, "b", "This cluster, lineage a"),
    ],
    ids=["a later timeline", "a clone", "a stranger", "with --lineage"],
)
def test_the_list_says_whose_the_other_backups_are(lineage, hours_later, requested, heading):
    own = replace(MANIFEST, cluster_id=0xA, lineage="a", taken_at=START)
    other = replace(
        own, cluster_id=0xB, lineage=lineage, taken_at=START + timedelta(hours=hours_later)
    )
    both = (own, other)
    attribution = replace(Attribution.of(Lineage({"a": None}), both), requested=requested)
    foreign = tuple(each for each in both if not attribution.selects_backup(each))
    stored = StoredBackups((), (), (), (), foreign=foreign, manifests=both, attribution=attribution)
    assert backups_text(stored, "store").splitlines()[0] == f"! {heading}:"
