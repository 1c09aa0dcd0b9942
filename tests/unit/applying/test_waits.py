"""How long a member that does not start is waited for."""

from unittest.mock import AsyncMock, Mock

import pytest

from etcdpilot.applying import waits
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.knowledge import Unknown
from etcdpilot.model.spec.abilities import OF_SYSTEMD
from etcdpilot.model.spec.managers import Manager
from etcdpilot.model.state.observation import EtcdObservation
from tests.unit.virtual_time import VirtualTime

CAUSE = "it has the wrong address"


@pytest.mark.parametrize(
    ("in_its_log", "from_peers"),
    [({"a": Mock(sentence=CAUSE)}, {}), ({}, {"a": CAUSE})],
    ids=["it ends", "its peers reject it"],
)
def test_a_lasting_cause_ends_the_wait_early(monkeypatch, in_its_log, from_peers):
    silence = EtcdObservation(Unknown("no answer"), ())
    monkeypatch.setattr(waits, "ask_only", AsyncMock(return_value=silence))
    monkeypatch.setattr(waits, "own_causes", AsyncMock(return_value=in_its_log))
    monkeypatch.setattr(waits, "kept_out_causes", AsyncMock(return_value=from_peers))
    monkeypatch.setattr(waits, "time_for_data", AsyncMock(return_value=0))
    clock = VirtualTime()
    wanted = Mock(abilities=OF_SYSTEMD, members=("a", "b", "c"), former_names=(), manager=Manager())

    async def wait():
        await waits.answers(("a",), Mock(clock=clock, wanted=wanted))

    with pytest.raises(ClusterFailed) as failure:
        clock.run(wait())
    assert CAUSE in failure.value.why
    assert OF_SYSTEMD.retry_seconds <= clock.seconds < OF_SYSTEMD.start_seconds / 2
