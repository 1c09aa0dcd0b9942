"""Shows plans and progress on the terminal, and asks before anything is changed."""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, ClassVar

import click

from etcdpilot.console import documents
from etcdpilot.console.changing import plan_output
from etcdpilot.console.changing.way_back_output import way_back_document, way_back_text
from etcdpilot.console.selecting.invocation import Format, wants_details
from etcdpilot.console.shown_advice import say
from etcdpilot.console.text import clean, wrapped
from etcdpilot.libs.prompts import ask_in_own_thread
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import ClusterFailed, Refused
from etcdpilot.model.plans.events import Event
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.reports.way_back import WayBack
from etcdpilot.model.sentences import listed
from etcdpilot.workflows.context.cluster import Cluster

if TYPE_CHECKING:
    from etcdpilot.workflows.change.change_interface import Change, ChangeOutcome
    from etcdpilot.workflows.context.cluster_context import ClusterContext

# Returns if the user agrees, and raises Refused otherwise.
Question = Callable[["ClusterContext", "Plan"], None]
WAYS_BACK = "etcdpilot.ways_back"  # in `Context.meta`: each text, and whether it is for stderr


@dataclass
class Terminal:
    """Is the dialog of a change on the command line: prints its plan and steps, and asks.

    `question` decides whether the user agrees to a plan.
    """

    is_asking: ClassVar[bool] = False
    question: Question
    format: Format = Format.TEXT
    nothing: str = ""  # printed instead of a plan without steps
    skip_empty: bool = False  # print no text at all for such a plan
    details: bool = field(default_factory=lambda: wants_details())
    progress: plan_output.ProgressPrinter = field(default_factory=plan_output.ProgressPrinter)

    def carry_out(
        self,
        cluster: Cluster,
        change: Change,
        show: Callable[[ChangeOutcome], None] = lambda outcome: None,
    ) -> ChangeOutcome:
        """Make a change with this dialog. `show` prints the outcome of each stage."""
        from etcdpilot.workflows.change.execute import execute  # it loads all planners

        return asyncio.run(execute(cluster, change, self, show))

    def show_plan(self, plan: Plan) -> None:
        """Print a plan as text or as a line of JSON, depending on the output format."""
        if self.skip_empty and plan.changes_nothing and self.format is Format.TEXT:
            return
        with ignoring_closed_output():
            if self.format is Format.EVENTS:
                click.echo(documents.line(documents.plan_document(plan)))
            elif self.format is Format.TEXT and (text := self.text_of(plan)):
                say(text)

    def text_of(self, plan: Plan) -> str:
        """Word a plan, or return the command's own text if the plan has no steps."""
        if plan.changes_nothing and self.nothing:
            return "\n".join([*plan_output.warning_lines(plan), self.nothing])
        return plan_output.agreement_text(plan, details=self.details)

    async def ask(self, context: ClusterContext, plan: Plan) -> None:
        """Return if the user agrees to the plan, and raise Refused otherwise."""
        await wait_for_answer(lambda: self.question(context, plan))

    def show_event(self, event: Event) -> None:
        """Print an event of the running plan as progress or as a line of JSON."""
        with ignoring_closed_output():
            if self.format is Format.EVENTS:
                click.echo(documents.event_line(event))
            elif self.format is Format.TEXT:
                self.progress.show(event)

    def show_way_back(self, ways: Sequence[WayBack]) -> None:
        """Keep the commands that bring back given-up writes for the end of the output.

        They are printed by `print_ways_back`, at the latest when the command ends or fails.
        """
        text = way_back_text(ways)
        if self.format is Format.EVENTS:
            entries = [way_back_document(each) for each in ways]
            text = documents.line({"event": "way-back", "way_back": entries})
        root = click.get_current_context().find_root()
        root.meta.setdefault(WAYS_BACK, []).append((text, self.format is Format.NOTHING))
        root.call_on_close(partial(print_ways_back, root))

    def conclude(self, unhealthy: ClusterFailed | None) -> None:
        """End a stage of the change, and remember the error if it has left the cluster unhealthy.

        `cli.main` raises that when the command has done and printed everything else.
        """
        click.get_current_context().obj["unhealthy"] = unhealthy
        # The plan of a further stage replaces no other.
        self.progress = plan_output.ProgressPrinter()


def print_ways_back(ctx: click.Context) -> None:
    """Print the ways back that this command has not printed yet, the newest first.

    They are shown only once, so stderr gets them if nobody reads stdout.
    """
    waiting = ctx.meta.get(WAYS_BACK, [])
    while waiting:
        text, is_for_stderr = waiting[-1]
        with ignoring_closed_output():
            click.echo(text, err=is_for_stderr)
        if not is_for_stderr and is_output_discarded():
            with suppress(OSError):
                click.echo(text, err=True)
        waiting.pop()


def is_output_discarded() -> bool:
    """Tell whether stdout leads nowhere, as it does after its reader has ended."""
    with suppress(OSError, ValueError, AttributeError):  # it is no file
        return os.path.samestat(os.fstat(sys.stdout.fileno()), Path(os.devnull).stat())
    return False


async def wait_for_answer(question: Callable[[], None]) -> None:
    """Ask a blocking question in a thread, so that the lock on the hosts is renewed meanwhile."""
    await ask_in_own_thread(question)


@contextmanager
def prompting() -> Iterator[None]:
    """Mark that a prompt waits for the user while the block runs.

    The mark stays if there is no answer: Ctrl-C ends the program, which then says so.
    """
    was_asking, Terminal.is_asking = Terminal.is_asking, True
    yield
    Terminal.is_asking = was_asking


