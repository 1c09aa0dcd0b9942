"""The command line. A command's module is imported only when the command is used, so that `--help`
is fast."""

from __future__ import annotations

import os
import sys
import warnings
from functools import cache
from importlib import import_module
from itertools import takewhile
from typing import TYPE_CHECKING, NoReturn

import click
from click.exceptions import Abort, ClickException, Exit, NoSuchOption

from etcdpilot import __version__
from etcdpilot.console import conventions
from etcdpilot.console.conventions import require_no_secrets
from etcdpilot.console.groups import SuggestingGroup, command_in, files_in
from etcdpilot.console.interrupts import CTRL_C
from etcdpilot.etcd.transport.probe_deadlines import probe_scale
from etcdpilot.files.permissions import leave_shared_cache
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.reports.progress import DownloadProgress, listener, report, route_listener

if TYPE_CHECKING:
    from click.shell_completion import CompletionItem

COMPATIBILITY, OTHERS = "In place of other tools", "Other commands"

# In the order of `--help`. Command: (the module that defines this name, one line of help).
MAIN_SECTIONS = {
    "Check and fix": {
        "status": ("cli.status", "Show whether the cluster is healthy."),
        "doctor": ("cli.doctor", "Find out what is wrong, and why."),
        "repair": ("cli.repair", "Fix what doctor finds."),
        "explain": ("cli.explain", "Explain an error message, a log, or a code."),
        "logs": ("cli.logs", "Show the log of a member."),
        "dashboard": ("features.dashboard.command", "Watch and repair clusters in a browser."),
    },
    "Build and change": {
        "up": ("cli.up", "Start a TLS cluster on this machine, or start it again."),
        "init": ("cli.init", "Print a cluster file for your hosts."),
        "adopt": ("cli.adopt", "Print the cluster file of an existing cluster."),
        "apply": ("cli.apply", "Make the cluster match its file."),
        "member": ("cli.member", "Add, remove, replace, stop, start and list members."),
        "upgrade": ("cli.upgrade", "Upgrade or downgrade etcd, one member at a time."),
        "restart": ("cli.restart", "Restart the members one at a time, the leader last."),
        "down": ("cli.down", "Stop all members. The data is kept."),
    },
    "Protect": {
        "upkeep": ("cli.upkeep", "Install one timer for backups, certificates and defrag."),
        "backup": ("cli.backup", "Save, check, inspect and delete backups."),
        "restore": ("cli.restore", "Restore the whole cluster from a snapshot."),
        "undo": ("cli.undo", "Go back to the data from before a restore or a repair."),
        "pki": ("cli.pki", "Show, renew, issue and replace certificates."),
    },
    "Use": {
        "kv": ("features.keys.command", "Read and write keys, and see what fills the database."),
        "ctl": ("cli.ctl", "Run etcdctl with endpoints and certificates set."),
        "env": ("cli.env", "Print the environment variables for etcdctl."),
    },
}
# `help` shows these too. A file in cli/ needs no line here: without one, it follows under OTHERS.
SECTIONS = MAIN_SECTIONS | {
    "Look closer": {
        "top": ("features.top.command", "Watch members, requests and writes live."),
        "journal": ("cli.journal", "Show what was changed, when and by whom."),
        "check": ("cli.check", "Measure hosts and the speed of a cluster."),
        "monitor": ("features.monitor.command", "Watch a cluster with Prometheus and Grafana."),
        "lint": ("features.lint.command", "Find errors in units, files and scripts for etcd."),
    },
    "Less common changes": {
        "plan": ("cli.plan", "Show what `apply` would do."),
        "destroy": ("cli.destroy", "Tear down a cluster. The data is kept."),
        "migrate": ("cli.migrate", "Move a running cluster to other hosts."),
        "recover": ("cli.recover", "Run one recovery by hand. `repair` chooses it for you."),
        "defrag": ("cli.defrag", "Return free space in the databases to the disks."),
        "state": ("cli.state", "Copy or share the CA keys and records, or take them over."),
        "dns": ("cli.dns", "Print and check the SRV records for a bootstrap through DNS."),
        "operator": ("features.operator.command", "Install and run the operator for Kubernetes."),
    },
    COMPATIBILITY: {
        "confd": ("features.confd.command", "Write files from templates and keys, like confd."),
        "discovery": ("features.discovery.command", "Run a discovery service, or create tokens."),
    },
    "etcdpilot itself": {
        "schema": ("cli.schema", "Print the JSON schema of the cluster file."),
        "completion": ("cli.completion", "Set up tab completion for bash, zsh or fish."),
        "version": ("cli.version", "Print the version."),
    },
}
VERBS = {name: command for commands in SECTIONS.values() for name, command in commands.items()}


