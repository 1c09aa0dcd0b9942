"""The systemd unit of a member, with its sandbox and its environment file.

Restart=on-failure, because a removed member exits with 0, and `always` would start it again
forever. No start timeout and no start limit, because a start can take long without a quorum or with
a large log. The guard runs before every start.
"""

import re
from collections.abc import Iterable, Sequence

from etcdpilot.model.addresses import PROXIES
from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec
from etcdpilot.rendering.guard import guard_words
from etcdpilot.rendering.options import Options, flag, variable
from etcdpilot.rendering.unit_quoting import bare_path, command_word, glob_path, optional_path, text

# Settings that `service.settings` may contain, but that belong to the [Unit] section.
OF_THE_UNIT_SECTION = frozenset(
    """After Before Wants Requires Requisite BindsTo PartOf Upholds Conflicts Description Documentation OnFailure
    OnSuccess RequiresMountsFor StartLimitIntervalSec StartLimitBurst StartLimitAction""".split()  # noqa: SIM905
)

Settings = list[tuple[str, str]]

ALWAYS: tuple[tuple[str, str], ...] = (
    ("NoNewPrivileges", "yes"),
    ("ProtectSystem", "strict"),
    ("PrivateDevices", "yes"),
    ("ProtectKernelTunables", "yes"),
    ("ProtectKernelModules", "yes"),
    ("ProtectKernelLogs", "yes"),
    ("ProtectControlGroups", "yes"),
    ("ProtectClock", "yes"),
    ("ProtectHostname", "yes"),
    ("ProtectProc", "invisible"),
    ("RestrictAddressFamilies", "AF_INET AF_INET6 AF_UNIX"),
    ("RestrictNamespaces", "yes"),
    ("RestrictRealtime", "yes"),
    ("RestrictSUIDSGID", "yes"),
    ("LockPersonality", "yes"),
    ("MemoryDenyWriteExecute", "yes"),
    ("RemoveIPC", "yes"),
    ("KeyringMode", "private"),
    ("UMask", "0077"),
    ("SystemCallArchitectures", "native"),
    ("SystemCallFilter", "@system-service"),
    ("SystemCallFilter", "~@privileged @resources"),
    ("SystemCallErrorNumber", "EPERM"),
)
HOMES = ("/home", "/root", "/run/user")
TEMPORARY = ("/tmp", "/var/tmp")

HEADER = "# Written by etcdpilot from the cluster file; changes by hand are found and put back.\n"
NEEDS_ESCAPE = re.compile(r'(["\\`$])')
CONTROL = re.compile(r"[\x00-\x08\x0b-\x1f\x7f]")


def unit_path(member: MemberSpec) -> str:
    """In /etc/systemd/system, which has priority over the units of packages."""
    return f"/etc/systemd/system/{member.service.unit}.service"


def unit(spec: ClusterSpec, member: MemberSpec, environment: Options, flags: Options) -> str:
    """The text of the unit. ValueError for a path or a setting that is not possible in a unit
    file."""
    theirs = [(key, one_line(key, value)) for key, value in member.service.settings]
    of_unit = [(key, value) for key, value in theirs if key in OF_THE_UNIT_SECTION]
    of_service = [(key, value) for key, value in theirs if key not in OF_THE_UNIT_SECTION]
    sections = (
        ("Unit", merged(unit_section(spec, member), of_unit)),
        ("Service", merged(service_section(member, environment, flags), of_service)),
        ("Install", [("WantedBy", "multi-user.target")]),
    )
    return HEADER + "".join(section(name, settings) for name, settings in sections)


OF_CLUSTER = "of cluster"


def is_unit_of(cluster: str, unit: str) -> bool:
    """Whether etcdpilot has written this unit for a member of this cluster."""
    return f"{OF_CLUSTER} {text(cluster)}\n" in unit


def unit_section(spec: ClusterSpec, member: MemberSpec) -> Settings:
    return [
        ("Description", text(f"etcd member {member.name} {OF_CLUSTER} {spec.name}")),
        ("Documentation", "https://etcd.io/docs/"),
        ("After", "network-online.target time-sync.target local-fs.target remote-fs.target"),
        ("Wants", "network-online.target"),
        ("StartLimitIntervalSec", "0"),
    ]


