"""Help, options and hints teach one way, in every command."""

import re

import click
import pytest
from click.testing import CliRunner

from etcdpilot.cli.main import VERBS, main, unlisted
from etcdpilot.console.groups import in_own_words, spelling_of
from tests.support.commands_by_effect import LOOKING
from tests.support.commands_by_output import WITHOUT_JSON, every_command
from tests.unit.project import command_parser

COMMANDS = [each for each in every_command() if not isinstance(each[1], click.Group)]
WITHOUT_DRY_RUN = (
    *LOOKING,
    *(name for names in WITHOUT_JSON.values() for name in names if name != "monitor scrape"),
    *("explain", "version", "kv diff", "kv watch", "pki check", "state history"),
    *("monitor export", "discovery serve", "operator run"),  # they serve
)


def listed_by(*words):
    page = CliRunner().invoke(main, words, terminal_width=78).output
    return page, re.findall(r"^  ([a-z]+)  ", page, re.MULTILINE)


def options_of(command):
    return {
        spelling_of(x): x for x in command.params if isinstance(x, click.Option) and not x.hidden
    }


def test_the_main_help_is_short_and_begins_with_status_doctor_and_repair():
    page, names = listed_by("--help")
    assert len(page.splitlines()) <= 40 and len(names) <= 22
    assert names[:3] == ["status", "doctor", "repair"]


def test_help_and_completion_know_all_commands():
    completed = [each.value for each in main.shell_complete(click.Context(main), "")]
    assert listed_by("help")[1] == completed == [*VERBS, *unlisted()]
    assert {"recover", "confd"} <= set(completed)


def test_the_help_of_a_command_names_all_its_options_and_fits_40_lines():
    for name, command, context in COMMANDS:
        page = context.get_help()
        assert set(options_of(command)) <= set(re.findall(r"--?\w[\w-]*", page)), name
        assert len(page.splitlines()) <= 40 and "\n\nExamples:" in page, name


def test_every_change_takes_dry_run():
    lacking = {name for name, command, _ in COMMANDS if "--dry-run" not in options_of(command)}
    assert lacking == set(WITHOUT_DRY_RUN)


@pytest.mark.parametrize("hosts", [["a", "b"], ["a,b"], ["a,", "b"], ["a b"]], ids=str)
def test_every_list_of_hosts_takes_spaces_and_commas(hosts):
    for name, command, _ in COMMANDS:
        if name == "member start" and len(hosts) > 1:
            continue  # a further word is another member
        arguments = ["x"] * 3 if any(isinstance(x, click.Argument) for x in command.params) else []
        for option in {"--host", "--via", "--new-host", "--to", "--from"} & set(
            options_of(command)
        ):
            words = in_own_words(command, [*arguments, option, *hosts])
            assert words == [*arguments, option, "a", option, "b"], name


def test_no_hint_names_a_backup_schedule_that_would_be_refused():
    for place, command in command_parser.every_command():
        if command.verb == "backup schedule":
            assert {"--on-members", "--remove"} & set(command.words), place
