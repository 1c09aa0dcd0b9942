"""A Grafana dashboard for one cluster. Its graphs show the thresholds of `doctor`.

It asks only for metrics that every release of etcd has, and for those of `monitor export`.
"""

from collections.abc import Iterator, Mapping
from typing import Any

from msgspec import Struct

from etcdpilot.diagnosing import thresholds
from etcdpilot.features.monitor.alert_rules import (
    COMMIT,
    FSYNC,
    QUOTA,
    ROUND_TRIP,
    SIZE,
    USED,
    Series,
)
from etcdpilot.features.monitor.scrape_config import MonitoredCluster
from etcdpilot.model.advice import Command
from etcdpilot.model.state.member_state import majority

SCHEMA_VERSION = 36
COLUMNS, TILE_HEIGHT, GRAPH_HEIGHT = 24, 4, 8
TILES, GRAPHS = 6, 3  # in a row
SOURCE = {"type": "prometheus", "uid": "${datasource}"}
GREEN, YELLOW, RED = "green", "orange", "red"
Steps = tuple[tuple[str, float | None], ...]  # colours, and from which value on
DAY = 86400


class Panel(Struct, frozen=True):
    """`queries`: names of lines, which may use labels, and expressions."""

    title: str
    about: str
    queries: Mapping[str, str]
    steps: Steps = ((GREEN, None),)
    words: tuple[tuple[str, str], ...] = ()  # shown in place of values
    shows_name: bool = False
    unit: str = "none"


