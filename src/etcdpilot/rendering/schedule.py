"""Scheduled backups: a systemd service with its timer, a line for cron, and the files for
hosts."""

import re
import shlex
import zlib
from collections.abc import Sequence
from copy import replace
from dataclasses import dataclass, field
from datetime import timedelta

from etcdpilot.model.spec.backup_settings import OnMembers, interval_of
from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec
from etcdpilot.model.spec.host_files import Files, FileSpec, Text
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.rendering.certificate_files import client_pair, snapshot_pair
from etcdpilot.rendering.snapshot_script import SCRIPT
from etcdpilot.rendering.unit_quoting import (
    command_word,
    glob_path,
    optional_path,
    text,
    without_control,
)

HEADER = "# Written by etcdpilot; `etcdpilot {}` overwrites it."
UNITS = "/etc/systemd/system"
HOUR, MINUTE, DAY = timedelta(hours=1), timedelta(minutes=1), timedelta(days=1)
# With a random delay, so that several clusters do not start at the same time. A missed backup is
# taken at the next start of the machine.
SPREAD_SECONDS = 300
ALWAYS = ("Restart=always", "RestartSec=5")
# These variables tell a run where its messenger listens, and which command that would start.
MESSENGER_SOCKET, MESSENGER_CHECKSUM = "ETCDPILOT_MESSENGER", "ETCDPILOT_MESSENGER_CHECKSUM"


@dataclass(frozen=True, slots=True)
class Job:
    """The command that a timer starts, its user (empty: root), and a file with its secrets."""

    unit: str  # name of both units, without ending
    cluster: str
    command: tuple[str, ...]
    schedule: str
    user: str = ""
    environment_file: str = ""
    # The unit of the member that is backed up on the same host. Both units stop when it does.
    member_unit: str = ""
    purpose: str = "Backup"
    writer: str = "backup schedule"  # the command that writes these files
    # The only directories that the service can write to; empty: all but those of the system.
    writable: tuple[str, ...] = ()
    # The command that its messenger starts. It may contain a token, so no unit has it.
    notify: str = field(default="", repr=False)

    @property
    def runs_always(self) -> bool:
        """Without a schedule, it is a service without a timer."""
        return not self.schedule


def service_text(job: Job) -> str:
    command = (command_word(word, first=not place) for place, word in enumerate(job.command))
    files, socket = job.environment_file, f"{messenger_of(job.unit)}.socket"
    lines = [
        HEADER.format(job.writer),
        "",
        "[Unit]",
        f"Description={text(f'{job.purpose} of the etcd cluster {job.cluster}')}",
        f"After=network-online.target {job.member_unit}".rstrip(),
        "Wants=network-online.target",
        f"PartOf={job.member_unit}" if job.member_unit else None,
        *((f"After={socket}", f"Wants={socket}") if job.notify else ()),
        "",
        "[Service]",
        "Type=simple" if job.runs_always else "Type=oneshot",
        f"User={text(job.user)}" if job.user else None,
        f"EnvironmentFile={glob_path(files)}" if files else None,
        f"Environment={MESSENGER_SOCKET}={socket_of(job)}" if job.notify else None,
        f"Environment={MESSENGER_CHECKSUM}={checksum_of(job.notify)}" if job.notify else None,
        f"ExecStart={' '.join(command)}",
        *(ALWAYS if job.runs_always else ("TimeoutStartSec=6h", "Nice=10")),
        "NoNewPrivileges=yes",
        *(strict(job) if job.writable else ("ProtectSystem=full",)),
        "PrivateDevices=yes",
        "ProtectKernelTunables=yes",
        "ProtectKernelModules=yes",
        "ProtectControlGroups=yes",
        "RestrictSUIDSGID=yes",
        "LockPersonality=yes",
        "UMask=0077",
        *(("", "[Install]", "WantedBy=multi-user.target") if job.runs_always else ()),
    ]
    return "".join(f"{line}\n" for line in lines if line is not None)


def messenger_of(unit: str) -> str:
    """Name the units of `rendering/messenger.py`, without their endings."""
    return f"{unit}.notify"


def socket_of(job: Job) -> str:
    """Return a path that is short enough for a socket, whatever the cluster is called."""
    return f"/run/etcdpilot-notify-{checksum_of(job.unit)}.sock"


def checksum_of(value: str) -> str:
    return f"{zlib.crc32(value.encode()):08x}"


