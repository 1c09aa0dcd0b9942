"""A change with which systemd ends etcd some seconds after each start."""

from __future__ import annotations

from pathlib import Path

import pytest
import yaml

from lab.hosts import Lab
from lab.hosts.installations.own_cluster import Site, pid
from lab.support.extent import only_long
from lab.support.waits import until


@pytest.fixture
def site(three_hosts: Lab, tmp_path: Path) -> Site:
    made = Site(three_hosts, tmp_path / "site")
    made.init().apply()
    made.ctl("put", "kept", "yes")
    return made


def set_lifetime(site: Site, seconds: int) -> None:
    document = yaml.safe_load(site.file.read_text())
    hosts = document.get("hosts") or {}
    document["hosts"] = hosts | {"service": {"settings": {"RuntimeMaxSec": seconds}}}
    site.write(yaml.safe_dump(document))


def pids(site: Site) -> set[tuple[str, str]]:
    return {(host.name, pid(host)) for host in site.lab.hosts}


def test_a_member_that_ends_after_five_seconds_is_rolled_back_and_no_other_restarts(site: Site):
    text, before = site.file.read_text(), pids(site)
    default_watch = {"ETCDPILOT_WATCH_AFTER_CHANGE": ""}
    set_lifetime(site, 5)
    said = site.run("apply", "--yes", code=6, env=default_watch).stderr
    assert "was rolled back, and answers again" in said, said
    site.run("apply", "--yes", code=3)
    assert len(before & pids(site)) == 2
    site.write(text)
    assert site.has_nothing_to_do() and site.healthy()


@only_long
def test_if_all_members_end_later_the_corrected_file_and_one_apply_are_enough(site: Site):
    text = site.file.read_text()
    set_lifetime(site, 60)
    site.apply()
    before = pids(site)
    until(lambda: len(before & pids(site)) < 2, 90)
    site.write(text)
    site.apply()
    assert {host.show("etcd", "RuntimeMaxUSec") for host in site.lab.hosts} == {"infinity"}
    assert site.has_nothing_to_do() and site.healthy()
    assert site.ctl("get", "kept", "--print-value-only") == "yes\n"
