"""What two samples say about the time between them. Pure."""

import math
from collections import Counter
from collections.abc import Iterator
from copy import replace
from datetime import datetime

from msgspec import Struct

from etcdpilot.diagnosing.database.forecast import Forecast, Sizes, forecast_from
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.evidence import Histogram, MemberMetrics
from etcdpilot.model.reports.status import MemberRow
from etcdpilot.model.state.member_state import Standing
from etcdpilot.model.state.membership import Quorum
from etcdpilot.model.state.restore_record import DEFAULT_QUOTA
from etcdpilot.workflows.live.sampler import MemberSample, PrefixWrites, TopSample


class TopRow(Struct, frozen=True):
    """Times in seconds, sizes in bytes, requests a second. None: unknown."""

    name: str
    state: str  # leader, voting, learner, or the word of a `Standing`
    why: str = ""  # it does not work
    read: float | None = None
    log: float | None = None  # WAL fsync p99
    commit: float | None = None
    size: int | None = None
    used: int | None = None
    quota: int | None = None
    requests: float | None = None
    processor: float | None = None  # 1 is one core
    memory: int | None = None
    watchers: int | None = None
    watch_streams: int | None = None
    slow_watchers: int | None = None

    @property
    def works(self) -> bool:
        return not self.why


class TopScreen(Struct, frozen=True):
    """`activity`: what etcdpilot does, or did last. `forecast`: None with too little data."""

    name: str
    at: datetime
    quorum: Quorum
    version: str
    members: tuple[TopRow, ...]
    requests: tuple[tuple[str, float], ...]
    writes: tuple[PrefixWrites, ...]
    writes_problem: str = ""
    forecast: Forecast | None = None
    activity: str = ""


def view_of(
    name: str,
    earlier: TopSample,
    now: TopSample,
    writes: tuple[PrefixWrites, ...],
    sizes: Sizes,
    *,
    writes_problem: str = "",
    activity: str = "",
) -> TopScreen:
    """`sizes`: of the database, with its present size."""
    members = tuple(member_view(each, earlier, now) for each in now.members)
    statuses = [each.status.value for each in now.members if isinstance(each.status, Known)]
    voters = [
        each
        for each in now.members
        if not (isinstance(each.status, Known) and each.status.value.is_learner)
    ]
    quorum = Quorum(len(voters), sum(isinstance(each.read, Known) for each in voters))
    if now.status is not None:
        measured = {each.name: each for each in members}
        members = tuple(
            with_state(measured.get(row.name), row)
            for row in now.status.members
            if row.name in measured or row.state != "absent"
        )
        quorum = now.status.quorum
    quota = min((each.quota for each in members if each.quota), default=DEFAULT_QUOTA)
    return TopScreen(
        name,
        now.at,
        quorum,
        " and ".join(sorted({each.version for each in statuses})),
        members,
        requests_between(earlier, now),
        writes,
        writes_problem,
        forecast_from(sizes, quota),
        activity,
    )


def with_state(measured: TopRow | None, row: MemberRow) -> TopRow:
    """The state as `status` has decided it. Nothing is measured through a load balancer."""
    view = measured or TopRow(row.name, "", size=row.db_size, used=row.db_size_in_use)
    answers = row.state in ("voting", "learning")
    state = "learner" if row.state == "learning" else row.state
    return replace(
        view,
        state="leader" if row.is_leader and answers else state,
        why="" if answers else next(iter(row.errors), ""),
    )


def member_view(member: MemberSample, earlier: TopSample, now: TopSample) -> TopRow:
    if isinstance(member.status, Unknown):
        return TopRow(member.name, Standing.SILENT.word, member.status.why)
    status = member.status.value
    state = "voting"
    if status.is_leader:
        state = "leader"
    elif status.is_learner:
        state = "learner"
    why = ""
    if isinstance(member.read, Unknown) and not status.is_learner:
        state = (Standing.STALLED if status.leader else Standing.NO_LEADER).word
        why = member.read.why
    view = TopRow(
        member.name,
        state,
        why,
        read=member.read.value if isinstance(member.read, Known) else None,
        size=status.db_size,
        used=status.db_size_in_use,
        quota=status.db_size_quota or None,
    )
    if not isinstance(member.metrics, Known):
        return view
    metrics = member.metrics.value
    view = replace(
        view,
        quota=view.quota or metrics.quota,
        memory=metrics.memory,
        watchers=metrics.watchers,
        watch_streams=metrics.watch_streams,
        slow_watchers=metrics.slow_watchers,
    )
    before = metrics_before(member, earlier)
    seconds = (now.at - earlier.at).total_seconds()
    if before is None or seconds <= 0:
        return view
    return replace(
        view,
        log=p99(metrics.wal_fsync.since(before.wal_fsync)),
        commit=p99(metrics.backend_commit.since(before.backend_commit)),
        requests=sum(each for _, each in new_requests(metrics, before)) / seconds,
        processor=(metrics.processor - before.processor) / seconds,
    )


def p99(histogram: Histogram) -> float | None:
    """Interpolated within its bucket, as Prometheus does. None if nothing was counted."""
    wanted, lower, below = 0.99 * histogram.count, 0.0, 0
    for bound, count in histogram.buckets:
        if count >= wanted > 0:
            if math.isinf(bound):
                return lower
            return lower + (bound - lower) * (wanted - below) / (count - below)
        lower, below = bound, count
    return None


def metrics_before(member: MemberSample, earlier: TopSample) -> MemberMetrics | None:
    """None if its process has started since then: it counts from 0 again."""
    before = earlier.member(member.name)
    if before is None or not isinstance(before.metrics, Known):
        return None
    assert isinstance(member.metrics, Known)
    same = before.metrics.value.started == member.metrics.value.started
    return before.metrics.value if same else None


def new_requests(now: MemberMetrics, before: MemberMetrics) -> Iterator[tuple[str, int]]:
    known = dict(before.requests)
    for method, number in now.requests:
        yield method, number - known.get(method, 0)


def requests_between(earlier: TopSample, now: TopSample) -> tuple[tuple[str, float], ...]:
    """By method, of all members together, the most frequent first."""
    seconds = (now.at - earlier.at).total_seconds()
    found: Counter[str] = Counter()
    for member in now.members:
        before = metrics_before(member, earlier) if isinstance(member.metrics, Known) else None
        if before is not None and isinstance(member.metrics, Known):
            found.update(dict(new_requests(member.metrics.value, before)))
    return tuple((method, number / seconds) for method, number in found.most_common() if number)


def used_by(sample: TopSample) -> int:
    """Bytes in use in the fullest database."""
    statuses = (each.status.value for each in sample.members if isinstance(each.status, Known))
    return max((status.db_size_in_use for status in statuses), default=0)
