"""Tries one case: judges the first finding, follows the advice, and then runs `down` and `up`."""

from __future__ import annotations

import re
from argparse import Namespace
from typing import Any

from lab.generators.broken.cases import Case
from lab.generators.broken.client import KEYS_MISSING, Health
from lab.generators.broken.containers.reader import Reader
from lab.generators.broken.containers.stage import Stage
from lab.generators.broken.containers.table import DETACHED, UNKEPT
from lab.generators.broken.evidence import evidence_verdict, screen_without_rules
from lab.generators.broken.judge import Finding, assertions, is_error, matches
from lab.generators.broken.repairs import EXPLAINED, HEALED, LOST, UNEXPLAINED, WORSE, outcome_of
from lab.generators.broken.table import literal
from lab.hosts import Lab

MOST_ROUNDS = 8


def try_case(lab: Lab, case: Case, asked: Namespace) -> dict[str, Any]:
    stage = Stage(lab, case)
    health, reader = stage.build(), Reader(stage, asked.program[0])
    is_unkept = any(each.row.name in (UNKEPT, DETACHED) for each in case.mistakes)
    record: dict[str, Any] = {"doctor": {}, "shown": ""}
    if health.problem or is_unkept or not case.mistakes:
        findings = reader.findings()
        record["doctor"] = {reader.program: verdict(case, findings)}
        if asked.without_rules and health.problem:
            screen = screen_without_rules(lab, [stage.host.address])
            record["evidence"] = evidence_verdict(case, screen)
        health = stage.client.health(case.sound)  # it may only have been slow
    problem = health.problem or ("`down` deletes its data" if is_unkept else "")
    if asked.show:
        record["shown"] = "".join(reader.pilot("doctor")[1:])
    if asked.repair and problem:
        record["repair"] = treat(stage, reader, health, findings)
    if asked.run:
        done = stage.host.run(asked.run, check=False)
        record["shown"] += done.stdout + done.stderr
    states = ("harmless", "broken") if case.mistakes else ("sound", "not built")
    return {"state": states[bool(problem)], "problem": problem, **record}


def verdict(case: Case, findings: list[Finding]) -> dict[str, Any]:
    """A path below /proc is nothing that a user of containers knows or can use."""
    harms = [f"{x['rule']} has a path in /proc/0" for x in findings if "/proc/0/" in str(x)]
    harms += [f"{x['rule']} drops open data" for x in findings if drops_open_data(case, x)]
    return {
        "named": any(names_the_mistake(case, each) for each in findings[:1]),
        "errors": sum(map(is_error, findings)),
        "harms": harms,
        "findings": findings,
    }


def drops_open_data(case: Case, finding: Finding) -> bool:
    """Tell whether it ends a container whose next start would not find its data."""
    names = [name for each in case.mistakes if each.row.name == DETACHED for name in each.clues]
    lines = "\n".join(each["line"] for each in finding.get("commands", ()))
    if finding["where"] in names and re.search(r"(?<!not )\brestart\b", finding["remedy"]):
        return True
    return any(re.search(rf"docker.* (up|stop|restart|rm) .*\b{x}\b", lines) for x in names)


def names_the_mistake(case: Case, finding: Finding) -> bool:
    """Commands do not count: a `docker run` mentions every setting."""
    prose = finding["remedy"]
    for command in (x["line"] for x in finding.get("commands", ()) if "docker" in x["line"]):
        prose = prose.replace(command, "")
    text = "\n".join(assertions(case, finding | {"remedy": prose}))
    subject = f"{finding['where']} {finding.get('container')} {finding['what']}"
    return any(
        matches(clue, text)
        for mistake in case.mistakes
        for name, clue in mistake.clues.items()
        if re.search(literal(name), subject) or len(mistake.clues) == case.design.size
    )


def treat(stage: Stage, reader: Reader, before: Health, findings: list[Finding]) -> dict[str, Any]:
    """Follow the first finding until all is well. If it comes back, try `repair` once.

    With every third seed, `repair` comes first.
    """
    had_copy, health, code = stage.has_copy(), before, None
    followed: set[tuple[str, str]] = set()
    for number in range(MOST_ROUNDS):
        advice = {(each["rule"], each["remedy"]) for each in findings[:1]}
        if advice - followed and (number or stage.case.seed % 3):
            followed |= advice
            reader.follow(findings[0])
        elif code is None:
            code = reader.command("repair")
        else:
            break
        health, findings = stage.settled_health(), reader.findings()
        if not (health.problem or any(map(is_error, findings))):
            break
    outcome = outcome_of(stage.case, before, health, code, reader.transcript)
    if had_copy and not health.complete and not stage.has_copy():
        outcome = LOST
    elif outcome == HEALED and any(map(is_error, findings)):
        outcome = EXPLAINED if names_the_mistake(stage.case, findings[0]) else UNEXPLAINED
    elif outcome == HEALED:
        stage.client.write(stage.case.sound[0], 3)
        health = stage.down_and_up()
        outcome = {"": HEALED, KEYS_MISSING: LOST}.get(health.problem, WORSE)
    return {
        "outcome": outcome,
        "exit_code": code,
        "problem": health.problem,
        "output": reader.transcript,
        "killed": False,
    }
