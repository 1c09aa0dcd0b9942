"""Errors name the option with which their own command takes the hosts for SSH."""

import pytest
from click.testing import CliRunner

from etcdpilot.cli.main import main
from etcdpilot.model.selection import TAKE_VIA
from etcdpilot.observing.installed import own_machine

COMMANDS = {f"{verb} a new.invalid": "--via" for verb in sorted(TAKE_VIA)}
COMMANDS["member remove a"] = "--host"


@pytest.mark.parametrize("mistake", ["", "--accept-new-host-keys", "--pods a/b {} old.invalid"])
@pytest.mark.parametrize(("command", "option"), COMMANDS.items())
def test_an_error_names_the_option_for_ssh(monkeypatch, tmp_path, command, option, mistake):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(own_machine, "find_own_etcds", tuple)
    monkeypatch.setattr(own_machine, "find_own_members", tuple)
    result = CliRunner().invoke(main, f"{command} {mistake.format(option)}")
    said = f"{result.output} {result.exception} {getattr(result.exception, 'remedy', '')}"
    assert result.exit_code != 0
    assert [each for each in ("--host", "--via") if each in said] == [option]
