"""An option of `repair` that asks for the impossible is refused, and a needless one is not."""

from unittest.mock import Mock

import pytest

from etcdpilot.model.advice import Remedy
from etcdpilot.model.next_step import ManualTask, Repair
from etcdpilot.model.repair_picture import Cure, Move
from etcdpilot.workflows.repair.unused_options import require_hosts_placed, unhonoured_options
from tests.unit.tables import refused_if
from tests.unit.workflows.repair.broken_clusters import fault
from tests.unit.workflows.repair.runs import unattended


@pytest.mark.parametrize(
    ("options", "backup", "has_quorum", "is_refused"),
    [
        ("--rebuild", "old.db", True, True),
        ("", "old.db", False, True),
        ("", "old.db", True, False),
        ("--rebuild --accept-data-loss", None, False, False),
    ],
)
def test_a_backup_that_was_to_replace_the_data_is_not_ignored(
    options, backup, has_quorum, is_refused
):
    task, diagnosis = ManualTask(fault(), Remedy("Do it.")), Mock(**{"quorum.holds": has_quorum})
    refusal = unhonoured_options(unattended(options, backup=backup), task, diagnosis)
    assert (refusal is not None and "--backup" in refusal.what) is is_refused


@pytest.mark.parametrize(
    ("move", "can_place", "is_refused"),
    [
        (Move(Cure.REPLACE_HOST, ("m2",)), False, True),
        (Move(Cure.REBUILD, ("m2",)), False, True),
        (Move(Cure.REBUILD, ("m2",)), True, False),
        (Move(Cure.START, ("m2",)), False, False),
    ],
)
def test_no_member_is_given_up_for_a_new_host_that_would_stay_unused(move, can_place, is_refused):
    platform = Mock(places_new_hosts=lambda _: can_place)
    platform.diagnosis.evidence.manager.way_to = lambda command: command
    with refused_if(is_refused):
        require_hosts_placed(
            Repair(fault(), Remedy(), move=move), platform, unattended("--new-host h")
        )
