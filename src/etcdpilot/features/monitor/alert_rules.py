"""Alert rules and recording rules for Prometheus, with the thresholds of `doctor`.

Members are counted as working if they had a leader within the last 45 seconds. A restart is over by
then, so that restarting all members one after the other raises no alert.
"""

from collections.abc import Iterator
from datetime import timedelta
from typing import Any

from msgspec import Struct

from etcdpilot.diagnosing.thresholds import (
    ELECTIONS_PERIOD,
    ENOUGH_SAMPLES,
    FILES_SHARE,
    FREE_BYTES,
    FREE_SHARE,
    FULL_SOON,
    GROWTH_PERIOD,
    LEARNER_MINUTES,
    MANY_ELECTIONS,
    MANY_PENDING,
    MANY_RESTARTS,
    OLDEST_BACKUP,
    QUOTA_ERROR,
    QUOTA_WARNING,
    RECOMMENDED_COMMIT,
    RECOMMENDED_SYNC,
    SLOW_COMMIT,
    SLOW_ROUND_TRIP,
    SLOW_SYNC,
    UNFINISHED_UPGRADE,
)
from etcdpilot.features.monitor.scrape_config import SCRAPE_SECONDS, MonitoredCluster
from etcdpilot.model.advice import Command, Placeholder, mention

CRITICAL, WARNING = "critical", "warning"
EACH = "by (cluster, member)"
RESTART = "45s"  # a member that restarts is back within this time
SOON, MINUTE, HOUR, DAY = (
    timedelta(seconds=30),
    timedelta(minutes=1),
    timedelta(hours=1),
    timedelta(days=1),
)
SILENT_MINUTES = 10  # of `monitor export`, which looks at the cluster once a minute

FSYNC = "etcd_disk_wal_fsync_duration_seconds"
COMMIT = "etcd_disk_backend_commit_duration_seconds"
ROUND_TRIP = "etcd_network_peer_round_trip_time_seconds"
SIZE, USED = "etcd_mvcc_db_total_size_in_bytes", "etcd_mvcc_db_total_size_in_use_in_bytes"
QUOTA = "etcd_server_quota_backend_bytes"


class Alert(Struct, frozen=True):
    """`lasts`: how long the expression must be true. `codes`: the findings of `doctor` that say the
    same. Without a severity, the expression brings the label."""

    name: str
    expression: str
    lasts: timedelta
    severity: str
    summary: str
    description: str
    codes: tuple[str, ...] = ()
    command: str = ""  # to type next, unless that is `doctor`


def rules_document(cluster: MonitoredCluster, *, export: bool = True) -> dict[str, Any]:
    """`export`: with the alerts that need the metrics of `etcdpilot monitor export`."""
    alerts = [
        *member_alerts(cluster),
        *speed_alerts(cluster),
        *space_alerts(cluster),
        *monitoring_alerts(cluster),
    ]
    if export:
        alerts += export_alerts(cluster, tuple(code for each in alerts for code in each.codes))
    recorded = [{"record": name, "expr": text} for name, text in recordings(cluster).items()]
    group = {
        "name": cluster.job,
        "interval": f"{SCRAPE_SECONDS}s",
        "rules": [*recorded, *(alert_document(each, cluster) for each in alerts)],
    }
    return {"groups": [group]}


def alert_document(alert: Alert, cluster: MonitoredCluster) -> dict[str, Any]:
    labels = {"cluster": cluster.name}
    if alert.severity:
        labels["severity"] = alert.severity
    return {
        "alert": alert.name,
        "expr": alert.expression,
        "for": span(alert.lasts),
        "labels": labels,
        "annotations": {
            "summary": alert.summary,
            "description": alert.description,
            "command": alert.command or cluster.line(Command("doctor")),
        },
    }


def span(time: timedelta) -> str:
    """As Prometheus writes it: 30s, 5m, 6h."""
    seconds = round(time.total_seconds())
    for unit, length in (("d", 86400), ("h", 3600), ("m", 60)):
        if seconds and seconds % length == 0:
            return f"{seconds // length}{unit}"
    return f"{seconds}s"


