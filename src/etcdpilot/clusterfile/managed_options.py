"""Options that etcdpilot writes itself, and the key of the cluster file to use instead.

etcd does not start if an option is set twice, and a wrong value could cost a member its identity or
its data.
"""

import re

from etcdpilot.model.etcd.processors import CONSENT

WHY_NOT = {
    "config-file": "etcd ignores unknown keys in that file without a warning; write the options here",
    "force-new-cluster": "it removes all other members at every start",
    "initial-cluster-state": "etcdpilot sets it: new for the first start, existing afterwards",
    "proxy": "proxies are not supported; write all members into `members`",
}
OWNED_OPTIONS = dict.fromkeys(WHY_NOT, "") | {
    "name": "members[].name",
    "data-dir": "hosts.paths.data",
    "wal-dir": "hosts.paths.wal",
    "listen-peer-urls": "members[].listen-peer-urls",
    "listen-client-urls": "members[].listen-client-urls",
    "initial-advertise-peer-urls": "members[].advertise-peer-urls",
    "advertise-client-urls": "members[].advertise-client-urls",
    "initial-cluster": "members",
    "initial-cluster-token": "token",
    "cert-file": "tls.files.server-cert",
    "key-file": "tls.files.server-key",
    "client-cert-auth": "tls.mode",
    "trusted-ca-file": "tls.files.client-ca",
    "auto-tls": "tls.mode",
    "client-cert-file": "tls.files.server-cert",
    "client-key-file": "tls.files.server-key",
    "peer-cert-file": "tls.files.peer-cert",
    "peer-key-file": "tls.files.peer-key",
    "peer-client-cert-auth": "tls.mode",
    "peer-trusted-ca-file": "tls.files.peer-ca",
    "peer-auto-tls": "tls.mode",
    "peer-client-cert-file": "tls.files.peer-cert",
    "peer-client-key-file": "tls.files.peer-key",
    "discovery": "bootstrap.discovery.url",
    "discovery-srv": "bootstrap.dns.domain",
    "discovery-srv-name": "bootstrap.dns.name",
    "discovery-endpoints": "bootstrap.discovery.endpoints",
    "discovery-token": "bootstrap.discovery.token",
}


# Variables for which etcd has no option.
RUNTIME_VARIABLE = re.compile(rf"({CONSENT}|GO(MAXPROCS|GC|MEMLIMIT|DEBUG|TRACEBACK))=[\w.,=]+")
OWNED_SETTINGS = {
    "Type": "",
    "NotifyAccess": "",
    "User": "hosts.service.user",
    "Group": "hosts.service.user",
    "EnvironmentFile": "hosts.service.env-file",
    "Environment": "etcd.options",
    "PassEnvironment": "etcd.options",
    "UnsetEnvironment": "etcd.options",
    "WorkingDirectory": "hosts.service.working-directory",
    "RootDirectory": "",
    "RootImage": "",
    "DynamicUser": "hosts.service.user",
    "StateDirectory": "hosts.paths.data",
    "LoadCredential": "",
}
OTHER_SECTIONS = {
    "After",
    "Before",
    "Wants",
    "Requires",
    "Conflicts",
    "Description",
    "Documentation",
    "WantedBy",
    "Alias",
}


def why_option_is_owned(option: str) -> str:
    """Why the option is not allowed in `options`, and what to write instead. Empty if it is
    allowed."""
    if key := OWNED_OPTIONS.get(option):
        return f"etcdpilot writes {option} itself; use {key}"
    return f"{option} cannot be set: {WHY_NOT[option]}" if option in WHY_NOT else ""


def why_setting_is_owned(setting: str, value: object) -> str:
    if setting == "Environment" and all(map(RUNTIME_VARIABLE.fullmatch, str(value).split(" "))):
        return ""
    if setting.startswith("Exec"):
        return f"{setting} cannot be set: the commands of the unit are written by etcdpilot"
    if setting in OTHER_SECTIONS:
        return f"{setting} does not belong to the [Service] section, and only that section can have own settings"
    if key := OWNED_SETTINGS.get(setting):
        return f"etcdpilot writes {setting} itself; use {key}"
    return f"{setting} cannot be set: the unit relies on it" if setting in OWNED_SETTINGS else ""
