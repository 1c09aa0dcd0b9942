"""Gives the user the JSON of all that a command prints as text.

A command changes the world, so it cannot run once for each format. It prints text, and each value
that it shows also passes through the function that `-o json` uses for it.
"""

import json
from copy import replace
from dataclasses import dataclass, field

from etcdpilot.cli import up
from etcdpilot.console import documents, error_output, shown_advice, text
from etcdpilot.console.changing import plan_output
from etcdpilot.console.findings import diagnosis_output, status_output
from etcdpilot.console.repair import repair_summary
from etcdpilot.console.repair import terminal as repair_terminal
from etcdpilot.console.results import backup_output, external_member_output, maintenance_output
from etcdpilot.console.selecting.invocation import Invocation
from etcdpilot.model import advice as advice_model
from etcdpilot.model.advice import Remedy
from etcdpilot.model.advice_json import remedy_fields
from etcdpilot.model.next_step import next_action
from etcdpilot.model.reports import diagnosis as diagnosis_model


@dataclass
class Documents:
    """`problems`: errors, refusals and findings. `advice`: these, and all other texts with
    commands, from the first sign of trouble on."""

    problems: list = field(default_factory=list)
    events: list = field(default_factory=list)
    results: list = field(default_factory=list)
    advice: list = field(default_factory=list)
    has_trouble: bool = False
    steps: list = field(default_factory=list)  # the next step, if one is shown
    recipes: list = field(default_factory=list)  # in whose place the text advises `repair`

    def add(self, kind, document):
        is_trouble = kind in ("problems", "recipes") or document.get("healthy") is False
        if is_trouble and not self.has_trouble:
            self.has_trouble = True
            self.advice.clear()
        getattr(self, kind).append(document)
        if kind in ("problems", "recipes"):
            self.advice.append(document)
        if kind == "steps":
            self.advice.insert(0, document)
        elif "exit_code" in document and document.get("next_step"):
            self.add("steps", document["next_step"])


def error_document(error, call=None):
    return error_output.document(error, shown_advice.selection(call))


def finding_document(finding, **_):
    return documents.finding_document(finding)


def worst_finding(shown):
    if not shown.worst or shown.undiagnosed:
        return None
    step = shown.next_step
    remedy = Remedy(next_action(step), edits=step.remedy.edits) if step else shown.worst.remedy
    return documents.finding_document(replace(shown.worst, remedy=remedy))


def cluster_document(shown, **_):
    return documents.status_document(shown)["cluster"]


def task_document(result):
    troubles = [
        maintenance_output.trouble_document(x) for x in result.troubles if x.severity.is_bad
    ]
    return {"task": result.task.value, "needs_person": troubles}


def result_document(_call, document, _text):
    return document


def event_document(_printer, event):
    return json.loads(documents.event_line(event))


def moves_document(repaired, _ending):
    return {"moves": [repair_summary.move_document(each) for each in repaired.moves]}


def command_document(command):
    return remedy_fields(Remedy(command), shown_advice.selection())


def recipe_document(recipe):
    """Only JSON has these commands. Scripts run them, so the user does too."""
    return advice_document(recipe, shown_advice.selection())


def advice_document(shown, selection, **_):
    return isinstance(shown, Remedy) and shown.commands and remedy_fields(shown, selection)


# The owner and name of a function that shows a value, the field of `Documents`, and the JSON.
PRINTERS = (
    (error_output, "show", "problems", error_document),
    (plan_output, "refusal_lines", "problems", documents.refusal_document),
    (diagnosis_output, "finding_text", "problems", finding_document),
    (repair_terminal, "finding_text", "problems", documents.finding_document),
    (repair_summary, "report_text", "results", moves_document),
    (diagnosis_output, "next_step_text", "steps", documents.next_step_document),
    (status_output, "findings_text", "problems", worst_finding),
    (diagnosis_model, "notes_in", "recipes", recipe_document),
    (plan_output.ProgressPrinter, "show", "events", event_document),
    (external_member_output, "start_text", "events", external_member_output.start_document),
    (backup_output, "saved_text", "results", backup_output.saved_document),
    (status_output, "summary", "results", cluster_document),
    (Invocation, "print_result", "results", result_document),
    (maintenance_output, "result_text", "results", task_document),
    (up, "as_called", "advice", command_document),
)


def record_documents(patch, stage):
    """Let each printer hand its document to the running command."""

    def recording(printer, kind, to_document):
        def print_and_record(*given, **named):
            printed = printer(*given, **named)
            if document := to_document(*given, **named):
                stage.world.controller.record(kind, json.loads(documents.line(document)))
            return printed

        return print_and_record

    def rendered(*given, **named):
        """Look the function up at each call, because a test may put a defect in its place."""
        return advice_model.rendered(*given, **named)

    for module in (shown_advice, text):
        patch.setattr(module, "rendered", recording(rendered, "advice", advice_document))
    for owner, name, kind, to_document in PRINTERS:
        patch.setattr(owner, name, recording(getattr(owner, name), kind, to_document))


def code_of(problem):
    return problem.get("code") or problem.get("rule")


def facts_of(problem):
    return problem.get("facts", {})
