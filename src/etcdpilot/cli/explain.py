"""`explain`: explains codes, messages of etcd and logs."""

import os
import re

import click

from etcdpilot.catalog.log_summary import LogSummary
from etcdpilot.console.selecting.invocation import OUTPUT, Invocation, shared
from etcdpilot.console.selecting.tab_completion import complete_codes
from etcdpilot.files.log_files import read_log
from etcdpilot.model.codes.codes import EXPLANATIONS

CODE = re.compile(r"\[?[A-Za-z]+-?\d+\]?")
PATH = re.compile(r"-|[^\s:=]*[./][^\s:]*|[^:\n]*\.(?:log|txt|gz)")


class MessageCommand(click.Command):
    ignore_unknown_options = True  # a message may begin with one


@click.command(cls=MessageCommand)
@click.argument(
    "code", metavar="[CODE|MESSAGE|FILE]", required=False, shell_complete=complete_codes
)
@shared(OUTPUT)
def explain(call: Invocation, code: str | None) -> None:
    """Explain a code such as TLS-003, a message of etcd or its clients, or a log. Without an
    argument, list all codes.

    FILE is a log of etcd, Kubernetes, k3s, Talos, Patroni or another client, and - is standard
    input. It may be compressed with gzip, and have up to 1 GiB of text. Causes come first. The exit
    code is 1 if an error or a warning is unknown."""
    if code and (not CODE.fullmatch(code) or os.path.lexists(code)):
        explain_messages(call, code)
        return

    from etcdpilot.console.findings import explanations

    if code is None:
        found = {name: explanations.explanation_document(name) for name in EXPLANATIONS}
        call.print_report(found, explanations.list_text())
        return
    name = explanations.find_code(code)
    document = {"code": name, **explanations.explanation_document(name)}
    call.print_report(document, explanations.explanation_text(name))


def explain_messages(call: Invocation, text: str) -> None:
    from etcdpilot.console.findings.explanations import find_code, show_summary

    if os.path.lexists(text) or PATH.fullmatch(text):
        summary = LogSummary(read_log(text))
    else:
        lines = text.strip().splitlines()
        summary = LogSummary(lines, is_message=len(lines) == 1)
        if len(text.split()) <= 1 and all(x.entry.id == "unknown" for x in summary.ordered()):
            find_code(text)  # refuses the word as a mistyped code
    if not show_summary(summary, as_json=call.wants_json):
        raise SystemExit(1)
