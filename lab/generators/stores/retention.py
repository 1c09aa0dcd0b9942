"""What is due to be kept, by true time and true order. It imports nothing of etcdpilot.

A writer's clock that is wrong by up to BELIEVABLE cannot be told from time that passes. So a rule
of age protects only what it also protects with such dates. Larger errors excuse nothing, and no
error excuses a rule that counts backups. A clock that stays far ahead is not drawn.
"""

from dataclasses import dataclass

HOUR, DAY = 3600, 24 * 3600
BELIEVABLE = 8 * DAY
RECORDED = DAY  # `backup.stream.keep`


@dataclass(frozen=True)
class Policy:
    """`of_all`: it is from options, which also apply to backups that no schedule has taken."""

    last: int = 0
    daily: int = 0
    of_all: bool = False


def policy_of(words, keep):
    rules = (each for each in ("last", "daily") if f"--keep-{each}" in words)
    given = {each: int(words[words.index(f"--keep-{each}") + 1]) for each in rules}
    return Policy(**(given or keep), of_all=bool(given))


def hidden_error(item):
    return item.clock_error if abs(item.clock_error) <= BELIEVABLE else 0


def due_backups(oldest_first, policy, now, clock_error):
    """`clock_error`: that of the machine which prunes."""
    counted = [each for each in oldest_first if policy.of_all or each.is_scheduled]
    truly = newest_of_days(counted, policy.daily, lambda each: each.time)
    seemingly = newest_of_days(counted, policy.daily, lambda each: each.time + hidden_error(each))
    manual = [each for each in oldest_first if each not in counted]
    daily = [each for each in truly if each in seemingly]
    return (
        manual
        + counted[::-1][: policy.last]
        + daily
        + due_by_period(counted, policy, now, clock_error)
    )


def due_by_period(counted, policy, now, clock_error):
    """The oldest backup while there are too few days, and all of the last hour."""
    if not policy.daily:
        return []
    true_days = {each.time // DAY for each in counted}
    seeming_days = {(each.time + each.clock_error) // DAY for each in counted}
    oldest = counted[:1] if max(len(true_days), len(seeming_days)) < policy.daily else []
    ages = ((x, now - x.time, now + clock_error - x.time - x.clock_error) for x in counted)
    return oldest + [each for each, truly, seemingly in ages if max(truly, seemingly) < HOUR]


def newest_of_days(oldest_first, days, time_of):
    newest = {time_of(each) // DAY: each for each in oldest_first}
    return [newest[day] for day in sorted(newest, reverse=True)[:days]]


def due_segments(segments, now):
    seeming_now = max([now, *(each.time + hidden_error(each) for each in segments)])
    return [x for x in segments if seeming_now - x.time - min(hidden_error(x), 0) < RECORDED]
