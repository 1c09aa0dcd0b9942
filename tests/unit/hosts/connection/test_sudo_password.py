"""Where the password for sudo comes from, and how often a wrong one is tried."""

import asyncio
import os
import threading

import pytest

from etcdpilot.files.environment import (
    IS_TIMER,
    SUDO_PASSWORD,
    SUDO_PASSWORD_FILE,
    child_environment,
    user_command_environment,
)
from etcdpilot.hosts.connection import sudo_password
from etcdpilot.hosts.connection.login_failures import NoRootShell, second_question
from etcdpilot.hosts.connection.ssh_login import SshLogin
from etcdpilot.hosts.connection.sudo_password import SudoPassword, password_for
from etcdpilot.libs import prompts


@pytest.fixture(autouse=True)
def no_timer():
    """Another test may have run `upkeep run --scheduled` in this process."""
    IS_TIMER.set(False)


@pytest.fixture
def file(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setattr(sudo_password, "KNOWN", {})
    path = tmp_path / "password"
    path.touch(0o600)
    path.write_text(" sécret \n")
    return path


async def password_in(file):
    return await password_for(SshLogin("10.0.0.1", sudo_password_file=str(file)), "ops")


async def reject_on(host, password, tried):
    async with password.turn_of(host):
        tried.append(host)
        await asyncio.sleep(0)
        raise password.note_rejected(host, "ops", host, "Sorry, try again.")


async def test_a_wrong_password_reaches_only_one_of_several_hosts():
    password, tried = SudoPassword(b"wrong", "that you typed", ""), []
    tries = (reject_on(host, password, tried) for host in "abc")
    errors = await asyncio.gather(*tries, return_exceptions=True)
    assert tried == ["a"] and all(isinstance(each, NoRootShell) for each in errors)


async def test_a_host_that_has_accepted_it_keeps_working_after_another_has_rejected_it():
    password, tried = SudoPassword(b"right", "that you typed", ""), []
    password.note_accepted("a", was_asked=True)
    for host in "bcaa":
        with pytest.raises(NoRootShell):
            await reject_on(host, password, tried)
    assert tried == ["b", "a"]


async def test_later_commands_try_a_rejected_file_only_after_it_has_changed(file):
    tried = []
    for host in "ab":
        sudo_password.KNOWN.clear()
        with pytest.raises(NoRootShell):
            await reject_on(host, await password_in(file), tried)
    os.utime(file, (1, 1))
    with pytest.raises(NoRootShell):
        await reject_on("c", await password_in(file), tried)
    assert tried == ["a", "c"]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("end", ["", "\n", "\r\n", "\n\n"])
async def test_a_file_works_as_editors_save_it(file, encoding, end):
    file.write_bytes(f" sécret {end}".encode(encoding))
    assert (await password_in(file)).secret == " sécret ".encode()


@pytest.mark.parametrize(
    ("spoil", "why"),
    [
        (lambda file: file.chmod(0o644), "Other users can read"),
        (lambda file: file.write_text(""), "is empty"),
        (lambda file: file.write_text("sécret\nuser: ops\n"), "more than one line"),
        (
            lambda file: file.unlink(),
            "`sudo-password-file` names in the cluster file does not exist",
        ),
    ],
)
async def test_an_unusable_file_is_refused_before_sudo_gets_it(file, spoil, why):
    spoil(file)
    with pytest.raises(NoRootShell, match=why) as refused:
        await password_in(file)
    assert "sécret" not in refused.value.why


async def test_the_timer_ignores_the_variable(file, monkeypatch):
    monkeypatch.setenv(SUDO_PASSWORD, "of the variable")
    assert (await password_in(file)).secret == b"of the variable"
    IS_TIMER.set(True)
    try:
        assert (await password_in(file)).secret == " sécret ".encode()
        with pytest.raises(NoRootShell) as refused:
            await password_for(SshLogin("10.0.0.1"), "ops")
    finally:
        IS_TIMER.set(False)
    assert "sudo-password-file" in str(refused.value.remedy)


async def test_a_terminal_asks_if_the_file_is_missing(file, monkeypatch):
    file.unlink()
    monkeypatch.setattr("sys.stdin.isatty", lambda: True)
    monkeypatch.setattr("getpass.getpass", lambda prompt: "typed")
    login = SshLogin("10.0.0.1", sudo_password_file=str(file))
    assert (await password_for(login, "a-colleague")).secret == b"typed"


def test_no_child_process_inherits_it(monkeypatch):
    for name in (SUDO_PASSWORD, SUDO_PASSWORD_FILE):
        monkeypatch.setenv(name, "secret")
        assert name not in child_environment() | user_command_environment()


async def test_a_deadline_waits_for_the_answer_to_a_question(monkeypatch):
    monkeypatch.setattr(prompts, "ANSWERED_AT", {})
    typed = threading.Event()
    question = prompts.begin_shared_question(typed.wait)
    with pytest.raises(TimeoutError):
        async with prompts.timeout_after_questions(0.01):
            await asyncio.sleep(0.05)
            typed.set()
            await asyncio.sleep(600)
    assert typed.is_set() and question.result()


def test_a_note_does_not_hide_the_open_question():
    typed, shown = threading.Event(), threading.Event()
    prompts.begin_shared_question(typed.wait)
    prompts.after_questions(shown.set)
    assert not shown.is_set()
    typed.set()
    assert shown.wait(30)


async def test_a_later_try_repeats_why_the_password_may_be_right():
    password = SudoPassword(b"right", "that you typed", "Type it again.")
    password.note_rejected("clerk@h1:22", "clerk", "h1", "", second_question("clerk"))
    with pytest.raises(NoRootShell) as refused:
        async with password.turn_of("clerk@h2:22"):
            pass
    assert "a second question" in refused.value.why and "rejected" not in refused.value.why
    assert "NOPASSWD" in str(refused.value.remedy)
