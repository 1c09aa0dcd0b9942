"""What `make` installs, and what it does with an old Python. The Pythons are scripts."""

from __future__ import annotations

import re
import shutil
import subprocess
import venv
from pathlib import Path
from unittest.mock import Mock

import pytest

from lab.support.paths import ROOT
from requirements import install
from requirements.install import pip_settings, uv_variables

PROJECT = ROOT
OLD = '#!/bin/sh\ntest "$1" = --version && echo Python 3.9.18\n'
NEW = """#!/bin/sh
test "$2" = venv || exit 0
test "$3" = --clear && rm -r .venv
mkdir -p .venv/bin
test -e .venv/bin/python || cp "$0" .venv/bin/python
"""

pytestmark = pytest.mark.skipif(not shutil.which("make"), reason="needs make")


def write_program(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    path.chmod(0o755)


@pytest.fixture
def clone(tmp_path) -> Path:
    for name in ("Makefile", "pyproject.toml", "requirements"):
        (tmp_path / name).symlink_to(PROJECT / name)
    write_program(tmp_path / "bin/python3", OLD)
    for name in ("make", "rm", "mkdir", "cp", "touch", "echo", "sed"):
        (tmp_path / "bin" / name).symlink_to(shutil.which(name))
    return tmp_path


def run(clone: Path, line: str) -> subprocess.CompletedProcess[str]:
    path = {"PATH": str(clone / "bin")}
    return subprocess.run(line.split(), cwd=clone, env=path, capture_output=True, text=True)


@pytest.mark.parametrize("target", ["up", "test", "check", "lock"])
def test_an_old_python_is_named_before_anything_is_installed(clone, target):
    done = run(clone, f"make {target}")
    assert done.returncode != 0
    assert "needs Python 3.15 or newer, but python3 is Python 3.9.18" in done.stderr
    assert f"Then run: make {target} PYTHON=python3.15" in done.stderr
    assert not list(clone.glob(".*venv"))


def test_the_suggested_command_replaces_an_environment_of_the_old_python(clone):
    write_program(clone / "bin/python3.15", NEW)
    for name in ("bin/python", "bin/pip", "pyvenv.cfg"):
        write_program(clone / ".venv" / name, OLD)
    suggested = run(clone, "make test").stderr.partition("Run: ")[2].splitlines()[0]
    assert run(clone, suggested).returncode == 0
    assert (clone / ".venv/bin/python").read_text() == NEW


@pytest.mark.parametrize("transfer", [shutil.move, shutil.copytree])
def test_the_environment_of_a_moved_or_copied_checkout_is_made_again(clone, transfer):
    original = clone / "former checkout/.venv"
    venv.create(original, symlinks=True)
    (original / "bin/python").unlink()  # a link to the real Python
    for name in ("bin/python", "bin/pip", ".program", ".installed"):
        write_program(original / name, NEW)
    write_program(clone / "bin/python3", NEW)
    (clone / ".venv").symlink_to(original)
    assert run(clone, "make --question .venv/.installed").returncode == 0
    (clone / ".venv").unlink()
    transfer(original, clone / ".venv")
    assert run(clone, "make test").returncode == 0
    assert not (clone / ".venv/bin/activate").exists()
    assert run(clone, "make --question .venv/.installed").returncode == 0


@pytest.mark.parametrize(
    ("target", "lock_files"),
    [
        ("up", "run"),
        ("test", "run dev"),
        ("check", "run dev check"),
        ("docs", "run dev docs"),
        ("lab", "run dev s3-test browser-test"),
    ],
)
def test_a_target_installs_only_what_it_needs(clone, target, lock_files):
    commands = run(clone, f"make --dry-run {target}").stdout
    assert re.findall(r"-r requirements/(\S+)\.txt", commands) == lock_files.split()


def test_uv_gets_the_index_that_pip_would_use():
    listing = ":env:.index-url='http://127.0.0.1/a'\nglobal.index-url='b'\ninstall.cert='/ca'\n"
    wanted = {"UV_DEFAULT_INDEX": "http://127.0.0.1/a", "SSL_CERT_FILE": "/ca"}
    assert uv_variables(pip_settings(listing)) == wanted


@pytest.mark.parametrize("line", ["global.proxy='127.0.0.1:1'", ":env:.no-index='1'"])
def test_pip_installs_if_uv_would_ignore_its_way_to_the_packages(line):
    assert uv_variables(pip_settings(line)) is None


def test_an_interrupted_installation_is_repeated_in_full(tmp_path, monkeypatch):
    uv = Mock(side_effect=[KeyboardInterrupt, True, True])
    monkeypatch.setattr(install, "install_with_uv", uv)
    monkeypatch.setattr(install, "sys", Mock(prefix=tmp_path))
    with pytest.raises(KeyboardInterrupt):
        install.main(["-r", "run.txt"])
    assert [install.main(["-r", "run.txt"]) for _ in range(2)] == [0, 0]
    assert ["--reinstall" in call.args[0] for call in uv.call_args_list] == [False, True, False]


@pytest.mark.parametrize("stamp", [".venv/.s3-test", ".venv/.browser-test"])
def test_a_tool_whose_installation_has_failed_is_tried_again(clone, stamp):
    (clone / ".venv").mkdir()
    for installer in ("false", "echo"):
        assert run(clone, f"make -o .venv/.installed {stamp} ADD={installer}").returncode == 0
        assert (clone / stamp).exists() == (installer == "echo")


def test_the_settings_of_a_quiet_pip_are_read(monkeypatch):
    programs = Mock(**{"check_output.return_value": ":env:.no-index='1'"})
    monkeypatch.setenv("PIP_QUIET", "1")
    monkeypatch.setattr(install, "subprocess", programs)
    assert not install.install_with_uv([])
    assert programs.check_output.call_args.kwargs["env"]["PIP_QUIET"] == "0"
