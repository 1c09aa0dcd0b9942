"""Runs the examples of the README and the guide that need no other hosts, exactly as they are
printed."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from etcdpilot.state.directory import StateFolder
from lab.support.extent import only_long
from lab.support.local.commands import Folder
from lab.support.local.ports import temporary_directory
from lab.support.paths import ROOT
from tests.local.outages import OUTAGES
from tests.local.pki.certified_cluster import Certified
from tests.support.accepted_certificates import old_authorities
from tests.support.command_blocks import (
    PAGES_WITHOUT_HOSTS,
    TUTORIAL_ON_HOSTS,
    blocks_in,
    blocks_of,
    sections_of,
    type_blocks,
    type_page,
)

PYTEST = (sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider")

pytestmark = pytest.mark.local


def with_etcdpilot(folder: Folder) -> dict[str, str]:
    path = f"{Path(sys.executable).parent}{os.pathsep}{folder.environment['PATH']}"
    return folder.environment | {"PATH": path}


def test_the_first_commands_of_the_readme_work_as_printed(folder: Folder) -> None:
    """A unit test finds its other commands on pages that `make release` and tests/hosts run."""
    blocks = [block for block in blocks_of(ROOT / "README.md") if "etcdpilot up" in block]
    assert len(blocks) == 1
    done = subprocess.run(
        ["bash", "-e", "-c", blocks[0]],
        cwd=folder.path,
        env=with_etcdpilot(folder),
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0 and "world" in done.stdout, done.stdout + done.stderr


def comparable_lines(output: str) -> set[str]:
    """Without what differs from run to run: times, numbers, IDs, the leader, the width of columns,
    and the marks of lines that a page leaves out."""
    output = re.sub(r"\d{8}T[\d.]+Z|\b\d+ (s|min)\b", "TIME", output)
    output = re.sub(r"\b[0-9a-f]{6}\b", "N", output)  # the name of an event may have no digit
    output = re.sub(r"\b[0-9a-f]*[0-9][0-9a-f]*\b", "N", output).replace(" leader ", " follower ")
    return {" ".join(line.split()) for line in output.splitlines()} - {"", "…"}


def test_the_tutorial_works_without_hosts_and_shows_real_output(folder: Folder) -> None:
    steps = sections_of(ROOT / "docs/start/tutorial.md")
    del steps[TUTORIAL_ON_HOSTS]
    text = "".join(steps.values())
    shown = type_blocks(blocks_in(text), folder.path, with_etcdpilot(folder), cluster="dev")
    printed = comparable_lines("".join(blocks_in(text, "text")))
    real = comparable_lines(shown.replace(str(folder.path), "/home/ops"))
    assert printed and printed - real == set(), shown


@pytest.mark.timeout(600)
@only_long
def test_the_commands_of_the_outage_page_repair_each_outage(tmp_path: Path) -> None:
    page = ROOT / "docs/recover/outage.md"
    with_commands = {heading for heading, text in sections_of(page).items() if blocks_in(text)}
    assert with_commands == {heading for outage in OUTAGES for heading in outage.sections}
    cluster = Certified.at(tmp_path)
    try:
        old_authorities(StateFolder(cluster.state))
        cluster.begin_with(3)
        for outage in OUTAGES:
            outage.cause(cluster)
            type_page(
                page, tmp_path, with_etcdpilot(cluster), cluster="dev", sections=outage.sections
            )
            assert cluster.run("kv", "get", "/app/name", "--raw").out == "Corner Shop", outage
            cluster.check_health()
    finally:
        cluster.destroy()


RUN_ALL = """
import runpy, sys
for path in sys.argv[1:]:
    print(f"== {path.rpartition('/')[2]}", flush=True)
    runpy.run_path(path, run_name="__main__")
"""


def test_the_programs_on_the_page_about_python_run(new_etcd_cluster: Any) -> None:
    """The page shows the programs of examples/python. A unit test compares the two."""
    cluster = new_etcd_cluster(members=1)
    programs = sorted((ROOT / "examples/python").glob("*.py"))
    done = subprocess.run(
        [sys.executable, "-c", RUN_ALL, *map(str, programs)],
        env=cluster.environment,
        capture_output=True,
        text=True,
        check=False,
    )
    assert (done.returncode, done.stderr) == (0, "")
    assert (
        re.sub(r"(revision) \d+", r"\1 N", done.stdout).replace(" \n", "\n")
        == """\
== errors.py
== leading.py
led and wrote: True
== listing.py
listed jobs/1
put jobs/2
delete jobs/2
== start.py
blue with lock revision N
services/web/1 10.0.0.1:80
== transactions.py
True
True
True at revision N
== watching.py
put orders/1 new
put orders/1 paid
delete orders/1
== without_asyncio.py
config/colour blue
"""
    )


UNIT = """\
[Service]
Type=notify
ExecStart=/usr/bin/etcd --name etcd-0 --data-dir /var/lib/etcd
Restart=on-failure
"""


@only_long
def test_the_commands_about_cluster_health_and_files_work_as_printed(folder: Folder) -> None:
    """These pages need no hosts. tests/hosts runs the commands of the others."""
    folder.run("up")
    (folder.path / "etcd.service").write_text(UNIT)
    for name in PAGES_WITHOUT_HOSTS:
        page = ROOT / f"docs/{name}.md"
        type_page(page, folder.path, with_etcdpilot(folder), cluster="dev")


def test_the_tests_on_the_page_about_pytest_pass(tmp_path: Path) -> None:
    page = (ROOT / "docs/use/python.md").read_text()
    blocks = [block for block in blocks_in(page, "python") if "def test_" in block]
    (tmp_path / "test_page.py").write_text("\n\n".join(blocks))
    done = subprocess.run(
        [*PYTEST, "test_page.py"],
        cwd=tmp_path,
        env=Folder.at(tmp_path, **temporary_directory(tmp_path)).environment,
        capture_output=True,
        text=True,
        check=False,
    )
    assert f"{len(blocks)} passed" in done.stdout, done.stdout + done.stderr
