"""Which changes of the release are allowed, and what comes before them."""

import re
from copy import replace

import pytest

from etcdpilot.model.etcd.releases import RECOMMENDED
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.knowledge import Known
from etcdpilot.model.spec.cluster_spec import HostKind
from etcdpilot.model.state.observation import StoredData
from etcdpilot.model.state.recorded_state import LastRun
from etcdpilot.model.steps.member_steps import AddLearner, RemoveMember
from etcdpilot.model.steps.release_steps import (
    CheckOldRelease,
    CheckStoredMembership,
    EnableDowngrade,
    SaveRaftSnapshots,
)
from etcdpilot.model.steps.steps import InstallBinaries, SaveSnapshot, StartMembers
from etcdpilot.planning.checks import learner_checks, running_releases, version_checks
from etcdpilot.planning.checks.planned_ways import gone_for_good
from tests.unit.clusters import cluster, member
from tests.unit.planning.checks.inputs import (
    ADOPTED,
    NAMES,
    NO_DATA,
    RESTART,
    A,
    B,
    C,
    codes,
    inputs,
    marker,
    on_machine,
    running,
    status,
    stopped,
)

V = Version.parse


def changing(releases, target, states="vvv", hosts=(), **spec):
    answers = [None if x == "?" else status(at, x) for at, x in enumerate(releases.split())]
    return inputs(*hosts, states=states, wanted=cluster(version=V(target), **spec), answers=answers)


def ran(release):
    return stopped(marker=marker(last_run=LastRun(V(release))))


@pytest.mark.parametrize(
    ("releases", "target", "refused"),
    [
        ("3.0.17", "3.0.17", ""),
        ("3.0.17", "3.1.20", "I19"),
        ("3.1.20", "3.2.32", ""),
        ("3.4.45", "3.5.37", ""),
        ("3.4.45", "3.5.1", "I19"),
        ("3.4.45", "3.6.18", "I19"),
        ("3.4.45", "3.7.5", "I19"),
        ("3.5.30", "3.5.31", ""),
        ("3.5.31", "3.5.30", ""),
        ("3.5.31", "3.6.18", "I20"),
        ("3.5.32", "3.6.18", ""),
        ("3.6.10", "3.7.5", "I20"),
        ("3.6.11", "3.7.5", ""),
        ("3.7.5", "3.8.0", ""),
        ("3.7.5", "4.7.0", "I19"),
        ("4.7.0", "3.7.5", "I19"),
        ("3.8.0", "3.7.5", ""),
        ("3.7.5", "3.6.18", ""),
        ("3.6.18", "3.5.37", ""),
        ("3.7.5", "3.5.37", "I19"),
        ("3.6.18", "3.4.45", "I19"),
        ("3.5.37", "3.4.45", "I19"),
        ("3.4.45 3.5.37", "3.4.45", ""),
        ("3.4.45 3.5.37", "3.5.37", ""),
    ],
)
def test_a_cluster_changes_by_one_minor_release_from_a_safe_patch(releases, target, refused):
    assert codes(version_checks.version_refusals(changing(releases, target))) == refused


@pytest.mark.parametrize(
    ("release", "target", "between"),
    [
        ("3.4.45", "3.7.5", (3, 5)),
        ("3.5.37", "3.7.5", (3, 6)),
        ("3.7.5", "3.4.45", (3, 6)),
        ("3.6.18", "3.4.45", (3, 5)),
    ],
)
def test_a_refused_jump_names_the_next_release(release, target, between):
    (refusal,) = version_checks.version_refusals(changing(release, target))
    assert str(refusal.remedy).endswith(f"upgrade {RECOMMENDED[between]}")


@pytest.mark.parametrize(
    ("target", "states", "refused"),
    [
        ("3.5.37", "vv-", "I4"),
        ("3.5.37", "vva", "I4"),
        ("3.5.37", "vvl", ""),
        ("3.6.18", "vv-", ""),
        ("3.7.5", "vv-", ""),
        ("3.5.37", "vvd", "I19"),
        ("3.6.18", "vvd", ""),
        ("3.7.5", "vvd", "I19"),
        ("3.7.5", "vvv", ""),
    ],
)
def test_a_missing_member_blocks_only_some_changes(target, states, refused):
    given = changing("3.6.16 3.6.16", target, states, (running(), running(), None))
    assert codes(version_checks.version_refusals(given)) == refused