class Series:
    """The metrics of one cluster, as text for a query."""

    def __init__(self, cluster: MonitoredCluster) -> None:
        self.job, self.name = cluster.job, cluster.name

    def __call__(self, metric: str, labels: str = "") -> str:
        """Of the members."""
        return f'{metric}{{job="{self.job}"{labels and ", "}{labels}}}'

    def recorded(self, name: str) -> str:
        """Of a recording rule, or of `monitor export`."""
        return f'{name}{{cluster="{self.name}"}}'

    def worst(self, metric: str) -> str:
        return f"max {EACH} ({self(metric)})"

    def finding(self, *codes: str, others: bool = False) -> str:
        """What `doctor` found."""
        matches = f'code{"!~" if others else "=~"}"{"|".join(codes)}"'
        return (
            "max by (cluster, member, code, title, severity, remedy) "
            f'(etcdpilot_finding{{cluster="{self.name}", {matches}}})'
        )


WORKING = "member:etcd_working:bool"
VOTERS, VOTERS_WORKING = "cluster:etcd_voters:count", "cluster:etcd_voters_working:count"
TOLERATED = "cluster:etcd_failures_tolerated:count"


def recordings(cluster: MonitoredCluster) -> dict[str, str]:
    of = Series(cluster)
    # A learner that is down still is one. One that was removed says nothing about its successor.
    was_learner = f"(last_over_time({of('etcd_server_is_learner')}[1d]) == 1)"
    learners = f"({was_learner} and {of('up')})"
    voters = f"({of.recorded(WORKING)} unless on (cluster, member) {learners})"
    return {
        WORKING: f"max {EACH} (max_over_time({of('etcd_server_has_leader')}[{RESTART}])) "
        f"or max {EACH} ({of('up')}) * 0",
        VOTERS: f"count by (cluster) {voters}",
        VOTERS_WORKING: f"sum by (cluster) {voters}",
        TOLERATED: f"{of.recorded(VOTERS_WORKING)} - floor({of.recorded(VOTERS)} / 2) - 1",
    }


def member_alerts(cluster: MonitoredCluster) -> Iterator[Alert]:
    of = Series(cluster)
    tolerated, member = of.recorded(TOLERATED), Placeholder("{{ $labels.member }}")
    missing = f"{of.recorded(VOTERS_WORKING)} < {of.recorded(VOTERS)}"
    yield Alert(
        "EtcdQuorumLost",
        f"{tolerated} < 0",
        SOON,
        CRITICAL,
        f"{cluster.name} has no quorum and refuses writes.",
        "Too few members work, or Prometheus cannot reach them.",
        ("CLU-003", "CLU-022"),
    )
    yield Alert(
        "EtcdNoFailureTolerance",
        f"{tolerated} == 0 and {missing}",
        SOON,
        CRITICAL,
        f"If one more member of {cluster.name} fails, it refuses writes.",
        "At least one member is down or has no connection to the others.",
        ("CLU-004",),
    )
    yield Alert(
        "EtcdMemberDown",
        f"{of.recorded(WORKING)} == 0",
        2 * MINUTE,
        WARNING,
        "{{ $labels.member }} is down, or has no leader.",
        "It does not answer, or has no connection to the other members. If its machine is gone for good: "
        f"{cluster.line(Command('member replace {}', member))}",
        ("CLU-004", "DATA-001"),
        command=cluster.line(Command("repair") if cluster.managed else Command("doctor")),
    )
    yield elections_alert(cluster)
    restarts = f"changes({of('process_start_time_seconds')}[15m])"
    yield Alert(
        "EtcdManyRestarts",
        f"max {EACH} ({restarts}) >= {2 * MANY_RESTARTS}",
        timedelta(),
        WARNING,
        "{{ $labels.member }} keeps restarting.",
        "It started {{ $value }} times within 15 minutes. Its log says why it exited.",
        ("HOST-003",),
    )
    versions = f"count by (cluster, server_version) ({of('etcd_server_version')})"
    yield Alert(
        "EtcdUpgradeUnfinished",
        f"count by (cluster) ({versions}) > 1",
        UNFINISHED_UPGRADE,
        WARNING,
        f"The members of {cluster.name} run different releases of etcd.",
        "This is normal only during an upgrade.",
        ("VER-002",),
        command=cluster.line(Command("apply") if cluster.managed else Command("status")),
    )


