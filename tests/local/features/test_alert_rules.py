"""Each alert fires when it should, and not before. `promtool` simulates hours within a second."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest
import yaml

from etcdpilot.features.monitor.alert_rules import rules_document
from etcdpilot.features.monitor.scrape_config import MonitoredCluster, Target
from lab.support.extent import only_long
from tests.local.prometheus import needs_prometheus, promtool

pytestmark = [pytest.mark.local, needs_prometheus]

NAMES = ("m1", "m2", "m3")
CLUSTER = MonitoredCluster("prod", tuple(Target(each, f"{each}:2379", True) for each in NAMES))
FSYNC, COMMIT = (f"etcd_disk_{each}_duration_seconds" for each in ("wal_fsync", "backend_commit"))
ROUND_TRIP = "etcd_network_peer_round_trip_time_seconds"
SIZE, USED = "etcd_mvcc_db_total_size_in_bytes", "etcd_mvcc_db_total_size_in_use_in_bytes"
SAMPLES = 200
GB = 10**9
NOW = "now"  # the value of a metric that always has the current time


def always(value: float) -> str:
    return f"{value:g}x{SAMPLES}"


def steadily(step: float) -> str:
    return f"0+{step:g}x{SAMPLES}"


# The metrics of each member of a healthy cluster. A key is a name, and labels in addition to job,
# cluster and member.
HEALTHY: Mapping[str, str] = {
    "up": always(1),
    "etcd_server_has_leader": always(1),
    "etcd_server_is_learner": always(0),
    'etcd_server_version server_version="3.6.18"': always(1),
    "etcd_server_leader_changes_seen_total": always(1),
    "process_start_time_seconds": always(100),
    "etcd_disk_backend_defrag_duration_seconds_count": always(0),
    "etcd_server_proposals_pending": always(1),
    "process_open_fds": always(50),
    "process_max_fds": always(1000),
    "etcd_server_quota_backend_bytes": always(2 * GB),
    SIZE: always(GB),
    USED: always(0.9 * GB),
    **{
        f"{name}_{part}": steadily(step)
        for name in (FSYNC, COMMIT, ROUND_TRIP)
        for part, step in (
            ("count", 100),
            ("sum", 0.2),
            ('bucket le="0.016"', 100),
            ('bucket le="0.032"', 100),
            ('bucket le="0.0512"', 100),
        )
    },
}
EXPORTED: Mapping[str, str] = {
    "etcdpilot_look_timestamp_seconds": NOW,
    "etcdpilot_backup_timestamp_seconds": NOW,
    "etcdpilot_timer_deadline_timestamp_seconds": NOW,
    'etcdpilot_open_problem severity="info", task="backup", key="accepted"': always(1),
    **{f'etcdpilot_member_votes member="{name}"': always(1) for name in NAMES},
    'etcdpilot_member_votes member="m9"': always(0),  # it was added, and has never started
}


def finding(code: str, severity: str = "critical", since: str = "") -> dict[str, str]:
    labels = f'member="m2", severity="{severity}", title="It is wrong", remedy="etcdpilot doctor"'
    return {f'etcdpilot_finding code="{code}", {labels}': since + always(1)}


@dataclass(frozen=True)
class Fault:
    """An alert, and the metrics that cause it: those that differ from a healthy cluster at m2
    (`at_member`) or in the output of `monitor export` (`exported`). The value `_` removes a metric.

    The alert does not fire yet at `quiet`, and fires at `told`. It must have the label `member`."""

    alert: str
    quiet: str
    told: str
    at_member: Mapping[str, str] = field(default_factory=dict)
    exported: Mapping[str, str] = field(default_factory=dict)
    of_all: bool = False  # `at_member` applies to all members
    member: str = "m2"

    @property
    def step(self) -> int:
        """Seconds between two samples."""
        if self.told.endswith("h"):
            return 600
        return 60 if self.told == "70m" else 15


# The member stops after 10 minutes.
DOWN = {
    "up": f"1x40 0x{SAMPLES}",
    "etcd_server_has_leader": f"1x40 _x{SAMPLES}",
}
FAULTS = (
    Fault("EtcdNoFailureTolerance", "10m", "12m", DOWN, member=""),
    Fault("EtcdQuorumLost", "10m", "12m", DOWN, of_all=True, member=""),
    Fault("EtcdMemberDown", "12m", "13m30s", DOWN),
    Fault(
        "EtcdMemberDown",
        "12m",
        "13m30s",
        {"etcd_server_has_leader": f"1x40 0x{SAMPLES}"},  # it runs, but has no leader
    ),
    Fault(
        "EtcdManyElections",
        "2m",
        "10m",
        {"etcd_server_leader_changes_seen_total": f"1+0.25x{SAMPLES}"},
        of_all=True,
        member="",
    ),
    Fault("EtcdManyRestarts", "1m", "10m", {"process_start_time_seconds": f"100+5x{SAMPLES}"}),
    Fault(
        "EtcdUpgradeUnfinished",
        "23h",
        "25h",
        {
            'etcd_server_version server_version="3.6.18"': "_",
            'etcd_server_version server_version="3.5.30"': always(1),
        },
        member="",
    ),
    Fault("EtcdSlowDisk", "4m", "15m", {f'{FSYNC}_bucket le="0.016"': steadily(98)}),
    Fault("EtcdSlowDisk", "4m", "15m", {f"{FSYNC}_sum": steadily(1.1)}),  # 11 ms on average
    Fault("EtcdSlowCommits", "4m", "15m", {f'{COMMIT}_bucket le="0.032"': steadily(98)}),
    Fault("EtcdSlowNetwork", "4m", "15m", {f'{ROUND_TRIP}_bucket le="0.0512"': steadily(80)}),
    Fault("EtcdWritesWait", "4m", "6m", {"etcd_server_proposals_pending": always(100)}),
    Fault("EtcdFewFiles", "4m", "6m", {"process_open_fds": always(800)}),
    Fault("EtcdDatabaseNearlyFull", "4m", "6m", {SIZE: always(1.5 * GB)}),
    Fault("EtcdDatabaseNearlyFull", "30s", "2m", {SIZE: always(1.7 * GB)}),
    Fault("EtcdDatabaseFullSoon", "6h", "8h", {USED: steadily(GB / 250)}),  # 4 MB in 10 minutes
    Fault("EtcdDatabaseFragmented", "50m", "70m", {USED: always(0.5 * GB)}),
    Fault(
        "EtcdNotMonitored",
        "9m",
        "11m",
        exported={'etcdpilot_member_votes member="m4"': always(1)},
        member="m4",
    ),
    Fault("EtcdNotMonitored", "9m", "11m", {"etcd_server_has_leader": "_"}),  # a wrong port
    Fault("EtcdNotMonitored", "9m", "11m", dict.fromkeys(HEALTHY, "_"), of_all=True, member=""),
    Fault("EtcdAlarm", "1m", "3m", exported=finding("DATA-005", since="_x8 ")),
    Fault("EtcdDataDiffers", "1m", "3m", exported=finding("DATA-002")),
    Fault("EtcdLearnerStuck", "9m", "11m", exported=finding("CLU-006")),
    Fault("EtcdCertificateExpires", "4m", "6m", exported=finding("TLS-001", "warning")),
    Fault("EtcdBackupMissing", "50m", "70m", exported=finding("BAK-001")),
    Fault(
        "EtcdBackupMissing",
        "23h",
        "25h",
        exported={"etcdpilot_backup_timestamp_seconds": always(-10 * 86400)},
        member="",
    ),
    Fault("EtcdChangesNotRecorded", "1m", "3m", exported=finding("BAK-006", "warning")),
    Fault("EtcdConfigurationDiffers", "50m", "70m", exported=finding("TOOL-001")),
    Fault(
        "EtcdpilotTimerOverdue",
        "14m",
        "16m",
        exported={"etcdpilot_timer_deadline_timestamp_seconds": always(600)},
        member="",
    ),
    *(
        Fault(
            "EtcdpilotMaintenanceProblem",
            "2h",
            "4h",
            exported={f'etcdpilot_open_problem severity="warning", {labels}': always(1)},
            member="",
        )
        for labels in ('task="backup", key="backup"', 'task="doctor", key="TOOL-022 timer"')
    ),
    Fault("EtcdFinding", "14m", "16m", exported=finding("CLU-001")),
    Fault(
        "EtcdpilotExportMissing",
        "9m",
        "11m",
        exported={"etcdpilot_look_timestamp_seconds": "_"},
        member="",
    ),
    Fault(
        "EtcdpilotExportMissing",
        "19m",
        "21m",
        exported={"etcdpilot_look_timestamp_seconds": always(0)},  # the export hangs
        member="",
    ),
)


def series_of(fault: Fault | None, step: int) -> list[dict[str, str]]:
    found: dict[str, str] = {}
    for name in NAMES:
        broken = fault is not None and (fault.of_all or name == "m2")
        metrics = {**HEALTHY, **(fault.at_member if fault and broken else {})}
        labels = f'job="{CLUSTER.job}", cluster="prod", member="{name}"'
        found |= {with_labels(metric, labels): values for metric, values in metrics.items()}
    exported = {**EXPORTED, **(fault.exported if fault else {})}
    found |= {with_labels(metric, 'cluster="prod"'): values for metric, values in exported.items()}
    return [
        {"series": name, "values": steadily(step) if values == NOW else values}
        for name, values in found.items()
        if values != "_"
    ]


def with_labels(metric: str, labels: str) -> str:
    name, _, more = metric.partition(" ")
    return f"{name}{{{labels}{more and ', '}{more}}}"


def healthy_case(step: int) -> dict[str, Any]:
    end = f"{step * (SAMPLES - 1)}s"
    return {
        "interval": f"{step}s",
        "input_series": series_of(None, step),
        "promql_expr_test": [expecting('ALERTS{alertstate="firing"}', end, 0)],
    }


def case_of(fault: Fault) -> dict[str, Any]:
    firing = f'ALERTS{{alertname="{fault.alert}", alertstate="firing"'
    about = f'{firing}, cluster="prod", member="{fault.member}"}}'
    return {
        "interval": f"{fault.step}s",
        "input_series": series_of(fault, fault.step),
        "promql_expr_test": [
            expecting(f"{firing}}}", fault.quiet, 0),
            expecting(about, fault.told, 1),
        ],
    }


def expecting(series: str, at: str, number: int) -> dict[str, Any]:
    samples = [{"labels": "{}", "value": number}] if number else []
    return {"expr": f"count({series})", "eval_time": at, "exp_samples": samples}


@only_long
@pytest.mark.parametrize("step", [15, 60, 600])
def test_alerts_fire_in_time_and_name_the_member(step: int, tmp_path: Path) -> None:
    """Also checks that no alert fires for a healthy cluster."""
    (tmp_path / "rules.yml").write_text(yaml.safe_dump(rules_document(CLUSTER)))
    document = {
        "rule_files": ["rules.yml"],
        "evaluation_interval": f"{step}s",
        "tests": [healthy_case(step), *(case_of(each) for each in FAULTS if each.step == step)],
    }
    (tmp_path / "test.yml").write_text(yaml.safe_dump(document, width=10000))
    promtool("test", "rules", "test.yml", folder=tmp_path)


def test_each_alert_has_a_fault() -> None:
    (group,) = rules_document(CLUSTER)["groups"]
    alerts = {rule["alert"] for rule in group["rules"] if "alert" in rule}
    assert alerts == {fault.alert for fault in FAULTS}