@pytest.mark.parametrize(
    ("first", "target", "way"),
    [
        ("3.5.30", "3.5.37", ""),
        ("3.5.32", "3.6.18", ""),
        ("3.5.31", "3.6.18", "3.5.99"),
        ("3.3.27", "3.7.5", "3.4.99 3.5.99 3.6.99"),
        ("3.6.1", "3.5.37", ""),
        ("3.6.1", "4.0.0", ""),
    ],
)
def test_the_way_to_a_release_leads_through_each_line(first, target, way):
    releases = version_checks.releases_on_the_way(
        V(first), V(target), lambda line: Version(*line, 99)
    )
    assert list(map(str, releases)) == [*way.split(), target]


@pytest.mark.parametrize("newest", [None, V("3.5.29"), V("3.5.30")])
def test_the_way_to_a_release_never_leads_back(newest):
    assert version_checks.releases_on_the_way(V("3.5.30"), V("3.7.5"), lambda _: newest) == (
        V("3.7.5"),
    )


@pytest.mark.parametrize(
    ("releases", "target", "steps"),
    [
        ("3.5.37", "3.5.37", []),
        ("3.3.26", "3.3.27", [SaveSnapshot]),
        ("3.3.27", "3.4.45", [CheckOldRelease, SaveSnapshot]),
        ("3.4.45", "3.5.37", [SaveSnapshot]),
        ("3.5.37", "3.6.18", [SaveSnapshot, CheckStoredMembership]),
        ("3.6.16", "3.6.18", [SaveSnapshot]),
        ("3.6.18", "3.7.5", [SaveSnapshot, SaveRaftSnapshots]),
        ("3.7.3", "3.7.5", [SaveSnapshot]),
        ("3.8.0", "3.8.1", [SaveSnapshot]),
        ("3.7.5", "3.6.18", [SaveSnapshot, EnableDowngrade]),
        ("3.6.18 3.5.37", "3.5.37", [SaveSnapshot]),
    ],
)
def test_each_change_of_the_release_has_its_preparation(releases, target, steps):
    given = changing(releases, target)
    planned = version_checks.preparing_steps(
        given.wanted, given.observed, {A: ""}, running_releases.releases(given)
    )
    assert list(map(type, planned)) == steps


@pytest.mark.parametrize(
    ("downgrade", "releases", "target", "cancels"),
    [
        ("3.5.0", "3.6.18", "3.6.18", True),
        ("3.6.0", "3.7.5", "3.6.18", False),
        ("3.7.0", "3.8.0", "3.6.18", False),
        ("3.6.0", "3.7.5", "3.7.5", True),
        (None, "3.5.37 3.6.18", "3.6.18", True),
        (None, "3.5.37 3.6.18", "3.5.37", False),
        (None, "3.6.16 3.6.18", "3.6.18", False),
        (None, "", "3.6.18", False),
    ],
)
def test_a_downgrade_that_is_not_wanted_any_more_is_cancelled(downgrade, releases, target, cancels):
    given = inputs(answers=[status(0, downgrade_target=downgrade)] if downgrade else [])
    now = dict(zip(NAMES, map(V, releases.split()), strict=False))
    assert (
        any(version_checks.cancelling_steps(cluster(version=V(target)), given.observed, now))
        == cancels
    )


@pytest.mark.parametrize(
    ("last", "binary", "installed"),
    [
        ("3.5.30", "3.5.30", "3.5.30"),
        ("3.5.29", "3.5.29", None),
        ("3.5.31", "3.5.31", None),
        ("3.5.29", "3.5.30", "3.5.29"),
    ],
)
def test_a_foreign_binary_serves_only_for_a_last_start(last, binary, installed):
    given = inputs(
        stopped(binary=Known(V(binary)), installed=False), states="ddv", answers=[status(2)]
    )
    steps = version_checks.install_steps(given.wanted, given.observed, {A: LastRun(V(last))})
    releases = {name: step.version for step in steps for name in step.members}
    assert list(map(releases.get, NAMES)) == [installed, "3.5.30", None]


@pytest.mark.parametrize(
    ("release", "option", "target", "refused"),
    [
        ("3.3.27", None, "3.3.28", ""),
        ("3.3.27", None, "3.4.45", "I19"),
        ("3.3.27", "true", "3.4.45", ""),
        ("3.5.37", None, "3.6.18", ""),
        ("3.5.37", "true", "3.6.18", "I20"),
        ("3.5.37", "true", "3.7.5", "I20"),
        ("3.6.18", "true", "3.7.5", ""),
    ],
)
def test_no_upgrade_takes_the_v2_api_away(release, option, target, refused):
    members = (member(0, options=(("enable-v2", option),) if option else ()),)
    given = changing("", target, "d", (ran(release),), members=members)
    assert codes(version_checks.v2_refusals(given, V(target))) == refused


