"""Decides which variables the programs get that etcdpilot starts.

Every child process takes its environment from here; `test_child_processes.py` enforces that.
"""

import os
import re
from contextvars import ContextVar

from etcdpilot.model.addresses import PROXIES

ETCD_PREFIXES = ("ETCD_", "ETCDCTL_", "ETCDUTL_")  # etcd and its tools read these as options
# What decides how a download, a heartbeat or a message leaves this machine. Timers keep these.
NETWORK_SETTINGS = (
    *PROXIES,
    "NO_PROXY",
    "no_proxy",
    "SSL_CERT_FILE",
    "SSL_CERT_DIR",
    "REQUESTS_CA_BUNDLE",
)
# Proxies and private mirrors can have logins.
FOR_PIP = (*PROXIES, "PIP_", "UV_")
FOR_GO = (*PROXIES, "GOPROXY", "GOSUMDB", "GIT_")

SUDO_PASSWORD, SUDO_PASSWORD_FILE = "ETCDPILOT_SUDO_PASSWORD", "ETCDPILOT_SUDO_PASSWORD_FILE"
# Whether a timer has started this command. It then takes the password for sudo only from a file.
IS_TIMER: ContextVar[bool] = ContextVar("timer", default=False)

OWN_PASSPHRASES = frozenset(
    {
        "ETCDPILOT_PASSPHRASE",
        "ETCDPILOT_CA_PASSPHRASE",
        "ETCDPILOT_CA_PASSPHRASE_FILE",
        "ETCDPILOT_SSH_PASSPHRASE",
        "ETCDPILOT_PASSWORD",
        "ETCDPILOT_V2_USER",
        SUDO_PASSWORD,
        SUDO_PASSWORD_FILE,
    }
)
# Ours, those of the object stores, and etcdctl's NAME:PASSWORD.
SECRET_PREFIXES = ("ETCDPILOT_", "AWS_", "AZURE_", "GOOGLE_", "IDENTITY_HEADER", "ETCDCTL_USER")
# A job of CI or a shell also has the secrets of other programs, such as VAULT_TOKEN.
SECRET_NAME = (
    r"SECRET|TOKEN|PASSW|PASSPHRASE|CREDENTIAL|WEBHOOK|HEARTBEAT_URL|CONNECTION_STRING|APPRISE"
    r"|(KEYS?|PASS|_PWD|_PAT|JWT|DSN)(_|$)|AUTH(_CONFIG)?$"
)
SECRET_VALUE = r"://[^/\s]*@|PRIVATE KEY-----|AGE-SECRET-KEY-"
ENGINE_ADDRESSES = ("DOCKER_HOST", "CONTAINER_HOST")  # ssh://USER@HOST has no password


def child_environment(*dropped: str, needed: tuple[str, ...] = ()) -> dict[str, str]:
    """Return the environment for etcd, or for a tool that etcdpilot has chosen.

    It has no secrets but the `needed` ones, and none of `dropped`. Both are prefixes of names.
    """
    return {
        name: value
        for name, value in os.environ.items()
        if not name.startswith(dropped)
        if name.startswith(needed) or not may_be_secret(name, value)
    }


def user_command_environment() -> dict[str, str]:
    """Return the environment for a command that the user has named, such as that of `notify`.

    It lacks only our passphrases: `aws sns publish` or `vault write` need the user's own secrets.
    """
    return {name: value for name, value in os.environ.items() if name not in OWN_PASSPHRASES}


def may_be_secret(name: str, value: str) -> bool:
    if name.startswith(SECRET_PREFIXES) or re.search(SECRET_NAME, name.upper()):
        return True
    return name not in ENGINE_ADDRESSES and re.search(SECRET_VALUE, value) is not None
