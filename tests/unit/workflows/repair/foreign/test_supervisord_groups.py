"""`supervisorctl update` restarts a whole group, so no repair runs it beside other programs."""

from copy import replace
from dataclasses import dataclass, field
from unittest.mock import AsyncMock, Mock

import pytest

from etcdpilot.diagnosing.wording.option_edits import target_of
from etcdpilot.hosts.foreign.foreign_member import ForeignMember
from etcdpilot.hosts.foreign.supervisord import REREAD, STATUS
from etcdpilot.model.advice import Remedy
from etcdpilot.model.corrections import CorrectionFacts, MemberCorrection
from etcdpilot.model.edits import FileEdit
from etcdpilot.model.errors import HostFailed, Refused
from etcdpilot.model.next_step import Means, Repair
from etcdpilot.model.spec.other_managers import Supervisord
from etcdpilot.model.state.installed import FileRole, StartFile
from etcdpilot.workflows.members import correction_plans
from etcdpilot.workflows.repair.foreign.service_repair import ServiceMembers
from etcdpilot.workflows.repair.repair_interface import Attempts
from tests.unit.doctor_evidence import cluster_evidence
from tests.unit.planning.checks.inputs import inputs
from tests.unit.start_evidence import one_down, seen
from tests.unit.tables import cases
from tests.unit.workflows.repair.broken_clusters import (
    Host,
    cluster_of,
    diagnosed,
    fault,
    installed,
)
from tests.unit.workflows.repair.runs import unattended

FILE = StartFile("/etc/store.conf", FileRole.SUPERVISOR, "")
SHARED = "store:app  RUNNING  pid 7, uptime 0:01:00"


@dataclass
class SupervisedHost(Host):
    status: str = ""
    reread: str = ""
    orders: list = field(default_factory=list)

    async def run(self, doing, script, *arguments, **options):
        if script in (STATUS, REREAD):
            return (self.status if script == STATUS else self.reread).encode()
        self.orders += arguments[3:4] or [doing]
        return b"ours"


def supervised(other=SHARED, reread="web: changed", **manager):
    host = SupervisedHost("h2", status=f"store:m2  RUNNING\n{other}\ncomplete\n", reread=reread)
    return replace(installed(2, Supervisord("store:m2", **manager)), machine=host, files=(FILE,))


@cases(
    "member, orders",
    {
        "another program runs": (supervised(), "stop start"),
        "it is starting": (supervised("store:app  STARTING"), "stop start"),
        "it would start": (supervised("", autostarted=("store:app",)), "stop start"),
        "it stays stopped": (supervised("store:app  STOPPED"), "stop update start"),
        "it has another group": (supervised("stores:app  RUNNING"), "stop update start"),
    },
)
async def test_a_group_is_updated_only_if_that_touches_no_other_program(member, orders):
    await ForeignMember(member).restart()
    assert member.machine.orders == orders.split()


async def test_a_supervisord_that_does_not_answer_gets_no_order():
    member = supervised()
    member.machine.status = "unix:///run/supervisor.sock no such file\ncomplete\n"
    with pytest.raises(HostFailed):
        await ForeignMember(member).restart()
    assert not member.machine.orders


@pytest.mark.parametrize("path", ["start", "restart", "removal", "rebuild"])
async def test_an_edit_that_is_not_loaded_is_refused_before_any_change(path):
    member = supervised(reread="store: changed")
    evidence = one_down(seen(2), installed=(member,))
    platform = ServiceMembers(cluster_of(evidence), diagnosed(evidence, fault()), Attempts())
    await platform.prepare(None)
    repair = Repair(fault(), Remedy(), means=Means.DATA, rejoining=("m2",))
    paths = {
        "start": ForeignMember(member).start,
        "restart": ForeignMember(member).restart,
        "removal": lambda: platform.would_help(repair),
        "rebuild": lambda: platform.site_for(unattended("--rebuild")),
    }
    with pytest.raises(Refused, match="group store"):
        await paths[path]()
    assert not member.machine.orders


async def test_a_correction_of_the_groups_file_is_printed_and_not_planned(monkeypatch):
    member, planning = supervised(), inputs()
    edit = FileEdit(target_of(member), FILE.path, "wrong\n", "right\n")
    correction = MemberCorrection(edit.target, (edit,), "stamp", "/d", "/w", "m2")
    facts = CorrectionFacts(correction, {}, (), True, True, None, False)
    observations = {"look": planning, "look_at_members": cluster_evidence(), "describe": facts}
    for name, value in observations.items():
        monkeypatch.setattr(correction_plans, name, AsyncMock(return_value=value))
    context = Mock(installed=(member,), done=(), wanted=planning.wanted)
    with pytest.raises(Refused) as refused:
        await correction_plans.plan_corrections(context, [edit])
    advice = refused.value.advice
    assert "right" in str(advice) and "stops store:app" in str(advice)
    orders = [each.words[3:] for each in advice.commands if not each.ours]
    assert orders == [("update", "store"), ("start", "store:app")]
