"""Advice is rendered with quoting, the user's selection of the cluster, and the options given."""

from __future__ import annotations

import copy
import json
import os
import pickle
import subprocess
import sys

import pytest
from click.testing import CliRunner

from etcdpilot import EtcdError
from etcdpilot.cli.main import main, run_command
from etcdpilot.console.shown_advice import shown
from etcdpilot.console.text import wrapped
from etcdpilot.model.advice import Advice, Command, Remedy, rendered
from etcdpilot.model.advice_json import remedy_fields
from etcdpilot.model.errors import Refused
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.json_values import from_json, to_json
from etcdpilot.model.reports.known_backups import Backups, MissingSchedule
from etcdpilot.model.reports.upkeep_tasks import Trouble
from etcdpilot.model.selection import Selection
from etcdpilot.testing.local_cluster import with_advice_as_text
from lab.generators.simulate.world.database import file_of

MINE = Selection("my.yaml")
REPLACE = Command("member replace {} HOST", "m1")


@pytest.mark.parametrize(
    ("advice", "text"),
    [
        (Remedy("Repair it:", Command("apply")), "Repair it:\n    etcdpilot apply -f my.yaml"),
        ("Run " + Command("apply") + " again.", "Run `etcdpilot apply -f my.yaml` again."),
        (
            "Replace it: " + REPLACE,
            "Replace it: etcdpilot member replace m1 HOST -f my.yaml",
        ),
        (Remedy(Command("ctl -- get -f")), "    etcdpilot ctl -f my.yaml -- get -f"),
        (
            Remedy(Command("env", remark="(for etcdctl)")),
            "    etcdpilot env -f my.yaml    (for etcdctl)",
        ),
        (Remedy(Command("kv export / > keys")), "    etcdpilot kv export / -f my.yaml > keys"),
        (Remedy("One.", "", None, "Two."), "One.\nTwo."),
    ],
)
def test_a_command_names_the_selected_cluster_file(advice, text):
    assert rendered(advice, MINE) == text


@pytest.mark.parametrize(
    "command",
    [
        Command("destroy -f other.yaml"),
        Command("status --endpoints http://10.0.0.1:2379"),
        Command("up another --members 5"),
        Command("init HOST1 HOST2 > cluster.yaml"),
        Command("backup verify x.db", selects=False),
        Command.shell("systemctl start etcd"),
    ],
    ids=str,
)
def test_a_command_for_another_cluster_or_for_none_stays_as_it_is(command):
    assert command.line(MINE) == command.line()


def test_a_command_that_needs_a_file_asks_for_it_if_there_are_only_endpoints():
    assert Command("apply").line(Selection(endpoints="a:2379")) == "etcdpilot apply -f FILE"


@pytest.mark.parametrize("value", ["a b", "it's", '"', "$(id)", "`id`", "a;b", "*", "", "{}", ">"])
def test_a_value_reaches_the_program_as_one_argument(value):
    line = Command.shell("printf {} {} {}/x", "[%s]", value, value).line()
    printed = subprocess.run(["sh", "-c", line], capture_output=True, text=True, check=True)
    assert printed.stdout == f"[{value}][{value}/x]"


@pytest.mark.parametrize("key", [b"-x", b"--all", b"/a\xff7", b"-\n'\\!\t", "/ü\u202e".encode()])
def test_any_key_reaches_the_command_with_its_options(key):
    command = Command("kv undo {} --only-missing", key).option("--revision", 7)
    assert from_json(Advice, to_json(Remedy(command))).commands == (command,)
    line = command.line(Selection("a.yaml"))
    script = f'etcdpilot() {{ printf "%s\\0" "$@"; }}; {line}'
    printed = subprocess.run(["bash", "-c", script], capture_output=True, check=True).stdout
    words = [os.fsdecode(each) for each in printed.split(b"\0")[:-1]]
    assert remedy_fields(Remedy(command), Selection("a.yaml"))["commands"][0]["argv"][1:] == words
    undo = main.get_command(None, "kv").get_command(None, "undo")
    given = undo.make_context("undo", words[2:]).params
    assert [os.fsencode(each) for each in given["names"]] == [key]
    assert (given["revision"], given["only_missing"]) == (7, True) and "-f a.yaml" in line


