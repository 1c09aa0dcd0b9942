"""`make test-long`, on a small project of its own."""

from pathlib import Path

import pytest

from lab.support.paths import ROOT
from tests.support import long_run

MIXED = """
import os, pytest

@pytest.fixture
def untidy():
    yield
    assert os.path.exists("fixed")

def test_runs_once():
    assert os.environ["ETCDPILOT_LONG"] == "1"
    os.mkdir("ran")

def test_fails_at_its_end(untidy): pass
def test_is_skipped(): pytest.skip("needs a moon")
"""


@pytest.fixture
def write(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    monkeypatch.setenv("PYTEST_PLUGINS", "pytest_timeout,xdist.plugin")
    monkeypatch.setenv("PYTEST_DEBUG_TEMPROOT", str(tmp_path))
    Path("pytest.ini").touch()

    def write_file(name, text):
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_text(text)

    return write_file


def test_one_summary_has_the_failures_of_all_parts_and_only_those_run_again(write, capsys):
    write("tests/hosts/test_unreadable.py", "import nothing_like_this")
    write("tests/unit/test_mixed.py", MIXED)
    write("tests/unit/test_sound.py", "def test_it(): pass")
    assert long_run.main([]) == 1
    assert capsys.readouterr().out.splitlines()[-6:-2] == [
        "FAILED tests/hosts/test_unreadable.py",
        "FAILED tests/unit/test_mixed.py::test_fails_at_its_end",
        "    1 skipped: needs a moon",
        "2 failed, 2 passed, 1 skipped",
    ]
    write("fixed", "")
    write("tests/hosts/test_unreadable.py", "def test_it(): pass")
    assert long_run.main(["--continue"]) == 0
    assert capsys.readouterr().out.endswith("\n4 passed, 1 skipped\n")
    assert "tests/unit/test_mixed.py" in long_run.MEASURED_TIMES.read_text()


def test_ctrl_c_lets_pytest_end_and_prints_the_summary(write, capsys):
    interrupt = "os.kill(os.getppid(), signal.SIGINT); time.sleep(1)"
    write("tests/hosts/test_a.py", f"import os, signal, time\ndef test_it(): {interrupt}")
    write("tests/local/test_later.py", "def test_it(): pass")
    assert long_run.main([]) == long_run.UNFINISHED
    assert "1 passed\nFiles not begun: 1\n" in capsys.readouterr().out


def test_a_run_that_is_out_of_time_counts_what_is_left_and_is_no_success(write, capsys):
    files = ["tests/unit/test_a.py", "tests/unit/test_b.py"]
    for file in files:
        write(file, "def test_1(): pass\ndef test_2(): pass\ndef test_3(): pass")
    write("tests/local/test_later.py", "def test_it(): pass")
    write(long_run.LOG, "")
    assert long_run.LongRun(files, 0, {}).run_part(long_run.part_of(files[0]), files)
    assert long_run.main(["--continue", "--minutes=0"]) == long_run.UNFINISHED
    assert "4 not run, 2 passed\nFiles not begun: 1\n" in capsys.readouterr().out


TRAVELLING = """
import pytest, time_machine

@pytest.fixture(scope="module", autouse=True)
def next_century():
    with time_machine.travel("2100-01-01"):
        yield

def test_1(): pass
def test_2(): pass
"""


def test_a_simulated_clock_does_not_use_up_the_minutes(write):
    write("tests/simulation/test_a.py", TRAVELLING)
    assert long_run.main(["--minutes=60"]) == 0


MEETING = """
import os
from lab.support.waits import until

def test_it():
    os.mkdir("{own}" + os.environ["ETCDPILOT_SEED"])
    until(lambda: all(map(os.path.exists, ["a7", "b7", "c7"])), 120)
"""


def test_the_groups_run_side_by_side_and_another_seed_cannot_continue_the_run(write):
    write("tests/kubernetes/test_a.py", MEETING.format(own="a"))
    write("tests/local/test_b.py", MEETING.format(own="b"))
    write("tests/unit/test_c.py", MEETING.format(own="c"))
    assert long_run.main(["--seed=7"]) == 0
    with pytest.raises(SystemExit, match="leave out CONTINUE"):
        long_run.main(["--seed=8", "--continue"])


@pytest.mark.parametrize("shares", [1, 2, 7, 200])
def test_each_file_is_in_one_share_and_no_share_is_much_longer_than_the_others(shares):
    seconds = {f"test_{number}.py": 1 + number * 37 % 50 for number in range(100)}
    cut = [long_run.share_of(seconds, number + 1, shares) for number in range(shares)]
    assert [file for share in cut for file in share] == list(seconds)
    assert max(sum(map(seconds.get, share)) for share in cut) <= sum(seconds.values()) / shares + 50


@pytest.mark.parametrize("word", ["--share=0/3", "--share=4/3", "--share=2", "tests/nowhere"])
def test_a_selection_without_meaning_is_refused_and_keeps_the_results(write, word, capsys):
    write(long_run.LOG, "")
    with pytest.raises(SystemExit, match="2"):
        long_run.main([word])
    assert word.removeprefix("--share=") in capsys.readouterr().err
    assert long_run.LOG.exists()
