"""The way from sshd to a root shell: the login shell, wrappers, and sudo with its password."""

import sys
from pathlib import Path

import pytest

from etcdpilot.hosts.connection import sudo_password
from etcdpilot.model.errors import HostFailed
from lab.hosts.company_servers import SUDO_PASSWORD, ask_for_sudo_password
from lab.hosts.host_packages import install_on_demand
from lab.hosts.installations.own_cluster import ETCD, ETCDPILOT, Site, bring_programs
from lab.support.extent import only_long
from lab.support.paths import ROOT
from tests.hosts.over_ssh import over_ssh
from tests.support.terminal_session import TerminalSession

VARIABLE = "ETCDPILOT_SUDO_PASSWORD"
FAILLOCK = r"""
cat >/etc/pam.d/common-auth <<END
auth requisite pam_faillock.so preauth deny=3
auth [success=1 default=bad] pam_unix.so nodelay
auth [default=die] pam_faillock.so authfail deny=3 nodelay
auth sufficient pam_faillock.so authsucc deny=3
END
mkdir -p /run/faillock
"""
# pam_stress asks for a secret, and accepts any.
SECOND_FACTOR = """
auth requisite pam_unix.so nodelay
auth required pam_stress.so
@include common-account
@include common-session-noninteractive
"""


def wrong_passwords(hosts):
    log = "journalctl --sync; journalctl -q --no-pager -t sudo"
    return sum(host.output_of(log).count("authentication failure") for host in hosts)


def force_command(host, script):
    host.write_offline("usr/local/bin/wrapper", f"#!/bin/sh\n{script}\n")
    host.run(
        "chmod 755 /usr/local/bin/wrapper; systemctl reset-failed ssh\n"
        "echo 'ForceCommand /usr/local/bin/wrapper' >/etc/ssh/sshd_config.d/wrapper.conf\n"
        "systemctl restart ssh"
    )


async def refusal(lab, user="admin"):
    async with over_ssh(lab, user=user) as host:
        with pytest.raises(HostFailed) as failed:
            await host.shell.run("testing", "touch /root/ran", changes=False)
    assert not (lab.hosts[0].root / "root/ran").exists()
    return failed.value


@pytest.fixture(autouse=True)
def no_known_passwords(monkeypatch):
    monkeypatch.setattr(sudo_password, "KNOWN", {})


def test_a_wrong_password_is_tried_once_and_the_right_one_is_asked_for_once(three_hosts, tmp_path):
    hosts = three_hosts.hosts
    ask_for_sudo_password(hosts)
    for host in hosts:
        host.run(FAILLOCK)
    site = Site(three_hosts, tmp_path / "site").init(options=("--ssh-user", "clerk"))
    assert f"${VARIABLE}" in site.apply(code=3) and wrong_passwords(hosts) == 0

    file = tmp_path / "password"
    file.write_text("wrong\n")
    file.chmod(0o600)
    from_file = {"env": {f"{VARIABLE}_FILE": str(file)}}
    for _ in range(2):
        assert f"touch {file}" in site.apply(code=3, **from_file)
        assert wrong_passwords(hosts) == 1

    terminal = TerminalSession(
        site.folder, three_hosts.environment(), three_hosts.controller_argv([])
    )
    assert SUDO_PASSWORD not in terminal.type("etcdpilot apply --verbose", SUDO_PASSWORD, "y")
    file.write_bytes(f"\ufeff{SUDO_PASSWORD}\r\n".encode())
    assert "Nothing to do" in site.apply(**from_file)
    addresses = ",".join(f"clerk@{host.address}" for host in hosts)
    site.run("status", "--host", addresses, env={VARIABLE: SUDO_PASSWORD})

    for host in hosts:
        log = host.output_of("journalctl -q --no-pager")
        assert SUDO_PASSWORD not in log and log.count("conversation failed") <= 1
    written = (path for path in site.folder.rglob("*") if path.is_file())
    assert not any(SUDO_PASSWORD.encode() in path.read_bytes() for path in written)


async def test_sudo_gets_no_password_unless_it_asks(at_controller, monkeypatch):
    """With a global timestamp, it asks the first time only."""
    ask_for_sudo_password(at_controller.hosts)
    at_controller.hosts[0].run("echo 'Defaults timestamp_type=global' >/etc/sudoers.d/always")
    monkeypatch.setenv(VARIABLE, SUDO_PASSWORD)
    for user in ("admin", "clerk"):
        async with over_ssh(at_controller, user=user) as host:
            for _ in range(3):
                echoed = await host.shell.run("echoing", "id -un; cat", stdin=(b"input",))
                assert echoed == b"root\ninput"