@contextmanager
def ignoring_closed_output() -> Iterator[None]:
    """Continue a change although its output was closed, for example by `| head`."""
    try:
        yield
    except BrokenPipeError:
        null_device = os.open(os.devnull, os.O_WRONLY)
        os.dup2(null_device, sys.stdout.fileno())
        os.close(null_device)


def confirm(question: str) -> None:
    """Ask a yes-or-no question. Raises Refused if the answer is no, or if there is no terminal.

    Questions are written to stderr: stdout may be read by a program (`-o json`).
    """
    if not sys.stdin.isatty():
        raise Refused(
            "Confirmation required, but there is no terminal. Nothing was changed.",
            remedy="Pass --yes.",
            code="REF-001",
        )
    if not ask(question):
        # The text must also be true if an earlier part of the command has changed something.
        raise Refused("This was not carried out, because you answered no.", code="REF-002")


def ask(question: str) -> bool:
    """Prompt for yes or no on stderr, and return True for yes. The default is no."""
    with prompting():
        agreed: bool = click.prompt(
            f"{question} [y/N]", default="n", show_default=False, err=True, value_proc=yes_or_no
        )
    return agreed


def yes_or_no(answer: str) -> bool:
    """Parse an answer of yes or no. Raise BadParameter for another, so that click asks again."""
    words = {"y": True, "yes": True, "n": False, "no": False}
    if (word := answer.strip().lower()) not in words:
        raise click.BadParameter("Type y for yes, or n for no.")
    return words[word]


def whereabouts(context: ClusterContext) -> str:
    """Name the Kubernetes context for a question, or return "" for other platforms.

    The current context of kubectl may be another than the user thinks.
    """
    if (pods := context.wanted.pods) is None:
        return ""
    from etcdpilot.hosts.cluster_hosts import kube_of

    used = kube_of(pods).context
    return used and f" in the context {clean(used)}"


def cluster_and_place(context: ClusterContext) -> str:
    """Name the cluster with its hosts or its namespace, for a question.

    A rehearsal has the name of production, so the name alone does not tell them apart.
    """
    from etcdpilot.workflows.state.lost_site import is_rehearsed

    wanted = context.wanted
    what = "the rehearsal of" if is_rehearsed(wanted, context.state) else "the cluster"
    if wanted.pods is not None:
        return clean(f"{what} {wanted.name} in the namespace {wanted.pods.namespace}")
    hosts = tuple(dict.fromkeys(member.host for member in wanted.members))
    return clean(f"{what} {wanted.name} on {listed(hosts)}")


def confirm_steps(*, yes: bool, first: Callable[[], str] = str) -> Question:
    """Return the usual question, which asks whether to carry out a plan unless `yes` is set.

    `first` gives a text that stands before it.
    """

    def ask(context: ClusterContext, plan: Plan) -> None:
        """Ask whether to carry out the plan, and raise Refused unless the answer is yes."""
        if yes:
            return
        what = "Change the cluster file?"
        if plan.steps:
            what = f"Carry out {steps_of(plan)} on {context.wanted.name}{whereabouts(context)}?"
        if plan.retention and plan.steps:
            what = f"{what.removesuffix('?')}, and keep fewer backups?"
        elif plan.retention:
            what = f"Keep fewer backups of {context.wanted.name}{whereabouts(context)}?"
        confirm(f"{first()} {what}".strip())

    return ask


def steps_of(plan: Plan) -> str:
    """Refer to the steps of a plan in a question."""
    return "this step" if len(plan.steps) == 1 else f"these {len(plan.steps)} steps"


def require_named_removals(plan: Plan, named: Collection[str]) -> None:
    """Raise Refused if the plan removes a voter that the user has not named.

    Its line can be missing from the cluster file by mistake.
    """
    from etcdpilot.planning.commands.apply import voters_given_up

    unnamed = [name for name in voters_given_up(plan) if name not in named]
    if unnamed:
        them = "them" if len(unnamed) > 1 else "it"
        again = Command("apply", again=True).option("--allow-removal", *voters_given_up(plan))
        raise Refused(
            f"{', '.join(unnamed)} would leave the cluster, because the cluster file does not contain {them} any more.",
            why="The line may be missing by mistake, so this needs its own confirmation.",
            remedy=Remedy("To confirm, run:", again),
            code="REF-003",
        )


def confirm_name(
    context: ClusterContext,
    meant: str | None,
    *,
    question: str,
    refused: str,
    why: str,
    host: str = "",
) -> None:
    """Have the user confirm with the cluster's name, typed or passed as --yes-i-mean (`meant`).

    If only one `host` is changed, its address confirms. Otherwise raise Refused with the texts
    `refused`, `question` and `why`.
    """
    name, what = context.wanted.name, "the name of the cluster"
    if host:
        name, what = host, "the address of the host"
    remedy = f"To confirm, add this to your command:\n    --yes-i-mean {name}"
    refusal = Refused(refused, why=f"{question}\n{why}", remedy=remedy, code="REF-001")
    if meant is None and sys.stdin.isatty():
        what += whereabouts(context)
    confirm_typed(name, what, meant, question, refusal)


def confirm_typed(name: str, what: str, meant: str | None, question: str, refusal: Refused) -> None:
    """Have the user type `name`, unless it was passed as `meant`. `what` describes it.

    Raise the `refusal` if another was passed, or there is no terminal.
    """
    if meant is None and sys.stdin.isatty():
        click.echo(wrapped("", question, err=True), err=True)
        with prompting():
            meant = click.prompt(
                f"Type {what} to confirm", default="", show_default=False, err=True
            )
        if meant != name:
            typed = f"`{clean(meant)}`" if meant else "nothing"
            raise Refused(f"You typed {typed}, not `{name}`. Nothing was changed.", code="REF-001")
    if meant != name:
        raise refusal
