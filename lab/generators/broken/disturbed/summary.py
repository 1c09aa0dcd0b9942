"""Prints the records of a run with --disturb. One objection fails it."""

from __future__ import annotations

from collections.abc import Iterator

from lab.generators.broken.disturbed.disturbances import PROBES, RESTARTS
from lab.generators.broken.disturbed.judge import OBJECTIONS, findings_of, has_tick, quoted
from lab.generators.broken.disturbed.truth import Look, disturbance_of
from lab.generators.broken.judge import is_error
from lab.generators.broken.summary import Record, counted, with_state


def looks_of(*records: Record) -> list[Look]:
    return [look for each in records for look in each.get("looks", ())]


def lines_of(record: Record, *, shows_all: bool = False) -> Iterator[str]:
    ending = record.get("problem") or f"in {record['seconds']} s"
    yield f"{record['seed']} {record['case']} => {record['state']} {ending}"
    for look in looks_of(record):
        if look["objections"] or shows_all:
            verdict = "✓" if has_tick(look) else f"no ✓, exit code {look['exit_code']}"
            yield f"  {','.join(look['named'])}; {disturbance_of(look) or 'undisturbed'}: {verdict}"
        yield from (f"    {kind.upper()}: {text[:300]}" for kind, text in look["objections"])
        if shows_all:
            for each in findings_of(look):
                yield f"    {each['severity']} {quoted(each)} {each['why']} To do: {each['remedy']}"


def summary(records: list[Record]) -> Iterator[str]:
    looks = looks_of(*records)
    disturbances = list(filter(None, map(disturbance_of, looks)))
    yield f"{counted(x['state'] for x in records)}; faults: {counted(x['kind'] for x in records)}"
    yield f"{len(looks)} looks, {len(disturbances)} disturbed"
    for probe in PROBES:
        yield f"  {probe:<13}{counted(x.effect for x in disturbances if x.probe == probe)}"
    yield "\nseeds by objection"
    for kind in OBJECTIONS:
        yield f"  {kind:<24}{sorted(x['seed'] for x in records if kind in objections_in(x))}"
    accepted = [x for x in looks_of(*with_state(records, "sound")) if not x["objections"]]
    reasons = counted(excuse_of(x) for x in accepted if any(map(is_error, findings_of(x))))
    yield f"\nlooks at sound installations with a true error: {reasons or 'none'}"
    yield f"passed: {sum(has_passed([each]) for each in records)} of {len(records)}"


def excuse_of(look: Look) -> str:
    disturbance = disturbance_of(look)
    if disturbance and disturbance.effect in RESTARTS:
        return "saw the restart"
    return "saw an election" if look["had_election"] else "could not look"


def objections_in(record: Record) -> set[str]:
    return {kind for look in looks_of(record) for kind, _ in look["objections"]}


def has_passed(records: list[Record]) -> bool:
    return not with_state(records, "not built") and not any(map(objections_in, records))
