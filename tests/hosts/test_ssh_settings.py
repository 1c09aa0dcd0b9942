"""Settings of ~/.ssh/config have the same result as with the real `ssh`."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from etcdpilot.model.errors import HostFailed
from lab.hosts import Lab
from lab.support.extent import long_case
from lab.support.waits import until
from tests.hosts.over_ssh import over_ssh

# {d} has these keys: `good`, `signed` with a certificate, `locked` in the agent, and `unknown`.
# sshd listens on port 2222 too, and allows three tries. Each case precedes BASE.
BASE = """
Host db
  HostName {h1}
Host jump
  HostName {h2}
Host *
  User root
  BatchMode yes
  UserKnownHostsFile {d}/known
  GlobalKnownHostsFile /dev/null
  IdentityAgent none
"""
GOOD = "IdentityFile {d}/good\n"
AGENT = "IdentityAgent {d}/agent\n"
LOG_IN = {
    "a missing key": "IdentityFile {d}/missing\n" + GOOD,
    "a damaged key": "IdentityFile {d}/damaged\n" + GOOD,
    "an encrypted key beside a good one": "IdentityFile {d}/locked\n" + GOOD,
    "a public key for the agent": AGENT + "IdentityFile {d}/locked.pub",
    "only that key of the agent": AGENT + "IdentitiesOnly yes\nIdentityFile {d}/locked.pub",
    "the agent of the environment": "IdentityAgent SSH_AUTH_SOCK\nIdentityFile {d}/locked",
    "the agent of a variable": "IdentityAgent $SSH_AUTH_SOCK\nIdentityFile {d}/locked",
    "an agent that is gone": "IdentityAgent {d}/missing\n" + GOOD,
    "a key file beside a full agent": AGENT + "IdentitiesOnly yes\n" + GOOD,
    "a certificate beside its key": "IdentityFile {d}/signed",
    "a certificate elsewhere": "IdentityFile {d}/copy\nCertificateFile {d}/signed-cert.pub",
    "a certificate as a second key": "IdentityFile {d}/copy\nIdentityFile {d}/signed-cert.pub",
    "a certificate beside a key of the agent": AGENT + "IdentitiesOnly yes\nIdentityFile {d}/held",
    "tokens and variables in the path of a key": "IdentityFile ${{KEYS}}/for-%r-%n",
    "times with units": GOOD + "ServerAliveInterval 1m\nConnectTimeout 10s",
    "damaged lines in known_hosts": GOOD + "UserKnownHostsFile {d}/damaged",
    "known_hosts with a token": GOOD + "UserKnownHostsFile {d}/known-%h",
    "known_hosts with a space": GOOD + 'UserKnownHostsFile {d}/missing "{d}/my hosts"',
    "hashed known_hosts": GOOD + "UserKnownHostsFile {d}/hashed",
    "accept-new": GOOD + "UserKnownHostsFile {d}/new\nStrictHostKeyChecking accept-new",
    "an alias with a port": GOOD + "HostKeyAlias h1\nPort 2222",
    "a jump host as URL": GOOD + "Host db\nProxyJump ssh://root@{h2}:22",
    "a jump host with its own": GOOD + "Host db\nProxyJump jump\nHost jump\nProxyJump {h1}:2222",
    "a proxy that needs a shell": GOOD
    + "Host db\nProxyCommand=$(command -v ssh) -F {d}/.ssh/config -W %h:%p jump 2>/dev/null",
    "a proxy that prints messages": GOOD
    + "Host db\nProxyCommand ssh -v -F {d}/.ssh/config -W %h:%p jump",
    "ProxyCommand none before a jump host": GOOD + "ProxyCommand none\nProxyJump {h2}:1",
    "comments at the ends of lines": GOOD + "Port 2222 # it's not 22",
    "included files in their order": GOOD + "Include {d}/conf.d/*",
    "Match with a command": GOOD + 'Match originalhost db exec "test %n != db"\nPort 1',
    "Match final": GOOD + "Match final host {h1}\nCompression yes",
    "algorithms that asyncssh lacks": GOOD
    + "KexAlgorithms sntrup761x25519-sha512@openssh.com,curve25519-sha256\nCiphers aes256-ctr\n"
    + "MACs umac-64-etm@openssh.com,hmac-sha2-256\nHostKeyAlgorithms +ssh-rsa",
    "settings for interactive use": GOOD
    + "RequestTTY force\nForwardAgent yes\nSendEnv LANG\nSetEnv A=b\nAddKeysToAgent yes\n"
    + "IgnoreUnknown UseKeychain\nUseKeychain yes\nControlPath {d}/%C\nAddressFamily inet",
}
# Each of these is another spelling of a case that always runs.
VARIANTS = {
    "a missing key",
    "a public key for the agent",
    "the agent of the environment",
    "a certificate beside its key",
    "known_hosts with a token",
    "accept-new",
    "a jump host as URL",
    "a proxy that prints messages",
    "comments at the ends of lines",
    "Match final",
}
REFUSED = {
    "only a missing key": ("IdentityFile {d}/missing", "none of the SSH keys"),
    "another key of the agent": (
        AGENT + "IdentitiesOnly yes\nIdentityFile {d}/unknown",
        "none of the SSH keys",
    ),
    "an unknown host": (GOOD + "UserKnownHostsFile {d}/missing", "not in known_hosts"),
    "a changed key": (GOOD + "HostKeyAlias h2\nStrictHostKeyChecking accept-new", "differs"),
    "a revoked key": (GOOD + "UserKnownHostsFile {d}/known {d}/revoked", "host key"),
    "a mistake": (GOOD + "Port many", "line 2"),
    "a cipher that the host lacks": (GOOD + "Ciphers 3des-cbc", "encryption"),
    "a short timeout": (GOOD + "ProxyCommand sleep 3\nConnectTimeout 1", "within 1 s"),
}


def run(*words: object) -> None:
    subprocess.run(list(map(str, words)), check=True, capture_output=True)


@pytest.fixture(scope="module")
def folder(lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    lab.clean(2)
    made, h1 = tmp_path_factory.mktemp("ssh"), lab.host("h1")
    fillers = [f"filler{number}" for number in range(4)]
    for name in ("ca", "signed", "unknown", "locked", *fillers):
        run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", made / name)
    run("ssh-keygen", "-s", made / "ca", "-I", "me", "-n", "root", made / "signed.pub")
    run("ssh-keygen", "-q", "-t", "rsa", "-b", "2048", "-N", "", "-f", made / "held")
    shutil.copy(made / "signed", made / "copy")
    for name in ("good", "for-root-db"):
        shutil.copy(lab.home / ".ssh/id_ed25519", made / name)
    known = (lab.home / ".ssh/known_hosts").read_text()
    for name in ("known", "hashed", "my hosts", f"known-{h1.address}"):
        (made / name).write_text(known)
    run("ssh-keygen", "-H", "-f", made / "hashed")
    (made / "damaged").write_text(f"torn\n@what a b\n|1|x ssh-ed25519 AAAA\nh ssh-rsa é\n{known}")
    (made / "revoked").write_text(f"@revoked {known.splitlines()[0]}\n")
    (made / "conf.d").mkdir()
    (made / ".ssh").mkdir()
    for number in range(9):
        (made / f"conf.d/{number}").write_text(f"Port {number or 2222}\n")
    locked, ca = ((made / f"{name}.pub").read_text() for name in ("locked", "ca"))
    h1.run(f"echo '{locked}cert-authority {ca}' >>/root/.ssh/authorized_keys")
    h1.run("echo 'MaxAuthTries 3' >/etc/ssh/sshd_config.d/tries.conf")
    h1.listen_ssh_on(22, 2222)
    start = ["ssh-agent", "-D", "-a", str(made / "agent")]
    with subprocess.Popen(start, stdout=subprocess.DEVNULL) as agent:
        try:
            until((made / "agent").exists, 30)
            keys = (made / name for name in (*fillers, "locked", "held"))
            run("env", f"SSH_AUTH_SOCK={made / 'agent'}", "ssh-add", *keys)
            run("ssh-keygen", "-s", made / "ca", "-I", "me", "-n", "root", made / "held.pub")
            run("ssh-keygen", "-p", "-a", "1", "-N", "a passphrase", "-f", made / "held")
            run("ssh-keygen", "-p", "-N", "open sesame", "-f", made / "locked")
            yield made
        finally:
            agent.terminate()


@pytest.fixture
def home(lab: Lab, folder: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    monkeypatch.setenv("HOME", str(folder))
    monkeypatch.setenv("KEYS", str(folder))
    monkeypatch.setenv("SHELL", "/bin/sh")
    monkeypatch.setenv("SSH_AUTH_SOCK", str(folder / "agent"))
    with lab.inside_controller():
        yield folder


def configure(lab: Lab, home: Path, text: str) -> None:
    addresses = {name: lab.host(name).address for name in ("h1", "h2")}
    (home / ".ssh/config").write_text((text + BASE).format(d=home, **addresses))


def ssh_logs_in(home: Path) -> bool:
    words = ["ssh", "-F", str(home / ".ssh/config"), "db", "true"]
    done = subprocess.run(words, stdin=subprocess.DEVNULL, capture_output=True, check=False)
    return done.returncode == 0


async def name_of_host(lab: Lab) -> bytes:
    async with over_ssh(lab, host="db") as host:
        return await host.shell.run("asking", "uname -n")


@pytest.mark.parametrize("case", [long_case(each) if each in VARIANTS else each for each in LOG_IN])
async def test_a_login_works_as_with_ssh(lab: Lab, home: Path, case: str) -> None:
    configure(lab, home, LOG_IN[case])
    assert await name_of_host(lab) == b"h1\n"
    assert ssh_logs_in(home)


@pytest.mark.parametrize("case", REFUSED)
async def test_a_login_fails_as_with_ssh_and_names_the_cause(lab: Lab, home: Path, case: str):
    text, cause = REFUSED[case]
    configure(lab, home, text)
    with pytest.raises(HostFailed) as failed:
        await name_of_host(lab)
    assert cause in failed.value.why
    assert not ssh_logs_in(home)


async def test_the_usual_settings_work_on_a_machine_without_ssh(
    lab: Lab, home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    text = "IdentityFile {d}/missing\nCiphers ^aes256-ctr\nHost db\nProxyJump jump\nPort 2222"
    configure(lab, home, GOOD + text)
    with monkeypatch.context() as patched:
        patched.setenv("PATH", os.devnull)
        assert await name_of_host(lab) == b"h1\n"


async def test_the_advice_for_a_changed_key_works_with_a_port_and_another_file(lab, home) -> None:
    h1, other = lab.host("h1").address, (home / "unknown.pub").read_text()
    (home / "changed").write_text(f"[{h1}]:2222 {other}")
    text = "Port 2222\nUserKnownHostsFile {d}/changed\nStrictHostKeyChecking accept-new"
    configure(lab, home, GOOD + text)
    with pytest.raises(HostFailed) as failed:
        await name_of_host(lab)
    run("sh", "-c", str(failed.value.remedy).partition(": ")[2])
    assert await name_of_host(lab) == b"h1\n"