def service_section(member: MemberSpec, environment: Options, flags: Options) -> Settings:
    settings: Settings = [("Type", "notify"), ("User", text(member.service.user))]
    if member.service.working_directory:
        # The dash allows a missing directory. The guard explains it, while systemd would only
        # report CHDIR.
        settings.append(("WorkingDirectory", f"-{bare_path(member.service.working_directory)}"))
    if environment:
        settings.append(("EnvironmentFile", glob_path(member.paths.env_file)))
    elif member.service.users_env_file:
        # The dash allows a missing file: the user need not create it.
        settings.append(("EnvironmentFile", f"-{glob_path(member.service.users_env_file)}"))
    settings += [
        ("UnsetEnvironment", " ".join(PROXIES)),  # etcd would call its peers through them
        ("ExecStartPre", guard_command(member)),
        ("ExecStart", start_command(member, flags)),
        ("Restart", "on-failure"),
        ("RestartSec", "5"),
        ("TimeoutStartSec", "infinity"),
        ("LimitNOFILE", "65536"),
    ]
    return settings + (sandbox(member) if member.service.sandbox else [])


def guard_command(member: MemberSpec) -> str:
    return " ".join(("/bin/sh", *(command_word(word) for word in guard_words(member))))


def start_command(member: MemberSpec, flags: Options) -> str:
    words = [command_word(flag(option, value)) for option, value in flags.items()]
    return " \\\n  ".join((command_word(f"{member.paths.bin}/etcd", first=True), *words))


def merged(ours: Settings, theirs: Settings) -> Settings:
    """Settings of the cluster file replace all generated lines with the same name."""
    named = {key for key, _ in theirs}
    kept = [(key, value) for key, value in ours if key not in named]
    return kept + theirs


def section(name: str, settings: Settings) -> str:
    return f"\n[{name}]\n" + "".join(f"{key}={value}\n" for key, value in settings)


def one_line(key: str, value: str) -> str:
    """A setting of the cluster file, in systemd's own syntax. Raises ValueError if it would affect
    the next line."""
    if any(
        part != part.strip() or "\n" in part or "\r" in part or part.endswith("\\")
        for part in (key, value)
    ):
        raise ValueError(
            f"the service setting {key}={value!r} must be one line, without spaces at its beginning or end, and must "
            "not end with a backslash"
        )
    if not key.isalnum():
        raise ValueError(f"{key!r} is not a valid name of a systemd setting")
    return value


# Restricts the service to what etcd needs.
#
# `systemd-analyze security` rates the unit with 1.5 or less. Tested with 3.4 to 3.7. ProcSubset=pid
# is not used, because it hides /proc/sys/net/core/somaxconn, so that Go would listen with a backlog
# of 128.


def sandbox(member: MemberSpec) -> Settings:
    """Settings for the [Service] section. Only the directories for data and logs are writable."""
    paths = (
        *writable(member),
        member.paths.config,
        member.paths.tls,
        member.paths.bin,
        member.paths.env_file,
    )
    return [
        *ALWAYS,
        ("ProtectHome", "read-only" if any_below(paths, HOMES) else "yes"),
        ("PrivateTmp", "no" if any_below(paths, TEMPORARY) else "yes"),
        *capabilities(member),
        # The dash allows a missing data directory. The guard reports it more clearly than systemd.
        ("ReadWritePaths", " ".join(optional_path(path) for path in writable(member))),
    ]


def capabilities(member: MemberSpec) -> Settings:
    """None, except to listen on a port below 1024."""
    needed = "CAP_NET_BIND_SERVICE" if any(port < 1024 for port in member.ports) else ""
    return [("CapabilityBoundingSet", needed), ("AmbientCapabilities", needed)]


def writable(member: MemberSpec) -> tuple[str, ...]:
    """The data directory, and the directories that contain a separate WAL or log files."""
    options = dict(member.options)
    logs = [path for path in options.get("log-outputs", "").split(",") if path.startswith("/")]
    logs += [member.paths.wal] if member.paths.wal else []
    return tuple(
        dict.fromkeys((member.paths.data, *(path.rsplit("/", 1)[0] or "/" for path in logs)))
    )


def any_below(paths: Iterable[str], roots: Sequence[str]) -> bool:
    return any(path == root or path.startswith(f"{root}/") for path in paths for root in roots)


# The file that systemd's EnvironmentFile reads.
#
# systemd parses it much like a shell: inside double quotes, a backslash escapes quotes,
# backslashes, backticks and dollar signs, and is an ordinary character before all others. A percent
# sign has no meaning. systemd ignores values with control characters except tab and newline, so
# they are refused.


def env_file(options: Options) -> str:
    """One `ETCD_…="…"` for each line. ValueError for a value that systemd would ignore."""
    return HEADER + "".join(
        f"{variable(option)}={env_quoted(value)}\n" for option, value in options.items()
    )


def env_quoted(value: str) -> str:
    if CONTROL.search(value):
        raise ValueError(
            f"{value!r} contains a control character, which systemd does not accept in an environment file"
        )
    return '"' + NEEDS_ESCAPE.sub(r"\\\1", value) + '"'
