"""The recorder under faults, and the ways in which other tools lose writes. There is never a silent
gap."""

from __future__ import annotations

import asyncio
import json
import shutil
from copy import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from etcdpilot.backups.keyring import WITHOUT_SIGNATURE, Keyring
from etcdpilot.backups.lineage import REQUESTED
from etcdpilot.backups.stream import change_feed, recorder
from etcdpilot.backups.stream.chain_retention import delete_segments, expired_segments
from etcdpilot.backups.stream.point_in_time import rebuilt
from etcdpilot.backups.stream.recorded_moments import NotRecorded, locate
from etcdpilot.backups.stream.recorder import bytes_for_base
from etcdpilot.backups.stream.segments import packed, parsed
from etcdpilot.backups.verification import backups
from etcdpilot.etcd.api.txn import Put
from etcdpilot.etcd.cluster_connection import ClientConfig
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.libs.envelope.age_keys import new_identity, public_key_of
from etcdpilot.libs.envelope.sealed_streams import WrongKey, unsealed
from etcdpilot.libs.envelope.signatures import new_signing_key
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.snapshot_values import RetentionPolicy
from etcdpilot.libs.snapshot.table_values import Tables
from etcdpilot.libs.snapshot.tables import read_tables
from etcdpilot.model.errors import Refused
from etcdpilot.model.etcd import comparison
from etcdpilot.model.etcd.answers import Header
from etcdpilot.model.moments import PastMoment
from etcdpilot.model.reports.recording_notes import Recording
from etcdpilot.model.spec.backup_settings import BackupKeys, StreamSpec
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import RECORDING, SAVED_CLUSTER
from etcdpilot.workflows.backup.backups import take_backup
from etcdpilot.workflows.backup.prune import prune
from lab.support.local.raw_etcd import Binaries, RawCluster, usual_binaries
from tests.local.stream.helping import Recorded, eventually, open_prod, recorded_cluster

pytestmark = pytest.mark.local
LATEST = PastMoment()
every_line = pytest.mark.parametrize("binaries", usual_binaries(), ids=str)


async def is_exact(site: Recorded, periods: int = 1) -> None:
    keys, notes = await site.keys_at(LATEST)
    assert keys == await site.live()
    assert len(await site.periods()) == periods, site.said
    assert len(site.note.gaps) == periods - 1
    assert "not checked" not in notes


async def tables_at(site: Recorded, moment: PastMoment) -> Tables:
    chains = site.chains
    async with rebuilt(chains, await locate(chains, moment)) as snapshot:
        with BoltFile.open(snapshot.path) as database:
            return read_tables(database)


async def save(site: Recorded) -> str:
    config = ClientConfig(tuple(site.cluster.endpoints))
    async with open_prod(config, site.root) as context:
        return (await take_backup(context, site.store, "", None, scheduled=True)).manifest.name


async def test_it_begins_with_the_newest_snapshot_and_continues_after_a_stop(
    site: Recorded,
) -> None:
    await site.write(5)
    name = await save(site)
    await site.write(5)
    async with site.recording():
        await site.write(5)
    await site.write(5)
    async with site.recording():
        await site.write(5)
    await is_exact(site)
    assert [each.name for each in (await backups(site.store, "prod")).backups] == [name]
    for revision in range(6, 27):
        assert (await site.keys_at(PastMoment(revision=revision)))[0] == await site.live(revision)


async def test_leases_keep_their_keys_and_ttls_and_none_expires_in_a_rebuild(
    site: Recorded,
) -> None:
    old = await site.client.leases.grant(700)
    await site.client.kv.put("old", "1", lease=old)
    async with site.recording():
        new = await site.client.leases.grant(900, lease_id=-5)
        before = (await site.client.kv.put("new", "1", lease=new)).header.revision
        await site.stored()
        await site.client.leases.revoke(old)
        await site.client.leases.revoke(new)
        later = await site.client.leases.grant(800)
        await site.client.kv.put("later", "1", lease=later)
    moment = PastMoment(revision=before)
    assert (await site.keys_at(moment))[0] == await site.live(before)
    leases = {each.id: each.ttl for each in (await tables_at(site, moment)).leases}
    assert leases == {old.id: 700, -5: 900}
    await is_exact(site)


async def test_a_lease_that_ended_before_it_was_seen_gets_a_short_ttl(site: Recorded) -> None:
    async with site.recording():
        await site.write(1)
    lease = await site.client.leases.grant(5000)
    revision = (await site.client.kv.put("lock", "1", lease=lease)).header.revision
    await site.client.leases.revoke(lease)
    async with site.recording():
        pass
    (stored,) = (await tables_at(site, PastMoment(revision=revision))).leases
    assert (stored.id, stored.ttl) == (lease.id, 60)