@pytest.mark.parametrize(
    ("releases", "states", "refused"),
    [
        ("3.4.0 3.4.0 3.4.0", "vvv", ""),
        ("3.4.0 3.3.27 3.4.0", "vvv", "I5"),
        ("3.3.27 3.4.0 3.4.0", "vvv", "I5"),
        ("3.4.0 3.4.0 ?", "vvd", "I5"),
        ("? 3.4.0 3.4.0", "dvv", "I5"),
        ("3.5.9 3.4.0 ?", "vvd", ""),
        ("3.5.9 3.5.9 ?", "vvv", "I5"),
        ("3.4.0 ? ?", "vdd", ""),
    ],
)
def test_a_learner_needs_voters_that_are_known_to_support_it(releases, states, refused):
    given = changing(releases, "3.5.30", states)
    assert codes(learner_checks.learner_support_refusals(given, [AddLearner("new", ())])) == refused


def test_only_members_without_reachable_data_are_gone_for_good():
    assert gone_for_good(inputs(None, stopped(data=NO_DATA), stopped(), None, states="dddd")) == (
        A,
        B,
    )
    assert gone_for_good(inputs(None)) == ()


@pytest.mark.parametrize(
    ("release", "is_behind"), [("3.5.29", True), ("3.5.30", False), ("3.5.31", True)]
)
def test_a_stopped_member_starts_with_its_last_release(release, is_behind):
    given = inputs(ran(release), ran(release), states="vdd")
    assert running_releases.releases(given) == {B: V(release)}
    assert list(running_releases.behind(given)) == [B] * is_behind


def test_only_that_member_loses_the_options_that_its_last_release_lacks():
    options = (("unknown", "1"), ("snapshot-count", "9"), ("log-format", "json"))
    wanted = cluster(*(member(at, options=options) for at in range(3)))
    before = running_releases.as_it_was(wanted, B, LastRun(V("3.4.45")))
    assert [each.options for each in before.members] == [options, options[:2], options]


@pytest.mark.parametrize(
    ("data", "own", "states", "refused"),
    [
        ("3.5", "3.5.1", "ddd", ""),
        ("3.5", "3.7.5", "ddd", ""),
        ("3.4", "3.5.1", "ddd", ""),
        ("3.4", "3.7.5", "ddd", "I19"),
        ("3.4", "3.7.5", "dvv", ""),
    ],
)
def test_an_adopted_member_needs_a_release_that_fits_its_data(data, own, states, refused):
    given = inputs(
        states=states, wanted=cluster(adopted=ADOPTED), stored=((A, StoredData((), data, own)),)
    )
    assert codes(running_releases.missing_release_refusals(given)) == refused


@pytest.mark.parametrize(("binary", "refused"), [("3.5.29", ""), ("3.5.30", "I19")])
def test_a_local_member_needs_the_binary_that_it_last_ran(binary, refused):
    given = inputs(replace(ran("3.5.29"), binary=Known(V(binary))), states="dvv")
    local = replace(given, wanted=cluster(kind=HostKind.LOCAL))
    assert codes(running_releases.missing_release_refusals(local)) == refused
    assert codes(running_releases.missing_release_refusals(given)) == ""


@pytest.mark.parametrize(
    ("joining", "advice"),
    [((C,), []), ((C, "x"), ["x, take it"]), (("x", "y"), ["x and y, take them"])],
)
def test_new_members_must_leave_the_file_until_the_cluster_has_learners(joining, advice):
    steps = [*(AddLearner(name, ()) for name in joining), RemoveMember(C, "", "")]
    (refusal,) = learner_checks.learner_support_refusals(
        changing("3.3.26 3.3.26 3.3.27", "3.3.27"), steps
    )
    assert refusal.what.endswith(f": {A} and {B} run etcd 3.3.26.")
    assert re.findall("file lists (.*?) out", str(refusal.remedy)) == advice


@pytest.mark.parametrize(
    ("release", "step", "refused"),
    [
        ("3.4.45", RESTART, True),
        ("3.4.45", InstallBinaries((A,), ""), True),
        ("3.4.45", StartMembers((A,)), False),
        ("3.5.30", RESTART, False),
    ],
)
def test_an_old_release_is_not_installed_on_a_processor_that_it_rejects(release, step, refused):
    given = changing("", release, hosts=(on_machine(architecture="arm64"),))
    assert any(version_checks.processor_refusals(given, (step,))) == refused
