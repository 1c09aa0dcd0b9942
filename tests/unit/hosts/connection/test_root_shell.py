"""What a session prints before and after its script decides which layer is blamed."""

from types import SimpleNamespace

import pytest

from etcdpilot.hosts.connection.root_shell import (
    LOGIN_ERR,
    LOGIN_OUT,
    NO_SUDO,
    ROOT_ERR,
    ROOT_OUT,
    Greeting,
)
from etcdpilot.hosts.connection.shell import RunningScript, read_all
from etcdpilot.hosts.lock_on_host import lock_state
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.state.locks import HeldBy


def after_login(errors):
    return Greeting(b"Welcome" + LOGIN_OUT, b"No mail" + LOGIN_ERR + errors.encode())


@pytest.mark.parametrize(
    "printed",
    [
        "sudo: a password is required",
        "sudo-rs: interactive authentication is required",
        "sudo: interactive authentication is required",
    ],
)
def test_a_sudo_that_needs_a_password_is_recognised(printed):
    assert after_login(printed).wants_password
    assert not Greeting(printed.encode(), printed.encode()).wants_password


@pytest.mark.parametrize(
    ("greeting", "text"),
    [
        (after_login("admin is not in the sudoers file."), "admin ALL=(ALL) ALL"),
        (after_login("sudo: sorry, you must have a tty to run sudo"), "Defaults:admin !requiretty"),
        (after_login("sudo: Zugriff verweigert"), "but sudo failed.\n> sudo: Zugriff verweigert"),
        (Greeting(LOGIN_OUT, LOGIN_ERR, is_late=True), "sudo did not answer in time"),
        (Greeting(LOGIN_OUT + NO_SUDO, LOGIN_ERR), "has no sudo"),
        (Greeting(b"This account is currently not available."), "the login shell ended"),
        (Greeting(b"Choose a host: ", is_late=True), "login shell did not run the command in time"),
        (Greeting(LOGIN_OUT + LOGIN_ERR + b"a password is required"), "such as tlog"),
        (Greeting(LOGIN_OUT + ROOT_OUT + ROOT_ERR, LOGIN_ERR), "merges standard error"),
        (Greeting(LOGIN_OUT + ROOT_OUT, is_late=True), "does not pass standard error on"),
    ],
)
def test_each_layer_of_the_login_gets_its_own_advice(greeting, text):
    failure = greeting.failure("admin")
    assert not greeting.is_complete and not greeting.wants_password
    assert text in f"{failure.why}\n{failure.remedy}"


@pytest.mark.parametrize("size", [1, 2, 26, 27, 28, 4096])
async def test_an_answer_ends_at_its_mark_however_it_is_cut_into_pieces(size):
    answer, sent = b"\0key\0value" * 7, bytearray()

    def write(lines):
        sent.extend(answer + lines.partition(b"\n")[0] + b"075goodbye\n")

    async def read(_):
        piece, sent[:size] = bytes(sent[:size]), b""
        return piece

    process = SimpleNamespace(stdin=SimpleNamespace(write=write), stdout=SimpleNamespace(read=read))
    running = RunningScript(process, "true")
    assert await read_all(running.read) == answer and running._status == 75


@pytest.mark.parametrize("printed", [b"", b"\0etcdpilot\0ours\n", b"Welcome\nours\n", b"held\n"])
def test_an_unreadable_answer_is_no_held_lock(printed):
    with pytest.raises(HostFailed, match="could not be read"):
        lock_state(printed, "etcd-0")
    assert isinstance(lock_state(b"held\n3\napply\n", "etcd-0"), HeldBy)
