"""Shows plans, and their steps while they are carried out."""

import os
import re
import sys
import time
from collections.abc import Iterable, Iterator
from copy import replace
from pathlib import Path

import click

from etcdpilot.console.error_output import add_next_step, wants_json
from etcdpilot.console.findings.status_output import quorum_text
from etcdpilot.console.shown_advice import as_called
from etcdpilot.console.text import clean, indented, marked, more_about, terminal_width, wrapped
from etcdpilot.libs.countdown import time_left
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.etcd.etcd_option_table import Option, OptionKind
from etcdpilot.model.etcd.v2_api import ENABLE_V2
from etcdpilot.model.next_step import ending_with_repair, first_repair
from etcdpilot.model.plans import events
from etcdpilot.model.plans.plans import FileChange, Plan, Refusal
from etcdpilot.model.reports.progress import report
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.state.member_state import described
from etcdpilot.model.state.membership import Quorum
from etcdpilot.model.state.restore_record import DEFAULT_QUOTA
from etcdpilot.model.steps.step_facts import Trait
from etcdpilot.model.steps.steps import FreeHosts, Step, WriteFiles
from etcdpilot.model.units import plural, size


def plan_text(plan: Plan, *, details: bool = False) -> str:
    """Word a plan: its warnings, its steps with the quorum where it changes, its loss and refusals.

    `details` adds every reason, and what changes in every file.
    """
    lines = warning_lines(plan)
    if plan.changes_nothing:
        return "\n".join([*lines, nothing_text(plan)])
    lines.append(wrapped("", plan_heading(plan)))
    lines += [f"  {each}" for each in option_changes(plan.changes)]
    lines += step_lines(plan, details=details)
    if details:
        for change in plan.changes:
            lines += change_lines(change)
    elif hidden := sum(change.what != "new" for change in plan.changes):
        lines.append(f"  To see what changes in {plural(hidden, 'file')}, add --diff.")
    if plan.loss is not None:  # last, so that it stands directly above the question
        from etcdpilot.console.loss_output import loss_text

        if loss := loss_text(plan.loss):
            lines += ["", loss]
    return "\n".join([*lines, *refusals_lines(plan.refusals)])


def plan_heading(plan: Plan) -> str:
    """Name the cluster, the number of steps, and the present quorum if the members were asked."""
    if plan.retention and not plan.steps:
        return f"{plan.cluster}: only the retention of backups changes"
    steps = plural(len(plan.steps), "step") if plan.steps else "nothing can be changed yet"
    heading, quorum = f"{plan.cluster}: {steps}", quorum_text(plan.start.quorum)
    if plan.start.states:
        return f"{heading}    now {quorum}"
    cluster_exists = any(
        isinstance(each.step, FreeHosts) or Trait.PAUSES_MEMBER in each.step.traits
        for each in plan.steps
    )
    is_on_files = plan.steps and not any(each.leaves.states for each in plan.steps)
    return heading if cluster_exists or is_on_files else f"{heading}    {quorum}"


def nothing_text(plan: Plan) -> str:
    """Say why a plan has no steps: the cluster matches its file, or no step is possible now."""
    if not (unusable := plan.start.unusable):
        return f"Nothing to do: {plan.cluster} matches its cluster file."
    return f"No step is possible now: {clean(described(unusable))}."


def refusals_lines(refusals: tuple[Refusal, ...]) -> Iterator[str]:
    """Yield the lines of all refusals, and then where their codes are explained."""
    for refusal in refusals:
        yield from refusal_lines(refusal)
    if codes := sorted({refusal.invariant for refusal in refusals if refusal.invariant}):
        yield more_about(codes)


