"""What is remembered of applied files, and what a machine with older records is told."""

import pytest

from etcdpilot.model.state.generations import (
    OTHERS,
    AppliedFile,
    Authorship,
    Generation,
    SettingChange,
)
from etcdpilot.planning.checks import outdated
from tests.unit.clusters import cluster
from tests.unit.planning.checks.inputs import as_read
from tests.unit.planning.kubeadm_inputs import NOW

MADE = Authorship("apply", "ann", "laptop", NOW)


@pytest.mark.parametrize(
    ("earlier", "keys", "remembered"),
    [(49, 1, 50), (50, 1, 50), (2, 498, 3), (2, 499, 2), (2, 501, 1), (2, 0, 2)],
)
def test_the_oldest_changes_are_forgotten_but_never_the_last(earlier, keys, remembered):
    applied = AppliedFile(MADE, "", {}, ((SettingChange("old", "1", None),),) * earlier)
    after = outdated.after_applying(applied, dict.fromkeys(map(str, range(keys)), "1"), "", MADE)
    assert (len(after.changes), len(after.changes[-1])) == (remembered, keys or 1)


@pytest.mark.parametrize("value", ["10", "20", "30"])
def test_only_the_exact_value_makes_an_edit(value):
    edits = as_read([SettingChange("timers", None, "20")])
    assert outdated.makes_edits({"timers": value}, edits) == (value == "20")


@pytest.mark.parametrize(
    ("number", "has"),
    [(None, "an earlier one"), (4, "generation 4"), (5, "another one"), (6, "another one")],
)
@pytest.mark.parametrize(
    ("differing", "more", "misleads"),
    [
        ([], " That change is not finished.", True),
        ([OTHERS], "", False),
        (["CAs", OTHERS], " They differ in CAs.", True),
        (["users"], " They differ in users.", True),
    ],
)
def test_an_outdated_state_is_told_how_it_differs(number, has, differing, more, misleads):
    own = number and Generation(number, "", MADE)
    told = outdated.outdated_state(cluster(), own, Generation(5, "", MADE), as_read(differing))
    assert told.why.endswith(f"This state has {has}.{more}")
    assert told.misleads == misleads
    assert "state revert" not in str(told.remedy) and "--decrypt-with" not in str(told.remedy)


@pytest.mark.parametrize(
    ("settings", "advises_export"),
    [(None, True), ({"name": "prod"}, True), ({"state.signed-by": "key"}, False)],
)
def test_a_change_from_before_the_state_was_shared_needs_an_export(settings, advises_export):
    newest = Generation(5, "", MADE, file=settings and AppliedFile(MADE, "", settings))
    assert ("state export" in str(outdated.way_to_newer_version(newest))) == advises_export


@pytest.mark.parametrize("days", ["10", "20", "40"])
def test_only_an_earlier_retention_makes_a_new_file_outdated(days):
    key = "backup.keep.daily"
    changes = (
        (SettingChange(key, "20", "30"),),
        (SettingChange("a", None, "1"), SettingChange("b", None, "1")),
    )
    applied = as_read(AppliedFile(MADE, "", {key: "30", "a": "1", "b": "1"}, changes))
    assert bool(outdated.missing_edits(applied.settings | {key: days}, applied)) == (days == "20")
