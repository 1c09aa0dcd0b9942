"""Edits are made in the own files of members, safely for the quorum, or are taken back."""

import asyncio
from contextlib import contextmanager

import pytest

from etcdpilot.diagnosing.wording.option_edits import change_options, target_of
from etcdpilot.model.edits import AccessEdit, Rejoin
from etcdpilot.model.errors import Busy, ClusterFailed, Refused
from etcdpilot.model.plans.events import Done
from etcdpilot.model.selection import HostsAsked
from etcdpilot.workflows.context.over_ssh import through_hosts
from etcdpilot.workflows.members.edits_in_place import (
    change_for,
    correct_in_place,
    unfinished_edits,
)
from etcdpilot.workflows.repair.report import RepairReport
from lab.hosts.installations.foreign_layouts import DEBIAN
from lab.support.extent import only_long
from lab.support.waits import until
from tests.hosts.printed_remedies import SETTINGS
from tests.hosts.tutorial_cluster import Tutorial


class Interrupted(Exception):
    pass


class Agreeing:
    """Agrees to every plan, and ends the command after the step `last`."""

    def __init__(self, last):
        self.last = last
        self.report = RepairReport()

    def show_plan(self, plan):
        print(*(each.step for each in plan.steps), sep="\n")

    async def ask(self, context, plan):
        pass

    def show_event(self, event):
        if isinstance(event, Done):
            self.report.note_step(event.step)
            if event.number == self.last:
                raise Interrupted


@pytest.fixture
def site(three_hosts, tmp_path, monkeypatch):
    for name, value in three_hosts.environment(XDG_STATE_HOME=str(tmp_path)).items():
        monkeypatch.setenv(name, value)
    return Tutorial(three_hosts, tmp_path, DEBIAN)


@contextmanager
def opened(site):
    asked = HostsAsked(tuple(each.address for each in site.hosts))
    with site.lab.inside_controller(), through_hosts(asked) as config:
        yield config


def correct(site, edits_of, last=0):
    dialog = Agreeing(last)
    with opened(site) as config:
        edits = edits_of(config)
        asyncio.run(correct_in_place(config, edits, dialog, change_for(edits)))
    return dialog.report.kept


def setting(options, members=slice(None)):
    return lambda config: [
        edit
        for member in config.installed[members]
        for edit in change_options(member, options).facts.edits
    ]


def processes(site):
    return [each.show("etcd", "MainPID") for each in site.hosts]


def assert_whole(site):
    for host in site.hosts:
        until(lambda host=host: site.etcdctl("get /kept/1 | grep -q x", at=host), 60)
    with opened(site) as config:
        assert not unfinished_edits(config)


def test_a_harmful_edit_is_taken_back_and_reaches_no_second_member(site):
    def files():
        return [
            each.output_of(f"stat -c '%U %a' {SETTINGS}; cat {SETTINGS}") for each in site.hosts
        ]

    def with_taken_port(config):  # no file shows that
        edits = setting({"listen-metrics-urls": "http://127.0.0.1:22"})(config)
        return edits + [AccessEdit(target_of(x), SETTINGS, "etcd", "400") for x in config.installed]

    old_files, before = files(), processes(site)
    with pytest.raises(Refused, match="may not start again"):
        correct(site, setting({"election-timeout": "1"}))
    with pytest.raises(ClusterFailed, match="exits after its correction"):
        correct(site, with_taken_port)
    assert files() == old_files
    assert sum(old != new for old, new in zip(before, processes(site), strict=True)) == 1
    assert_whole(site)

    site.stop(site.hosts[0])
    before = processes(site)
    for code, edits_of in (
        ("I2", setting({"snapshot-count": "7000"}, slice(1, 2))),
        ("I7", setting({"data-dir": "/var/lib/etcd/empty"}, slice(1))),
        ("I7", setting({"force-new-cluster": "true"}, slice(1))),
    ):
        with pytest.raises(Refused) as refused:
            correct(site, edits_of)
        assert refused.value.code == code
    assert processes(site) == before

    site.stop(site.hosts[1])  # without a quorum, only the hosts can hold a lock
    lock = "/run/etcdpilot/repair.in-place.lock"
    site.hosts[0].run(f"mkdir -p {lock} && echo 'a colleague' >{lock}/owner")
    with pytest.raises(Busy, match="a colleague"):
        correct(site, setting({"snapshot-count": "7000"}, slice(1)))
    assert files() == old_files


@only_long
def test_an_interrupted_rolling_correction_is_finished(site):
    site.hosts[0].run(rf"printf '# caf\351\n' >>{SETTINGS}; chown etcd {SETTINGS}")
    with pytest.raises(Interrupted):
        correct(site, setting({"snapshot-count": "7000"}), last=2)
    correct(site, unfinished_edits)
    for host, process in zip(site.hosts, processes(site), strict=True):
        host.run(f"grep -q ETCD_SNAPSHOT_COUNT=7000 /proc/{process}/environ")
    assert b"caf\xe9\n" in (site.hosts[0].root / SETTINGS[1:]).read_bytes()
    assert site.hosts[0].output_of(f"stat -c %U {SETTINGS}").strip() == "etcd"
    assert_whole(site)


@only_long
def test_members_that_are_all_down_are_corrected_together(site):
    site.stop()
    for host in site.hosts:
        host.run(f"echo ETCD_ELECTION_TIMEOUT=1 >>{SETTINGS}")
    kept = dict(correct(site, setting({"election-timeout": None})))
    assert all("TIMEOUT=1" in host.read(kept[host.address]) for host in site.hosts)
    assert_whole(site)


@only_long
def test_a_member_joins_anew_although_each_step_is_interrupted(site):
    host = site.hosts[0]
    site.stop(host)
    site.damage_database(host)
    with pytest.raises(Interrupted):
        correct(site, lambda config: [Rejoin(target_of(config.installed[0]))], last=2)
    for last in (2, 3):
        with pytest.raises(Interrupted):
            correct(site, unfinished_edits, last)
    _, old_data = correct(site, unfinished_edits)[-1]
    host.run(f"test -s {old_data}/snap/db")
    assert_whole(site)