async def test_a_snapshot_taken_under_writes_is_continued_from_its_own_revision(
    site: Recorded,
) -> None:
    async def write() -> None:
        for _ in range(1000):
            await site.write(10, b"x" * 2000)

    writing = asyncio.create_task(write())
    async with site.recording(base_bytes=100_000):
        await eventually(lambda: sum("new base" in each for each in site.said) >= 3, site.said)
        writing.cancel()
        await asyncio.gather(writing, return_exceptions=True)
        await site.write(1)
    await is_exact(site)
    (chain,) = await site.chains.all()
    assert len(chain.stretches) >= 3
    for base in (each.base for each in chain.stretches[1:]):
        for revision in (base.revision - 1, base.revision, base.revision + 1):
            assert (await site.keys_at(PastMoment(revision=revision)))[0] == await site.live(
                revision
            )


def test_a_base_is_due_by_bytes_and_before_a_restore_would_exceed_the_quota() -> None:
    mebibyte, quota = 1 << 20, 2 << 30
    assert bytes_for_base(mebibyte, quota, 64 * mebibyte) == 64 * mebibyte
    assert bytes_for_base(300 * mebibyte, quota, 64 * mebibyte) == 300 * mebibyte
    for size in range(0, 2000 * mebibyte, 100 * mebibyte):
        assert size + 2 * bytes_for_base(size, quota, 64 * mebibyte) < quota


@pytest.mark.parametrize("is_away", [False, True], ids=["live", "catching up"])
async def test_a_revision_larger_than_any_request_stays_whole(
    site: Recorded, is_away: bool
) -> None:
    async def write() -> int:
        for part in range(30):
            puts = [Put(f"big/{part}/{each}/{'k' * 1000}", "v") for each in range(100)]
            await site.client.kv.txn((), puts)
        return (await site.client.kv.delete("big/", prefix=True)).header.revision

    async with site.recording():
        await site.write(1)
        revision = 0 if is_away else await write()
    revision = revision or await write()
    async with site.recording():
        await site.write(1)
    assert len((await site.keys_at(PastMoment(revision=revision - 1)))[0]) == 3001
    assert len((await site.keys_at(PastMoment(revision=revision)))[0]) == 1
    await is_exact(site)


async def test_of_two_recorders_one_writes_and_the_other_takes_over(site: Recorded) -> None:
    second = replace(site, said=[])
    async with second.recording(waits=False):
        async with site.recording():
            for _ in range(200):
                await site.write(2)
                if any("Another recorder" in each for each in (*site.said, *second.said)):
                    break
                await asyncio.sleep(0.05)
            else:
                raise AssertionError(site.said)
            await site.write(20)
        await site.write(20)
    assert (await site.keys_at(LATEST))[0] == await site.live()
    assert len(await site.periods()) == 1


@every_line
@pytest.mark.parametrize("beyond", [1, 5], ids=["at the next revision", "later"])
async def test_a_compaction_that_overtakes_it_is_a_gap_that_a_snapshot_closes(
    binaries: Binaries, beyond: int, tmp_path: Path
) -> None:
    """At the revision of a compaction, etcd 3.4 sends only some events of a transaction."""
    cluster = RawCluster(binaries, tmp_path / "etcd", members=1, tls=False)
    async with recorded_cluster(cluster, tmp_path) as site:
        async with site.recording():
            await site.write(5)
        last = await site.revision()
        await site.client.kv.delete("k", prefix=True)
        await site.write(9)
        await site.client.kv.compact(last + beyond, physical=True)
        async with site.recording():
            await site.write(3)
        await is_exact(site, periods=2)
        (gap,) = site.note.gaps
        assert (gap.last, gap.resumed) == (last, last + 10) and "compaction" in gap.why
        for moment in (
            PastMoment(revision=last + 3),
            PastMoment(gap.since + (gap.until - gap.since) / 2),
        ):
            with pytest.raises(NotRecorded):
                await site.keys_at(moment)
        assert any("can lose events" in each for each in site.said) == (binaries.line == (3, 4))


async def test_a_store_that_fails_half_of_its_calls_loses_nothing(site: Recorded) -> None:
    site.store.share = 0.5
    for _ in range(2):
        async with site.recording():
            for _ in range(5):
                await site.write(5)
                await site.stored()
    assert site.store.failures > 5
    await is_exact(site)


