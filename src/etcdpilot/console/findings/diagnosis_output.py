"""Shows the findings of `doctor` as text."""

import asyncio
import re
import sys
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Sequence
from copy import replace
from datetime import datetime
from typing import NoReturn

import click

from etcdpilot.console.findings.status_output import (
    in_order,
    next_step_text,
    notes_text,
    quorum_text,
)
from etcdpilot.console.shown_advice import shown
from etcdpilot.console.text import clean, mark, more_about, wrapped
from etcdpilot.diagnosing.members.log_findings import side_notes
from etcdpilot.diagnosing.summary.effects import effect_of, is_cause_unknown
from etcdpilot.diagnosing.summary.five_questions import health_answers, is_data_uncompared
from etcdpilot.diagnosing.wording.whole_logs import log_command
from etcdpilot.model.advice import INDENT, Command, Part, Remedy
from etcdpilot.model.code_names import NO_MEMBER_ANSWERS, NO_QUORUM
from etcdpilot.model.edits import AccessEdit, FileEdit
from etcdpilot.model.findings import Finding, HealthQuestion, Severity
from etcdpilot.model.knowledge import Known
from etcdpilot.model.next_step import REPAIR, USE_REPAIR, ManualTask, is_repairable, next_action
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.finding_groups import (
    FindingGroup,
    folded,
    held_back,
    in_general,
    merged,
)
from etcdpilot.model.reports.health_answers import HealthAnswer, HealthAnswers, Overall, Reply
from etcdpilot.model.reports.member_blocks import (
    LogExcerpt,
    MemberBlock,
    alike_blocks,
    rows_of,
    title_of,
)
from etcdpilot.model.sentences import listed
from etcdpilot.model.units import plural, time_text

MOST_EVENTS = 5
CAUSE_UNKNOWN = "The cause is unknown."
LOOK_UP = Command("explain MESSAGE", selects=False)
GAP_OF_MEMBER = re.compile(r"(the [a-z ]+ of )([^ :]+)(: .*)")
COLOURS = {
    Severity.CRITICAL: "red",
    Severity.ERROR: "red",
    Severity.WARNING: "yellow",
    Severity.INFO: None,
}
QUESTIONS = {
    HealthQuestion.SERVICE: "Does it serve?",
    HealthQuestion.CLIENTS: "Can clients get there?",
    HealthQuestion.DATA: "Has it kept its data?",
    HealthQuestion.RESTART: "Will it survive a restart?",
    HealthQuestion.RESTORE: "Can it be restored?",
}
REPLIES = {Reply.YES: "yes", Reply.NO: "NO", Reply.NOT_CHECKED: "not checked"}


def answers_of(diagnosis: Diagnosis) -> HealthAnswers:
    """Answer the five questions of health from the evidence and the findings."""
    return health_answers(diagnosis.evidence, diagnosis.findings)


def diagnosis_text(diagnosis: Diagnosis, *, details: bool = False) -> str:
    """Return the screen of `doctor`: the effect, the cause, the evidence, and the next step.

    In an outage, everything else is left to `details`.
    """
    health = answers_of(diagnosis)
    is_outage = diagnosis.is_bad and health.answers[HealthQuestion.SERVICE].reply is not Reply.YES
    paragraphs = [headline(diagnosis, health)]
    if is_outage and not details:
        paragraphs += outage_paragraphs(diagnosis)
    else:
        paragraphs += (answers_text(health), *full_paragraphs(diagnosis, details=details))
    if step := diagnosis.next_step:
        paragraphs += in_order(step, notes_text(step), next_step_text(step))
    if not diagnosis.is_bad:
        paragraphs.append(shown("If a client still fails, look up its error: " + LOOK_UP))
    return "\n\n".join(filter(None, paragraphs))


