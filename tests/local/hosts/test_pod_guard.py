"""The guard of members in pods is etcd itself, so each release has to show that it works."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from etcdpilot.model.reports.starts import StartFault
from etcdpilot.observing.starts.logged_causes import explained
from etcdpilot.rendering.options import variable
from etcdpilot.rendering.pods import GUARDED, REPLACED
from lab.support.etcd_versions import Etcd, every_line
from lab.support.local.raw_etcd import TIMERS, free_ports
from lab.support.waits import until


def serves(etcd: Etcd, folder: Path, ports: list[int], options: dict[str, str]) -> bool:
    peer, client = (f"http://127.0.0.1:{port}" for port in ports)
    words = [f"--data-dir={folder}/data", "--name=a", "--logger=zap", *TIMERS]
    words += [f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}"]
    words += [f"--listen-client-urls={client}", f"--advertise-client-urls={client}"]
    options = {"initial-cluster": f"a={peer}"} | options
    environment, log = {variable(name): value for name, value in options.items()}, folder / "log"
    with log.open("wb") as output:
        process = subprocess.Popen(
            [etcd.directory / "etcd", *words], stderr=output, env=environment
        )
    try:
        until(lambda: process.poll() is not None or "serving client" in log.read_text(), 60)
        return process.poll() is None
    finally:
        process.terminate()
        process.wait(60)


@pytest.mark.parametrize("etcd", every_line(), ids=str)
def test_a_guarded_member_starts_only_with_its_wal(etcd: Etcd, tmp_path: Path) -> None:
    ports = free_ports(2)
    assert not serves(etcd, tmp_path, ports, GUARDED)
    assert not (tmp_path / "data").exists()
    assert explained((tmp_path / "log").read_text().splitlines()).fault is StartFault.LOST_DATA

    assert serves(etcd, tmp_path, ports, {})
    assert not serves(etcd, tmp_path, ports, GUARDED | REPLACED)
    assert explained((tmp_path / "log").read_text().splitlines()).fault is StartFault.FOREIGN_DATA
    assert serves(etcd, tmp_path, ports, GUARDED)

    (tmp_path / "data/member/wal").rename(tmp_path / "wal")
    assert not serves(etcd, tmp_path, ports, GUARDED)
