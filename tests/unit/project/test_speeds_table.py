"""`make bench` continues where it stopped, and publishes only what it has measured."""

from __future__ import annotations

import json
import os
import shlex
import sys
from argparse import ArgumentParser
from contextlib import redirect_stdout
from importlib import import_module
from io import StringIO
from types import SimpleNamespace
from unittest.mock import patch

import pytest

from bench import __main__ as runner
from bench.budgets import Budget
from bench.emergencies import OutageRound, report_fault
from bench.harness import Report, Row
from bench.headlines import JOBS
from bench.outage_clusters import FAULTS
from bench.outage_timeline import Timeline
from bench.pages import BEGIN, CHART, END, README, SPEEDS, comparison, pages
from bench.published import FILE, Published
from bench.table import grouped
from lab.support.paths import ROOT

PAGES = (SPEEDS, README, CHART)


@pytest.fixture
def project(tmp_path, monkeypatch):
    """Has the real pages without figures. Its benchmarks run in this process, and miss budgets."""
    project = SimpleNamespace(started=[], crashing=set(), busy=0, code="a", work="")
    project.pages = lambda: [(tmp_path / name).read_text() for name in PAGES]

    def call(command, variables, seconds):
        name, report = command[2].removeprefix("bench."), Report()
        project.started.append(name)
        work = project.work or ("first apply" if name == "apply" else name)
        with patch.dict(os.environ, variables), redirect_stdout(StringIO()):
            report.ratio(work, [4], [8], "pyinfra", Budget(1, "no slower"))
            report.ratio(work, [4], [2], "a script", Budget(1.5, "checks"))
            report.limit("memory", 300, Budget(200, "small hosts"), "MB")
        return 1 if name in project.crashing else report.exit_code

    for name in (*PAGES, FILE):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text((ROOT / name).read_text())
    Published("a machine", "none", {}).write(tmp_path)
    for module in ("bench.__main__", "bench.published"):
        monkeypatch.setattr(f"{module}.JOBS", JOBS[:2])
    monkeypatch.setattr(runner, "ROOT", tmp_path)
    monkeypatch.setattr(runner, "call", call)
    monkeypatch.setattr(runner, "benchmarks", lambda: ["apply", "kv", "up"])
    monkeypatch.setattr(runner, "git", lambda *words: project.code if "HEAD" in words else "")
    monkeypatch.setattr(runner, "busy_cores", lambda: project.busy)
    monkeypatch.setattr(runner, "code_digest", lambda: project.code)
    monkeypatch.setattr(os, "sync", lambda: None)
    runner.main(["--pages"])
    return project


def test_the_pages_show_the_published_figures():
    for name, text in pages(ROOT, Published.read(ROOT)).items():
        assert (ROOT / name).read_text() == text, "run: .venv/bin/python -m bench --pages"


def test_a_missed_budget_is_published_and_fails_the_run(project):
    before = project.pages()
    assert runner.main([]) == 1
    speeds, readme, chart = project.pages()
    assert "| 4 s | pyinfra: 8 s | 0.5 | 1 | no slower | 3 |\n" in speeds
    assert "| 4 s | a script: 2 s | 2 | 1.5, **missed** | checks | 3 |\n" in speeds
    assert "Missed: 1 of the 3 budgets" in speeds
    assert "- memory: 300 MB; budget 200\n" in speeds
    assert "| `status` | not measured |" in speeds
    assert "| 4 s | pyinfra: 8 s | etcdpilot is 2 times as fast |\n" in readme
    assert ">2 × a script, missed<" in chart
    for old, new in zip(before[:2], (speeds, readme), strict=True):
        assert new.startswith(old.split(BEGIN)[0]) and new.endswith(old.split(END)[1])


@pytest.mark.parametrize(
    ("ratio", "words"),
    [
        (0.233, "etcdpilot is 4.3 times as fast"),
        (3.28, "a script is 3.3 times as fast"),
        (1.02, "they are equally fast"),
    ],
)
def test_the_readme_says_who_is_faster(ratio, words):
    assert comparison(Row("work", "4 s", ratio, "× a script")) == words


def test_whole_benchmarks_go_to_build_and_change_no_page(project, tmp_path):
    before = project.pages()
    runner.main(["--all", "apply", "kv"])
    assert project.pages() == before
    assert "| kv | 4 s; 2 × a script |" in (tmp_path / "build/bench/results.md").read_text()


