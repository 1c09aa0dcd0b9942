"""`explain`: explains the codes in messages."""

from __future__ import annotations

import json

import click

from etcdpilot.console.completion import complete_codes
from etcdpilot.console.invocation import OUTPUT, Invocation, shared


@click.command()
@click.argument("code", required=False, shell_complete=complete_codes)
@shared(OUTPUT)
def explain(call: Invocation, code: str | None) -> None:
    """Explain a code in a message: what it means, why it matters and what to do. Without CODE, list
    all codes."""

    from etcdpilot.console import explanations
    from etcdpilot.model.codes.codes import EXPLANATIONS

    if code is None:
        found = {name: explanations.explanation_document(name) for name in EXPLANATIONS}
        click.echo(json.dumps(found, indent=2) if call.wants_json else explanations.list_text())
        return
    name = explanations.find_code(code)
    if call.wants_json:
        click.echo(json.dumps({"code": name, **explanations.explanation_document(name)}, indent=2))
    else:
        click.echo(explanations.explanation_text(name))