def full_paragraphs(diagnosis: Diagnosis, *, details: bool) -> list[str]:
    """Word all findings with their consequences, the evidence, and what was not checked."""
    reminders = [] if details else held_back(diagnosis.findings)
    groups = folded([finding for finding in diagnosis.findings if finding not in reminders])
    paragraphs = [group_text(group, diagnosis) for group in groups]
    paragraphs += evidence_texts(diagnosis, paragraphs, details=details)
    return [*paragraphs, "\n".join(footnote_lines(diagnosis, reminders))]


def outage_paragraphs(diagnosis: Diagnosis) -> list[str]:
    """Word the causes and the evidence. Consequences and reminders are only named."""
    reminders = held_back(diagnosis.findings)
    findings = [finding for finding in diagnosis.findings if finding not in reminders]
    groups = causes_first(folded(findings, is_brief=True), diagnosis)
    paragraphs = [group_text(group, diagnosis) for group in groups]
    paragraphs += evidence_texts(diagnosis, paragraphs, details=False)
    said = {each.rule for group in groups for each in (*group.alike, *group.consequences)}
    others = dict.fromkeys(each.rule for each in diagnosis.findings if each.rule not in said)
    more = "For more, add --details." + (f" Also found: {', '.join(others)}" if others else "")
    paragraphs[-1] += f"\n{wrapped('', more)}"
    return paragraphs


def causes_first(groups: Sequence[FindingGroup], diagnosis: Diagnosis) -> list[FindingGroup]:
    """Put the outage itself after its causes, and drop what the first line has said of it.

    A warning is dropped too if an error has its code.
    """
    step = diagnosis.next_step

    def has_news(effect: Finding) -> bool:
        """Tell whether a consequence has advice of its own, or the next step refers to it."""
        is_referred_to = isinstance(step, ManualTask) and step.cause == effect
        return is_referred_to or (effect.rule == NO_QUORUM and bool(tasks_for([effect], diagnosis)))

    errors, outages, others = [], [], []
    for group in groups:
        brief = FindingGroup(in_general(group.alike), list(filter(has_news, group.consequences)))
        if group.alike[0].rule in (NO_QUORUM, NO_MEMBER_ANSWERS):
            outages.append(brief)
        elif group.alike[0].severity.is_bad:
            errors.append(brief)
        else:
            others.append(brief)
    if errors and is_repairable(step):
        outages = [each for each in outages if has_news(each.alike[0])]
    named = {group.alike[0].rule for group in errors}
    return [*errors, *outages, *(each for each in others if each.alike[0].rule not in named)]


def evidence_texts(diagnosis: Diagnosis, findings: Sequence[str], *, details: bool) -> list[str]:
    """Word the blocks of evidence below these findings, and say if no rule knows the cause."""
    from etcdpilot.diagnosing.summary.evidence_blocks import member_blocks

    if not details and diagnosis.findings and diagnosis.findings[0].is_intended:
        return []
    evidence, is_unknown = diagnosis.evidence, is_cause_unknown(diagnosis.findings)
    blocks, above = member_blocks(evidence), " ".join(" ".join(findings).split())
    is_explained = diagnosis.is_bad and not is_unknown
    texts = list(
        block_texts(blocks, evidence.now, details=details, above=above, is_explained=is_explained)
    )
    if is_unknown:
        texts[:1] = ["\n".join((CAUSE_UNKNOWN, *texts[:1]))]
        command = log_command(blocks[0].member, evidence) if blocks else None
        if command and shown(command) not in above:
            texts[-1] += f"\nThe whole log: {shown(command)}"
    return texts


def footnote_lines(diagnosis: Diagnosis, reminders: Sequence[Finding]) -> Iterator[str]:
    """Yield what follows the findings: reminders, events in the logs, and what was not checked."""
    if reminders:
        codes = ", ".join(dict.fromkeys(finding.rule for finding in reminders))
        yield f"Reminders that can wait until this is fixed: {codes}"
    if events := list(side_notes(diagnosis.findings, diagnosis.evidence))[:MOST_EVENTS]:
        yield "Also in the logs of the last hour:"
        yield from (wrapped("  ", clean(event)) for event in events)
    if deep := deep_checks(diagnosis):
        yield f"Also checked: {'; '.join(deep)}."
    if diagnosis.unchecked:
        yield "Not checked:"
        yield from (f"  {gap}" for gap in folded_gaps(map(shown, diagnosis.unchecked)))
    if diagnosis.findings:
        yield more_about([diagnosis.findings[0].rule])


