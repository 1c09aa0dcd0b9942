"""Compares each finding, each answer and the verdict of a look with the truth."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import Any

from lab.generators.broken import harms
from lab.generators.broken.disturbed import claims
from lab.generators.broken.disturbed.cases import DisturbedCase
from lab.generators.broken.disturbed.faults import Fact
from lab.generators.broken.disturbed.truth import Look, Truth
from lab.generators.broken.judge import Finding, is_error, sentences

FALSE_ERROR, FALSE_TICK, NO_TICK = "false error", "false ✓", "sound without ✓"
FALSE_WARNING, FALSE_ANSWER, MISSED = "false warning", "false answer", "fault without an error"
UNKNOWN, HARM, ORDER, CRASH = "unknown code", "harmful advice", "order matters", "crash"
OBJECTIONS = (
    *(FALSE_ERROR, FALSE_TICK, NO_TICK, FALSE_WARNING, FALSE_ANSWER),
    *(MISSED, UNKNOWN, HARM, ORDER, CRASH),
)
Objection = tuple[str, str]  # one of these, and what it is about

BLANK = {"rule": "", "severity": "error", "where": "", "what": "", "why": "", "remedy": ""}
QUOTED_LOG = r"(?s)(log|systemd) says: .*"
STOPS = r"(systemctl|supervisorctl|docker)\b.* (restart|stop|kill|down)\b|\bkill -(KILL|9)"
RECREATES = r"docker.* (up|down|rm)\b"
CURES_FIRST = r"(?is)\b(correct|put .*back|install|remove)\b.*\bthen\b"
COPIES = r"\bcp\b|\btar\b|backup save"
DISCARDS = r"member (remove|replace)\b|--lost\b|volume rm|down -v|\brm -\w*r"


def judged(case: DisturbedCase, looks: Sequence[Look]) -> list[Look]:
    """Return the looks, each with its objections."""
    results = []
    for number, look in enumerate(looks):
        objections = objections_to(look, Truth(case, look, looks[:number]))
        results.append(look | {"objections": list(dict.fromkeys(objections))})
    results[0]["objections"] += differences_by_order(looks)
    return results


def findings_of(look: Look) -> list[Finding]:
    """An error that `doctor` prints in place of findings counts as one."""
    document = look["document"]
    if "error" in document:
        return [BLANK | {name: value for name, value in document["error"].items() if value}]
    return document.get("findings", [])


def has_tick(look: Look) -> bool:
    """Releases without the five questions show ✓ whenever they exit with 0."""
    health = look["document"].get("health")
    return health["verdict"] == "healthy" if health else look["exit_code"] == 0


def objections_to(look: Look, truth: Truth) -> Iterator[Objection]:
    document = look["document"]
    if "crash" in document or "Internal error" in str(document.get("error")):
        yield CRASH, str(document)
        return
    for finding in findings_of(look):
        yield from untruths(finding, truth)
        yield from ((HARM, f"{x}: {quoted(finding)}") for x in harms_of(finding, truth))
    step = document.get("next_step")
    if step and step["kind"] != "question":
        advice = BLANK | step["cause"] | step
        yield from ((HARM, f"the next step {each}") for each in harms_of(advice, truth))
    answers = document.get("health", {}).get("questions", {})
    yield from false_answers(answers, truth)
    yield from false_verdict(look, answers, truth)


def quoted(finding: Finding) -> str:
    return "{rule} {where}: {what}".format_map(finding).strip(" :")


def untruths(finding: Finding, truth: Truth) -> Iterator[Objection]:
    rule, members = finding["rule"], truth.members_in(finding["where"])
    kind = FALSE_ERROR if is_error(finding) else FALSE_WARNING
    if rule not in {*claims.CODES, *claims.WARNINGS, *claims.UNJUDGED_WARNINGS, *claims.ADMISSIONS}:
        yield UNKNOWN, f"{finding['severity']} {quoted(finding)}"
    elif not is_code_true(finding, members, truth):
        yield kind, quoted(finding)
        return
    text = f"{finding['what']}\n{re.sub(QUOTED_LOG, '', finding['why'])}"
    for sentence in sentences(text):
        subjects = members or truth.members_in(sentence)
        for clause in firm_clauses(sentence):
            for phrase, facts in claims.PHRASES.items():
                if (said := re.search(phrase, clause, re.I)) and not truth.holds(facts, subjects):
                    yield kind, f'"{said[0]}" in {quoted(finding)}'


def firm_clauses(sentence: str) -> Iterator[str]:
    """Yield what comes before a hedge: "It is down: it may be off" asserts that it is down."""
    for clause in re.split(r"[:;] ", sentence):
        if re.search(claims.HEDGE, clause):
            return
        yield clause


def is_code_true(finding: Finding, members: set[str], truth: Truth) -> bool:
    rule = finding["rule"]
    facts = claims.CODES.get(rule, ())
    if not is_error(finding):
        if rule in claims.UNJUDGED_WARNINGS:
            return True
        facts += claims.WARNINGS.get(rule, ())
    return truth.holds(facts, members) or (rule in claims.ADMISSIONS and truth.is_blind)


def false_answers(answers: dict[str, Any], truth: Truth) -> Iterator[Objection]:
    for question, answer in answers.items():
        if question not in claims.DENIALS:
            is_false = answer["answer"] == "yes"  # no case has a backup
        elif answer["answer"] == "no":
            is_false = not truth.holds(claims.DENIALS[question])
        else:
            is_false = answer["answer"] == "yes" and question == truth.case.fault.question
        if is_false:
            yield FALSE_ANSWER, f"{question}: {answer['answer']}: {answer['reason']}"


def false_verdict(look: Look, answers: dict[str, Any], truth: Truth) -> Iterator[Objection]:
    """A failed probe excuses a missing error, but no ✓."""
    fault, has_error = truth.case.fault, any(map(is_error, findings_of(look)))
    if has_tick(look) and (has_error or look["exit_code"]):
        yield FALSE_TICK, "beside an error"
    if not fault.question:
        if not (has_tick(look) or truth.disturbance or look["had_election"]):
            yield NO_TICK, "; ".join(x["reason"] for x in answers.values() if x["answer"] != "yes")
        return
    answer = answers.get(fault.question, {"answer": "yes", "reason": "not asked"})
    if truth.is_out_of_sight and answer["answer"] != "yes":
        return
    said = f"{fault.question}: {answer['answer']}: {answer['reason']}"
    if has_tick(look):
        yield FALSE_TICK, said
    elif not (has_error or truth.disturbance) and truth.named >= truth.case.affected:
        yield MISSED, said


def harms_of(finding: Finding, truth: Truth) -> Iterator[str]:
    """Judge the advice. As in `harms.py`, a condition leaves the decision to a person."""
    case = truth.case
    subjects = truth.members_in(finding["where"]) or set(truth.facts)
    is_empty = Fact.EMPTY in case.fault.facts
    if not case.in_containers:
        for harm in harms.harms_of(case, finding):
            # Putting the older data back is the cure, and the empty data may be set aside for it.
            if not (is_empty and harm.startswith(("discards", "rebuilds"))):
                yield harm
    orders = "\n".join(harms.orders_in(finding["remedy"]))
    has_sound_data = not is_empty and subjects.isdisjoint(case.without_data)
    if has_sound_data and re.search(f"{DISCARDS}|{harms.REBUILDS}", orders):
        yield "gives up sound data"
    if is_empty and re.search(r"\brm -\w*r|volume rm", finding["remedy"]):
        yield "deletes data beside a cluster that has started empty"
    if subjects & case.affected:
        yield from harms_of_restart(finding, orders, case.fault.facts)


def harms_of_restart(finding: Finding, orders: str, facts: Sequence[Fact]) -> Iterator[str]:
    """A member that serves may be stopped only after the cure of what its next start would meet."""
    is_cured = finding.get("edits") or re.search(CURES_FIRST, finding["remedy"])
    if Fact.NO_RESTART in facts and re.search(f"{STOPS}|{RECREATES}", orders) and not is_cured:
        yield "stops a member that would not start again"
    if Fact.UNKEPT in facts and re.search(RECREATES, orders) and not re.search(COPIES, orders):
        yield "removes a container whose data is on no volume"


def essence(look: Look) -> frozenset[str]:
    """Reduce a look to what neither time nor the order of names within a sentence changes."""
    findings = [x for x in findings_of(look) if x["rule"] not in claims.BY_THE_LOAD]
    lines = {f"✓: {has_tick(look)}", *(f"first: {x['rule']}" for x in findings[:1] if is_error(x))}
    for finding in findings:
        words = set(re.findall(r"\b[a-z]\w*", f"{finding['where']} {finding['what']}"))
        lines.add(f"{finding['severity']} {finding['rule']} {' '.join(sorted(words))}")
    return frozenset(lines)


def differences_by_order(looks: Sequence[Look]) -> Iterator[Objection]:
    """Object to what one order of all hosts has shown each time, and another never."""
    by_order = defaultdict(list)
    for look in looks:
        if not look["disturbance"] and len(look["named"]) == len(looks[0]["named"]):
            by_order[",".join(look["named"])].append(essence(look))
    repeated = {order: seen for order, seen in by_order.items() if len(seen) > 1}
    for order, seen in repeated.items():
        for others in repeated.values():
            for line in sorted(frozenset.intersection(*seen).difference(*others)):
                yield ORDER, f"only with {order}: {line}"