def cache_of(user: str) -> str:
    """Name a directory for this user alone: at each start, systemd gives it to the user of the
    unit, with all that is in it."""
    plain = re.sub(r"[^A-Za-z0-9.-]", lambda match: f"_{match[0].encode().hex()}", user or "root")
    return f"etcdpilot-{plain}"


def strict(job: Job) -> tuple[str, ...]:
    """The file system is read-only except for some directories. A missing one is ignored (-)."""
    return (
        f"CacheDirectory={cache_of(job.user)}",
        "CacheDirectoryMode=0700",
        f"Environment=XDG_CACHE_HOME=/var/cache/{cache_of(job.user)}",
        "ProtectSystem=strict",
        "ProtectHome=read-only",
        *(f"ReadWritePaths={optional_path(path)}" for path in job.writable),
        "ProtectKernelLogs=yes",
        "ProtectClock=yes",
        "ProtectHostname=yes",
        "RestrictNamespaces=yes",
        "RestrictRealtime=yes",
        "RestrictAddressFamilies=AF_INET AF_INET6 AF_UNIX AF_NETLINK",
        "SystemCallArchitectures=native",
        # PTRACE: to recognise the members of a local cluster by what is in /proc.
        "CapabilityBoundingSet=CAP_CHOWN CAP_DAC_OVERRIDE CAP_FOWNER CAP_KILL CAP_SYS_PTRACE",
    )


def timer_text(job: Job) -> str:
    lines = [
        HEADER.format(job.writer),
        "",
        "[Unit]",
        f"Description={text(f'{job.purpose} of the etcd cluster {job.cluster}, {job.schedule}')}",
        f"PartOf={job.member_unit}" if job.member_unit else None,
        "",
        "[Timer]",
        *moments(job.schedule),
        f"RandomizedDelaySec={min(SPREAD_SECONDS, int(interval_of(job.schedule).total_seconds()) // 10)}",
        "",
        "[Install]",
        f"WantedBy={job.member_unit or 'timers.target'}",
    ]
    return "".join(f"{line}\n" for line in lines if line is not None)


def schedule_in_timer(texts: Sequence[str]) -> str:
    """Read the schedule from a timer and its drop-ins. Empty if somebody has changed its times."""
    whole = "\n".join(texts)
    described = re.search(r"^Description=.*, (\w+)$", whole, re.MULTILINE)
    schedule = described[1] if described else ""
    try:
        written = [line for line in moments(schedule) if line.startswith("On")]
    except ValueError:
        return ""
    return schedule if re.findall(r"^On\w+=.*", whole, re.MULTILINE) == written else ""


def moments(schedule: str) -> tuple[str, ...]:
    """Calendar times if the interval divides a day, so that systemd can catch up on a missed run;
    otherwise an interval."""
    every = interval_of(schedule)
    if schedule in ("hourly", "daily", "weekly"):
        return (f"OnCalendar={schedule}", "Persistent=true")
    if every <= DAY and every % HOUR == timedelta(0) and DAY % every == timedelta(0):
        return (
            f"OnCalendar=*-*-* 00/{every // HOUR}:00:00" if every < DAY else "OnCalendar=daily",
            "Persistent=true",
        )
    if every < HOUR and HOUR % every == timedelta(0):
        return (f"OnCalendar=*-*-* *:00/{every // MINUTE}:00", "Persistent=true")
    seconds = int(every.total_seconds())
    return (f"OnActiveSec={min(seconds, 600)}", f"OnUnitActiveSec={seconds}")


def cron_line(job: Job, minute: int) -> str:
    """For crontab. ValueError for an interval that cron cannot count, or a path of several lines:
    the others would be jobs of their own."""
    when = cron_moments(job.schedule, minute)
    for word in job.command:
        without_control(word)
    # cron reads % as the end of the line, also within quotes
    return f"{when} {shlex.join(job.command)} >/dev/null".replace("%", "\\%")


def schedule_in_cron_line(line: str) -> str:
    """Reverse `cron_moments`. ValueError for a line that it has not written."""
    minute, hour, _, _, weekday = line.split()[:5]
    if minute.startswith("*/"):
        return f"{int(minute[2:])}m"
    if hour.startswith("*/"):
        return f"{int(hour[2:])}h"
    if hour == "*":
        return "hourly"
    return "daily" if weekday == "*" else "weekly"