def folded_gaps(gaps: Iterable[str]) -> list[str]:
    """Say once what could not be checked on several members for the same reason."""
    members_by_gap: dict[tuple[str, str], list[str]] = {}
    for gap in map(clean, gaps):
        match = GAP_OF_MEMBER.fullmatch(gap)
        start, member, reason = match.groups() if match else (gap, "", "")
        members_by_gap.setdefault((start, reason), []).append(member)
    return [
        start + listed(dict.fromkeys(members)) + reason
        for (start, reason), members in members_by_gap.items()
    ]


def deep_checks(diagnosis: Diagnosis) -> list[str]:
    """Name the checks that `--deep` has added: a write, lease renewals, and reading all keys."""
    write, checks = diagnosis.evidence.write, []
    if write is not None and write.checked:
        checks.append("a write")
        calls = diagnosis.evidence.leader_calls
        if renewed := tuple(call.where for call in calls if call.checked):
            checks.append(f"a lease renewal at {listed(renewed)}")
    if isinstance(diagnosis.evidence.contents, Known):
        checks.append("all keys")
    return checks


def answers_text(health: HealthAnswers) -> str:
    """Return the five questions of health with their answers, in two columns."""
    width = max(map(len, QUESTIONS.values()))
    return "\n".join(
        wrapped(f"  {QUESTIONS[question]:<{width}}  ", answer_text(answer))
        for question, answer in health.answers.items()
    )


def answer_text(answer: HealthAnswer) -> str:
    """Word one answer to a question of health: yes, NO or not checked, and the reason."""
    return f"{REPLIES[answer.reply]}: {clean(answer.reason)}"


def headline(diagnosis: Diagnosis, health: HealthAnswers) -> str:
    """Return the first line of `doctor`: a mark, the effect or else a count, and the quorum."""
    sign = mark(health.overall is Overall.HEALTHY)
    if health.overall is Overall.UNPROVEN:
        sign = click.style("?", fg="yellow")
    effect = effect_of(diagnosis.evidence, health) if diagnosis.is_bad else ""
    subject = clean(f"{diagnosis.evidence.name} {effect}".strip())
    facts = [] if effect else [counted(diagnosis)]
    if diagnosis.quorum.voters:
        facts.append(quorum_text(diagnosis.quorum))
    if diagnosis.change is not None:
        facts.append(clean(str(diagnosis.change)))
    text = f"{subject}: {'; '.join(facts)}" if facts else subject
    return sign + wrapped("  ", text)[1:]


def counted(diagnosis: Diagnosis) -> str:
    """Count the findings by severity, as in "2 warnings", and say how far that can be trusted."""
    times = Counter(finding.severity for finding in diagnosis.findings)
    words = {Severity.CRITICAL: "critical finding", Severity.INFO: "note"}
    counts = [plural(times[each], words.get(each, each.value)) for each in Severity if times[each]]
    health = answers_of(diagnosis)
    if health.overall is Overall.UNPROVEN:
        return ", ".join((*counts, "a check has failed"))
    if is_data_uncompared(diagnosis.evidence):
        return f"{', '.join(counts) or 'no finding'}, but the members' data was not compared"
    if health.overall is Overall.HEALTHY and times[Severity.WARNING]:
        return f"healthy, with {', '.join(counts)}"  # or its ✓ would seem to praise them
    if counts:
        return ", ".join(counts)
    is_complete = all(each.reply is Reply.YES for each in health.answers.values())
    return "nothing is wrong" if is_complete else "no finding in what was checked"


