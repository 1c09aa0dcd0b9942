"""The report of `doctor` as a file to attach to a ticket: HTML or Markdown, complete in itself.

It names members, addresses, versions and sizes. It has no keys, values, passwords or certificates.
"""

import re
from html import escape
from pathlib import Path

from etcdpilot import __version__
from etcdpilot.console.findings.diagnosis_output import QUESTIONS, answer_text, answers_of, counted
from etcdpilot.console.findings.status_output import quorum_text
from etcdpilot.console.shown_advice import shown
from etcdpilot.console.text import clean
from etcdpilot.diagnosing.cluster_state import CLUSTER, standing
from etcdpilot.diagnosing.summary.evidence_blocks import member_blocks
from etcdpilot.files.atomic_writes import write_private
from etcdpilot.model.advice import Advice, Command, Part, Remedy
from etcdpilot.model.findings import Finding
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.evidence import ClusterEvidence, MemberEvidence
from etcdpilot.model.reports.member_blocks import block_lines
from etcdpilot.model.units import size, time_text

HEADS = ("Member", "State", "Version", "Database", "In use", "Revision", "Client URL")
STYLE = """
:root { color-scheme: light dark; --line: #8884; --soft: #8881; }
body { font: 16px/1.5 system-ui, sans-serif; max-width: 60rem; margin: 2rem auto; padding: 0 1rem; }
h1 { font-size: 1.5rem; margin-bottom: 0; }
h2 { font-size: 1.15rem; margin-top: 2rem; }
table { border-collapse: collapse; width: 100%; font-size: .9rem; display: block; overflow-x: auto; }
th, td { text-align: left; padding: .35rem .7rem .35rem 0; border-bottom: 1px solid var(--line); white-space: nowrap; }
section { border-left: .3rem solid var(--line); background: var(--soft); padding: .6rem 1rem; margin: 1rem 0; }
section p { margin: .35rem 0; }
.critical, .error { border-color: #c62828; }
.warning { border-color: #e69500; }
.label { font-weight: 600; }
.code, footer { opacity: .7; font-size: .85rem; }
code { background: var(--soft); padding: .1rem .3rem; overflow-wrap: anywhere; }
pre { margin: .35rem 0; overflow-x: auto; }
"""


def write_report(diagnosis: Diagnosis, path: Path) -> None:
    """Write HTML or Markdown, depending on the file's extension."""
    text = html_report(diagnosis) if path.suffix == ".html" else markdown_report(diagnosis)
    write_private(path, text.encode(), mode=0o644)


def markdown_report(diagnosis: Diagnosis) -> str:
    """Return a diagnosis as Markdown: the verdict, the findings, the members and the gaps."""
    evidence = diagnosis.evidence
    parts = [f"# {title(evidence)}", f"{counted(diagnosis)}; {quorum_text(diagnosis.quorum)}"]
    parts.append("\n".join(f"- {each}" for each in answer_lines(diagnosis)))
    for finding in diagnosis.findings:
        parts.append(f"## {heading(finding)}")
        parts += [text for text in (finding.what, finding.why) if text]
        if advice := diagnosis.advice_for(finding, label=""):
            parts.append(f"**What to do:** {shown(advice)}")
    for block in evidence_blocks(evidence):
        parts.append("\n".join(f"    {line}" for line in block))
    rows = [HEADS, ("---",) * len(HEADS)]
    rows += [member_cells(member, evidence) for member in evidence.members]
    parts += ["## Members", "\n".join(f"| {' | '.join(row)} |" for row in rows)]
    if diagnosis.unchecked:
        parts += ["## Not checked", "\n".join(f"- {shown(each)}" for each in diagnosis.unchecked)]
    parts.append(f"---\n\n{origin(evidence)}")
    return without_links(clean("\n\n".join(parts))) + "\n"


def answer_lines(diagnosis: Diagnosis) -> list[str]:
    """Return each of the five questions of health with its answer, as one line."""
    answers = answers_of(diagnosis).answers
    return [f"{QUESTIONS[question]} {answer_text(each)}" for question, each in answers.items()]


def without_links(text: str) -> str:
    """Disable HTML and links in Markdown.

    Parts of the text come from members and hosts, and a ticket must not load pictures or show links
    from there.
    """
    return text.replace("<", "&lt;").replace("](", "] (")