async def test_while_the_store_is_full_it_says_so_and_its_memory_is_bounded(
    site: Recorded, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(change_feed, "MOST_WAITING", 100_000)
    monkeypatch.setattr("etcdpilot.workflows.backup.stream.NOTE_SECONDS", 0)
    sizes, take_out = [], change_feed.Follower.take_out

    def measured(self: change_feed.Follower, *limits: int) -> list[change_feed.Revision]:
        sizes.append(self.size)
        return take_out(self, *limits)

    monkeypatch.setattr(change_feed.Follower, "take_out", measured)
    async with site.recording():
        site.store.share = 1
        await site.write(100, b"x" * 10_000)
        await eventually(lambda: "The store failed" in site.note.trouble)
        site.store.share = 0
    assert max(sizes) < 120_000 and not site.note.trouble
    await is_exact(site)


async def test_it_goes_on_after_it_was_cut_off_from_all_members(site: Recorded) -> None:
    member = site.cluster.members["a"]
    async with site.recording(give_up=0.2):
        await site.write(5)
        member.kill()
        await site.has_said("Trying again")
        site.cluster.start()
        await site.cluster.up()
        await site.write(7)
    await is_exact(site)


async def test_a_watch_that_leaves_out_a_revision_is_noticed(
    site: Recorded, monkeypatch: pytest.MonkeyPatch
) -> None:
    take = change_feed.Follower._take

    async def lossy(self: change_feed.Follower, events: list) -> bool:
        return events[0].kv.key == b"lost" or await take(self, events)

    monkeypatch.setattr(change_feed.Follower, "_take", lossy)
    async with site.recording():
        await site.client.kv.put("lost", "1")
        await site.write(3)
    await is_exact(site, periods=2)
    assert "left out revision 2" in str(site.note.gaps[0].why)


async def test_a_watch_that_leaves_out_one_event_is_found_by_the_hash(
    site: Recorded, monkeypatch: pytest.MonkeyPatch
) -> None:
    take = change_feed.Follower._take
    monkeypatch.setattr(change_feed.Follower, "_take", lambda self, events: take(self, events[:1]))
    async with site.recording():
        await site.client.kv.txn((), [Put("a", "1"), Put("b", "1")])
        await site.write(2)
    for moment in (LATEST, PastMoment(revision=2)):
        with pytest.raises(Refused) as refused:
            await site.keys_at(moment)
        assert "hash of keys" in refused.value.why
    chains = site.chains
    async with rebuilt(chains, await locate(chains, LATEST), ignore_hash=True) as snapshot:
        assert "not checked" in snapshot.notes[-1]


async def test_a_large_database_is_not_hashed_but_checked_with_the_next_snapshot(
    site: Recorded, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(comparison, "LARGEST_TO_HASH", 0)
    async with site.recording():
        await site.write(5)
    assert "Revisions 2 to 6 are complete, but not checked" in (await site.keys_at(LATEST))[1]
    async with site.recording(base_bytes=8):
        await site.write(1, bytes(200_000))
        await site.has_said("new base")
    assert "hash of keys at revision 7" in (await site.keys_at(PastMoment(revision=4)))[1]


async def test_a_cluster_without_keys_after_a_compaction_is_no_false_alarm(site: Recorded) -> None:
    async with site.recording(hash=1000):
        await site.write(3)
        await site.client.kv.delete("k", prefix=True)
        await site.write(1)
        revision = (await site.client.kv.delete("k0")).header.revision
        await site.stored()
        await site.client.kv.compact(revision - 1, physical=True)
    assert (await site.keys_at(LATEST))[0] == []


@every_line
async def test_a_change_of_users_brings_a_new_base(binaries: Binaries, tmp_path: Path) -> None:
    cluster = RawCluster(binaries, tmp_path / "etcd", members=1, tls=False)
    async with recorded_cluster(cluster, tmp_path) as site:
        async with site.recording():
            await site.write(3)
            await site.client.auth.add_role("reader")
            await site.has_said("users or roles have changed")
            await site.write(3)
        assert not (await tables_at(site, PastMoment(revision=3))).roles
        assert [each.name for each in (await tables_at(site, LATEST)).roles] == ["reader"]
        await is_exact(site)


async def test_times_come_from_reads_and_not_from_the_arrival_of_events(site: Recorded) -> None:
    async def a_quiet_time() -> datetime:
        await site.stored()
        count = len(site.segments)
        await eventually(lambda: len(site.segments) > count + 1)
        return datetime.now(UTC)

    async with site.recording(heartbeat=0.1):
        await site.write(2)
        quiet = await a_quiet_time()
        await a_quiet_time()
    await site.write(4)
    away = datetime.now(UTC)
    await site.write(4)
    async with site.recording():
        await a_quiet_time()
    keys, notes = await site.keys_at(PastMoment(quiet))
    assert keys == await site.live(3) and "exact to" not in notes
    keys, notes = await site.keys_at(PastMoment(away))
    assert keys == await site.live(3) and "8 later revisions followed, up to 11" in notes
    for far in (quiet - timedelta(hours=1), quiet + timedelta(hours=1)):
        with pytest.raises(NotRecorded):
            await site.keys_at(PastMoment(far))


@pytest.mark.parametrize("writes", [2, 9], ids=["behind", "ahead"])
async def test_another_history_with_the_same_id_is_not_appended(
    site: Recorded, writes: int
) -> None:
    async with site.recording():
        await site.write(5)
    site.cluster.members["a"].kill()
    shutil.rmtree(site.cluster.folder / "a.etcd")
    site.cluster.start()
    await site.cluster.up()
    await site.write(writes, b"another value")
    async with site.recording(waits=False):
        await site.has_said("GAP")
        await eventually(lambda: site.note.gaps)
        await eventually(lambda: sum("Recording from" in each for each in site.said) == 2)
        await site.write(9, b"more")
    await is_exact(site, periods=2)


@pytest.mark.parametrize("lost", ["prod/*.json", "prod/*.db", "prod.stream/*/*002.seg"])
async def test_a_file_that_is_deleted_meanwhile_is_a_gap_too(site: Recorded, lost: str) -> None:
    async with site.recording(audit=0.1, heartbeat=0.1):
        await site.write(3)
        await eventually(lambda: len(site.segments) > 2)
        next(site.store.root.glob(lost)).unlink()
        await eventually(lambda: sum("Recording from" in each for each in site.said) == 2)
        await site.write(3)
    assert "is missing" in site.note.gaps[0].why
    assert (await site.keys_at(LATEST))[0] == await site.live()


async def test_a_segment_that_is_replaced_meanwhile_is_a_gap_too(site: Recorded) -> None:
    put = site.store.put

    async def overwritten(name: str, content: bytes) -> None:
        """By another recorder, in a store without conditional writes."""
        if name.endswith("003.seg"):
            own = parsed(name, content, site.chains.keys)
            other = replace(own.head, marks=own.head.marks[:1])
            content = packed(other, site.chains.keys.unseal(own.body, name), site.chains.keys)[0]
        await put(name, content)

    site.store.put = overwritten
    async with site.recording(audit=0.1, heartbeat=0.1):
        await eventually(lambda: sum("Recording from" in each for each in site.said) == 2)
        await site.write(3)
    assert "was replaced" in site.note.gaps[0].why
    assert (await site.keys_at(LATEST))[0] == await site.live()


async def test_the_latest_moment_names_a_snapshot_that_is_newer(site: Recorded) -> None:
    async with site.recording():
        await site.write(1)
    await save(site)
    assert "is newer" not in (await site.keys_at(LATEST))[1]
    await site.write(1)
    name = await save(site)
    assert f"{name} is newer: it has revision 3" in (await site.keys_at(LATEST))[1]


@pytest.mark.parametrize("is_noted", [True, False], ids=["its own", "perhaps forged"])
async def test_once_it_signs_it_takes_a_new_base(site: Recorded, is_noted: bool) -> None:
    async with site.recording():
        await site.write(3)
    if not is_noted:
        StateFolder(site.root).amend(RECORDING, lambda _: Recording())
    signing = BackupKeys(signed_by=(new_signing_key()[1],))
    site.store.keyring = Keyring(signing, StateFolder(site.root))
    async with site.recording():
        await site.has_said("backups are signed now" if is_noted else "is not signed")
        await site.write(3)
        await site.stored()
        await site.write(3)
    await is_exact(site, periods=1 if is_noted else 2)
    with pytest.raises(Refused) as refused:
        await site.keys_at(PastMoment(revision=3))
    assert "--without-signature" in refused.value.why
    token = WITHOUT_SIGNATURE.set(True)
    keys, notes = await site.keys_at(PastMoment(revision=3))
    WITHOUT_SIGNATURE.reset(token)
    assert keys == await site.live(3) and "not proven" in notes


async def test_a_removed_key_opens_no_later_write(site: Recorded) -> None:
    keyring = Keyring(BackupKeys((public_key_of(new_identity()),)), StateFolder(site.root))
    site.store.keyring = keyring
    async with site.recording():
        exposed = keyring.identities()
        (site.root / "backup-key.txt").unlink()
        await site.write(3)
        await site.has_said("encrypted for other keys now")
    parts = [each.read_bytes().split(b"\n", 2) for each in site.segments]
    body = next(body for head, _, body in parts if json.loads(head)["last"] > 1)
    with pytest.raises(WrongKey):
        unsealed(body, exposed, 1 << 20)
    assert (await site.keys_at(LATEST))[0] == await site.live() and not site.note.gaps


async def test_keys_that_are_lost_meanwhile_are_a_gap(site: Recorded) -> None:
    site.store.keyring = Keyring(
        BackupKeys((public_key_of(new_identity()),)), StateFolder(site.root)
    )
    async with site.recording(audit=0.2, heartbeat=0.1):
        await site.write(3)
        for file in site.root.glob("backup-*"):
            file.unlink()
        await eventually(lambda: sum("Recording from" in each for each in site.said) == 2)
        await site.write(3)
    assert site.note.gaps and (await site.keys_at(LATEST))[0] == await site.live()


async def test_a_compaction_that_a_restored_cluster_reports_is_no_gap(
    site: Recorded, monkeypatch: pytest.MonkeyPatch
) -> None:
    real = recorder.present

    async def restored(client: CoreClient) -> Header:
        return replace(await real(client), cluster_id=1)

    async def compacted(self: change_feed.Follower) -> None:
        monkeypatch.setattr(recorder, "present", restored)
        raise change_feed.ChainEnded("a compaction overtook the recorder")

    monkeypatch.setattr(change_feed.Follower, "follow", compacted)
    async with site.recording():
        await site.has_said("new ID")
    assert not site.note.gaps and not any("GAP" in each for each in site.said)


async def test_a_schedule_keeps_the_last_data_of_an_earlier_cluster(site: Recorded) -> None:
    async with site.recording():
        await site.write(3)
    old = await save(site)
    site.cluster.members["a"].kill()
    new = RawCluster(usual_binaries()[-1], site.folder / "new", members=1, tls=False)
    async with recorded_cluster(new, site.folder) as empty, empty.recording():
        await empty.has_said("Recording from")
        own = (await empty.client.kv.range("x")).header.cluster_id
    site.store.keyring = Keyring(state=StateFolder(site.root))
    StateFolder(site.root).note(SAVED_CLUSTER, f"{own:x}")
    rules = (site.store, "prod", RetentionPolicy(last=1), site.root)
    at_once = StreamSpec(timedelta(0))
    pruned = await prune(*rules, delete=True, stream=at_once)
    assert not pruned.has_gone
    assert not (await prune(*rules, delete=True, stream=at_once, every=True)).has_gone
    foreign = (await backups(site.store, "prod")).foreign[-1]
    assert foreign.name == old
    before = REQUESTED.set(foreign.lineage)
    assert len((await site.keys_at(PastMoment(revision=4)))[0]) == 3
    REQUESTED.reset(before)


async def test_pruning_leaves_every_kept_moment_restorable(site: Recorded) -> None:
    async with site.recording():
        for number in range(3):
            await site.write(5)
            await site.client.auth.add_role(f"role-{number}")
            await eventually(lambda n=number: sum("new base" in x for x in site.said) > n)
            await site.write(5)
            await site.stored()
    (chain,) = await site.chains.all()
    kept = chain.stretches[2]
    expired = await expired_segments(site.chains, chain.stretches[-1].last.until - kept.last.until)
    assert expired.bases == {each.base.name for each in chain.stretches[2:]}
    for names in (expired.segments[:1], expired.segments):  # the first run is interrupted
        await delete_segments(site.chains, names)
        assert not (await site.chains.all())[0].problems
    (period,) = await site.periods()
    assert period.first == kept.base.revision and period.gap is None
    for revision in range(period.first, period.last + 1):
        assert (await site.keys_at(PastMoment(revision=revision)))[0] == await site.live(revision)
    everything = await expired_segments(site.chains, timedelta(0))
    await delete_segments(site.chains, everything.segments)
    await is_exact(site)


async def test_no_segment_expires_while_the_newest_base_is_damaged(site: Recorded) -> None:
    async with site.recording():
        await site.write(2)
        await site.stored()
        await site.write(2)
        await site.client.auth.add_role("brings-a-base")
        await site.has_said("new base")
        await site.write(2)
        await site.stored()
    expired = await expired_segments(site.chains, timedelta(0))
    assert expired.segments
    (newest,) = expired.bases
    file = site.store.root / f"{newest}.db"
    file.write_bytes(bytes(file.stat().st_size))
    expired = await expired_segments(site.chains, timedelta(0))
    assert not expired.segments
    assert expired.bases > {newest}