async def test_the_layer_that_fails_is_named(at_controller, monkeypatch):
    host = at_controller.hosts[0]
    host.run("echo 'Defaults:admin requiretty, noexec' >/etc/sudoers.d/a")
    for cause in ("requiretty", "noexec"):
        refused = await refusal(at_controller)
        assert cause in refused.why
        (command,) = refused.advice.commands
        host.run(command.line())
    async with over_ssh(at_controller, user="admin") as works:
        assert await works.shell.run("testing", "id -un") == b"root\n"

    ask_for_sudo_password([host])
    monkeypatch.setenv(VARIABLE, SUDO_PASSWORD)
    host.run("echo 'clerk ALL=(ALL) /bin/ls' >/etc/sudoers.d/clerk")
    assert "does not let clerk run a shell" in (await refusal(at_controller, "clerk")).why

    host.write_offline("usr/bin/sudo", '#!/bin/sh\necho "$LC_ALL: Richtlinie fehlt" >&2; exit 1\n')
    why = (await refusal(at_controller)).why
    assert "but sudo failed" in why and "> C: Richtlinie fehlt" in why
    host.run("rm /usr/bin/sudo")
    assert "has no sudo" in (await refusal(at_controller)).why
    host.run("chage --lastday 0 clerk")
    assert "passwd clerk" in str((await refusal(at_controller, "clerk")).advice)
    host.run("usermod -s /usr/sbin/nologin admin")
    assert "the login shell ended" in (await refusal(at_controller)).why


async def test_a_sudo_that_wants_another_answer_is_not_said_to_get_a_wrong_password(
    at_controller, monkeypatch
):
    host = at_controller.hosts[0]
    ask_for_sudo_password([host])
    host.run("echo root:other | chpasswd -c MD5; echo Defaults targetpw >/etc/sudoers.d/suse")
    monkeypatch.setenv(VARIABLE, SUDO_PASSWORD)
    assert "the password of root, not of clerk" in (await refusal(at_controller, "clerk")).why
    monkeypatch.setenv(VARIABLE, "other")
    async with over_ssh(at_controller, user="clerk") as works:
        assert await works.shell.run("testing", "id -un") == b"root\n"

    host.write_offline("etc/pam.d/sudo", SECOND_FACTOR)
    refused = await refusal(at_controller, "clerk")
    assert "a second question" in refused.why
    host.run(refused.advice.commands[0].line())
    async with over_ssh(at_controller, user="clerk") as works:
        assert await works.shell.run("testing", "id -un") == b"root\n"


async def test_a_wrapper_of_the_login_changes_no_answer_or_is_refused(at_controller):
    host = at_controller.hosts[0]
    force_command(host, 'echo held; sh -c "$SSH_ORIGINAL_COMMAND" | tee /dev/null; echo goodbye')
    async with over_ssh(at_controller, user="admin") as wrapped:
        assert await wrapped.shell.run("testing", "printf answer") == b"answer"
        with pytest.raises(HostFailed, match="exit code 7"):
            await wrapped.shell.run("testing", "exit 7")
    force_command(host, 'exec sh -c "$SSH_ORIGINAL_COMMAND" 2>&1')
    assert "merges standard error" in (await refusal(at_controller)).why


@only_long
def test_a_session_that_tlog_records_is_refused_with_that_cause(three_hosts, tmp_path):
    host = three_hosts.hosts[0]
    install_on_demand(host, "tlog")
    host.run(f"echo {host.address} {host.name} >>/etc/hosts; systemd-tmpfiles --create tlog.conf")
    host.run("usermod -s /usr/bin/tlog-rec-session admin")
    site = Site(three_hosts, tmp_path).init(options=("--ssh-user", "admin"), bare=True)
    for said in (site.apply(code=3), site.run("check", "hosts", code=1).stdout):
        assert "such as tlog" in " ".join(said.split()) and "Another etcdpilot" not in said


@only_long
def test_the_timer_takes_only_a_file_and_tries_a_rejected_password_once(three_hosts):
    three_hosts.clean(2)
    host, controller = three_hosts.hosts
    controller.share(Path(sys.base_prefix), ROOT, Path(sys.prefix), ETCD.directory)
    for name in ("id_ed25519", "known_hosts"):
        controller.put(three_hosts.home / ".ssh" / name, f"/root/.ssh/{name}", 0o600)
    bring_programs([host], ETCD)
    ask_for_sudo_password([host])
    controller.write_offline("root/password", SUDO_PASSWORD)
    prelude = f"mkdir -p /srv/prod; cd /srv/prod; PATH={Path(ETCDPILOT).parent}:$PATH; HOME=/root\n"
    with_variable = f'{prelude}export {VARIABLE}="$(cat /root/password)"\n'
    controller.run(
        f"{with_variable}chmod 600 /root/password\n"
        f"etcdpilot init clerk@{host.address} --name prod --etcd-dir {ETCD.directory} >cluster.yaml\n"
        "etcdpilot apply --yes",
        timeout=300,
    )
    refused = controller.run(
        f"{with_variable}etcdpilot upkeep install 2>&1", check=False, timeout=300
    )
    assert refused.returncode and "only from a file" in " ".join(refused.stdout.split())

    name_it = "sed -i 's|ssh: {|&sudo-password-file: /root/password, |' cluster.yaml"
    controller.run(f"{prelude}{name_it}; etcdpilot upkeep install", timeout=300)
    run_timer = "systemctl start etcdpilot-upkeep-prod.service"
    controller.run(run_timer, check=False, timeout=300)
    host.run("echo clerk:changed | chpasswd")
    for _ in range(2):
        controller.run(run_timer, check=False, timeout=300)
        assert wrong_passwords([host]) == 1
    controller.run(f"echo changed >/root/password; {run_timer}", check=False, timeout=300)
    assert wrong_passwords([host]) == 1
    assert "password" not in controller.run(f"{prelude}etcdpilot upkeep status", check=False).stdout