def elections_alert(cluster: MonitoredCluster) -> Alert:
    """Planned changes do not count: restarting or defragmenting all members moves the leadership,
    too. A process also counts the first leader that it sees."""
    of, period = Series(cluster), span(ELECTIONS_PERIOD)
    changes = of("etcd_server_leader_changes_seen_total")
    restarts = f"changes({of('process_start_time_seconds')}[{period}])"
    defragmented = f"increase({of('etcd_disk_backend_defrag_duration_seconds_count')}[{period}])"
    return Alert(
        "EtcdManyElections",
        f"max by (cluster) (increase({changes}[{period}]) - resets({changes}[{period}])) "
        f"- max by (cluster) ({restarts}) - max by (cluster) ({defragmented}) >= {MANY_ELECTIONS}",
        timedelta(),
        WARNING,
        f"The leader of {cluster.name} changes often.",
        f"It changed {{{{ $value | humanize }}}} times within {period}. Slow disks, a slow network and busy "
        "processors cause this. During an election, etcd accepts no writes.",
        ("CLU-012",),
    )


def speed_alerts(cluster: MonitoredCluster) -> Iterator[Alert]:
    of = Series(cluster)
    for name, metric, slow, recommended, what in (
        ("EtcdSlowDisk", FSYNC, SLOW_SYNC, RECOMMENDED_SYNC, "WAL fsync"),
        ("EtcdSlowCommits", COMMIT, SLOW_COMMIT, RECOMMENDED_COMMIT, "Backend commit"),
    ):
        mean = f"{rate(of(metric + '_sum'))} / {rate(of(metric + '_count'))}"
        enough = f"sum {EACH} (increase({of(metric + '_count')}[5m])) >= {ENOUGH_SAMPLES}"
        yield Alert(
            name,
            f"({share_above(of, metric, slow)} > 0.01 or {mean} > {recommended:g}) and {enough}",
            5 * MINUTE,
            WARNING,
            "{{ $labels.member }} has a slow disk.",
            f"{what} p99 is above {slow * 1000:.0f} ms, or it takes more than "
            f"{recommended * 1000:.0f} ms on average. When disks stall, the cluster elects a new leader. Give etcd an "
            "SSD of its own, and check what else writes to this disk.",
            ("DISK-002", "CLU-013"),
        )
    enough = f"sum {EACH} (increase({of(ROUND_TRIP + '_count')}[15m])) >= 20"
    yield Alert(
        "EtcdSlowNetwork",
        f"{share_above(of, ROUND_TRIP, SLOW_ROUND_TRIP, '15m')} > 0.1 and {enough}",
        5 * MINUTE,
        WARNING,
        "{{ $labels.member }} has a high peer latency.",
        f"Peer round trip p90 is above {SLOW_ROUND_TRIP * 1000:.0f} ms. Each write needs one.",
        ("CLU-019",),
    )
    yield Alert(
        "EtcdWritesWait",
        f"{of.worst('etcd_server_proposals_pending')} >= {MANY_PENDING}",
        5 * MINUTE,
        WARNING,
        "Writes are queuing at {{ $labels.member }}.",
        "{{ $value }} writes wait to be committed. The cluster gets more of them than its disks and its network can "
        "handle.",
        ("CLU-020",),
        command=cluster.line(Command("top")),
    )
    yield Alert(
        "EtcdFewFiles",
        f"{of.worst('process_open_fds')} / {of.worst('process_max_fds')} >= {FILES_SHARE}",
        5 * MINUTE,
        CRITICAL,
        "{{ $labels.member }} is running out of file descriptors.",
        "etcd has {{ $value | humanizePercentage }} of its file descriptors in use. At the limit it "
        "accepts no connections any more. Raise `LimitNOFILE` in its service.",
        ("HOST-002",),
    )


