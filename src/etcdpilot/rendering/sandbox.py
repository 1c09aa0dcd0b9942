"""Restricts the service to what etcd needs.

`systemd-analyze security` rates the unit with 1.5 or less. Tested with 3.4 to 3.7. ProcSubset=pid
is not used, because it hides /proc/sys/net/core/somaxconn, so that Go would listen with a backlog
of 128.
"""

from collections.abc import Iterable, Sequence

from etcdpilot.model.spec.cluster import MemberSpec
from etcdpilot.rendering.unit_quoting import optional_path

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