def group_text(group: FindingGroup, diagnosis: Diagnosis) -> str:
    """Word one fault for all members that have it, followed by the findings that it causes."""
    lines = [finding_text(replace(merged(group.alike), remedy=tasks_for(group.alike, diagnosis)))]
    for effect in group.consequences:
        text = clean(f"{effect.where}: {effect.what} [{effect.rule}]")
        lines.append(wrapped("  As a result: ", text))
        if effect.rule == NO_QUORUM and (advice := tasks_for([effect], diagnosis)):
            lines.append(wrapped("    ", advice))  # it may warn of a restart
    return "\n".join(dict.fromkeys(lines))


def tasks_for(findings: Sequence[Finding], diagnosis: Diagnosis) -> Remedy:
    """Join the remedies of findings, without what the next step at the end of the screen says."""
    step, remedies = diagnosis.next_step, list(map(diagnosis.tasks_in, findings))
    if step is not None and REPAIR in next_action(step).commands:
        remedies = [without_repair(each) for each in remedies if each != step.remedy]
    joined = Remedy(*dict.fromkeys(remedies))
    places = [name for finding in findings for name in re.split(", | and ", finding.where)]
    if len(places) < 2:
        return joined

    hosts = {each.location.host for each in diagnosis.evidence.starts}
    hosts.update(each.host for each in diagnosis.evidence.installed)
    return once_for_all(joined, places, hosts)


def without_repair(remedy: Remedy) -> Remedy:
    """Leave out the line that only says to run `repair`."""
    (advice_to_repair,) = USE_REPAIR.lines()
    return Remedy(
        *(line for line in remedy.lines() if line != advice_to_repair), edits=remedy.edits
    )


def finding_text(finding: Finding) -> str:
    """Word a finding: its severity, place and code, then what, why, and what to do."""
    label = click.style(finding.severity.value.upper(), fg=COLOURS[finding.severity], bold=True)
    lines = [
        f"{label}  {clean(finding.subject)}  {finding.rule}",
        wrapped("  ", clean(finding.what)),
    ]
    if finding.why:
        lines.append(wrapped("  ", clean(finding.why)))
    if finding.remedy:
        lines.append(wrapped("  To do: ", Remedy(finding.remedy)))
    return "\n".join(lines)


# Watching


PAUSE_SECONDS = 5.0
MOST_CHANGES = 12  # that stay on the screen


async def watch(
    diagnose: Callable[[Diagnosis | None], Awaitable[Diagnosis]],
    *,
    as_json: bool,
    details: bool = False,
) -> NoReturn:
    """Diagnose the cluster again and again, until Ctrl-C.

    A terminal shows the present findings. A pipe gets a line for each one that comes or goes.
    """
    on_screen = sys.stdout.isatty() and not as_json
    recent_changes: list[str] = []
    diagnosis = await diagnose(None)
    before = diagnosis.findings if on_screen else ()  # a screen shows all of them anyway
    while True:
        changes = [
            change_text(finding, event, diagnosis, as_json=as_json)
            for finding, event in changes_between(before, diagnosis.findings)
        ]
        if on_screen:
            recent_changes = [*recent_changes, *changes][-MOST_CHANGES:]
            click.clear()
            click.echo(diagnosis_text(diagnosis, details=details))
            click.echo("\n".join(["", "Changes:", *recent_changes]) if recent_changes else "")
        else:
            for change in changes:
                click.echo(change)
        before = diagnosis.findings
        await asyncio.sleep(PAUSE_SECONDS)
        diagnosis = await diagnose(diagnosis)


def changes_between(before: Iterable[Finding], now: Iterable[Finding]) -> list[tuple[Finding, str]]:
    """List the findings that have appeared, and then those that are gone, each with that word."""
    old = {identity(finding): finding for finding in before}
    new = {identity(finding): finding for finding in now}
    changes = [(finding, "appeared") for key, finding in new.items() if key not in old]
    return changes + [(finding, "gone") for key, finding in old.items() if key not in new]


def identity(finding: Finding) -> str:
    """Return a key that is the same for one finding in successive diagnoses.

    If the finding is about several members, their names do not count.
    """
    return finding.rule if " and " in finding.where else f"{finding.rule} {finding.where}"