def html_report(diagnosis: Diagnosis) -> str:
    """Return a diagnosis as one page of HTML that loads nothing else."""
    evidence = diagnosis.evidence
    head = "".join(f"<th>{each}</th>" for each in HEADS)
    rows = "".join(html_row(member_cells(member, evidence)) for member in evidence.members)
    answers = "".join(f"<li>{escape(each)}</li>" for each in answer_lines(diagnosis))
    parts = [
        f"<h1>{escape(clean(title(evidence)))}</h1>",
        f"<p>{escape(counted(diagnosis))}; {escape(quorum_text(diagnosis.quorum))}</p>",
        f"<ul>{answers}</ul>",
        *(html_finding(each, diagnosis.advice_for(each, label="")) for each in diagnosis.findings),
        *(html_block(each) for each in evidence_blocks(evidence)),
        "<h2>Members</h2>",
        f"<table><tr>{head}</tr>{rows}</table>",
    ]
    if diagnosis.unchecked:
        listed = "".join(f"<li>{marked_up(each)}</li>" for each in diagnosis.unchecked)
        parts.append(f"<h2>Not checked</h2><ul>{listed}</ul>")
    parts.append(f"<footer><p>{escape(origin(evidence))}</p></footer>")
    body = "\n".join(parts)
    return (
        '<!doctype html>\n<html lang="en">\n<meta charset="utf-8">\n'
        '<meta name="viewport" content="width=device-width">\n'
        f"<title>{escape(clean(title(evidence)))}</title>\n<style>{STYLE}</style>\n<body>\n{body}\n</body>\n</html>\n"
    )


def evidence_blocks(evidence: ClusterEvidence) -> list[list[str]]:
    """Return the lines of each block of evidence, with times that stay true in a ticket."""
    return [lines for block in member_blocks(evidence) if (lines := block_lines(block, None))]


def html_block(lines: list[str]) -> str:
    text = "\n".join(lines)
    return f"<pre>{escape(text)}</pre>"


def html_row(cells: tuple[str, ...]) -> str:
    return "<tr>" + "".join(f"<td>{escape(clean(cell))}</td>" for cell in cells) + "</tr>"


def html_finding(finding: Finding, advice: Advice) -> str:
    """Return a finding as a section of HTML, whose class is its severity."""
    severity = finding.severity.value
    paragraphs = [finding.what, finding.why]
    text = "".join(f"<p>{marked_up(each)}</p>" for each in paragraphs if each)
    remedy = f"<p><b>What to do:</b> {marked_up(advice)}</p>" if advice else ""
    where = escape(clean(finding.where))
    return (
        f'<section class="{severity}"><p><span class="label">{severity.capitalize()}: {where}</span> '
        f'<span class="code">{finding.rule}</span></p>{text}{remedy}</section>'
    )


def marked_up(advice: Advice) -> str:
    """Return advice as escaped HTML, with commands and text in backticks as code."""

    def html(part: Part) -> str:
        """Escape one part of a line, and mark it as code if it is a command or in backticks."""
        if isinstance(part, Command):
            return f"<code>{escape(shown(part))}</code>"
        return re.sub(r"`([^`]+)`", r"<code>\1</code>", escape(clean(part)))

    lines = ("".join(map(html, line)) for line in Remedy(advice).lines())
    return "\n".join(
        f"<pre>{line.strip()}</pre>" if line.startswith(" ") else line for line in lines
    )


def title(evidence: ClusterEvidence) -> str:
    """Return the title of the report, which names the cluster."""
    return f"etcd cluster {evidence.name}"


def heading(finding: Finding) -> str:
    """Return the heading of a finding: its severity, place and code."""
    return f"{finding.severity.value.capitalize()}: {finding.where} ({finding.rule})"


def origin(evidence: ClusterEvidence) -> str:
    """Say which release of etcdpilot has made the report, and when."""
    return f"Made by etcdpilot doctor {__version__} on {time_text(evidence.now)}."


def member_cells(member: MemberEvidence, evidence: ClusterEvidence) -> tuple[str, ...]:
    """Return the row of a member for the table, in the order of HEADS."""
    if not isinstance(member.status, Known):
        return (member.name, standing(member, evidence).word, "", "", "", "", member.url)
    status = member.status.value
    state = "leader" if status.is_leader else standing(member, evidence).word
    if member.entry is None and not member.is_indirect:
        state = f"not a member of this {CLUSTER}"
    return (
        member.name,
        state,
        status.version,
        size(status.db_size),
        size(status.db_size_in_use),
        str(status.revision),
        member.url,
    )
