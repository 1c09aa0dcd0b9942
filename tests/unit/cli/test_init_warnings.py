"""`init` warns of a poor number of members and of a release with defects, beside the file."""

import pytest
from click.testing import CliRunner

from etcdpilot.cli.main import main
from etcdpilot.clusterfile.load import load
from etcdpilot.model.etcd.releases import NEWEST
from etcdpilot.model.etcd.versions import Version
from lab.hosts.etcd_binaries import BUILT


def warnings_of(members, *options):
    hosts = [f"192.0.2.{number + 1}" for number in range(members)]
    ended = CliRunner().invoke(main, ["init", *hosts, *options], catch_exceptions=False)
    load(ended.stdout)
    return ended.stderr


@pytest.mark.parametrize(
    ("members", "said"),
    [(1, "any failure stops"), (2, "any failure stops"), (3, ""), (4, "1 failure, as 3"), (5, "")],
)
def test_only_an_odd_number_from_three_on_gets_no_warning(members, said):
    warnings = warnings_of(members, "--etcd-version", "3.6.18")
    assert said in warnings and bool(warnings) == bool(said)


@pytest.mark.parametrize(("chosen", "warns"), [(Version(3, 5, 30), True), (NEWEST[0], False)])
def test_known_defects_of_the_chosen_release_are_named_before_apply(chosen, warns, monkeypatch):
    monkeypatch.setattr("etcdpilot.releases.automatic.choose_version", lambda: chosen)
    said = warnings_of(3)
    assert ("known defects" in said) == (f"--etcd-version {NEWEST[0]}" in said) == warns


def test_the_lab_runs_the_recommended_releases():
    assert sorted(map(str, NEWEST)) == sorted(BUILT)