def step_lines(plan: Plan, *, details: bool) -> Iterator[str]:
    """Yield a numbered line for each step, and below it the quorum if the step changes it."""
    reasons = list(shown_reasons(plan))
    before = plan.start.quorum
    for number, (each, reason) in enumerate(zip(plan.steps, reasons, strict=True), 1):
        short = f"{each.step.title}, because {reason}" if reason else each.step.title
        yield wrapped(f"{number:>3}. ", clean(str(each.step) if details else short))
        after = each.leaves.quorum
        forecast = forecast_text(before, after)
        if details and each.leaves != each.relies_on:
            yield f"     {clean(str(each.leaves))}    {forecast}"
        elif after != before:
            yield f"     → {forecast}"
        before = after


def forecast_text(before: Quorum, after: Quorum) -> str:
    """Word the quorum that a step will leave.

    A plan does not count on voters that have no leader now. But they can elect one with the
    members that the step starts, so "no quorum" would be a wrong forecast.
    """
    running = after.answering + after.leaderless
    starts_voters = after.answering > before.answering
    if starts_voters and running >= after.needed and not after.holds:
        return f"{running} of {after.voters} voters up, enough to elect a leader"
    return quorum_text(after)


def shown_reasons(plan: Plan) -> Iterator[str]:
    """Yield the reason to print for each step, or "" if it is obvious or was given before.

    Files are written for a later step, which shows the reason. Only certificates have their own.
    """
    others = {each.step.reason for each in plan.steps if not isinstance(each.step, WriteFiles)}
    given: set[str] = set()
    for each in plan.steps:
        reason = each.step.reason
        is_obvious = isinstance(each.step, WriteFiles) and (reason in others or not each.step.signs)
        if reason in given or is_obvious or not plan.start.states:
            yield ""
        else:
            given.add(reason)
            yield reason


def option_changes(changes: tuple[FileChange, ...]) -> list[str]:
    """List the changed options of etcd, as in "quota-backend-bytes: 2 GiB → 4 GiB".

    A change that only some members get names them.
    """
    members_by_change: dict[str, list[str]] = {}
    for change in changes:
        for text in changed_options_in(change.diff):
            members_by_change.setdefault(text, []).append(change.member)
    all_members = {change.member for change in changes if change.diff}
    return [
        text if set(members) == all_members else f"{text} ({listed(tuple(members))})"
        for text, members in members_by_change.items()
    ]


def changed_options_in(diff: str) -> Iterator[str]:
    """Yield the old and new value of each option in a file's diff that is the user's to choose."""
    from etcdpilot.model.etcd.etcd_options import option

    values_by_name: dict[str, dict[str, str]] = {}
    for line in diff.splitlines()[2:]:
        if match := OPTION_LINE.match(line):
            name = (match["flag"] or match["variable"].replace("_", "-")).lower()
            values_by_name.setdefault(name, {})[match["sign"]] = match["value"].strip("'\"")
    for name, values in values_by_name.items():
        known, old, new = option(name), values.get("-"), values.get("+")
        if known is not None and not (known.owned or known.bootstrap) and old != new:
            yield f"{name}: {change_of_value(known, old, new)}"


def change_of_value(known: Option, old: str | None, new: str | None) -> str:
    """Word two values of an option so that they differ. None stands for an option that is not set.

    A value can be the default, and two sizes can be rounded to the same text.
    """
    before, after = option_value(known, old), option_value(known, new)
    if before == after:
        before, after = ("not set" if each is None else clean(each) or '""' for each in (old, new))
    return f"{before} → {after}"


OPTION_LINE = re.compile(
    r"(?P<sign>[-+]) *'?(?:--(?P<flag>[\w-]+)|ETCD_(?P<variable>\w+))=(?P<value>.*?) *\\?$"
)


def option_value(known: Option, value: str | None) -> str:
    """Word a value of an option of etcd with its unit. None stands for its default."""
    if value is None and known.name != ENABLE_V2:  # its default depends on the release
        value = known.default
    if value is None:
        return "default"
    if known.name == "quota-backend-bytes" and value == "0":
        value = str(DEFAULT_QUOTA)
    match known.kind:
        case OptionKind.BYTES if value.isdigit():
            return size(int(value)).replace(".0 ", " ")
        case OptionKind.MILLISECONDS if value.isdigit():
            return f"{value} ms"
        case _:
            return clean(value) or "none"


