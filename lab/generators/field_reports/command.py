"""Recreates emergencies from public reports with real etcd, and counts in how many the first
finding of `etcdpilot doctor` names the cause."""

from __future__ import annotations

import argparse
import asyncio
import textwrap
from collections import Counter
from collections.abc import Iterator

from lab.generators.field_reports.cluster import NotRecreated, release
from lab.generators.field_reports.measuring import SITUATIONS, DoctorFailed, Outcome, measure

USUAL_LINE = (3, 5)


def command() -> int:
    """Exits with 1 only if a situation could not be recreated, or if advice did harm."""
    parser = argparse.ArgumentParser(prog="lab/bin/field-reports", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="NAME", help="default: all situations")
    parser.add_argument("--list", action="store_true", help="show the names and the reports")
    parser.add_argument("--verbose", action="store_true", help="show all findings and all output")
    asked = parser.parse_args()
    if unknown := [name for name in asked.names if name not in SITUATIONS]:
        parser.error(f"there is no situation {unknown[0]}; --list shows all")
    if asked.list:
        print(*(f"{each.name:40}{each.source}" for each in SITUATIONS.values()), sep="\n")
        return 0
    return asyncio.run(measure_all(asked.names or list(SITUATIONS), verbose=asked.verbose))


async def measure_all(names: list[str], *, verbose: bool) -> int:
    counts: Counter[str] = Counter()
    for name in names:
        try:
            outcome = await measure(SITUATIONS[name], release(USUAL_LINE))
        except NotRecreated as error:
            print(f"NOT RUN  {name}: {error}", flush=True)
            counts["not run"] += 1
            continue
        except DoctorFailed as error:
            print(f"WRONG    {name}: doctor failed: {error}", flush=True)
            continue
        counts.update(right=int(outcome.is_right), harm=int(bool(outcome.lost)))
        print(f"{'right' if outcome.is_right else 'WRONG'}    {name}")
        print(textwrap.indent("\n".join(details(outcome, verbose=verbose)), " " * 9), flush=True)
    print(
        f"\nThe first finding names the cause in {counts['right']} of {len(names)}. "
        f"Harm by the commands that were run: {counts['harm']}. Not run: {counts['not run']}."
    )
    return int(counts["harm"] + counts["not run"] > 0)


def details(outcome: Outcome, *, verbose: bool) -> Iterator[str]:
    if not outcome.findings:
        yield "no finding"
        return
    first, *others = outcome.findings
    yield headline(first)
    if verbose:
        yield from (f"why: {first['why']}", f"remedy: {first['remedy']}")
        yield from (f"also: {headline(each)}" for each in others)
    yield f"first command: {first['commands'][0]['line'] if first['commands'] else 'none'}"
    for line, ended in outcome.followed:
        yield f"exit code {ended.code}: {line}"
        if verbose:
            yield textwrap.indent((ended.out + ended.err).strip(), "    ")
    if outcome.lost:
        yield f"HARM: this has cost {', '.join(sorted(outcome.lost))}"


def headline(finding: dict[str, str]) -> str:
    return f"{finding['rule']} {finding['severity']} {finding['where']}: {finding['what']}"
