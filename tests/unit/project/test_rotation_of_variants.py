"""Which cases `make test` and `make test-long` choose."""

from itertools import product
from pathlib import Path
from unittest.mock import Mock

import pytest

from lab.support import extent
from lab.support.etcd_versions import Etcd
from tests.support import quick_tests
from tests.support.rotation import out_of_turn

RELEASES = [Etcd(f"3.{minor}.0", Path()) for minor in (4, 5, 6)]
FAULTS = ("full disk", "lost WAL")


@pytest.fixture(autouse=True)
def as_in_the_long_tests(monkeypatch):
    monkeypatch.setattr(extent, "FULL", False)
    monkeypatch.setattr(extent, "LONG", True)


def case(marker=None, **parameters):
    item = Mock(path=Path("test_a.py"), nodeid="test_a.py", originalname="test_it")
    item.callspec.params = parameters
    item.get_closest_marker = lambda name: marker.mark if marker and marker.name == name else None
    return item


@pytest.mark.parametrize(
    ("name", "variants", "most"),
    [("etcd", RELEASES, 1), ("layout", "abcdefghi", 3), ("members", (1, 3), 1)],
)
def test_each_run_has_each_fault_and_four_runs_have_all_variants(name, variants, most):
    marker = pytest.mark.rotates("members")
    cases = [case(marker, fault=fault, **{name: each}) for fault, each in product(FAULTS, variants)]
    runs = [set(cases) - out_of_turn(cases, seed) for seed in range(5, 9)]
    for run in runs:
        assert {each.callspec.params["fault"] for each in run} == set(FAULTS)
        assert len(run) <= most * len(FAULTS)
    assert set().union(*runs) == set(cases)


def test_a_test_about_the_differences_of_releases_gets_all():
    assert not out_of_turn([case(pytest.mark.no_rotation, etcd=each) for each in RELEASES], 1)


def test_make_faults_gets_all_releases_and_kill_points(monkeypatch):
    monkeypatch.setattr(extent, "FULL", True)
    assert not out_of_turn([case(etcd=each) for each in RELEASES], 1)
    assert extent.kill_points(range(1, 30), every=9) == range(1, 30)


def test_the_seeds_lead_through_all_kill_points(monkeypatch):
    points = []
    for seed in range(9):
        monkeypatch.setattr(extent, "SEED", seed)
        points += extent.kill_points(range(1, 30), every=9)
    assert sorted(points) == list(range(1, 30))


def test_a_quick_test_is_left_to_the_lab_for_other_releases_than_that_of_make_test(monkeypatch):
    monkeypatch.setattr(quick_tests, "quick_versions", lambda: RELEASES[:1])
    cases = [case(etcd=each) for each in RELEASES]
    for each in cases:
        quick_tests.mark(each)
    assert [each.add_marker.called for each in cases] == [False, True, True]
