"""`make bench` continues where it stopped, and publishes only what it has measured."""

from __future__ import annotations

import json
import os
from contextlib import redirect_stdout
from io import StringIO
from types import SimpleNamespace
from unittest.mock import patch

import pytest

from bench import __main__ as runner
from bench.budgets import Budget
from bench.harness import Report, Row
from bench.table import BEGIN, END, grouped
from lab.support.paths import ROOT

PAGES = ("docs/guide/speeds.md", "README.md")


@pytest.fixture
def project(tmp_path, monkeypatch):
    """Has the real pages and two benchmarks, which run in this process and miss one budget."""
    project = SimpleNamespace(started=[], crashing=set(), busy=0, code="a")
    project.pages = lambda: [(tmp_path / name).read_text() for name in PAGES]

    def call(command, cwd, env):
        name, report = command[2].removeprefix("bench."), Report()
        project.started.append(name)
        with patch.dict(os.environ, env), redirect_stdout(StringIO()):
            report.ratio(f"first {name}", [4], [8], "a peer", Budget(1, "no slower"))
            report.ratio(f"first {name}", [4], [2], "a script", Budget(1.5, "checks"))
        return 1 if name in project.crashing else report.exit_code

    (tmp_path / "docs/guide").mkdir(parents=True)
    for name in PAGES:
        (tmp_path / name).write_text((ROOT / name).read_text())
    monkeypatch.setattr(runner, "ROOT", tmp_path)
    monkeypatch.setattr(runner, "subprocess", SimpleNamespace(call=call))
    monkeypatch.setattr(runner, "benchmarks", lambda: ["apply", "up"])
    monkeypatch.setattr(runner, "git", lambda *_: "")
    monkeypatch.setattr(runner, "busy_cores", lambda: project.busy)
    monkeypatch.setattr(runner, "code_digest", lambda: project.code)
    return project


def test_a_missed_budget_is_published_and_fails_the_run(project):
    before = project.pages()
    assert runner.main(["apply"]) == 1
    speeds, readme = project.pages()
    assert "| `apply` | first apply | 4 s; 0.5 × a peer | 1 | no slower |  |\n" in speeds
    assert "|  | first apply | 4 s; 2 × a script | 1.5 | checks | **missed** |\n" in speeds
    assert "| `up` |  | not measured |" in speeds
    assert "| 4 s; 0.5 × a peer; 2 × a script |" in readme
    for old, new in zip(before, project.pages(), strict=True):
        assert new.startswith(old.split(BEGIN)[0]) and new.endswith(old.split(END)[1])


def test_the_next_run_measures_only_what_has_failed(project):
    project.crashing = {"up"}
    runner.main([])
    assert "first up" not in project.pages()[0]
    project.crashing = set()
    runner.main([])
    assert project.started == ["apply", "up", "up"]
    assert "first up" in project.pages()[0]


@pytest.mark.parametrize(
    ("code", "words"), [("b", []), ("a", ["--again"]), ("a", ["--options=--rounds 1"])]
)
def test_other_code_or_options_are_measured_again(project, code, words):
    runner.main(["up"])
    project.code = code
    runner.main(["up", *words])
    assert project.started == ["up", "up"]


def test_a_busy_machine_changes_no_page(project):
    before, project.busy = project.pages(), 1
    assert runner.main([]) == 1
    assert project.pages() == before


def test_the_result_of_another_machine_is_left_out(project):
    runner.main(["up"])
    file = runner.result_file("up")
    file.write_text(json.dumps(json.loads(file.read_text()) | {"machine": "another"}))
    runner.main(["apply"])
    assert "first up" not in project.pages()[0]


def test_a_group_shows_its_worst_result_and_hides_no_miss():
    budget = Budget(2, "a reason", "all")
    rows = [Row(f"case {value}", "", value, "s", budget) for value in (1, 2, 3, 4)]
    shown = [(row.work, row.value) for row in grouped(rows)]
    assert shown == [("all, worst of 2", 2), ("case 3", 3), ("case 4", 4)]


def test_every_program_that_reports_is_a_benchmark():
    reporting = {path.stem for path in ROOT.glob("bench/*.py") if "Report()" in path.read_text()}
    assert set(runner.benchmarks()) == reporting
