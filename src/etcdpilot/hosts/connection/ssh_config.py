"""The settings of ~/.ssh/config and /etc/ssh/ssh_config for one host.

`ssh -G` evaluates the files, so that they mean exactly what they mean to `ssh`. asyncssh's parser
differs in many details. It is used only on a machine whose `ssh` is missing, or cannot read them.
"""

import asyncio
import getpass
import hashlib
import os
import pwd
import re
import shutil
import socket
import subprocess
import tempfile
from collections import defaultdict
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from msgspec import Struct

from etcdpilot.files.environment import user_command_environment
from etcdpilot.files.permissions import require_trusted
from etcdpilot.hosts.connection.route_hints import SYSTEM_FILE, USERS_FILE

EVALUATE_SECONDS = 30  # `Match exec` runs commands, and `CanonicalizeHostname` asks DNS
# What is used besides the host, the user and the port, as asyncssh spells it.
SETTINGS = """AddressFamily BindAddress CertificateFile Ciphers Compression ConnectTimeout
    GlobalKnownHostsFile HostKeyAlgorithms HostKeyAlias IdentitiesOnly IdentityAgent IdentityFile
    KexAlgorithms MACs PKCS11Provider ProxyCommand ProxyJump SetEnv UserKnownHostsFile"""


class UnreadableSshConfig(ValueError):
    """str() names the file and the line."""


class SshSettings(Struct, frozen=True):
    """`values`: by the name of the setting in lower case, as `ssh -G` prints them."""

    named: str  # the host as the user has named it
    values: Mapping[str, Sequence[str]]

    @property
    def host(self) -> str:
        return self.get("hostname") or self.named

    @property
    def user(self) -> str:
        return self.get("user") or getpass.getuser()

    @property
    def port(self) -> int:
        return int(self.get("port") or 22)

    def get(self, name: str) -> str:
        """Empty if it is not set, or `none`."""
        value = next(iter(self.values.get(name, ())), "")
        return "" if value.lower() == "none" else value

    def is_on(self, name: str) -> bool:
        return self.get(name).lower() in ("yes", "true")

    def paths(self, name: str) -> list[Path]:
        """`ssh -G` prints several on one line without quotes, and a path may contain spaces."""
        lines = (line for line in self.values.get(name, ()) if line.lower() != "none")
        words = (word for line in lines for word in re.split(r" (?=[/~%$])", line))
        return [in_our_home(self.expanded(with_variables(word))) for word in words]

    def expanded(self, text: str) -> str:
        """With the values of the tokens that ssh_config(5) lists."""
        here = socket.gethostname()
        connection = f"{here}{self.host}{self.port}{self.user}{self.get('proxyjump')}"
        tokens = {
            "%": "%",
            "C": hashlib.sha1(connection.encode(), usedforsecurity=False).hexdigest(),
            "d": str(Path.home()),
            "h": self.host,
            "i": str(os.getuid()),
            "j": self.get("proxyjump"),
            "k": self.get("hostkeyalias") or self.named,
            "L": here.partition(".")[0],
            "l": here,
            "n": self.named,
            "p": str(self.port),
            "r": self.user,
            "u": getpass.getuser(),
        }
        return re.sub("%(.)", lambda found: tokens.get(found[1], found[0]), text)


def with_variables(text: str) -> str:
    return re.sub(r"\$\{(\w+)\}", lambda found: os.environ.get(found[1], ""), text)


def home_of_ssh() -> Path | None:
    """`ssh` ignores $HOME. We do not."""
    with suppress(KeyError):
        return Path(pwd.getpwuid(os.getuid()).pw_dir)
    return None


def in_our_home(text: str) -> Path:
    path, theirs = Path(text).expanduser(), home_of_ssh()
    if theirs and path.is_relative_to(theirs / ".ssh"):
        return Path.home() / path.relative_to(theirs)
    return path


async def settings_for(host: str, user: str = "", port: int = 0) -> SshSettings:
    """A given user or port overrides the files. Raises UnreadableSshConfig."""
    return SshSettings(host, await asyncio.to_thread(evaluated, host, user, port))


def evaluated(host: str, user: str, port: int) -> dict[str, list[str]]:
    files, complaint = config_files(), ""
    if ssh := shutil.which("ssh"):
        options = [*(("-l", user) if user else ()), *(("-p", str(port)) if port else ())]
        answer = asked(ssh, files, [*options, "--", host])
        values = defaultdict(list)
        for line in os.fsdecode(answer.stdout).splitlines():
            name, _, value = line.partition(" ")
            values[name.lower()].append(value)
        if answer.returncode == 0 and "hostname" in values:
            return dict(values)
        complaint = os.fsdecode(answer.stderr).strip().partition("\n")[0].strip().rstrip(".")
    try:
        return parsed_by_asyncssh(files, host, user, port)
    except ValueError as error:
        raise UnreadableSshConfig(complaint or str(error)) from error


def config_files() -> list[Path]:
    """Refused, as by OpenSSH, if other users can change one: it may contain commands to run."""
    found = [path for path in (USERS_FILE.expanduser(), SYSTEM_FILE) if os.access(path, os.R_OK)]
    for path in found:
        require_trusted(path, "The SSH configuration", there=True)
    return found


def asked(ssh: str, files: list[Path], words: list[str]) -> subprocess.CompletedProcess[bytes]:
    def run(*options: str) -> subprocess.CompletedProcess[bytes]:
        try:
            return subprocess.run(
                [ssh, "-G", "-T", *options, *words],
                stdin=subprocess.DEVNULL,
                capture_output=True,
                env=user_command_environment(),
                timeout=EVALUATE_SECONDS,
                check=False,
            )
        except subprocess.TimeoutExpired:
            raise UnreadableSshConfig(
                f"`ssh -G` did not finish within {EVALUATE_SECONDS} s"
            ) from None

    if Path.home() == home_of_ssh():
        return run()
    with tempfile.NamedTemporaryFile("w", prefix="etcdpilot-ssh-", errors="surrogateescape") as own:
        own.writelines(f'Include "{path}"\n' for path in files)
        own.flush()
        return run("-F", own.name)


def parsed_by_asyncssh(files: list[Path], host: str, user: str, port: int) -> dict[str, list[str]]:
    from asyncssh.config import SSHClientConfig

    def loaded(*, final: bool) -> SSHClientConfig:
        who = (getpass.getuser(), user or (), host, port or (), (), ())  # no alias, no tunnel
        config = SSHClientConfig.load(None, files, False, False, final, *who)
        assert isinstance(config, SSHClientConfig)
        return config

    config = loaded(final=False)
    config = loaded(final=True) if config.has_match_final() else config
    values = {}
    for name in ("Hostname", "User", "Port", *SETTINGS.split()):
        if (value := config.get(name, ())) != ():
            each = value if isinstance(value, list) else [value]
            values[name.lower()] = [
                "none" if x is None else getattr(x, "name", str(x)) for x in each
            ]
    return values