def test_the_next_run_measures_only_what_has_failed_and_then_publishes_all(project, capsys):
    before, project.crashing = project.pages(), {"up"}
    runner.main([])
    assert project.pages() == before
    assert "keeps its figures until these are measured: up.first\n" in capsys.readouterr().out
    project.crashing = set()
    runner.main([])
    assert project.started == ["up", "apply", "up"]
    assert "local members | 4 s" in project.pages()[0]


def test_figures_of_two_commits_are_never_shown_together(project):
    runner.main([])
    before, project.code = project.pages(), "b"
    runner.main(["up"])
    assert project.pages() == before and "at commit a on" in before[0]
    runner.main(["apply"])
    assert "at commit b on" in project.pages()[0]


@pytest.mark.parametrize(
    ("code", "words"), [("b", []), ("a", ["--again"]), ("a", ["--options=--rounds 1"])]
)
def test_other_code_or_options_are_measured_again(project, code, words):
    runner.main(["up"])
    project.code = code
    runner.main(["up", *words])
    assert project.started == ["up", "up"]


@pytest.mark.parametrize(
    ("change", "words"), [({"busy": 1}, []), ({}, ["--options=--rounds 1"]), ({"work": "x"}, [])]
)
def test_a_busy_machine_other_options_or_missing_rows_change_no_page(project, change, words):
    before = project.pages()
    vars(project).update(change)
    assert runner.main(words) == 1
    assert project.pages() == before


def test_the_result_of_another_machine_is_measured_again(project):
    runner.main(["kv"])
    file = runner.result_file("kv")
    file.write_text(json.dumps(json.loads(file.read_text()) | {"machine": "another"}))
    runner.main(["kv"])
    assert project.started == ["kv", "kv"]


def test_a_job_that_hangs_is_ended():
    assert runner.call(["sleep", "20"], {}, 0.01) == 1


def test_the_headlines_have_three_rounds_and_begin_with_the_cheapest():
    seconds = [job.seconds for job in runner.selected_jobs([], whole=False)]
    assert seconds == sorted(job.seconds for job in JOBS)
    assert min(job.rounds for job in JOBS) >= 3


@pytest.mark.parametrize("job", JOBS, ids=lambda job: job.name)
def test_each_benchmark_accepts_the_options_of_its_jobs(job, monkeypatch):
    parse = ArgumentParser.parse_args

    def parse_and_exit(parser):
        parse(parser, shlex.split(job.arguments))
        sys.exit(0)

    monkeypatch.setattr(ArgumentParser, "parse_args", parse_and_exit)
    monkeypatch.setattr("compileall.compile_dir", lambda *_, **__: None)
    with patch.dict(os.environ, ETCDPILOT_ETCD="unused"), pytest.raises(SystemExit, match="0"):
        import_module(f"bench.{job.benchmark}").main()


def reported_emergency(platform, fault, *seconds):
    """Return the rows for rounds in which a look takes 1 s, and the script 2 s."""
    rows, script = [], Timeline(first_write=2, healthy=2)
    rounds = [OutageRound(1, Timeline(first_write=x, healthy=x), script) for x in seconds]
    with patch.object(Report, "_add", lambda _, row, text: rows.append(row)):
        report_fault(Report(), platform, FAULTS[fault], rounds)
    return rows


@pytest.mark.parametrize(("fault", "most"), [("nospace", 6), ("stopped", 6), ("unplugged", 16)])
def test_the_first_write_gets_half_more_than_the_script_and_three_looks(fault, most):
    assert not reported_emergency("hosts", fault, 1, most, 90)[0].is_missed
    assert reported_emergency("hosts", fault, 1, most + 0.1, 90)[0].is_missed


def test_each_emergency_reports_its_headline():
    for job in runner.selected_jobs(["emergencies"], whole=False):
        _, platform, _, fault, _ = job.options.split()
        assert job.headlines[0].find(reported_emergency(platform, fault, 5)), job.name


def test_a_group_shows_its_worst_result_and_hides_no_miss():
    budget = Budget(2, "a reason", "all")
    rows = [Row(f"case {value}", "", value, "s", budget) for value in (1, 2, 3, 4)]
    shown = [(row.work, row.value) for row in grouped(rows)]
    assert shown == [("all, worst of 2", 2), ("case 3", 3), ("case 4", 4)]


def test_every_program_that_reports_is_a_benchmark():
    reporting = {path.stem for path in ROOT.glob("bench/*.py") if "Report()" in path.read_text()}
    assert set(runner.benchmarks()) == reporting
