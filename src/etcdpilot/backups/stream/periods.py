"""The periods that can be restored, and the gaps between them."""

from collections.abc import Sequence
from copy import replace
from datetime import datetime, timedelta

from msgspec import Struct

from etcdpilot.backups.stream.chains import Chain, begins_anew
from etcdpilot.backups.stream.segments import SegmentHead
from etcdpilot.model.reports.stream import StreamGap


class Period(Struct, frozen=True):
    """Every revision from `first` to `last` can be restored. `gap`: the one before it."""

    cluster_id: str
    first: int
    last: int
    since: datetime
    until: datetime
    gap: StreamGap | None = None
    abandoned: bool = False  # by a restore

    @property
    def first_second(self) -> datetime:
        """The first whole one that `--at` finds."""
        return self.since + timedelta(microseconds=-self.since.microsecond % 1_000_000)


def periods_of(chains: Sequence[Chain]) -> list[Period]:
    """From old to new."""
    return [
        replace(period, abandoned=chain.is_abandoned)
        for chain in chains
        for period in periods_in(chain)
    ]


def periods_in(chain: Chain) -> list[Period]:
    periods: list[Period] = []
    reached = 0  # the number of the last usable segment
    for stretch in chain.stretches:
        base, end, oldest = stretch.base, stretch.usable, chain.stretches[0]
        if end is None:
            continue
        if periods and stretch.first.number == reached + 1 and not begins_anew(stretch.first):
            periods[-1] = replace(periods[-1], last=end.last, until=end.until)
        else:
            last, until = oldest.base.revision, oldest.since
            if periods:
                last, until = periods[-1].last, periods[-1].until
            why = base.after_gap or "a file of the chain is missing or damaged"
            gap = StreamGap(last, base.revision, until, stretch.since, why)
            cluster_id = chain.cluster_id.partition("-")[0]
            period = Period(cluster_id, base.revision, end.last, stretch.since, end.until)
            periods.append(period if stretch is oldest else replace(period, gap=gap))
        reached = end.number
    return periods


def gaps_with(head: SegmentHead, chain: Chain | None) -> tuple[StreamGap, ...]:
    """Those of the chain, and the one before `head`, which is about to begin a period."""
    periods, base = periods_in(chain) if chain else [], head.base
    last, until = base.revision, head.until
    if periods:
        last, until = periods[-1].last, periods[-1].until
    elif chain and chain.stretches:
        last, until = chain.stretches[0].base.revision, chain.stretches[0].since
    new = StreamGap(last, base.revision, until, head.until, base.after_gap)
    return (*(each.gap for each in periods if each.gap), new)