def cron_moments(schedule: str, minute: int) -> str:
    every = interval_of(schedule)
    if every == timedelta(weeks=1):
        return f"{minute} 3 * * 0"
    if every == DAY:
        return f"{minute} 3 * * *"
    if every == HOUR:
        return f"{minute} * * * *"
    if HOUR < every < DAY and every % HOUR == timedelta(0) and DAY % every == timedelta(0):
        return f"{minute} */{every // HOUR} * * *"
    if every < HOUR and HOUR % every == timedelta(0):
        return f"*/{every // MINUTE} * * * *"
    raise ValueError(
        f"cron does not support {schedule}; write hourly, daily, weekly, minutes that divide an hour (such as 15m), "
        "or hours that divide a day (such as 6h)"
    )


def member_job(spec: ClusterSpec, member: MemberSpec) -> Job:
    there = on_members(spec)
    period = int(interval_of(there.schedule).total_seconds())
    command = (
        "/bin/sh",
        script_path(member),
        there.directory,
        f"{there.keep}/{period}/{there.months}" if there.keeps_periods else str(there.keep),
        member.name,
        *etcdctl(spec, member),
    )
    unit = f"{starter_of(member)}.service"
    return Job(timer_unit(member), spec.name, command, there.schedule, member_unit=unit)


def on_members(spec: ClusterSpec) -> OnMembers:
    """With a directory of its own for each cluster: their members may have the same names, and each
    deletes its old snapshots."""
    found = spec.backup.on_members if spec.backup else OnMembers()
    return replace(found, directory=found.directory or f"/var/backups/etcd/{spec.name}")


def etcdctl(spec: ClusterSpec, member: MemberSpec) -> list[str]:
    """With the client certificate on the host if there is one, or else that of the member."""
    command = [f"{member.paths.bin}/etcdctl", f"--endpoints={member.advertise_client_urls[0]}"]
    if not spec.encrypted:
        return command
    files = spec.certificate_paths(member)
    cert, key = files.server_cert, files.server_key
    if spec.has_snapshot_certificate:
        cert, key = snapshot_pair(spec, member)
    elif spec.tls.has_client_file or (spec.tls.client_file and spec.adopted):  # or it was there
        cert, key = client_pair(spec, member)
    return [*command, f"--cacert={files.client_ca}", f"--cert={cert}", f"--key={key}"]


def starter_of(member: MemberSpec) -> str:
    """The unit that starts it."""
    return "kubelet" if member.is_static_pod else member.service.unit


def timer_unit(member: MemberSpec) -> str:
    return f"{'etcd' if member.is_static_pod else member.service.unit}-backup"


def enabled_timer(member: MemberSpec) -> str:
    """The link that systemd makes when the timer is enabled, which then starts with the member."""
    return f"{UNITS}/{starter_of(member)}.service.wants/{timer_unit(member)}.timer"


def script_path(member: MemberSpec) -> str:
    """Root runs it, so it lies beside etcd's releases: etcd's user may own `paths.config`."""
    return f"{member.paths.library}/timer-{timer_unit(member)}/backup.sh"


def former_script_path(member: MemberSpec) -> str:
    """Where earlier releases of etcdpilot wrote the script."""
    return f"{member.paths.config}/backup.sh"


def member_schedule(spec: ClusterSpec, member: MemberSpec) -> tuple[FileSpec, ...]:
    """The script before the units that name it."""
    job = member_job(spec, member)
    return (
        FileSpec(script_path(member), 0o755, "root", Text(SCRIPT)),
        FileSpec(f"{UNITS}/{job.unit}.service", 0o644, "root", Text(service_text(job))),
        FileSpec(f"{UNITS}/{job.unit}.timer", 0o644, "root", Text(timer_text(job))),
    )


def kept_schedules(spec: ClusterSpec, recorded: RecordedState) -> Files:
    """By member, the files that show whether it takes snapshots. Empty if etcdpilot neither
    installs timers on these hosts nor stops them."""
    is_ours = recorded.members_back_up or spec.wants_snapshots or spec.declines_snapshots
    if not (is_ours and spec.abilities.has_timers):
        return {}
    found: Files = {}
    for member in spec.machines:
        *others, timer = member_schedule(spec, member)
        found[member.name] = (*others, timer, replace(timer, path=enabled_timer(member)))
    return found
