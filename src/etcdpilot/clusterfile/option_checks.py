"""Checks etcd's options in the cluster file."""

import re
from copy import replace

from etcdpilot.clusterfile import schema
from etcdpilot.clusterfile.draft import ClusterDraft
from etcdpilot.clusterfile.file_problems import Path, Report
from etcdpilot.clusterfile.pod_members import pod_options
from etcdpilot.model.etcd.etcd_option_table import LONGEST_ELECTION
from etcdpilot.model.etcd.etcd_options import option, why_unavailable
from etcdpilot.model.etcd.etcd_values import check_together, check_value, why_not_meant
from etcdpilot.model.etcd.supported_processors import CONSENT
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.spec.cluster_spec import HostKind

Options = dict[str, str]

# On one machine, an election need not wait for a second. Shorter heartbeats keep a laptop busy.
LOOPBACK_TIMERS = {"heartbeat-interval": "50", "election-timeout": "300"}
SHORTEST_HEARTBEAT = "20"  # for an election timeout that is too short for the usual one
ETCD_DEFAULT_TIMERS = {"heartbeat-interval": "100", "election-timeout": "1000"}
KEY = re.compile(r"[a-z][a-z0-9-]{0,99}")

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


def fill_options(file: schema.ClusterFile, draft: ClusterDraft, report: Report) -> None:
    """The options of each member: defaults, then those of the cluster, then its own."""
    version = draft.version
    shared = checked(
        (file.etcd.options if file.etcd else None) or {}, ("etcd", "options"), version, report
    )
    unset = set(LOOPBACK_TIMERS) if draft.timers == "loopback" else set()
    for place, member in enumerate(draft.members):
        path = ("members", place, "options")
        own = checked(file.members[place].options or {}, path, version, report)
        given = shared | own
        options = our_defaults(draft, given) | given
        draft.members[place] = replace(member, options=tuple(options.items()))
        unset -= set(given)
    draft.unset_timers = tuple(sorted(unset))
    check_timers(file, draft, report)
    check_combinations(file, draft, report)


def our_defaults(draft: ClusterDraft, given: Options) -> Options:
    ours = dict(LOOPBACK_TIMERS) if draft.timers == "loopback" else {}
    if ours and int(given.get("election-timeout", 1000)) < 5 * int(ours["heartbeat-interval"]):
        ours["heartbeat-interval"] = SHORTEST_HEARTBEAT
    if draft.kind is HostKind.KUBERNETES:
        ours |= pod_options(draft, given)
    # Without pre-vote, a disconnected member of etcd 3.4 raises the term with every election that
    # it tries. When it is connected again, this interrupts the others (2.7 to 3.0 s without a
    # leader, measured). Since etcd 3.5, pre-vote is the default.
    return ours | ({"pre-vote": "true"} if draft.version and draft.version.line == (3, 4) else {})


def checked(options: Options, path: Path, version: Version | None, report: Report) -> Options:
    """The valid options, in their normal form. Reports all others."""
    good: Options = {}
    for key, text in options.items():
        if why := why_option_is_owned(key) or why_unknown(key, version):
            if not report.skips_options:
                report.error((*path, key), why)
            continue
        try:
            good[key] = canonical(key, text, version)
        except ValueError as error:
            report.error((*path, key), str(error))
        if why := why_not_meant(key, good.get(key, "")):
            report.warn((*path, key), why)
    return good


def check_timers(file: schema.ClusterFile, draft: ClusterDraft, report: Report) -> None:
    """etcd starts only if the election timeout is at least five heartbeats. Both must be the same
    on all members, which etcd does not check."""
    first: tuple[int, int] | None = None
    for place, member in enumerate(draft.members):
        timers = {**ETCD_DEFAULT_TIMERS, **dict(member.options)}
        heartbeat, election = int(timers["heartbeat-interval"]), int(timers["election-timeout"])
        written = option_path(file, place, "election-timeout", "heartbeat-interval")
        path = written or ("etcd", "timers")
        if election < 5 * heartbeat:
            problem = f"election-timeout {election} must be at least five times heartbeat-interval {heartbeat}"
            report.error(path, f"{problem}; write {5 * heartbeat} or more, or a shorter heartbeat")
        elif election > LONGEST_ELECTION:
            report.error(
                path,
                f"election-timeout {election} is longer than etcd allows; write {LONGEST_ELECTION} or less",
            )
        first = first or (heartbeat, election)
        if (heartbeat, election) != first:
            report.error(
                path,
                "heartbeat-interval and election-timeout must be the same on all members; use etcd.options",
            )


def check_combinations(file: schema.ClusterFile, draft: ClusterDraft, report: Report) -> None:
    """Check options that cannot be combined. Problems in `etcd.options` are reported once, not for
    each member."""
    for place, member in enumerate(draft.members):
        for name, why in check_together(dict(member.options)).items():
            report.error(option_path(file, place, name) or ("etcd", "options", name), why)


def option_path(file: schema.ClusterFile, place: int, *keys: str) -> Path | None:
    """Find where the first of these options is written for a member, to report a problem there."""
    for key in keys:
        if key in (file.members[place].options or {}):
            return ("members", place, "options", key)
        if file.etcd and key in (file.etcd.options or {}):
            return ("etcd", "options", key)
    return None


def why_unknown(key: str, version: Version | None) -> str:
    if not KEY.fullmatch(key):
        plain = key.lower().removeprefix("etcd_").replace("_", "-").lstrip("-")
        if option(plain):
            return f"is not an option of etcd; write {plain}"
    return why_unavailable(key, version)


def canonical(key: str, text: str, version: Version | None) -> str:
    """The value in the form that etcd expects. The message of a ValueError continues a sentence
    that begins with the option."""
    row = option(key)
    return check_value(row, text, version) if row else text


# Options that etcdpilot writes itself, and the key of the cluster file to use instead.
#
# etcd does not start if an option is set twice, and a wrong value could cost a member its identity
# or its data.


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
