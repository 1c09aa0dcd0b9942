"""The operator's liveness and metrics. Those of a cluster repeat the status of its resource."""

import asyncio
import time
from collections import Counter
from collections.abc import Iterable, Iterator
from datetime import datetime
from typing import Any, NoReturn
from wsgiref.simple_server import WSGIServer
from wsgiref.types import StartResponse, WSGIEnvironment

from prometheus_client import CollectorRegistry, make_wsgi_app, start_http_server
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from etcdpilot.features.operator.agenda import RoundResult
from etcdpilot.features.operator.manifests import HEALTH_PATH
from etcdpilot.model.errors import SpecError

PREFIX = "etcdpilot_operator_"
BEAT_SECONDS, STUCK_SECONDS = 5.0, 120.0
CLUSTER = ("namespace", "name")
NUMBERS = {
    "voters": ("voters", "Members that vote."),
    "working_voters": ("workingVoters", "Voters that work together."),
    "tolerance": ("tolerance", "How many more voters may fail. Negative without a quorum."),
    "problems": ("problemCount", "Open errors. They set the condition Degraded."),
    "warnings": ("warningCount", "Open warnings that nobody has accepted."),
}


class OperatorMetrics(Collector):
    """Holds each cluster's metrics, by `NAMESPACE/NAME`. `collect` copies, for another thread."""

    def __init__(self) -> None:
        self.is_leader = False
        self.statuses: dict[str, dict[str, Any]] = {}
        self.last_rounds: dict[str, float] = {}
        self.rounds = Counter({"settled": 0, "unsettled": 0})
        self.cpu = 0.0
        self.outdated: dict[str, object] = {}  # statuses that a round has failed to renew
        self.last_beat = time.monotonic()

    async def beat(self) -> NoReturn:
        """Show that the supervisor's loop turns. Rounds are other processes, so however long a step
        takes, it does not delay this."""
        while True:
            self.last_beat = time.monotonic()
            await asyncio.sleep(BEAT_SECONDS)

    def count(self, key: str, result: RoundResult, now: float) -> None:
        self.rounds["settled" if result.settled else "unsettled"] += 1
        self.cpu += result.cpu
        if key in self.statuses:
            self.last_rounds[key] = now
            self.outdated[key] = None if result.has_reported else self.statuses[key]

    def forget(self, key: str) -> None:
        self.statuses.pop(key, None)
        self.outdated.pop(key, None)
        self.last_rounds.pop(key, None)

    def collect(self) -> Iterator[Metric]:
        yield GaugeMetricFamily(f"{PREFIX}leader", "1 if this operator leads.", self.is_leader)
        yield CounterMetricFamily(f"{PREFIX}round_cpu_seconds", "CPU time of all rounds.", self.cpu)
        rounds = CounterMetricFamily(f"{PREFIX}rounds", "Ended rounds.", labels=("result",))
        for result, number in dict(self.rounds).items():
            rounds.add_metric((result,), number)
        yield rounds
        statuses = dict(self.statuses)
        current = {key: each for key, each in statuses.items() if each != self.outdated.get(key)}
        for name, (field, text) in NUMBERS.items():
            yield gauge(name, text, {key: each.get(field) for key, each in current.items()})
        backups = {key: each.get("lastBackup", {}).get("time") for key, each in statuses.items()}
        yield gauge(
            "last_backup_timestamp_seconds",
            "When the newest verified backup was taken.",
            {key: datetime.fromisoformat(at).timestamp() for key, at in backups.items() if at},
        )
        yield gauge(
            "last_round_timestamp_seconds", "When the last round ended.", dict(self.last_rounds)
        )
        for name, value in (("condition", "True"), ("condition_unknown", "Unknown")):
            text = f"1 if the condition is {value.lower()}."
            conditions = GaugeMetricFamily(PREFIX + name, text, labels=(*CLUSTER, "type"))
            for key, status in statuses.items():
                for each in status.get("conditions", ()):
                    said = each["status"] if key in current else "Unknown"
                    conditions.add_metric((*key.split("/"), each["type"]), said == value)
            yield conditions


def gauge(name: str, text: str, values: dict[str, Any]) -> GaugeMetricFamily:
    found = GaugeMetricFamily(PREFIX + name, text, labels=CLUSTER)
    for key, value in values.items():
        if value is not None:
            found.add_metric(key.split("/"), value)
    return found


def serve_metrics(metrics: OperatorMetrics, address: str, port: int) -> WSGIServer:
    registry = CollectorRegistry()
    registry.register(metrics)
    metrics_page = make_wsgi_app(registry)

    def answer(request: WSGIEnvironment, begin: StartResponse) -> Iterable[bytes]:
        if request["PATH_INFO"] != HEALTH_PATH:
            page: Iterable[bytes] = metrics_page(request, begin)
            return page
        is_stuck = time.monotonic() - metrics.last_beat > STUCK_SECONDS
        begin("503 Service Unavailable" if is_stuck else "200 OK", [("Content-Type", "text/plain")])
        return [b"the loop of the operator is stuck\n" if is_stuck else b"ok\n"]

    try:
        server, _ = start_http_server(port, address, registry)
    except OSError as error:
        raise SpecError(
            f"Cannot serve the metrics on port {port} of {address}.",
            why=f"{error.strerror}.",
            remedy="Pass another --metrics-port or --metrics-address.",
        ) from None
    server.set_app(answer)
    return server