def warning_lines(plan: Plan) -> list[str]:
    """Return the warnings of a plan, each after an exclamation mark."""
    return [wrapped("! ", Remedy(warning)) for warning in plan.warnings]


def agreement_text(plan: Plan, *, details: bool) -> str:
    """Word a plan for the question whether to carry it out.

    Of a refused plan, only the further refusals are shown: the error that follows has the first.
    """
    if plan.refusals:
        return "\n".join(refusals_lines(without_repairs(plan.refusals[1:])))
    return plan_text(plan, details=details)


def advised_refusals(plan: Plan) -> tuple[Refusal, ...]:
    """Return the refusals of a refused plan, with the next step in the first."""
    first, *others = plan.refusals
    error = first.error
    if context := click.get_current_context(silent=True):
        add_next_step(error, context.obj)
    if error.next_step is None:
        return plan.refusals
    remedy = error.advice if wants_json() else ending_with_repair(error.advice, error.next_step)
    return (replace(first, remedy=remedy), *without_repairs(others))


def without_repairs(refusals: Iterable[Refusal]) -> tuple[Refusal, ...]:
    """Remove the remedies that name a repair, because the first refusal has the next step."""
    return tuple(
        replace(refusal, remedy="") if first_repair(refusal.remedy) else refusal
        for refusal in refusals
    )


def change_lines(change: FileChange) -> list[str]:
    """Return the diff of one file below its name. A new file has none: its step names it."""
    if change.what == "new":
        return []
    return [
        f"  {change.member} {clean(change.path)}: {clean(change.what)}",
        *map(diff_line, change.diff.splitlines()[2:]),
    ]


def diff_line(line: str) -> str:
    """Indent a line of a diff, and colour it if it is added, removed or a heading."""
    colour = {"+": "green", "-": "red", "@": "cyan"}.get(line[:1])
    return "    " + (click.style(clean(line), fg=colour) if colour else clean(line))


def refusal_lines(refusal: Refusal) -> list[str]:
    """Word one refusal: what is refused with its promise, why, and what to do instead."""
    number = f" [{refusal.invariant}]" if refusal.invariant else ""
    return [
        click.style(wrapped("✗ ", clean(refusal.what) + number), fg="red"),
        *indented("  ", Remedy(refusal.why, refusal.remedy)),
    ]


def first_commands(wanted: ClusterSpec) -> str:
    """Suggest the first commands to type after a new cluster has started."""
    client = as_called(Command("pki client NAME --out DIR"))
    shell = f'eval "$({as_called(Command("env"))})"'
    lines = {
        as_called(Command("kv put hello world")): "write a key",
        as_called(Command("doctor")): "check the cluster",
        shell: "set up this shell for etcdctl",
        client: "certificate for your own client",
    }
    if wanted.abilities.is_created_by_up:
        lines[as_called(Command("down"))] = "stop it; the data stays"
    else:
        lines[as_called(Command("upkeep install"))] = (
            "renew certificates and take backups automatically"
        )
    if not wanted.issues_certificates:
        del lines[client]
    if wanted.pods is not None:  # only pods know the names of the members
        del lines[shell]
    width = max(map(len, lines))
    if 8 + width + max(map(len, lines.values())) > terminal_width():
        pairs = (f"  {what}:\n    {line}" for line, what in lines.items())
        return "\n".join(["", *pairs])
    return "\n".join(
        ["", "Try:", *(f"    {line:{width}}    {what}" for line, what in lines.items())]
    )


def built_text(wanted: ClusterSpec, state: Path | str) -> str:
    """Return the text after the first `apply`: what to type next, and to copy the CA keys."""
    lines = [first_commands(wanted)]
    signers = wanted.tls.issuer.signers
    if wanted.issues_certificates and not (signers and all(each.command for each in signers)):
        lines += [
            "",
            wrapped("", "Keep a copy of this cluster's CA keys on another machine."),
            wrapped("", "Without them, no member can be added and no certificate renewed."),
            f"They are in {clean(str(state))}. To export them:",
            f"    {as_called(Command('state export FILE'))}",
        ]
    return "\n".join(lines)