def rate(series: str, period: str = "5m") -> str:
    return f"sum {EACH} (rate({series}[{period}]))"


def share_above(of: Series, metric: str, bound: float, period: str = "5m") -> str:
    """The share that took longer. Exact, as `bound` is one of the histogram's."""
    labels = f'le="{bound:g}"'
    within = rate(of(f"{metric}_bucket", labels), period)
    return f"1 - {within} / {rate(of(metric + '_count'), period)}"


def space_alerts(cluster: MonitoredCluster) -> Iterator[Alert]:
    of = Series(cluster)
    quota = f"({of.worst(QUOTA)} > 0)"
    share = f"{of.worst(SIZE)} / {quota}"
    free = f"({of.worst(SIZE)} - {of.worst(USED)})"
    warning = f"({share} >= {QUOTA_WARNING}) < {QUOTA_ERROR}"
    for expression, minutes, severity, advice, command in (
        (warning, 5, WARNING, "Defragmentation reclaims its free space.", Command("defrag")),
        (f"{share} >= {QUOTA_ERROR}", 1, CRITICAL, "Free space now.", Command("repair")),
    ):
        yield Alert(
            "EtcdDatabaseNearlyFull",
            expression,
            minutes * MINUTE,
            severity,
            "The database of {{ $labels.member }} fills {{ $value | humanizePercentage }} of its quota.",
            f"At its quota, the whole cluster refuses writes. {advice}",
            ("DATA-006",),
            command=cluster.line(command),
        )
    period, ahead = span(GROWTH_PERIOD), f"{FULL_SOON.total_seconds():.0f}"
    grown = f"max {EACH} (predict_linear({of(USED)}[{period}], {ahead}))"
    yield Alert(
        "EtcdDatabaseFullSoon",
        f"{grown} > {quota} and max {EACH} ({of(USED)} offset {period})",
        HOUR,
        WARNING,
        f"The database of {{{{ $labels.member }}}} will be full in less than {FULL_SOON.days} days.",
        f"It grows as it did in the last {period}. Find out which keys grow, and delete those that are not needed.",
        command=cluster.line(Command("top")),
    )
    yield Alert(
        "EtcdDatabaseFragmented",
        f"{free} / {of.worst(SIZE)} >= {FREE_SHARE} and {free} >= {FREE_BYTES}",
        HOUR,
        WARNING,
        "Much of the database of {{ $labels.member }} is free space.",
        "{{ $value | humanizePercentage }} of it. Free space counts towards the quota, and makes backups and restarts "
        "slower.",
        ("DATA-007",),
        command=cluster.line(Command("defrag")),
    )


def monitoring_alerts(cluster: MonitoredCluster) -> Iterator[Alert]:
    of = Series(cluster)
    leader = of("etcd_server_has_leader")
    yield Alert(
        "EtcdNotMonitored",
        f"absent({of('up')}) "
        f"or (max {EACH} ({of('up')}) == 1) unless on (cluster, member) {leader} "
        f"or {of.recorded('etcdpilot_member_votes')} == 1 unless on (cluster, member) {of('up')}",
        10 * MINUTE,
        WARNING,
        f"Prometheus has no metrics of {{{{ $labels.member }}}} ({cluster.name}).",
        f"Check that Prometheus reaches {mention('monitor export')}, which names the members. A configuration from "
        "--no-export lists them, and must be written again when they change.",
        command=cluster.line(Command("monitor scrape")),
    )