# Features that add commands to a group of the core: group: modules with a function `add_to`.
ADDED_TO = {
    "pki": ("features.cfssl.command",),
}
LIKE_CFSSL = ("pki gencert", "Issue certificates like cfssl. `pki --help` lists four more.")


@cache
def unlisted() -> dict[str, tuple[str, str]]:
    """Make a line like those of SECTIONS for each file in cli/ that has none."""
    files = (file for file in files_in("etcdpilot.cli") if file not in (*VERBS, "main"))
    commands = (command_in("etcdpilot.cli", file) for file in files)
    return {str(x.name): (f"cli.{x.name}", x.get_short_help_str(limit=400)) for x in commands}


class LazyGroup(SuggestingGroup):
    """Imports the module of a command when it is used. Its short help is in SECTIONS."""

    context_class = conventions.CommandContext

    def list_commands(self, ctx: click.Context) -> list[str]:
        return [*VERBS, *unlisted()]

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        if not ctx.resilient_parsing:
            require_no_secrets(args)
        if args[:1] == ["help"]:
            ctx.meta[conventions.WHOLE_HELP] = True
            args = [*takewhile(lambda word: not word.startswith("-"), args[1:3]), "--help"]
        try:
            return super().parse_args(ctx, args)
        except NoSuchOption as error:
            if not error.possibilities:
                name = error.option_name
                ctx.fail(
                    f"There is no option {name} here. Options of a command are written after it: etcdpilot COMMAND {name}"
                )
            raise

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        if args[0] == "status" and "--watch" in args:
            args = ["top", *(word for word in args[1:] if word != "--watch")]
        return super().resolve_command(ctx, args)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        if cmd_name not in VERBS and cmd_name not in unlisted():
            return None
        module, _ = VERBS.get(cmd_name) or unlisted()[cmd_name]
        command: click.Command = getattr(import_module(f"etcdpilot.{module}"), cmd_name)
        for each in ADDED_TO.get(cmd_name, ()):
            import_module(f"etcdpilot.{each}").add_to(command)
        if not sys.warnoptions:
            # Without a handler, messages of libraries go to stderr. Our own errors report what is
            # wrong.
            import logging

            logging.getLogger().addHandler(logging.NullHandler())
        return conventions.with_conventions(command)

    def shell_complete(self, ctx: click.Context, incomplete: str) -> list[CompletionItem]:
        """Complete commands without importing them. click would import all, to get their help."""
        from click.shell_completion import CompletionItem

        found = [CompletionItem(x, help=text) for x, (_, text) in (VERBS | unlisted()).items()]
        options = click.Command.shell_complete(self, ctx, incomplete)
        return [each for each in found if each.value.startswith(incomplete)] + options

    def format_help(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Print plain columns. Tables by rich would take longer than everything else together."""
        formatter.write_text("Build and operate highly available etcd clusters.")
        formatter.write_paragraph()
        formatter.write_usage("etcdpilot", "[OPTIONS] COMMAND …")
        width = max(map(len, (*VERBS, LIKE_CFSSL[0])))
        is_whole = ctx.meta.get(conventions.WHOLE_HELP)
        sections = SECTIONS if is_whole else MAIN_SECTIONS
        if is_whole and unlisted():
            sections = sections | {OTHERS: unlisted()}
        for title, commands in sections.items():
            with formatter.section(title):
                rows = [(name, text) for name, (_, text) in commands.items()]
                rows += [LIKE_CFSSL] if title == COMPATIBILITY else []
                formatter.write_dl([(name.ljust(width), text) for name, text in rows])
        if is_whole:
            click.Command.format_options(self, ctx, formatter)
        formatter.write_paragraph()
        formatter.write_text("To preview a change, add --dry-run.")
        formatter.write_text("For details: etcdpilot COMMAND --help")
        if not is_whole:
            formatter.write_text("All commands and options: etcdpilot help")


PIPE_CLOSED = 141  # what a shell shows for a program whose output was closed


@click.group(
    cls=LazyGroup,
    context_settings={"help_option_names": ["-h", "--help"]},
    invoke_without_command=False,
)
@click.option("-f", "--file", metavar="FILE", envvar="ETCDPILOT_FILE", help="The cluster file.")
@click.option(
    "--state",
    metavar="DIR",
    envvar="ETCDPILOT_STATE",
    help="The state directory.  [default: .etcdpilot/NAME next to the cluster file]",
)
@click.option(
    "-o",
    "--output",
    type=click.Choice(["human", "json"]),
    envvar="ETCDPILOT_OUTPUT",
    help="Output format.",
)
@click.version_option(__version__, message=f"etcdpilot {__version__}", hidden=True)
@click.pass_context
def main(ctx: click.Context, file: str | None, state: str | None, output: str | None) -> None:
    """Build and operate highly available etcd clusters."""
    if os.environ.get("NO_COLOR"):
        ctx.color = False
    ctx.ensure_object(dict).update(file=file, state=state, output=output, unhealthy=None)
    leave_shared_cache(state)
    listener.set(show_progress)
    route_listener.set(cache(show_route))  # each line once
    probe_scale()  # a bad value must not end a command halfway


main.params += conventions.COMMON_OPTIONS


@main.result_callback()
@click.pass_context
def conclude(ctx: click.Context, result: object, /, **options: object) -> object:
    """Print a dry run. A change that leaves the cluster unhealthy never exits with 0."""
    if "dry run" in ctx.obj:
        from etcdpilot.console.changing.terminal_changes import show_dry_run

        show_dry_run(*ctx.obj.pop("dry run"))
    if ctx.obj["unhealthy"] is not None:
        raise ctx.obj["unhealthy"]
    return result


def show_route(line: str) -> None:
    from etcdpilot.console.shown_advice import warn

    warn(line)


def show_progress(progress: DownloadProgress | None) -> None:
    if progress is None and "etcdpilot.console.changing.progress_bars" not in sys.modules:
        return  # nothing was shown
    from etcdpilot.console.changing.progress_bars import DISPLAY

    DISPLAY(progress)


def run() -> NoReturn:
    """The entry point: every error ends in one clear message and its exit code, never in a
    traceback."""
    if not sys.warnoptions:
        # Deprecations inside libraries are for developers: `python -W default -m etcdpilot` shows
        # them.
        warnings.simplefilter("ignore")
    code = run_command()
    try:
        sys.stdout.flush()
        sys.stderr.flush()
    except BrokenPipeError:
        code = PIPE_CLOSED
    # Skip the interpreter's clean-up, which takes a fifth of the time of `status`.
    os._exit(code)


def run_command() -> int:
    """Run the command and return its exit code."""
    call: dict[str, object] = {}  # outlives click's contexts
    try:
        try:
            code = main(standalone_mode=False, obj=call)
        finally:
            report(None)
            if prompts := sys.modules.get("etcdpilot.libs.prompts"):
                prompts.end_questions()
    except SystemExit as ended:
        code = 1 if isinstance(ended.code, str) else ended.code
    except Exit as ended:
        code = ended.exit_code
    except KeyboardInterrupt, Abort:
        code = end_interrupted(call)
    except ClickException as error:
        from etcdpilot.console.error_output import show_in_json

        error.show()
        code = show_in_json(error.format_message(), 2)
    except BrokenPipeError:
        code = PIPE_CLOSED
    except EtcdpilotError as error:
        from etcdpilot.console.error_output import add_next_step, show

        add_next_step(error, call)
        show(error, call)
        code = error.exit_code
    except BaseException as error:
        if CTRL_C.was_pressed():
            return end_interrupted(call)
        if not isinstance(error, Exception):
            raise
        from etcdpilot.console.error_output import show, unforeseen

        text = unforeseen(error)
        show(text, call)
        code = text.exit_code
    return code if isinstance(code, int) else 0


def end_interrupted(call: dict[str, object]) -> int:
    from etcdpilot.console.error_output import show, show_in_json

    if isinstance(error := call.get(conventions.TIMED_OUT), EtcdpilotError):
        show(error, call)
        return error.exit_code
    print(f"\n{stopped_text()}", file=sys.stderr)
    return show_in_json(stopped_text(), 130)


def stopped_text() -> str:
    dialog = sys.modules.get("etcdpilot.console.changing.dialog")
    if dialog is not None and dialog.Terminal.is_asking:
        return "Stopped before you answered. This was not carried out."
    return "Stopped. Run the same command again to continue."
