"""`check perf` measures a real cluster, leaves no keys in it, and refuses to measure a busy one.
`check hosts` writes only to its own file."""

from __future__ import annotations

import asyncio
import subprocess
from pathlib import Path

import pytest

from etcdpilot.etcd.call_errors import Denied
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.hosts.setup.measurements import MEASURE, measured
from etcdpilot.model.errors import Refused
from etcdpilot.model.etcd.answers import Access
from etcdpilot.workflows.doctor import performance_check
from etcdpilot.workflows.doctor.performance_check import PREFIX, measure_performance
from lab.support.local.raw_etcd import RawCluster, usual_binaries


async def test_a_measurement_has_all_times_and_leaves_no_keys(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    async with (
        RawCluster(usual_binaries()[-1], tmp_path, members=1, tls=False) as cluster,
        CoreClient(cluster.endpoints) as client,
    ):
        found = await measure_performance(client, 50, 3, may_disturb=True)
        assert len(found.put.values) > 20 and found.put.at(0.5) > 0
        assert len(found.get.values) == len(found.put.values)
        assert len(found.watch.values) > 10
        assert (await client.kv.range(PREFIX, prefix=True)).count == 0
        assert await client.leases.list() == ()

        monkeypatch.setattr(performance_check, "BUSY", 5)

        async def write_a_lot() -> None:
            while True:
                await client.kv.put("others", "x")

        others = asyncio.ensure_future(write_a_lot())
        with pytest.raises(Refused, match="The cluster is busy"):
            await measure_performance(client, 50, 3)
        others.cancel()
        assert (await client.kv.range(PREFIX, prefix=True)).count == 0


@pytest.mark.parametrize("linked", [False, True])
def test_a_disk_is_measured_and_no_link_of_etcds_user_is_followed(tmp_path: Path, linked: bool):
    data, target = tmp_path / "data", tmp_path / "target"
    data.mkdir()
    target.write_text("of root")
    # `exec` keeps the process ID, which is part of the file's name.
    link = f'ln -s "{target}" "$1/.etcdpilot-disk-test.$$"; ' if linked else ""
    words = ["sh", "-c", f'{link}exec sh -c "$2" sh "$1" "" ""', "sh", str(data), MEASURE]
    done = subprocess.run(words, capture_output=True, check=True)
    assert bool(measured(done.stdout).writes) is not linked
    assert target.read_text() == "of root" and not [*data.iterdir()]


async def test_a_user_needs_permission_for_the_keys_of_the_measurement_only(tmp_path: Path):
    async with (
        RawCluster(usual_binaries()[-1], tmp_path, members=1, tls=False) as cluster,
        CoreClient(cluster.endpoints) as admin,
    ):
        await admin.auth.add_role("perf")
        await admin.auth.permit("perf", Access.READWRITE, PREFIX, prefix=True)
        for name, role in (("root", "root"), ("measurer", "perf"), ("guest", "")):
            await admin.auth.add_user(name, "secret")
            if role:
                await admin.auth.grant_role(name, role)
        await admin.auth.enable()
        async with CoreClient(cluster.endpoints, user="measurer", password="secret") as client:
            found = await measure_performance(client, 50, 3, may_disturb=True)
            assert found.put.values and not found.stopped
        async with CoreClient(cluster.endpoints, user="guest", password="secret") as client:
            with pytest.raises(Denied):
                await measure_performance(client, 50, 3)
