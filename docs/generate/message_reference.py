"""Writes the page that says what etcd's messages and our codes mean. `explain` has the advice."""

from __future__ import annotations

import re

from docs.generate.markdown import anchor, code, escape, table
from etcdpilot.catalog.lookup import CatalogEntry, MessageKind, entries
from etcdpilot.diagnosing.failed_starts.start_findings import CODE_OF
from etcdpilot.model.codes.codes import EXPLANATIONS, FINDINGS, PROMISES, Explanation
from etcdpilot.model.codes.diagnosis_codes import DIAGNOSES
from etcdpilot.model.codes.lint_codes import LINT_FINDINGS
from etcdpilot.model.codes.refusal_codes import REFUSALS
from etcdpilot.model.reports.starts import StartFault

INTRODUCTION = """\
# Error messages and codes

This page says what the error messages of etcd mean, and the codes in etcdpilot's own messages, such as `TLS-003` or `[I2]`.
**To see what to do, pass the message or the code to `explain`.** That needs no cluster, only an
[installed](../start/installation.md) etcdpilot:

```text
etcdpilot explain 'etcdserver: mvcc: database space exceeded'
etcdpilot explain TLS-003
```

In an outage, [start with `doctor`](../recover/outage.md). [`repair`](../recover/repair.md) cures the common faults, such as
[a full database](../recover/repair.md#the-database-is-full).

The tables have one wording of each message. `…` stands for any text, and "it" is the member that logs the message.
`explain` knows the wordings of etcd 3.4 to 3.7, and also the internal and the harmless messages."""


def codes_page() -> str:
    failures = [(*message_row(each), failure_code(each)) for each in listed(MessageKind.FAILURE)]
    warnings = [message_row(each) for each in listed(MessageKind.WARNING)]
    client_errors = [message_row(each) for each in listed(MessageKind.CLIENT)]
    parts = [
        INTRODUCTION,
        "## Messages of a member that does not work",
        "Where a row has a code, `doctor` reports it for a member that fails with this message.",
        table(("Message", "Reason", "Code"), failures),
        "## Warnings in etcd's log",
        table(("Message", "Reason"), warnings),
        "## Errors of clients",
        table(("Message", "Reason"), client_errors),
        "## Codes for members, data and hosts",
        *code_sections(DIAGNOSES),
        "## Codes for certificates and DNS",
        *code_sections(FINDINGS),
        "## Codes for files written by hand",
        *code_sections(LINT_FINDINGS),
        "## Codes for changes that were refused",
        "Each title is a rule. etcdpilot refused a change because it would have broken this rule.",
        *code_sections({name: each for name, each in PROMISES.items() if each.todo}),
        "## Codes for other refusals",
        "With `-o json`, every refusal has a `code`: one of those above, or one of these.",
        *code_sections(REFUSALS),
    ]
    return "\n\n".join(parts) + "\n"


def listed(kind: MessageKind) -> list[CatalogEntry]:
    return [each for each in entries().values() if each.kind is kind and each.ranked_phrases]


def wording_of(entry: CatalogEntry) -> str:
    return re.sub(r"\{…?\}", "…", entry.ranked_phrases[0][1]).strip("$: ")


def message_row(entry: CatalogEntry) -> tuple[str, str]:
    meaning = entry.meaning.format("…", "…")
    if meaning == "…":
        meaning = "the message itself has the reason"
    return code(wording_of(entry)), escape(meaning)


def failure_code(entry: CatalogEntry) -> str:
    """Link to the code, unless that says no more than that the member fails."""
    fault = StartFault[entry.fault]
    if fault in (StartFault.OTHER, StartFault.UNKNOWN):
        return ""
    name = CODE_OF[fault]
    return f"[{name}](#{anchor(code_title(name))})"


def code_title(name: str) -> str:
    return f"{name}: {escape(EXPLANATIONS[name].title)}"


def code_sections(explanations: dict[str, Explanation]) -> list[str]:
    parts = []
    for name, each in explanations.items():
        parts += [f"### {code_title(name)}", escape(f"{each.meaning} {each.matters}")]
        if each.details:
            parts.append("\n".join(f"- {escape(detail)}" for detail in each.details))
    return parts