def test_text_that_looks_like_a_command_stays_text():
    said = "The host says:\n    etcdpilot destroy"
    assert remedy_fields(said, MINE) == {"remedy": said, "commands": []}


def test_json_has_each_command_as_a_line_and_as_arguments():
    advice = Remedy("Either:", REPLACE, "Or:", Command("kv export / > keys"))
    first, second = remedy_fields(advice, Selection("a b"))["commands"]
    assert first == {
        "line": "etcdpilot member replace m1 HOST -f 'a b'",
        "argv": ["etcdpilot", "member", "replace", "m1", "HOST", "-f", "a b"],
        "placeholders": ["HOST"],
        "inline": False,
    }
    assert second["argv"] is None  # it needs a shell
    (mentioned,) = remedy_fields("Then " + REPLACE + " works.", Selection())["commands"]
    assert mentioned["inline"]


def test_a_terminal_never_breaks_a_line_within_a_command(monkeypatch):
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    monkeypatch.setenv("COLUMNS", "50")
    lines = wrapped("", "If its machine is gone for good, run " + REPLACE + " soon.").splitlines()
    assert len(lines) > 1 and any(f"`{REPLACE}`" in line for line in lines)


def test_stored_advice_keeps_its_commands_and_stored_text_still_opens():
    trouble = Trouble("key", "What.", "", Remedy("Do:", REPLACE, Command.shell("ls > x")))
    assert from_json(Trouble, json.loads(json.dumps(to_json(trouble)))) == trouble
    released = {"is": "Trouble", "key": "k", "what": "w", "why": "", "remedy": "etcdpilot doctor"}
    assert from_json(Trouble, released).remedy == "etcdpilot doctor"


def test_the_remedy_of_an_error_is_a_string_for_programs():
    error = EtcdError("Range", "What.", remedy="Run " + Command("doctor") + ".")
    assert type(error.remedy) is str and str(error) == "What.\nRun `etcdpilot doctor`."
    error.remedy += " Soon."
    assert error.remedy == "Run `etcdpilot doctor`. Soon."


def test_a_status_for_programs_has_its_advice_as_strings():
    backups = Backups(None, None, None, (MissingSchedule("None.", Command("backup schedule")),))
    finding = Finding("CLU-004", Severity.ERROR, "m1", "Down.", remedy="Do: " + REPLACE)
    backups, finding = with_advice_as_text((backups, finding))
    assert backups.missing_schedules[0].command == "etcdpilot backup schedule"
    assert finding.remedy.startswith("Do: etcdpilot member replace m1")


# Through the command line

ON_HOSTS = """\
name: NAME
etcd: {version: 3.6.18}
members: [{name: a, host: 10.0.0.1}]
"""


@pytest.fixture
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name in ("cluster", "my other"):
        (tmp_path / f"{name}.yaml").write_text(ON_HOSTS.replace("NAME", name.split()[-1]))
    (tmp_path / "x.db").touch()
    return tmp_path


def error_of(words, monkeypatch, capsys):
    monkeypatch.setattr(sys, "argv", ["etcdpilot", "-o", "json", *words])
    assert run_command() != 0
    return json.loads(capsys.readouterr().out)["error"]


@pytest.mark.parametrize(
    ("given", "repeated"),
    [
        ([], []),
        (["-f", "cluster.yaml"], []),  # every command finds it
        (["-f", "my other.yaml"], ["-f", "my other.yaml"]),
        (["--state", "it's here"], ["--state", "it's here"]),
    ],
)
def test_an_error_suggests_commands_for_the_selected_cluster(
    folder, monkeypatch, capsys, given, repeated
):
    error = error_of([*given, "member", "remove", "a"], monkeypatch, capsys)
    assert error["commands"][-1]["argv"] == ["etcdpilot", "apply", *repeated]
    assert all(each["line"] in error["remedy"] for each in error["commands"])