def change_text(finding: Finding, event: str, diagnosis: Diagnosis, *, as_json: bool) -> str:
    """Return the line of `doctor --watch` for a finding that has appeared or is gone."""
    at = diagnosis.evidence.now
    if as_json:
        from etcdpilot.console.documents import finding_document, line

        return line({"at": at, "event": event, "finding": finding_document(finding)})
    words = f"{finding.severity.value} {finding.rule} {finding.subject}: {finding.what}"
    return f"{time_text(at, local=True)}  {event:<8}  {clean(words)}"


def block_texts(
    blocks: Sequence[MemberBlock],
    now: datetime,
    *,
    details: bool = False,
    above: str = "",
    is_explained: bool = False,
) -> Iterator[str]:
    """Yield a paragraph for each fault, or with `details` for each member.

    `above` has the findings on the same screen. A log that they quote whole is not repeated. If
    the fault `is_explained`, only the last warning is shown beside the errors, and the findings
    have said what matters of its files and options. So that the outage fits one screen, a block
    without a state or an error then also leaves its data and its changes to `details`.
    """
    for alike in [[each] for each in blocks] if details else alike_blocks(blocks):
        block = alike[0]
        if not details and all(len(x.text) > 20 and x.text in above for x in block.log.latest):
            block = replace(block, log=replace(block.log, latest=()))
        if is_explained and not details:
            block = replace(block, log=with_last_warning(block.log), files=(), options=())
            if block.process is None and all(line.is_warning for line in block.log.latest):
                block = replace(block, data=None, changes=())
        rows = rows_of(block, now, details=details)
        if rows:
            title = click.style(wrapped("", f"{title_of(alike)}:"), bold=True)
            yield "\n".join((title, *(wrapped(f"  {x.label:<8} ", x.text) for x in rows)))


def with_last_warning(log: LogExcerpt) -> LogExcerpt:
    """Drop all other warnings from the latest lines."""
    earlier = [line for line in log.latest if line.is_warning][:-1]
    return replace(log, latest=tuple(line for line in log.latest if line not in earlier))


# Words the steps for several members with one fault once. JSON has them for each member.


def once_for_all(advice: Remedy, names: Sequence[str], hosts: Collection[str]) -> Remedy:
    """Fold advice that takes each of these members through the same steps, on its own host.

    Only their edits of files may differ. Any other difference, such as a command with a member's
    name, may need its order, so that advice is returned as it is.
    """
    steps, count = steps_in(advice), len(names)
    if count < 2 or not steps or len(steps) % count:
        return advice
    own_edits = (each for each in advice.edits if isinstance(each, FileEdit | AccessEdit))
    edits = steps_in(Remedy(*(each.wording for each in own_edits)))
    each_has = len(steps) // count
    folded: list[Remedy] = []
    for number in range(each_has):
        variants = steps[number::each_has]
        general = [on_its_host(each, hosts) for each in variants]
        if all(each == general[0] for each in general):
            folded.append(general[0])
        elif all(each in edits for each in variants):
            folded += variants
        else:
            return advice
    if len(folded) == len(steps):
        return advice
    return Remedy(f"For each of {listed(names)}:", *folded, edits=advice.edits)


def steps_in(advice: Remedy) -> list[Remedy]:
    """Split advice into its sentences, each with the commands or lines that stand below it."""
    steps: list[list[tuple[Part, ...]]] = []
    for line in filter(None, advice.lines()):
        is_below = isinstance(line[0], str) and line[0].startswith(INDENT)
        if not (is_below and steps):
            steps.append([])
        steps[-1].append(line)
    return [Remedy(*lines) for lines in steps]


def on_its_host(step: Remedy, hosts: Collection[str]) -> Remedy:
    """Put "its host" in place of the host that a step names."""
    names = "|".join(re.escape(host) for host in hosts if host)
    if not names:
        return step
    host = re.compile(rf"\b([Oo]n) (?:{names})(?=[,:]|\.?$|\.? )")
    return step.reworded(lambda text: host.sub(r"\1 its host", text))
