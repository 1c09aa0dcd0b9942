"""The state directory while the CA is replaced: which authority signs, and which ones are trusted,
also after an interruption."""

from __future__ import annotations

from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from etcdpilot.applying.rotating import make_next, noted, ready_for
from etcdpilot.files.atomic_writes import write_private
from etcdpilot.model.errors import SpecError
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.state.rotation import Rotation, RotationPhase
from etcdpilot.model.steps.certificate_steps import AdvanceCaRotation
from etcdpilot.observing.state_reading import authority, trusted
from etcdpilot.pki.certificate_parser import key_matches
from etcdpilot.state.directory import KeptPair, StateFolder
from etcdpilot.state.export import export_state, import_state, opened_export
from etcdpilot.state.record_types import PairRecords
from etcdpilot.state.records import (
    AUTHORITIES,
    IDENTITY,
    NEXT_AUTHORITIES,
    RETIRED_AUTHORITIES,
    Identity,
)
from etcdpilot.state.rotation_authorities import ended_rotation, note_rotation
from tests.support.accepted_certificates import CLIENT, PEER, old_authorities
from tests.support.states import writing
from tests.unit.clusters import cluster

NAMES = (CLIENT, PEER)
NOW = datetime(2030, 1, 1, tzinfo=UTC)
BEGAN = NOW.isoformat()


@pytest.fixture
def state(tmp_path: Path) -> StateFolder:
    """A state directory with its first authorities, and with new ones that no member trusts yet."""
    found = writing(tmp_path / "state")
    old_authorities(found)
    wanted: ClusterSpec = cluster()
    make_next(NAMES, wanted, found, datetime.now(UTC))
    return found


def pair(state: StateFolder, place: PairRecords) -> KeptPair:
    found = state.pair(place)
    assert found is not None
    return found


def old_and_new(state: StateFolder) -> tuple[KeptPair, KeptPair]:
    return pair(state, AUTHORITIES.pair(CLIENT)), pair(state, NEXT_AUTHORITIES.pair(CLIENT))


def in_phase(state: StateFolder, phase: RotationPhase) -> StateFolder:
    note_rotation(state, Rotation(phase, NAMES, BEGAN))
    return state


@pytest.mark.parametrize(
    ("phase", "signs_new", "trusts"),
    [
        (RotationPhase.TRUSTING, False, "both"),
        (RotationPhase.ISSUING, True, "both"),
        (RotationPhase.RETIRING, True, "new"),
        (RotationPhase.RESCUING, True, "new"),
    ],
)
def test_the_phase_alone_says_who_signs_and_who_is_trusted(
    state: StateFolder, phase: RotationPhase, signs_new: bool, trusts: str
):
    old, new = old_and_new(state)
    assert state.authority(CLIENT) == old and len(trusted(state, CLIENT)) == 1
    in_phase(state, phase)
    assert state.authority(CLIENT) == (new if signs_new else old)
    expected = [old.certificate, new.certificate] if trusts == "both" else [new.certificate]
    assert [each.certificate for each in trusted(state, CLIENT)] == expected


class PowerCut(Exception):
    pass


@pytest.mark.parametrize("at", range(2, 14))
async def test_an_interrupted_exchange_of_certificates_leaves_matching_keys_and_is_finished_later(
    state: StateFolder, at: int, monkeypatch: pytest.MonkeyPatch
):
    last, wanted = AdvanceCaRotation(NAMES, RotationPhase.DONE), cluster()
    old, new = old_and_new(in_phase(state, RotationPhase.RETIRING))
    touches, write, unlink = 0, write_private, Path.unlink

    def touched() -> None:
        nonlocal touches
        touches += 1
        if touches == at:
            raise PowerCut

    def written(*words: object, **more: object) -> None:
        touched()
        write(*words, **more)  # type: ignore[arg-type]

    def unlinked(path: Path, missing_ok: bool = False) -> None:
        touched()
        unlink(path, missing_ok)

    with monkeypatch.context() as patched:
        patched.setattr("etcdpilot.state.store.write_private", written)
        patched.setattr(Path, "unlink", unlinked)
        with pytest.raises(PowerCut):
            noted(last, wanted, state, NOW)
    for name in NAMES:
        signer = state.authority(name)
        assert signer is not None and key_matches(signer.key.encode(), signer.certificate.encode())
    assert state.authority(CLIENT) == new and state.authorities() == NAMES
    # The members are not asked again: the old authority may already be replaced by the new one.
    context: Any = SimpleNamespace(state=state)
    await ready_for(last, context)
    noted(last, wanted, state, NOW)
    assert state.authority(CLIENT) == new and state.rotation() is None
    retired = [
        RETIRED_AUTHORITIES.pair(path.stem)
        for path in (state.root / "authorities/retired").glob(f"{CLIENT}-*.crt")
    ]
    assert [pair(state, stem) for stem in retired] == [old]
    assert ended_rotation(state) == NOW
    assert not list((state.root / "authorities/next").iterdir())


def test_a_state_that_was_exported_during_a_ca_rotation_continues_on_another_machine(
    state: StateFolder, tmp_path: Path
):
    state.write(IDENTITY, Identity("prod", "t0k3n", "c1", (), formed=True))
    in_phase(state, RotationPhase.ISSUING)
    second = writing(tmp_path / "second")
    import_state(
        second, "prod", opened_export(export_state(state, "words"), "words", "file"), "file"
    )
    assert second.rotation() == state.rotation()
    assert second.authority(CLIENT) == state.authority(CLIENT)
    assert trusted(second, PEER) == trusted(state, PEER)
    assert authority(second, PEER) == authority(state, PEER)


def test_a_ca_rotation_in_an_unknown_phase_is_not_continued(state: StateFolder):
    (state.root / "rotation.json").write_text('{"phase": "halfway"}')
    with pytest.raises(SpecError, match="damaged"):
        state.authority(CLIENT)