def test_a_suggested_command_overrides_the_variable_of_another_state(folder, monkeypatch, capsys):
    monkeypatch.setenv("ETCDPILOT_STATE", "elsewhere")
    usual = str(folder / ".etcdpilot" / "cluster")
    error = error_of(["--state", usual, "member", "remove", "a"], monkeypatch, capsys)
    assert error["commands"][-1]["argv"] == ["etcdpilot", "apply", "--state", usual]


def test_a_suggested_command_has_the_options_that_complete_variables(folder, monkeypatch, capsys):
    def refuse(*_):
        raise Refused("No.", remedy=Remedy(Command("doctor")), code="REF-002")

    (folder / "cluster.yaml").unlink()
    monkeypatch.setattr("etcdpilot.workflows.context.external.config_of", refuse)
    monkeypatch.setenv("ETCDCTL_ENDPOINTS", "127.0.0.1:1")
    error = error_of(["status", "--cacert", "x.db"], monkeypatch, capsys)
    assert error["commands"][0]["argv"] == ["etcdpilot", "doctor", "--cacert", "x.db"]


@pytest.mark.parametrize("clone", [copy.deepcopy, lambda error: pickle.loads(pickle.dumps(error))])
def test_an_error_can_be_copied_and_sent_to_another_process(clone):
    error = EtcdError("KV/Put", "No.", why="Because.", remedy=Remedy(REPLACE))
    cloned = clone(error)
    assert (type(cloned), cloned.args, vars(cloned)) == (EtcdError, error.args, vars(error))


def test_a_suggested_command_has_the_login_but_not_its_password(folder, monkeypatch, capsys):
    def refuse(*_):
        raise Refused(
            "No.", remedy=Remedy(Command("status"), Command("kv get k", again=True)), code="REF-002"
        )

    monkeypatch.setattr("etcdpilot.workflows.context.external.config_of", refuse)
    options = ["--endpoints", "127.0.0.1:1", "--cacert", "x.db", "--user"]
    error = error_of(["kv", "get", "k", *options, "root:secret"], monkeypatch, capsys)
    assert error["commands"][0]["argv"] == ["etcdpilot", "status", *options, "root"]
    assert "secret" not in json.dumps(error)


def said_during_restore(words, command, monkeypatch):
    said = []

    async def carry_out(*_, **__):
        said.append(shown(command))

    with open("x.db", "wb") as file:
        file.write(file_of({}))
    monkeypatch.setattr("etcdpilot.console.restore_run.execute", carry_out)
    result = CliRunner().invoke(main, ["restore", *words])
    assert result.exit_code == 0, result.exception
    return said


def test_a_restore_into_another_cluster_suggests_commands_for_that_one(folder, monkeypatch):
    words = ["./x.db", "-f", "cluster.yaml", "--into", "my other.yaml"]
    assert said_during_restore(words, Command("status"), monkeypatch) == [
        "etcdpilot status -f 'my other.yaml'"
    ]


def test_advice_to_repeat_a_command_keeps_what_was_given(folder, monkeypatch):
    again = Command("restore --of-another-cluster", again=True).option("--lost", "a", "b")
    words = ["./x.db", "--without-checksum", "--lost", "a", "--lost", "c", "-f", "my other.yaml"]
    (said,) = said_during_restore(words, again, monkeypatch)
    assert sorted(said.split(" --")) == [
        "etcdpilot restore ./x.db -f 'my other.yaml'",
        *("lost a", "lost b", "lost c", "of-another-cluster", "without-checksum"),
    ]


def test_advice_to_repeat_a_command_asks_for_consent_again(folder, monkeypatch):
    again = Command("restore --of-another-cluster", again=True)
    words = ["./x.db", "--yes", "--yes-i-mean", "cluster"]
    assert said_during_restore(words, again, monkeypatch) == [
        "etcdpilot restore ./x.db --of-another-cluster"
    ]


def test_the_steps_before_the_settings_of_a_program_name_the_cluster_file(folder):
    output = CliRunner().invoke(main, ["env", "--for", "flannel", "-f", "my other.yaml"]).output
    assert "etcdpilot pki client flannel -f 'my other.yaml'" in output
    assert "etcdpilot ctl -f 'my other.yaml' -- put" in output
