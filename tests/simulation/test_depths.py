"""A glance is a diagnosis that has looked less far: the same rules, and no new login."""

import json

import pytest

from etcdpilot.console.selecting.cluster_selection import select_cluster
from etcdpilot.diagnosing import rules
from etcdpilot.model.reports.depth import Depth
from etcdpilot.workflows.doctor.diagnose import diagnose
from lab.generators.simulate.actions import fault
from lab.generators.simulate.terminal import Command
from lab.generators.simulate.world.host import MemoryHost


def glance_at(user):
    async def look():
        async with select_cluster(None, None).open() as context:
            return await diagnose(context, Depth.GLANCE)

    user.world.controller = Command(user.site.stage, user.site.home, 0, lambda: None)
    return user.site.stage.run(look())


@pytest.mark.parametrize("faults", [(), ("stop",), ("lose",), ("fill",), ("lose", "stop")], ids=str)
def test_the_rules_that_a_glance_does_not_load_would_find_nothing(begin, faults):
    user = begin()
    for number, name in enumerate(faults):
        fault(user, name, number)
    glance = glance_at(user)
    assert glance.is_bad == bool(faults) and rules.BEYOND_A_GLANCE in glance.unchecked
    loaded = rules.run_rules(rules.rules_for(glance.evidence), glance.evidence)
    assert rules.run_rules(rules.all_rules(), glance.evidence) == loaded


@pytest.fixture
def logins(monkeypatch):
    hosts, begin_login = [], MemoryHost.__init__

    def counted(self, network, name, login):
        hosts.append(name)
        begin_login(self, network, name, login)

    monkeypatch.setattr(MemoryHost, "__init__", counted)
    return hosts


def test_status_logs_in_only_for_a_fault(begin, logins):
    user = begin()
    logins.clear()
    assert user.type("status").code == 0 and not logins
    fault(user, "stop", 1)
    assert user.type("status").code == 1 and logins


def test_status_keeps_the_rows_of_members_that_are_all_down(begin):
    user = begin()
    for number in range(3):
        fault(user, "stop", number)
    status = json.loads(user.site.run(("status", "-o", "json")).text)
    assert [row["state"] for row in status["members"]] == ["down"] * 3
    assert status["worst"]["rule"] == "CLU-022" and status["next_step"]["kind"] == "repair"
