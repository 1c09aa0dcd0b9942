"""A changed, missing, swapped or forged segment, or a wrong key, is refused with the cause."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import AsyncIterator, Iterator
from copy import replace
from pathlib import Path
from types import SimpleNamespace

import pyrage
import pytest

from etcdpilot.backups.directory_store import DirectoryStore
from etcdpilot.backups.keyring import KEY_FILES, Keyring
from etcdpilot.backups.stream.chains import BrokenChain
from etcdpilot.backups.stream.mirror import ChainMirror
from etcdpilot.backups.stream.point_in_time import verified_base
from etcdpilot.backups.stream.segments import BadSegment, SegmentKeys, packed, parsed
from etcdpilot.libs.archives.extractor import zstd
from etcdpilot.libs.envelope.age_keys import identities_in, new_identity, public_key_of
from etcdpilot.model.errors import Refused
from etcdpilot.model.moments import PastMoment
from etcdpilot.model.spec.backup_settings import BackupKeys
from etcdpilot.state.directory import StateFolder
from etcdpilot.workflows.context.recorded_changes import chains_in
from lab.support.local.raw_etcd import RawCluster, found_binaries
from tests.local.age_tools import AGE, ZSTD, needs_age
from tests.local.stream.helping import Recorded, recorded_cluster

pytestmark = pytest.mark.local
KEY, SECRET = new_identity(), b"a secret that is not in the store"
SETTINGS = BackupKeys((public_key_of(KEY),), local_key=False)
LATEST, EARLY = PastMoment(), PastMoment(revision=3)


@pytest.fixture(scope="module")
async def original(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Recorded]:
    """Five segments with two revisions each, for a key that the recorder does not have."""
    folder = tmp_path_factory.mktemp("chain")
    cluster = RawCluster(found_binaries()[-1], folder / "etcd", members=1, tls=False)
    async with recorded_cluster(cluster, folder) as site:
        site.store.keyring = Keyring(SETTINGS, StateFolder(site.root))
        async with site.recording():
            for _ in range(5):
                await site.write(2, SECRET)
                await site.stored()
    yield site


@pytest.fixture
def site(original: Recorded, tmp_path: Path) -> Iterator[Recorded]:
    """Its store is put back afterwards."""
    shutil.copytree(original.store.root, tmp_path / "intact")
    (tmp_path / "key").write_text(KEY)
    token = KEY_FILES.set((str(tmp_path / "key"),))
    yield original
    KEY_FILES.reset(token)
    shutil.rmtree(original.store.root)
    shutil.copytree(tmp_path / "intact", original.store.root)


def name_of(site: Recorded, file: Path) -> str:
    return str(file.relative_to(site.store.root))


def with_revision(site: Recorded, revision: int) -> Path:
    heads = (
        (x, parsed(name_of(site, x), x.read_bytes(), site.chains.keys).head) for x in site.segments
    )
    return next(file for file, head in heads if head.after < revision <= head.last)


async def refusal(site: Recorded, moment: PastMoment = LATEST) -> str:
    with pytest.raises(Refused) as refused:
        await site.keys_at(moment)
    return refused.value.why


async def test_the_store_has_no_plain_value_and_a_segment_has_the_format_of_age(
    site: Recorded,
) -> None:
    assert [each.value for each in (await site.keys_at(LATEST))[0]] == [SECRET, SECRET]
    files = [each for each in site.store.root.rglob("*") if each.is_file()]
    assert not any(SECRET in each.read_bytes() for each in files)
    body = with_revision(site, 6).read_bytes().split(b"\n", 2)[2]
    assert SECRET in zstd.decompress(pyrage.decrypt(body, identities_in(KEY)))


@needs_age
def test_the_real_age_and_zstd_open_a_segment(site: Recorded, tmp_path: Path) -> None:
    script = 'tail -n +3 "$1" | "$2" -d -i "$3" | "$4" -d'
    words = ["sh", "-c", script, "sh", with_revision(site, 6), AGE, tmp_path / "key", ZSTD]
    assert SECRET in subprocess.run(words, capture_output=True, check=True).stdout


def test_every_changed_byte_is_noticed(site: Recorded) -> None:
    file, keys = with_revision(site, 6), site.chains.keys
    content = file.read_bytes()
    for at in range(len(content)):
        changed = content[:at] + bytes((content[at] ^ 0x20,)) + content[at + 1 :]
        with pytest.raises(BadSegment):
            parsed(name_of(site, file), changed, keys)


async def test_a_damaged_segment_hides_only_later_moments(site: Recorded) -> None:
    file = with_revision(site, 6)
    file.write_bytes(file.read_bytes()[:-1])
    assert f"{file.name} is damaged" in await refusal(site)
    assert len((await site.keys_at(EARLY))[0]) == 2


async def test_a_missing_segment_ends_its_period(site: Recorded) -> None:
    file = with_revision(site, 6)
    file.unlink()
    assert f"{file.name} is missing" in await refusal(site)
    assert [(each.first, each.last) for each in await site.periods()] == [(1, 5)]
    assert len((await site.keys_at(EARLY))[0]) == 2


async def test_an_end_that_was_cut_off_is_known_from_the_state_directory(site: Recorded) -> None:
    site.segments[-1].unlink()
    assert "cut off" in await refusal(site)
    assert len((await site.keys_at(EARLY))[0]) == 2


async def test_swapped_segments_are_refused(site: Recorded) -> None:
    one, other = with_revision(site, 6), with_revision(site, 8)
    first, second = one.read_bytes(), other.read_bytes()
    one.write_bytes(second)
    other.write_bytes(first)
    assert f"{one.name} is in the wrong place" in await refusal(site)


@pytest.mark.parametrize(
    ("forger", "cause"),
    [("nobody", "not signed"), ("stranger", "signed by a key"), ("owner", "does not continue")],
)
async def test_a_forged_segment_is_refused(
    site: Recorded, tmp_path: Path, forger: str, cause: str
) -> None:
    file, keys = with_revision(site, 6), site.chains.keys
    segment = parsed(name_of(site, file), file.read_bytes(), keys)
    body = keys.unseal(segment.body, file.name).replace(b"secret", b"forged")
    (tmp_path / "other").mkdir(mode=0o700)
    state = {"nobody": None, "stranger": StateFolder(tmp_path / "other")}
    signer = SegmentKeys(Keyring(SETTINGS, state.get(forger, StateFolder(site.root))))
    file.write_bytes(packed(segment.head, body, signer)[0])
    assert cause in await refusal(site)


@pytest.mark.parametrize("is_appended", [False, True], ids=["in the middle", "at the end"])
async def test_an_old_date_does_not_replace_a_signature(site: Recorded, is_appended: bool) -> None:
    file = site.segments[-1] if is_appended else with_revision(site, 6)
    real = parsed(name_of(site, file), file.read_bytes(), site.chains.keys)
    now = real.head.marks[-1]
    old = replace(now, answered=now.answered.replace(year=2001, day=1))
    head = replace(real.head, marks=(old, now, old))
    body = site.chains.keys.unseal(real.body, file.name).replace(b"secret", b"forged")
    if is_appended:
        head = replace(head, number=head.number + 1, previous=real.digest, after=head.last)
    (site.store.root / head.name).write_bytes(packed(head, body, SegmentKeys(Keyring()))[0])
    time = now.asked if is_appended else site.note.until
    for moment in (LATEST, PastMoment(revision=6), PastMoment(time)):
        assert f"{head.name} is not signed" in await refusal(site, moment)


@pytest.mark.parametrize("lost", ["prod/*.json", "prod/*.age"])
async def test_a_missing_base_is_named(site: Recorded, lost: str) -> None:
    next(site.store.root.glob(lost)).unlink()
    with pytest.raises(BrokenChain) as refused:
        await site.keys_at(EARLY)
    assert "which the segments continue, is missing" in refused.value.why
    assert not await site.periods()


async def test_another_snapshot_with_the_name_of_the_base_is_refused(site: Recorded) -> None:
    (chain,) = await site.chains.all()
    base = replace(chain.stretches[0].base, sha256="0" * 64)
    located = SimpleNamespace(stretch=SimpleNamespace(base=base))
    with pytest.raises(BrokenChain) as refused:
        async with verified_base(site.chains, located):
            pass
    assert "is not the one that the segments name" in refused.value.why


async def test_a_wrong_key_is_refused(site: Recorded, tmp_path: Path) -> None:
    (tmp_path / "key").write_text(new_identity())
    assert "encrypted for other keys" in await refusal(site)
    file, keys = with_revision(site, 6), site.chains.keys
    with pytest.raises(Refused) as refused:
        keys.unseal(file.read_bytes().split(b"\n", 2)[2], file.name)
    assert "encrypted for other keys" in refused.value.why


async def test_a_second_store_gets_the_segments_and_their_base(
    site: Recorded, tmp_path: Path
) -> None:
    expected = await site.keys_at(LATEST)
    second = DirectoryStore(tmp_path / "second", site.store.keyring)
    await ChainMirror(site.chains, chains_in(second, "prod", site.root)).catch_up()
    shutil.rmtree(site.store.root)
    second.root.rename(site.store.root)
    assert await site.keys_at(LATEST) == expected
