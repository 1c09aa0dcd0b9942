"""The command line without a cluster: suggestions for mistyped commands, completion, and the codes
of messages."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest
from click.shell_completion import ShellComplete
from click.testing import CliRunner

import etcdpilot
from etcdpilot.cli.main import main
from etcdpilot.console.error_output import show
from etcdpilot.console.selecting.cluster_selection import default_state
from etcdpilot.model.codes.codes import EXPLANATIONS
from etcdpilot.model.errors import Refused
from etcdpilot.model.plans.plans import Refusal
from lab.support.paths import ROOT
from tests.support.cluster_files import load_file

SOURCE = Path(etcdpilot.__file__).parent


def test_the_version_is_printed_by_the_usual_option() -> None:
    assert CliRunner().invoke(main, ["--version"]).output == f"etcdpilot {etcdpilot.__version__}\n"


@pytest.mark.parametrize(
    ("words", "meant"),
    [
        (["aply"], "apply"),
        (["member", "lst"], "list"),
        (["upgade", "3.6.14"], "upgrade"),
        (["get", "hello"], "kv get"),
        (["list"], "member list or backup list"),
        (["kv", "delete"], "del"),
        (["snapshot", "save"], "backup"),
        (["backup", "restore"], "etcdpilot restore"),
        (["lease", "list"], "ctl lease"),
    ],
)
def test_a_mistyped_command_or_option_gets_a_suggestion(words: list[str], meant: str) -> None:
    ended = CliRunner().invoke(main, words)
    assert ended.exit_code == 2
    assert f"Did you mean {meant}?" in ended.output


def test_the_hint_for_users_names_the_cluster_file() -> None:
    assert "`auth` in the cluster file" in CliRunner().invoke(main, ["user", "add", "web"]).output


def test_explain_knows_exactly_the_codes_in_messages() -> None:
    printed = {
        code
        for path in SOURCE.rglob("*.py")
        if not path.name.endswith("codes.py")
        for code in re.findall(r'"((?!SHA)[A-Z]{3,4}-\d{3}|I\d+)"', path.read_text())
    }
    assert printed == {name for name, each in EXPLANATIONS.items() if each.todo}


def test_an_option_before_its_command_is_refused_with_the_right_order() -> None:
    ended = CliRunner().invoke(main, ["--yes", "apply"])
    assert ended.exit_code == 2 and "etcdpilot COMMAND --yes" in ended.output


CLUSTER = "name: prod\nmembers:\n  - {name: etcd-0, host: a}\n  - {name: etcd-1, host: b}\n"


@pytest.mark.parametrize(
    ("typed", "offered"),
    [
        ("re", ["repair", "restart", "restore", "recover"]),
        ("member remove ", ["etcd-0", "etcd-1"]),
        ("-f other.yaml member remove ", []),
        ("restore ", ["latest", "20300101T000000Z-7-abcd1234"]),
        ("explain dns", ["DNS-001", "DNS-002"]),
        ("apply --di", ["--diff"]),
    ],
)
def test_completion_offers_commands_members_and_backups(
    typed: str, offered: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("cluster.yaml").write_text(CLUSTER)
    folder = default_state(Path("cluster.yaml"), "prod") / "backups/prod"
    folder.mkdir(parents=True)
    (folder / "20300101T000000Z-7-abcd1234.db").touch()
    *words, incomplete = typed.split(" ")
    found = ShellComplete(main, {}, "etcdpilot", "_X").get_completions(words, incomplete)
    assert [each.value for each in found if each.type == "plain"] == offered


def test_a_relative_path_of_the_cluster_file_selects_the_same_state_directory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    folder = tmp_path / ".etcdpilot" / "dev"
    folder.mkdir(parents=True)
    monkeypatch.chdir(folder)
    assert default_state(Path("cluster.yaml"), "dev") == folder


@pytest.mark.parametrize("shell", ["bash", "zsh", "fish"])
def test_completion_prints_the_script_for_each_shell(shell: str) -> None:
    shown = CliRunner().invoke(main, ["completion", shell])
    assert shown.exit_code == 0 and f"_ETCDPILOT_COMPLETE={shell}_complete" in shown.output


@pytest.mark.parametrize("typed", ["TLS-003", "tls-3", "[TLS-003]"])
def test_explain_accepts_a_code_in_any_spelling(typed: str) -> None:
    shown = CliRunner().invoke(main, ["explain", typed]).output
    assert shown.startswith("TLS-003: ") and "What to do: " in shown


def test_explain_without_a_code_lists_all_codes() -> None:
    shown = CliRunner().invoke(main, ["explain"]).output
    assert [name for name in EXPLANATIONS if f"{name} " not in shown] == []


@pytest.mark.parametrize(
    "example", sorted((ROOT / "examples").glob("*.yaml")), ids=lambda path: path.stem
)
def test_no_example_uses_an_etcd_release_with_known_defects(example: Path) -> None:
    assert [str(each) for each in load_file(example).warnings if each.path == "etcd.version"] == []


def test_with_json_output_an_error_is_the_last_line(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("sys.argv", ["etcdpilot", "-o", "json", "apply"])
    show(Refused("No.", why="Because.", remedy="Do this:\n    etcdpilot status", code="REF-002"))
    (line,) = capsys.readouterr().out.splitlines()
    assert json.loads(line)["error"]["exit_code"] == 3
    assert json.loads(line)["error"]["code"] == "REF-002"


def test_an_error_with_a_code_names_the_command_that_explains_it(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("sys.argv", ["etcdpilot", "apply"])
    show(Refusal("The cluster would lose quorum.", "", "Wait.", "I2").error)
    assert capsys.readouterr().err.splitlines()[-1] == "  More about I2: etcdpilot explain I2"
