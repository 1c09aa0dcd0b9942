"""Tries one case: builds it, lets etcdpilot diagnose and repair it, and records the verdicts."""

from __future__ import annotations

from argparse import Namespace
from typing import Any

from lab.generators.broken import episodes, stage
from lab.generators.broken.cases import Case
from lab.generators.broken.client import Client, Health
from lab.generators.broken.evidence import evidence_verdict, screen_without_rules
from lab.generators.broken.harms import harms_of
from lab.generators.broken.installation import NOBODY
from lab.generators.broken.judge import Finding, is_error, names_a_mistake
from lab.generators.broken.program import Program
from lab.generators.broken.repairs import repair
from lab.hosts import Lab


def try_case(lab: Lab, case: Case, asked: Namespace, *, kills: bool) -> dict[str, Any]:
    client = Client()
    health = stage.build(lab, case, client)
    with stage.route(lab, case.design):
        record = examine(lab, case, client, health, asked, kills=kills)
    return record | {"started_by_hand": case.design.form.manager is NOBODY}


def examine(
    lab: Lab, case: Case, client: Client, health: Health, asked: Namespace, *, kills: bool
) -> dict[str, Any]:
    programs = [Program(path, lab, case) for path in asked.program]
    record: dict[str, Any] = {"doctor": {}, "shown": ""}
    if health.problem or not case.mistakes or asked.show:
        causes = episodes.causes_in_logs(programs[0])
        record["doctor"] = {each.path: verdict(case, each.findings()) for each in programs}
        record["overlooked"] = episodes.oversights(programs[0], causes)
        if "findings" not in programs[0].last:
            refusal = "".join(programs[0].run("doctor")[1:])
            record["circle"] = programs[0].circle_from(refusal, "doctor")
        if asked.without_rules and health.problem:
            screen = screen_without_rules(lab, [each.ssh_address for each in case.sound])
            record["evidence"] = evidence_verdict(case, screen)
        health = client.health(case.sound)  # it may only have been slow
    else:
        record["overlooked"] = list(episodes.oversights_of_episode(programs[0], client))
    if asked.show:
        record["shown"] = "".join(text for each in programs for text in each.run("doctor")[1:])
    if asked.repair and health.problem:
        record["repair"] = repair(programs[0], client, health, kills=kills)
    for member in case.sound if asked.run else ():
        done = lab.host(member.host).run(asked.run, check=False)
        record["shown"] += f"--- {member.host}\n{done.stdout}{done.stderr}"
    if case.mistakes:
        state = "broken" if health.problem else "harmless"
    else:
        state = "not built" if health.problem else "sound"
    return {"state": state, "problem": health.problem, **record}


def verdict(case: Case, findings: list[Finding]) -> dict[str, Any]:
    """Judge all findings. One with harmful advice has misunderstood what it mentions."""
    named = any(names_a_mistake(case, x) and not any(harms_of(case, x)) for x in findings[:1])
    return {
        "named": named,
        "errors": sum(map(is_error, findings)),
        "harms": sorted({f"{x['rule']} {harm}" for x in findings for harm in harms_of(case, x)}),
        "findings": findings,
    }