CLIENTS_NEED_URLS = Remedy(
    "\nGive the new client URLs to the clients that use this cluster. To print them:",
    Command("env"),
    Command("env --for kube-apiserver", remark="(or another client)"),
    "etcdpilot can also update these clients: list them under `consumers` in the cluster file.",
)


# Without a terminal, a step that waits prints a line after this many seconds. The second number
# applies if the line would be the same as before.
ANOTHER_SECONDS, SAME_AGAIN_SECONDS = 5.0, 30.0
NOTICEABLE_SECONDS = 0.1


class ProgressPrinter:
    """Prints a line for each step that ends.

    While a step waits, a terminal shows the reason in its last line. Other output gets a line now
    and then.
    """

    def __init__(self) -> None:
        self.total = 0
        self.terminal = sys.stdout.isatty() and os.environ.get("TERM") != "dumb"
        self.last_wait = 0.0
        self.waited_on = ""

    def show(self, event: events.Event) -> None:
        """Print what an event of the running plan means, after removing any progress bars."""
        report(None)
        match event:
            case events.Planned(steps):
                if self.total:
                    self.show_new_plan()
                self.total = steps
            case events.Started(number, step):
                if self.terminal:
                    self.in_place(self.name_of(number, step))
            case events.Waiting(_, _, on):
                self.wait(on)
            case events.Done(number, step, _, problem) if problem:
                self.line(marked(False, f"{self.name_of(number, step)}: {clean(problem)}"))
            case events.Done(number, step, seconds):
                self.show_done(number, step, seconds)
            case events.Failed(number, step, why, needs_new_plan):
                self.line(marked(False, self.name_of(number, step)))
                if needs_new_plan:
                    click.echo(clean(f"  {why}"))
            case events.PlanBecameStale(number, step, relied_on, observed):
                self.line(marked(False, self.name_of(number, step)))
                click.echo(
                    clean(
                        "  The cluster has changed since the plan was made:\n"
                        f"    expected  {relied_on}\n    found     {observed}"
                    )
                )

    def show_new_plan(self) -> None:
        """Say that the steps which follow belong to another plan."""
        self.line("  Continuing with a new plan:")

    def show_done(self, number: int, step: Step, seconds: float) -> None:
        """Print a tick for a step that has succeeded, with its duration if that is noticeable."""
        took = f"  {seconds:.1f} s" if seconds >= NOTICEABLE_SECONDS else ""
        self.line(marked(True, self.name_of(number, step) + took))

    def name_of(self, number: int, step: Step) -> str:
        """Return the title of a step after its place in the plan, as in "[2/6] start etcd-1".

        A step that follows the agreed ones, such as noting the ID of a new member, has no number.
        """
        place = f"[{number}/{self.total}] " if number <= self.total else ""
        return f"{place}{clean(step.title)}"

    def line(self, text: str) -> None:
        """Print a line that stays, in place of a terminal's status line."""
        click.echo(f"\r\x1b[K{text}" if self.terminal else text)

    def in_place(self, text: str, end: str = "") -> None:
        """Overwrite a terminal's last line with a status. It is cut to fit before `end`."""
        width = terminal_width() - 1 - len(end)
        click.echo("\r\x1b[K" + f"… {text}"[:width] + end, nl=False)

    def wait(self, on: str) -> None:
        """Say what the running step waits for: at once on a terminal, elsewhere now and then."""
        if self.terminal:
            self.in_place(clean(on), time_left())
        elif time.monotonic() - self.last_wait > (
            SAME_AGAIN_SECONDS if on == self.waited_on else ANOTHER_SECONDS
        ):
            self.last_wait, self.waited_on = time.monotonic(), on
            click.echo(f"… {clean(on)}{time_left()}")
