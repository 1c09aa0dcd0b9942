"""A controller that has lost its lock, and members whose cluster was replaced, can do no harm."""

from __future__ import annotations

import re
import shutil
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from lab.hosts import Lab
from lab.hosts.installations.own_cluster import Site, pid
from lab.hosts.site import CRASH_INJECTION
from lab.support.extent import LONG
from lab.support.waits import until

# For two applies and two changes, which take 20 s on a machine without other load.
pytestmark = pytest.mark.timeout(400)


@pytest.fixture
def site(three_hosts: Lab, tmp_path: Path) -> Site:
    made = Site(three_hosts, tmp_path / "site").init()
    made.apply()
    # If etcd-2 led, its removal would begin with one more step.
    made.run("member", "move-leader", "etcd-0")
    return made


@contextmanager
def suspended(site: Site, moment: str, *words: str) -> Iterator[subprocess.Popen[str]]:
    """Start `etcdpilot WORDS`, which suspends itself at this moment of its journal. At the end of
    the block, it continues until it ends."""
    going = site.lab.start(
        [*CRASH_INJECTION, f"stop:{moment}", *words],
        cwd=site.folder,
        stdout=-1,
        stderr=-2,
        text=True,
    )
    try:
        until(lambda: is_stopped(going.pid), 60)
        yield going
    finally:
        going.send_signal(signal.SIGCONT)
        going.wait(100)


def is_stopped(pid: int) -> bool:
    return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] == "T"


def half_a_minute_passes(site: Site) -> None:
    if LONG:
        time.sleep(32)
    else:
        site.expire_locks()


def voters(site: Site) -> set[str]:
    return {line.split(", ")[2] for line in site.ctl("member", "list").splitlines()}


def test_a_suspended_controller_changes_nothing_after_another_one_took_over(
    site: Site, tmp_path: Path
) -> None:
    second = Site(site.lab, tmp_path / "second")
    shutil.copytree(site.folder, second.folder, dirs_exist_ok=True)
    with suspended(site, "after:1", "member", "remove", "etcd-2", "--yes") as first:
        half_a_minute_passes(site)
        assert "is outdated" in second.run("plan", code=3).stderr
        shutil.copytree(site.state, second.state, dirs_exist_ok=True)
        taken_over = second.run("member", "remove", "etcd-1", "--yes")
    said, _ = first.communicate()
    assert voters(second) == {"etcd-0", "etcd-2"}, said
    assert second.healthy()
    assert first.returncode == 4, said
    assert "etcdpilot plan" in said and "Nothing was changed" in said, said
    told = taken_over.stdout + taken_over.stderr
    assert re.search(r"was interrupted .* during step 1/\d '[^']* etcd-2", told), told
    assert "If its result is missing afterwards, run it again." in told, told


def test_a_command_stops_working_on_a_removed_host_after_another_controller_took_over(
    site: Site, tmp_path: Path
) -> None:
    """The first controller has removed etcd-2 and is about to stop it. The second one adds etcd-2
    again."""
    second = Site(site.lab, tmp_path / "second")
    shutil.copytree(site.folder, second.folder, dirs_exist_ok=True)
    with suspended(site, "after:3", "member", "remove", "etcd-2", "--yes") as first:
        half_a_minute_passes(site)
        shutil.copytree(site.state, second.state, dirs_exist_ok=True)
        second.apply()
    said, _ = first.communicate()
    assert first.returncode == 4 and "Nothing was changed after that" in said, said
    assert voters(second) == {"etcd-0", "etcd-1", "etcd-2"} and second.healthy()


def test_two_lost_hosts_that_boot_after_a_rebuild_stay_down_until_they_rejoin(site: Site) -> None:
    site.ctl("put", "before", "1")
    lost = site.lab.hosts[1:]
    for host in lost:
        host.power_cut()
    without = ("--lost", "etcd-1", "--lost", "etcd-2")
    site.run("recover", "quorum", *without, "--yes-i-mean", "prod", timeout=300)
    site.ctl("put", "after", "1")
    for host in lost:
        host.start_booting()
    for host in lost:
        host.wait_until_up()
        until(lambda host=host: "its cluster was replaced" in host.journal("etcd"), 60)
    assert [pid(host) for host in lost] == ["0", "0"]

    diagnosis = site.run("doctor", code=1).stdout
    print(diagnosis)
    assert "CLU-027" in diagnosis and "etcdpilot repair" in diagnosis
    site.run("repair", "--yes", timeout=300)
    assert voters(site) == {"etcd-0", "etcd-1", "etcd-2"} and site.healthy()
    assert site.ctl("get", "", "--prefix", "--keys-only").split() == ["after", "before"]
