"""Which run of a member explains why it does not answer."""

from copy import replace
from unittest.mock import AsyncMock, Mock

import pytest

from etcdpilot.observing.starts import service_states
from tests.unit.doctor_evidence import HOST, SERVICE

START = '{"level":"info","msg":"Running: "}'
CRASH = '{"level":"fatal","msg":"open /data: no space left on device"}'
ELECTION = '{"level":"info","msg":"7 is starting a new election at term 2"}'
FULL = "its disk is full"


async def cause(monkeypatch, log, restarts, process=HOST.process, **how):
    service = replace(SERVICE, log_tail=(START, CRASH, *log), restarts=restarts)
    host = replace(HOST, process=process, service=service)
    monkeypatch.setattr(service_states, "look_at_service", AsyncMock(return_value=host))
    return (await service_states.why_not_running(Mock(), Mock(), **how)).sentence


@pytest.mark.parametrize(("log", "restarts"), [((), 0), ((START,), 0), ((START, ELECTION), 4)])
async def test_a_crash_before_the_present_start_is_not_quoted(monkeypatch, log, restarts):
    assert await cause(monkeypatch, log, restarts) == ""


async def test_a_crash_explains_a_member_that_is_down_or_crash_looping(monkeypatch):
    assert await cause(monkeypatch, (), 0, process=None) == FULL
    assert await cause(monkeypatch, (START,), 4) == FULL


async def test_a_rollout_learns_of_a_crash_from_which_the_member_has_recovered(monkeypatch):
    assert await cause(monkeypatch, (START, ELECTION), 1, has_crashed=True) == FULL
