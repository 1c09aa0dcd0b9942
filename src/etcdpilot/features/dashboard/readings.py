"""What is measured of each member every few seconds."""

from collections import Counter
from collections.abc import Iterator
from typing import NamedTuple

from etcdpilot.model.etcd.metrics import is_failure
from etcdpilot.model.knowledge import Known
from etcdpilot.workflows.live.rates import member_view, metrics_before
from etcdpilot.workflows.live.sampler import MemberSample, TopSample


class MeasuredValues(NamedTuple):
    """One row of the history. Times in seconds, sizes in bytes, rates a second. None: unknown."""

    at: float  # since 1970
    member: str
    fsync: float | None = None  # p99
    backend_commit: float | None = None  # p99
    read: float | None = None  # one linearizable read
    requests: float | None = None
    writes: float | None = None  # revisions
    cpu: float | None = None  # 1 is one core
    memory: float | None = None
    size: float | None = None
    used: float | None = None
    revision: float | None = None
    failed: float | None = None  # requests


def readings_between(earlier: TopSample, now: TopSample) -> Iterator[MeasuredValues]:
    """Of the members that have answered."""
    for member in now.members:
        if isinstance(member.status, Known):
            yield reading_of(member, member.status.value.revision, earlier, now)


def reading_of(
    member: MemberSample, revision: int, earlier: TopSample, now: TopSample
) -> MeasuredValues:
    view = member_view(member, earlier, now)
    reading = MeasuredValues(
        now.at.timestamp(),
        member.name,
        read=view.read,
        requests=view.requests,
        cpu=view.processor,
        memory=view.memory,
        size=view.size,
        used=view.used,
        revision=revision,
    )
    if not isinstance(member.metrics, Known):
        return reading
    before, metrics = metrics_before(member, earlier), member.metrics.value
    then, seconds = earlier.member(member.name), (now.at - earlier.at).total_seconds()
    if before is None or then is None or not isinstance(then.status, Known) or seconds <= 0:
        return reading
    refused = Counter(dict(metrics.refused)) - Counter(dict(before.refused))
    return reading._replace(
        failed=sum(count for kind, count in refused.items() if is_failure(*kind)) / seconds,
        fsync=view.log,
        backend_commit=view.commit,
        writes=max(0, revision - then.status.value.revision) / seconds,
    )