def export_alerts(cluster: MonitoredCluster, known: tuple[str, ...]) -> Iterator[Alert]:
    """`known`: the findings that other alerts tell."""
    of = Series(cluster)
    told: list[str] = [*known]
    for name, codes, lasts, description in (
        ("EtcdAlarm", ("DATA-004", "DATA-005"), timedelta(), "The cluster refuses writes."),
        (
            "EtcdDataDiffers",
            ("DATA-002", "DATA-003"),
            2 * MINUTE,
            "What a client reads depends on the member that it asks.",
        ),
        (
            "EtcdLearnerStuck",
            ("CLU-006", "CLU-007"),
            LEARNER_MINUTES * MINUTE,
            "It does not vote, and no other member can join.",
        ),
        (
            "EtcdCertificateExpires",
            ("TLS-001", "TLS-002", "TLS-022"),
            5 * MINUTE,
            "Afterwards every new connection is refused, and members that restart do not come back.",
        ),
        (
            "EtcdBackupMissing",
            ("BAK-001",),
            HOUR,
            "What was written since the last one cannot be brought back.",
        ),
        (
            "EtcdChangesNotRecorded",
            ("BAK-005", "BAK-006"),
            2 * MINUTE,
            "Some moments cannot be restored.",
        ),
        (
            "EtcdConfigurationDiffers",
            ("TOOL-001", "TOOL-002"),
            HOUR,
            "A change was interrupted, or somebody changed the cluster or its file.",
        ),
    ):
        told += codes
        yield of_finding(cluster, name, of.finding(*codes), lasts, description)
    others = of.finding(*sorted({*told}), others=True)
    yield of_finding(
        cluster,
        "EtcdFinding",
        f'{others.removesuffix("})")}, severity="{CRITICAL}"}})',
        15 * MINUTE,
        "doctor found an error that no other alert covers.",
    )
    yield Alert(
        "EtcdBackupMissing",
        f"time() - {of.recorded('etcdpilot_backup_timestamp_seconds')} > {OLDEST_BACKUP.total_seconds():.0f}",
        DAY,
        WARNING,
        f"There is no recent backup of {cluster.name}.",
        f"The newest verified backup is older than {OLDEST_BACKUP.days} days, or there is none.",
        command=cluster.line(Command("backup save")),
    )
    yield from timer_alerts(cluster, of)
    looked = of.recorded("etcdpilot_look_timestamp_seconds")
    yield Alert(
        "EtcdpilotExportMissing",
        f"absent({looked}) or time() - {looked} > {60 * SILENT_MINUTES}",
        SILENT_MINUTES * MINUTE,
        WARNING,
        f"Alarms, certificates and backups of {cluster.name} are not monitored.",
        f"The metrics of {mention('monitor export')} are missing or old. Start it, and see that Prometheus reaches it. "
        "Until then, Prometheus learns of no change of the members, and forgets them if it restarts.",
        command=cluster.line(Command("monitor export")),
    )


def timer_alerts(cluster: MonitoredCluster, of: Series) -> Iterator[Alert]:
    status = cluster.line(Command("upkeep status"))
    yield Alert(
        "EtcdpilotTimerOverdue",
        f"time() > {of.recorded('etcdpilot_timer_deadline_timestamp_seconds')}",
        5 * MINUTE,
        CRITICAL,
        f"The timer of {cluster.name} has missed two runs.",
        "No backups are taken, no certificates are renewed, and no messages are sent.",
        command=status,
    )
    problem = of.recorded("etcdpilot_open_problem").removesuffix("}") + ', severity!="info"'
    of_tasks, of_timer = f'{problem}, task!="doctor"}}', f'{problem}, key=~"TOOL-02[1-4] .*"}}'
    yield Alert(
        "EtcdpilotMaintenanceProblem",
        f"count by (cluster, key) ({of_tasks} or {of_timer})",
        3 * HOUR,
        WARNING,
        f"The maintenance of {cluster.name} has an open problem: {{{{ $labels.key }}}}.",
        "A task fails or cannot run, or the timer needs attention.",
        command=status,
    )


def of_finding(
    cluster: MonitoredCluster, name: str, expression: str, lasts: timedelta, description: str
) -> Alert:
    """Severity, member and command come with the finding."""
    return Alert(
        name,
        expression,
        lasts,
        "",
        f"{cluster.name}, {{{{ $labels.member }}}}: {{{{ $labels.title }}}}.",
        f"{description} More: {cluster.line(Command('doctor'))}",
        command="{{ $labels.remedy }}",
    )