def dashboard_document(cluster: MonitoredCluster, *, export: bool = True) -> dict[str, Any]:
    """`export`: with the metrics of `etcdpilot monitor export`."""
    tiles = [*member_tiles(cluster), *(export_tiles(cluster) if export else ())]
    graphs = [*graphs_of(cluster)]
    below = -(-len(tiles) // TILES) * TILE_HEIGHT
    panels = [
        *placed(tiles, "stat", TILES, TILE_HEIGHT, 0, 1),
        *placed(graphs, "timeseries", GRAPHS, GRAPH_HEIGHT, below, len(tiles) + 1),
    ]
    return {
        "uid": f"etcd-{cluster.name}"[:40],
        "title": f"etcd: {cluster.name}",
        "description": f"What is wrong, why, and what to do: {cluster.line(Command('doctor'))}",
        "tags": ["etcd"],
        "timezone": "browser",
        "editable": True,
        "graphTooltip": 1,
        "time": {"from": "now-3h", "to": "now"},
        "refresh": "30s",
        "schemaVersion": SCHEMA_VERSION,
        "templating": {
            "list": [
                {
                    "name": "datasource",
                    "type": "datasource",
                    "label": "Prometheus",
                    "query": "prometheus",
                }
            ]
        },
        "annotations": {"list": []},
        "panels": panels,
    }


def placed(
    panels: list[Panel], kind: str, in_row: int, height: int, top: int, first: int
) -> Iterator[dict[str, Any]]:
    width = COLUMNS // in_row
    for number, panel in enumerate(panels):
        row, column = divmod(number, in_row)
        place = {"h": height, "w": width, "x": column * width, "y": top + row * height}
        yield panel_document(panel, kind, first + number) | {"gridPos": place}


def panel_document(panel: Panel, kind: str, number: int) -> dict[str, Any]:
    defaults: dict[str, Any] = {
        "unit": panel.unit,
        "thresholds": {
            "mode": "absolute",
            "steps": [{"color": colour, "value": value} for colour, value in panel.steps],
        },
    }
    if panel.words:
        words = {value: {"text": text} for value, text in panel.words}
        defaults["mappings"] = [{"type": "value", "options": words}]
    if kind == "timeseries":
        defaults["min"] = 0
        defaults["custom"] = {
            "fillOpacity": 5,
            "showPoints": "never",
            "thresholdsStyle": {"mode": "line" if len(panel.steps) > 1 else "off"},
        }
        options: dict[str, Any] = {
            "legend": {"displayMode": "list", "placement": "bottom"},
            "tooltip": {"mode": "multi"},
        }
    else:
        options = {
            "colorMode": "background",
            "graphMode": "none",
            "textMode": "name" if panel.shows_name else "auto",
            "reduceOptions": {"calcs": ["lastNotNull"]},
        }
    return {
        "id": number,
        "type": kind,
        "title": panel.title,
        "description": panel.about,
        "datasource": SOURCE,
        "targets": [
            {
                "refId": chr(ord("A") + place),
                "datasource": SOURCE,
                "expr": query,
                "legendFormat": legend,
                "instant": kind == "stat",
                "range": kind != "stat",
            }
            for place, (legend, query) in enumerate(panel.queries.items())
        ],
        "fieldConfig": {"defaults": defaults, "overrides": []},
        "options": options,
    }


def member_tiles(cluster: MonitoredCluster) -> Iterator[Panel]:
    of = Series(cluster)
    learners = f"sum({of('etcd_server_is_learner')})"
    voters = f"(count({of('up')}) - {learners})"
    working = f"(sum({of('etcd_server_has_leader')}) - {learners})"
    usual = len(cluster.targets) - majority(len(cluster.targets))
    yield Panel(
        "Failures tolerated",
        "How many more members may fail before the cluster refuses writes.",
        {"": f"{working} - floor({voters} / 2) - 1"},
        ((RED, None), (GREEN, 1 if usual else 0)),
    )
    yield Panel(
        "Members",
        "Whether Prometheus reaches them.",
        {"{{member}}": of("up")},
        ((RED, None), (GREEN, 1)),
        (("0", "down"), ("1", "up")),
    )
    yield Panel(
        "Leader",
        "It receives all writes.",
        {"{{member}}": f"{of('etcd_server_is_leader')} == 1"},
        shows_name=True,
    )
    yield Panel(
        "Quota in use",
        "Of the fullest database. At its quota, the whole cluster refuses writes.",
        {"": f"max({of(SIZE)} / {of(QUOTA)})"},
        ((GREEN, None), (YELLOW, thresholds.QUOTA_WARNING), (RED, thresholds.QUOTA_ERROR)),
        unit="percentunit",
    )


def export_tiles(cluster: MonitoredCluster) -> Iterator[Panel]:
    of = Series(cluster)
    yield Panel(
        "Findings",
        f"Errors and warnings of doctor. To see them: {cluster.line(Command('doctor'))}",
        {
            "errors": f'etcdpilot_findings{{cluster="{cluster.name}", severity="critical"}}',
            "warnings": f'etcdpilot_findings{{cluster="{cluster.name}", severity="warning"}}',
        },
        ((GREEN, None), (YELLOW, 1)),
    )
    yield Panel(
        "Alarms",
        "With any alarm, the cluster refuses writes.",
        {"{{type}}": of.recorded("etcdpilot_alarms")},
        ((GREEN, None), (RED, 1)),
    )
    if any(target.secure for target in cluster.targets):
        expires = of.recorded("etcdpilot_certificate_expires_timestamp_seconds")
        yield Panel(
            "First certificate expires in",
            f"All of them: {cluster.line(Command('pki status'))}",
            {"": f"min({expires}) - time()"},
            ((RED, None), (YELLOW, 14 * DAY), (GREEN, 30 * DAY)),
            unit="s",
        )
    if cluster.managed:
        yield Panel(
            "Newest backup",
            "Age of the newest verified backup. 56 years: there is none.",
            {"": f"time() - {of.recorded('etcdpilot_backup_timestamp_seconds')}"},
            ((GREEN, None), (RED, thresholds.OLDEST_BACKUP.total_seconds())),
            unit="s",
        )
        yield Panel(
            "Last test restore",
            "Time since a backup was restored as a test. 56 years: never.",
            {"": f"time() - {of.recorded('etcdpilot_restore_test_timestamp_seconds')}"},
            ((GREEN, None), (YELLOW, 90 * DAY)),
            unit="s",
        )
    if len(cluster.targets) > 1:
        yield Panel(
            "Same data",
            "Whether all members hold the same keys and values.",
            {"": of.recorded("etcdpilot_data_equal")},
            ((RED, None), (GREEN, 1)),
            (("0", "no"), ("1", "yes")),
        )


def graphs_of(cluster: MonitoredCluster) -> Iterator[Panel]:
    of = Series(cluster)
    yield Panel(
        "Requests",
        "By method, of all members together.",
        {
            "{{grpc_method}}": f"topk(8, sum by (grpc_method) ({recent(of('grpc_server_started_total'))}))"
        },
        unit="reqps",
    )
    yield Panel(
        "Changes",
        "Keys that were written and deleted, as the leader and all others apply them.",
        {
            "puts": f"max({recent(of('etcd_mvcc_put_total'))})",
            "deletes": f"max({recent(of('etcd_mvcc_delete_total'))})",
        },
        unit="ops",
    )
    yield Panel(
        "Traffic with clients",
        "What members send and receive.",
        {
            f"{{{{member}}}} {name}": recent(of(f"etcd_network_client_grpc_{name}_bytes_total"))
            for name in ("sent", "received")
        },
        unit="Bps",
    )
    yield slowest(
        of,
        "WAL fsync",
        FSYNC,
        thresholds.RECOMMENDED_SYNC,
        "Every write waits for it. p99 should be below 10 ms.",
    )
    yield slowest(
        of,
        "Backend commits",
        COMMIT,
        thresholds.RECOMMENDED_COMMIT,
        "p99 should be below 25 ms.",
    )
    if len(cluster.targets) > 1:
        yield slowest(
            of,
            "Round trips between members",
            ROUND_TRIP,
            thresholds.SLOW_ROUND_TRIP,
            "Every write needs one.",
            "5m",
        )
    yield Panel(
        "Database",
        "Size of the file, and what is in use inside. "
        f"`{cluster.line(Command('defrag'))}` returns the rest.",
        {"{{member}}": of(SIZE), "{{member}} in use": of(USED), "quota": f"min({of(QUOTA)})"},
        unit="bytes",
    )
    yield Panel(
        "Leader changes",
        f"Within 15 minutes. {thresholds.MANY_ELECTIONS} are too many.",
        {"{{member}}": f"increase({of('etcd_server_leader_changes_seen_total')}[15m])"},
        ((GREEN, None), (RED, thresholds.MANY_ELECTIONS)),
    )
    yield Panel(
        "Waiting writes",
        "Proposals that a quorum has not committed yet.",
        {"{{member}}": of("etcd_server_proposals_pending")},
        ((GREEN, None), (RED, thresholds.MANY_PENDING)),
    )
    yield Panel(
        "CPU",
        "CPU seconds per second: 1 is one core.",
        {"{{member}}": recent(of("process_cpu_seconds_total"))},
    )
    yield Panel(
        "Memory",
        "In use by etcd.",
        {"{{member}}": of("process_resident_memory_bytes")},
        unit="bytes",
    )
    yield Panel(
        "Keys and watchers",
        "",
        {
            "keys": f"max({of('etcd_debugging_mvcc_keys_total')})",
            "{{member}} watchers": of("etcd_debugging_mvcc_watcher_total"),
        },
    )


def recent(series: str) -> str:
    return f"rate({series}[$__rate_interval])"


def slowest(
    of: Series, title: str, metric: str, limit: float, about: str, period: str = "$__rate_interval"
) -> Panel:
    buckets = f"sum by (le, member) (rate({of(metric + '_bucket')}[{period}]))"
    query = f"histogram_quantile(0.99, {buckets})"
    return Panel(
        f"{title}: p99",
        about,
        {"{{member}}": query},
        ((GREEN, None), (RED, limit)),
        unit="s",
    )
