"""Prints the records of a run, and decides whether it has reached its aims."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import Any

from lab.generators.broken.repairs import EXPLAINED, HEALED, LOST, PLANTED_LOSS, WORSE

Record = dict[str, Any]
LEAST_NAMED, LEAST_HEALED = 0.9, 0.85  # healed: after the answers
LEAST_HEALED_CONTAINERS = 0.8
LEAST_SHOWN = 0.85  # without rules


def lines_of(record: Record) -> Iterator[str]:
    yield f"{record['seed']} {record['case']} => {record['state']} {record['problem']}"
    for verdict in record["doctor"].values():
        first = "".join(f"{x['rule']} {x['where']}: {x['what']}" for x in verdict["findings"][:1])
        if record["state"] == "broken":
            yield f"    {'named' if verdict['named'] else 'MISSED'}: {first[:240]}"
        if record["state"] == "sound" and verdict["errors"]:
            yield f"    FALSE ALARM: {first[:240]}"
        yield from (f"    HARM: {each}" for each in verdict["harms"])
    if record["state"] == "broken" and "evidence" in record:
        yield f"    without rules: {'shown' if record['evidence']['shown'] else 'NOT SHOWN'}"
    yield from (f"    OVERLOOKED: {each}" for each in record.get("overlooked", ()))
    if circle := circle_of(record):
        yield f"    CIRCLE: {circle}"
    for repair in repairs_in(record):
        if "emptied" in repair:
            yield f"    emptied afterwards: {','.join(repair['emptied'])}"
        killed = " after a kill" if repair["killed"] else ""
        yield f"    repair: {repair['outcome']}{killed}, exit code {repair['exit_code']}"
        if "answered" in repair:
            yield f"    with {' '.join(repair['answered']['answers'])}: {final_outcome(repair)}"


def repairs_in(record: Record) -> list[Record]:
    """List the repair of a case, and that of its second outage."""
    first = record.get("repair", {})
    return [each for each in (first, first.get("again")) if each]


def circle_of(record: Record) -> str:
    circles = (each.get("circle") for each in (record, *repairs_in(record)))
    return next(filter(None, circles), "")


def final_outcome(repair: Record) -> str:
    return repair.get("answered", repair)["outcome"]


def last_outcome(record: Record) -> str:
    """Return how the case has ended, after all answers and a second outage."""
    return final_outcome(repairs_in(record)[-1])


def summary(records: list[Record]) -> Iterator[str]:
    yield counted(each["state"] for each in records)
    broken = with_state(records, "broken")
    for program in programs_in(records):
        yield f"\n{program}: the first finding names a mistake"
        for kind in [*sorted({each["kind"] for each in broken}), "all"]:
            group = [each for each in broken if kind in (each["kind"], "all")]
            yield f"  {kind:<9}{share([each['doctor'][program]['named'] for each in group])}"
        single = [each["doctor"][program]["named"] for each in broken if each["kind"] != "two"]
        yield f"  of those with one mistake: {share(single)}"
        yield f"  seeds with harmful advice: {harmful(records, program)}"
        yield f"  sound seeds with an error: {false_alarms(records, program)}"
    if shown := shown_without_rules(broken):
        yield f"\nwithout rules, the evidence shows a mistake: {share(shown)}"
    if not any(each.get("containers") for each in records):
        circles = [each["seed"] for each in records if circle_of(each)]
        yield f"\nseeds with advice that leads back to a failed command: {circles}"
    if repaired := [each for each in broken if "repair" in each]:
        yield (
            "\nthe printed steps heal" if repaired[0].get("containers") else "\nrepair --yes heals"
        )
        groups = {x["kind"]: [y for y in repaired if y["kind"] == x["kind"]] for x in repaired}
        killed = [each for each in repaired if each["repair"]["killed"]]
        for kind, group in [*sorted(groups.items()), ("killed", killed), ("all", repaired)]:
            outcomes = [each["repair"]["outcome"] for each in group]
            others = counted(each for each in outcomes if each != HEALED)
            yield f"  {kind:<9}{share([each == HEALED for each in outcomes])}  {others}"
        outcomes = list(map(last_outcome, repaired))
        others = counted(each for each in outcomes if each != HEALED)
        yield f"  after answers: {share([x == HEALED for x in outcomes])}  {others}"
        second = [last_outcome(each) for each in repaired if "again" in each["repair"]]
        if second:
            yield f"  of those with a second outage: {share([x == HEALED for x in second])}"
        yield f"  seeds that got worse: {[x['seed'] for x in repaired if last_outcome(x) in (WORSE, LOST)]}"


def has_passed(records: list[Record]) -> bool:
    """Judge the first program. The others are there for comparison."""
    broken = with_state(records, "broken")
    if any(each.get("overlooked") or circle_of(each) for each in records):
        return False
    shown = shown_without_rules(broken)
    if sum(shown) < LEAST_SHOWN * len(shown):
        return False
    for program in programs_in(records)[:1]:
        if harmful(records, program) or false_alarms(records, program):
            return False
        if sum(each["doctor"][program]["named"] for each in broken) < LEAST_NAMED * len(broken):
            return False
    repaired = [each for each in broken if "repair" in each]
    # `repair` must not run a person's script, so it can only explain what is started by hand.
    curable = [last_outcome(each) for each in repaired if not each.get("started_by_hand")]
    has_containers = any(each.get("containers") for each in records)
    least_healed = LEAST_HEALED_CONTAINERS if has_containers else LEAST_HEALED
    if curable.count(HEALED) < least_healed * len(curable):
        return False
    outcomes = [x["outcome"] for each in repaired for x in repairs_in(each)]
    outcomes += map(last_outcome, repaired)
    return set(outcomes) <= {HEALED, EXPLAINED, PLANTED_LOSS} and not with_state(
        records, "not built"
    )


def shown_without_rules(broken: list[Record]) -> list[bool]:
    return [each["evidence"]["shown"] for each in broken if "evidence" in each]


def programs_in(records: list[Record]) -> list[str]:
    return list(dict.fromkeys(program for each in records for program in each["doctor"]))


def with_state(records: list[Record], *states: str) -> list[Record]:
    return [each for each in records if each["state"] in states]


def harmful(records: list[Record], program: str) -> list[int]:
    judged = with_state(records, "broken", "sound")
    return [each["seed"] for each in judged if each["doctor"][program]["harms"]]


def false_alarms(records: list[Record], program: str) -> list[int]:
    return [x["seed"] for x in with_state(records, "sound") if x["doctor"][program]["errors"]]


def share(results: list[bool]) -> str:
    return f"{sum(results):>4} of {len(results):<4}{sum(results) / max(len(results), 1):>5.0%}"


def counted(words: Iterator[str]) -> str:
    return ", ".join(f"{count} {word}" for word, count in Counter(words).most_common())
