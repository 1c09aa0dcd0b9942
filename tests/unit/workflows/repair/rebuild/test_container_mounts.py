"""A container that its unit creates is rebuilt only in the directory that it has last used."""

from contextlib import nullcontext
from copy import replace

import pytest

from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.model.errors import Refused
from etcdpilot.model.spec.containers import ContainerPath, Engine, Storage
from etcdpilot.model.state.installed import InstalledMember, LogSource
from etcdpilot.observing.installed.unmanaged import DiskTraces
from etcdpilot.workflows.repair.rebuild import data_in_use
from tests.unit.workflows.stopped_members import request, stopped_member


def container(data, *, is_up=False):
    folders = (ContainerPath("/data", data, Storage.VOLUME),)
    engine = Engine("etcd", unit_file="/opt/start.sh", is_up=is_up, folders=folders)
    return InstalledMember("etcd", {"data-dir": data}, engine, LogSource(), LocalMachine())


async def test_a_mount_that_was_edited_under_a_running_container_is_refused(monkeypatch):
    planned = [container("/new"), replace(container("/other"), where="other")]
    monkeypatch.setattr(data_in_use, "next_containers", lambda _: planned)
    await data_in_use.require_same_mount(container("/new", is_up=True))
    with pytest.raises(Refused, match="in /old, but its next container gets /new"):
        await data_in_use.require_same_mount(container("/old", is_up=True))


@pytest.mark.parametrize("mounted", [0, 1])
async def test_a_removed_container_must_get_the_longest_log(monkeypatch, tmp_path_factory, mounted):
    writes = [request(4, b"early", b"1"), request(5, b"late", b"2")]
    paths = [
        stopped_member(tmp_path_factory.mktemp("disk"), "old", 2, writes[:count]).place.data
        for count in (1, 2)
    ]
    traces = DiskTraces(dict.fromkeys(paths, 0), [], set())
    monkeypatch.setattr(data_in_use, "next_containers", lambda _: ())
    monkeypatch.setattr(data_in_use, "search_disks", lambda _: traces)
    with nullcontext() if mounted else pytest.raises(Refused, match=f"the data in {paths[1]},"):
        await data_in_use.require_same_mount(container(paths[mounted]))
